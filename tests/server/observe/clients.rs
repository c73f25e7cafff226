//! The pages that say who is there.

use serde_json::json;

use super::cluster::master;
use super::site::{Site, column};
use testkit::peer::Peer;
use testkit::request::Request;
use testkit::requests::route;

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
    for batch in 0..20 {
        let frame = |number| route(&format!("t-{batch}-{number}")).json_frame();
        peer.send(&(0..100).flat_map(frame).collect::<Vec<_>>());
        peer.answers(100);
    }
    let page = site.json("/absent-topics?limit=0");
    assert_eq!(page["isEstimate"], true);
    assert!(page["total"].as_u64().unwrap() < 2000);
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
