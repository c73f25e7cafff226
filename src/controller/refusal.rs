//! Remembers a broker that is refused because of its id, so that `status` can name it.

use super::clock::Clock;
use super::event::BrokerId;

/// A refused broker registers again after five seconds, and may have to find the leader first.
const RETRY_MS: u64 = 15_000;

/// A series of registrations that the leader has refused because of their id.
#[derive(Clone, Debug)]
pub(super) struct Refusal {
    pub(super) id: BrokerId,
    pub(super) address: Box<str>,
    pub(super) first_at: u64,
    last_at: u64,
}

impl Refusal {
    /// The slot keeps one broker while that one tries, so that several do not displace each other.
    pub(super) fn record(slot: &mut Option<Box<Self>>, id: BrokerId, address: &str, clock: &Clock) {
        let refusal = slot.get_or_insert_with(|| {
            Box::new(Self {
                id,
                address: address.into(),
                first_at: clock.now,
                last_at: clock.now,
            })
        });
        if (refusal.id, &*refusal.address) == (id, address) {
            refusal.last_at = clock.now;
        }
    }

    pub(super) fn is_recent(&self, clock: &Clock) -> bool {
        clock.is_within(RETRY_MS, Some(self.last_at))
    }
}
