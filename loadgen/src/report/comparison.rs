//! The text of a comparison, which the terminal shows as Markdown, and the page as HTML.

use crate::console::without_controls;
use crate::report::sections::Checked;

pub(crate) const COLUMN_TITLES: [&str; 6] = ["metric", "A", "B", "B/A", "interval", "verdict"];
/// Folds everything but the verdict and its reasons away, on the page and on GitHub.
pub(super) const DETAILS: &str = "<details><summary>All figures</summary>";

/// Each string may have Markdown's code spans and bold text.
#[derive(Default)]
pub(crate) struct ComparisonText {
    pub(crate) heading: String,
    /// Whether B is worse by a deciding metric.
    pub(crate) is_worse: bool,
    /// Why the result is void, or has no verdict.
    pub(crate) cause: Option<String>,
    /// One line for A, and one for B.
    pub(crate) servers: [String; 2],
    pub(crate) rows: Vec<RowText>,
    /// Explains the table.
    pub(crate) legend: String,
    pub(crate) notes: Vec<String>,
    pub(crate) checked: Vec<Checked>,
    /// The tool and its host, and the command that repeats a run.
    pub(crate) footer: [String; 2],
}

/// The row of one metric.
pub(crate) struct RowText {
    /// In the order of [`COLUMN_TITLES`].
    pub(crate) cells: [String; 6],
    pub(crate) is_worse: bool,
    /// Whether the row decides, and is slower, faster or open. The report begins with such rows.
    pub(crate) is_finding: bool,
}

impl ComparisonText {
    pub(super) fn findings(&self) -> Vec<&RowText> {
        self.rows.iter().filter(|row| row.is_finding).collect()
    }

    pub(crate) fn markdown(&self) -> String {
        let checked = self.checked.iter().map(|it| format!("- {it}"));
        let items = self.notes.iter().chain(&self.footer);
        let [a, b] = &self.servers;
        let blocks = [
            vec![format!("### {}", self.heading)],
            Vec::from_iter(self.cause.clone()),
            checked.collect(),
            markdown_table(&self.findings()),
            // Two spaces at the end of a line are Markdown's line break.
            vec![format!("{a}  "), b.clone()],
            vec![DETAILS.to_owned()],
            markdown_table(&Vec::from_iter(&self.rows)),
            vec![self.legend.clone()],
            items.map(|item| format!("- {item}")).collect(),
            vec!["</details>".to_owned()],
        ];
        // A command or a stored text can have a line break, which would end its span, row or item.
        let join = |lines: &Vec<String>| -> String {
            let lines = lines.iter().map(|line| without_controls(line) + "\n");
            lines.collect()
        };
        let blocks = blocks.iter().filter(|lines| !lines.is_empty());
        Vec::from_iter(blocks.map(join)).join("\n")
    }
}

/// Returns `text` as a code span, whose fence is longer than any run of backticks in the text.
pub(crate) fn code_span(text: &str) -> String {
    let longest = text.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest + 1);
    let padding = if longest > 0 { " " } else { "" };
    format!("{fence}{padding}{text}{padding}{fence}")
}

/// Returns the text before, in and after the first code span.
pub(super) fn split_code_span(text: &str) -> Option<(&str, &str, &str)> {
    let (before, span) = text.split_at(text.find('`')?);
    let rest = span.trim_start_matches('`');
    let (code, after) = rest.split_once(&span[..span.len() - rest.len()])?;
    Some((before, code.trim_matches(' '), after))
}

/// Without rows, there is no table.
fn markdown_table(rows: &[&RowText]) -> Vec<String> {
    let head = [COLUMN_TITLES, [":-", "-:", "-:", "-:", "-:", ":-"]];
    let cells = rows
        .iter()
        .map(|row| row.cells.each_ref().map(String::as_str));
    let lines = head.into_iter().filter(|_| !rows.is_empty()).chain(cells);
    lines.map(markdown_row).collect()
}

/// Pads the cells, so that the columns line up in a terminal.
fn markdown_row([metric, a, b, ratio, interval, verdict]: [&str; 6]) -> String {
    format!("| {metric:<38} | {a:>8} | {b:>8} | {ratio:>6} | {interval:>16} | {verdict:<13} |")
}
