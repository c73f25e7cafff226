//! All topics of a snapshot, with their queue entries.

pub mod entry;
mod names;
pub(super) mod page;
pub(crate) mod records;
pub(super) mod rows;
pub(crate) mod set;

use super::collections::sparse_array::Tree;
use entry::QueueEntry;
use names::TopicNames;
use page::{EMPTY_PAGE, Page};
use records::{Iter, Mask, Record, Records, bit_of, page_of};

#[derive(Clone, Debug, Default)]
pub(super) struct Topics {
    pub(super) names: TopicNames,
    /// None is empty.
    pub(super) pages: Tree<Page>,
}

/// The queue entries of one topic, by ascending broker name.
#[derive(Clone, Debug)]
pub(crate) struct Entries<'a> {
    records: Iter<'a>,
    topic: Mask,
}

impl Topics {
    pub(super) fn len(&self) -> usize {
        self.names.len()
    }

    #[inline]
    pub(super) fn page(&self, page: u32) -> &Page {
        self.pages.get(page).unwrap_or(&EMPTY_PAGE)
    }

    #[inline]
    pub(super) fn entries(&self, id: u32) -> Entries<'_> {
        let records = self.page(page_of(id)).list_of(bit_of(id));
        Entries {
            records: records.map_or_default(Records::iter),
            topic: bit_of(id),
        }
    }

    /// Whether both versions keep a topic's entries in the same list, so that the entries are equal.
    pub(super) fn shares_list(&self, other: &Self, id: u32) -> bool {
        let [own, other] = [self, other].map(|topics| topics.page(page_of(id)).list_of(bit_of(id)));
        own.zip(other).is_some_and(|(own, other)| own.ptr_eq(other))
    }

    /// Prefetches what edits of these pages read, so that their cache misses overlap. Without that, a lone
    /// registration of scattered topics takes about 5 % longer.
    pub(super) fn prefetch(&self, pages: &[u32]) {
        let mut touched = 0;
        for &page in pages {
            for neighbour in self.pages.neighbourhood(page).iter().flatten() {
                for list in neighbour.lists() {
                    touched ^= list.touch_count();
                }
            }
        }
        for &page in pages {
            for list in self.page(page).lists() {
                touched ^= list.touch_content();
            }
        }
        std::hint::black_box(touched);
    }

    /// Frees what no other version uses. Each step frees a few values.
    pub(super) fn free_in_steps(self) -> impl Iterator<Item = ()> {
        let pages = self.pages.into_unshared().map(drop);
        pages.chain(self.names.free_in_steps())
    }
}

impl Entries<'_> {
    /// The number of records that the iteration scans, those of other topics included.
    pub(super) fn records(&self) -> usize {
        self.records.remaining()
    }
}

impl Iterator for Entries<'_> {
    type Item = QueueEntry;

    #[inline]
    fn next(&mut self) -> Option<QueueEntry> {
        self.records.next_with(self.topic).map(pair_of)
    }

    #[inline]
    fn fold<B, F: FnMut(B, QueueEntry) -> B>(self, init: B, mut step: F) -> B {
        self.records
            .fold(init, |state, record| match record.topics & self.topic {
                0 => state,
                _ => step(state, pair_of(record)),
            })
    }
}

#[inline]
fn pair_of(record: Record) -> QueueEntry {
    QueueEntry {
        group: record.group,
        shape: record.shape,
    }
}
