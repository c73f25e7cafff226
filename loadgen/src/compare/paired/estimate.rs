//! Estimates the ratio of server B to server A for each metric, and decides when to stop measuring.
//!
//! Checking the results repeatedly would raise the false positive rate. So each check uses only a part of the
//! significance level. This is known as a group sequential test with alpha spending.
//!
//! A stall of the machine can raise one server's latency in a pair a hundredfold. So latencies have a trimmed mean.
//! Stalls hit A and B alike, so pauses that mostly B has are not trimmed away. CPU time keeps its plain mean,
//! because periodic work shows in only some of the pairs.

use std::collections::BTreeMap;

use statrs::statistics::Statistics;

use crate::compare::mean::{Mean, TRIMMED_ONE_IN};
use crate::compare::paired_metrics::{METRICS, Metric};
use crate::compare::percentiles::are_too_few;
use crate::compare::ratio::{ERROR, Row, SMALLEST, Word, median};
use crate::report::metric::is_gain;

/// Share of the remaining false positive budget (alpha) spent on each check for an early stop.
const SPENT_SHARE: f64 = 0.25;
/// A server has paused in a pair if its latency is at least this many times the other server's.
const PAUSE_FACTOR: f64 = 3.0;

/// One joint measurement of both servers, by metric name.
pub(super) type Pair = BTreeMap<&'static str, Reading>;

#[derive(Clone, Copy)]
pub(super) struct Reading {
    /// The values of A and B.
    pub(super) values: [f64; 2],
    /// The number of responses of the server that has fewer.
    pub(super) samples: usize,
}

pub(super) struct Estimate {
    /// The row of the report, with the interval that decided its verdict.
    pub(super) row: Row,
    /// The interval without the correction for several metrics. It serves questions about this metric alone.
    pub(super) uncorrected: Option<(f64, f64)>,
    pub(super) lacks_samples: bool,
    paused: PausedPairs,
}

impl Estimate {
    /// Returns the report's note for a latency whose row includes B's pauses.
    pub(super) fn pause_note(&self) -> Option<String> {
        let (PausedPairs { a, b, all }, metric) = (&self.paused, &self.row.metric);
        (self.paused.are_mostly_of_b() && !self.lacks_samples).then(|| {
            format!(
                "`{metric}` was at least {PAUSE_FACTOR} times the other server's for B in {b} of {all} pairs, and \
                 for A in {a}. That rules out \"no difference\"."
            )
        })
    }
}

/// The number of pairs in which A has paused, the same for B, and the number of all pairs.
#[derive(Clone, Copy, Default)]
struct PausedPairs {
    a: usize,
    b: usize,
    all: usize,
}

impl PausedPairs {
    /// A ratio within `limit` is no pause, because the user has declared that it does not matter.
    fn count(logs: &[f64], limit: f64) -> Self {
        let pause = PAUSE_FACTOR.max(limit).ln();
        let [a, b] =
            [-1.0, 1.0].map(|sign| logs.iter().filter(|log| sign * **log >= pause).count());
        let all = logs.len();
        Self { a, b, all }
    }

    /// Whether B's pauses exceed A's by the share of the pairs that a trimmed mean leaves out at one end.
    const fn are_mostly_of_b(self) -> bool {
        self.b > self.a && (self.b - self.a) * TRIMMED_ONE_IN >= self.all
    }
}

pub(super) struct Analysis<'a> {
    /// The metrics that decide the verdict (`--primary`). If empty, `Metric::is_primary` selects them.
    pub(super) primary: &'a [String],
    pub(super) min_effect: f64,
    pub(super) min_rounds: usize,
}

