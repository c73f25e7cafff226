//! The names of all topics of a snapshot, and their ids.
//!
//! The names of a page of ids are stored in one piece. They are found through a linear hash table:
//! it grows and shrinks by one bucket at a time, so no change moves all names. A bucket holds only
//! numbers, so copying it needs no reference counts.

use std::hint::black_box;
use std::ops::Range;

use smallvec::SmallVec;
use triomphe::{Arc, HeaderSlice, ThinArc};

use super::records::{Mask, PAGE_TOPICS, bit_of, ids_of, page_of};
use crate::route::collections::sparse_array::Tree;

/// Names in a bucket, on average, at which the table grows. It shrinks at half as many.
const BUCKET_NAMES: usize = 16;

#[derive(Clone, Copy, Debug)]
struct Slot {
    hash: u32,
    id: u32,
}

type Slots = SmallVec<Slot, { 4 * BUCKET_NAMES }>;

/// The names of one page, one after the other.
type Page = Arc<HeaderSlice<PageHead, str>>;

#[derive(Clone, Copy, Debug, Default)]
struct PageHead {
    page: u32,
    used: Mask,
    /// Where each name begins, and where the last one ends.
    bounds: [u32; PAGE_TOPICS as usize + 1],
}

#[derive(Clone, Debug)]
pub(in crate::route) struct TopicNames {
    pages: Tree<Page>,
    buckets: Tree<ThinArc<(), Slot>>,
    bucket_count: u32,
    len: usize,
}

impl Default for TopicNames {
    fn default() -> Self {
        Self {
            pages: Tree::default(),
            buckets: Tree::default(),
            bucket_count: 1,
            len: 0,
        }
    }
}

impl TopicNames {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(in crate::route) fn name(&self, id: u32) -> Option<&str> {
        used_name_in(self.pages.get(page_of(id))?, id)
    }

    #[inline]
    pub(in crate::route) fn id(&self, hash: u64, name: &str) -> Option<u32> {
        let hash = short(hash);
        let mut slots = self.bucket(self.bucket_of(hash)).iter();
        let found = slots.find(|slot| slot.hash == hash && self.is_named(slot.id, name));
        found.map(|slot| slot.id)
    }

    /// Whether the topic with this id has this name. It compares bytes, which need no check of character boundaries.
    #[inline]
    pub(in crate::route) fn is_named(&self, id: u32, name: &str) -> bool {
        self.pages.get(page_of(id)).is_some_and(|page| {
            page.header.used & bit_of(id) != 0
                && page.slice.as_bytes()[range_in(page, id)] == *name.as_bytes()
        })
    }

    /// Reads both ends of a name, so that the CPU loads it. The result has no meaning.
    #[inline]
    pub(in crate::route) fn touch(&self, id: u32) -> u8 {
        let page = self.pages.get(page_of(id));
        match page.map(|page| &page.slice.as_bytes()[range_in(page, id)]) {
            Some([first, .., last]) => first ^ last,
            _ => 0,
        }
    }

    /// For each hash, the first id that has it. Its name is then in the CPU's cache. In each of these short loops, the
    /// CPU waits for many loads at once.
    pub(in crate::route) fn candidates<const N: usize>(&self, hashes: &[u64]) -> SmallVec<u32, N> {
        let hashes = hashes.iter().map(|hash| short(*hash));
        let buckets = hashes.clone().map(|hash| self.bucket(self.bucket_of(hash)));
        let buckets = SmallVec::<_, N>::from_iter(buckets);
        let lines = buckets
            .iter()
            .flat_map(|slots| [slots.get(slots.len() / 2), slots.last()]);
        black_box(lines.flatten().fold(0, |all, slot| all ^ slot.id));
        let first = |(slots, hash): (&&[Slot], u32)| {
            slots
                .iter()
                .find(|it| it.hash == hash)
                .map_or(0, |it| it.id)
        };
        let ids = SmallVec::from_iter(buckets.iter().zip(hashes).map(first));
        black_box(ids.iter().fold(0, |all, id| all ^ self.touch(*id)));
        ids
    }

    /// All topics, by ascending id.
    pub(in crate::route) fn iter(&self) -> impl Iterator<Item = (u32, &str)> + Clone {
        self.pages.iter().flat_map(|page| {
            ids_of(page.header.page, page.header.used).map(move |id| (id, name_in(page, id)))
        })
    }

