//! Decides from repeated measurements of two servers, A and B, whether B is slower than A.
//!
//! Each pair or round gives one ratio B/A for each metric. The estimate is their geometric mean. Each metric has a
//! **margin**, and one rule serves pairs, separate runs and stored results:
//! - B is slower if the lower bound is above 1, and the estimate exceeds half the margin. A gain is the mirror image.
//! - Otherwise the metric passes if the upper bound is below the margin.
//!
//! The two conditions overlap, so enough samples always give a verdict. One round gives no bounds, and can only fail
//! ([`ONE_ROUND_LIMIT`]). Only the primary metrics (`--primary`) decide the overall verdict.

use serde::{Deserialize, Serialize};
use statrs::statistics::{Data, OrderStatistics, Statistics};

use crate::compare::mean::Mean;
use crate::report::metric::{is_gain, metrics, value};
use crate::report::result::RunResult;
use crate::units::round;

/// The probability that the truth lies beyond the bound that lets a metric pass.
const PASS_LEVEL: f64 = 0.025;
/// The same for the bound that shows a difference. It is far lower, because each metric can raise an alarm after each pair.
const ALARM_LEVEL: f64 = 0.0005;
/// Minimum ratio that counts as a regression in a single-round comparison, which has no confidence interval.
pub(super) const ONE_ROUND_LIMIT: f64 = 1.5;
/// Floor for metric values in a ratio, to avoid division by zero. Equals the resolution of result files
/// (three decimals).
const SMALLEST: f64 = 0.001;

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
    /// B is not slower by the margin, and no gain was shown.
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
    /// The geometric mean of server A's figures in the pairs or rounds that `ratio` rests on. `b` is that of server B.
    pub a: f64,
    pub b: f64,
    /// B/A.
    pub ratio: f64,
    /// The 95 % confidence interval of `ratio`. `None` for a single round, and for a void result.
    pub interval: Option<(f64, f64)>,
    /// The ratio B/A in each round of runs.
    pub rounds: Vec<f64>,
    pub verdict: Word,
}

impl Row {
    /// `values` has the figures of A and B in each pair or round. A trimmed mean leaves out the extreme ratios.
    pub(super) fn new(metric: &str, values: &[[f64; 2]], margin: f64, is_trimmed: bool) -> Self {
        let log_ratio = |[a, b]: &[f64; 2]| (b.max(SMALLEST) / a.max(SMALLEST)).ln();
        let mut sorted = values.to_vec();
        sorted.sort_by(|one, other| log_ratio(one).total_cmp(&log_ratio(other)));
        let mean = Mean::of_sorted(&Vec::from_iter(sorted.iter().map(log_ratio)), is_trimmed);
        let [a, b] = [0, 1]
            .map(|side| typical(sorted[mean.kept.clone()].iter().map(|it| it[side])))
            .map(round);
        let (loss, margin) = (
            if is_gain(metric) { -mean.log } else { mean.log },
            margin.ln_1p(),
        );
        let verdict = match mean.reach(ALARM_LEVEL).zip(mean.reach(PASS_LEVEL)) {
            None if loss >= ONE_ROUND_LIMIT.ln() => Word::Slower,
            Some((reach, _)) if loss > reach && loss >= margin / 2.0 => Word::Slower,
            Some((reach, _)) if -loss > reach && -loss >= margin / 2.0 => Word::Faster,
            Some((_, reach)) if loss + reach <= margin => Word::NoDifference,
            _ => Word::CannotTell,
        };
        // JSON has no infinity.
        let bound = |distance: f64| (mean.log + distance).exp().min(f32::MAX.into());
        Self {
            metric: metric.to_owned(),
            is_primary: false,
            a,
            b,
            ratio: mean.log.exp(),
            interval: mean.reach(PASS_LEVEL).map(|it| (bound(-it), bound(it))),
            rounds: values.iter().map(|it| log_ratio(it).exp()).collect(),
            verdict,
        }
    }

    /// Returns `None` if a run lacks the metric.
    pub(crate) fn of_runs(metric: &str, rounds: &[Round], margin: f64) -> Option<Self> {
        let figure = |runs: &[RunResult]| {
            let values: Option<Vec<_>> = runs.iter().map(|run| value(run, metric)).collect();
            Some(typical(values?.into_iter()))
        };
        let values = rounds.iter().map(|[a, b]| Some([figure(a)?, figure(b)?]));
        Some(Self::new(
            metric,
            &values.collect::<Option<Vec<_>>>()?,
            margin,
            false,
        ))
    }

    pub(super) const fn withdraw_verdict(&mut self) {
        (self.interval, self.verdict) = (None, Word::CannotTell);
    }
}

/// The geometric mean, which is 0 only if all values are.
fn typical(values: impl Iterator<Item = f64> + Clone) -> f64 {
    let floor = values.clone().fold(0.0, f64::max).min(SMALLEST);
    values.map(|it| it.max(floor)).geometric_mean()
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

/// The deciding rows that need more samples. A single slower row is a verdict, so then there are none.
pub(super) fn open_rows(rows: &[Row]) -> Vec<&Row> {
    let is_slower = matches!(overall(rows), Word::Slower | Word::Mixed);
    let is_open = |row: &&Row| row.is_primary && row.verdict == Word::CannotTell;
    rows.iter()
        .filter(|row| !is_slower && is_open(row))
        .collect()
}

/// Describes the worst case of each [open row](open_rows), such as "`METRIC` is at most 7.0 % worse". Returns `None`
/// if there are none.
pub(super) fn inconclusive(rows: &[Row]) -> Option<String> {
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
            Some(MAX_SHOWN_RATIO..) => {
                format!("`{metric}` varies too much to exclude any regression")
            }
            Some(share) => format!(
                "`{metric}` is at most {:.1} % worse",
                (share * 1e3).ceil() / 10.0
            ),
        }
    };
    let bounds = Vec::from_iter(open_rows(rows).into_iter().map(bound));
    (!bounds.is_empty()).then(|| bounds.join("; "))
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

/// Compares servers A and B, and returns a row for each metric. The rows of `primary` come first, and decide the verdict
/// together with the `added` row. Other metrics are left out if missing or 0.
///
/// # Errors
/// None of the metrics in `primary` is present in all runs.
pub(super) fn compare(
    rounds: &[Round],
    added: Option<Row>,
    primary: &[String],
    margin: f64,
) -> Result<Vec<Row>, String> {
    let row_of = |metric: &str| Row::of_runs(metric, rounds, margin);
    let rows = primary.iter().filter_map(|it| row_of(it)).chain(added);
    let is_primary = true;
    let mut rows: Vec<Row> = rows.map(|row| Row { is_primary, ..row }).collect();
    if rows.is_empty() {
        return Err(format!("not all runs have `{}`", primary.join("` or `")));
    }
    let others = metrics().filter(|metric| primary.iter().all(|primary| primary != metric));
    let others = others.filter_map(row_of);
    rows.extend(others.filter(|row| row.a > 0.0 && row.b > 0.0));
    Ok(rows)
}

#[cfg(test)]
pub(super) mod tests;
