//! Wrong keys, programs that cannot sign, and accounts that change.

use std::fs;

use serde_json::{Value, json};

use super::{ACCOUNTS, NO_PERMISSION, append_settings, assert_has, reload, site_with_accounts};
use crate::observe::site::Site;
use testkit::harness::{TEST_TIMEOUT, wait_until};
use testkit::request::Request;
use testkit::requests::{BROKER, Broker, get_kv, put_kv, route, signed, update_settings};

const ALL: (&str, &str) = ("namesrv.requireSignature", "all");

#[test]
fn rejected_broker_is_a_problem_a_metric_and_the_reason_in_why() {
    let site = site_with_accounts(&[("scanNotActiveBrokerInterval", "50")]);
    let registration = || BROKER.register(1, &["t", "u"]);
    let mut broker = site.server.connect();
    assert_eq!(broker.ask(&signed(registration(), "mq", "typo")).code, 0);
    assert_eq!(site.json("/status")["rejectedBrokers"], 0);
    append_settings(&site.server.home, "namesrv.requireSignature=changes");
    reload(&site.server);
    assert_eq!(
        broker.ask(&signed(registration(), "mq", "typo")).code,
        NO_PERMISSION
    );
    let cause = ["rejects the broker ba (from 127.0.0.1): the signature is wrong"];
    let status = site.json_when("/status", |page| page["rejectedBrokers"] == 1);
    assert_has(&status["problems"], &cause);
    assert_has(&site.json("/why?topic=t")["reasons"][0], &cause);
    assert_has(&site.get("/metrics").1, &["_rejected_brokers 1\n"]);

    assert_eq!(broker.ask(&signed(registration(), "mq", "key-b")).code, 0);
    assert_eq!(site.json("/status")["rejectedBrokers"], 0);

    let short_lived = registration().with("heartbeatTimeoutMillis", "100");
    broker.ask(&signed(short_lived, "mq", "key-b"));
    site.server
        .connect()
        .ask(&signed(registration(), "mq", "typo"));
    let why = site.json_when("/why?topic=t", |page| page["verdict"] == "lost");
    assert_has(&why, &["removed because this server rejects it", cause[0]]);
    let problems = site.json("/status")["problems"].to_string();
    assert!(problems.contains(cause[0]) && !problems.contains("it sent no heartbeat"));
}

#[test]
fn broker_outside_the_allow_list_is_reported_before_it_has_a_route() {
    let site = Site::with(&[("namesrv.brokerAllow", "127.0.0.2")]);
    site.connect_from(3).ask(&BROKER.register(1, &["t", "u"]));
    site.json_when("/status", |page| page["rejectedBrokers"] == 1);
    assert_has(
        &site.json("/why?topic=t")["reasons"][0],
        &["from 127.0.0.3", "namesrv.brokerAllow"],
    );
}

fn signature_of(site: &Site, host: u8) -> Value {
    let mut page = site.json(&format!("/clients?address=127.0.0.{host}"));
    assert_eq!(page["total"], 1, "{page}");
    page["clients"][0]["signature"].take()
}

#[test]
fn wrong_keys_show_before_signatures_are_required() {
    let site = site_with_accounts(&[("namesrv.unsignedClients", "127.0.0.8")]);
    let topics: Vec<_> = (0..2000).map(|n| format!("topic-{n}")).collect();
    let large = BROKER.register(1, &Vec::from_iter(topics.iter().map(String::as_str)));
    let cases = [
        (2, signed(route("t"), "app", "key-c"), "valid"),
        (3, signed(route("t"), "app", "typo"), "wrong"),
        // The right key of a neighbour does not hide the wrong one.
        (3, signed(route("t"), "app", "key-c"), "wrong"),
        (4, signed(route("t"), "nobody", "key-c"), "unknown_account"),
        (5, route("t"), "unsigned"),
        (
            6,
            signed(BROKER.heartbeat(), "app", "key-c"),
            "insufficient_role",
        ),
        (7, signed(large, "mq", "typo"), "wrong"),
        (8, route("t"), "unsigned"),
    ];
    let mut peers = cases.each_ref().map(|(host, request, expected)| {
        let mut peer = site.connect_from(*host);
        assert_ne!(peer.ask(request).code, NO_PERMISSION);
        assert_eq!(signature_of(&site, *host), *expected);
        peer
    });
    let status = site.json("/status");
    assert_eq!(
        status["peersAtRisk"],
        json!({"signedChanges": 2, "signedRequests": 5, "tls": 7, "clientCertificate": 7})
    );
    assert_has(&status["notices"], &["=all would reject 5 connected peers"]);

    fs::write(
        site.server.home.path("accounts"),
        ACCOUNTS.replace("key-b", "typo"),
    )
    .unwrap();
    reload(&site.server);
    peers[6].ask(&cases[6].1);
    assert_eq!(signature_of(&site, 7), "valid");
    assert_eq!(site.json("/status")["peersAtRisk"]["signedRequests"], 4);

    append_settings(&site.server.home, "namesrv.requireSignature=all");
    reload(&site.server);
    let codes = peers
        .iter_mut()
        .zip(&cases)
        .map(|(peer, case)| peer.ask(&case.1).code);
    assert_eq!(codes.filter(|code| *code == NO_PERMISSION).count(), 4);
}

