//! The budget for the bytes that connections buffer (`kept_total_bytes`). The fuller it is, the less a
//! connection may add, so that the end of the budget remains for heartbeats and short reads.
//!
//! | in use | from there on |
//! |---|---|
//! | 1/5 | A request of more than 1 KiB is read only as far as it has memory, like any large frame. |
//! | 1/2 | Long responses that are made for one request wait. |
//! | 5/8 | Broker lists and other shared responses wait. |
//! | 3/4 | Only short responses are made, one at a time for each connection. |

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use crossbeam::utils::CachePadded;

use crate::session::SHORT_RESPONSE_BYTES;
use crate::settings::limits::Limits;

/// The most that a slow reader keeps of a shared body, in its socket and as TLS records.
const SHARED_RESPONSE_BYTES: usize = 128 * 1024;
/// Under pressure, this much is read at a time. Heartbeats and route reads are shorter.
const SHORT_REQUEST_BYTES: usize = 1024;
/// Slots for the shared bodies that cores hold. A body that finds its slot taken counts on each core.
const BODY_SLOTS: usize = 1024;
/// The low bits of a slot count the cores. The others are from the hash of the body.
const HOLDERS: u64 = 0xFFFF;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pressure {
    None,
    OnRequests,
    OnResponses,
}

#[derive(Debug)]
pub(crate) struct Buffers {
    used: CachePadded<AtomicUsize>,
    total: usize,
    /// By [`Pressure`].
    limits: [Limits; 3],
    /// When a response last found no room.
    wanted_ms: AtomicU64,
    bodies: Box<[AtomicU64]>,
}

/// One core's hold on a shared body.
#[derive(Debug)]
pub(crate) struct BodyHold {
    slot: Option<usize>,
    bytes: usize,
}

impl Buffers {
    pub(crate) fn new(limits: &Limits) -> Self {
        let on_requests = Limits {
            large_frame_bytes: SHORT_REQUEST_BYTES,
            ..*limits
        };
        let on_responses = Limits {
            turn_bytes: 1,
            unsent_bytes: 0,
            ..on_requests
        };
        Self {
            used: CachePadded::default(),
            total: limits.kept_total_bytes,
            limits: [limits.clone(), on_requests, on_responses],
            wanted_ms: AtomicU64::new(0),
            bodies: (0..BODY_SLOTS).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Whether more is in use than responses with a turn can explain. A list that the tables have ready
    /// begins to count only when it is sent, and may add half of the budget to five eighths.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.used() > self.total / 4 * 5
    }

    pub(crate) fn pressure(&self) -> Pressure {
        match self.used() {
            used if used <= self.total / 5 => Pressure::None,
            used if used <= self.total / 4 * 3 => Pressure::OnRequests,
            _ => Pressure::OnResponses,
        }
    }

    pub(crate) fn limits(&self, pressure: Pressure) -> &Limits {
        &self.limits[pressure as usize]
    }

    /// The longest response that each of so many cores may make now without a reservation.
    pub(crate) fn room_bytes(&self, cores: usize) -> usize {
        let below = |mark: usize| mark.saturating_sub(self.used()) / cores;
        let of_medium = below(self.total / 4 * 3).min(SHARED_RESPONSE_BYTES);
        below(self.total / 2)
            .max(of_medium)
            .max(SHORT_RESPONSE_BYTES)
    }

    /// Reserves memory for a response that needs `own_bytes` beside its shared parts. Returns the number
    /// to pass to [`Self::update`] afterwards.
    pub(crate) fn try_reserve(&self, own_bytes: usize, now_ms: u64) -> Option<usize> {
        let bytes = own_bytes.max(SHARED_RESPONSE_BYTES);
        let eighths = if bytes > SHARED_RESPONSE_BYTES { 4 } else { 5 };
        // A response that is too long for the budget must get its turn too.
        let highest = self.total / 8 * eighths - bytes.min(self.total / 4);
        let add = |used: usize| (used <= highest).then(|| used + self.counted(bytes));
        if self.used.fetch_update(Relaxed, Relaxed, add).is_ok() {
            return Some(bytes);
        }
        self.wanted_ms.store(now_ms, Relaxed);
        None
    }

    /// One holder has `after` bytes in place of `before`.
    pub(crate) fn update(&self, before: usize, after: usize) {
        let change = self.counted(after).wrapping_sub(self.counted(before));
        self.used.fetch_add(change, Relaxed);
    }

    /// A single response counts for at most half of the budget, so it stops only other long ones. The
    /// memory of the tables includes room for one such response.
    fn counted(&self, bytes: usize) -> usize {
        bytes.min(self.total / 2)
    }

    /// Whether other peers suffer from the bytes in use, or have done so after `since_ms`.
    pub(crate) fn is_contended(&self, since_ms: u64) -> bool {
        self.pressure() == Pressure::OnResponses
            || self.wanted_ms.load(Relaxed) >= since_ms && self.used() > self.total / 4
    }

    /// Counts a shared body, unless another core has counted it.
    pub(crate) fn hold_body(&self, hash: u64, bytes: usize) -> BodyHold {
        let (slot, name) = (hash as usize % BODY_SLOTS, hash & !HOLDERS);
        let join = |old: u64| match old & HOLDERS {
            0 => Some(name + 1),
            _ => (old & !HOLDERS == name).then_some(old + 1),
        };
        let old = self.bodies[slot].fetch_update(Relaxed, Relaxed, join).ok();
        if old.is_none_or(|old| old & HOLDERS == 0) {
            self.update(0, bytes);
        }
        let slot = old.map(|_| slot);
        BodyHold { slot, bytes }
    }

    pub(crate) fn release_body(&self, hold: &BodyHold) {
        let is_last = |slot: usize| self.bodies[slot].fetch_sub(1, Relaxed) & HOLDERS == 1;
        if hold.slot.is_none_or(is_last) {
            self.update(hold.bytes, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn buffers() -> Buffers {
        Buffers::new(&Limits {
            kept_total_bytes: 8 * MIB,
            ..Limits::default()
        })
    }

    #[test]
    fn wide_routes_leave_room_for_lists_and_those_for_reads() {
        let buffers = buffers();
        let admitted = |bytes| std::iter::from_fn(|| buffers.try_reserve(bytes, 7)).count();
        assert_eq!((admitted(MIB), admitted(0)), (4, 8));
        assert_eq!(buffers.room_bytes(7), SHARED_RESPONSE_BYTES);
        assert!(buffers.is_contended(7) && !buffers.is_contended(8));
        buffers.update(0, 2 * MIB);
        assert_eq!(buffers.room_bytes(7), SHORT_RESPONSE_BYTES);
    }

    #[test]
    fn a_response_beyond_the_budget_goes_alone() {
        let buffers = buffers();
        assert_eq!(buffers.try_reserve(100 * MIB, 0), Some(100 * MIB));
        assert_eq!(buffers.try_reserve(100 * MIB, 0), None);
        assert_eq!(buffers.pressure(), Pressure::OnRequests);
        buffers.update(100 * MIB, 0);
        assert_eq!(buffers.used(), 0);
    }

    #[test]
    fn bodies_that_want_the_same_slot_are_both_counted() {
        let buffers = buffers();
        let holds =
            [(1, 100), (1, 100), (2, 30)].map(|(name, bytes)| buffers.hold_body(name << 32, bytes));
        assert_eq!(buffers.used(), 130);
        holds.iter().for_each(|hold| buffers.release_body(hold));
        assert_eq!(buffers.used(), 0);
    }
}
