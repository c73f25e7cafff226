//! Parts of the sentences that the status page, `namesrv why` and `namesrv drain` show.

use std::fmt::Display;

use chrono::DateTime;

/// Names that a problem lists. The others are only counted.
pub(crate) const NAMES: usize = 3;

/// `a, b, c and 7 more`, for `total` names that begin with `first`.
pub(crate) fn list(first: impl IntoIterator<Item = impl Display>, total: usize) -> String {
    let names: Vec<_> = first.into_iter().map(|name| name.to_string()).collect();
    match total - names.len() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

/// The first few of `names`, and the number of the others.
pub(crate) fn few(names: &[impl Display]) -> String {
    list(names.iter().take(NAMES), names.len())
}

/// `Hidden: a, b.`, unless there are no `names`.
pub(crate) fn naming(statement: &str, names: impl IntoIterator<Item: Display>) -> Option<String> {
    let mut names = names.into_iter();
    let first = Vec::from_iter(names.by_ref().take(NAMES));
    let total = first.len() + names.count();
    (total > 0).then(|| format!("{statement}: {}.", list(first, total)))
}

/// `2 brokers are stopped: a, b.`, unless there are no `names`.
pub(super) fn in_state(names: &[impl Display], noun: &str, state: &str) -> Option<String> {
    let verb = if names.len() == 1 { " is" } else { "s are" };
    naming(&format!("{} {noun}{verb} {state}", names.len()), names)
}

/// `1 topic has`, `2 topics have`.
pub(crate) fn count(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

/// Milliseconds since 1970, in the time zone of the log.
pub(crate) fn time(ms: i64) -> String {
    let time = DateTime::from_timestamp_millis(ms).unwrap_or_default();
    time.format("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// A name from a peer, in quotes if it could be taken for a part of the sentence.
pub(crate) fn quoted(name: &str) -> String {
    match is_plain(name) {
        true => name.to_owned(),
        false => format!("{name:?}"),
    }
}

pub(super) fn is_plain(name: &str) -> bool {
    let is_plain = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_' | '.' | '%' | '|' | '@');
    !name.is_empty() && name.chars().all(is_plain)
}

/// `10.0.0.1:51234 (account ops)`
pub(crate) fn sender(peer: &str, account: Option<&str>) -> String {
    match account {
        Some(account) => format!("{peer} (account {})", quoted(account)),
        None => peer.to_owned(),
    }
}

/// Makes one word of a suggested command, so that a shell runs no part of a name.
pub(crate) fn shell_word(word: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_.:/=".contains(c);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}
