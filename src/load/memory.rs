//! Knows how much memory is in use, and how much more each kind of work may take.
//!
//! The use is what the server has counted, plus the rest that the last [`Sample`] has shown. Each [`Need`] may
//! fill the memory up to its own mark. All marks lie above half of the limit, so below that the limit changes
//! nothing. The buffers of connections also have a budget of their own (`kept_total_bytes`), with or without
//! a limit.

use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicU64, AtomicUsize, Ordering::Relaxed};

use super::tuning::{SOCKET_BYTES, TURN_PATIENCE_MS, UNCOUNTED_BYTES};
use super::{Load, Meter};
use crate::session::SHORT_RESPONSE_BYTES;
use crate::settings::limits::Limits;
use crate::settings::limits::memory::{CONNECTION_BYTES, MIN_CONNECTIONS, TLS_BYTES};

/// What memory is wanted for, in the order in which it gives way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// Reading more than a short request before the request has memory.
    ReadAhead,
    /// Another connection. Only lasting memory counts against its mark.
    Connection,
    /// A long response that is made for one request.
    OwnResponse,
    /// A broker list or another shared response.
    SharedResponse,
    /// Large frames that arrive side by side.
    Frames,
    /// More than one short response at a time for a connection.
    Pipelining,
    /// The oldest large frame, parsing, and commands.
    Broker,
}

impl Need {
    /// The mark, in eighths of the way from half of the limit, or from the lasting memory, to the ceiling.
    fn eighths(self) -> usize {
        match self {
            Self::ReadAhead => 0,
            Self::OwnResponse => 1,
            Self::Connection | Self::SharedResponse => 2,
            Self::Frames => 3,
            Self::Pipelining => 4,
            Self::Broker => 8,
        }
    }

    /// The mark in a budget for buffers of this size, if the memory comes from that budget.
    fn mark_in_buffers(self, total_bytes: usize) -> Option<usize> {
        match self {
            Self::ReadAhead => Some(total_bytes / 5),
            Self::OwnResponse => Some(total_bytes / 2),
            Self::SharedResponse => Some(total_bytes / 8 * 5),
            Self::Pipelining => Some(total_bytes / 4 * 3),
            Self::Connection | Self::Frames | Self::Broker => None,
        }
    }
}

/// How strictly connections must limit their buffers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Pressure {
    #[default]
    None,
    /// A request of more than 1 KiB is read only as far as it has memory, like any large frame.
    OnRequests,
    /// In addition, only short responses are made, one at a time for each connection.
    OnResponses,
}

impl Pressure {
    /// The limits for each pressure.
    pub(super) fn tighten(limits: &Limits) -> [Limits; 3] {
        let on_requests = Limits {
            // Heartbeats and route reads are shorter.
            large_frame_bytes: UNCOUNTED_BYTES / 2,
            ..*limits
        };
        let on_responses = Limits {
            turn_bytes: 1,
            unsent_bytes: 0,
            ..on_requests
        };
        [limits.clone(), on_requests, on_responses]
    }
}

/// What the kernel reports about the memory of the process.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Sample {
    pub limit_bytes: Option<usize>,
    /// The heap, the stacks, and the sockets without their buffers.
    pub process_bytes: usize,
    /// The buffers of the sockets, if the kernel charges them to the limit.
    pub socket_bytes: Option<usize>,
}

/// Each turn of a connection reads this, so it shares no cache line with other counters.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(super) struct Gauge {
    /// Bytes that connections buffer, in the process and in their sockets.
    buffered_bytes: AtomicUsize,
    /// 0 without a limit.
    limit_bytes: AtomicUsize,
    charges_sockets: AtomicBool,
    /// The estimate of the tables. Half of it stays free, for old snapshots and for saving them.
    tables_bytes: AtomicUsize,
    sampled_bytes: AtomicUsize,
    /// The program and the tables, and the error in the estimate for connections.
    base_bytes: AtomicIsize,
    /// The part of the buffered bytes that lies in sockets.
    socket_bytes: AtomicUsize,
    /// What the last measurement has shown beyond the counts: free memory that the allocator keeps, and bytes in
    /// sockets that nobody has looked at.
    unseen_bytes: AtomicUsize,
    /// The memory that has been taken since the last measurement, whether or not it has returned.
    spent_bytes: AtomicUsize,
    /// When memory was last wanted in vain.
    wanted_ms: AtomicU64,
}

