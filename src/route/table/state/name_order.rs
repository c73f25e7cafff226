//! Gives each group a number that sorts as its broker name does, so that a search in a list of records
//! compares numbers instead of strings. Only the writer uses the numbers, so it can reassign them.

use std::collections::BTreeSet;

use crate::route::Name;

/// Distance of neighbours after all ranks were reassigned.
const GAP: u64 = 1 << 32;

#[derive(Debug, Default)]
pub(super) struct GroupOrder {
    /// With the group id, because a name may return before its old id is released.
    by_name: BTreeSet<(Name, u32)>,
    /// By group id.
    ranks: Vec<u64>,
}

impl GroupOrder {
    pub(super) fn insert(&mut self, name: &Name, group: u32) {
        let rank = |(_, group): &(Name, u32)| self.ranks[*group as usize];
        let key = (name.clone(), group);
        let low = self.by_name.range(..&key).next_back().map_or(0, rank);
        let high = self.by_name.range(&key..).next().map_or(u64::MAX, rank);
        self.by_name.insert(key);
        if self.ranks.len() <= group as usize {
            self.ranks.resize(group as usize + 1, 0);
        }
        // Names often come in ascending order, so the larger gap is left after the new one.
        let step = ((high - low) / 2).min(GAP);
        self.ranks[group as usize] = low + step;
        if step == 0 {
            for ((_, group), position) in self.by_name.iter().zip(1..) {
                self.ranks[*group as usize] = position * GAP;
            }
        }
    }

    pub(super) fn remove(&mut self, name: Name, group: u32) {
        self.by_name.remove(&(name, group));
    }

    pub(super) fn rank(&self, group: u32) -> u64 {
        self.ranks[group as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranks_follow_names_that_use_up_a_gap() {
        let mut order = GroupOrder::default();
        let descending = (0..100).rev().map(|n| format!("a{n:03}"));
        let ascending = (0..100).map(|n| format!("b{n:03}"));
        let names = ["z".to_owned()].into_iter().chain(descending);
        for (name, group) in names.chain(ascending).zip(0..) {
            order.insert(&name.into(), group);
            let ranks = order
                .by_name
                .iter()
                .map(|(_, id)| order.ranks[*id as usize]);
            assert!(ranks.is_sorted_by(|a, b| a < b), "after {group}");
        }
    }
}
