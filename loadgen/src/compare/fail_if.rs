//! The conditions of `--fail-if`, and their evaluation on a comparison or a single run.

use crate::compare::limit::Limit;
use crate::compare::paired_metrics::Metric;
use crate::compare::ratio::{
    Round, Row, Word, inconclusive, median, overall, ratio_text, word_for,
};
use crate::report::metric::{text, value};
use crate::report::result::RunResult;
use crate::report::sections::Checked;

pub(super) const SLOWER: &str = "slower";
pub(super) const INCONCLUSIVE: &str = "inconclusive";

/// A `--fail-if` condition: `slower`, `inconclusive`, or a limit on a metric, such as `METRIC > 1.1x`.
#[derive(Clone, Debug)]
pub(crate) struct FailIf {
    text: String,
    limit: Option<Limit>,
}

impl FailIf {
    /// Parses the value of a `--fail-if` option.
    ///
    /// # Errors
    /// The text is not a valid condition. The error shows the syntax.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let limit = (![SLOWER, INCONCLUSIVE].contains(&text.trim()))
            .then(|| Limit::parse(text, |name| Metric::find(name).is_some()))
            .transpose()?;
        let text = text.to_owned();
        Ok(Self { text, limit })
    }

    /// Returns the metric that this condition limits, or `None` for `slower` and `inconclusive`.
    pub(crate) fn metric(&self) -> Option<&str> {
        self.limit.as_ref().map(|limit| limit.metric.as_str())
    }

    /// Whether this condition needs something to compare against: a second server, or `--baseline`.
    pub(crate) fn is_relative(&self) -> bool {
        self.limit.as_ref().is_none_or(|limit| limit.is_ratio)
    }

    /// Evaluates this `--fail-if` condition, given the `rows` of a comparison. An absolute
    /// limit applies to the median of server B's runs. A regression limit such as `METRIC > 1.1x` triggers only
    /// if the ratio's confidence interval also excludes 1, so that noise cannot fail a CI job.
    ///
    /// # Errors
    /// The runs lack the metric.
    pub(crate) fn check(&self, rounds: &[Round], rows: &[Row]) -> Result<Checked, String> {
        self.evaluate(rows, |limit| limit.check(rounds))
    }

    /// Evaluates this condition like [`Self::check`], but takes the metric's value from `rows` instead of
    /// from the runs. `rows` must therefore cover every metric.
    pub(super) fn check_rows(&self, rows: &[Row]) -> Result<Checked, String> {
        self.evaluate(rows, |limit| {
            let row = rows.iter().find(|row| row.metric == limit.metric)?;
            Some(match limit.is_ratio {
                true => limit.check_ratio(row),
                false => (limit.holds_for(row.b), text(&limit.metric, row.b)),
            })
        })
    }

    fn evaluate(
        &self,
        rows: &[Row],
        check_limit: impl Fn(&Limit) -> Option<(bool, String)>,
    ) -> Result<Checked, String> {
        let (verdict, open) = (overall(rows), inconclusive(rows));
        let is_undecided = self.text.trim() == SLOWER && open.is_some();
        let (failed, found) = match &self.limit {
            None if let Some(bounds) = open => (!is_undecided, format!("only that {bounds}")),
            None if self.text.trim() == INCONCLUSIVE => {
                (false, format!("the verdict \"{}\"", verdict.text()))
            }
            None => {
                let primary = rows.iter().filter(|row| row.is_primary);
                let slower = primary.clone().filter(|row| row.verdict == Word::Slower);
                let ratios =
                    Vec::from_iter(slower.map(|row| format!("{} {:.2}x", row.metric, row.ratio)));
                match ratios.is_empty() {
                    true => (false, "no regression".to_owned()),
                    false => (
                        true,
                        format!("{} ({})", ratios.join(", "), word_for(verdict, primary)),
                    ),
                }
            }
            Some(limit) => {
                check_limit(limit).ok_or_else(|| format!("a run has no `{}`", limit.metric))?
            }
        };
        let fail_if = self.text.clone();
        Ok(Checked {
            fail_if,
            failed,
            is_undecided,
            found,
        })
    }

    /// Evaluates this `--fail-if` condition on a single run. Also supports the metrics under `traffic` and
    /// `overload` in the result file. Returns `None` if the condition needs a baseline, or if the run lacks
    /// the metric.
    pub(super) fn check_alone(&self, run: &RunResult) -> Option<Checked> {
        let limit = self.limit.as_ref().filter(|limit| !limit.is_ratio)?;
        let value = value(run, &limit.metric)?;
        Some(Checked {
            fail_if: self.text.clone(),
            failed: limit.holds_for(value),
            is_undecided: false,
            found: text(&limit.metric, value),
        })
    }
}

