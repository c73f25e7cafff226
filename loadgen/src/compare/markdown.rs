//! A comparison as text, for the terminal and the page.

use crate::compare::Comparison;
use crate::compare::ratio::{ONE_ROUND_LIMIT, Row, Word, ratio_text, word_for};
use crate::report::comparison::{ComparisonText, RowText, code_span};
use crate::report::metric::text;

/// The start of the note that marks a comparison as void in its JSON.
pub(super) const VOID: &str = "Void: ";

impl Comparison {
    fn void_reason(&self) -> Option<&str> {
        self.notes.first()?.strip_prefix(VOID)
    }

    fn lacks_samples(&self, row: &Row) -> bool {
        self.undersampled.contains(&row.metric)
    }

    pub(super) fn text(&self) -> ComparisonText {
        let notes = self.notes.iter().filter(|note| !note.starts_with(VOID));
        let row_text = |row: &Row| RowText {
            cells: cells(row, self.lacks_samples(row)),
            is_worse: row.verdict == Word::Slower,
        };
        ComparisonText {
            heading: self.heading(),
            is_worse: matches!(self.verdict, Word::Slower | Word::Mixed),
            void_reason: self.void_reason().map(str::to_owned),
            servers: [
                format!("A: {}", code_span(&self.a)),
                format!("B: {}", code_span(&self.b)),
            ],
            rows: self.rows.iter().map(row_text).collect(),
            legend: format!("The metrics in bold decide. {}", self.method()),
            notes: notes.cloned().collect(),
            checked: self.checked.clone(),
            footer: [
                format!("{} on {}", self.tool, self.host),
                code_span(&self.options.command()),
            ],
        }
    }

    fn has_intervals(&self) -> bool {
        self.rows.iter().any(|row| row.interval.is_some())
    }

    /// Explains the ratios and the verdicts.
    fn method(&self) -> String {
        match (self.has_intervals(), self.void_reason()) {
            (true, _) => format!(
                "Ratios are means of {} rounds; an interval contains the true ratio with a probability of 95 % or \
                 more. Faster and slower, or smaller and larger, mean that the interval excludes 1 and that the \
                 difference matters (--min-effect); no difference means that no ratio in the interval matters.",
                self.rounds,
            ),
            (false, Some(_)) => "A void result has no intervals and no verdicts.".to_owned(),
            (false, None) => format!(
                "These runs give no interval, so they cannot show a gain or that the servers are equal. Slower or \
                 larger means only that B's figure was at least {ONE_ROUND_LIMIT} times as bad, which noise can cause."
            ),
        }
    }

    fn heading(&self) -> String {
        if self.void_reason().is_some() {
            return "This result is **void**".to_owned();
        }
        let mut primary = self.rows.iter().filter(|row| row.is_primary);
        match self.verdict {
            Word::Faster | Word::Slower => {
                let is_open = |row: &&Row| row.verdict == Word::CannotTell;
                let open = primary.clone().filter(is_open).count();
                let scope = if !self.has_intervals() {
                    " in one round, which may be noise".to_owned()
                } else if self.verdict == Word::Faster && open > 0 {
                    let all = primary.clone().count();
                    format!(", but these runs cannot tell for {open} of {all} deciding metrics")
                } else {
                    String::new()
                };
                format!("B is **{}** than A{scope}", word_for(self.verdict, primary))
            }
            Word::NoDifference => "**No difference** between A and B".to_owned(),
            Word::CannotTell => {
                let reason = if self.is_mixed {
                    "their latencies are not comparable"
                } else if primary.any(|row| self.lacks_samples(row)) {
                    "a longer --duration would help"
                } else {
                    "more rounds would help"
                };
                format!("These runs **cannot tell** whether A and B differ: {reason}")
            }
            Word::Mixed => "B is **better and worse** than A, depending on the metric".to_owned(),
        }
    }
}

fn cells(row: &Row, lacks_samples: bool) -> [String; 6] {
    let mark = if row.is_primary { "**" } else { "" };
    let metric = format!("{mark}{}{mark}", row.metric);
    if lacks_samples {
        return [&metric, "", "", "", "too few samples", row.verdict.text()].map(str::to_owned);
    }
    let interval = |(low, high)| format!("{low:.3} to {}", ratio_text(high));
    [
        metric,
        text(&row.metric, row.a),
        text(&row.metric, row.b),
        format!("{:.3}", row.ratio),
        row.interval.map_or_default(interval),
        word_for(row.verdict, [row]).to_owned(),
    ]
}
