//! Shortens the values of a difference, such as the routes of a topic on hundreds of brokers, to the entries
//! that differ.

use std::collections::BTreeSet;

use crate::collect::CollectTree as _;
use crate::diagnosis::phrases::{count, few};

/// Values up to this length are printed whole. Longer text is cut here.
const MAX_VALUE_BYTES: usize = 240;

/// `values` has one element for each server, which is `None` if that server lacks the item.
pub(super) fn shorten(values: &[Option<&str>]) -> Vec<Option<String>> {
    let present = || values.iter().flatten();
    let is_long = present().any(|value| value.len() > MAX_VALUE_BYTES);
    let sets = present().map(|value| entries(value).collect_tree::<BTreeSet<_>>());
    let common = sets.reduce(|a, b| &a & &b).unwrap_or_default();
    let own = |value| Vec::from_iter(entries(value).filter(|it| !common.contains(it)));
    let has_own_entries = present().any(|value| !own(value).is_empty());
    let shorten = |value| {
        if !is_long || !has_own_entries {
            return cut(value);
        }
        let equal = count(common.len(), "equal entry", "equal entries");
        match own(value) {
            own if own.is_empty() => format!("only the {equal}"),
            own if common.is_empty() => cut(&few(&own)),
            own => format!("{}; {equal}", cut(&few(&own))),
        }
    };
    values.iter().map(|value| value.map(shorten)).collect()
}

/// The parts of a route, or of an `orderTopicConf`.
fn entries(value: &str) -> impl Iterator<Item = &str> {
    value.split([',', ';']).map(str::trim)
}

fn cut(text: &str) -> String {
    let end = text.floor_char_boundary(MAX_VALUE_BYTES);
    match text.len() - end {
        0 => text.to_owned(),
        more => format!("{}... ({more} more bytes)", &text[..end]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_show_only_what_differs() {
        let all = Vec::from_iter((0..100).map(|n| format!("b{n}:8"))).join(";");
        let (lacking, other) = (all.replace("b77:8;", ""), all.replace("b77:8", "b77:4"));
        let expected = [
            Some("b77:8; 99 equal entries".to_owned()),
            Some("only the 99 equal entries".to_owned()),
            Some("b77:4; 99 equal entries".to_owned()),
            None,
        ];
        let values = [Some(&*all), Some(&*lacking), Some(&*other), None];
        assert_eq!(shorten(&values), expected);
    }

    #[test]
    fn value_without_a_counterpart_is_cut_between_characters() {
        let value = format!("x{}", "é".repeat(200));
        let expected = format!("x{}... (162 more bytes)", "é".repeat(119));
        assert_eq!(shorten(&[Some(&value), None]), [Some(expected), None]);
    }
}
