//! Counts the memory of shared response bodies that are not completely sent.
//!
//! Thousands of connections may send the same body, which is in memory once. So each core counts it
//! once, until its last connection has sent it; two cores count it twice. Without this limit, a
//! peer that sends requests but does not read could keep any number of old bodies in memory.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use ahash::RandomState;
use bytes::Bytes;

/// Unsent bodies of all connections of a core.
pub(crate) struct UnsentBodies(RefCell<HashMap<usize, BodyUse, RandomState>>);

struct BodyUse {
    count: usize,
    bytes: usize,
}

/// Unsent bodies of one connection.
#[derive(Default)]
pub(crate) struct HeldBodies {
    keys: RefCell<Vec<usize>>,
}

impl UnsentBodies {
    pub(crate) fn new(hasher: RandomState) -> Self {
        Self(RefCell::new(HashMap::with_hasher(hasher)))
    }

    /// Updates the bodies that a connection holds. Each body is added to `total` once for this
    /// core. Returns whether the connection holds any.
    pub(crate) fn hold<'a>(
        &self,
        total: &AtomicUsize,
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
            let key = end_address(body);
            let holders = known.entry(key).or_insert_with(|| {
                total.fetch_add(body.len(), Ordering::Relaxed);
                BodyUse {
                    count: 0,
                    bytes: body.len(),
                }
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
    pub(crate) fn release(&self, total: &AtomicUsize, held: &HeldBodies) {
        self.release_keys(total, held.keys.take());
    }

    fn release_keys(&self, total: &AtomicUsize, keys: Vec<usize>) {
        let mut known = self.0.borrow_mut();
        for key in keys {
            let Some(holders) = known.get_mut(&key) else {
                continue;
            };
            holders.count -= 1;
            if holders.count == 0 {
                total.fetch_sub(holders.bytes, Ordering::Relaxed);
                known.remove(&key);
            }
        }
    }
}

/// Address of a body's end. It identifies the body, however much of the front a connection has
/// already sent.
fn end_address(body: &Bytes) -> usize {
    body.as_ptr() as usize + body.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(bytes: usize) -> Bytes {
        Bytes::from(vec![b'x'; bytes])
    }

    /// The unsent part of a response.
    fn rest(response: &Bytes, sent: usize) -> Bytes {
        response.slice(sent..)
    }

    #[test]
    fn a_body_of_many_connections_counts_once_until_the_last_has_sent_it() {
        let (core, total) = (
            UnsentBodies::new(RandomState::with_seeds(1, 2, 3, 4)),
            AtomicUsize::new(7),
        );
        let (first, second) = (HeldBodies::default(), HeldBodies::default());
        let shared = response(1000);
        core.hold(&total, &first, [rest(&shared, 10)].iter());
        core.hold(&total, &second, [rest(&shared, 400)].iter());
        assert_eq!(total.load(Ordering::Relaxed), 7 + 990);
        core.release(&total, &first);
        assert_eq!(total.load(Ordering::Relaxed), 7 + 990);
        core.release(&total, &second);
        core.release(&total, &second);
        assert_eq!(total.load(Ordering::Relaxed), 7);
    }

    #[test]
    fn bodies_that_are_added_later_count_once_each() {
        let (core, total) = (
            UnsentBodies::new(RandomState::with_seeds(1, 2, 3, 4)),
            AtomicUsize::new(0),
        );
        let held = HeldBodies::default();
        let mut bodies = vec![response(100)];
        core.hold(&total, &held, bodies.iter());
        core.hold(&total, &held, bodies.iter());
        bodies.push(response(20));
        core.hold(&total, &held, bodies.iter());
        assert_eq!(total.load(Ordering::Relaxed), 120);
        core.release(&total, &held);
        assert_eq!(total.load(Ordering::Relaxed), 0);
        core.hold(&total, &held, bodies[1..].iter());
        assert_eq!(total.load(Ordering::Relaxed), 20);
    }
}
