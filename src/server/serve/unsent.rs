//! Counts the memory of shared response bodies that are not completely sent.
//!
//! Thousands of connections may send the same body, which is in memory once. So it counts once, until
//! the last connection of all cores has sent it. Without this limit, a peer that sends requests but
//! does not read could keep any number of old bodies in memory.

use std::cell::RefCell;
use std::collections::HashMap;

use ahash::RandomState;
use bytes::Bytes;

use crate::server::shared::buffers::{BodyHold, Buffers};

/// Unsent bodies of all connections of a core.
pub(crate) struct UnsentBodies(RefCell<HashMap<u64, BodyUse, RandomState>>);

struct BodyUse {
    count: usize,
    hold: BodyHold,
}

/// Unsent bodies of one connection.
#[derive(Default)]
pub(crate) struct HeldBodies {
    keys: RefCell<Vec<u64>>,
}

impl UnsentBodies {
    pub(crate) fn new(hasher: RandomState) -> Self {
        Self(RefCell::new(HashMap::with_hasher(hasher)))
    }

    /// Updates the bodies that a connection holds. Returns whether the connection holds any.
    pub(crate) fn hold<'a>(
        &self,
        total: &Buffers,
        held: &HeldBodies,
        bodies: impl Iterator<Item = &'a Bytes>,
    ) -> bool {
        let mut bodies = bodies.peekable();
        let before = held.keys.take();
        if bodies.peek().is_none() && before.is_empty() {
            return false;
        }
        let mut known = self.0.borrow_mut();
        let mut keys = Vec::new();
        for body in bodies {
            let key = known.hasher().hash_one((body.as_ptr().addr(), body.len()));
            let holders = known.entry(key).or_insert_with(|| BodyUse {
                count: 0,
                hold: total.hold_body(key, body.len()),
            });
            holders.count += 1;
            keys.push(key);
        }
        drop(known);
        self.release_keys(total, before);
        let has_any = !keys.is_empty();
        held.keys.replace(keys);
        has_any
    }

    /// Stops counting all bodies of a connection.
    pub(crate) fn release(&self, total: &Buffers, held: &HeldBodies) {
        self.release_keys(total, held.keys.take());
    }

    fn release_keys(&self, total: &Buffers, keys: Vec<u64>) {
        let mut known = self.0.borrow_mut();
        for key in keys {
            let Some(holders) = known.get_mut(&key) else {
                continue;
            };
            holders.count -= 1;
            if holders.count == 0 {
                total.release_body(&holders.hold);
                known.remove(&key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::limits::Limits;

    fn response(bytes: usize) -> Bytes {
        Bytes::from(vec![b'x'; bytes])
    }

    fn core() -> UnsentBodies {
        UnsentBodies::new(RandomState::with_seeds(1, 2, 3, 4))
    }

    #[test]
    fn a_body_of_many_connections_and_cores_counts_once_until_the_last_has_sent_it() {
        let (cores, total) = ([core(), core()], Buffers::new(&Limits::default()));
        let connections = [0, 0, 1].map(|core| (&cores[core], HeldBodies::default()));
        let shared = [response(1000)];
        for (core, held) in &connections {
            core.hold(&total, held, shared.iter());
        }
        for (core, held) in &connections {
            assert_eq!(total.used(), 1000);
            core.release(&total, held);
            core.release(&total, held);
        }
        assert_eq!(total.used(), 0);
    }

    #[test]
    fn bodies_that_are_added_later_count_once_each() {
        let (core, total) = (core(), Buffers::new(&Limits::default()));
        let held = HeldBodies::default();
        let mut bodies = vec![response(100)];
        core.hold(&total, &held, bodies.iter());
        core.hold(&total, &held, bodies.iter());
        bodies.push(response(20));
        core.hold(&total, &held, bodies.iter());
        assert_eq!(total.used(), 120);
        core.release(&total, &held);
        assert_eq!(total.used(), 0);
        core.hold(&total, &held, bodies[1..].iter());
        assert_eq!(total.used(), 20);
    }
}
