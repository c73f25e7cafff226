//! The pages that say who is there.

use serde_json::json;

use super::cluster::{master, registration, send};
use super::site::{Site, column};
use crate::clients::connect_from;
use testkit::harness::{Ended, Home, cores};
use testkit::peer::Peer;
use testkit::ports::refusing_address;
use testkit::request::Request;
use testkit::requests::{put_kv, route};

fn old_route(topic: &str) -> Request {
    route(topic).with("AccessKey", "shop").with_version(401)
}

/// 127.0.0.2 is busy, with two connections. 127.0.0.3 is old, and names an account.
fn with_clients(site: &Site) -> [Peer; 4] {
    let broker = master(site, "b", &["orders", "payments"]);
    let [mut busy, mut second, mut old] = [2, 2, 3].map(|host| site.connect_from(host));
    for _ in 0..50 {
        busy.ask(&route("orders"));
        second.ask(&route("ordres"));
    }
    for topic in ["orders", "payments", "payments", "ordres", "later"] {
        old.ask(&old_route(topic));
    }
    [broker, busy, second, old]
}

#[test]
fn clients_are_listed_with_release_and_account_and_the_busiest_first() {
    let site = Site::start();
    let _peers = with_clients(&site);
    let page = site.json("/clients?role=client");
    assert_eq!(page["isEstimate"], false);
    let rows = &page["clients"];
    assert_eq!(column(rows, "address"), ["127.0.0.2", "127.0.0.3"]);
    assert_eq!(column(rows, "release"), ["5.3.3", "4.9.4"]);
    assert_eq!(column(rows, "language"), ["JAVA", "JAVA"]);
    assert_eq!([&rows[0]["connections"], &rows[0]["requests"]], [2, 100]);
    assert!(rows[0]["requestsPerSecond"].as_f64().unwrap() > 0.0);
    assert_eq!(
        [&rows[1]["account"], &rows[1]["isAccountVerified"]],
        [&json!("shop"), &json!(false)]
    );
    for query in ["search=4.9", "search=SHOP", "address=127.0.0.3"] {
        let found = site.json(&format!("/clients?{query}"));
        assert_eq!(column(&found["clients"], "address"), ["127.0.0.3"]);
    }
    assert_eq!(site.get("/clients?address=nonsense").0, 400);
    assert_eq!(site.json("/brokers")["brokers"][0]["release"], "5.3.3");
}

#[test]
fn topics_have_their_readers_and_clients_their_topics() {
    let site = Site::start();
    let _peers = with_clients(&site);
    let readers = site.json("/readers?topic=orders");
    assert_eq!(
        column(&readers["readers"], "address"),
        ["127.0.0.2", "127.0.0.3"]
    );
    let reads = json!([{"topic": "payments", "requests": 2}, {"topic": "orders", "requests": 1}]);
    assert_eq!(site.json("/reads?address=127.0.0.3")["topics"], reads);

    let _creator = master(&site, "c", &["later"]);
    site.connect_from(3).ask(&old_route("later"));
    let reader = site.json("/readers?topic=later")["readers"][0].take();
    assert_eq!(
        [&reader["requests"], &reader["requestsWithoutRoute"]],
        [2, 1]
    );
    let absent = site.json("/absent-topics")["topics"].take();
    assert_eq!(column(&absent, "topic"), ["ordres"]);
    assert_eq!([&absent[0]["requests"], &absent[0]["clients"]], [51, 2]);
    assert_eq!(
        column(&absent[0]["busiestClients"], "address"),
        ["127.0.0.2", "127.0.0.3"]
    );
    assert_eq!(
        site.json("/absent-topics?address=127.0.0.3")["topics"][0]["requests"],
        1
    );

    let metrics = site.get("/metrics").1;
    assert!(
        !["127.0.0.", "orders", "ordres", "shop"]
            .iter()
            .any(|name| metrics.contains(name))
    );
}

#[test]
fn flood_of_absent_topics_makes_the_list_an_estimate() {
    let site = Site::start();
    let mut peer = site.server.connect();
    for batch in 0..50 {
        let frame = |number| route(&format!("t-{batch}-{number}")).json_frame();
        peer.send(&(0..100).flat_map(frame).collect::<Vec<_>>());
        peer.answers(100);
    }
    let page = site.json("/absent-topics?limit=0");
    assert_eq!(page["isEstimate"], true);
    assert!(page["total"].as_u64().unwrap() < 5000);
}

