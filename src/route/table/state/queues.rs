//! Hands out the ids of topics and of queue shapes, and counts the queue entries that use them.

use std::collections::HashMap;
use std::sync::Arc;

use ahash::RandomState;

use super::layout::{Class, Layout};
use super::name_order::GroupOrder;
use crate::route::Name;
use crate::route::collections::index::{IdPool, Slots};
use crate::route::table::row::Row;
use crate::route::topics::entry::Shape;
use crate::route::topics::records::{PAGE_TOPICS, ids_of};
use crate::wire::model::QueueShape;

/// The queue entries of a topic. Both counts share a cache line, because a removal reads both.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct EntryCounts {
    pub(crate) all: u32,
    pub(crate) writable: u32,
}

#[derive(Debug)]
pub(crate) struct QueueIndex {
    topic_ids: Layout,
    /// By topic id, for whole pages.
    counts: Vec<EntryCounts>,
    shape_ids: IdPool,
    /// The id of each shape, and the number of entries that have it.
    shape_uses: HashMap<QueueShape, (u32, usize), RandomState>,
    order: GroupOrder,
}

impl QueueIndex {
    pub(crate) fn new(hasher: RandomState) -> Self {
        Self {
            topic_ids: Layout::default(),
            counts: Vec::new(),
            shape_ids: IdPool::default(),
            shape_uses: HashMap::with_hasher(hasher),
            order: GroupOrder::default(),
        }
    }

    pub(crate) fn add_group(&mut self, name: &Name, group: u32) {
        self.order.insert(name, group);
    }

    pub(crate) fn remove_group(&mut self, name: Name, group: u32) {
        self.order.remove(name, group);
    }

    /// A number that sorts as the group's broker name does.
    pub(crate) fn rank(&self, group: u32) -> u64 {
        self.order.rank(group)
    }

    /// Returns the id of a new topic without entries, in tables with this many groups.
    pub(in crate::route::table) fn add_topic(&mut self, class: Class, groups: usize) -> u32 {
        let id = self.topic_ids.take(class, groups);
        if self.counts.len() <= id as usize {
            let len = (id + 1).next_multiple_of(PAGE_TOPICS);
            self.counts.resize(len as usize, EntryCounts::default());
        }
        id
    }

    pub(crate) fn remove_topic(&mut self, id: u32) {
        self.topic_ids.give(id);
    }

    /// Notes that a group had the row `old` in a page, and now has `new`.
    pub(in crate::route::table) fn count_entries(&mut self, page: u32, old: &Row, new: &Row) {
        let (had, has) = (old.topics(), new.topics());
        ids_of(page, has & !had).for_each(|id| self.counts[id as usize].all += 1);
        ids_of(page, had & !has).for_each(|id| self.counts[id as usize].all -= 1);
        let (had, has) = (old.writable(), new.writable());
        ids_of(page, has & !had).for_each(|id| self.counts[id as usize].writable += 1);
        ids_of(page, had & !has).for_each(|id| self.counts[id as usize].writable -= 1);
    }

    /// Brings the counts of these pages into the CPU's cache. In this short loop, the CPU waits for many at once.
    pub(crate) fn prefetch(&self, pages: impl Iterator<Item = u32>) {
        let counts =
            pages.map(|page| &self.counts[(page * PAGE_TOPICS) as usize..][..PAGE_TOPICS as usize]);
        let lines =
            counts.map(|page| page[0].all ^ page[page.len() / 2].all ^ page[page.len() - 1].all);
        std::hint::black_box(lines.fold(0, |all, it| all ^ it));
    }

    pub(crate) fn entries_of(&self, topic: u32) -> EntryCounts {
        self.counts[topic as usize]
    }

    /// The number of entries of each topic of a page.
    pub(crate) fn widths_of_page(&self, page: u32) -> [u32; PAGE_TOPICS as usize] {
        let counts = &self.counts[(page * PAGE_TOPICS) as usize..][..PAGE_TOPICS as usize];
        std::array::from_fn(|slot| counts[slot].all)
    }

    pub(crate) fn shape_count(&self) -> usize {
        self.shape_uses.len()
    }

    pub(crate) fn has_shape(&self, queues: QueueShape) -> bool {
        self.shape_uses.contains_key(&queues)
    }

    /// Returns the id of a shape that this many more entries use. A new one is added to `shapes`.
    pub(crate) fn acquire_shape(
        &mut self,
        shapes: &mut Slots<Shape>,
        queues: QueueShape,
        entries: u32,
    ) -> u32 {
        if let Some((id, uses)) = self.shape_uses.get_mut(&queues) {
            *uses += entries as usize;
            return *id;
        }
        let id = self.shape_ids.take();
        self.shape_uses.insert(queues, (id, entries as usize));
        shapes.set(id, Arc::new(Shape::new(queues)));
        id
    }

    /// Removes the shape from `shapes` if these entries were its last.
    pub(crate) fn release_shape(
        &mut self,
        shapes: &mut Slots<Shape>,
        queues: QueueShape,
        entries: u32,
    ) {
        let Some((id, uses)) = self.shape_uses.get_mut(&queues) else {
            return;
        };
        *uses -= entries as usize;
        if *uses == 0 {
            shapes.clear(*id);
            self.shape_ids.give(*id);
            self.shape_uses.remove(&queues);
        }
    }
}
