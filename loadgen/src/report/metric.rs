//! Metrics: numbers in a result file, named by their path in its JSON.

use clap::ValueEnum;
use serde::Serialize;
use serde_json::json;

use crate::judge::lag::LagReport;
use crate::judge::measure::{Findings, Interval, Milestone};
use crate::judge::verdict::Machine;
use crate::options::Options;
use crate::plan::request::Op;
use crate::report::result::{Disturbance, RunResult, ServerUse};
use crate::report::sections::{Overload, ThrottledCpu, Traffic};
use crate::units::{count_text, latency_text};

/// The metrics that `--help` and comparisons of runs show. Each line has a JSON path and its description.
pub(crate) const METRICS: &str = "\
server.cpu_per_request_us         CPU time of the server for each request
server.memory_bytes               memory of the server at the end
requests.route.p50_us             median latency of route reads
requests.route.p99_us             p99 latency of route reads
requests.route.answered_per_s     route reads per second; of interest in a closed loop
requests.register.p99_us          p99 latency of registrations
requests.broker_list.p99_us       p99 latency of reads of the list of all brokers
milestones.broker_visible.max_us  until the last starting broker is visible
milestones.broker_gone.max_us     within which the last lost broker is no longer listed; includes up to one --watch
milestones.topic_complete.max_us  from the stop of the NameServer until all topics have all brokers again
disturbance.during.p99_us         p99 latency of route reads while the scenario disturbs the cluster
answers.slow_share                share of the responses that were slow (see --slow)";

/// Returns the JSON path of each metric in [`METRICS`].
pub(crate) fn metrics() -> impl Iterator<Item = &'static str> {
    METRICS.lines().filter_map(|line| line.split(' ').next())
}

/// Returns the number at the dotted JSON `path` in `result`, or `None` if the result has no such number.
pub fn value(result: &impl Serialize, path: &str) -> Option<f64> {
    let result = serde_json::to_value(result).ok()?;
    path.split('.')
        .try_fold(&result, |value, key| value.get(key))?
        .as_f64()
}

/// Formats a metric's value with its unit. The suffix of `path`, such as `_us` or `_bytes`, selects the unit.
pub(crate) fn text(path: &str, value: f64) -> String {
    match path.rsplit('_').next() {
        Some("us") => latency_text(value),
        Some("ms") => latency_text(value * 1e3),
        Some("bytes") => format!("{:.1} MiB", value / f64::from(1 << 20)),
        Some("share") => format!("{:.1} %", value * 100.0),
        Some("factor") => format!("{value:.3}"),
        _ => count_text(value),
    }
}

/// Whether a larger value is better, which is true only for throughput.
pub(crate) fn is_gain(path: &str) -> bool {
    path.ends_with("answered_per_s")
}

/// Whether only a single run can check the metric. It is in a section that is not read back from a file.
pub(crate) fn is_extended(path: &str) -> bool {
    let overload = Overload {
        cpu: Some(ThrottledCpu::default()),
        ..Overload::default()
    };
    value(
        &json!({"traffic": Traffic::default(), "overload": overload, "lag": LagReport::default()}),
        path,
    )
    .is_some()
}

/// Checks that `path` names a metric.
///
/// # Errors
/// `path` is not a metric that results can be compared by.
pub(crate) fn check_path(path: &str) -> Result<(), String> {
    if value(&example(), path).is_some() {
        return Ok(());
    }
    if is_extended(path) {
        return Err(format!(
            "only a single run can check `{path}`, with --fail-if and a limit that is not a ratio"
        ));
    }
    Err(format!(
        "`{path}` is not a number in the result file (--json). Often used:\n{METRICS}"
    ))
}

/// Builds a dummy result in which every metric is present, for validating metric paths.
pub(crate) fn example() -> RunResult {
    let mut total = Interval::default();
    for op in Op::value_variants() {
        let op = total.ops.entry(*op).or_default();
        op.sent = 100;
        for _ in 0..op.sent {
            op.latency.record(1_000_000);
            op.with_stalls.record(1_000_000);
            op.from_due.record(1_000_000);
        }
    }
    let mut findings = Findings::default();
    for milestone in Milestone::value_variants() {
        findings.reach(*milestone, 0, 1_000_000);
    }
    let mut result = RunResult::new(Options::default(), &total, &findings, Machine::default());
    result.machine.other_programs_share = Some(0.0);
    result.disturbance = Some(Disturbance {
        recovery_us: Some(0.0),
        p99_ratio: Some(0.0),
        ..Disturbance::default()
    });
    result.server = Some(ServerUse {
        cpu_per_request_us: Some(0.0),
        peak_memory_bytes: Some(0),
        ..ServerUse::default()
    });
    result
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;

    #[test]
    fn every_metric_of_the_help_is_in_a_result() {
        let others = [
            "server.peak_memory_bytes",
            "disturbance.recovery_us",
            "disturbance.p99_ratio",
            "requests.route.from_due.p99_us",
            "requests.broker_list.mean_us",
            "requests.heartbeat.answered_per_s",
        ];
        for path in metrics().chain(others) {
            check_path(path).unwrap();
        }
        for wrong in [
            "",
            "p99",
            "requests.rout.p99_us",
            "requests.route",
            "verdict",
        ] {
            let error = check_path(wrong).unwrap_err();
            assert!(error.contains("requests.route.p99_us"), "{error}");
        }
    }

    #[test]
    fn values_are_written_with_their_unit() {
        let texts = [
            text("server.cpu_per_request_us", 28.26),
            text("machine.stalls.total_ms", 1500.0),
            text("server.memory_bytes", 1_572_864.0),
            text("answers.slow_share", 0.015),
            text("requests.route.answered_per_s", 48_213.0),
        ];
        assert_eq!(texts, ["28.3 us", "1.50 s", "1.5 MiB", "1.5 %", "48.2k"]);
    }
}
