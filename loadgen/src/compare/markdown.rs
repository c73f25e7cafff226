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

    pub(super) fn text(&self) -> ComparisonText {
        let notes = self
            .notes
            .iter()
            .filter(|note| !note.starts_with(VOID) && Some(*note) != self.disturbance.as_ref());
        let row_text = |row: &Row| RowText {
            cells: cells(row),
            is_worse: row.verdict == Word::Slower,
            is_finding: row.is_primary
                && row.verdict != Word::NoDifference
                && self.void_reason().is_none(),
        };
        ComparisonText {
            heading: self.heading(),
            is_worse: matches!(self.verdict, Word::Slower | Word::Mixed),
            cause: self
                .void_reason()
                .or(self.disturbance.as_deref())
                .map(str::to_owned),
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
                "A and B are geometric means of {} round{}, and an interval has a level of 95 %. No difference means \
                 that the interval excludes a regression as large as the margin (--min-effect). Slower and faster, or \
                 larger and smaller, mean a certain difference of at least half that margin.",
                self.rounds,
                if self.rounds == 1 { "" } else { "s" },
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
        let primary = self.rows.iter().filter(|row| row.is_primary);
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
            Word::NoDifference => "B is **not slower** than A".to_owned(),
            Word::CannotTell => {
                let reason = match self.is_mixed {
                    true => "their latencies are not comparable",
                    false => "more rounds would help",
                };
                format!("These runs **cannot tell** whether B is slower: {reason}")
            }
            Word::Mixed => "B is **better and worse** than A, depending on the metric".to_owned(),
        }
    }
}

fn cells(row: &Row) -> [String; 6] {
    let mark = if row.is_primary { "**" } else { "" };
    let metric = format!("{mark}{}{mark}", row.metric);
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
