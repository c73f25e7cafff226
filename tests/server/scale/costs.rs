//! The requests and the output of `drain`, `diff` and `forget`.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use super::{assert_ended, long_names, master, names, register, run};
use crate::observe::site::Site;
use crate::others::switch::{like_java, proxy};
use testkit::harness::{Ended, Server, binary};
use testkit::mock::{forward, listen, response};
use testkit::peer::Peer;
use testkit::request::{Body, MappingSpec, RegisterSpec, Request};
use testkit::requests::{Broker, put_kv, route};

#[test]
fn drain_reads_only_the_routes_that_it_affects() {
    let server = Server::with(&[("orderMessageEnable", "true")]);
    // `retired` is named after a broker, which only a topic of the other broker shows.
    let own = ["t", "retired"].map(str::to_owned);
    let others = [
        "t",
        "ordered",
        "elsewhere",
        "rmq_sys_SYNC_BROKER_MEMBER_retired",
    ];
    let others = [names("other", 100), others.map(str::to_owned).into()].concat();
    let (mut peer, _other) = (master(&server, "own", &own), master(&server, "b", &others));
    for (topic, order) in [("ordered", "b:8;own:8"), ("elsewhere", "b:8")] {
        peer.ask(&put_kv("ORDER_TOPIC_CONFIG", topic, order));
    }
    let read = Arc::new(Mutex::new(BTreeSet::new()));
    let seen = Arc::clone(&read);
    let address = proxy(&server, move |request| {
        let ext = &request["extFields"];
        assert!(request["code"] != 206 || ext["oldClientsOf"] == "own");
        seen.lock()
            .unwrap()
            .extend(ext["topic"].as_str().map(str::to_owned));
        None
    });
    let drained = run(&format!("drain own --accept ordered {address}"));
    assert_ended(&drained, 0, &["not drained: ordered."]);
    let expected =
        "ordered own retired rmq_sys_SYNC_BROKER_MEMBER_own rmq_sys_SYNC_BROKER_MEMBER_retired t";
    assert_eq!(
        Vec::from_iter(read.lock().unwrap().clone()).join(" "),
        expected
    );
}

#[test]
#[ignore = "heavy, extra: 17 MiB of topic names"]
fn drain_and_diff_work_with_more_topics_than_a_frame_holds() {
    let server = Server::start();
    let topics = long_names("t", 17_500);
    let _large = master(&server, "large", &topics);
    let mut small = master(&server, "small", &topics[..200]);
    let address = server.address;
    for _ in 0..2 {
        assert_eq!(small.ask(&Request::new(206)).code, 1);
        let diff = run(&format!("diff {address} {address}"));
        assert_ended(&diff, 0, &["no differences in 17506 "]);
    }
    assert_ended(&run(&format!("drain small {address}")), 0, &["is drained"]);
}

/// The topics of `a` have the same entries, and each of the last three has a route of its own.
#[test]
fn digests_are_equal_if_the_routes_are() {
    let settings = ["orderMessageEnable", "supportActingMaster"].map(|key| (key, "true"));
    let server = Server::with(&settings);
    let topics = [
        "t",
        "u",
        "ordered",
        "static",
        "rmq_sys_SYNC_BROKER_MEMBER_a",
    ];
    let mut spec = RegisterSpec::new(&topics, 1);
    let mapping = MappingSpec {
        topic: "static".to_owned(),
        bname: "a".to_owned(),
        total_queues: 1,
        epoch: 1,
        ids: vec![(0, 0)],
    };
    spec.mappings.push(("static".to_owned(), mapping));
    let (mut peer, addr) = (server.connect(), "a-1.example:10911");
    let slave = Broker { name: "a", addr }.register_body(Body::Register(spec));
    let slave = slave
        .set("brokerId", "1")
        .with("enableActingMaster", "true");
    assert_eq!(peer.ask(&slave).code, 0);
    peer.ask(&put_kv("ORDER_TOPIC_CONFIG", "ordered", "a:8"));
    let _other = master(&server, "b", &["v\"\u{1}é".to_owned()]);
    let request = Request::new(206).with("acceptLargeList", "true");
    let body = peer.ask(&request.with("routeDigests", "true")).body;
    let list: Value = serde_json::from_slice(&body.unwrap()).unwrap();
    let [names, digests] = ["topicList", "routeDigests"].map(|it| list[it].as_array().unwrap());
    let routes = names.iter().map(|name| route(name.as_str().unwrap()));
    let routes = Vec::from_iter(routes.map(|request| peer.ask(&request).body.unwrap()));
    let digests = Vec::from_iter(digests.iter().map(|digest| digest.as_i64().unwrap()));
    let counts = [
        BTreeSet::from_iter(&routes).len(),
        BTreeSet::from_iter(&digests).len(),
        BTreeSet::from_iter(routes.iter().zip(&digests)).len(),
    ];
    assert_eq!((names.len(), counts), (8, [6; 3]));
}

