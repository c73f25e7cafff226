//! A map that knows its memory, and which of its entries are not saved yet. Clones share their entries until
//! one changes.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Memory that an entry takes beside its texts.
pub(super) const ENTRY_BYTES: usize = 320;
/// Changes beyond half the number of entries and this many are not remembered, because saving all is as cheap.
const SPARE_CHANGES: usize = 1024;

pub(crate) trait Entry: Clone {
    type Key: Ord + Clone;

    fn key(&self) -> Self::Key;
    /// At least its memory, and at least its size in the file.
    fn bytes(&self) -> usize;
}

pub(crate) struct Ledger<E: Entry> {
    entries: Arc<BTreeMap<E::Key, E>>,
    bytes: usize,
    /// The keys that were inserted or removed since [`Self::take_changes`].
    changed: Option<Vec<E::Key>>,
}

impl<E: Entry> Default for Ledger<E> {
    fn default() -> Self {
        Self {
            entries: Arc::default(),
            bytes: 0,
            changed: Some(Vec::new()),
        }
    }
}

impl<E: Entry> Clone for Ledger<E> {
    /// A clone is for reading, and tracks no changes.
    fn clone(&self) -> Self {
        Self {
            entries: Arc::clone(&self.entries),
            bytes: self.bytes,
            changed: None,
        }
    }
}

impl<E: Entry> Ledger<E> {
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

    pub(crate) fn iter_from(&self, first: E::Key) -> impl Iterator<Item = &E> {
        self.entries.range(first..).map(|(_, entry)| entry)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Replaces the entry with the same key.
    pub(super) fn insert(&mut self, entry: E) {
        self.bytes += entry.bytes();
        self.note_change(&entry.key());
        let old = Arc::make_mut(&mut self.entries).insert(entry.key(), entry);
        self.bytes -= old.map_or(0, |old| old.bytes());
    }

    /// Changes the entry with this key, or else the one that `new` returns.
    pub(super) fn update(
        &mut self,
        key: &E::Key,
        new: impl FnOnce() -> E,
        change: impl FnOnce(&mut E),
    ) {
        self.note_change(key);
        let entry = Arc::make_mut(&mut self.entries).entry(key.clone());
        let entry = entry
            .and_modify(|old| self.bytes -= old.bytes())
            .or_insert_with(new);
        change(entry);
        self.bytes += entry.bytes();
    }

    pub(super) fn remove<K>(&mut self, key: &K) -> Option<E>
    where
        K: Ord + ?Sized,
        E::Key: Borrow<K>,
    {
        self.entries.get(key)?;
        let (key, entry) = Arc::make_mut(&mut self.entries).remove_entry(key)?;
        self.bytes -= entry.bytes();
        self.note_change(&key);
        Some(entry)
    }

    /// Returns the removed entries.
    pub(super) fn remove_if(&mut self, should_go: impl Fn(&E) -> bool) -> Vec<E> {
        let keys = Vec::from_iter(self.iter().filter(|entry| should_go(entry)).map(E::key));
        keys.iter().filter_map(|key| self.remove(key)).collect()
    }

    fn note_change(&mut self, key: &E::Key) {
        let limit = self.entries.len() / 2 + SPARE_CHANGES;
        self.changed.take_if(|keys| keys.len() > limit);
        self.changed
            .iter_mut()
            .for_each(|keys| keys.push(key.clone()));
    }

    pub(super) fn number_of_changes(&self) -> Option<usize> {
        self.changed.as_ref().map(Vec::len)
    }

    /// The entries that have changed since the last call, or all of them, and the keys of the removed ones.
    pub(super) fn take_changes(&mut self, wants_all: bool) -> (Vec<&E>, Vec<E::Key>) {
        let changed = self.changed.replace(Vec::new());
        let Some(mut keys) = changed.filter(|_| !wants_all) else {
            return (self.iter().collect(), Vec::new());
        };
        keys.sort_unstable();
        keys.dedup();
        let mut present = Vec::new();
        keys.retain(|key| self.entries.get(key).map(|it| present.push(it)).is_none());
        (present, keys)
    }
}
