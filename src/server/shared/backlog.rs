//! Detects that clients request more data than the network carries.
//!
//! A Java broker polls the broker list (106) every five seconds. If the response takes more than
//! three seconds, the broker closes the connection on which it is also registered. So when large
//! responses pile up, a poll waits briefly for them to leave, and is then refused. That is better
//! than a response that comes too late.
//!
//! One peer cannot cause that. Bytes that wait for a slow reader are not counted at all, and a peer behind
//! a slow link of its own counts for too little.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

/// Up to this many unsent bytes are no backlog: 20 Mbit/s carry them in less than half a second. No
/// connection counts for more.
const FREE_BYTES: usize = 1024 * 1024;

/// A poll that has waited this long for the end of a backlog is refused.
const POLL_WAIT_MS: u64 = 500;
/// After such a wait in vain, polls are refused at once for this long, because a waiting poll also
/// delays the heartbeats and registrations behind it.
const NO_WAIT_MS: u64 = 5000;

/// Unsent and recently sent bytes of all connections.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    unsent: AtomicUsize,
    /// Decays within about a second, so it shows how much the network carries in that time.
    sent: AtomicUsize,
    no_wait_until_ms: AtomicU64,
}

impl Backlog {
    /// A connection had `before` bytes under way, has sent `sent` bytes, and now has `after`.
    pub(crate) fn update(&self, before: usize, sent: usize, after: usize) {
        self.unsent.fetch_add(after.min(FREE_BYTES), Relaxed);
        self.unsent.fetch_sub(before.min(FREE_BYTES), Relaxed);
        // The first bytes of a response only fill the socket's buffer and say nothing about the
        // network.
        if before > 0 {
            self.sent.fetch_add(sent, Relaxed);
        }
    }

    /// Whether the unsent bytes need more than about a quarter of a second. That is far less than
    /// three seconds because a network that carries all it can serves some connections much later
    /// than others.
    pub(crate) fn is_long(&self) -> bool {
        let unsent = self.unsent.load(Relaxed);
        unsent > FREE_BYTES && unsent > self.sent.load(Relaxed) / 4
    }

    /// Whether a poll that arrived at `received_ms` should go on waiting for the backlog to end.
    pub(crate) fn delays(&self, received_ms: u64, now_ms: u64) -> bool {
        self.is_long()
            && now_ms < received_ms + POLL_WAIT_MS
            && now_ms >= self.no_wait_until_ms.load(Relaxed)
    }

    /// Call this before a poll gets its response. If it has waited in vain, [`NO_WAIT_MS`] begins.
    pub(crate) fn end_wait(&self, received_ms: u64, now_ms: u64) {
        if self.is_long() && now_ms >= received_ms + POLL_WAIT_MS {
            self.no_wait_until_ms.store(now_ms + NO_WAIT_MS, Relaxed);
        }
    }

    /// Lets the count of sent bytes decay. Call this every 250 ms.
    pub(crate) fn fade(&self) {
        self.sent
            .fetch_sub(self.sent.load(Relaxed).div_ceil(4), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESPONSE_BYTES: usize = 700_000;

    #[test]
    fn responses_that_leave_soon_are_no_backlog() {
        let backlog = Backlog::default();
        // Each millisecond begins a response, which leaves in five parts within 100 ms.
        for ms in 0..3000 {
            for part in 0..5_usize {
                if ms >= 20 * part {
                    let after = RESPONSE_BYTES / 5 * (4 - part);
                    let before = if part == 0 {
                        0
                    } else {
                        after + RESPONSE_BYTES / 5
                    };
                    backlog.update(before, RESPONSE_BYTES / 5, after);
                }
            }
            if ms % 250 == 0 {
                backlog.fade();
            }
            assert!(ms < 500 || !backlog.is_long(), "after {ms} ms");
        }
    }

    #[test]
    fn one_connection_is_no_backlog() {
        let backlog = Backlog::default();
        backlog.update(0, 0, 20 * RESPONSE_BYTES);
        assert!(!backlog.is_long());
        backlog.update(20 * RESPONSE_BYTES, 0, 0);
        assert_eq!(backlog.unsent.load(Relaxed), 0);
    }

    #[test]
    fn after_a_wait_in_vain_no_poll_waits_for_a_while() {
        let backlog = Backlog::default();
        backlog.end_wait(0, POLL_WAIT_MS);
        (0..2).for_each(|_| backlog.update(0, 0, RESPONSE_BYTES));
        assert!(backlog.delays(1000, 1499) && !backlog.delays(1000, 1500));
        backlog.end_wait(1000, 1500);
        assert!(!backlog.delays(1499, 1500));
        backlog.end_wait(6499, 6499);
        assert!(!backlog.delays(6499, 6499) && backlog.delays(6500, 6500));
    }

    #[test]
    fn more_than_the_network_carries_is_a_backlog_until_it_has_left() {
        let backlog = Backlog::default();
        for _ in 0..20 {
            backlog.update(0, 50_000, RESPONSE_BYTES);
        }
        assert!(backlog.is_long());
        for _ in 0..16 {
            backlog.update(RESPONSE_BYTES, RESPONSE_BYTES, 0);
        }
        assert!(!backlog.is_long());
    }
}
