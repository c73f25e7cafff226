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
/// Route reads are measured twice, in `Bursts` and as single `Reads`, but a result file
/// holds only one of the two. `reads` selects which phase supplies the route figures and the server's CPU
/// time. Its broker lists are those of `Lists`. The result has no `seconds`, because they would belong to
/// different phases.
pub(super) fn run_result(
    measurement: &Measurement,
    side: usize,
    reads: Phase,
    mut options: Options,
    machine: Machine,
) -> RunResult {
    let results = (measurement.0.iter()).map(|(phase, results)| (phase, &results[side]));
    let phases = results
        .clone()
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
    options.closed = reads == Phase::Bursts;
    let mut run = RunResult::new(options, &total, &findings, machine);
    for (phase, result) in phases {
        run.requests.entry(phase.op()).or_default().answered_per_s = round(result.per_second());
    }
    let cpu_us = measurement.values(reads, Statistic::Cpu);
    let reads = &measurement.0[&reads][side];
    RunResult {
        verdict: Verdict::Ok,
        paired: true,
        server: Some(ServerUse {
            cpu_s: round(reads.cpu as f64 / 1e9),
            cpu_per_request_us: cpu_us.map(|values| round(values[side])),
            memory_bytes: reads.memory_bytes,
            peak_memory_bytes: results.map(|(_, result)| result.memory_bytes).max(),
        }),
        ..run
    }
}
