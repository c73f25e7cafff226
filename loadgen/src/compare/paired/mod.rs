//! Paired measurement: two servers run on the same CPUs, and the load alternates between them so quickly
//! that a change of the machine's speed affects both alike (`docs/reference/compare.md`).
//!
//! Even two processes of the same program differ in speed. To include that variation in the confidence
//! intervals, each sample comes from a fresh **pair** of processes, one of each server. A **round** measures
//! two pairs: server A starts first in one, and server B in the other.

mod cluster;
mod connection;
mod driver;
mod estimate;
mod large_broker;
mod load;
pub(super) mod method;
mod partial_lists;
mod results;
mod samples;
mod servers;

use std::error::Error;

use self::estimate::{Analysis, Estimate, Pair, Reading};
use self::results::run_result;
pub(super) use self::servers::HiddenProcess;
use self::servers::{Measured, Servers};
use crate::compare::fail_if::FailIf;
use crate::compare::paired_metrics::{METRICS, Metric, Phase};
use crate::compare::ratio::{Row, overall};
use crate::compare::{Evaluation, Setup, Stop, write_json};
use crate::console;
use crate::host;
use crate::judge::verdict::Verdict;
use crate::report::result::RunResult;
use crate::report::sections::Checked;
use crate::units::{MILLISECOND, Nanos, SECOND, Time};

pub(super) const DEFAULT_WARMUP: Time = Time(200 * MILLISECOND);
pub(super) const DEFAULT_DURATION: Time = Time(2500 * MILLISECOND);
pub(super) const DEFAULT_TIME_LIMIT: Time = Time(180 * SECOND);

pub(super) fn compare(setup: &Setup<'_>) -> Result<Evaluation, Box<dyn Error>> {
    let (args, mut servers) = (setup.args, Servers::new(setup));
    for pair in 0..2 * args.warm_rounds as usize {
        // Ignore saturation during the warm-up, because the servers are still cold. Any other error, such as
        // a wrong response, ends the comparison.
        match servers.measure_once(pair % 2) {
            Err(error) if !is_saturated(&*error) => return Err(error),
            _ => {}
        }
    }
    let began = host::now();
    // Whether another round fits into --time-limit, even if it takes 25 % longer than the average so far.
    let has_time = |rounds: usize| {
        let elapsed = host::now() - began;
        elapsed + elapsed / rounds as Nanos * 5 / 4 < args.time_limit.unwrap_or_default().0
    };
    let analysis = Analysis {
        primary: &args.primary,
        min_effect: args.min_effect,
        min_rounds: args.rounds as usize,
    };
    let mut rounds = Vec::new();
    let estimates = analysis.run(has_time, |number| {
        let (first, runs) = measure_pair(&mut servers, number, 0)?;
        let (second, _) = measure_pair(&mut servers, number, 1)?;
        rounds.push(runs);
        if !args.output.quiet {
            console::log(format!(
                "round{number}: OK after {} s",
                (host::now() - began) / SECOND
            ));
        }
        Ok::<_, Box<dyn Error>>([first, second])
    })?;
    let rows: Vec<Row> = estimates.iter().map(|it| it.row.clone()).collect();
    let conditions = args.output.fail_if.iter();
    let checked = conditions.map(|fail_if| check(fail_if, &estimates));
    let processes = match servers.has_kept_process() {
        true => {
            "A server kept running, so the intervals leave out how much processes of one program differ"
        }
        false => "Each pair had fresh processes",
    };
    let (pairs, seconds) = (2 * rounds.len(), (host::now() - began) / SECOND);
    let mut notes = vec![
        format!("Paired measurement of {pairs} pairs in {seconds} s. {processes}."),
        min_effects(args.min_effect),
        "The ratio of a latency leaves out the highest and the lowest fifth of the pairs, unless B pauses far more often than A.".to_owned(),
    ];
    notes.extend(estimates.iter().filter_map(Estimate::pause_note));
    notes.extend(servers.notes());
    let undersampled = estimates.iter().filter(|it| it.lacks_samples);
    Ok(Evaluation {
        checked: checked.collect::<Result<_, _>>()?,
        notes,
        rounds,
        rows,
        undersampled: undersampled.map(|it| it.row.metric.clone()).collect(),
    })
}

/// Evaluates a `--fail-if` condition. A limit concerns one metric, so it uses the uncorrected interval.
fn check(fail_if: &FailIf, estimates: &[Estimate]) -> Result<Checked, String> {
    let row = |estimate: &Estimate| match fail_if.metric() {
        Some(_) => Row {
            interval: estimate.uncorrected,
            ..estimate.row.clone()
        },
        None => estimate.row.clone(),
    };
    let rows: Vec<Row> = estimates.iter().map(row).collect();
    fail_if.check_rows(overall(&rows), &rows)
}

/// Measures servers A and B side by side, and returns their metrics and the results of their closed loops.
/// Called twice per round, with `index` 0 and 1. `number` is the round number.
fn measure_pair(
    servers: &mut Servers<'_>,
    number: usize,
    index: usize,
) -> Result<(Pair, [RunResult; 2]), Box<dyn Error>> {
    let args = servers.setup.args;
    let first = (number + index + 1) % 2;
    let sides = servers.measure(first)?;
    let result_of = |side: usize, reads| {
        let Measured {
            measurement,
            machine,
            engine,
            version,
        } = &sides[side];
        let result = run_result(measurement, reads, args.options_of(side), machine.clone());
        RunResult {
            engine: engine.clone(),
            server_version: version.clone(),
            void: servers.setup.jvms.void_of_runs(side),
            ..result
        }
    };
    if let Some(folder) = &args.out {
        for (side, letter) in ["a", "b"].into_iter().enumerate() {
            let position = 2 * index + 1 + usize::from(side != first);
            for (prefix, reads) in [("", Phase::ClosedLoop), ("open-", Phase::Reads)] {
                let name = format!("{prefix}round{number}-{position}{letter}.json");
                write_json(&folder.join(name), &result_of(side, reads))?;
            }
        }
    }
    let reading = |metric: Metric| {
        let [a, b] = sides.each_ref().map(|side| &side.measurement);
        let [a, b] = [a.get(&metric.phase)?, b.get(&metric.phase)?];
        let reading = Reading {
            values: [a, b].map(|result| result.value(metric.statistic)),
            samples: a.samples.len().min(b.samples.len()),
        };
        Some((metric.name, reading))
    };
    let pair: Pair = METRICS.into_iter().filter_map(reading).collect();
    let mut named = args.named_metrics().filter_map(Metric::find);
    match named.find_map(|metric| servers.omission(metric.phase)) {
        Some(why) => Err(why.as_str().into()),
        None => Ok((pair, [0, 1].map(|side| result_of(side, Phase::ClosedLoop)))),
    }
}

fn is_saturated(error: &(dyn Error + 'static)) -> bool {
    error
        .downcast_ref::<Stop>()
        .is_some_and(|stop| stop.exit_code == Verdict::Saturated.exit_code())
}

fn min_effects(given: f64) -> String {
    let names = [
        "open_loop.route.cpu_us",
        "open_loop.route.p50_us",
        "open_loop.route.p99_us",
        "requests.change.p99_us",
    ];
    let [cpu, p50, read_p99, p99] = names.map(|name| {
        crate::units::round(
            100.0 * Metric::find(name).map_or(given, |metric| metric.min_effect(given)),
        )
    });
    format!(
        "The minimum effect is {cpu} % for CPU time, {p50} % for medians and throughput, {read_p99} % for \
         `open_loop.route.p99_us`, `during_registration.*` and any p90, and {p99} % for any other p99."
    )
}
