//! The runnable tasks of a core, by queue and in the order of their wakes.

use std::collections::VecDeque;

use super::Queue;

#[derive(Default)]
pub(super) struct Runnable {
    queues: [VecDeque<Entry>; 3],
    /// The readers of the default queue. They have a list of their own, so that they can be taken out of order.
    readers: VecDeque<Entry>,
    wakes: u64,
}

struct Entry {
    id: usize,
    /// Sequence number of the task's wake.
    wake: u64,
}

impl Runnable {
    pub(super) fn push(&mut self, queue: Queue, id: usize, is_reader: bool) {
        self.wakes += 1;
        let list = match is_reader {
            true => &mut self.readers,
            false => &mut self.queues[queue as usize],
        };
        list.push_back(Entry {
            id,
            wake: self.wakes,
        });
    }

    pub(super) fn push_first(&mut self, queue: Queue, id: usize) {
        self.queues[queue as usize].push_front(Entry { id, wake: 0 });
    }

    /// Takes the task that has waited longest in `queue`.
    pub(super) fn pop(&mut self, queue: Queue) -> Option<usize> {
        let others = &mut self.queues[queue as usize];
        let is_oldest =
            |reader: &Entry| others.front().is_none_or(|other| reader.wake < other.wake);
        match queue == Queue::Default && self.readers.front().is_some_and(is_oldest) {
            true => self.pop_reader(),
            false => others.pop_front().map(|entry| entry.id),
        }
    }

    pub(super) fn pop_reader(&mut self) -> Option<usize> {
        self.readers.pop_front().map(|entry| entry.id)
    }

    pub(super) fn has_readers(&self) -> bool {
        !self.readers.is_empty()
    }

    pub(super) fn has_work(&self, queue: Queue) -> bool {
        !self.queues[queue as usize].is_empty() || queue == Queue::Default && self.has_readers()
    }
}
