//! Memory accounting for shared response bodies that are still being sent.
//!
//! Thousands of connections may share one copy of a body. The body is counted once, until the last connection
//! on any core has sent it. Without this accounting, a peer that never reads its responses could pin any
//! number of old bodies in memory.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use ahash::RandomState;
use bytes::Bytes;
use smallvec::SmallVec;

use super::Load;

/// Identifies a shared response body by its memory address and length.
type BodyId = (usize, usize);

/// A lock-free hash table of reference counts: the number of cores that are sending each shared response
/// body. On a hash collision, every core counts the new body's memory separately. This overestimate is safe.
#[derive(Debug)]
pub(super) struct BodySlots(Box<[AtomicU64]>);

impl Default for BodySlots {
    fn default() -> Self {
        Self((0..1024).map(|_| AtomicU64::new(0)).collect())
    }
}

impl BodySlots {
    /// Mask for the low bits of a slot, which count the cores that hold the body. The high bits come from the
    /// body's hash.
    const HOLDERS: u64 = 0xFFFF;

    /// Increments the reference count of the body with `hash`. Returns `(slot, must_count_memory)`. The slot
    /// is `None` on a hash collision.
    fn join(&self, hash: u64) -> (Option<usize>, bool) {
        let (slot, name) = (hash as usize % self.0.len(), hash & !Self::HOLDERS);
        let join = |old: u64| match old & Self::HOLDERS {
            0 => Some(name + 1),
            _ => (old & !Self::HOLDERS == name).then_some(old + 1),
        };
        match self.0[slot].try_update(Relaxed, Relaxed, join) {
            Ok(old) => (Some(slot), old & Self::HOLDERS == 0),
            Err(_) => (None, true),
        }
    }

    /// Decrements the reference count in `slot`. Returns whether it reached zero.
    fn leave(&self, slot: usize) -> bool {
        self.0[slot].fetch_sub(1, Relaxed) & Self::HOLDERS == 1
    }
}

/// The shared response bodies that a core's connections have yet to send.
#[derive(Debug)]
pub(super) struct UnsentBodies(RefCell<HashMap<BodyId, Holders, RandomState>>);

#[derive(Debug)]
struct Holders {
    count: usize,
    slot: Option<usize>,
}

/// The shared response bodies that one connection has yet to send.
#[derive(Debug, Default)]
pub(super) struct HeldBodies(RefCell<SmallVec<BodyId, 1>>);

impl UnsentBodies {
    /// Creates an empty set. All cores must pass the same `hasher`, so that they agree on each body's hash.
    pub(super) fn new(hasher: RandomState) -> Self {
        Self(RefCell::new(HashMap::with_hasher(hasher)))
    }

    /// Records in `held` that a connection has yet to send `bodies`. Updates the memory usage in `load`.
    /// Returns `false` if `bodies` is empty.
    #[inline]
    pub(super) fn hold<'a>(
        &self,
        load: &Load,
        held: &HeldBodies,
        bodies: impl Iterator<Item = &'a Bytes>,
    ) -> bool {
        let ids = bodies.map(|body| (body.as_ptr().addr(), body.len()));
        let (after, mut before) = (ids.collect(), held.0.borrow_mut());
        if after != *before {
            self.count(load, &before, &after);
            *before = after;
        }
        !before.is_empty()
    }

    fn count(&self, load: &Load, before: &[BodyId], after: &SmallVec<BodyId, 1>) {
        let mut known = self.0.borrow_mut();
        for id in after {
            let hash = known.hasher().hash_one(id);
            let holders = known.entry(*id).or_insert_with(|| {
                let (slot, is_first) = load.bodies.join(hash);
                if is_first {
                    load.update_buffered(0, id.1);
                }
                Holders { count: 0, slot }
            });
            holders.count += 1;
        }
        for id in before {
            let holders = known.get_mut(id).expect("a held body is known");
            holders.count -= 1;
            if holders.count == 0 {
                if holders.slot.is_none_or(|slot| load.bodies.leave(slot)) {
                    load.update_buffered(id.1, 0);
                }
                known.remove(id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::limits::Limits;

    fn core() -> UnsentBodies {
        UnsentBodies::new(RandomState::with_seeds(1, 2, 3, 4))
    }

    #[test]
    fn a_body_of_many_connections_and_cores_counts_once_until_the_last_has_sent_it() {
        let (cores, load) = ([core(), core()], Load::new(&Limits::default(), 2, 3));
        let connections = [0, 0, 1].map(|core| (&cores[core], HeldBodies::default()));
        let shared = [Bytes::from(vec![0; 1000])];
        for (core, held) in &connections {
            core.hold(&load, held, shared.iter());
        }
        for (core, held) in &connections {
            assert_eq!(load.buffered_bytes(), 1000);
            core.hold(&load, held, [].iter());
            core.hold(&load, held, [].iter());
        }
        assert_eq!(load.buffered_bytes(), 0);
    }

    #[test]
    fn bodies_that_are_added_later_count_once_each() {
        let (core, load) = (core(), Load::new(&Limits::default(), 1, 1));
        let held = HeldBodies::default();
        let bodies = [100, 20].map(|bytes| Bytes::from(vec![0; bytes]));
        let counts = [0..1, 0..1, 0..2, 1..2, 0..0].map(|range| {
            core.hold(&load, &held, bodies[range].iter());
            load.buffered_bytes()
        });
        assert_eq!(counts, [100, 100, 120, 20, 0]);
    }

    #[test]
    fn bodies_that_want_the_same_slot_are_both_counted() {
        let slots = BodySlots::default();
        let joined = [1, 1, 2].map(|name| slots.join(name << 32));
        assert_eq!(joined, [(Some(0), true), (Some(0), false), (None, true)]);
        assert_eq!([slots.leave(0), slots.leave(0)], [false, true]);
    }
}
