//! Merges the answers of several servers, so that equal ones are printed once.

use crate::cli::status::sections::{group_equal, prefix};
use crate::diagnosis::why::sentence::Sentence;

/// The text of one server's explanation.
pub(super) struct Answer {
    pub(super) summary: Sentence,
    /// The lines below the summary, which are printed indented.
    pub(super) details: Vec<Sentence>,
}

/// Answers with equal details share them, below each of their distinct summaries. `servers` also counts those
/// that have not answered.
pub(super) fn merge(answers: Vec<(&str, Answer)>, servers: usize) -> Vec<String> {
    let by_details = answers
        .into_iter()
        .map(|(address, answer)| ((address, answer.summary), answer.details));
    let blocks = group_equal(by_details, |a, b| {
        a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.is_like(b))
    });
    let mut lines = Vec::new();
    for (summaries, details) in blocks {
        for (addresses, summary) in group_equal(summaries, Sentence::is_like) {
            lines.push(prefix(&addresses, servers) + &summary.text);
        }
        lines.extend(details.iter().map(|it| format!("  {}", it.text)));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_details_follow_all_their_summaries() {
        let answer = |address, summary: &str, detail: &str| {
            let (summary, details) = (summary.into(), vec![detail.into()]);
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
            "  create it",
            "b, d: lost",
            "  start it",
        ];
        assert_eq!(merge(answers, 4), expected);
    }
}