/// Returns the address of a proxy, and the number of routes that it was asked for.
fn counting_routes(server: &Server) -> (String, Arc<AtomicUsize>) {
    let count = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&count);
    let address = proxy(server, move |request| {
        counter.fetch_add(usize::from(request["code"] == 105), Ordering::Relaxed);
        None
    });
    (address, count)
}

#[test]
fn diff_reads_equal_routes_once() {
    let server = Server::start();
    let _brokers = ["a", "b"].map(|name| master(&server, name, &names("t", 100)));
    let (counted, count) = counting_routes(&server);
    let diff = run(&format!("diff {counted} {}", like_java(&server)));
    assert_ended(&diff, 0, &["no differences in 106 "]);
    // The route of the 100 topics, and two for each broker's own topics.
    assert_eq!(count.load(Ordering::Relaxed), 5);
}

#[test]
#[ignore = "waits: diff confirms a difference twice, two seconds apart"]
fn diff_reads_equal_differences_once() {
    let servers = [Server::start(), Server::start()];
    let _brokers = (servers.each_ref()).map(|server| master(server, "a", &names("t", 100)));
    let _further = master(&servers[0], "b", &[names("t", 60), names("u", 30)].concat());
    let (counted, count) = counting_routes(&servers[1]);
    let diff = run(&format!("diff {} {counted}", servers[0].address));
    assert_ended(&diff, 1, &["\n92 differences: topic\n"]);
    // Each comparison reads one route and one topic without a route. The first also reads the member topic of `a`.
    assert_eq!(count.load(Ordering::Relaxed), 3 * 2 + 1);
}

#[test]
fn diff_refuses_digests_that_it_cannot_pair_with_topics() {
    let server = Server::start();
    for body in [
        r#"{"routeDigests":[1],"topicList":["a","b"]}"#,
        r#"{"routeDigests":[1,2],"topicList":["b","a"]}"#,
    ] {
        let other = responding(&server, 206, body);
        let diff = run(&format!("diff {} {other}", server.address));
        assert_ended(&diff, 2, &["route digests is invalid"]);
    }
}

/// A proxy that responds to each request of one code with `body`.
fn responding(server: &Server, code: i32, body: &'static str) -> SocketAddr {
    let to = server.address;
    listen(move |request, frame| match request["code"] == code {
        true => Some(response(request, 0, body)),
        false => forward(frame, &mut Peer::connect(to)),
    })
}

/// A parser would reject these routes, and they are not those that the digests announce.
#[test]
fn diff_parses_only_routes_whose_bytes_differ() {
    let server = Server::start();
    let _broker = master(&server, "a", &names("t", 40));
    let [one, same, other] = ["[1]", "[1]", "[2]"].map(|body| responding(&server, 105, body));
    assert_ended(
        &run(&format!("diff {one} {same}")),
        0,
        &["no differences in 43 "],
    );
    assert_ended(
        &run(&format!("diff {one} {other}")),
        2,
        &["cannot be compared"],
    );
}

