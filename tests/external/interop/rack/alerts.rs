//! A Prometheus server with the manual's configuration.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use testkit::harness::{TEST_TIMEOUT, wait_until};
use testkit::ports::free_ports;
use testkit::process::Process;

const TARGETS_IN_MANUAL: &str = r#"["10.0.0.1:9887", "10.0.0.2:9887"]"#;

pub(super) struct Prometheus {
    _process: Process,
    url: String,
}

impl Prometheus {
    pub(super) fn start(home: &Path, targets: &[String]) -> Self {
        let manual = include_str!("../../../../docs/http.md");
        let (_, sample) = manual.split_once("```yaml\n").unwrap();
        let (sample, _) = sample.split_once("```").unwrap();
        let (before, after) = sample.split_once(TARGETS_IN_MANUAL).unwrap();
        let rules = include_str!("../../../../tuning/prometheus/alerts.yml");
        fs::create_dir_all(home).unwrap();
        fs::write(home.join("alerts.yml"), rules).unwrap();
        let config = format!("{before}{targets:?}{after}");
        fs::write(home.join("prometheus.yml"), config).unwrap();
        let [port] = free_ports();
        let mut command = Command::new("prometheus");
        command
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
            .current_dir(home);
        let log = home.join("output.log");
        let process = Process::start("Prometheus", command, &log);
        wait_until("Prometheus is ready", TEST_TIMEOUT, || {
            fs::read_to_string(&log).is_ok_and(|it| it.contains("ready to receive web requests"))
        });
        Self {
            _process: process,
            url: format!("http://127.0.0.1:{port}"),
        }
    }

    pub(super) fn query(&self, query: &str) -> Vec<Value> {
        let mut command = Command::new("promtool");
        command.args(["query", "instant", "--format=json", &self.url, query]);
        let output = command.output().unwrap();
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
    }

    /// The names of the alerts that have fired so far, without the warnings that a busy machine can cause.
    pub(super) fn fired(&self) -> Vec<String> {
        let alerts =
            r#"ALERTS{alertstate="firing", alertname!~"NameServer(Slow|Overloaded|ShedsLoad)"}"#;
        let samples = self.query(&format!(
            "group by (alertname) (count_over_time({alerts}[1h]))"
        ));
        let name = |sample: &Value| sample["metric"]["alertname"].as_str().unwrap().to_owned();
        samples.iter().map(name).collect()
    }
}