impl Load {
    /// Corrects the counted memory by a measurement, and follows a changed limit.
    pub fn note_sample(&self, sample: Sample) {
        let gauge = &self.gauge;
        // Memory is counted before it is touched, so the sample only shows that the base lies in this range.
        let highest = sample.process_bytes as isize - self.connection_bytes() as isize;
        let lowest = highest - self.passing_heap_bytes() as isize;
        let old = gauge.base_bytes.load(Relaxed);
        // The marks follow the base, so it must not rise with what a burst leaves in the allocator for a moment.
        let step = match self.limit_bytes() {
            Some(limit) if self.passing_bytes() > limit / 64 => 0,
            Some(limit) => limit as isize / 64,
            None => isize::MAX / 2,
        };
        let base = old.clamp(lowest, highest).min(old + step);
        gauge.base_bytes.store(base, Relaxed);
        let socket_bytes = sample.socket_bytes.unwrap_or(0);
        self.note_measurement(sample.process_bytes, socket_bytes);
        let sampled = sample.process_bytes + socket_bytes;
        gauge.sampled_bytes.store(sampled, Relaxed);
        let charges_sockets = sample.limit_bytes.and(sample.socket_bytes).is_some();
        gauge.charges_sockets.store(charges_sockets, Relaxed);
        let limit_bytes = sample.limit_bytes.unwrap_or(0);
        gauge.limit_bytes.store(limit_bytes, Relaxed);
    }

    /// Whether a burst is under way, which could use up the memory between two samples. It fills sockets that no
    /// turn has seen yet, and the allocator keeps what it frees.
    pub(super) fn is_measurement_due(&self) -> bool {
        self.limit_bytes().is_some_and(|limit| {
            self.gauge.spent_bytes.load(Relaxed) > limit / 64
                && (self.passing_bytes() > limit / 32 || self.pressure() != Pressure::None)
        })
    }

    /// Takes the two sizes of a [`Sample`] that are cheap to measure.
    pub fn note_measurement(&self, process_bytes: usize, socket_bytes: usize) {
        let gauge = &self.gauge;
        gauge.spent_bytes.store(0, Relaxed);
        let unseen = process_bytes.saturating_sub(self.lasting_bytes() + self.passing_heap_bytes())
            + socket_bytes.saturating_sub(gauge.socket_bytes.load(Relaxed));
        gauge.unseen_bytes.store(unseen, Relaxed);
    }

