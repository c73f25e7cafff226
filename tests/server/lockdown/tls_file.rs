//! The TLS file, as Apache's guide and templates write it, and as mistakes leave it.

use std::fs;

use super::defaults::{
    CERTIFICATE, ENFORCE, FILES, NO_TLS_HERE, REQUIRE, TRUST, TRUST_SERVERS, USE_TLS, VERIFY,
    home_with, status,
};
use super::{assert_has, check};
use testkit::harness::{Home, Server};
use testkit::requests::update_settings;

fn home_with_tls_file(settings: &[&str], file: &[&str]) -> Home {
    let home = home_with(&[settings, &["tls.config.file=tls"]].concat());
    fs::write(home.path("tls"), file.concat()).unwrap();
    home
}

#[test]
fn line_that_java_reads_differently_is_refused_with_both_readings() {
    for (key, ours, rest, java) in [
        ("tls.server.need.client.auth", "require", "   ", "none"),
        ("tls.server.need.client.auth", "optional", "\t", "none"),
        ("tls.server.authClient", "true", " # strict", "false"),
        ("tls.test.mode.enable", "true", " ", "false"),
    ] {
        let others =
            [FILES, REQUIRE, VERIFY].map(|it| if it.starts_with(key) { "#\n" } else { it });
        let with_line = |settings, line: &str| {
            let file = [&others[..], &[line, "\r\n", CERTIFICATE, TRUST]].concat();
            check(&home_with_tls_file(&[settings], &file))
        };
        let padded = format!("{key}={ours}{rest}");
        let refused = with_line(ENFORCE, &padded);
        assert_eq!(refused.code, Some(255), "{padded}");
        for reading in [ours, java].map(|value| format!("{key}={value}")) {
            assert_has(&refused.stdout, &["problem: \"tls\", line 4", &reading]);
            assert_eq!(with_line(ENFORCE, &reading).code, Some(0), "{reading}");
        }
        assert_eq!(
            with_line(ENFORCE, &format!("{key}={java}{rest}")).code,
            Some(0)
        );
        assert_eq!(with_line(NO_TLS_HERE, &padded).code, Some(0));
    }
}

#[test]
fn such_a_line_for_outgoing_connections_stops_only_a_program_that_opens_them() {
    let file = [FILES, TRUST_SERVERS, "tls.client.authServer=true # ours"];
    let notifying = [NO_TLS_HERE, USE_TLS, "notifyMinBrokerIdChanged=true\n"];
    let server = Server::in_home(home_with_tls_file(&notifying[..2], &file));
    for refused in [
        status(&server.home, &server),
        check(&home_with_tls_file(&notifying, &file)),
    ] {
        assert_eq!(refused.code, Some(255), "{refused:?}");
        assert_has(
            &(refused.stdout + &refused.stderr),
            &["Java reads it as false"],
        );
    }
}

#[test]
fn file_without_settings_is_refused_like_a_missing_one() {
    let server = Server::start();
    for file in ["", "\u{feff} \r\n", "# Generated. Do not edit.\n; tls\n"] {
        let of_server = home_with_tls_file(&[ENFORCE], &[file]);
        let accounts = "namesrv.accounts=accounts\n";
        let of_command = home_with_tls_file(&[NO_TLS_HERE, USE_TLS, accounts], &[file]);
        for refused in [check(&of_server), status(&of_command, &server)] {
            assert_eq!(refused.code, Some(255), "{refused:?}");
            assert!(!refused.stderr.contains("signing as"));
            assert_has(&(refused.stdout + &refused.stderr), &["\"tls\" is empty"]);
        }
        let without_tls = home_with_tls_file(&[NO_TLS_HERE], &[file]);
        assert_eq!(check(&without_tls).code, Some(0));
    }
}

#[test]
fn weaker_line_below_a_protective_one_is_refused_in_both_files() {
    let weaker = [VERIFY, "tls.server.authClient=false\n"];
    let others = [CERTIFICATE, FILES, TRUST, REQUIRE];
    for (home, file) in [
        (
            home_with_tls_file(&[ENFORCE], &[&weaker[..], &others].concat()),
            "tls",
        ),
        (
            home_with(&[&weaker[..], &others, &[ENFORCE]].concat()),
            "namesrv.properties",
        ),
    ] {
        let refused = check(&home);
        assert_eq!(refused.code, Some(255), "{refused:?}");
        let place = format!("problem: {file:?}, line");
        assert_has(&refused.stdout, &[&place, "authClient overrides the more"]);
    }
}

/// Apache's Docker template gives the NameServer, the brokers and the clients one file.
#[test]
fn keys_for_clients_stop_only_a_program_that_opens_connections() {
    let of_clients = "tls.client.certPath=own.pem\ntls.client.keyPath=own.key\n";
    let none = "tls.server.need.client.auth=none";
    let file = [of_clients, TRUST_SERVERS, CERTIFICATE, TRUST, none];
    let needed = ["tls.client.authServer=true", "useTLS=true"];
    let server = Server::in_home(home_with_tls_file(&[FILES], &file));
    assert_has(
        &check(&server.home).stdout,
        &["not in force: the settings ask to verify the servers"],
    );

    let command = status(&server.home, &server);
    assert_eq!(command.code, Some(255), "{command:?}");
    assert_has(&command.stderr, &needed);
    let turn_on = update_settings("notifyMinBrokerIdChanged=true");
    let refusal = server.connect().ask(&turn_on);
    assert_eq!(refusal.code, 1);
    assert_has(&format!("{:?}", refusal.remark), &needed);
    let copying = home_with_tls_file(&[FILES, "namesrv.warmFrom=127.0.0.1:1\n"], &file);
    let refused = check(&copying);
    assert_eq!(refused.code, Some(255), "{refused:?}");
    assert_has(&refused.stdout, &needed);
}
