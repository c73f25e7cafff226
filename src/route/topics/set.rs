//! A set of topic ids whose clones share what neither has changed, so that confirming some topics of
//! a broker does not copy all the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::records::{Mask, bit_of, ids_of, page_of};

/// A change copies one chunk of at most this many pages.
const CHUNK_PAGES: u32 = 1024;

/// By chunk and by page. No chunk and no mask is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TopicSet(BTreeMap<u32, Arc<BTreeMap<u32, Mask>>>);

impl TopicSet {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn of_page(&self, page: u32) -> Mask {
        let chunk = self.0.get(&(page / CHUNK_PAGES));
        chunk
            .and_then(|chunk| chunk.get(&page))
            .map_or(0, |topics| *topics)
    }

    pub(crate) fn insert(&mut self, page: u32, topics: Mask) {
        if topics != 0 {
            let chunk = Arc::make_mut(self.0.entry(page / CHUNK_PAGES).or_default());
            *chunk.entry(page).or_default() |= topics;
        }
    }

    /// Adds the topics of `other`, at the cost of the smaller set.
    pub(crate) fn absorb(&mut self, mut other: Self) {
        if other.page_count() > self.page_count() {
            std::mem::swap(self, &mut other);
        }
        other
            .pages()
            .for_each(|(page, topics)| self.insert(page, topics));
    }

    pub(crate) fn remove(&mut self, page: u32, topics: Mask) {
        let had = self.of_page(page);
        if had & topics == 0 {
            return;
        }
        let chunk = Arc::make_mut(self.0.entry(page / CHUNK_PAGES).or_default());
        match had & !topics {
            0 => chunk.remove(&page),
            left => chunk.insert(page, left),
        };
        if chunk.is_empty() {
            self.0.remove(&(page / CHUNK_PAGES));
        }
    }

    pub(crate) fn page_count(&self) -> usize {
        self.0.values().map(|chunk| chunk.len()).sum()
    }

    /// By ascending page.
    pub(crate) fn pages(&self) -> impl Iterator<Item = (u32, Mask)> {
        let pages = self.0.values().flat_map(|chunk| chunk.iter());
        pages.map(|(page, topics)| (*page, *topics))
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = u32> {
        self.pages().flat_map(|(page, topics)| ids_of(page, topics))
    }
}

impl FromIterator<u32> for TopicSet {
    fn from_iter<I: IntoIterator<Item = u32>>(ids: I) -> Self {
        let mut set = Self::default();
        ids.into_iter()
            .for_each(|id| set.insert(page_of(id), bit_of(id)));
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_leaves_the_other_chunks_shared_and_the_clone_unchanged() {
        let old: TopicSet = [1, 2, 100_000].into_iter().collect();
        let mut new = old.clone();
        new.remove(0, bit_of(1));
        assert!(old.ids().eq([1, 2, 100_000]) && new.ids().eq([2, 100_000]));
        assert!(Arc::ptr_eq(&old.0[&6], &new.0[&6]));
        new.remove(0, Mask::MAX);
        new.remove(page_of(100_000), Mask::MAX);
        assert!(new.is_empty());
    }
}