    /// The ids whose name differs from `old`, with the new name.
    pub(in crate::route) fn changes<'a>(
        &'a self,
        old: &'a Self,
    ) -> impl Iterator<Item = (u32, Option<&'a str>)> {
        let pages = self.pages.changes(&old.pages);
        pages.flat_map(|(page, old, new)| {
            let is_shared = old
                .zip(new)
                .is_some_and(|(old, new)| Page::ptr_eq(old, new));
            let ids = ids_of(page, if is_shared { 0 } else { Mask::MAX });
            ids.filter_map(move |id| {
                let [old, new] = [old, new].map(|page| used_name_in(page?, id));
                (old != new).then_some((id, new))
            })
        })
    }

    /// Adds a topic whose name and id are new.
    pub(in crate::route) fn insert(&mut self, hash: u64, id: u32, name: &str) {
        let hash = short(hash);
        self.set_name(id, Some(name));
        self.extend_bucket(self.bucket_of(hash), &[Slot { hash, id }]);
        self.len += 1;
        if self.len > BUCKET_NAMES * self.bucket_count as usize {
            self.split_bucket();
        }
    }

    /// Removes a topic that exists.
    pub(in crate::route) fn remove(&mut self, hash: u64, id: u32) {
        self.set_name(id, None);
        let index = self.bucket_of(short(hash));
        let mut slots = Slots::from(self.bucket(index));
        slots.retain(|slot| slot.id != id);
        self.set_bucket(index, &slots);
        self.len -= 1;
        if self.bucket_count > 1 && 2 * self.len < BUCKET_NAMES * self.bucket_count as usize {
            self.merge_last_bucket();
        }
    }

    fn set_name(&mut self, id: u32, name: Option<&str>) {
        let (page, slot) = (page_of(id), (id % PAGE_TOPICS) as usize);
        let old = self.pages.get(page);
        let (mut head, text) = old.map_or_default(|old| (old.header, &old.slice));
        head.page = page;
        head.used = head.used & !bit_of(id) | name.map_or(0, |_| bit_of(id));
        if head.used == 0 {
            self.pages.remove(page);
            return;
        }
        let (start, end, name) = (head.bounds[slot], head.bounds[slot + 1], name.unwrap_or(""));
        let text = [&text[..start as usize], name, &text[end as usize..]].concat();
        for bound in &mut head.bounds[slot + 1..] {
            *bound = *bound - (end - start) + name.len() as u32;
        }
        self.pages.set(page, Page::from_header_and_str(head, &text));
    }

    /// Frees what no other version uses. Each step frees a few values.
    pub(super) fn free_in_steps(self) -> impl Iterator<Item = ()> {
        let pages = self.pages.into_unshared().map(drop);
        pages.chain(self.buckets.into_unshared().map(drop))
    }

    /// The low bits of the hash select a bucket. If that one does not exist yet, one bit less does.
    #[inline]
    fn bucket_of(&self, hash: u32) -> u32 {
        let mask = self.bucket_count.next_power_of_two() - 1;
        match hash & mask {
            index if index < self.bucket_count => index,
            _ => hash & (mask >> 1),
        }
    }

    fn split_bucket(&mut self) {
        let new = self.bucket_count;
        let old = self.bucket_of(new);
        self.bucket_count += 1;
        let slots = self.bucket(old).iter().copied();
        let (moved, kept): (Slots, Slots) = slots.partition(|s| self.bucket_of(s.hash) == new);
        self.set_bucket(old, &kept);
        self.set_bucket(new, &moved);
    }

    fn merge_last_bucket(&mut self) {
        self.bucket_count -= 1;
        if let Some(last) = self.buckets.remove(self.bucket_count) {
            self.extend_bucket(self.bucket_of(self.bucket_count), &last.slice);
        }
    }

    #[inline]
    fn bucket(&self, index: u32) -> &[Slot] {
        self.buckets.get(index).map_or(&[], |bucket| &bucket.slice)
    }

    fn extend_bucket(&mut self, index: u32, more: &[Slot]) {
        let mut slots = Slots::from(self.bucket(index));
        slots.extend(more);
        self.set_bucket(index, &slots);
    }

    fn set_bucket(&mut self, index: u32, slots: &[Slot]) {
        if slots.is_empty() {
            self.buckets.remove(index);
        } else {
            let bucket = ThinArc::from_header_and_slice((), slots);
            self.buckets.set(index, bucket);
        }
    }
}

#[inline]
fn used_name_in(page: &Page, id: u32) -> Option<&str> {
    (page.header.used & bit_of(id) != 0).then(|| name_in(page, id))
}

#[inline]
fn name_in(page: &Page, id: u32) -> &str {
    &page.slice[range_in(page, id)]
}

#[inline]
fn range_in(page: &Page, id: u32) -> Range<usize> {
    let (bounds, slot) = (&page.header.bounds, (id % PAGE_TOPICS) as usize);
    bounds[slot] as usize..bounds[slot + 1] as usize
}

/// The highest bits, because ahash mixes them best.
#[inline]
fn short(hash: u64) -> u32 {
    (hash >> 32) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each value occurs twice, so that only the names tell topics apart.
    fn hash(id: u32) -> u64 {
        u64::from(id / 2).wrapping_mul(0x9E37_79B9_7F4A_7C15)
    }

    /// The first name is empty.
    fn name(id: u32) -> String {
        if id == 0 {
            String::new()
        } else {
            format!("é{id}")
        }
    }

    fn assert_ids(names: &TopicNames, expected: impl Iterator<Item = u32> + Clone) {
        let found = (0..3000).filter_map(|id| names.id(hash(id), &name(id)));
        assert!(found.eq(expected.clone()));
        let listed = names.iter().map(|(id, name)| (id, name.to_owned()));
        assert!(listed.eq(expected.map(|id| (id, name(id)))));
    }

    #[test]
    fn names_are_found_while_the_table_grows_and_shrinks() {
        let mut names = TopicNames::default();
        for id in (0..2000).map(|n| n * 7 % 2000) {
            names.insert(hash(id), id, &name(id));
        }
        let full = names.clone();
        assert_eq!(full.bucket_count, 125);
        for id in (0..2000).filter(|id| id % 100 != 1) {
            names.remove(hash(id), id);
        }
        assert_ids(&full, 0..2000);
        assert_ids(&names, (1..2000).step_by(100));
        assert_eq!((names.len(), names.bucket_count), (20, 2));
    }
}
