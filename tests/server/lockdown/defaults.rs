//! A protection that the user has written works, or the server does not start.

use std::fs;

use super::{ACCOUNTS, append_settings, assert_has, check};
use crate::secure::Authority;
use testkit::harness::{Ended, Home, Server};
use testkit::requests::route;

pub(super) const CERTIFICATE: &str = "tls.server.certPath=own.pem\ntls.server.keyPath=own.key\n";
pub(super) const FILES: &str = "tls.test.mode.enable=false\n";
pub(super) const TRUST: &str = "tls.server.trustCertPath=ca.pem\n";
pub(super) const REQUIRE: &str = "tls.server.need.client.auth=require\n";
pub(super) const VERIFY: &str = "tls.server.authClient=true\n";
pub(super) const ENFORCE: &str = "tls.server.mode=enforcing\n";
pub(super) const TRUST_SERVERS: &str = "tls.client.trustCertPath=ca.pem\n";
const VERIFY_SERVERS: &str = "tls.client.authServer=true\n";
pub(super) const USE_TLS: &str = "useTLS=true\n";
pub(super) const NO_TLS_HERE: &str = "tls.server.mode=disabled\n";
const NOTIFY: &str = "notifyMinBrokerIdChanged=true\n";

pub(super) fn home_with(lines: &[&str]) -> Home {
    let (home, authority) = (Home::new(), Authority::new());
    authority.write(&home, "ca.pem");
    let own = authority.sign();
    fs::rename(own.write_certificate(&home), home.path("own.pem")).unwrap();
    fs::rename(own.write_key(&home), home.path("own.key")).unwrap();
    fs::write(home.path("accounts"), ACCOUNTS).unwrap();
    home.write_settings(&[]);
    append_settings(&home, &lines.concat());
    home
}

pub(super) fn status(home: &Home, server: &Server) -> Ended {
    home.run(&[
        "status",
        "-c",
        "namesrv.properties",
        &server.address.to_string(),
    ])
}

#[test]
fn default_that_switches_a_protection_off_must_be_written_out() {
    #[rustfmt::skip]
    let cases: [(&[&str], &str, [&str; 2]); _] = [
        (&[CERTIFICATE], "tls.test.mode.enable", ["true", "false"]),
        (&[CERTIFICATE, TRUST, REQUIRE, VERIFY, ENFORCE], "tls.test.mode.enable", ["true", "false"]),
        (&[CERTIFICATE, FILES, TRUST, REQUIRE, ENFORCE], "tls.server.authClient", ["false", "true"]),
        (&[CERTIFICATE, FILES, TRUST, VERIFY, ENFORCE], "tls.server.need.client.auth", ["none", "require"]),
        (&[CERTIFICATE, FILES, TRUST, REQUIRE, VERIFY], "tls.server.mode", ["permissive", "enforcing"]),
        (&[NO_TLS_HERE, NOTIFY, FILES, TRUST_SERVERS, USE_TLS], "tls.client.authServer", ["false", "true"]),
        (&[NO_TLS_HERE, NOTIFY, TRUST_SERVERS, VERIFY_SERVERS, USE_TLS], "tls.test.mode.enable", ["true", "false"]),
        (&[NO_TLS_HERE, NOTIFY, FILES, TRUST_SERVERS, VERIFY_SERVERS], "useTLS", ["false", "true"]),
        (&["namesrv.accounts=accounts"], "namesrv.requireSignature", ["none", "changes"]),
    ];
    for (lines, key, values) in cases {
        let home = home_with(lines);
        let choices = values.map(|value| format!("{key}={value}"));
        let refused = check(&home);
        assert_eq!(refused.code, Some(255), "{lines:?}");
        assert_has(&refused.stdout, &[&choices[0], &choices[1]]);
        assert_eq!(refused.stdout.matches("problem:").count(), 1, "{refused:?}");
        assert_eq!(home.run(&["-c", "namesrv.properties"]).code, Some(255));
        for choice in choices {
            let written = home.run(&[
                "--check",
                "-c",
                "namesrv.properties",
                &format!("-D{choice}"),
            ]);
            assert_eq!(written.code, Some(0), "{choice}: {written:?}");
        }
    }
}

#[test]
fn command_sends_no_signature_to_a_server_that_it_was_meant_to_verify() {
    let (server, accounts) = (Server::start(), "namesrv.accounts=accounts\n");
    let home = home_with(&[accounts, NO_TLS_HERE, FILES, TRUST_SERVERS, USE_TLS]);
    let refused = status(&home, &server);
    assert_eq!(refused.code, Some(255), "{refused:?}");
    assert_has(&refused.stderr, &["tls.client.authServer=true"]);

    let home = home_with(&[accounts]);
    assert_has(&status(&home, &server).stderr, &["signing as"]);
    let mut command = home.command();
    command.env("JAVA_TOOL_OPTIONS", "-Dtls.client.authServer=true");
    command.args(["status", &server.address.to_string()]);
    assert_eq!(command.output().unwrap().status.code(), Some(255));
}

#[test]
fn reload_refuses_accounts_that_reject_nobody() {
    let server = Server::in_home(home_with(&[]));
    append_settings(&server.home, "namesrv.accounts=accounts");
    server.signal("HUP");
    server.wait_for_log(&["settings were not changed", "namesrv.requireSignature=none"]);
    assert_eq!(server.connect().ask(&route("t")).code, 17);
}

#[test]
fn protection_that_cannot_work_as_written_is_refused() {
    let home = home_with(&[CERTIFICATE, FILES, "tls.server.need.client.auth=required"]);
    assert_has(
        &check(&home).stdout,
        &["problem:", "must be none, optional or require"],
    );

    let home = home_with(&[
        CERTIFICATE,
        FILES,
        TRUST,
        REQUIRE,
        VERIFY,
        ENFORCE,
        "tls.config.file=tls",
    ]);
    fs::write(home.path("tls"), "tls.server.authClient=false\n").unwrap();
    assert_has(&check(&home).stdout, &["problem:", "authClient overrides"]);

    let home = Home::new();
    let mut file = Vec::from_iter("\u{feff}# ours".encode_utf16().flat_map(u16::to_le_bytes));
    file.extend(b"namesrv.adminAllow=10.0.0.1\n");
    fs::write(home.path("namesrv.properties"), file).unwrap();
    assert_has(
        &check(&home).stdout,
        &["problem:", "namesrv.adminAllow was appended"],
    );
}

#[test]
fn empty_kv_file_with_a_damaged_backup_stops_the_start() {
    let home = home_with(&[]);
    fs::create_dir_all(home.path("kv")).unwrap();
    fs::write(home.path("kv/kvConfig.json"), "").unwrap();
    fs::write(
        home.path("kv/kvConfig.json.bak"),
        r#"{"configTable":{"n":{"k""#,
    )
    .unwrap();
    assert_has(&check(&home).stdout, &["problem:", "remove both files"]);
}
