//! Mistakes while a cluster is locked down or its keys are rotated, and what reports them.

mod accounts;
mod certificates;
#[cfg(feature = "controller")]
mod controllers;
mod defaults;
mod doors;
mod reloads;
mod tls_file;

use std::fs;

use crate::observe::site::Site;
use testkit::harness::{Ended, Home, Server, TEST_TIMEOUT, wait_until};
use testkit::request::{Body, Request};

const NO_PERMISSION: i32 = 16;
const ACCOUNTS: &str = "ops key-a admin\nmq key-b broker\napp key-c client\n";
const PAGE: (&str, &str) = ("namesrv.adminAddress", "127.0.0.1:0");

fn home_with_accounts(settings: &[(&str, &str)]) -> Home {
    let home = Home::new();
    fs::write(home.path("accounts"), ACCOUNTS).unwrap();
    let accounts = [
        ("namesrv.accounts", "accounts"),
        ("namesrv.requireSignature", "none"),
    ];
    home.write_settings(&[&[PAGE], &accounts[..], settings].concat());
    home
}

fn site_with_accounts(settings: &[(&str, &str)]) -> Site {
    Site::of(Server::in_home(home_with_accounts(settings)))
}

fn append_settings(home: &Home, lines: &str) {
    let text = home.read("namesrv.properties") + lines + "\n";
    fs::write(home.path("namesrv.properties"), text).unwrap();
}

/// Like [`append_settings`], but removes the earlier lines of these keys.
fn replace_settings(home: &Home, lines: &str) {
    let key = |line: &str| line.split('=').next().map(str::to_owned);
    let old = home.read("namesrv.properties");
    let kept =
        (old.split_inclusive('\n')).filter(|old| lines.lines().all(|new| key(new) != key(old)));
    fs::write(home.path("namesrv.properties"), String::from_iter(kept)).unwrap();
    append_settings(home, lines);
}

/// Sends SIGHUP, and waits until a change is in force.
fn reload(server: &Server) {
    let changes = || server.log().matches("setting changed").count();
    let before = changes();
    server.signal("HUP");
    wait_until("the reload", TEST_TIMEOUT, || changes() > before);
}

fn check(home: &Home) -> Ended {
    home.run(&["--check", "-c", "namesrv.properties"])
}

#[track_caller]
fn assert_has(text: &impl ToString, parts: &[&str]) {
    let text = text.to_string();
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in {text}");
    }
}

#[test]
fn check_prints_who_may_do_what_and_what_is_not_in_force() {
    let home = home_with_accounts(&[]);
    let open = check(&home).stdout;
    assert_has(
        &open,
        &[
            "register and remove brokers: anyone\n",
            "clients: anyone on this machine\n",
            "not in force: namesrv.accounts",
        ],
    );
    append_settings(
        &home,
        "namesrv.requireSignature=all\nnamesrv.adminAllow=10.0.0.0/24\nnamesrv.unsignedBrokers=10.0.1.0/24\n\
         namesrv.adminAddress=0.0.0.0:0",
    );
    let hardened = check(&home).stdout;
    assert_has(
        &hardened,
        &[
            "brokers: \"mq\", \"ops\"; no signature is needed from 10.0.1.0/24\n",
            "settings: \"ops\" from 10.0.0.0/24\n",
            "clients: anyone\n",
            "warning: namesrv.adminAddress=0.0.0.0:0: anyone",
        ],
    );
    assert!(!hardened.contains("not in force") && !hardened.contains("key-a"));
}

#[test]
fn notice_names_each_setting_that_waits_for_a_restart() {
    let site = site_with_accounts(&[]);
    let (server, home) = (&site.server, &site.server.home);
    let notices = || site.json("/status")["notices"].to_string();
    let original = home.read("namesrv.properties");
    append_settings(home, "tls.server.mode=enforcing\norderMessageEnable=true");
    reload(server);
    assert_has(&notices(), &["a restart: tls.server.mode, useTLS."]);
    let listing = server.connect().ask(&Request::new(319)).body.unwrap();
    assert_has(
        &String::from_utf8_lossy(&listing),
        &["tls.server.mode=permissive"],
    );

    for (value, names) in [
        ("other", "restart: productEnvName, tls."),
        ("center", "restart: tls."),
    ] {
        let mut update = Request::new(318);
        update.body = Body::Raw(format!("productEnvName={value}").into());
        assert_eq!(server.connect().ask(&update).code, 0);
        assert_has(&notices(), &[names]);
    }

    fs::write(home.path("namesrv.properties"), original).unwrap();
    server.signal("HUP");
    wait_until("the notice ends", TEST_TIMEOUT, || {
        !notices().contains("restart")
    });
}
