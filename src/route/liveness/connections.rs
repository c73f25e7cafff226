//! Numbers connections, so that the writer can tell which of a broker's connections is newer.
//!
//! Each core has its own queue of new connections. After a pause, a core may therefore accept an
//! earlier connection after another core has accepted a later one. The number of such a connection
//! says that its order is uncertain.

use std::sync::atomic::{AtomicU64, Ordering};

const UNCERTAIN: u64 = 1 << 63;
const TICKETS_PER_MS: u64 = 1024;
/// The kernel counts the age of a socket in ticks of up to this length.
const AGE_TOLERANCE_MS: u64 = 10;

/// The position of a connection among all that the cores have accepted.
#[derive(Clone, Copy, Debug)]
pub struct Ticket {
    position: u64,
    /// When any core accepted the connection before this one.
    previous_ms: u64,
}

/// The state of a socket after its [`Ticket`] was taken.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    /// When the peer connected.
    pub opened_ms: u64,
    pub is_closed_by_peer: bool,
}

impl Ticket {
    /// All cores share `last`, which starts at 0.
    pub fn take(last: &AtomicU64, now_ms: u64) -> Self {
        let after = |previous: u64| (previous + 1).max(now_ms * TICKETS_PER_MS);
        let taken = last.try_update(Ordering::SeqCst, Ordering::SeqCst, |previous| {
            Some(after(previous))
        });
        let (Ok(previous) | Err(previous)) = taken;
        Self {
            position: after(previous),
            previous_ms: previous / TICKETS_PER_MS,
        }
    }

    /// The number of the connection. A single core accepts connections in their order, and needs no
    /// `arrival`.
    pub fn number(self, core: usize, cores: usize, arrival: Option<Arrival>) -> u64 {
        let is_uncertain = arrival.is_some_and(|arrival| {
            arrival.is_closed_by_peer || self.previous_ms > arrival.opened_ms + AGE_TOLERANCE_MS
        });
        (self.position * cores as u64 + core as u64) | if is_uncertain { UNCERTAIN } else { 0 }
    }
}

pub(crate) fn core_of(conn: u64, cores: usize) -> usize {
    (order_of(conn) % cores as u64) as usize
}

/// Higher for a connection that was accepted later.
pub(in crate::route) fn order_of(conn: u64) -> u64 {
    conn & !UNCERTAIN
}

/// Whether the peer opened this connection after all those that were accepted before it.
pub(in crate::route) fn has_certain_order(conn: u64) -> bool {
    conn & UNCERTAIN == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_is_uncertain_if_the_socket_is_closed_or_was_overtaken() {
        let last = AtomicU64::new(0);
        let accept = |now_ms, opened_ms, is_closed_by_peer| {
            let arrival = Arrival {
                opened_ms,
                is_closed_by_peer,
            };
            Ticket::take(&last, now_ms).number(2, 3, Some(arrival))
        };
        let numbers = [
            accept(1000, 800, false),
            accept(1000, 900, false),
            accept(1000, 1000, true),
            accept(5000, 2000, false),
        ];
        assert_eq!(numbers.map(has_certain_order), [true, false, false, true]);
        assert_eq!(numbers.map(|conn| core_of(conn, 3)), [2; 4]);
        assert!(numbers.map(order_of).is_sorted_by(|a, b| a < b));
    }
}
