//! Tracks which resources are overloaded: CPU, memory, network or connections.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::tuning::MAX_ACCEPT_GRACE_MS;

/// A shortage is reported for this long after it was last seen, so that a metrics scrape cannot miss it.
const REPORTED_MS: u64 = 30_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource {
    Cpu,
    Memory,
    Network,
    Connections,
}

impl Resource {
    /// All resources, in declaration order.
    pub(crate) const ALL: [Self; 4] = [Self::Cpu, Self::Memory, Self::Network, Self::Connections];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::Network => "network",
            Self::Connections => "connections",
        }
    }
}

/// Time of the last shortage of each resource. The initial 0 means "long ago", because the monotonic clock
/// starts far above 0.
#[derive(Debug, Default)]
pub(crate) struct Overload {
    short_ms: [AtomicU64; Resource::ALL.len()],
    behind_ms: AtomicU64,
    accept_grace_until_ms: AtomicU64,
    permits_paused_until_ms: AtomicU64,
}

impl Overload {
    /// Records that work was refused for lack of `resource`.
    pub(crate) fn note_shed(&self, resource: Resource, now_ms: u64) {
        self.short_ms[resource as usize].fetch_max(now_ms, Relaxed);
    }

    /// Records that a shortage of `resource` is delaying heartbeats or registrations. The server then
    /// postpones broker expiry, because a broker that seems silent may be alive.
    pub(crate) fn note_behind(&self, resource: Resource, now_ms: u64) {
        self.note_shed(resource, now_ms);
        self.behind_ms.fetch_max(now_ms, Relaxed);
    }

    /// Records that an accept queue has had a backlog since `since_ms`, and starts a grace period of the same
    /// length. A full queue drops packets. TCP retransmits them with exponential backoff, so a peer's next
    /// attempt can take as long again.
    pub(crate) fn note_accept_backlog(&self, since_ms: u64, now_ms: u64) {
        self.note_behind(Resource::Cpu, now_ms);
        let until_ms = now_ms + (now_ms - since_ms).min(MAX_ACCEPT_GRACE_MS);
        self.accept_grace_until_ms.fetch_max(until_ms, Relaxed);
    }

    /// Returns the end of the grace period after an accept backlog, or `None` outside of one.
    pub(crate) fn accept_grace_until_ms(&self, now_ms: u64) -> Option<u64> {
        Some(self.accept_grace_until_ms.load(Relaxed)).filter(|until_ms| now_ms < *until_ms)
    }

    /// Makes requests for broker lists and topic lists wait until `until_ms`, on all cores.
    pub(super) fn pause_permits(&self, until_ms: u64) {
        self.permits_paused_until_ms.fetch_max(until_ms, Relaxed);
    }

    /// Returns how much longer broker list and topic list requests are paused, or 0 if they are not.
    pub(super) fn permits_paused_ms(&self, now_ms: u64) -> u64 {
        self.permits_paused_until_ms
            .load(Relaxed)
            .saturating_sub(now_ms)
    }

    pub(crate) fn last_behind_ms(&self) -> u64 {
        self.behind_ms.load(Relaxed)
    }

    pub(crate) fn is_short_of(&self, resource: Resource, now_ms: u64) -> bool {
        now_ms < self.last_short_ms(resource) + REPORTED_MS
    }

    pub(super) fn last_short_ms(&self, resource: Resource) -> u64 {
        self.short_ms[resource as usize].load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grace_period_lasts_as_long_as_the_accept_backlog_up_to_a_limit() {
        for (backlog_ms, grace_ms) in [(1500, 1500), (600_000, 30_000)] {
            let (overload, end_ms) = (Overload::default(), 1_000_000);
            assert_eq!(overload.accept_grace_until_ms(end_ms), None);
            overload.note_accept_backlog(end_ms - backlog_ms, end_ms);
            let until_ms = end_ms + grace_ms;
            assert_eq!(overload.accept_grace_until_ms(end_ms), Some(until_ms));
            assert_eq!(overload.accept_grace_until_ms(until_ms), None);
        }
    }

    #[test]
    fn a_shortage_is_reported_for_its_resource_and_ends() {
        let (overload, start_ms) = (Overload::default(), 1_000_000);
        overload.note_shed(Resource::Memory, start_ms);
        let short =
            |ms| Resource::ALL.map(|resource| overload.is_short_of(resource, start_ms + ms));
        assert_eq!(short(REPORTED_MS - 1), [false, true, false, false]);
        assert_eq!(short(REPORTED_MS), [false; 4]);
        assert_eq!(overload.last_behind_ms(), 0);
    }
}
