//! Lists of brokers on a command line, as `drain`, `undrain` and `forget` take them.

use std::collections::BTreeSet;

use super::context::Checked;

const SEPARATORS: [char; 5] = [',', ';', '，', '；', '、'];

/// Returns the arguments that name brokers, and the addresses of NameServers. Only the first argument can have
/// addresses of brokers, because they look like those of NameServers.
pub(super) fn partition<'a>(
    first: &'a str,
    more: &'a [String],
) -> Checked<(Vec<&'a str>, Vec<String>)> {
    let is_name = |word: &&String| !word.is_empty() && !word.contains(':');
    let (names, servers): (Vec<_>, Vec<_>) = more.iter().partition(is_name);
    let mut lists = vec![first];
    lists.extend(names.into_iter().map(String::as_str));
    if split(&lists, |_| false).is_empty() {
        return Err(vec![format!("{first:?} names no broker")]);
    }
    Ok((lists, servers.into_iter().cloned().collect()))
}

/// Returns each name in `lists` once. An argument for which `is_whole` holds is one name, whatever it contains.
pub(super) fn split<'a>(lists: &[&'a str], is_whole: impl Fn(&str) -> bool) -> Vec<&'a str> {
    let names = lists.iter().flat_map(|list| match is_whole(list) {
        true => vec![*list],
        false => list.split(SEPARATORS).map(str::trim).collect(),
    });
    let mut seen = BTreeSet::from([""]);
    names.filter(|name| seen.insert(*name)).collect()
}