#[test]
fn diff_pairs_the_routes_of_a_busy_server_with_their_topics() {
    let server = Server::start();
    let _broker = master(&server, "a", &names("t", 2));
    let _other = master(&server, "b", &names("u", 2));
    let is_busy = AtomicBool::new(false);
    let busy = proxy(&server, move |request| {
        let is_first = request["extFields"]["topic"] == "a";
        (is_first && !is_busy.fetch_not(Ordering::Relaxed)).then(|| json!({"code": 2}))
    });
    let diff = run(&format!("diff {} {busy}", server.address));
    assert_ended(&diff, 0, &["no differences in 10 "]);
}

#[test]
#[ignore = "waits: diff confirms a difference twice, two seconds apart"]
fn diff_names_the_missing_broker_of_wide_topics_on_a_screen_or_two() {
    let servers = [Server::start(), Server::start()];
    let (mut peers, topics) = (servers.each_ref().map(Server::connect), names("t", 25));
    for broker in names("b", 20) {
        let count = if broker == "b00007" { 1 } else { 2 };
        for peer in &mut peers[..count] {
            register(peer, &broker, &topics);
        }
    }
    let [one, other] = servers.each_ref().map(|server| server.address);
    let text = run(&format!("diff {one} {other}"));
    let expected = format!(
        "topic t00017\n  {one}: b00007 (0=b00007-0.example:10911) queues 8/8 perm 6 flag 0; 19 equal entries\n  \
         {other}: only the 19 equal entries\n1 difference: broker\n27 differences: topic\n"
    );
    assert_ended(&text, 1, &[&expected]);
    assert!(text.stdout.len() < 5000, "{}", text.stdout);
    let all = run(&format!("diff --all {one} {other}"));
    assert_eq!(all.stdout.matches("b00019 (").count(), 2 * 25);
    let json: Value =
        serde_json::from_str(&run(&format!("diff --json {one} {other}")).stdout).unwrap();
    let last = &json["differences"][27];
    let holders = |server: String| {
        last["values"][server]
            .as_str()
            .unwrap()
            .matches("queues")
            .count()
    };
    assert_eq!(last["name"], "t00024");
    assert_eq!([one, other].map(|it| holders(it.to_string())), [20, 19]);
}

#[test]
fn forget_takes_more_brokers_than_one_query_holds() {
    let site = Site::start();
    let (address, brokers) = (site.server.address, names(&"b".repeat(200), 100));
    let _up = master(&site.server, "up", &names("t", 1));
    let mut peer = site.server.connect();
    for broker in brokers.iter().map(String::as_str).chain(["x", "y"]) {
        register(&mut peer, broker, &[]);
    }
    drop(peer);
    let missing = |count: usize| {
        site.json_when("/brokers?health=missing&limit=0", |page| {
            page["total"] == count
        });
    };
    missing(102);
    let brokers = brokers.join(" ");
    let refused = run(&format!("forget {brokers} up {address}"));
    assert_ended(
        &refused,
        1,
        &["nothing was changed: up is still registered"],
    );
    missing(102);
    let forgotten = run(&format!("forget {brokers} {address}"));
    assert_ended(&forgotten, 0, &["forgot 100 brokers and 200 topics"]);
    let by_address = run(&format!(
        "forget x-0.example:10911,y-0.example:10911 {address}"
    ));
    assert_ended(&by_address, 0, &["forgot 2 brokers"]);
    missing(0);
}

#[test]
#[ignore = "tools: script, of util-linux, provides a terminal"]
fn progress_appears_only_on_a_terminal_and_is_erased() {
    let server = Server::start();
    let _both = ["a", "b"].map(|name| master(&server, name, &names("t", 2)));
    let address = server.address;
    for (line, result) in [
        (
            format!("diff {address} {address}"),
            "no differences".to_owned(),
        ),
        (
            format!("drain a {address}"),
            format!("{address}: a is drained"),
        ),
    ] {
        assert_eq!(run(&line).stderr, "");
        let mut script = Command::new("script");
        script.args(["-qec", &format!("'{}' {line}", binary()), "/dev/null"]);
        let ended = Ended::from(script.output().unwrap());
        assert_ended(
            &ended,
            0,
            &["\x1b[Kread ", &format!(" routes\r\x1b[K{result}")],
        );
    }
}