#[test]
fn exempt_addresses_need_no_signature_except_as_administrators() {
    let site = site_with_accounts(&[
        ALL,
        ("namesrv.unsignedClients", "127.0.0.2"),
        ("namesrv.unsignedBrokers", "127.0.0.3,127.0.0.4"),
        ("namesrv.brokerAllow", "127.0.0.0/30"),
    ]);
    let allowed = |host| {
        let registration = BROKER.register(1, &["t", "u"]).with("AccessKey", "mq");
        [route("t"), registration, Request::new(319)]
            .map(|request| site.connect_from(host).ask(&request).code != NO_PERMISSION)
    };
    assert_eq!(allowed(1), [false; 3]);
    assert_eq!(allowed(2), [true, false, false]);
    assert_eq!(allowed(3), [true, true, false]);
    assert_eq!(allowed(4), [true, false, false]);
    site.server
        .wait_for_log(&["change made", "REGISTER_BROKER"]);
    assert!(!site.server.log().contains("account="));
    for key in ["namesrv.unsignedClients", "namesrv.unsignedBrokers"] {
        let update = signed(update_settings(&format!("{key}=127.0.0.1")), "ops", "key-a");
        assert_eq!(site.server.connect().ask(&update).code, NO_PERMISSION);
    }
    append_settings(
        &site.server.home,
        "namesrv.unsignedBrokers=\nnamesrv.unsignedClients=127.0.0.1",
    );
    reload(&site.server);
    site.server
        .wait_for_log(&["less protection now", "namesrv.unsignedClients"]);
    assert_eq!(allowed(3), [false; 3]);
}

#[test]
#[ignore = "waits: a server retries its copy once a second"]
fn warm_from_signs_with_the_accounts_of_the_last_reload() {
    let rotate = |site: &Site| {
        let accounts = "ops key-a admin\nmq key-e broker\napp2 key-d client";
        fs::write(site.server.home.path("accounts"), accounts).unwrap();
        reload(&site.server);
    };
    let ask = |site: &Site, request| {
        site.server
            .connect()
            .ask(&signed(request, "ops", "key-a"))
            .code
    };
    let source = site_with_accounts(&[ALL]);
    rotate(&source);
    assert_eq!(ask(&source, put_kv("NAMESRV_DRAIN", "ba", "readonly")), 0);
    let copy = site_with_accounts(&[("namesrv.warmFrom", &source.server.address.to_string())]);
    copy.server
        .wait_for_log(&["rejects this server", "knows no account"]);
    rotate(&copy);
    wait_until("the drain is copied", TEST_TIMEOUT, || {
        ask(&copy, get_kv("NAMESRV_DRAIN", "ba")) == 0
    });
    let log = copy.server.log();
    assert_has(
        &log,
        &[
            r#"account="app2" change="added"#,
            r#"account="app" change="removed"#,
            r#"account="mq" change="new secret key"#,
        ],
    );
    assert_eq!(log.matches("account changed").count(), 3);
}

#[test]
fn commands_name_their_account_and_quote_broker_names() {
    let site = site_with_accounts(&[]);
    let (name, address) = ("a; echo b", site.server.address.to_string());
    let mut broker = site.server.connect();
    broker.ask(&Broker { name, ..BROKER }.register(1, &["t", "u"]));
    let run = |args: &[&str]| {
        let ended = site
            .server
            .home
            .run(&[args, &["-c", "namesrv.properties", "-n", &address]].concat());
        ended.stdout + &ended.stderr
    };
    let output = run(&["drain", name, "--hide", "--force"]);
    assert_has(
        &output,
        &["signing as \"ops\"", "namesrv drain 'a; echo b' --wait"],
    );
    site.server
        .wait_for_log(&["change made: \"a; echo b\" drained"]);
    let other = Site::start();
    assert_has(
        &run(&["diff", &other.server.address.to_string()]),
        &["signing as \"app\""],
    );
}
