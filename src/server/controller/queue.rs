//! The requests that wait for the next decision.

use std::collections::VecDeque;

use super::limits::{BATCH_BYTES, QUEUED_BYTES};
use super::outbox::Caller;
use crate::controller::Request;

pub(super) struct Waiting {
    pub(super) request: Request,
    pub(super) caller: Caller,
    pub(super) frame_bytes: usize,
    pub(super) arrived_ms: u64,
}

pub(super) struct Queue {
    requests: VecDeque<Waiting>,
    bytes: usize,
    capacity: usize,
    /// When the first request of the batch in flight arrived.
    batch_arrived_ms: Option<u64>,
}

impl Queue {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            requests: VecDeque::new(),
            bytes: 0,
            capacity,
            batch_arrived_ms: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Returns the caller if the queue is full.
    pub(super) fn push(&mut self, waiting: Waiting) -> Result<(), Caller> {
        if self.requests.len() >= self.capacity || self.bytes + waiting.frame_bytes > QUEUED_BYTES {
            return Err(waiting.caller);
        }
        self.bytes += waiting.frame_bytes;
        self.requests.push_back(waiting);
        Ok(())
    }

    pub(super) fn begin_batch(&mut self) -> Vec<Waiting> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES
            && let Some(waiting) = self.requests.pop_front()
        {
            bytes += waiting.frame_bytes;
            batch.push(waiting);
        }
        self.bytes -= bytes;
        self.batch_arrived_ms = batch.first().map(|waiting| waiting.arrived_ms);
        batch
    }

    pub(super) fn end_batch(&mut self) {
        self.batch_arrived_ms = None;
    }

    /// For how long the oldest request without a response has waited.
    pub(super) fn longest_wait_ms(&self, now_ms: u64) -> u64 {
        let queued = self.requests.front().map(|waiting| waiting.arrived_ms);
        let oldest = self.batch_arrived_ms.or(queued);
        oldest.map_or(0, |arrived_ms| now_ms - arrived_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::controller::outbox::Outbox;
    use crate::wire::frame::SerializeType;
    use crate::wire::header::Header;

    fn waiting(frame_bytes: usize, arrived_ms: u64) -> Waiting {
        let outbox = Outbox::new(1, ([127, 0, 0, 1], 1).into());
        Waiting {
            request: Request::GetGroup { group: "a".into() },
            caller: Caller::new(&outbox, &Header::empty(SerializeType::Json)),
            frame_bytes,
            arrived_ms,
        }
    }

    #[test]
    fn queue_and_batch_are_limited_by_their_bytes() {
        let (mut queue, size) = (Queue::new(usize::MAX), BATCH_BYTES / 4);
        for _ in 0..QUEUED_BYTES / size {
            assert!(queue.push(waiting(size, 0)).is_ok());
        }
        assert!(queue.push(waiting(1, 0)).is_err());
        assert_eq!(queue.begin_batch().len(), 4);
        assert!(queue.push(waiting(BATCH_BYTES, 0)).is_ok());
    }

    #[test]
    fn request_waits_until_its_batch_has_ended() {
        let mut queue = Queue::new(2);
        assert!(queue.push(waiting(1, 100)).is_ok());
        let _batch = queue.begin_batch();
        assert!(queue.push(waiting(1, 700)).is_ok());
        assert_eq!(queue.longest_wait_ms(1000), 900);
        queue.end_batch();
        assert_eq!(queue.longest_wait_ms(1000), 300);
    }
}
