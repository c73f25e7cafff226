//! The history of a map, so that a response can be compared with each state that it may have seen.

use std::collections::HashMap;
use std::hash::Hash;

/// All earlier values of each key.
pub(super) struct Past<K, V>(pub(super) HashMap<K, Vec<(u64, V)>>);

impl<K, V> Default for Past<K, V> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Hash + Eq, V> Past<K, V> {
    pub(super) fn push(&mut self, key: K, moment: u64, value: V) {
        let values = self.0.entry(key).or_default();
        // The same change may be recorded in two parts.
        if values.last().is_some_and(|(last, _)| *last == moment) {
            values.pop();
        }
        values.push((moment, value));
    }

    pub(super) fn at<Q>(&self, key: &Q, moment: u64) -> Option<&V>
    where
        K: std::borrow::Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let values = self.0.get(key)?;
        let after = values.partition_point(|(m, _)| *m <= moment);
        Some(&values[after.checked_sub(1)?].1)
    }

    pub(super) fn changes<Q>(&self, key: &Q, from: u64, to: u64) -> impl Iterator<Item = u64>
    where
        K: std::borrow::Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let values = self.0.get(key).map_or(&[][..], Vec::as_slice);
        let start = values.partition_point(|(m, _)| *m <= from);
        values[start..]
            .iter()
            .map(|(m, _)| *m)
            .take_while(move |m| *m <= to)
    }
}
