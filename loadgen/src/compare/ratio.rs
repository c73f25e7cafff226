//! Decides from repeated runs of two servers, A and B, whether B is faster or slower than A.
//!
//! A round runs both servers, and gives one ratio B/A for each metric. The estimate is the geometric mean of
//! these ratios, with a Student's t confidence interval. B is faster or slower if the interval excludes 1,
//! and both the mean and the median ratio differ from 1 by at least `--min-effect`. Checking the median keeps
//! one outlier from deciding. There is no difference if the whole interval is within `--min-effect` of 1. Any
//! other result is inconclusive.
//!
//! One round gives no interval. It can only fail a gate: B is slower if it is [`ONE_ROUND_LIMIT`] times as slow,
//! and otherwise the result is inconclusive.
//!
//! Only the primary metrics (`--primary`) decide the overall verdict. The significance level of 5 % is
//! divided among them (Bonferroni correction).

use serde::{Deserialize, Serialize};
use statrs::statistics::{Data, OrderStatistics, Statistics};

use crate::compare::mean::Mean;
use crate::compare::percentiles::lacks_samples;
use crate::report::metric::{is_gain, metrics, value};
use crate::report::result::RunResult;

pub(super) const ERROR: f64 = 0.05;
/// Minimum ratio that counts as a regression in a single-round comparison, which has no confidence interval.
pub(super) const ONE_ROUND_LIMIT: f64 = 1.5;
/// Floor for metric values in a ratio, to avoid division by zero. Equals the resolution of result files
/// (three decimals).
pub(super) const SMALLEST: f64 = 0.001;

/// Few rounds can give an interval of astronomical width. Larger bounds than this are not spelled out.
const MAX_SHOWN_RATIO: f64 = 1000.0;

/// One round of a comparison: the runs of server A and the runs of server B, measured close together in time.
pub(crate) type Round = [Vec<RunResult>; 2];

/// The verdict of a comparison: how server B performs relative to server A.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Word {
    Faster,
    Slower,
    NoDifference,
    /// B is faster by one of the deciding metrics (`--primary`), and slower by another.
    Mixed,
    /// The confidence interval is too wide for a verdict.
    CannotTell,
}

impl Word {
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Faster => "faster",
            Self::Slower => "slower",
            Self::NoDifference => "no difference",
            Self::Mixed => "mixed",
            Self::CannotTell => "cannot tell",
        }
    }
}

/// A row of the comparison table: how servers A and B compare in one metric, over all their runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    pub metric: String,
    pub is_primary: bool,
    /// The metric's median over all runs of server A. `b` is the median for server B.
    pub a: f64,
    pub b: f64,
    /// The estimated ratio B/A: the geometric mean of `rounds`, or the trimmed one of the pairs for a latency of
    /// a paired measurement.
    pub ratio: f64,
    /// The confidence interval of `ratio` on which `verdict` rests. Its level is 95 % or more. `None` for a
    /// single pair of runs, and for a measurement that supports no verdict.
    pub interval: Option<(f64, f64)>,
    /// The ratio B/A in each round of runs.
    pub rounds: Vec<f64>,
    pub verdict: Word,
}

impl Row {
    /// Compares servers A and B in `metric`, at the significance level `error`. Returns `None` if a run lacks
    /// the metric.
    pub(crate) fn new(metric: &str, rounds: &[Round], error: f64, min_effect: f64) -> Option<Self> {
        let (mut all, mut logs) = ([Vec::new(), Vec::new()], Vec::new());
        for round in rounds {
            let mut means = [0.0; 2];
            for (side, runs) in round.iter().enumerate() {
                for run in runs {
                    let value = value(run, metric)?;
                    means[side] += value.max(SMALLEST).ln() / runs.len() as f64;
                    all[side].push(value);
                }
            }
            logs.push(means[1] - means[0]);
        }
        let (mean, middle) = ((&logs).mean(), median(logs.clone()));
        let interval = Mean::of_all(&logs).interval(error);
        let (low, high) = interval.unwrap_or_else(|| (mean.exp(), mean.exp()));
        let needed = interval.map_or(ONE_ROUND_LIMIT, |_| 1.0 + min_effect).ln();
        let is_larger = low > 1.0 && mean.min(middle) >= needed;
        let is_smaller = high < 1.0 && mean.max(middle) <= -needed;
        let is_alike = interval.is_some() && -needed <= low.ln() && high.ln() <= needed;
        let verdict = match is_larger || is_smaller {
            false if is_alike => Word::NoDifference,
            false => Word::CannotTell,
            true if is_larger != is_gain(metric) => Word::Slower,
            true if interval.is_some() => Word::Faster,
            true => Word::CannotTell,
        };
        let [a, b] = all.map(median);
        Some(Self {
            metric: metric.to_owned(),
            is_primary: false,
            a,
            b,
            ratio: mean.exp(),
            interval,
            rounds: logs.iter().map(|log| log.exp()).collect(),
            verdict,
        })
    }

