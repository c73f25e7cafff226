//! `promtool` runs the alert rules on the metrics of a real server. Each page stands for a span of time, so no test
//! waits for the delay of a rule.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::cluster::{registration, send, unregistration};
use super::prometheus::{assert_promtool_passes, tuning};
use super::site::Site;
use crate::recovery::ready_site;
use testkit::harness::{Home, TEST_TIMEOUT};
use testkit::peer::Peer;
use testkit::process::poll;
use testkit::requests::BROKER;

const FIRING: &str = r#"ALERTS{alertstate="firing"}"#;

/// The input of `promtool`. Each page is scraped so many times, every 15 seconds.
fn scrapes(instance: &str, pages: &[(&str, usize)]) -> Vec<Value> {
    let total = pages.iter().map(|(_, count)| count).sum();
    let (mut series, mut start) = (BTreeMap::new(), 0);
    for (page, count) in pages {
        let is_wanted = |line: &&str| line.starts_with("rocketmq_") && !line.contains("_bucket{");
        for line in page.lines().filter(is_wanted) {
            let (name, value) = line.rsplit_once(' ').unwrap();
            let values = series.entry(name).or_insert_with(|| vec!["stale"; total]);
            values[start..start + count].fill(value);
        }
        start += count;
    }
    let input = |(name, values): (&str, Vec<&str>)| {
        let (name, labels) = name.split_once('{').unwrap_or((name, "}"));
        let name = format!(r#"{name}{{instance="{instance}", job="{instance}", {labels}"#);
        json!({"series": name, "values": values.join(" ")})
    };
    series.into_iter().map(input).collect()
}

#[track_caller]
fn assert_rules_pass(test: &Value) {
    assert_promtool_passes(&json!({
        "rule_files": [tuning("prometheus/alerts.yml")],
        "evaluation_interval": "15s",
        "tests": [test],
    }));
}

/// Waits for a page that has this line.
#[track_caller]
fn page_with(site: &Site, line: &str) -> String {
    let read = || Some(site.get("/metrics").1).filter(|it| it.lines().any(|own| own == line));
    poll(TEST_TIMEOUT, read).unwrap_or_else(|| panic!("the metrics lack {line}"))
}

fn healthy_site() -> (Site, Peer) {
    let site = ready_site(&[]);
    let broker = send(&site, [BROKER.register(1, &["t", "u"])]);
    (site, broker)
}

/// The server has a series for each row of the table of checks. Each problem fails alone at an instance of its own, so
/// a rule that needs a further symptom misses it.
#[test]
#[cfg(feature = "controller")]
#[ignore = "tools: Prometheus"]
fn each_problem_fires_one_alert_and_symptoms_alone_fire_none() {
    const CHECK: &str = "rocketmq_nameserver_health_check{";

    let node = crate::controller::Node::start(&[("namesrv.adminAddress", "127.0.0.1:0")]);
    let site = Site::of(node.server);
    // The delays of BROKER_MISSING and NO_MASTER count for each cluster, so they need the cluster's series.
    let [master, _slave] = [0, 1].map(|id| send(&site, [registration("bb", id, 1, &["t"])]));
    drop(master);
    let page = page_with(&site, "rocketmq_nameserver_missing_brokers 1");
    let (checks, others): (Vec<_>, Vec<_>) = page.lines().partition(|it| it.starts_with(CHECK));
    let checks = Vec::from_iter(checks.iter().map(|it| it.rsplit_once(' ').unwrap().0));
    let code_of = |series: &str| series.split('"').nth(1).unwrap().to_owned();
    let failing = |code: &str| {
        let line = |it: &&str| format!("\n{it} {}", u8::from(code_of(it) == code));
        let page = others.join("\n") + &String::from_iter(checks.iter().map(line));
        scrapes(code, &[(&page, 25)])
    };
    let (mut input, mut expected) = (failing("none"), Vec::new());
    for problem in checks.iter().filter(|it| it.contains(r#""problem""#)) {
        let code = code_of(problem);
        input.extend(failing(&code));
        expected.push(json!({"labels": format!(r#"{{instance="{code}"}}"#), "value": 1}));
    }
    assert!(expected.len() > 20, "{page}");
    let query = format!("count by (instance) ({FIRING})");
    assert_rules_pass(&json!({
        "interval": "15s", "input_series": input,
        "promql_expr_test": [{"expr": query, "eval_time": "6m", "exp_samples": expected}],
    }));
}

#[test]
fn full_record_has_a_series() {
    let series = r#"{code="REPORT_INCOMPLETE",severity="notice"} 0"#;
    assert!(Site::start().get("/metrics").1.contains(series));
}

#[test]
#[ignore = "tools: Prometheus"]
fn rack_without_power_has_an_alert_until_its_repair() {
    let (site, _broker) = healthy_site();
    let start_rack = || {
        ["bb", "bc", "bd"].map(|name| {
            let request = registration(name, 0, 1, &["t"]);
            send(&site, [request.with("heartbeatTimeoutMillis", "10000")])
        })
    };
    let _frozen = start_rack();
    let late = page_with(&site, "rocketmq_nameserver_late_brokers 3");
    let expired = page_with(&site, "rocketmq_nameserver_missing_brokers 3");
    let _repaired = start_rack();
    let well = page_with(&site, "rocketmq_nameserver_missing_brokers 0");

    let input = scrapes("a", &[(&well, 4), (&late, 3), (&expired, 30), (&well, 4)]);
    let queries = (0..41).map(|scrape| {
        let alerts = (4..37).contains(&scrape).then(|| json!({"value": 1}));
        json!({
            "expr": format!("count({FIRING})"), "eval_time": format!("{}s", 15 * scrape),
            "exp_samples": Vec::from_iter(alerts),
        })
    });
    let first_alert = json!({
        "exp_labels": {"instance": "a", "job": "a", "severity": "warning"},
        "exp_annotations": {
            "summary": "3 brokers are late at a",
            "description": "namesrv status names them. Clients may fail there until they leave the routes, usually \
                            after 120 seconds of silence.",
        },
    });
    assert_rules_pass(&json!({
        "interval": "15s", "input_series": input, "promql_expr_test": Vec::from_iter(queries),
        "alert_rule_test": [{"alertname": "HeartbeatsLate", "eval_time": "1m", "exp_alerts": [first_alert]}],
    }));
}

#[test]
#[ignore = "tools: Prometheus"]
fn stop_of_a_drained_master_fires_no_alert_until_the_drain_ends() {
    let (site, _broker) = healthy_site();
    let [mut master, _slave] = [0, 1].map(|id| send(&site, [registration("bb", id, 1, &["t"])]));
    let run = |line: &str, code| {
        let line = format!("{line} {}", site.server.address);
        let ended = Home::new().run(&Vec::from_iter(line.split(' ')));
        assert_eq!(ended.code, Some(code), "{ended:?}");
    };
    run("drain bb", 0);
    master.ask(&unregistration("bb", 0));
    run("status", 0);
    run("status --fail-on BROKER_STOPPED", 1);
    let planned = site.get("/metrics").1;
    run("undrain bb", 0);
    let unplanned = site.get("/metrics").1;

    let query = format!("group by (alertname) (count_over_time({FIRING}[1h]))");
    let alerts = ["BrokersWithoutMaster", "BrokersMissing"]
        .map(|name| json!({"labels": format!(r#"{{alertname="{name}"}}"#), "value": 1}));
    assert_rules_pass(&json!({
        "interval": "15s", "input_series": scrapes("a", &[(&planned, 41), (&unplanned, 20)]),
        "promql_expr_test": [
            {"expr": query, "eval_time": "10m"},
            {"expr": query, "eval_time": "15m", "exp_samples": alerts},
        ],
    }));
}
