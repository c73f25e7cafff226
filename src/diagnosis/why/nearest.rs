//! Finds the topics that someone may have meant by a name that does not exist.

use crate::wire::pace::Pace;

/// The maximum number of suggestions.
const NAMES: usize = 5;
/// The maximum edit distance of a suggestion.
const MAX_DISTANCE: usize = 3;
/// The rank of the same name in another namespace, such as `shop%orders` for `orders`. A name that differs
/// only in case is next, and each typing error adds one.
const OTHER_NAMESPACE: usize = 0;
const OTHER_CASE: usize = 1;
/// The rank of a match by substring, such as `orders_eu` for `orders`.
const CONTAINED: usize = OTHER_CASE + MAX_DISTANCE + 1;
/// A shorter substring would match too many names.
const MIN_CONTAINED_BYTES: usize = 4;
/// Pairs of characters that one search may compare. After that it finds only names that differ in
/// case, or that contain each other.
const COMPARISONS: usize = 100_000_000;

/// The most similar of `names`, best first.
pub(super) async fn nearest<'a>(
    wanted: &str,
    names: impl Iterator<Item = &'a str>,
) -> Vec<&'a str> {
    search(wanted, names, COMPARISONS).await
}

async fn search<'a>(
    wanted: &str,
    names: impl Iterator<Item = &'a str>,
    mut comparisons: usize,
) -> Vec<&'a str> {
    let exact = wanted;
    let (wanted, pace) = (wanted.to_lowercase(), Pace::default());
    let allowed = (wanted.len() / 3).clamp(1, MAX_DISTANCE);
    let (mut best, letters) = (Vec::<(usize, usize, &str)>::new(), Letters::of(&wanted));
    for name in names {
        let other = name.to_lowercase();
        let difference = other.len().abs_diff(wanted.len());
        let mut rank = None;
        // A name that ranks below all suggestions so far is of no use.
        let worst = best
            .get(NAMES - 1)
            .map(|(rank, ..)| rank.saturating_sub(OTHER_CASE));
        let allowed = allowed.min(worst.unwrap_or(allowed));
        if differs_only_in_namespace(exact, name) {
            rank = Some(OTHER_NAMESPACE);
        } else if other == wanted {
            rank = Some(OTHER_CASE);
        } else if difference <= allowed
            && letters.surplus(&other) <= allowed
            && let (a, b) = differing_parts(&wanted, &other)
            && let Some(left) = comparisons.checked_sub(a.len() * b.len())
        {
            comparisons = left;
            let edits = strsim::osa_distance(a, b);
            rank = (edits <= allowed).then_some(OTHER_CASE + edits);
            pace.step(a.len() * b.len()).await;
        }
        let contains = |a: &str, b: &str| b.len() >= MIN_CONTAINED_BYTES && a.contains(b);
        let is_contained = || contains(&other, &wanted) || contains(&wanted, &other);
        if let Some(rank) = rank.or_else(|| is_contained().then_some(CONTAINED)) {
            best.push((rank, difference, name));
            best.sort_unstable();
            best.truncate(NAMES);
        }
        pace.step(4 * (name.len() + wanted.len())).await;
    }
    best.into_iter().map(|(.., name)| name).collect()
}

/// Clients put their namespace and a `%` before a topic's name, and after a prefix such as `%RETRY%`.
pub(super) fn differs_only_in_namespace(a: &str, b: &str) -> bool {
    fn without_namespace(name: &str) -> (&str, &str) {
        let prefix = name.strip_prefix('%').and_then(|rest| rest.find('%'));
        let (prefix, rest) = name.split_at(prefix.map_or(0, |length| length + 2));
        (prefix, rest.split_once('%').map_or(rest, |(_, own)| own))
    }
    let (a, b) = (without_namespace(a), without_namespace(b));
    a == b && !a.1.is_empty()
}

/// How often each character occurs in a name. Characters may share a counter.
struct Letters([u16; 128]);

impl Letters {
    fn of(name: &str) -> Self {
        let mut counts = [0_u16; 128];
        for letter in name.chars() {
            counts[letter as usize % 128] += 1;
        }
        Self(counts)
    }

    /// The characters of `other` that this name cannot supply. Each of them takes an edit.
    fn surplus(&self, other: &str) -> usize {
        let (mut left, mut surplus) = (self.0, 0);
        for letter in other.chars() {
            match &mut left[letter as usize % 128] {
                0 => surplus += 1,
                count => *count -= 1,
            }
        }
        surplus
    }
}

/// Removes the common start and end, which do not change the edit distance.
fn differing_parts<'a>(a: &'a str, b: &'a str) -> (&'a str, &'a str) {
    fn common_bytes(pairs: impl Iterator<Item = (char, char)>) -> usize {
        let common = pairs.take_while(|(a, b)| a == b);
        common.map(|(letter, _)| letter.len_utf8()).sum()
    }
    let start = common_bytes(a.chars().zip(b.chars()));
    let (a, b) = (&a[start..], &b[start..]);
    let end = common_bytes(a.chars().rev().zip(b.chars().rev()));
    (&a[..a.len() - end], &b[..b.len() - end])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::pace::run_to_end;

    const TOPICS: [&str; 5] = ["orders_europe", "payments", "order", "ord", "Orders"];

    #[test]
    fn same_name_in_another_namespace_comes_first_however_short_it_is() {
        let names = [
            "q1",
            "q2",
            "q3",
            "q4",
            "q5",
            "%RETRY%q",
            "%RETRY%shop%q",
            "shop%q",
        ];
        for (wanted, best) in [
            ("q", "shop%q"),
            ("test%q", "shop%q"),
            ("%RETRY%x%q", "%RETRY%q"),
        ] {
            assert_eq!(run_to_end(nearest(wanted, names.into_iter()))[0], best);
        }
    }

    #[test]
    fn case_comes_before_typing_errors_and_those_before_longer_names() {
        let found = run_to_end(nearest("orders", TOPICS.into_iter()));
        assert_eq!(found, ["Orders", "order", "orders_europe"]);
        assert_eq!(run_to_end(nearest("invoices", TOPICS.into_iter())).len(), 0);
    }

    #[test]
    fn typing_errors_are_not_searched_beyond_the_limit() {
        let names = ["ordres", "odrers", "ORDERS"].into_iter();
        assert_eq!(run_to_end(search("orders", names, 4)), ["ORDERS", "ordres"]);
    }

    /// Comparing whole names would take 400 pairs of characters for each.
    #[test]
    fn a_few_comparisons_for_each_name_reach_the_last_one() {
        let names = Vec::from_iter((0..2000).map(|n| match n % 2 {
            0 => format!("{:020x}", u64::wrapping_mul(n, 0x9e37_79b9_7f4a_7c15)),
            _ => format!("orders-topic-{n:07}"),
        }));
        let all = names.iter().map(String::as_str);
        let found = run_to_end(search("orders-topic-0010999", all, 20 * names.len()));
        assert!(found.contains(&"orders-topic-0001999"), "{found:?}");
    }

    proptest::proptest! {
        #[test]
        fn shortcuts_keep_the_distance(a in "[abé]{0,7}", b in "[abé]{0,7}") {
            let (distance, (c, d)) = (strsim::osa_distance(&a, &b), differing_parts(&a, &b));
            assert_eq!(strsim::osa_distance(c, d), distance);
            assert!(Letters::of(&a).surplus(&b) <= distance);
        }
    }
}
