//! A map of past events with a limit of memory and of age. Clones share their entries.

use std::borrow::Borrow;

use rpds::RedBlackTreeMapSync;

/// Memory that an entry takes beside its texts.
const ENTRY_BYTES: usize = 256;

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
    entries: RedBlackTreeMapSync<E::Key, E>,
    bytes: usize,
    limit_bytes: usize,
    /// No entry is older.
    oldest_time: i64,
    /// The time of the newest entry that was dropped for lack of room.
    pub(super) dropped_time: Option<i64>,
}

impl<E: Entry> Ledger<E> {
    pub(super) fn new(limit_bytes: usize) -> Self {
        Self {
            entries: RedBlackTreeMapSync::new_sync(),
            bytes: 0,
            limit_bytes,
            oldest_time: i64::MAX,
            dropped_time: None,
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
        self.entries.insert_mut(key, entry);
        if self.bytes > self.limit_bytes {
            self.make_room();
        }
    }

    pub(super) fn remove(&mut self, key: &E::Key) -> Option<E> {
        let entry = self.entries.get(key)?.clone();
        self.entries.remove_mut(key);
        self.bytes -= ENTRY_BYTES + entry.text_bytes();
        Some(entry)
    }

    pub(super) fn remove_if(&mut self, should_go: impl Fn(&E) -> bool) {
        let entries = self.iter().filter(|entry| should_go(entry));
        for key in entries.map(E::key).collect::<Vec<_>>() {
            self.remove(&key);
        }
    }

    pub(super) fn expire_before(&mut self, time: i64) {
        self.dropped_time.take_if(|dropped| *dropped < time);
        if self.oldest_time < time {
            self.remove_if(|entry| entry.time() < time);
            self.oldest_time = self.iter().map(E::time).min().unwrap_or(i64::MAX);
        }
    }

    /// Whether nothing has changed since `earlier` was cloned from this ledger.
    pub(super) fn is_same(&self, earlier: &Self) -> bool {
        self.entries.ptr_eq(&earlier.entries) && self.dropped_time == earlier.dropped_time
    }

    /// Frees an eighth at once, because finding the oldest entries reads all of them.
    fn make_room(&mut self) {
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
        let earlier = ledger.clone();
        ledger.expire_before(1);
        assert!(ledger.is_same(&earlier));
        ledger.expire_before(3);
        assert!(!ledger.is_same(&earlier));
        assert_eq!(times(&ledger), [3]);
    }
}
