//! Detects that clients request more data than the network carries.
//!
//! A Java broker polls the broker list (106) every five seconds. If the response takes more than
//! three seconds, the broker closes the connection on which it is also registered. So when large
//! responses pile up, a poll waits briefly for them to leave, and is then refused. That is better
//! than a response that comes too late.
//!
//! One peer cannot cause that. Bytes that wait for a slow reader are not counted at all, and a peer behind
//! a slow link of its own counts for too little.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Up to this many unsent bytes are no backlog: 20 Mbit/s carry them in less than half a second. No
/// connection counts for more.
const FREE_BYTES: usize = 1024 * 1024;

/// Unsent and recently sent bytes of all connections.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    unsent: AtomicUsize,
    /// Decays within about a second, so it shows how much the network carries in that time.
    sent: AtomicUsize,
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

    /// Lets the count of sent bytes decay. Call this every `period_ms`, several times a second.
    pub(crate) fn fade(&self, period_ms: u64) {
        self.sent.fetch_sub(
            self.sent.load(Relaxed).div_ceil(1000 / period_ms as usize),
            Relaxed,
        );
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
                backlog.fade(250);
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