    pub(super) fn note_spent(&self, bytes: usize) {
        self.gauge.spent_bytes.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn note_tables(&self, estimated_bytes: usize) {
        let before = self.gauge.tables_bytes.swap(estimated_bytes, Relaxed);
        let grown_bytes = estimated_bytes.saturating_sub(before) / 2;
        self.gauge.unseen_bytes.fetch_add(grown_bytes, Relaxed);
    }

    #[inline]
    pub(crate) fn limit_bytes(&self) -> Option<usize> {
        Some(self.gauge.limit_bytes.load(Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// The memory that the last sample has found in use.
    pub(crate) fn sampled_bytes(&self) -> usize {
        self.gauge.sampled_bytes.load(Relaxed)
    }

    #[inline]
    pub(crate) fn charges_sockets(&self) -> bool {
        self.gauge.charges_sockets.load(Relaxed)
    }

    #[inline]
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.gauge.buffered_bytes.load(Relaxed)
    }

    fn connection_bytes(&self) -> usize {
        self.connections.load(Relaxed) * CONNECTION_BYTES + self.tls_bytes()
    }

    fn tls_bytes(&self) -> usize {
        self.budgets.tls_connections() * TLS_BYTES
    }

    /// Memory that stays in use when all requests have their responses.
    fn lasting_bytes(&self) -> usize {
        let base = self.gauge.base_bytes.load(Relaxed);
        self.connection_bytes().saturating_add_signed(base)
    }

    /// The counted memory of requests and responses.
    pub fn passing_bytes(&self) -> usize {
        self.buffered_bytes() + self.budgets.frames.used() + self.budgets.command_bytes().used
    }

    fn passing_heap_bytes(&self) -> usize {
        (self.passing_bytes()).saturating_sub(self.gauge.socket_bytes.load(Relaxed))
    }

    fn used_bytes(&self) -> usize {
        self.lasting_bytes() + self.passing_bytes() + self.gauge.unseen_bytes.load(Relaxed)
    }

    /// `None` without a limit.
    #[inline]
    fn mark(&self, need: Need) -> Option<usize> {
        let limit = self.limit_bytes()?;
        // Requests and responses divide what lasting memory leaves, so that none of them starves.
        let lowest = match need {
            Need::ReadAhead => return Some(limit / 2),
            Need::Connection => limit / 2,
            _ => self.lasting_bytes().max(limit / 2),
        };
        Some(lowest + self.ceiling(limit, lowest).saturating_sub(lowest) / 8 * need.eighths())
    }

    /// Leaves the tables their reserve, unless less than a sixteenth of the limit would remain above `lowest`.
    fn ceiling(&self, limit: usize, lowest: usize) -> usize {
        // The last eighth remains for the program's code, and for bytes that sockets take without asking.
        let all = limit / 8 * 7;
        let beside_tables = all.saturating_sub(self.gauge.tables_bytes.load(Relaxed) / 2);
        beside_tables.max(lowest + limit / 16).min(all)
    }

    /// How much more the limit allows for `need`.
    #[inline]
    pub(super) fn room_in_limit(&self, need: Need) -> usize {
        let below = |mark: usize| mark.saturating_sub(self.used_bytes());
        self.mark(need).map_or(usize::MAX, below)
    }

    /// How much more the limit and the budget for buffers allow for `need`.
    #[inline]
    pub(super) fn room(&self, need: Need) -> usize {
        let below = |mark: usize| mark.saturating_sub(self.buffered_bytes());
        let in_buffers = need.mark_in_buffers(self.buffers_total_bytes());
        let in_buffers = in_buffers.map_or(usize::MAX, below);
        in_buffers.min(self.room_in_limit(need))
    }

    /// How much more may be used before anything gives way.
    pub(crate) fn room_below_half(&self) -> usize {
        self.room_in_limit(Need::ReadAhead)
    }

    /// Whether the limit allows an HTTP page that keeps so much. Only the measurements count it.
    pub(crate) fn has_room_for_page(&self, bytes: usize) -> bool {
        bytes <= self.room_in_limit(Need::OwnResponse)
    }

    /// The room for one broker's request. Handling it frees its socket and its frame, so a small one goes on
    /// even if the memory is full.
    pub(super) fn room_for_one(&self) -> usize {
        (self.room_in_limit(Need::Broker)).max(self.limit_bytes().unwrap_or(0) / 32)
    }

    /// The same when all other requests have their responses.
    pub(super) fn room_at_best(&self) -> usize {
        let below = |mark: usize| mark.saturating_sub(self.lasting_bytes());
        self.mark(Need::Broker).map_or(usize::MAX, below)
    }

    /// Whether `need` had room before the last `bytes` were counted.
    pub(super) fn was_below(&self, need: Need, bytes: usize) -> bool {
        let total = self.buffers_total_bytes();
        let bytes = bytes.min(total / 2);
        let is_below =
            |used: usize, mark: Option<usize>| mark.is_none_or(|mark| used < mark + bytes);
        is_below(self.buffered_bytes(), need.mark_in_buffers(total))
            && is_below(self.used_bytes(), self.mark(need))
    }

    #[inline]
    pub(super) fn buffers_total_bytes(&self) -> usize {
        self.limits(Pressure::None).kept_total_bytes
    }

    #[inline]
    pub fn pressure(&self) -> Pressure {
        if self.room(Need::ReadAhead) > 0 {
            Pressure::None
        } else if self.room(Need::Pipelining) > 0 {
            Pressure::OnRequests
        } else {
            Pressure::OnResponses
        }
    }

    /// The longest response that a core may make now without a turn. `None` allows any.
    #[inline]
    pub fn response_bytes(&self, pressure: Pressure) -> Option<usize> {
        if pressure == Pressure::None && self.limit_bytes().is_none() {
            return None;
        }
        let own = self.room(Need::OwnResponse) / self.cores;
        let medium = || (self.room(Need::Pipelining) / self.cores).min(SOCKET_BYTES);
        (own < self.limits(pressure).frame.frame_bytes)
            .then(|| own.max(medium()).max(SHORT_RESPONSE_BYTES))
    }

    /// The connections for which the memory has room.
    pub fn connections_in_memory(&self) -> usize {
        let limit = self.limit_bytes();
        // The allocator may keep much of a burst for good. Connections can use that memory too.
        let least = self
            .connections_in(limit.unwrap_or(0) / 6)
            .max(MIN_CONNECTIONS);
        let mark = self.mark(Need::Connection);
        mark.map_or(usize::MAX, |mark| self.connections_below(mark).max(least))
    }

    /// The most connections that leave room for a request of this size. `None` if any number does, or none.
    pub(super) fn connections_beside(&self, request_bytes: usize) -> Option<usize> {
        let mark = self.mark(Need::Broker)?.saturating_sub(request_bytes);
        Some(self.connections_below(mark)).filter(|count| *count > MIN_CONNECTIONS)
    }

    fn connections_below(&self, mark: usize) -> usize {
        self.connections_in(mark.saturating_add_signed(-self.gauge.base_bytes.load(Relaxed)))
    }

    fn connections_in(&self, bytes: usize) -> usize {
        bytes.saturating_sub(self.tls_bytes()) / CONNECTION_BYTES
    }

    /// Whether new connections should stay in the listener's queue, where the kernel does not charge
    /// their bytes, until the large frames of the open ones have been read.
    pub fn is_full_of_frames(&self) -> bool {
        self.charges_sockets()
            && self.has_waiting_frames()
            && self.room_in_limit(Need::Pipelining) == 0
    }

    /// One holder has `after` bytes of buffers in place of `before`.
    pub(crate) fn update_buffered(&self, before: usize, after: usize) {
        // A single holder counts for at most half of the budget, so it stops only other long responses.
        let counted = |bytes: usize| bytes.min(self.buffers_total_bytes() / 2);
        let change = counted(after).wrapping_sub(counted(before));
        self.gauge.buffered_bytes.fetch_add(change, Relaxed);
        self.note_spent(after.saturating_sub(before));
    }

    /// Counts the buffers of a connection in place of those that it had.
    #[inline]
    pub(super) fn count_buffers(&self, meter: &Meter, heap_bytes: usize, socket_bytes: usize) {
        let (before, in_socket) = meter
            .buffered_bytes
            .replace((heap_bytes + socket_bytes, socket_bytes));
        let after = heap_bytes + socket_bytes;
        if (before, in_socket) != (after, socket_bytes) {
            self.update_buffered(before, after);
            (self.gauge.socket_bytes).fetch_add(socket_bytes.wrapping_sub(in_socket), Relaxed);
        }
    }

    pub(super) fn note_wanted(&self, now_ms: u64) {
        self.gauge.wanted_ms.store(now_ms, Relaxed);
    }

    /// Whether other peers suffer from the memory in use.
    pub(super) fn is_contended(&self, now_ms: u64) -> bool {
        let was_wanted = now_ms <= self.gauge.wanted_ms.load(Relaxed) + TURN_PATIENCE_MS;
        let is_filling =
            self.buffered_bytes() > self.buffers_total_bytes() / 4 || self.room_below_half() == 0;
        self.pressure() == Pressure::OnResponses || was_wanted && is_filling
    }
}
