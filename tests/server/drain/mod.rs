//! The commands `drain`, `undrain` and `why`.

mod checks;
mod concurrent;
mod delayed;
mod leases;
mod rack;
mod scene;
mod several;
mod undrain;
mod unnamed;
mod unread;
mod wait;

use std::fs;

use serde_json::Value;

use crate::views::{body, register, server_with_view};
use testkit::answer::Answer;
use testkit::harness::{Ended, Home, Server, TEST_TIMEOUT};
use testkit::peer::Peer;
use testkit::ports::{free_ports, refusing_address};
use testkit::request::{Body, MappingSpec, Request};
use testkit::requests::{
    BROKER, Broker, CLUSTER_INFO, SECOND_BROKER, accepted, delete_kv, get_kv, put_kv, route,
    route_of, signed, value,
};

const MARKS: &str = "NAMESRV_DRAIN";

/// Runs the words of `line`, followed by the addresses of the servers.
fn run(line: &str, servers: &[&Server]) -> Ended {
    let addresses: Vec<_> = servers.iter().map(|s| s.address.to_string()).collect();
    let args = line.split(' ').chain(addresses.iter().map(String::as_str));
    Home::new().run(&args.collect::<Vec<_>>())
}

#[track_caller]
fn assert_ended(ended: &Ended, code: i32, parts: &[&str]) {
    let text = [&*ended.stdout, &*ended.stderr].concat();
    let has_parts = parts.iter().all(|part| text.contains(part));
    assert!(ended.code == Some(code) && has_parts, "{ended:?}");
}

/// The permissions in a route by broker name, such as `ba=4 bb=6`.
fn perms(peer: &mut Peer, topic: &str) -> String {
    let route: Value = serde_json::from_str(&body(peer, &route(topic))).unwrap();
    let list = |name: &str| route[name].as_array().unwrap();
    assert_eq!(list("queueDatas").len(), list("brokerDatas").len());
    let perm = |q: &Value| format!("{}={}", q["brokerName"].as_str().unwrap(), q["perm"]);
    let mut perms: Vec<_> = list("queueDatas").iter().map(perm).collect();
    perms.sort();
    perms.join(" ")
}

/// Both brokers have `t`, and the topics that only they write into.
fn register_both(server: &Server) -> [Peer; 2] {
    [BROKER, SECOND_BROKER].map(|broker| {
        let retries = format!("%RETRY%{}", broker.name);
        register(server.connect(), broker, &["t", broker.name, &retries])
    })
}

