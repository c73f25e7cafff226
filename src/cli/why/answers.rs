//! Merges the answers of several servers, so that equal ones are printed once.

use chrono::NaiveDateTime;

use crate::cli::status::sections::{group_equal, prefix};

/// Servers notice one event at different times, for example each at its own scan for silent brokers.
const SAME_EVENT_SECONDS: i64 = 60;

/// The text of one server's explanation.
pub(super) struct Answer<'a> {
    pub(super) summary: &'a str,
    /// The indented lines below the summary.
    pub(super) details: Vec<String>,
}

/// Answers with equal details share them, below each of their distinct summaries. `servers` also counts those
/// that have not answered.
pub(super) fn merge(answers: Vec<(&str, Answer<'_>)>, servers: usize) -> Vec<String> {
    let by_details = answers
        .into_iter()
        .map(|(address, answer)| ((address, answer.summary), answer.details));
    let blocks = group_equal(by_details, |a, b| {
        a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b))
    });
    let mut lines = Vec::new();
    for (summaries, details) in blocks {
        for (addresses, summary) in group_equal(summaries, |a, b| is_same(a, b)) {
            lines.push(prefix(&addresses, servers) + summary);
        }
        lines.extend(details);
    }
    lines
}

/// Whether two lines differ at most in the times at which their servers noticed the same events.
fn is_same(a: &str, b: &str) -> bool {
    let [a, b] = [a, b].map(|line| Vec::from_iter(line.split_inclusive(" UTC")));
    let is_same_part = |(a, b): (&&str, &&str)| match (split_time(a), split_time(b)) {
        (Some((a, first)), Some((b, second))) => {
            a == b && (first - second).num_seconds().abs() <= SAME_EVENT_SECONDS
        }
        _ => a == b,
    };
    a.len() == b.len() && a.iter().zip(&b).all(is_same_part)
}

/// Splits off a final time in the form of [`time`](crate::diagnosis::phrases::time).
fn split_time(text: &str) -> Option<(&str, NaiveDateTime)> {
    let start = text.len().checked_sub("2026-12-26 20:45:38 UTC".len())?;
    let (words, time) = text.split_at_checked(start)?;
    let time = NaiveDateTime::parse_from_str(time, "%Y-%m-%d %H:%M:%S UTC");
    Some((words, time.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::phrases::time;

    #[test]
    fn only_close_times_are_the_same_event() {
        let line = |broker, seconds: i64| format!("{broker} left at {}.", time(1000 * seconds));
        assert!(is_same(&line("a", 58), &line("a", 118)));
        assert!(!is_same(&line("a", 58), &line("a", 119)));
        assert!(!is_same(&line("a", 58), &line("b", 58)));
        assert!(!is_same(&line("a", 58), &(line("a", 58) + " It is back.")));
        assert!(!is_same("中中中中中中中中中 UTC", "é UTC"));
    }

    #[test]
    fn equal_details_follow_all_their_summaries() {
        let answer = |address, summary, detail: &str| {
            let details = vec![detail.to_owned()];
            (address, Answer { summary, details })
        };
        let answers = vec![
            answer("a", "never seen since Monday", "create it"),
            answer("b", "lost", "start it"),
            answer("c", "never seen since Friday", "create it"),
            answer("d", "lost", "start it"),
        ];
        let expected = [
            "a: never seen since Monday",
            "c: never seen since Friday",
            "create it",
            "b, d: lost",
            "start it",
        ];
        assert_eq!(merge(answers, 4), expected);
    }
}
