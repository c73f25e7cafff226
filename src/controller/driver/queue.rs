//! The heartbeats or requests that wait for a follower's next call to the leader.

use std::collections::VecDeque;

use super::{RELAY_BATCH_BYTES, RelayLimits};
use crate::controller::clock::PEER_CALL_MS;

/// Estimated memory of an entry without its frame, and of the caller that waits for its response.
const ENTRY_BYTES: usize = 512;

struct Entry<T> {
    item: T,
    bytes: usize,
    arrived_ms: u64,
}

pub(super) struct RelayQueue<T> {
    entries: VecDeque<Entry<T>>,
    bytes: usize,
    limits: RelayLimits,
}

impl<T> RelayQueue<T> {
    pub(super) fn new(limits: RelayLimits) -> Self {
        Self {
            entries: VecDeque::new(),
            bytes: 0,
            limits,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns false, without making the item, if its frame is too large or the queue is full.
    pub(super) fn push(
        &mut self,
        frame_bytes: usize,
        now_ms: u64,
        item: impl FnOnce() -> T,
    ) -> bool {
        let bytes = ENTRY_BYTES + frame_bytes;
        if frame_bytes > self.limits.frame_bytes || self.bytes + bytes > self.limits.queue_bytes {
            return false;
        }
        self.bytes += bytes;
        self.entries.push_back(Entry {
            item: item(),
            bytes,
            arrived_ms: now_ms,
        });
        true
    }

    /// Returns the items for the next call, and those before them that have waited too long. An item
    /// for which `never_expires` is true can wait for any time.
    pub(super) fn take_batch(
        &mut self,
        now_ms: u64,
        never_expires: impl Fn(&T) -> bool,
    ) -> (Vec<T>, Vec<T>) {
        let (mut batch, mut expired, mut batch_bytes) = (Vec::new(), Vec::new(), 0);
        while batch_bytes < RELAY_BATCH_BYTES
            && let Some(entry) = self.entries.pop_front()
        {
            self.bytes -= entry.bytes;
            if now_ms - entry.arrived_ms < PEER_CALL_MS || never_expires(&entry.item) {
                batch_bytes += entry.bytes;
                batch.push(entry.item);
            } else {
                expired.push(entry.item);
            }
        }
        (batch, expired)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relay_queue_and_its_batches_are_limited_by_bytes_and_age() {
        let frame_bytes = RELAY_BATCH_BYTES / 4 - ENTRY_BYTES;
        let mut queue = RelayQueue::new(RelayLimits {
            queue_bytes: 3 * RELAY_BATCH_BYTES,
            frame_bytes,
        });
        assert!(!queue.push(frame_bytes + 1, 0, || unreachable!()));
        assert!((0..12).all(|number| queue.push(frame_bytes, number * 100, || number)));
        assert!(!queue.push(0, 1200, || unreachable!()));
        assert_eq!(queue.take_batch(1200, |_| false).0, [0, 1, 2, 3]);
        assert!(queue.push(frame_bytes, 1200, || 12));
        let (batch, expired) = queue.take_batch(3000, |number| *number == 5);
        assert_eq!((batch, expired), (vec![5, 11, 12], vec![4, 6, 7, 8, 9, 10]));
    }
}
