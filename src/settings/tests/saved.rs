//! Files as operators save them give the result of the clean file.

use std::path::Path;

use super::{defines, from_file, loaded, surroundings};
use crate::settings::accounts::Accounts;
use crate::settings::controller::Program;
use crate::settings::listing::listing;
use crate::settings::load::{Loaded, Sources, load};
use crate::settings::properties::{read, update_file};
use crate::settings::values::ClientAuth;

/// Loads `file` on a machine that has only the `existing` paths.
pub(super) fn load_beside(file: &[u8], existing: &[&str]) -> Loaded {
    let sources = Sources {
        file: Some(("/etc/ns.conf", file)),
        ..Sources::default()
    };
    let exists = |path: &Path| existing.iter().any(|other| path == Path::new(other));
    load(Program::NameServer, &sources, &surroundings(), &exists)
}

pub(super) fn utf16(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{text}");
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// The problems of `file`, on a machine that has only the `existing` paths.
fn problems(file: &[u8], existing: &[&str]) -> Vec<String> {
    let found = load_beside(file, existing);
    found.problems.iter().map(ToString::to_string).collect()
}

#[test]
fn a_key_or_used_value_that_is_not_utf8_is_refused_with_its_line() {
    let lines: [&[u8]; 7] = [
        b"productEnvName=\xd6\xd0\xd0\xc4",
        b"productEnvName=a # \xd6\xd0",
        b"tls.server.keyPassword=caf\xe9",
        // The second byte of this GBK character is a backslash.
        b"other=\x81\\\nclusterTest=true",
        b"\xd6\xd0=1",
        b"\xa1\xa1listenPort=7",
        b"listenPort=7\xa0",
    ];
    for line in lines {
        let problems = problems(&[b"# \xd6\xd0\n", line].concat(), &[]);
        assert_eq!(
            problems.first().map(String::as_str),
            Some("line 2: this is not UTF-8; save the file as UTF-8"),
            "{}",
            line.escape_ascii()
        );
    }
}

#[test]
fn a_value_without_effect_need_not_be_utf8() {
    let of_controller = b"controllerDLegerGroup=\xd6\xd0";
    let lines: [&[u8]; _] = [
        b"other=a\\\n  \xe9",
        b"rocketmqHome=\xd6\xd0",
        b"serverWorkerThreads=8\xa1\xa1",
        b"configStorePath=/\xd6\xd0",
        of_controller,
    ];
    for line in lines {
        let found = load_beside(&[line, b"\nlistenPort=7"].concat(), &[]);
        assert!(found.problems.is_empty(), "{found:?}");
        assert_eq!(found.settings.listen_port, 7);
    }
    let used = [of_controller, &b"\nenableControllerInNamesrv=true"[..]].concat();
    assert_eq!(
        problems(&used, &[])[0],
        "line 1: this is not UTF-8; save the file as UTF-8"
    );
}

#[test]
fn a_zero_byte_is_refused_with_its_line() {
    let text = "\u{feff}listenPort=7\n";
    let code_points = || text.chars().map(u32::from);
    for (file, line) in [
        (b"listenPort=7\r\n# \0\0".to_vec(), 2),
        (utf16("listenPort=7\n").split_off(2), 1),
        (code_points().flat_map(u32::to_le_bytes).collect(), 1),
        (code_points().flat_map(u32::to_be_bytes).collect(), 1),
    ] {
        let expected = format!("line {line}: this has a zero byte; save the file as UTF-8");
        assert_eq!(problems(&file, &[]), [expected]);
    }
}

#[test]
fn a_path_that_is_not_utf8_counts_only_if_java_has_stored_data_there() {
    let in_folder = b"kvConfigPath=/\xd6\xd0/kv";
    for existing in ["/ÖÐ/kv", "/ÖÐ"] {
        let found = load_beside(in_folder, &[existing]);
        assert_eq!(found.settings.kv_config_path, "/ÖÐ/kv");
        assert!(found.problems.is_empty(), "{found:?}");
        let warning = found.warnings[0].to_string();
        assert!(warning.contains("Java reads the line so"), "{warning}");
    }
    for file in [&in_folder[..], b"kvConfigPath=/data/\xd6\xd0"] {
        assert_eq!(
            problems(file, &["/", "/data"]),
            ["line 1: this is not UTF-8; save the file as UTF-8"]
        );
    }
}

#[test]
fn an_update_keeps_the_bytes_of_comments() {
    let file = |port: &[u8]| {
        let before = b"#\xd6\xd0\n; \xe9\n// \xff\nlistenPort=";
        [before, port, b" # \xb6\xcb\xbf\xda\n"].concat()
    };
    for mark in ["", "\u{feff}"] {
        let [old, new] = [b"1", b"2"].map(|port| [mark.as_bytes(), &file(port)].concat());
        assert_eq!(problems(&old, &[]), [""; 0]);
        assert_eq!(update_file(&old, &defines(&[("listenPort", "2")])), Ok(new));
    }
}

#[test]
fn comments_of_legacy_encodings_are_skipped() {
    let file = b"#\xd6\xd0\x81\\\r\n listenPort =7 #\xd6\xb5\xb0\xe0\r\n\x1a";
    let found = load_beside(file, &[]);
    assert_eq!(found.settings, loaded("listenPort=7"));
    assert!(
        found.problems.is_empty() && found.warnings.is_empty(),
        "{found:?}"
    );
    // The second byte of this GBK character is a backslash.
    let found = load_beside(b"listenPort=7 #\x81\\\nclusterTest=true", &[]);
    assert!(
        found.problems[0]
            .to_string()
            .starts_with("line 1: the comment ends with a backslash")
    );
}

#[test]
fn lists_take_any_separator() {
    for between in [",", ";", " ", " , ", "，", "；", "、", "\t", ",\\\n  "] {
        let settings = loaded(&format!(
            "namesrv.warmFrom=a:1{between}b:2{between}\n\nnamesrv.cores=0{between}2"
        ));
        assert_eq!(settings.warm_from.0, ["a:1", "b:2"]);
        assert_eq!(settings.cores.to_string(), "0-0,2-2");
    }
}

#[test]
fn a_hash_stays_in_passwords_and_free_text() {
    let (settings, warnings) =
        from_file("tls.server.keyPassword=a #b\ntls.client.keyPassword=#c#\nproductEnvName=d # e")
            .unwrap();
    assert_eq!(settings.tls.key_password.unwrap(), "a #b");
    assert_eq!(settings.client_tls.key_password.unwrap(), "#c#");
    assert_eq!(settings.product_env_name, "d # e");
    assert!(
        warnings[0]
            .starts_with("line 1: tls.server.keyPassword includes what looks like a comment")
    );
    assert!(!warnings.concat().contains("#b"));
    let joined = from_file("listenPort=1tls.server.keyPassword=abc").unwrap_err();
    assert!(!joined.concat().contains("abc"), "{joined:?}");
}

#[test]
fn a_path_keeps_the_meaning_that_it_has_in_java_if_that_file_exists() {
    let cases: [(&[u8], &[&str], &str, &str); 12] = [
        (b"kv # a/b", &["kv"], "kv", ""),
        (b"d/kv # in d/", &["d", "d/kv"], "d/kv", ""),
        (b"kv #1", &[], "kv", "the rest of the line is a comment"),
        (
            b"kv #1",
            &["kv", "kv #1"],
            "kv #1",
            "Java reads the line so",
        ),
        (b"mq #1/kv", &["mq #1"], "mq #1/kv", ""),
        (b"kv \\#1", &["kv", "kv #1"], "kv #1", ""),
        (b"kv# a", &["kv"], "kv# a", "a comment begins with a blank"),
        (b"\"k v\"", &[], "k v", ""),
        (b"\xc3\xa0", &[], "à", ""),
        (b"\xc3\xa9", &["Ã©"], "Ã©", "Java reads the line so"),
        (b"\xc3\xa9/kv", &["Ã©"], "Ã©/kv", "Java reads the line so"),
        (b"\xc3\xa9/kv", &["Ã©", "é/kv"], "é/kv", ""),
    ];
    for (value, existing, path, warning) in cases {
        let found = load_beside(&[b"kvConfigPath=", value].concat(), existing);
        assert_eq!(found.settings.kv_config_path, path);
        let warnings: String = found.warnings.iter().map(ToString::to_string).collect();
        assert_eq!(
            warnings.is_empty(),
            warning.is_empty(),
            "{path}: {warnings}"
        );
        assert!(warnings.contains(warning), "{path}: {warnings}");
    }
}

#[test]
fn require_with_blanks_is_only_a_warning_outside_the_tls_file() {
    let (settings, warnings) =
        from_file("tls.server.need.client.auth=require  \ntls.test.mode.enable=true").unwrap();
    assert_eq!(settings.tls.need_client_auth, ClientAuth::Require);
    assert!(
        warnings[0].contains("Java reads it as none"),
        "{warnings:?}"
    );
}

#[test]
fn an_update_keeps_encoding_line_ends_and_comments() {
    let old = "listenPort＝1  # 端口\r\n\u{a0}productEnvName=a # b\r\n";
    let new = "listenPort=2  # 端口\r\n\u{a0}productEnvName=c \\# d\r\nclusterTest=true\r\n";
    let changes = defines(&[
        ("listenPort", "2"),
        ("productEnvName", "c # d"),
        ("clusterTest", "true"),
    ]);
    for save in [utf16, |text: &str| format!("\u{feff}{text}").into_bytes()] {
        assert_eq!(update_file(&save(old), &changes), Ok(save(new)));
    }
}

#[test]
fn the_listing_is_a_properties_text() {
    let settings =
        loaded("rocketmqHome=D:\\\\users\\\\mq\\\\\nkvConfigPath=数据/kv\n\\#a\\ b\\==\\ c");
    let entries = read(listing(&settings).as_bytes()).unwrap();
    for (key, value) in [
        ("rocketmqHome", r"D:\users\mq\"),
        ("kvConfigPath", "数据/kv"),
        ("#a b=", "***"),
    ] {
        assert!(
            entries
                .iter()
                .any(|entry| entry.key == key && entry.value == value),
            "{key}"
        );
    }
}

#[test]
fn accounts_are_read_however_they_are_saved() {
    let clean = Accounts::from_file(b"ops #a#b admin\napp c client").unwrap();
    assert_eq!(clean.get("ops").unwrap().secret_key, "#a#b");
    for file in [
        utf16("# 值班人员的账号\r\nops #a#b admin\r\napp c client\r\n"),
        "\u{feff}ops\u{a0}#a#b\u{3000}Admin # on call\r\r\u{feff}app c\u{200b} client".into(),
        b"ops #a#b admin #\xb0\xe0\napp c client".into(),
    ] {
        assert_eq!(Accounts::from_file(&file).unwrap(), clean);
    }
    for file in [&b"\nops \xb0\xe0 admin"[..], b"\nops\xa1\xa1a admin"] {
        assert_eq!(
            Accounts::from_file(file).unwrap_err(),
            ["line 2: this is not UTF-8; save the file as UTF-8"]
        );
    }
}

#[test]
fn every_account_of_the_manual_is_warned_of() {
    let manual = include_str!("../../../SECURITY.md");
    let (_, example) = manual.split_once("# access key").unwrap();
    let example = format!("#{}", example.split_once("```").unwrap().0);
    let warnings = Accounts::from_file(example.as_bytes()).unwrap().warnings();
    assert_eq!(warnings.len(), example.lines().count() - 1);
    assert_eq!(
        Accounts::from_file(b"a b, admin").unwrap().warnings(),
        [""; 0]
    );
    assert_eq!(
        Accounts::from_file(b"a, b, admin")
            .unwrap()
            .warnings()
            .len(),
        1
    );
}