impl Analysis<'_> {
    /// Calls `measure_round` until the verdict is final or time runs out, but at least `min_rounds` times.
    /// Returns one estimate for each metric that all pairs have.
    pub(super) fn run<E>(
        &self,
        mut has_time: impl FnMut(usize) -> bool,
        mut measure_round: impl FnMut(usize) -> Result<[Pair; 2], E>,
    ) -> Result<Vec<Estimate>, E> {
        let (mut pairs, mut error, mut next_analysis) = (Vec::new(), ERROR, self.min_rounds);
        for round in 1.. {
            pairs.extend(measure_round(round)?);
            if round >= self.min_rounds && !has_time(round) {
                break;
            }
            if round == next_analysis {
                let estimates = self.estimates(&pairs, error * SPENT_SHARE);
                if self.is_final(&estimates) {
                    return Ok(estimates);
                }
                error *= 1.0 - SPENT_SHARE;
                next_analysis += (round / 2).max(1);
            }
        }
        Ok(self.estimates(&pairs, error))
    }

    /// Compares servers A and B at the significance level `error`. Metrics that decide the verdict come first.
    fn estimates(&self, pairs: &[Pair], error: f64) -> Vec<Estimate> {
        let is_measured = |metric: &Metric| pairs.iter().all(|pair| pair.contains_key(metric.name));
        let metrics = METRICS.into_iter().filter(is_measured);
        let primary = metrics.clone().filter(|metric| self.is_primary(metric));
        let shared_error = error / primary.count() as f64;
        let estimates = metrics.map(|metric| self.estimate(&metric, pairs, error, shared_error));
        let mut estimates = Vec::from_iter(estimates);
        estimates.sort_by_key(|estimate| !estimate.row.is_primary);
        estimates
    }

    fn is_primary(&self, metric: &Metric) -> bool {
        match self.primary {
            [] => metric.is_primary(),
            given => given.iter().any(|name| name == metric.name),
        }
    }

    /// Compares A and B in one metric. `shared_error` is this metric's share of the significance level `error`.
    fn estimate(&self, metric: &Metric, pairs: &[Pair], error: f64, shared_error: f64) -> Estimate {
        let values = pairs.iter().map(|pair| pair[metric.name].values);
        let logs: Vec<f64> = values
            .clone()
            .map(|[a, b]| (b.max(SMALLEST) / a.max(SMALLEST)).ln())
            .collect();
        let [a, b] = [0, 1].map(|side| median(values.clone().map(|pair| pair[side]).collect()));
        let limit = 1.0 + metric.min_effect(self.min_effect);
        // One differing metric can decide the verdict, so each extra metric adds a risk of a false
        // positive. `shared_error` compensates for this (Bonferroni correction). `is_alike` needs no
        // correction, because "no difference" requires all deciding metrics to agree.
        let differs = |mean: &Mean| {
            mean.interval(shared_error).is_some_and(|(low, high)| {
                low > 1.0 && mean.ratio() >= limit || high < 1.0 && mean.ratio() <= 1.0 / limit
            })
        };
        let (mut mean, mut paused) = (Mean::of_all(&logs), PausedPairs::default());
        if metric.is_latency() {
            paused = PausedPairs::count(&logs, limit);
            let trimmed = Mean::trimmed(&logs);
            // A large regression looks like a pause in every pair, and needs the trimmed mean too.
            if !paused.are_mostly_of_b() || trimmed.ratio() > 1.0 && differs(&trimmed) {
                mean = trimmed;
            }
        }
        let (ratio, uncorrected) = (mean.ratio(), mean.interval(error));
        let is_alike = !paused.are_mostly_of_b()
            && uncorrected.is_some_and(|(low, high)| 1.0 / limit <= low && high <= limit);
        let mut row = Row {
            metric: metric.name.to_owned(),
            is_primary: self.is_primary(metric),
            a,
            b,
            ratio,
            interval: if is_alike {
                uncorrected
            } else {
                mean.interval(shared_error)
            },
            rounds: logs.chunks(2).map(|round| round.mean().exp()).collect(),
            verdict: match differs(&mean) {
                true if (ratio > 1.0) == is_gain(metric.name) => Word::Faster,
                true => Word::Slower,
                false if is_alike => Word::NoDifference,
                false => Word::CannotTell,
            },
        };
        let counts = pairs.iter().map(|pair| pair[metric.name].samples as f64);
        let lacks_samples = are_too_few(metric.name, counts.collect());
        if lacks_samples {
            row.withdraw_verdict();
        }
        Estimate {
            row,
            uncorrected,
            lacks_samples,
            paused,
        }
    }

    /// Whether the comparison can stop early. Considers only the metrics that decide the verdict. Either all
    /// of them must be conclusive, or one must be conclusively "slower".
    fn is_final(&self, estimates: &[Estimate]) -> bool {
        let mut primary = estimates.iter().filter(|it| it.row.is_primary);
        primary.clone().all(|it| self.is_settled(it))
            || primary.any(|it| it.row.verdict == Word::Slower && self.is_settled(it))
    }

    /// Whether a metric needs no more measurements. For "faster" or "slower", its whole confidence interval
    /// must lie beyond the minimum effect. For "no difference", the interval must be as narrow as
    /// `Metric::target_precision` requires, and B must not have paused more often than A: the first pairs may
    /// have missed most of its pauses. More pairs do not help a percentile that lacks samples in each.
    fn is_settled(&self, estimate: &Estimate) -> bool {
        let row = &estimate.row;
        let (Some(metric), Some((low, high))) = (Metric::find(&row.metric), estimate.uncorrected)
        else {
            return false;
        };
        let limit = 1.0 + metric.min_effect(self.min_effect);
        match row.verdict {
            Word::NoDifference => {
                high / row.ratio - 1.0 <= metric.target_precision()
                    && estimate.paused.b <= estimate.paused.a
            }
            Word::Faster | Word::Slower => low >= limit || high <= 1.0 / limit,
            Word::CannotTell | Word::Mixed => estimate.lacks_samples,
        }
    }
}

#[cfg(test)]
mod tests;
