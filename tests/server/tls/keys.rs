//! Key and certificate files as OpenSSL and editors leave them.

use std::fs;
use std::process::Command;

use super::ask_by_openssl;
use crate::secure::{Authority, SecurePeer};
use testkit::harness::{Ended, Home, Server};
use testkit::requests::{no_route, route};
use testkit::tls_guide::{self, PASSWORD};

fn openssl(home: &Home, arguments: &str) {
    tls_guide::openssl(&home.path(""), arguments);
}

/// Writes `plain.key` and `server.pem`.
fn self_sign(home: &Home, kind: &str) {
    let files = "-keyout plain.key -out server.pem";
    openssl(
        home,
        &format!("req -x509 -nodes -subj /CN=self {files} -newkey {kind}"),
    );
}

fn check(home: &Home, key: &str, password: &str) -> Ended {
    home.write_settings(&[
        ("tls.test.mode.enable", "false"),
        ("tls.server.certPath", "server.pem"),
        ("tls.server.keyPath", key),
        ("tls.server.keyPassword", password),
    ]);
    home.run(&["--check", "-c", "namesrv.properties"])
}

fn refusal(home: &Home, key: &str, password: &str, problem: &str) -> String {
    let Ended { code, stdout, .. } = check(home, key, password);
    assert!(
        code == Some(255) && stdout.contains(problem),
        "{problem}: {stdout}"
    );
    stdout
}

fn serves(home: Home, key: &str, password: &str) -> Home {
    let checked = check(&home, key, password);
    assert_eq!(checked.code, Some(0), "{}", checked.stdout);
    let server = Server::in_home(home);
    assert_eq!(ask_by_openssl(&server, &[]), Some(no_route("t")));
    server.kill()
}

/// The arguments of the command that a message advises.
fn advice(message: &str) -> &str {
    let (_, rest) = message.split_once(": openssl ").unwrap();
    rest.lines().next().unwrap()
}

/// Makes `locked.key` from `plain.key`.
fn lock(home: &Home, command: &str) {
    let files = format!("-in plain.key -out locked.key -passout pass:{PASSWORD}");
    openssl(
        home,
        &format!("{command} -provider legacy -provider default {files}"),
    );
}

#[test]
#[ignore = "tools: needs openssl"]
fn keys_of_openssl_are_read_in_every_usual_form() {
    let mut home = Home::new();
    self_sign(&home, "rsa:2048");
    openssl(&home, "rsa -traditional -in plain.key -out rsa.key");
    home = serves(home, "rsa.key", "unused");
    for scheme in [
        "-v1 PBE-SHA1-RC4-128",
        "-v1 PBE-SHA1-RC4-40",
        "-v1 PBE-SHA1-RC2-128",
        "-v1 PBE-SHA1-RC2-40",
        "-v1 PBE-SHA1-3DES",
        "-v1 PBE-MD5-DES",
        "-v2 des3 -v2prf hmacWithSHA1",
        "-v2 aes-128-cbc -v2prf hmacWithSHA1",
        "-v2 aes-256-cbc",
    ] {
        println!("{scheme}");
        lock(&home, &format!("pkcs8 -topk8 {scheme}"));
        home = serves(home, "locked.key", PASSWORD);
        refusal(
            &home,
            "locked.key",
            "wrong",
            "the password does not decrypt",
        );
    }
    refusal(&home, "locked.key", "", "no password is set");
    // As `openssl pkcs12` exports them.
    let both = home.read("server.pem") + "Bag Attributes\n" + &home.read("locked.key");
    fs::write(home.path("both.pem"), both).unwrap();
    serves(home, "both.pem", PASSWORD);
}

#[test]
#[ignore = "tools: needs openssl"]
fn advised_command_converts_keys_with_other_encryption() {
    let mut home = Home::new();
    self_sign(&home, "rsa:2048");
    for command in [
        "pkcs8 -topk8 -v1 PBE-SHA1-RC2-64",
        "pkcs8 -topk8 -v2 camellia-128-cbc",
        "rsa -traditional -des3",
    ] {
        lock(&home, command);
        let message = refusal(&home, "locked.key", PASSWORD, "not supported");
        let convert = advice(&message).replace("OLD", "locked.key");
        openssl(
            &home,
            &format!("{convert} -passin pass:{PASSWORD} -passout pass:other"),
        );
        home = serves(home, "NEW", "other");
    }
}

#[test]
#[ignore = "tools: needs openssl"]
fn unsupported_keys_are_told_what_works() {
    let mut home = Home::new();
    let curve = |name| format!("ec -pkeyopt ec_paramgen_curve:{name}");
    for kind in ["rsa:1024", &curve("P-521")] {
        self_sign(&home, kind);
        let works = "RSA with 2048, 3072 or 4096 bits, ECDSA with P-256 or P-384, Ed25519";
        openssl(&home, advice(&refusal(&home, "plain.key", "", works)));
        openssl(
            &home,
            "x509 -req -in new.csr -signkey new.key -out server.pem",
        );
        home = serves(home, "new.key", "");
    }
    for kind in [
        "rsa:3072",
        "rsa:4096",
        &curve("P-256"),
        &curve("P-384"),
        "ed25519",
    ] {
        self_sign(&home, kind);
        home = serves(home, "plain.key", "");
    }
}

