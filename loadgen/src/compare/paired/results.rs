//! Converts the measurements of one server to result files, for `--out` and `--html`.

use super::samples::Measurement;
use crate::compare::paired_metrics::{Phase, Statistic};
use crate::judge::measure::{Findings, Interval};
use crate::judge::verdict::{Machine, Verdict};
use crate::options::Options;
use crate::report::result::{RunResult, ServerUse};
use crate::units::round;

/// Converts one server's measurement to the result file format.
///
/// Route reads are measured twice, closed-loop (`ClosedLoop`) and open-loop (`Reads`), but a result file
/// holds only one of the two. `reads` selects which phase supplies the route figures and the server's CPU
/// time. Its broker lists are those of `Lists`. The result has no `seconds`, because they would belong to
/// different phases.
pub(super) fn run_result(
    measurement: &Measurement,
    reads: Phase,
    mut options: Options,
    machine: Machine,
) -> RunResult {
    let phases = measurement
        .iter()
        .filter(|(phase, _)| !phase.has_partial_lists())
        .filter(|(phase, _)| **phase == reads || phase.op() != reads.op());
    let samples = phases.clone().flat_map(|(_, result)| &result.samples);
    let mut total = Interval::default();
    for (phase, result) in phases.clone() {
        let measured = total.ops.entry(phase.op()).or_default();
        measured.sent = result.samples.len() as u64;
        measured.answered = measured.sent;
        for sample in &result.samples {
            measured.with_stalls.record(sample.latency);
        }
        measured.latency = measured.with_stalls.clone();
        measured.from_due = measured.with_stalls.clone();
    }
    let findings = Findings {
        read: samples.clone().filter(|sample| !sample.is_cached).count() as u64,
        equal: samples.clone().filter(|sample| sample.is_cached).count() as u64,
        ..Findings::default()
    };
    options.closed = reads == Phase::ClosedLoop;
    let mut run = RunResult::new(options, &total, &findings, machine);
    for (phase, result) in phases {
        run.requests.entry(phase.op()).or_default().answered_per_s = round(result.per_second);
    }
    let reads = &measurement[&reads];
    RunResult {
        verdict: Verdict::Ok,
        server: Some(ServerUse {
            cpu_s: round(reads.cpu as f64 / 1e9),
            cpu_per_request_us: Some(round(reads.value(Statistic::Cpu))),
            memory_bytes: reads.memory_bytes,
            peak_memory_bytes: measurement.values().map(|result| result.memory_bytes).max(),
        }),
        ..run
    }
}
