//! A real Prometheus server reads the metrics and the alert rules.
//! The tests need the programs `prometheus` and `promtool` (Debian: package `prometheus`).

use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;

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
