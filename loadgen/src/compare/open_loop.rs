//! Extra open-loop runs that reveal server pauses. They are added when two servers are compared in separate
//! closed-loop runs.
//!
//! A closed loop suffers from coordinated omission: it stops sending while the server pauses. A pause delays
//! only one read per client, and hardly moves the p99. An open loop keeps sending. If the server is paused
//! for 2 % of the time, 2 % of the reads are delayed.

use crate::compare::ratio::{Round, Row};
use crate::options::Options;
use crate::report::metric::value;
use crate::units::{MILLISECOND, Nanos, SECOND, Time};

const ROW_NAME: &str = "open_loop.route.p99_us";
/// Route reads per second. This rate yields enough samples for a p99 in a short run, and is still a light
/// load for any server.
const RATE: f64 = 2000.0;
/// The margin is high, because a p99 is much noisier than CPU time.
const MIN_EFFECT: f64 = 0.5;
const MAX_WARMUP: Nanos = 250 * MILLISECOND;

/// Derives the options of the open loop from those of the closed loop.
pub(super) fn options(closed: &Options) -> Options {
    Options {
        closed: false,
        rate: Some(RATE),
        warmup: Time(closed.warmup.0.min(MAX_WARMUP)),
        duration: Time(closed.duration.0.max(SECOND)),
        // Disable the latency limit (`--slow`) by raising it to the request timeout. Only the ratio between
        // the two servers matters here. On a busy machine, the limit could make the run inconclusive.
        slow: Time(closed.slow.0.max(closed.timeout.0)),
        ..closed.clone()
    }
}

/// Chooses the metric for the p99 latency of route reads. Prefers the one that excludes machine stalls,
/// because a stalled CI machine can look like a paused server. Falls back to the plain p99 if stalls affected
/// every read of some run.
fn metric(rounds: &[Round]) -> &'static str {
    let without_stalls = "requests.route.without_stalls.p99_us";
    let mut runs = rounds.iter().flatten().flatten();
    match runs.all(|run| value(run, without_stalls).is_some()) {
        true => without_stalls,
        false => "requests.route.p99_us",
    }
}

/// Builds the report row for the open-loop runs. It compares the p99 latency of route reads.
pub(super) fn row(rounds: &[Round], min_effect: f64) -> Option<Row> {
    rounds.first()?;
    let row = Row::of_runs(metric(rounds), rounds, min_effect.max(MIN_EFFECT))?;
    Some(Row {
        metric: ROW_NAME.to_owned(),
        ..row
    })
}

/// Returns the report's footnote for the open-loop p99. It names the metric and the loadgen command used.
pub(super) fn note(rounds: &[Round], min_effect: f64) -> Option<String> {
    let command = rounds.first()?[0].first()?.options.portable().command();
    let metric = metric(rounds);
    let percent = min_effect.max(MIN_EFFECT) * 100.0;
    Some(format!(
        "`{ROW_NAME}` is `{metric}` of `{command}`. Its margin is {percent:.0} %."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::metric::example;

    #[test]
    fn a_run_without_an_undisturbed_read_does_not_remove_the_row() {
        let mut disturbed = example();
        for requests in disturbed.requests.values_mut() {
            requests.without_stalls = None;
        }
        let rounds = [[vec![example()], vec![disturbed]]];
        assert_eq!(row(&rounds, 0.05).map(|row| row.ratio), Some(1.0));
    }
}
