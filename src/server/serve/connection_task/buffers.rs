//! Keeps the buffers of one connection within the budgets: its own, and under a memory limit also those
//! of its socket, for which the kernel charges the container.

use std::sync::atomic::Ordering;

use super::Task;
use crate::connection::EndReason;
use crate::rt;
use crate::server::serve::link::{Mail, Reservation};
use crate::server::serve::tuning::{
    GROWN_RECEIVE_BYTES, LINGER_MS, RECEIVE_BYTES, RECORD_BYTES, SPARE_BYTES, UNCOUNTED_BYTES,
};
use crate::server::shared::buffers::Pressure;
use crate::session::SHORT_RESPONSE_BYTES;
use crate::settings::limits::Limits;
use crate::transport::Transport;

#[derive(Default)]
pub(super) struct Memory {
    /// An upper bound of the sent bytes that the kernel still buffers. Counted only under a memory limit.
    unacknowledged_bytes: usize,
    /// By how much the receive buffer has grown.
    grown_bytes: usize,
    /// Memory of large frames that was granted for TLS records, before their content is known.
    record_bytes: usize,
    /// Memory reserved for the responses and commands of the current turn.
    pub(super) reservations: Vec<Reservation>,
}

impl Task {
    /// The limits of the current turn.
    pub(super) fn limits(&self) -> &Limits {
        self.core.shared.buffers.limits(self.pressure)
    }

    /// The longest response that may be made without a turn. `None` allows any.
    pub(super) fn room_bytes(&self) -> Option<usize> {
        let shared = &self.core.shared;
        let is_limited = shared.memory.is_some() || self.pressure != Pressure::None;
        is_limited.then(|| shared.buffers.room_bytes(shared.cores.len()))
    }

    /// How much may be received into the core's buffer.
    pub(super) fn receivable_bytes(&self) -> usize {
        let of_record = self
            .memory
            .record_bytes
            .saturating_sub(self.incomplete_record_bytes());
        let granted = self.connection.expected_bytes().max(of_record);
        granted
            .max(self.limits().large_frame_bytes)
            .min(RECEIVE_BYTES)
    }

    /// Buffered bytes of an incomplete TLS record. They are not counted here during a large frame.
    fn incomplete_record_bytes(&self) -> usize {
        match &self.transport {
            Transport::Tls(tls) if !self.connection.is_receiving_frame() => tls.incomplete_bytes(),
            _ => 0,
        }
    }

    /// The memory that must be granted before more of a TLS record is received.
    pub(super) fn wanted_record_bytes(&self) -> Option<usize> {
        let allowed = self.memory.record_bytes + self.limits().large_frame_bytes;
        (self.incomplete_record_bytes() >= allowed).then_some(RECORD_BYTES)
    }

    /// Returns whether the memory was granted at once. Otherwise [`Mail::Granted`] brings it.
    pub(super) fn ask_frame_memory(&mut self, bytes: usize) -> bool {
        let largest = self.limits().frame.frame_bytes;
        let missing = self.connection.missing_bytes().unwrap_or(largest);
        if self.connection.is_receiving_frame() && missing > GROWN_RECEIVE_BYTES / 2 {
            self.grow_receive_buffer();
        }
        // Until the frame gets its memory, the memory of its TLS record covers its first bytes.
        let missing = missing.min(largest.saturating_sub(self.memory.record_bytes));
        let granted = self.core.ask_frame_memory(self.link.id, bytes, missing);
        if granted > 0 {
            self.grant(granted);
        }
        granted > 0
    }

    pub(super) fn grant(&mut self, bytes: usize) {
        self.connection.grant(bytes);
        let Some(frame) = self.connection.large_frame() else {
            self.memory.record_bytes += bytes;
            return;
        };
        self.memory.record_bytes = 0;
        let total_bytes = frame.total_bytes();
        // Growing a buffer copies it, and a memory limit has no room for both copies.
        if self.core.shared.memory.is_some()
            || self.core.may_reserve_whole_frame(self.link.id, total_bytes)
        {
            frame.reserve_all();
        }
        rt::map_pages(frame.untouched_room());
    }

    /// Enlarges the socket's receive buffer, which saves a large request many round trips. Shrinking it
    /// would drop packets, so it grows only while the number of connections could still double.
    fn grow_receive_buffer(&mut self) {
        let shared = &self.core.shared;
        let Some(plan) = shared.memory.filter(|_| self.memory.grown_bytes == 0) else {
            return;
        };
        let open = shared.connections.load(Ordering::Relaxed);
        let free = shared.connections_in_memory().saturating_sub(open);
        let has_room = free > open && shared.budgets.grown_socket_bytes() < plan.limit_bytes / 16;
        if plan.receive_bytes < GROWN_RECEIVE_BYTES && has_room {
            self.memory.grown_bytes = GROWN_RECEIVE_BYTES - plan.receive_bytes;
            shared.budgets.update_socket(0, self.memory.grown_bytes);
            self.stream.grow_receive_buffer(GROWN_RECEIVE_BYTES);
        }
    }

