//! Finds the topics that someone may have meant by a name that does not exist.

use crate::wire::pace::Pace;

/// The maximum number of suggestions.
const NAMES: usize = 5;
/// The maximum edit distance of a suggestion.
const MAX_DISTANCE: usize = 3;
/// The rank of a match by substring, such as `shop%orders` for `orders`. Typing errors rank better.
const CONTAINED: usize = MAX_DISTANCE + 1;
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
    let (wanted, pace) = (wanted.to_lowercase(), Pace::default());
    let allowed = (wanted.len() / 3).clamp(1, MAX_DISTANCE);
    let mut best = Vec::new();
    for name in names {
        let other = name.to_lowercase();
        let difference = other.len().abs_diff(wanted.len());
        let mut rank = None;
        let cost = other.len() * wanted.len();
        if other == wanted {
            rank = Some(0);
        } else if difference <= allowed && cost <= comparisons {
            comparisons -= cost;
            rank = Some(strsim::osa_distance(&wanted, &other)).filter(|edits| *edits <= allowed);
            pace.step(cost).await;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::pace::run_to_end;

    const TOPICS: [&str; 5] = ["shop%orders", "payments", "order", "ord", "Orders"];

    #[test]
    fn case_comes_before_typing_errors_and_those_before_namespaces() {
        let found = run_to_end(nearest("orders", TOPICS.into_iter()));
        assert_eq!(found, ["Orders", "order", "shop%orders"]);
        assert_eq!(run_to_end(nearest("invoices", TOPICS.into_iter())).len(), 0);
    }

    #[test]
    fn typing_errors_are_not_searched_beyond_the_limit() {
        let names = ["ordres", "odrers", "ORDERS"].into_iter();
        assert_eq!(
            run_to_end(search("orders", names, 36)),
            ["ORDERS", "ordres"]
        );
    }
}
