//! Keeps the text of `status` and `why` short: equal items of several servers appear once, and a long section
//! still shows each kind of line.

use crate::diagnosis::checks::finding::Finding;

/// A section with more lines is abridged.
const MAX_SECTION_LINES: usize = 20;
/// Each kind keeps this many lines, even if the section then stays too long.
const MIN_LINES_OF_KIND: usize = 3;

/// A line of a section.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    /// For example, the code of a check.
    pub(super) kind: String,
    pub(crate) text: String,
}

impl Entry {
    pub(super) fn plain(text: String) -> Self {
        let kind = String::new();
        Self { kind, text }
    }

    pub(crate) fn of(finding: &Finding) -> Self {
        Self {
            kind: finding.code.clone(),
            text: format!("{} [{}]", finding.text, finding.code),
        }
    }

    /// One line for each different remedy.
    pub(crate) fn remedies<'a>(findings: impl IntoIterator<Item = &'a Finding>) -> Vec<Self> {
        let entries = findings.into_iter().map(|it| Self {
            kind: it.code.clone(),
            text: format!("{}: {}", it.code, it.remedy),
        });
        let distinct = group_equal(entries.map(|it| ((), it)), Self::eq);
        distinct.into_iter().map(|(_, entry)| entry).collect()
    }
}

/// Returns each distinct item once, in the order of first appearance, with the sources that have it.
pub(crate) fn group_equal<S, T>(
    items: impl IntoIterator<Item = (S, T)>,
    is_equal: impl Fn(&T, &T) -> bool,
) -> Vec<(Vec<S>, T)> {
    let mut groups = Vec::<(Vec<S>, T)>::new();
    for (source, item) in items {
        match groups.iter_mut().find(|(_, known)| is_equal(known, &item)) {
            Some((sources, _)) => sources.push(source),
            None => groups.push((vec![source], item)),
        }
    }
    groups
}

/// The start of a line that the servers at `addresses` have in common. Empty if those are all `servers`.
pub(crate) fn prefix(addresses: &[&str], servers: usize) -> String {
    match addresses.len() == servers {
        true => String::new(),
        false => format!("{}: ", addresses.join(", ")),
    }
}

/// Puts the lines of each kind together, and shortens the most frequent kinds.
pub(super) fn abridge(entries: impl IntoIterator<Item = Entry>) -> Vec<String> {
    let kinds = group_equal(entries.into_iter().map(|it| (it.text, it.kind)), String::eq);
    let fits = |limit: &usize| {
        let lengths = kinds.iter().map(|(texts, _)| texts.len().min(*limit));
        lengths.sum::<usize>() <= MAX_SECTION_LINES
    };
    let limit = (MIN_LINES_OF_KIND..=MAX_SECTION_LINES).rfind(fits);
    let limit = limit.unwrap_or(MIN_LINES_OF_KIND);
    let shorten = |(mut texts, _): (Vec<String>, _)| {
        if let omitted @ 1.. = texts.len().saturating_sub(limit) {
            texts.truncate(limit);
            texts.push(format!("and {omitted} more of this kind; --json lists all"));
        }
        texts
    };
    kinds.into_iter().flat_map(shorten).collect()
}

pub(crate) fn add_section(text: &mut Vec<String>, title: &str, entries: Vec<Entry>) {
    if !entries.is_empty() {
        text.extend([String::new(), format!("{title}:")]);
        text.extend(abridge(entries).iter().map(|line| format!("  {line}")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is an entry of that kind. Returns the letters that remain, and the numbers of the omitted ones.
    fn abridged(kinds: &str) -> String {
        let entries = kinds.chars().map(|kind| Entry {
            kind: kind.to_string(),
            text: kind.to_string(),
        });
        let lines = abridge(entries);
        let words = lines.iter().map(|it| it.split(' ').nth(1).unwrap_or(it));
        words.collect()
    }

    #[test]
    fn frequent_kinds_displace_no_other() {
        assert_eq!(abridged("abab"), "aabb");
        assert_eq!(abridged(&"a".repeat(20)), "a".repeat(20));
        assert_eq!(
            abridged(&("a".repeat(90) + "bcb")),
            "a".repeat(17) + "73bbc"
        );
        let many = "bcdefghijklmnopqrstuvwxyz";
        assert_eq!(abridged(&format!("aaaaa{many}")), format!("aaa2{many}"));
    }
}
