//! A real Prometheus server evaluates the queries of the Grafana dashboards.

use std::fs;

use serde_json::Value;

use super::cluster::{registration, send};
use super::prometheus::{Prometheus, tuning};
use super::site::Site;
#[cfg(feature = "controller")]
use crate::controller::{Member, Node, form_pair};
use crate::recovery::ready_site;
use testkit::harness::{Home, TEST_TIMEOUT, wait_until};
use testkit::process::poll;
use testkit::requests::{BROKER, route};

pub(super) fn panels(file: &str) -> Vec<Value> {
    let text = fs::read_to_string(tuning("grafana").join(file)).unwrap();
    let dashboard: Value = serde_json::from_str(&text).unwrap();
    dashboard["panels"].as_array().unwrap().clone()
}

/// The queries of a panel, with "All" for Grafana's variables.
fn queries(panel: &Value) -> Vec<String> {
    queries_for(panel, ".*", ".*")
}

pub(super) fn queries_for(panel: &Value, job: &str, instance: &str) -> Vec<String> {
    let query = |target: &Value| {
        let query = target["expr"].as_str().unwrap();
        let query = query.replace("$job", job).replace("$instance", instance);
        let query = query.replace("$__range", "1h");
        query.replace("$__rate_interval", "1m")
    };
    Vec::from_iter(panel["targets"].as_array().unwrap().iter().map(query))
}

/// The colour in which Grafana shows a tile's first value, or its lack of one.
fn colour(tile: &Value, prometheus: &Prometheus) -> String {
    let is_instant = tile["targets"][0]["instant"] == true;
    assert!(is_instant, "{} can show a past value", tile["title"]);
    let field = &tile["fieldConfig"]["defaults"];
    let steps = field["thresholds"]["steps"].as_array().unwrap();
    let style = match prometheus.query(&queries(tile)[0]).first() {
        Some(sample) => {
            let value: f64 = sample["value"][1].as_str().unwrap().parse().unwrap();
            let is_reached = |step: &&Value| step["value"].as_f64().is_none_or(|it| it <= value);
            steps.iter().rfind(is_reached).unwrap()
        }
        None => {
            let mut mappings = field["mappings"].as_array().into_iter().flatten();
            let empty = mappings.find(|it| it["options"]["match"] == "null+nan");
            empty.map_or(&steps[0], |it| &it["options"]["result"])
        }
    };
    style["color"].as_str().unwrap().to_owned()
}

#[track_caller]
fn expect_green_tiles(panels: &[Value], prometheus: &Prometheus, expected: &[&str]) {
    let green = || {
        let tiles = panels.iter().filter(|panel| panel["type"] == "stat");
        let green = tiles.filter(|tile| colour(tile, prometheus) == "green");
        Vec::from_iter(green.map(|tile| tile["title"].as_str().unwrap()))
    };
    let found = poll(TEST_TIMEOUT, || Some(green()).filter(|it| it == expected));
    assert_eq!(found.unwrap_or_else(green), expected);
}

#[test]
#[ignore = "tools: Prometheus"]
fn dashboard_follows_the_loss_of_all_brokers_and_of_the_server() {
    let (site, home, panels) = (Site::start(), Home::new(), panels("nameserver.json"));
    let mut peer = site.server.connect();
    peer.ask(&BROKER.register(1, &["t", "u"]));
    let prometheus = Prometheus::start(&site.url, &home);
    let mut without_data = Vec::from_iter(panels.iter().flat_map(queries));
    assert!(without_data.len() > 15);
    // These are empty while all is well.
    let of_faults = ["success|", "brokers_removed", "absent_brokers", "@ end()"];
    without_data.retain(|query| of_faults.iter().all(|part| !query.contains(part)));
    without_data.push(r#"rate(process_cpu_seconds_total{job="other"}[1m])"#.to_owned());
    // Rates need two samples and some requests between them.
    wait_until("every panel has data", TEST_TIMEOUT, || {
        peer.ask(&route("t"));
        without_data.retain(|query| prometheus.query(query).is_empty());
        without_data.is_empty()
    });
    for query in panels.iter().flat_map(queries) {
        let samples = prometheus.query(&query);
        let has_other_job = samples.iter().any(|it| it["metric"]["job"] == "other");
        assert!(!has_other_job, "{query}");
    }
    // The server is ready only after 30 s, so the first two tiles depend on the machine's speed.
    let (ready, others) = panels.split_at(2);
    let healthy = [
        "Brokers",
        "Missing brokers",
        "Broker names without master",
        "Topics",
        "Lost or unwritable topics",
        "Oldest heartbeat",
    ];
    expect_green_tiles(others, &prometheus, &healthy);

    drop(peer);
    expect_green_tiles(others, &prometheus, &[]);
    assert_eq!(
        prometheus.query(&queries(&others[0])[0])[0]["value"][1],
        "0"
    );

    site.server.kill();
    wait_until("the scrape fails", TEST_TIMEOUT, || {
        prometheus.query("rocketmq_nameserver_up").is_empty()
    });
    expect_green_tiles(&panels, &prometheus, &[]);
    assert_eq!(colour(&ready[0], &prometheus), "red");
}

#[test]
#[ignore = "tools: Prometheus"]
fn dashboard_shows_a_master_that_returns_with_an_empty_disk() {
    let (site, home, panels) = (ready_site(&[]), Home::new(), panels("nameserver.json"));
    let titled = |title| panels.iter().find(|it| it["title"] == title).expect(title);
    let (tile, timeline) = (titled("Failing checks"), titled("Failed checks by code"));
    let masters = [
        BROKER.register(1, &["t", "u"]),
        registration("bb", 0, 1, &["t"]),
    ];
    let mut peer = send(&site, masters);
    let prometheus = Prometheus::start(&site.url, &home);
    wait_until("the tile is green", TEST_TIMEOUT, || {
        colour(tile, &prometheus) == "green"
    });
    wait_until("the tile is red", TEST_TIMEOUT, || {
        peer.ask(&registration("bb", 0, 2, &[]));
        colour(tile, &prometheus) == "red"
    });
    let mut rows = prometheus.query(&queries(timeline)[0]);
    rows.retain(|it| it["metric"]["severity"] == "problem");
    let codes = Vec::from_iter(rows.iter().map(|it| &it["metric"]["code"]));
    assert_eq!(codes, ["MASTER_LACKS_TOPICS"]);
}

#[test]
#[cfg(feature = "controller")]
#[ignore = "tools: Prometheus"]
fn every_panel_of_the_controller_has_data_and_none_is_green_without() {
    let node = Node::start(&[("namesrv.adminAddress", "127.0.0.1:0")]);
    let (home, panels) = (Home::new(), panels("controller.json"));
    let _brokers = form_pair(&node, &Member::new("a", 1), &Member::new("a", 2));
    let prometheus = Prometheus::start(&node.url(), &home);
    let mut without_data = Vec::from_iter(panels.iter().flat_map(queries));
    assert!(without_data.len() > 10);
    wait_until("every panel has data", TEST_TIMEOUT, || {
        without_data.retain(|query| prometheus.query(query).is_empty());
        without_data.is_empty()
    });
    assert_eq!(colour(&panels[0], &prometheus), "green");
    node.server.kill();
    expect_green_tiles(&panels, &prometheus, &[]);
}