#[test]
#[ignore = "tools: needs openssl"]
fn files_of_the_guide_are_served() {
    let home = Home::new();
    let file = tls_guide::follow(&home.path(""));
    openssl(
        &home,
        "req -x509 -nodes -subj /CN=self -newkey rsa:2048 -keyout self.key -out self.pem",
    );
    fs::write(
        home.path("ca.pem"),
        home.read("ca.pem") + &home.read("self.pem"),
    )
    .unwrap();
    home.write_settings(&[
        ("tls.server.mode", "enforcing"),
        ("tls.config.file", file.to_str().unwrap()),
    ]);
    let server = Server::in_home(home);
    let password = format!("pass:{PASSWORD}");
    for version in ["-tls1_2", "-tls1_3"] {
        assert_eq!(ask_by_openssl(&server, &[version]), None);
        for (certificate, key) in [("client.pem", "client_rsa.key"), ("self.pem", "self.key")] {
            let options = [
                version,
                "-cert",
                certificate,
                "-key",
                key,
                "-pass",
                &password,
            ];
            assert_eq!(
                ask_by_openssl(&server, &options),
                Some(no_route("t")),
                "{options:?}"
            );
        }
    }
}

#[test]
fn pem_files_are_read_as_editors_save_them() {
    let spellings: [fn(&str) -> Vec<u8>; 7] = [
        |text| format!("\u{feff}{text}").into(),
        |text| {
            let text = format!("\u{feff}{text}").replace('\n', "\r\n");
            text.encode_utf16().flat_map(u16::to_le_bytes).collect()
        },
        |text| [b"# \xd6\xa4\xca\xe9\n", text.as_bytes()].concat(),
        |text| text.replace('\n', " \u{a0}\n\n\u{3000}\t").into(),
        |text| text.replace(' ', "\u{a0}").into(),
        |text| text.replace('\n', " # not ENCRYPTED\n").into(),
        // Joined by `cat`, the first file without its last line break.
        |text| format!("-----BEGIN X-----\nAA==\n-----END X-----\u{feff}{text}").into(),
    ];
    let authority = Authority::new();
    let identity = authority.sign();
    for spell in spellings {
        let home = Home::new();
        let settings = [
            ("tls.server.mode", "permissive"),
            ("tls.server.need.client.auth", "require"),
            ("tls.server.authClient", "true"),
            (
                "tls.server.trustCertPath",
                &authority.write(&home, "ca.pem"),
            ),
        ];
        identity.write_settings(&home, &settings);
        for name in ["server.pem", "server.key", "ca.pem"] {
            fs::write(home.path(name), spell(&home.read(name))).unwrap();
        }
        let server = Server::in_home(home);
        let mut peer = SecurePeer::connect(&server, &authority.client(Some(&identity)));
        assert_eq!(peer.ask(&route("t")), no_route("t"));
    }
}

#[test]
fn damaged_pem_files_are_all_named_with_line_and_cause() {
    let home = Home::new();
    Authority::new().sign().write_settings(&home, &[]);
    refusal(&home, "server.pem", "", "holds no private key");
    refusal(&home, "missing", "", "cannot be read");
    let cut = format!("\n{}", &home.read("server.pem")[..100]);
    fs::write(home.path("server.pem"), cut).unwrap();
    fs::write(
        home.path("server.key"),
        home.read("server.key").replace('M', "?"),
    )
    .unwrap();
    for problem in [
        "\"server.pem\": line 2: the CERTIFICATE that begins here has no END line",
        "\"server.key\": line 1: the PRIVATE KEY that begins here is damaged",
    ] {
        refusal(&home, "server.key", "", problem);
    }
}

#[test]
#[ignore = "tools: needs keytool and openssl"]
fn keys_of_keytool_are_served_although_they_lack_the_public_part() {
    let mut home = Home::new();
    for kind in [
        "EC -groupname secp256r1",
        "EC -groupname secp384r1",
        "Ed25519",
    ] {
        let _ = fs::remove_file(home.path("store.p12"));
        let store = format!("-keystore store.p12 -storetype PKCS12 -storepass {PASSWORD}");
        let arguments = format!("-genkeypair -alias n -dname CN=self {store} -keyalg {kind}");
        let mut keytool = Command::new("keytool");
        let made = keytool
            .args(arguments.split(' '))
            .current_dir(home.path(""))
            .output();
        assert!(made.as_ref().unwrap().status.success(), "{made:?}");
        let export = format!("pkcs12 -in store.p12 -passin pass:{PASSWORD}");
        openssl(
            &home,
            &format!("{export} -nocerts -nodes -out exported.key"),
        );
        openssl(
            &home,
            &format!("{export} -nocerts -passout pass:other -out locked.key"),
        );
        openssl(&home, &format!("{export} -nokeys -out server.pem"));
        home = serves(home, "exported.key", "");
        home = serves(home, "locked.key", "other");
        if kind.starts_with("EC") {
            openssl(&home, "ec -in exported.key -no_public -out traditional.key");
            home = serves(home, "traditional.key", "");
        }
        self_sign(&home, "ec -pkeyopt ec_paramgen_curve:P-256");
        refusal(
            &home,
            "exported.key",
            "",
            "does not belong to the first certificate",
        );
    }
}