    /// Evicts an idle connection if the memory for TLS is missing. Returns false if it is still missing.
    pub(super) fn make_room_for_tls(&self) -> bool {
        let shared = &self.core.shared;
        shared.connections.load(Ordering::Relaxed) <= shared.connections_in_memory()
            || self.core.evict_for(self.peer())
    }

    /// Whether a batch may be sent through the ring. The budget misses the rest of a short send until
    /// the next turn.
    pub(super) fn may_assume_sent(&self, batch_bytes: usize) -> bool {
        match self.core.shared.memory {
            Some(_) => self.memory.unacknowledged_bytes + batch_bytes <= UNCOUNTED_BYTES,
            None => batch_bytes <= SPARE_BYTES,
        }
    }

    pub(super) fn count_sent(&mut self, bytes: usize) {
        if self.core.shared.memory.is_some() {
            self.memory.unacknowledged_bytes += bytes;
            if self.has_unacknowledged() {
                self.memory.unacknowledged_bytes = self.stream.unacknowledged_bytes();
            }
        }
    }

    pub(super) fn has_unacknowledged(&self) -> bool {
        self.memory.unacknowledged_bytes > UNCOUNTED_BYTES
    }

    /// Whether further requests must wait until the peer has taken the responses in the socket.
    pub(super) fn must_await_acknowledgement(&self) -> bool {
        self.pressure == Pressure::OnResponses && self.has_unacknowledged()
    }

    /// Whether a finished connection stays, so that the bytes in its socket are still counted.
    pub(super) fn lingers(&self) -> bool {
        let is_recent = |since_ms: u64| self.now.mono_ms < since_ms + LINGER_MS;
        self.has_unacknowledged() && self.link.hoarding_since_ms.get().is_none_or(is_recent)
    }

    /// Counts the memory that the connection keeps until its next turn.
    pub(super) fn count_memory(&mut self, has_responded: bool) {
        let (core, link, connection) = (&self.core, &self.link, &self.connection);
        let (has_frame, has_job) = (connection.is_receiving_frame(), connection.has_job());
        let has_record = self.incomplete_record_bytes() > 0 && connection.is_reading(self.limits());
        if !(has_frame || has_job || has_record) {
            self.memory.record_bytes = 0;
        }
        let granted = connection.granted_bytes() + self.memory.record_bytes;
        let awaits_record =
            has_record && (self.memory.record_bytes > 0 || self.wanted_record_bytes().is_some());
        core.keep_frame_memory(link.id, granted, has_frame || awaits_record);

        let buffers = &core.shared.buffers;
        let has_bodies = core
            .bodies
            .hold(buffers, &link.bodies, connection.shared_bodies());
        let own =
            connection.kept_bytes() + self.transport.kept_bytes() + self.stream.buffered_bytes();
        let counted = |bytes: usize| if bytes > UNCOUNTED_BYTES { bytes } else { 0 };
        let bytes = counted(own) + counted(self.memory.unacknowledged_bytes);
        let before = link.buffered_bytes.replace(bytes);
        if bytes != before {
            buffers.update(before, bytes);
        }
        let was_unreserved = std::mem::take(&mut self.memory.reservations).is_empty();

        let is_hoarding = (bytes > 0 || has_bodies) && self.waits_for_peer();
        let since_ms = link.hoarding_since_ms.get().unwrap_or(self.now.mono_ms);
        link.hoarding_since_ms.set(is_hoarding.then_some(since_ms));
        // Responses that are rarely long are made without a reservation, so they can exceed the budget.
        let has_grown =
            has_responded && was_unreserved && bytes > before + 2 * SHORT_RESPONSE_BYTES;
        if is_hoarding && has_grown && buffers.is_exceeded() {
            // The memory must be free before the next connections run.
            rt::move_to(rt::Queue::Urgent);
            link.send(Mail::Close(EndReason::Memory));
        }
    }

    fn waits_for_peer(&self) -> bool {
        let waits_for_server = matches!(self.transport, Transport::TlsBusy { .. })
            || self.wanted_record_bytes().is_some();
        self.has_unacknowledged()
            || !waits_for_server && self.connection.waits_for_peer(self.limits())
    }

    pub(super) fn release_memory(&self) {
        if self.has_unacknowledged() {
            self.stream.discard_on_close();
        }
        self.core.release_buffered_bytes(&self.link);
        self.core.keep_frame_memory(self.link.id, 0, false);
        self.core
            .shared
            .budgets
            .update_socket(self.memory.grown_bytes, 0);
    }
}
