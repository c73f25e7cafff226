//! A real Prometheus server reads the metrics and the alert rules.
//! The tests need the programs `prometheus` and `promtool` (Debian: package `prometheus`).

use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use crate::observe::site::{Site, escaped, get, try_get};
use testkit::harness::{Home, TEST_TIMEOUT, wait_until};
use testkit::requests::{BROKER, route};

pub(super) fn tuning(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tuning")
        .join(file)
}

/// Runs promtool, and returns the problems that it reports.
fn promtool(args: &[&str], input: &str) -> String {
    let mut tool = Command::new("promtool")
        .args(args)
        .current_dir(tuning("prometheus"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    tool.stdin
        .take()
        .unwrap()
        .write_all(input.as_bytes())
        .unwrap();
    let output = tool.wait_with_output().unwrap();
    if output.status.success() {
        return String::new();
    }
    let text = [output.stdout, output.stderr].concat();
    String::from_utf8(text).unwrap()
}

#[test]
#[ignore = "tools: Prometheus"]
fn alerts_fire_when_they_should() {
    assert_eq!(promtool(&["check", "rules", "alerts.yml"], ""), "");
    assert_eq!(promtool(&["test", "rules", "alerts_test.yml"], ""), "");
}

/// The series that accompany a failed check, without the prefix `rocketmq_`, and with their values. A count of 0 shows
/// that the check alone must fire the alert.
const SYMPTOMS: [(&str, &str, &str); 22] = [
    ("BROKER_REJECTED", "nameserver_rejected_brokers", "1"),
    ("BROKER_MISSING", "nameserver_absent_brokers", "1"),
    (
        "BROKER_LATE",
        "nameserver_oldest_heartbeat_age_seconds",
        "7",
    ),
    ("NO_MASTER", "nameserver_broker_groups_without_master", "1"),
    ("TOPIC_LOST", "nameserver_lost_topics", "0"),
    ("TOPIC_UNWRITABLE", "nameserver_unwritable_topics", "1"),
    ("MASTER_SILENT", "nameserver_silent_masters", "0"),
    ("MASTER_DEPOSED", "nameserver_broker_conflict", "1"),
    ("BROKER_CONFLICT", "nameserver_broker_conflict", "1"),
    (
        "BROKER_CONFLICT",
        "nameserver_registrations_total result=\"conflict\"",
        "0+1",
    ),
    (
        "SWITCH_INTERRUPTED",
        "nameserver_expired_switch_leases",
        "1",
    ),
    (
        "NO_FAILOVER",
        "controller_groups health=\"no_failover\"",
        "1",
    ),
    (
        "CONTROLLER_STORE_OUTDATED",
        "controller_groups health=\"unknown_epoch\"",
        "1",
    ),
    ("CONTROLLER_UNHEALTHY", "controller_has_leader", "0"),
    ("NOT_READY", "nameserver_up", "0"),
    ("OVERLOAD", "nameserver_shedding_load", "1"),
    (
        "OVERLOAD",
        "rpc_latency_milliseconds_count node_type=\"nameserver\", response_code=\"system_busy\"",
        "0+1",
    ),
    ("LIMIT_NEAR", "nameserver_tables_usage_ratio", "0.9"),
    ("TABLES_NOT_SAVED", "nameserver_tables_saved", "0"),
    (
        "CERTIFICATE_INVALID",
        "nameserver_certificate_reload_problems",
        "1",
    ),
    (
        "CERTIFICATE_INVALID",
        "nameserver_certificate_expiry_timestamp_seconds",
        "1",
    ),
    (
        "LOG_LINES_DROPPED",
        "nameserver_log_lines_dropped_total",
        "0+1",
    ),
];

/// Each problem of the real server fails at an instance of its own. Its twin has the same symptoms, but passes all checks.
#[test]
#[ignore = "tools: Prometheus"]
fn every_problem_reaches_an_alert_and_no_alert_contradicts_its_check() {
    let metrics = Site::start().get("/metrics").1;
    let checks = metrics
        .lines()
        .filter(|line| line.contains("_health_check{"));
    let checks = Vec::from_iter(checks.map(|line| {
        let parts = Vec::from_iter(line.split('"'));
        (parts[1], parts[3])
    }));
    let (mut series, mut expected) = (Vec::new(), Vec::new());
    for (problem, _) in checks.iter().filter(|(_, severity)| *severity == "problem") {
        expected.push(json!({"labels": format!("{{instance=\"{problem}\"}}"), "value": 1}));
        for (instance, has_failed) in [
            (problem.to_string(), true),
            (format!("twin of {problem}"), false),
        ] {
            let mut add = |name: &str, values: &str| {
                let (name, labels) = name.split_once(' ').unwrap_or((name, ""));
                let name = format!(
                    "rocketmq_{name}{{instance=\"{instance}\", job=\"{instance}\", {labels}}}"
                );
                series.push(json!({"series": name, "values": format!("{values}x8")}));
            };
            add("nameserver_brokers", "1");
            add("controller_is_leader", "1");
            for (code, severity) in &checks {
                let name =
                    format!("nameserver_health_check code=\"{code}\", severity=\"{severity}\"");
                add(
                    &name,
                    if has_failed && code == problem {
                        "1"
                    } else {
                        "0"
                    },
                );
            }
            // The gauge of absent brokers is made of the checks' own lists.
            for (_, name, values) in SYMPTOMS
                .iter()
                .filter(|it| it.0 == *problem && (has_failed || it.0 != "BROKER_MISSING"))
            {
                add(name, values);
            }
        }
    }
    assert!(expected.len() > SYMPTOMS.len());
    let query = json!({
        "expr": "group by (instance) (ALERTS{alertstate=\"firing\"})", "eval_time": "7m", "exp_samples": expected,
    });
    assert_promtool_passes(&json!({
        "rule_files": [tuning("prometheus/alerts.yml")],
        "evaluation_interval": "15s",
        "tests": [{"interval": "1m", "input_series": series, "promql_expr_test": [query]}],
    }));
}

/// `file` is the content of a file for `promtool test rules`.
#[track_caller]
pub(super) fn assert_promtool_passes(file: &Value) {
    let home = Home::new();
    let path = home.path("test.yml");
    fs::write(&path, file.to_string()).unwrap();
    let problems = promtool(&["test", "rules", path.to_str().unwrap()], "");
    assert!(problems.is_empty(), "{problems}");
}

pub(super) struct Prometheus {
    process: Child,
    url: String,
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Prometheus {
    /// Reads the metrics at `url` each second as the job `n`, and its own as the job `other`.
    pub(super) fn start(url: &str, home: &Home) -> Self {
        let free = TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap();
        let target = url.trim_start_matches("http://");
        let rules = tuning("prometheus/alerts.yml").display().to_string();
        let config = format!(
            "global: {{ scrape_interval: 1s, evaluation_interval: 1s }}\n\
             rule_files: [{rules}]\n\
             scrape_configs: [{{ job_name: n, static_configs: [{{ targets: [\"{target}\"] }}] }},\n  \
             {{ job_name: other, static_configs: [{{ targets: [\"{free}\"] }}] }}]\n"
        );
        fs::write(home.path("prometheus.yml"), config).unwrap();
        let process = Command::new("prometheus")
            .arg(format!("--web.listen-address={free}"))
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
            .current_dir(home.path(""))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let url = format!("http://{free}");
        let ready = format!("{url}/-/ready");
        wait_until("Prometheus is ready", TEST_TIMEOUT, || {
            try_get(&ready).is_ok_and(|(status, _)| status == 200)
        });
        Self { process, url }
    }

    /// The result of a query.
    pub(super) fn query(&self, query: &str) -> Vec<Value> {
        let query = escaped(query);
        let (status, text) = get(&format!("{}/api/v1/query?query={query}", self.url));
        assert_eq!(status, 200, "{text}");
        let answer: Value = serde_json::from_str(&text).unwrap();
        answer["data"]["result"].as_array().unwrap().clone()
    }
}

#[test]
#[ignore = "tools: Prometheus"]
fn real_prometheus_understands_metrics_and_rules() {
    let site = Site::start();
    let mut peer = site.server.connect();
    peer.ask(&BROKER.register(1, &["t", "u"]));
    peer.ask(&route("t"));
    let complaints = promtool(&["check", "metrics"], &site.get("/metrics").1);
    // One of them has the unit that Java has chosen, and the other one matches it.
    let is_known =
        |line: &str| line.starts_with("rocketmq_rpc_latency_m") && line.contains("base unit");
    assert!(complaints.lines().all(is_known), "{complaints}");

    let home = Home::new();
    let prometheus = Prometheus::start(&site.url, &home);
    wait_until("a broker is seen", TEST_TIMEOUT, || {
        let brokers = prometheus.query("rocketmq_nameserver_brokers{cluster=\"c\"}");
        brokers
            .first()
            .is_some_and(|sample| sample["value"][1] == "1")
    });
    let (_, rules) = get(&format!("{}/api/v1/rules", prometheus.url));
    assert!(rules.contains("NameServerNotReady"), "{rules}");
}
