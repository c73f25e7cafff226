//! Keeps the brokers of a connection in the routes when the server is late on that connection.

use super::Task;
use crate::connection::EndReason;
use crate::route::command::{Command, Envelope};
use crate::route::table::stall::{CLOSING_STALL_MS, EXCUSED_MS};
use crate::server::serve::tuning::LATE_CHANGE_MS;
use crate::server::shared::overload::Resource;

#[derive(Default)]
pub(super) struct Lateness {
    /// Since when a read of the peer may have been waiting.
    delayed_since_ms: Option<u64>,
    /// When a request had last waited so long that a broker may give up the connection.
    late_ms: u64,
}

impl Task {
    /// Call this at the start of a turn, before the waiting requests get their responses.
    pub(super) fn note_lateness(&mut self) {
        let now_ms = self.now.mono_ms;
        let is_late_read = |since_ms: u64| now_ms >= since_ms + CLOSING_STALL_MS;
        let is_late_change = |since_us: &u64| now_ms >= since_us / 1000 + LATE_CHANGE_MS;
        // On a full link, the end of a response can spend seconds in the kernel and on its way.
        let is_on_full_link = self.connection.is_behind()
            && self
                .core
                .shared
                .overload
                .is_short_of(Resource::Network, now_ms);
        if is_on_full_link
            || self.lateness.delayed_since_ms.is_some_and(is_late_read)
            || self.waiting_since_us.front().is_some_and(is_late_change)
        {
            self.lateness.late_ms = now_ms;
        }
    }

    /// Call this at the end of a turn. Returns whether the server has stopped reading the connection.
    pub(super) fn note_delays(&mut self) -> bool {
        let (connection, now_ms) = (&self.connection, self.now.mono_ms);
        let is_paused = !connection.is_reading(self.limits())
            || self.must_await_acknowledgement()
            || self.wanted_record_bytes().is_some();
        let since_ms = self.lateness.delayed_since_ms.unwrap_or(now_ms);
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
            EndReason::Closed | EndReason::Broken => self.now.mono_ms < late_ms + EXCUSED_MS,
            _ => false,
        }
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
