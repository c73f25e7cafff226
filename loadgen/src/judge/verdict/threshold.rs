//! One pass/fail threshold of a run: a measured value, its limit, and the resulting verdict.

use serde::Serialize;

use super::Verdict;
use crate::judge::samples::Misses;
use crate::units::{Nanos, latency_text};

/// Number of slow or failed requests tolerated in a small sample. Without this allowance, a single outlier
/// could exceed a percentage limit.
const OUTLIERS: u64 = 4;
/// Reduces [`OUTLIERS`] for tiny samples: at most one request in ten is tolerated as an outlier.
const OUTLIERS_ONE_IN: u64 = 10;
/// The verdict is inconclusive if more than one request in ten had to be ignored. A request is ignored if it
/// was delayed by a machine stall or by loadgen itself.
const EXCLUDED_ONE_IN: u64 = 10;
/// The columns of the report's table. The limit applies to what is found and not excluded.
pub(crate) const TITLES: [&str; 5] = ["found", "excluded", "counted", "limit", "result"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Unit {
    Count,
    Us,
    Factor,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Threshold {
    pub(crate) name: String,
    unit: Unit,
    value: f64,
    limit: f64,
    is_minimum: bool,
    /// Sample size: the number of requests checked. Set only if `value` counts slow or failed requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    samples: Option<u64>,
    /// Requests or microseconds left out of `value`, because a machine stall or loadgen itself was to blame.
    excluded: f64,
    pub(crate) verdict: Verdict,
    /// An explanation or advice for the user, shown only if the threshold did not pass.
    #[serde(skip)]
    hint: Option<String>,
}

impl Threshold {
    fn new(name: &str, unit: Unit, value: f64, limit: f64, on_miss: Verdict) -> Self {
        Self {
            name: name.to_owned(),
            unit,
            value,
            limit,
            is_minimum: false,
            samples: None,
            excluded: 0.0,
            verdict: if value > limit { on_miss } else { Verdict::Ok },
            hint: None,
        }
    }

    /// Builds a threshold for an event that must never happen. If `count` is above 0, the verdict is
    /// `on_miss`.
    pub(crate) fn never(name: &str, count: u64, on_miss: Verdict) -> Self {
        Self::new(name, Unit::Count, count as f64, 0.0, on_miss)
    }

    /// Builds a threshold on slow or failed requests. `share` is the tolerated fraction, such as 0.01.
    /// Requests do not count if a machine stall or loadgen itself was to blame.
    pub(crate) fn share(
        name: &str,
        misses: Misses,
        total: u64,
        share: f64,
        on_miss: Verdict,
    ) -> Self {
        let excluded = misses.stall + misses.lag;
        let clean = total.saturating_sub(excluded);
        let outliers = if share > 0.0 {
            OUTLIERS.min(total / OUTLIERS_ONE_IN)
        } else {
            0
        };
        let limit = outliers.max((clean as f64 * share) as u64);
        let has_too_few = clean == 0 || excluded > OUTLIERS.max(total / EXCLUDED_ONE_IN);
        let row = Self::new(
            name,
            Unit::Count,
            misses.server as f64,
            limit as f64,
            on_miss,
        );
        Self {
            samples: Some(total),
            ..row.excluding(excluded, has_too_few)
        }
    }

    pub(crate) fn time(name: &str, us: u64, limit: Nanos, on_miss: Verdict) -> Self {
        Self::new(name, Unit::Us, us as f64, (limit / 1000) as f64, on_miss)
    }

    /// Builds a threshold on the duration (`us`) of a burst of requests. Machine stalls (`stalled_us`) do not
    /// count towards `limit`. The verdict is inconclusive if loadgen's own `lag` could explain an overrun.
    pub(crate) fn deadline(name: &str, us: u64, stalled_us: u64, lag: Nanos, limit: Nanos) -> Self {
        let is_missed = us.saturating_sub(stalled_us) > limit / 1000;
        let excluded_us = us.min(stalled_us + if is_missed { lag / 1000 } else { 0 });
        Self::time(name, us - excluded_us, limit, Verdict::Slow).excluding(excluded_us, is_missed)
    }

    /// Builds a threshold that checks whether loadgen generated enough load. If `value` is below
    /// `limit`, the run is inconclusive.
    pub(crate) fn minimum(name: &str, value: f64, limit: f64) -> Self {
        let row = Self::new(name, Unit::Factor, value, limit, Verdict::Ok);
        Self {
            is_minimum: true,
            ..row.excluding(0, value < limit)
        }
    }

    pub(super) fn excluding(mut self, excluded: u64, is_inconclusive: bool) -> Self {
        self.excluded = excluded as f64;
        if is_inconclusive && self.verdict == Verdict::Ok {
            self.verdict = Verdict::Unclear;
        }
        self
    }

    pub(crate) fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    pub(super) fn has_exclusions(&self) -> bool {
        self.excluded > 0.0
    }

    /// Whether the threshold says something about an interrupted run. A deadline does not, because the event
    /// that it waits for may still have been to come.
    pub(crate) fn applies_to_partial_run(&self) -> bool {
        self.unit == Unit::Count && self.samples != Some(0)
    }

    /// Formats this threshold as a table row with the columns [`TITLES`].
    pub(crate) fn cells(&self) -> [String; 5] {
        let numbers = [
            self.value + self.excluded,
            self.excluded,
            self.value,
            self.limit,
        ];
        let [mut found, excluded, counted, limit] = numbers.map(|number| match self.unit {
            _ if number == 0.0 => "0".to_owned(),
            Unit::Count => number.to_string(),
            Unit::Us => latency_text(number),
            Unit::Factor => format!("{number:.2}"),
        });
        found.extend(self.samples.map(|samples| format!(" of {samples}")));
        let bound = if self.is_minimum { ">= " } else { "" };
        let result = match self.verdict {
            Verdict::Ok => "passed",
            Verdict::Unclear => "inconclusive",
            _ => "FAILED",
        };
        [
            found,
            excluded,
            counted,
            format!("{bound}{limit}"),
            result.to_owned(),
        ]
    }

    pub(super) fn reason(&self) -> String {
        let [found, excluded, counted, limit, _] = self.cells();
        let mut text = format!("{}: {found}", self.name);
        let is_within_limit = self.value <= self.limit;
        text += &match (self.has_exclusions(), is_within_limit) {
            (false, _) => format!(" (limit {limit})"),
            (true, true) => format!(
                ", but stalls or loadgen's lag may explain {excluded}, which is too much for a verdict"
            ),
            (true, false) => format!(
                ", and {counted} (limit {limit}) without what stalls or loadgen's lag may explain"
            ),
        };
        text.extend(self.hint.iter().map(|hint| format!("; {hint}")));
        text
    }
}
