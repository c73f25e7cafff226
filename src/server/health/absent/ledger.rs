//! A map of past events with a limit of memory and of age. Clones share their entries until one changes.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Memory that an entry takes beside its texts.
const ENTRY_BYTES: usize = 256;
/// Changes are remembered key by key until they reach this fraction of the limit.
const CHANGED_SHARE: usize = 4;

pub(crate) trait Entry: Clone {
    type Key: Ord + Clone;

    fn key(&self) -> Self::Key;
    /// Milliseconds since 1970.
    fn time(&self) -> i64;
    fn text_bytes(&self) -> usize;
    /// A full ledger drops such entries last.
    fn is_problem(&self) -> bool;
}

#[derive(Clone)]
pub(crate) struct Ledger<E: Entry> {
    entries: Arc<BTreeMap<E::Key, E>>,
    bytes: usize,
    limit_bytes: usize,
    /// No entry is older.
    oldest_time: i64,
    /// The time of the newest entry that was evicted by the memory limit.
    pub(super) dropped_time: Option<i64>,
    /// The keys that were inserted or removed since [`Self::take_changes`]. `None` if they are so
    /// many that saving the whole ledger is about as cheap.
    changed: Option<Arc<Vec<E::Key>>>,
    changed_bytes: usize,
}

/// The difference between two states of a ledger.
pub(super) struct LedgerChanges<E: Entry> {
    pub(super) inserted: Vec<E>,
    pub(super) removed: Vec<E::Key>,
}

impl<E: Entry> Ledger<E> {
    pub(super) fn new(limit_bytes: usize) -> Self {
        Self {
            entries: Arc::default(),
            bytes: 0,
            limit_bytes,
            oldest_time: i64::MAX,
            dropped_time: None,
            changed: Some(Arc::default()),
            changed_bytes: 0,
        }
    }

    pub(crate) fn get<K>(&self, key: &K) -> Option<&E>
    where
        K: Ord + ?Sized,
        E::Key: Borrow<K>,
    {
        self.entries.get(key)
    }

    /// All entries, by key.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &E> {
        self.entries.values()
    }

    pub(super) fn iter_from(&self, first: E::Key) -> impl Iterator<Item = &E> {
        self.entries.range(first..).map(|(_, entry)| entry)
    }

    /// Replaces the entry with the same key.
    pub(super) fn insert(&mut self, entry: E) {
        let key = entry.key();
        self.remove(&key);
        self.bytes += ENTRY_BYTES + entry.text_bytes();
        self.oldest_time = self.oldest_time.min(entry.time());
        self.note_change(&entry);
        Arc::make_mut(&mut self.entries).insert(key, entry);
        if self.bytes > self.limit_bytes {
            self.evict_over_budget();
        }
    }

    pub(super) fn remove(&mut self, key: &E::Key) -> Option<E> {
        self.entries.get(key)?;
        let entry = Arc::make_mut(&mut self.entries).remove(key)?;
        self.bytes -= ENTRY_BYTES + entry.text_bytes();
        self.note_change(&entry);
        Some(entry)
    }

    fn note_change(&mut self, entry: &E) {
        if let Some(changed) = &mut self.changed {
            Arc::make_mut(changed).push(entry.key());
            self.changed_bytes += ENTRY_BYTES + entry.text_bytes();
            self.changed
                .take_if(|_| self.changed_bytes > self.limit_bytes / CHANGED_SHARE);
        }
    }

    /// The changes since the last call, or `None` if there were too many to remember.
    pub(super) fn take_changes(&mut self) -> Option<LedgerChanges<E>> {
        self.changed_bytes = 0;
        let mut keys = Arc::unwrap_or_clone(self.changed.replace(Arc::default())?);
        keys.sort_unstable();
        keys.dedup();
        let removed = keys.iter().filter(|key| self.get(*key).is_none());
        Some(LedgerChanges {
            inserted: keys
                .iter()
                .filter_map(|key| self.get(key))
                .cloned()
                .collect(),
            removed: removed.cloned().collect(),
        })
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the removed entries.
    pub(super) fn remove_if(&mut self, should_go: impl Fn(&E) -> bool) -> Vec<E> {
        let keys = Vec::from_iter(self.iter().filter(|entry| should_go(entry)).map(E::key));
        keys.iter().filter_map(|key| self.remove(key)).collect()
    }

    pub(super) fn expire_before(&mut self, time: i64) {
        self.dropped_time.take_if(|dropped| *dropped < time);
        if self.oldest_time < time {
            self.remove_if(|entry| entry.time() < time);
            self.oldest_time = self.iter().map(E::time).min().unwrap_or(i64::MAX);
        }
    }

    /// Frees an eighth at once, because finding the oldest entries reads all of them.
    fn evict_over_budget(&mut self) {
        let ranked = self.iter().map(|e| (e.is_problem(), e.time(), e.key()));
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_by_key(|(is_problem, time, _)| (*is_problem, *time));
        for (_, time, key) in ranked {
            if self.bytes <= self.limit_bytes - self.limit_bytes / 8 {
                break;
            }
            self.remove(&key);
            self.dropped_time = self.dropped_time.max(Some(time));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The time is also the key. Multiples of 10 are problems.
    impl Entry for i64 {
        type Key = Self;

        fn key(&self) -> Self {
            *self
        }

        fn time(&self) -> Self {
            *self
        }

        fn text_bytes(&self) -> usize {
            0
        }

        fn is_problem(&self) -> bool {
            self % 10 == 0
        }
    }

    fn times(ledger: &Ledger<i64>) -> Vec<i64> {
        ledger.iter().copied().collect()
    }

    #[test]
    fn a_full_ledger_drops_old_entries_and_problems_last() {
        let mut ledger = Ledger::new(8 * ENTRY_BYTES);
        (0..8).for_each(|time| ledger.insert(time));
        assert_eq!((times(&ledger).len(), ledger.dropped_time), (8, None));
        ledger.insert(8);
        assert_eq!(times(&ledger), [0, 3, 4, 5, 6, 7, 8]);
        assert_eq!(ledger.dropped_time, Some(2));
        (1..=100).for_each(|time| ledger.insert(time * 10));
        assert!(ledger.bytes <= ledger.limit_bytes && times(&ledger).ends_with(&[990, 1000]));
    }

    #[test]
    fn entries_expire() {
        let mut ledger = Ledger::new(usize::MAX);
        (1..4).for_each(|time| ledger.insert(time));
        assert_eq!(changes(&mut ledger), Some((vec![1, 2, 3], vec![])));
        ledger.expire_before(1);
        assert_eq!(changes(&mut ledger), Some((vec![], vec![])));
        ledger.expire_before(3);
        assert_eq!(changes(&mut ledger), Some((vec![], vec![1, 2])));
        assert_eq!(times(&ledger), [3]);
    }

    fn changes(ledger: &mut Ledger<i64>) -> Option<(Vec<i64>, Vec<i64>)> {
        let changes = ledger.take_changes()?;
        Some((changes.inserted, changes.removed))
    }

    #[test]
    fn changes_that_nobody_takes_are_limited() {
        let mut ledger = Ledger::new(8 * ENTRY_BYTES);
        (0..3).for_each(|time| ledger.insert(time));
        assert_eq!(changes(&mut ledger), None);
        (0..5).for_each(|_| ledger.insert(1));
        assert_eq!(changes(&mut ledger), Some((vec![1], vec![])));
    }
}
