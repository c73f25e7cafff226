//! Hands out the ids of topics and of queue shapes, and counts the queue entries that use them.

use std::collections::HashMap;
use std::sync::Arc;

use ahash::RandomState;

use super::name_order::GroupOrder;
use crate::route::Name;
use crate::route::collections::index::{IdPool, Slots};
use crate::route::topics::entry::Shape;
use crate::route::topics::records::{Mask, PAGE_TOPICS, ids_of};
use crate::wire::model::QueueShape;

#[derive(Debug)]
pub(crate) struct QueueIndex {
    topic_ids: IdPool,
    /// The number of entries of each topic, by id.
    widths: Vec<u32>,
    shape_ids: IdPool,
    /// The id of each shape, and the number of entries that have it.
    shape_uses: HashMap<QueueShape, (u32, usize), RandomState>,
    order: GroupOrder,
}

impl QueueIndex {
    pub(crate) fn new(hasher: RandomState) -> Self {
        Self {
            topic_ids: IdPool::default(),
            widths: Vec::new(),
            shape_ids: IdPool::default(),
            shape_uses: HashMap::with_hasher(hasher),
            order: GroupOrder::default(),
        }
    }

    pub(crate) fn add_group(&mut self, name: &Name, group: u32) {
        self.order.insert(name, group);
    }

    pub(crate) fn remove_group(&mut self, name: &str) {
        self.order.remove(name);
    }

    /// A number that sorts as the group's broker name does.
    pub(crate) fn rank(&self, group: u32) -> u64 {
        self.order.rank(group)
    }

    /// Returns the id of a new topic without entries.
    pub(crate) fn add_topic(&mut self) -> u32 {
        let id = self.topic_ids.take();
        if self.widths.len() <= id as usize {
            self.widths.resize(id as usize + 1, 0);
        }
        id
    }

    pub(crate) fn remove_topic(&mut self, id: u32) {
        self.topic_ids.give(id);
    }

    /// Notes that a group had the topics `old` of a page, and now has `new`.
    pub(crate) fn count_entries(&mut self, page: u32, old: Mask, new: Mask) {
        ids_of(page, new & !old).for_each(|id| self.widths[id as usize] += 1);
        ids_of(page, old & !new).for_each(|id| self.widths[id as usize] -= 1);
    }

    /// The number of entries of each topic, by id.
    pub(crate) fn widths(&self) -> &[u32] {
        &self.widths
    }

    /// The same, from the first topic of a page on.
    pub(crate) fn widths_of_page(&self, page: u32) -> &[u32] {
        &self.widths[(page * PAGE_TOPICS) as usize..]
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
    pub(crate) fn release_shape(&mut self, shapes: &mut Slots<Shape>, id: u32, entries: u32) {
        let Some(queues) = shapes.get(id).map(|shape| shape.queues) else {
            return;
        };
        let Some((_, uses)) = self.shape_uses.get_mut(&queues) else {
            return;
        };
        *uses -= entries as usize;
        if *uses == 0 {
            self.shape_uses.remove(&queues);
            shapes.clear(id);
            self.shape_ids.give(id);
        }
    }
}
