//! Paired measurement: two servers and the load share a CPU, and each request goes to both in random order. A change of
//! the machine's speed then affects both alike, and a pause hits only one request, whose cost has a cap (`meter.rs`).
//!
//! Even two processes of the same program differ in speed. To include that variation in the confidence
//! intervals, each sample comes from a fresh **pair** of processes, one of each server. A **round** measures
//! two pairs: server A starts first in one, and server B in the other.

mod cluster;
mod connection;
mod driver;
mod large_broker;
mod load;
mod meter;
pub(super) mod method;
mod partial_lists;
mod results;
mod samples;
mod servers;
mod shared_cpu;

use std::collections::BTreeMap;
use std::error::Error;

use statrs::statistics::Statistics;

use self::results::run_result;
pub(super) use self::servers::HiddenProcess;
use self::servers::Servers;
use crate::compare::paired_metrics::{METRICS, Metric, Phase};
use crate::compare::ratio::{Row, open_rows};
use crate::compare::{CompareArgs, Evaluation, Setup, Stop, write_json};
use crate::host;
use crate::judge::verdict::Verdict;
use crate::options::Options;
use crate::report::result::RunResult;
use crate::units::{MILLISECOND, Nanos, SECOND, Time};

pub(super) const DEFAULT_ROUNDS: u32 = 3;
pub(super) const DEFAULT_TIME_LIMIT: Time = Time(180 * SECOND);
/// From this product of brokers and their topics on, the setup of a pair takes longer than a short measurement.
const MANY_TOPICS: u64 = 200_000;

/// The figures of A and B in one pair, by metric name.
type Pair = BTreeMap<&'static str, [f64; 2]>;

/// The defaults of `--warmup` and `--duration`. Many short pairs are the most precise, unless their setup is costly, or the
/// load must warm a server up.
pub(super) fn default_times(options: &Options, keeps_servers: bool) -> [Time; 2] {
    let is_large = u64::from(options.brokers) * u64::from(options.topics) >= MANY_TOPICS;
    let times_ms = if is_large || keeps_servers {
        [200, 2500]
    } else {
        [100, 800]
    };
    times_ms.map(|ms| Time(ms * MILLISECOND))
}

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
    let (began, mut pairs, mut runs) = (host::now(), Vec::new(), Vec::new());
    let rows = loop {
        let (pair, results) = measure_pair(&mut servers, pairs.len())?;
        pairs.push(pair);
        runs.push(results);
        let (rows, elapsed) = (rows_of(&pairs, args), host::now() - began);
        let has_minimum = pairs.len() >= 2 * args.rounds as usize;
        let step = format!("pair {} after {} s", pairs.len(), elapsed / SECOND);
        setup.show_progress(&step, has_minimum.then_some(&rows));
        // The next pair may take 25 % longer than the average so far.
        let has_time = elapsed + elapsed / pairs.len() as Nanos * 5 / 4
            < args.time_limit.unwrap_or_default().0;
        if has_minimum && (open_rows(&rows).is_empty() || !has_time) {
            break rows;
        }
    };
    let conditions = args.output.fail_if.iter();
    let checked = conditions.map(|fail_if| fail_if.check_rows(&rows));
    let processes = match servers.has_kept_process() {
        true => {
            "A server kept running, so the intervals leave out how much processes of one program differ"
        }
        false => "Each pair had fresh processes",
    };
    let (count, seconds) = (pairs.len(), (host::now() - began) / SECOND);
    let method = format!("Paired measurement of {count} pairs in {seconds} s. {processes}.");
    Ok(Evaluation {
        checked: checked.collect::<Result<_, _>>()?,
        notes: [method].into_iter().chain(servers.notes()).collect(),
        runs,
        rows,
    })
}

/// One row for each metric that all pairs have. Those that decide come first.
fn rows_of(pairs: &[Pair], args: &CompareArgs) -> Vec<Row> {
    let row_of = |metric: Metric| {
        let values = pairs.iter().map(|pair| pair.get(metric.name).copied());
        let values = values.collect::<Option<Vec<_>>>()?;
        let row = Row::new(
            metric.name,
            &values,
            metric.margin(args.min_effect),
            metric.is_trimmed(),
        );
        Some(Row {
            is_primary: match &args.primary[..] {
                [] => metric.is_primary(),
                given => given.iter().any(|name| name == metric.name),
            },
            rounds: row.rounds.chunks(2).map(|it| it.geometric_mean()).collect(),
            ..row
        })
    };
    let mut rows = Vec::from_iter(METRICS.into_iter().filter_map(row_of));
    rows.sort_by_key(|row| !row.is_primary);
    rows
}

/// Measures servers A and B side by side, and returns their figures and the results of their bursts.
fn measure_pair(
    servers: &mut Servers<'_>,
    earlier_pairs: usize,
) -> Result<(Pair, [RunResult; 2]), Box<dyn Error>> {
    let (args, round, index) = (servers.setup.args, earlier_pairs / 2 + 1, earlier_pairs % 2);
    let first = (round + index + 1) % 2;
    let (measurement, processes) = servers.measure(first)?;
    let result_of = |side: usize, reads| {
        let (process, options) = (&processes[side], args.options_of(side));
        RunResult {
            engine: process.engine.clone(),
            server_version: process.version.clone(),
            void: servers.setup.jvms.void_of_runs(side),
            ..run_result(&measurement, side, reads, options, process.machine.clone())
        }
    };
    if let Some(folder) = &args.out {
        for (side, letter) in ["a", "b"].into_iter().enumerate() {
            let position = 2 * index + 1 + usize::from(side != first);
            for (prefix, reads) in [("", Phase::Bursts), ("open-", Phase::Reads)] {
                let name = format!("{prefix}round{round}-{position}{letter}.json");
                write_json(&folder.join(name), &result_of(side, reads))?;
            }
        }
    }
    let figure = |it: Metric| Some((it.name, measurement.values(it.phase, it.statistic)?));
    let pair: Pair = METRICS.into_iter().filter_map(figure).collect();
    let mut named = args.named_metrics().filter_map(Metric::find);
    match named.find_map(|metric| servers.omission(metric.phase)) {
        Some(why) => Err(why.into()),
        None => Ok((pair, [0, 1].map(|side| result_of(side, Phase::Bursts)))),
    }
}

fn is_saturated(error: &(dyn Error + 'static)) -> bool {
    error
        .downcast_ref::<Stop>()
        .is_some_and(|stop| stop.exit_code == Verdict::Saturated.exit_code())
}