#[test]
fn client_on_the_host_of_a_broker_has_its_own_row() {
    let site = Site::start();
    let _broker = master(&site, "b", &["orders"]);
    let counts = || site.json("/clients?counts=true")["counts"].take();
    assert_eq!(counts(), json!({"broker": 1, "client": 0}));
    let mut client = site.server.connect();
    client.ask(&route("orders"));
    assert_eq!(counts(), json!({"broker": 1, "client": 1}));
    for role in ["client", "broker"] {
        let rows = site.json(&format!("/clients?role={role}"))["clients"].take();
        assert_eq!(column(&rows, "address"), ["127.0.0.1"]);
        assert_eq!(rows[0]["connections"], 1);
    }
}

/// Each client has its own address, reads `each` of the topics, and leaves.
fn read_routes(site: &Site, clients: usize, each: usize, topics: &[String]) {
    let frames = Vec::from_iter(topics.iter().map(|topic| route(topic).binary_frame()));
    for client in 0..clients {
        let [.., high, low] = client.to_be_bytes();
        let mut peer = connect_from([127, 1, high, low], &site.server);
        let own = (0..each).flat_map(|number| &frames[(each * client + number) % frames.len()]);
        peer.send(&Vec::from_iter(own.copied()));
        (0..each).for_each(|_| drop(peer.read_frame().unwrap()));
    }
}

/// The returned connection is that of the topics' broker.
fn one_core_with_topics(count: usize) -> (Site, Peer, Vec<String>) {
    let site = Site::with(&[("namesrv.cores", &cores(1))]);
    let topics = Vec::from_iter((0..count).map(|number| format!("t{number}")));
    let broker = master(
        &site,
        "b",
        &Vec::from_iter(topics.iter().map(String::as_str)),
    );
    (site, broker, topics)
}

#[test]
#[ignore = "heavy, extra: 5,000 clients read 50,000 routes"]
fn one_core_lists_all_readers_of_5000_clients_with_ten_topics() {
    let (site, _broker, topics) = one_core_with_topics(316);
    read_routes(&site, 5000, 10, &topics);
    // Each page reads all tables, so a sample of the topics must do.
    for (number, topic) in topics.iter().enumerate().step_by(32) {
        let page = site.json(&format!("/readers?topic={topic}&limit=0"));
        let readers = (number..50_000).step_by(topics.len()).count();
        assert_eq!(
            [&page["total"], &page["isEstimate"]],
            [&json!(readers), &json!(false)]
        );
    }
}

#[test]
#[ignore = "heavy: 150,000 reads overfill the table of readers"]
fn old_client_whose_read_was_dropped_still_gets_its_warnings() {
    let (site, _broker, topics) = one_core_with_topics(500);
    let with_rare_topic = |name| {
        registration(name, 0, 1, &["rare"]).set("brokerAddr", &refusing_address().to_string())
    };
    let _others = send(&site, ["old", "other"].map(with_rare_topic));
    let address = site.server.address.to_string();
    let run = |words: &[&str]| Home::new().run(&[words, &["-n", &address]].concat());
    let has_warning = |it: &Ended| {
        [&it.stdout, &it.stderr]
            .iter()
            .any(|it| it.contains("Old Java clients (4.9.4"))
    };
    let mut old = site.connect_from(3);
    old.ask(&old_route("t0"));
    old.ask(&put_kv("NAMESRV_DRAIN", "old", "readonly"));
    let commands: [&[&str]; 3] = [&["why", "rare"], &["status"], &["drain", "old", "--force"]];
    assert!(!commands.iter().any(|words| has_warning(&run(words))));

    // The server cannot tell whether a dropped entry was a read of `rare`.
    read_routes(&site, 300, 500, &topics);
    let readers = site.json("/readers?topic=rare");
    assert_eq!(
        [&readers["isEstimate"], &readers["total"]],
        [&json!(true), &json!(0)]
    );
    for words in commands {
        let ended = run(words);
        assert!(has_warning(&ended), "{ended:?}");
    }
}