    pub(super) const fn withdraw_verdict(&mut self) {
        (self.interval, self.verdict) = (None, Word::CannotTell);
    }
}

/// Returns the verdict as text. If all `rows` that show a difference are memory metrics, the text is
/// "smaller" or "larger" instead of "faster" or "slower".
pub(super) fn word_for<'a>(verdict: Word, rows: impl IntoIterator<Item = &'a Row>) -> &'static str {
    let differs = |row: &&Row| matches!(row.verdict, Word::Faster | Word::Slower);
    let mut different = rows.into_iter().filter(differs).peekable();
    let is_memory =
        different.peek().is_some() && different.all(|row| row.metric.ends_with("_bytes"));
    match verdict {
        Word::Faster if is_memory => "smaller",
        Word::Slower if is_memory => "larger",
        _ => verdict.text(),
    }
}

/// Combines the verdicts of the rows marked `is_primary` into the verdict of the whole comparison.
pub(super) fn overall(rows: &[Row]) -> Word {
    let any = |word| rows.iter().any(|row| row.is_primary && row.verdict == word);
    match (any(Word::Faster), any(Word::Slower)) {
        (true, true) => Word::Mixed,
        (true, false) => Word::Faster,
        (false, true) => Word::Slower,
        (false, false) if any(Word::CannotTell) => Word::CannotTell,
        (false, false) => Word::NoDifference,
    }
}

/// Describes the worst case for server B, such as "`METRIC` is at most 7.0 % worse". Covers the metrics that
/// decide the verdict (`--primary`) but were inconclusive. Returns `None` if there are none, or if B is
/// already known to be slower.
pub(super) fn inconclusive(rows: &[Row]) -> Option<String> {
    let undecided = rows
        .iter()
        .filter(|row| row.is_primary && row.verdict == Word::CannotTell);
    let bound = |row: &Row| {
        let metric = &row.metric;
        let worst = row.interval.map(|(low, high)| {
            if is_gain(metric) {
                1.0 - low
            } else {
                high - 1.0
            }
        });
        match worst {
            None => format!("`{metric}` has no interval, so no regression is excluded"),
            Some(..=0.0) => format!("`{metric}` is not worse"),
            Some(MAX_SHOWN_RATIO..) => {
                format!("`{metric}` varies too much to exclude any regression")
            }
            Some(share) => format!(
                "`{metric}` is at most {:.1} % worse",
                (share * 1e3).ceil() / 10.0
            ),
        }
    };
    let bounds: Vec<String> = undecided.map(bound).collect();
    let is_slower = matches!(overall(rows), Word::Slower | Word::Mixed);
    (!is_slower && !bounds.is_empty()).then(|| bounds.join("; "))
}

pub(super) fn ratio_text(ratio: f64) -> String {
    match ratio > MAX_SHOWN_RATIO {
        true => format!(">{MAX_SHOWN_RATIO}"),
        false => format!("{ratio:.3}"),
    }
}

pub(super) fn median(values: Vec<f64>) -> f64 {
    Data::new(values).median()
}

/// Compares servers A and B, and returns the overall verdict and a row for each metric. `primary` names the
/// metrics that decide the verdict. Their rows come first. Other metrics are left out if missing or 0.
///
/// The significance level `error` is divided among the metrics that decide the verdict (Bonferroni
/// correction). `added` builds the row for one more such metric, from the corrected level.
///
/// # Errors
/// None of the metrics in `primary` is present in all runs.
pub(super) fn compare(
    rounds: &[Round],
    added: Option<&dyn Fn(f64) -> Option<Row>>,
    primary: &[String],
    min_effect: f64,
    error: f64,
) -> Result<(Word, Vec<Row>), String> {
    let deciding = primary.len() + usize::from(added.is_some());
    let error = error / deciding.max(1) as f64;
    let row_of = |metric: &str, error| {
        let mut row = Row::new(metric, rounds, error, min_effect)?;
        if lacks_samples(metric, rounds) {
            row.withdraw_verdict();
        }
        Some(row)
    };
    let rows = primary.iter().filter_map(|metric| row_of(metric, error));
    let rows = rows.chain(added.and_then(|row| row(error)));
    let is_primary = true;
    let mut rows: Vec<Row> = rows.map(|row| Row { is_primary, ..row }).collect();
    if rows.is_empty() {
        return Err(format!("not all runs have `{}`", primary.join("` or `")));
    }
    let verdict = overall(&rows);
    let others = metrics().filter(|metric| primary.iter().all(|primary| primary != metric));
    let others = others.filter_map(|metric| row_of(metric, ERROR));
    rows.extend(others.filter(|row| row.a > 0.0 && row.b > 0.0));
    Ok((verdict, rows))
}

#[cfg(test)]
pub(super) mod tests;