impl Limit {
    fn check_ratio(&self, row: &Row) -> (bool, String) {
        let (low, high) = row.interval.unwrap_or((row.ratio, row.ratio));
        let is_shown = self.holds_for(1.0) || low > 1.0 || high < 1.0;
        let mut found = format!("{:.3}x", row.ratio);
        if row.interval.is_some() {
            found += &format!(" ({low:.3}x to {}x)", ratio_text(high));
        }
        (self.holds_for(row.ratio) && is_shown, found)
    }

    /// Returns whether the condition is true, and the measured value. `None` if a run lacks the
    /// metric.
    fn check(&self, rounds: &[Round]) -> Option<(bool, String)> {
        if self.is_ratio {
            return Some(self.check_ratio(&Row::of_runs(&self.metric, rounds, 0.0)?));
        }
        let of_b = rounds.iter().flat_map(|[_, b]| b);
        let values: Option<Vec<f64>> = of_b.map(|run| value(run, &self.metric)).collect();
        let value = median(values?);
        Some((self.holds_for(value), text(&self.metric, value)))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;
    use crate::compare::ratio::compare;
    use crate::compare::ratio::tests::{CPU, rounds};

    #[test]
    fn a_gate_fails_on_what_was_shown() {
        let check = |text: &str, cpu_us: &[f64]| {
            let rounds = rounds(cpu_us);
            let rows = compare(&rounds, None, &[CPU.to_owned()], 0.05).unwrap();
            let checked = FailIf::parse(text).unwrap().check(&rounds, &rows).unwrap();
            assert_eq!(checked.fail_if, text);
            checked.failed
        };
        assert!(check(
            "server.cpu_per_request_us > 1.1x",
            &[12.0, 12.1, 11.9]
        ));
        assert!(!check(
            "server.cpu_per_request_us > 1.25x",
            &[12.0, 12.1, 11.9]
        ));
        assert!(
            !check("server.cpu_per_request_us > 1.1x", &[18.0, 9.0, 12.0]),
            "noise"
        );
        assert!(
            check("server.cpu_per_request_us > 1.1x", &[12.0]),
            "a single pair, but a limit is given"
        );
        assert!(
            check("server.cpu_per_request_us > 0.9x", &[10.0, 10.5, 9.5]),
            "a gain that is demanded"
        );
        assert!(
            check("server.cpu_per_request_us > 11", &[12.0])
                && !check("server.cpu_per_request_us > 13", &[12.0])
        );
        assert!(check("slower", &[12.0, 12.01, 11.99]));
        let from_0 = check("answers.slow_share > 2x", &[10.0]);
        assert!(!from_0, "0 is not more than 0");
        assert!(FailIf::parse("slow").is_err());
    }

    #[test]
    fn an_inconclusive_result_says_which_regression_it_excludes() {
        let check_if = |text, cpu_us: &[f64]| {
            let rounds = rounds(cpu_us);
            let rows = compare(&rounds, None, &[CPU.to_owned()], 0.05).unwrap();
            FailIf::parse(text).unwrap().check(&rounds, &rows).unwrap()
        };
        let gate = check_if(SLOWER, &[8.0, 10.0, 12.5]);
        assert!(gate.is_undecided && !gate.failed, "{gate}");
        assert!(!check_if(SLOWER, &[10.0, 10.01, 9.99]).is_undecided);
        let check = |cpu_us| check_if(INCONCLUSIVE, cpu_us);
        // The ratios are 0.8, 1 and 1.25, so their logarithms have a standard deviation of 0.22314. With
        // Student's t of 4.3027, the interval ends at exp(4.3027 * 0.22314 / sqrt 3) = 1.7408.
        let noisy = check(&[8.0, 10.0, 12.5]);
        assert!(
            noisy.failed && noisy.found.ends_with("at most 74.1 % worse"),
            "{noisy}"
        );
        assert!(!check(&[10.0, 10.01, 9.99]).failed);
        assert!(!check(&[12.0, 12.01, 11.99]).failed);
    }
}
