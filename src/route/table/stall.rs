//! Protects the brokers after the server has stood still. Its own trouble must remove no living broker.

use super::Table;
use crate::route::Now;
use crate::route::liveness::REGISTRATION_PERIOD_MS;
use crate::route::liveness::readiness::Readiness;

/// A Java broker closes its connection when a request has had no response for 3 s. A stall may look a
/// second shorter than it was.
pub(crate) const CLOSING_STALL_MS: u64 = 2000;
/// Time after a stall in which the closes arrive that it has caused.
const EXCUSED_MS: u64 = 5000;

impl Table {
    /// Moves all deadlines by `late_ms`, during which no request could arrive.
    pub(super) fn make_up_for_stall(&mut self, now: Now, late_ms: u64) {
        for entry in self.next.live.iter() {
            entry.live.add_grace(late_ms, now.mono_ms);
        }
        self.recovery.postpone_cleanups(late_ms);
        self.extend_grace_periods(late_ms);
        self.note_stall(now, late_ms);
    }

    /// After a stall that may have made brokers reconnect, a connection that closes leaves its
    /// brokers in the tables as unconfirmed. After a long one, registrations may be missing.
    pub(in crate::route) fn note_stall(&mut self, now: Now, late_ms: u64) {
        if late_ms >= CLOSING_STALL_MS {
            self.closes_excused_until_ms = now.mono_ms + EXCUSED_MS;
        }
        if late_ms >= REGISTRATION_PERIOD_MS {
            self.next.readiness = Readiness::default();
            self.next.readiness.listen_from(now.mono_ms);
            self.changed();
        }
    }
}
