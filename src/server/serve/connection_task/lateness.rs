//! Keeps the brokers of a connection in the routes when the server is late on that connection.

use super::Task;
use crate::connection::EndReason;
use crate::route::command::{Command, Envelope};
use crate::route::table::stall::{CLOSING_STALL_MS, EXCUSED_MS};
use crate::server::serve::tuning::LATE_CHANGE_MS;
use crate::server::shared::overload::Resource;

/// Up to this many undelivered bytes may be a TLS close_notify instead of a response.
const CLOSE_NOTIFY_BYTES: usize = 32;

#[derive(Default)]
pub(super) struct Lateness {
    /// Since when a read of the peer may have been waiting.
    delayed_since_ms: Option<u64>,
    /// The last time at which a request was so late that a broker may close the connection.
    late_ms: u64,
    /// Since when the peer may have been waiting for the last response that the kernel has taken.
    last_request_ms: u64,
}

impl Task {
    /// Call this at the start of a turn, before the waiting requests get their responses.
    pub(super) fn note_lateness(&mut self) {
        let now_ms = self.now.mono_ms;
        let is_late_read = |since_ms: u64| now_ms >= since_ms + CLOSING_STALL_MS;
        let is_late_change = |since_us: &u64| now_ms >= since_us / 1000 + LATE_CHANGE_MS;
        if self.lateness.delayed_since_ms.is_some_and(is_late_read)
            || self.waiting_since_us.front().is_some_and(is_late_change)
        {
            self.lateness.late_ms = now_ms;
        }
    }

    /// Call this at the end of a turn. Returns whether the server has stopped reading the connection.
    pub(super) fn note_delays(&mut self, has_responded: bool) -> bool {
        let (connection, now_ms) = (&self.connection, self.now.mono_ms);
        let is_paused = !connection.is_reading(self.limits())
            || self.must_await_acknowledgement()
            || self.wanted_record_bytes().is_some();
        let since_ms = self.lateness.delayed_since_ms.unwrap_or(now_ms);
        if has_responded {
            self.lateness.last_request_ms = since_ms;
        }
        self.lateness.delayed_since_ms =
            (is_paused || connection.delays_reads()).then_some(since_ms);
        if is_paused && (connection.unhandled_bytes() > 0 || self.stream.has_input()) {
            connection.note_unread(now_ms);
        }
        is_paused
    }

    /// Whether the server may have caused the end of the connection, while its brokers live.
    pub(super) fn is_close_excused(&self, reason: EndReason) -> bool {
        let late_ms = self.lateness.late_ms.max(self.core.late_ms.get());
        match reason {
            EndReason::Memory | EndReason::StalledFrame => true,
            EndReason::Closed | EndReason::Broken => {
                self.now.mono_ms < late_ms + EXCUSED_MS || self.is_late_in_network()
            }
            _ => false,
        }
    }

    /// Whether a response has left the server, but has not reached the peer in time. On a full link, an
    /// earlier one may be stuck ahead of the last.
    fn is_late_in_network(&self) -> bool {
        let (overload, now_ms) = (&self.core.shared.overload, self.now.mono_ms);
        let may_be_late = now_ms >= self.lateness.last_request_ms + CLOSING_STALL_MS
            || overload.is_short_of(Resource::Network, now_ms);
        may_be_late && self.stream.unacknowledged_bytes() > CLOSE_NOTIFY_BYTES
    }

    /// Responds with code 2 to a change. A registration still counts as a heartbeat.
    pub(super) fn refuse_command(&mut self, envelope: &Envelope) {
        self.core.shared.counters.refused.add("change");
        self.call(|connection, env| {
            if let Command::Register(registration) = &envelope.command
                && let broker = &registration.identity
                && let Some(entry) = env.snapshot.live(&broker.cluster, &broker.broker_addr)
            {
                entry.live.touch(env.now.mono_ms);
            }
            connection.command_refused(envelope.origin, env);
        });
    }
}