#[test]
fn drain_outlasts_registrations_and_restarts_until_undrain() {
    let mut server = Server::start();
    let [mut first, second] = register_both(&server);
    let mut client = server.connect();
    let before = body(&mut client, &route("t"));
    assert_ended(&run("drain ba", &[&server]), 0, &["ba is drained"]);
    let drained = before.replace(r#""ba","perm":6"#, r#""ba","perm":4"#);
    assert_ne!(drained, before);
    assert_eq!(body(&mut client, &route("t")), drained);
    let raw = route("t").with("rawTables", "true");
    assert_eq!(body(&mut client, &raw), before);
    server.wait_for_log(&[MARKS, "key=ba", "value=readonly"]);

    assert_eq!(first.ask(&BROKER.register(2, &["t", "new"])), accepted());
    assert_eq!(perms(&mut client, "new"), "ba=4");

    // Another broker gets the id of the drained one.
    first.ask(&BROKER.unregister());
    let third = Broker {
        name: "bc",
        addr: "10.0.0.3:10911",
    };
    let third = register(server.connect(), third, &["t", "u"]);
    let first = register(first, BROKER, &["t", "u"]);
    assert_eq!(perms(&mut client, "t"), "ba=4 bb=6 bc=6");

    server.signal("TERM");
    server.wait_for_end(TEST_TIMEOUT);
    drop((first, second, third));
    let server = Server::in_home(server.kill());
    assert_eq!(perms(&mut server.connect(), "t"), "ba=4 bb=6 bc=6");
    assert_ended(&run("undrain ba", &[&server]), 0, &["no longer drained"]);
    assert_eq!(perms(&mut server.connect(), "t"), "ba=6 bb=6 bc=6");
    assert_ended(&run("undrain ba", &[&server]), 0, &["was not drained"]);
}

#[test]
fn hidden_broker_is_left_out_only_of_the_routes_of_clients() {
    let (server, view) = server_with_view(&[]);
    let [_first, mut second] = register_both(&server);
    let warning = "warning: consumers do not see ba either";
    assert_ended(&run("drain ba --hide", &[&server]), 0, &[warning]);
    for mut client in [server.connect(), Peer::connect(view)] {
        assert_eq!(client.ask(&route("t")), route_of(SECOND_BROKER));
        // After "no route", a Java client would go on using its old one.
        assert_eq!(perms(&mut client, "%RETRY%ba"), "");
        assert!(body(&mut client, &Request::new(CLUSTER_INFO)).contains("\"ba\":{"));
    }
    assert_eq!(perms(&mut second, "t"), "ba=4 bb=6");
}

#[test]
fn brokers_and_proxies_find_a_hidden_broker() {
    let (server, view) = server_with_view(&[]);
    let members = "rmq_sys_SYNC_BROKER_MEMBER_ba";
    let _broker = register(server.connect(), BROKER, &[members, "ba", "c", "t"]);
    let (mut inside, mut outside) = (server.connect(), Peer::connect(view));
    let registered = body(&mut inside, &route(members));
    for mark in ["readonly", "hide"] {
        inside.ask(&put_kv(MARKS, "ba", mark));
        // A starting broker asks before it has registered.
        assert_eq!(body(&mut inside, &route(members)), registered);
        assert_eq!(body(&mut outside, &route(members)), registered);
        // A proxy is a client, so it needs the addresses of its view.
        for topic in ["ba", "c"] {
            assert_eq!(perms(&mut inside, topic), "ba=4");
            assert!(body(&mut outside, &route(topic)).contains("mq.example.com"));
        }
    }
    assert_eq!(perms(&mut inside, "t"), "");
}

#[test]
fn last_writable_queue_needs_force() {
    let servers = [Server::start(), Server::start()];
    let _both = register_both(&servers[0]);
    let _one = register(servers[1].connect(), BROKER, &["t", "\u{1b}[2J"]);
    // Only the second server has a reason to refuse.
    let refused = run("drain ba", &servers.each_ref());
    assert_ended(
        &refused,
        1,
        &["no writable queue:\n  on ba: \\u{1b}[2J, t\n"],
    );
    assert_eq!(perms(&mut servers[0].connect(), "t"), "ba=6 bb=6");

    assert_ended(&run("drain ba", &[&servers[0]]), 0, &[]);
    assert_ended(
        &run("drain bb", &[&servers[0]]),
        1,
        &["queue:\n  on bb: t\n"],
    );
    let forced = run("drain bb --force", &[&servers[0]]);
    assert_ended(&forced, 0, &["no writable queue now: t"]);
    assert_eq!(perms(&mut servers[0].connect(), "t"), "ba=4 bb=4");
}

#[test]
fn server_that_hides_its_topics_needs_force() {
    let server = Server::with(&[("enableAllTopicList", "false")]);
    let _both = register_both(&server);
    assert_ended(&run("drain ba", &[&server]), 1, &["enableAllTopicList"]);
    assert_ended(&run("drain ba --force", &[&server]), 0, &[]);
}

#[test]
fn ordered_and_static_topics_are_named_as_not_drained() {
    let server = Server::with(&[("orderMessageEnable", "true")]);
    let [mut first, _second] = register_both(&server);
    first.ask(&put_kv("ORDER_TOPIC_CONFIG", "t", "bb:8;ba:8"));
    let mut request = BROKER.register(2, &["t", "static"]);
    let mapping = MappingSpec {
        topic: "static".to_owned(),
        bname: "ba".to_owned(),
        total_queues: 1,
        epoch: 1,
        ids: vec![(0, 0)],
    };
    if let Body::Register(spec) = &mut request.body {
        spec.mappings.push(("static".to_owned(), mapping));
    }
    assert_eq!(first.ask(&request).code, 0);
    assert_ended(
        &run("drain ba", &[&server]),
        1,
        &["cannot be drained", "on ba: static, t\n"],
    );
    assert_ended(
        &run("drain ba --accept static,t", &[&server]),
        0,
        &["not drained: static, t."],
    );
}

#[test]
fn server_that_is_down_is_reported_and_the_others_are_drained() {
    let server = Server::start();
    let _both = register_both(&server);
    let down = refusing_address();
    let ended = run(&format!("drain ba -n {down}"), &[&server]);
    let lines = [
        &*format!("{down}: FAILED"),
        &format!("{}: ba is drained", server.address),
        "1 of 2 servers failed",
    ];
    assert_ended(&ended, 2, &lines);
    assert_eq!(perms(&mut server.connect(), "t"), "ba=4 bb=6");
}

#[test]
fn why_asks_the_status_page_of_the_server_with_the_same_settings() {
    let [port] = free_ports();
    let server = Server::with(&[("namesrv.adminAddress", &format!("127.0.0.1:{port}"))]);
    server.wait_for_log(&["status page"]);
    let _broker = register(server.connect(), BROKER, &["orders", "u"]);
    let why = |topic| server.home.run(&["why", topic, "-c", "namesrv.properties"]);
    assert_ended(&why("orders"), 0, &["orders"]);
    assert_ended(&why("ordres"), 1, &["Similar names: orders"]);
    let down = refusing_address();
    assert_ended(&run(&format!("why t {down}"), &[]), 2, &["no response"]);
}

#[test]
fn typing_errors_change_nothing() {
    let [page] = free_ports().map(|port| format!("127.0.0.1:{port}"));
    let server = Server::with(&[("namesrv.adminAddress", &page)]);
    server.wait_for_log(&["status page"]);
    let _broker = register(server.connect(), BROKER, &["t", "u"]);
    assert_ended(&run("drain bA", &[&server]), 1, &["did you mean ba?"]);
    assert_ended(&run("undrain bA", &[&server]), 1, &["did you mean ba?"]);
    assert_ended(&run("drian ba", &[&server]), 2, &["did you mean 'drain'?"]);
    assert_ended(&run("drain ba localhost:", &[]), 255, &["write host:port"]);
    assert_ended(&run("drain ba localhost", &[]), 255, &["as host:port"]);
    assert_ended(&run("drain ba", &[]), 255, &["name all NameServers"]);
    assert_ended(&run("drain  --force", &[&server]), 2, &["<BROKER>"]);
    let trial = run("--check drain ba --force", &[&server]);
    assert_ended(&trial, 255, &["nothing was changed"]);
    let at_page = run(&format!("drain ba {page}"), &[]);
    assert_ended(&at_page, 2, &["this is an HTTP port"]);
    let mut admin = server.connect();
    assert_eq!(admin.ask(&put_kv(MARKS, "ba", "false")).code, 1);
    assert_eq!(
        admin.ask(&Request::new(219).with("namespace", MARKS)).code,
        22
    );
}

#[test]
fn marks_are_ordinary_keys_and_a_copy_stores_no_drained_permission() {
    let server = Server::start();
    let _both = register_both(&server);
    let marked = server.connect().ask(&put_kv(MARKS, "ba", "hide"));
    assert_eq!(marked, Answer::success());
    let copy = Server::with(&[("namesrv.warmFrom", &server.address.to_string())]);
    let mut client = copy.connect();
    assert_eq!(client.ask(&get_kv(MARKS, "ba")), value("hide"));
    assert_eq!(perms(&mut client, "t"), "bb=6");
    client.ask(&delete_kv(MARKS, "ba"));
    assert_eq!(perms(&mut client, "t"), "ba=6 bb=6");
}

#[test]
fn drain_signs_with_the_account_of_an_administrator() {
    let home = Home::new();
    let accounts = home.path("accounts").display().to_string();
    fs::write(
        &accounts,
        "a secret-a client\nb secret-b admin\nc secret-c broker",
    )
    .unwrap();
    let server = Server::with(&[
        ("namesrv.accounts", &accounts),
        ("namesrv.requireSignature", "changes"),
    ]);
    let mut broker = server.connect();
    broker.ask(&signed(BROKER.register(1, &["t", "u"]), "c", "secret-c"));
    assert_ended(&run("drain ba --force", &[&server]), 2, &["must be signed"]);
    assert_eq!(perms(&mut broker, "t"), "ba=6");
    let line = format!("drain ba --force -Dnamesrv.accounts={accounts}");
    assert_ended(&run(&line, &[&server]), 0, &[]);
    assert_eq!(perms(&mut broker, "t"), "ba=4");
}
