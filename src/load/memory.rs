//! Tracks memory usage, and computes the headroom below each [`Watermark`].
//!
//! Usage is the sum of three parts. The *baseline* is the program, the tables and the open connections.
//! *Transient* memory belongs to requests and responses in flight, and is counted before it is allocated.
//! *Untracked* memory is whatever the last measurement showed beyond those two.
//!
//! A thread takes a [`Sample`] four times a second. During a burst, the cores also measure between samples.

use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicU64, AtomicUsize, Ordering::Relaxed};

use super::tuning::{COOLDOWN_MS, Ratio, SHORT_REQUEST_BYTES, SOCKET_BYTES};
use super::watermarks::{HIGHEST_WATERMARK, LOWEST_WATERMARK, Watermark};
use super::{Load, Meter};
use crate::session::SHORT_RESPONSE_BYTES;
use crate::settings::limits::Limits;
use crate::settings::limits::memory::{
    CONNECTION_BYTES, EMPTY_SOCKET_BYTES, MIN_CONNECTIONS, TLS_BYTES,
};

// The following constants are shares of the memory limit.

/// Threshold for in-flight memory (requests and responses). Up to this value, the server counts as idle. Any
/// other memory that an idle server uses is assumed to stay in use.
const QUIET_TRANSIENT: Ratio = Ratio(1, 64);
/// Threshold for extra memory measurements. While requests and responses use more than this, the cores
/// measure memory usage between the periodic samples too.
const BURST_TRANSIENT: Ratio = Ratio(1, 32);
/// Interval between memory measurements during a burst, in allocated bytes.
const MEASUREMENT_STEP: Ratio = Ratio(1, 64);
/// Maximum growth of the baseline per memory sample. The baseline is the usage with no request in flight.
const MAX_BASELINE_STEP: Ratio = Ratio(1, 64);
/// Minimum memory for in-flight requests and responses. [`TABLES_RESERVE`] shrinks to make room for it.
const MIN_TRANSIENT: Ratio = Ratio(1, 16);
/// Guaranteed headroom for the highest-priority request. It applies even above the highest watermark.
const MIN_PRIORITY_HEADROOM: Ratio = Ratio(1, 32);
/// Safety margin when evicting clients to make room for a large request. Memory usage may grow while the
/// request is still arriving.
const EVICTION_MARGIN: Ratio = Ratio(1, 128);
/// Minimum share of the memory limit that is available to open connections.
const MIN_CONNECTION_MEMORY: Ratio = Ratio(1, 6);

// The following constants are shares of the budget for all connection buffers (`kept_total_bytes`).

/// Maximum amount that one buffer counts against the budget. Without this cap, one huge response could
/// exhaust the budget and throttle small responses too.
const MAX_SINGLE_BUFFER: Ratio = Ratio(1, 2);
/// Buffer usage threshold for evicting peers that read slowly. Above the threshold, eviction starts as soon
/// as a request or connection is denied memory.
const CONTENDED_BUFFERS: Ratio = Ratio(1, 4);

// The following constants are shares of the routing tables' estimated size.

/// Memory kept free for old snapshots and for saving the tables.
const TABLES_RESERVE: Ratio = Ratio(1, 2);
/// Estimated RSS growth per byte added to the routing tables. Used only until memory is next measured.
const TABLES_RESIDENT: Ratio = Ratio(1, 2);

/// How strictly connections must limit their buffers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    #[default]
    None,
    /// A connection must reserve memory to read any request above 1 KiB.
    OnRequests,
    /// As `OnRequests`. In addition, each connection may buffer only one small response at a time.
    OnResponses,
}

impl Pressure {
    /// Derives the limits of each pressure level, in declaration order.
    pub(super) fn tighten(limits: &Limits) -> [Limits; 3] {
        let on_requests = Limits {
            large_frame_bytes: SHORT_REQUEST_BYTES,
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

/// The memory limit and usage of the process, as the kernel reports them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    pub limit_bytes: Option<usize>,
    /// Memory used by the heap, the stacks and the kernel's socket structures. Excludes socket buffers.
    pub process_bytes: usize,
    /// Memory of the socket buffers, if the kernel counts them against the memory limit.
    pub socket_bytes: Option<usize>,
}

/// Memory counters. Every connection poll reads them, so they are aligned to avoid false sharing.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(super) struct Gauge {
    /// Bytes that connections buffer, in the process and in their sockets.
    buffered_bytes: AtomicUsize,
    /// The process's memory limit, or 0 if it has none.
    limit_bytes: AtomicUsize,
    charges_sockets: AtomicBool,
    /// Estimated size of the routing tables.
    tables_bytes: AtomicUsize,
    sampled_bytes: AtomicUsize,
    /// Memory usage with no request in flight, minus the estimated memory of the open connections. It can be
    /// negative if that estimate is too high.
    base_bytes: AtomicIsize,
    /// The part of `buffered_bytes` that is in socket buffers.
    socket_bytes: AtomicUsize,
    /// Measured usage that no counter explains, such as allocator caches and unread socket data.
    untracked_bytes: AtomicUsize,
    /// Bytes allocated since the last measurement. Frees are not subtracted.
    allocated_bytes: AtomicUsize,
    /// Last time that a request or a connection was denied memory.
    denied_ms: AtomicU64,
}

impl Load {
    /// Updates the memory limit and corrects the estimated usage, using the kernel's figures in `sample`.
    pub fn note_sample(&self, sample: Sample) {
        let gauge = &self.gauge;
        // Compute bounds for `base_bytes`. Memory reserved for requests and responses may not be resident
        // yet. `highest` assumes that none of it is resident, and `lowest` that all of it is.
        let highest = sample.process_bytes as isize - self.connection_bytes() as isize;
        let lowest = highest - self.transient_heap_bytes() as isize;
        let old = gauge.base_bytes.load(Relaxed);
        // Let `base_bytes` grow only slowly. After a burst, the allocator caches freed memory. Counting that
        // cache as idle usage would wrongly raise the watermarks.
        let step = match self.limit_bytes() {
            Some(limit) if self.passing_bytes() > QUIET_TRANSIENT.of(limit) => 0,
            Some(limit) => MAX_BASELINE_STEP.of(limit) as isize,
            None => isize::MAX,
        };
        let base = old.clamp(lowest, highest).min(old.saturating_add(step));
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

    /// Whether to measure memory usage now, without waiting for the next periodic sample. In a burst, socket
    /// buffers and allocator caches can grow fast enough to cause an OOM kill between two samples.
    pub(super) fn is_measurement_due(&self) -> bool {
        self.limit_bytes().is_some_and(|limit| {
            self.gauge.allocated_bytes.load(Relaxed) > MEASUREMENT_STEP.of(limit)
                && (self.passing_bytes() > BURST_TRANSIENT.of(limit)
                    || self.pressure() != Pressure::None)
        })
    }

    /// Updates `untracked_bytes`: the measured memory usage minus the tracked usage. See [`Sample`] for the
    /// arguments.
    pub fn note_measurement(&self, process_bytes: usize, socket_bytes: usize) {
        let gauge = &self.gauge;
        gauge.allocated_bytes.store(0, Relaxed);
        let untracked = process_bytes
            .saturating_sub(self.baseline_bytes() + self.transient_heap_bytes())
            + socket_bytes.saturating_sub(gauge.socket_bytes.load(Relaxed));
        gauge.untracked_bytes.store(untracked, Relaxed);
    }

    pub(super) fn note_allocated(&self, bytes: usize) {
        self.gauge.allocated_bytes.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn note_tables(&self, estimated_bytes: usize) {
        let before = self.gauge.tables_bytes.swap(estimated_bytes, Relaxed);
        let grown_bytes = TABLES_RESIDENT.of(estimated_bytes.saturating_sub(before));
        self.gauge.untracked_bytes.fetch_add(grown_bytes, Relaxed);
    }

    #[inline]
    pub(crate) fn limit_bytes(&self) -> Option<usize> {
        Some(self.gauge.limit_bytes.load(Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// Memory usage at the last sample.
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

    /// Memory usage with no request in flight.
    pub(crate) fn baseline_bytes(&self) -> usize {
        let base = self.gauge.base_bytes.load(Relaxed);
        self.connection_bytes().saturating_add_signed(base)
    }

    /// Transient memory: the tracked bytes of requests and responses in flight.
    pub fn passing_bytes(&self) -> usize {
        self.buffered_bytes() + self.budgets.frames.used() + self.budgets.command_bytes().used
    }

    fn transient_heap_bytes(&self) -> usize {
        (self.passing_bytes()).saturating_sub(self.gauge.socket_bytes.load(Relaxed))
    }

    fn used_bytes(&self) -> usize {
        self.baseline_bytes() + self.passing_bytes() + self.gauge.untracked_bytes.load(Relaxed)
    }

    /// The usage at which `watermark` is reached, or `None` without a memory limit.
    #[inline]
    fn threshold(&self, watermark: Watermark) -> Option<usize> {
        let limit = self.limit_bytes()?;
        // Watermarks lie between `lowest` and the ceiling. Keep most of them above the idle memory usage. A
        // watermark below idle usage would always be exceeded, and would block requests forever.
        let lowest = match watermark {
            Watermark::ReadAhead => return Some(LOWEST_WATERMARK.of(limit)),
            Watermark::Connection => LOWEST_WATERMARK.of(limit),
            _ => self.baseline_bytes().max(LOWEST_WATERMARK.of(limit)),
        };
        Some(watermark.between(lowest, self.ceiling(limit, lowest)))
    }

    /// Returns the highest watermark in bytes: a fixed share of `limit`, minus a reserve for the routing
    /// tables. The reserve shrinks if it would leave too little memory for requests.
    fn ceiling(&self, limit: usize, lowest: usize) -> usize {
        let all = HIGHEST_WATERMARK.of(limit);
        let beside_tables =
            all.saturating_sub(TABLES_RESERVE.of(self.gauge.tables_bytes.load(Relaxed)));
        beside_tables.max(lowest + MIN_TRANSIENT.of(limit)).min(all)
    }

    /// Bytes that can be allocated before the process reaches `watermark`. `usize::MAX` without a memory
    /// limit.
    #[inline]
    pub(super) fn headroom_in_limit(&self, watermark: Watermark) -> usize {
        let below = |threshold: usize| threshold.saturating_sub(self.used_bytes());
        self.threshold(watermark).map_or(usize::MAX, below)
    }

    /// Bytes that can be allocated before reaching `watermark`. Checks both the process's memory limit and
    /// the budget for connection buffers, and returns the smaller headroom.
    #[inline]
    pub(super) fn headroom(&self, watermark: Watermark) -> usize {
        let below = |threshold: usize| threshold.saturating_sub(self.buffered_bytes());
        let in_buffers = watermark.in_buffer_budget(self.buffers_total_bytes());
        let in_buffers = in_buffers.map_or(usize::MAX, below);
        in_buffers.min(self.headroom_in_limit(watermark))
    }

    /// Bytes left before the memory limit causes any backpressure.
    pub(crate) fn headroom_below_half(&self) -> usize {
        self.headroom_in_limit(Watermark::ReadAhead)
    }

    /// Bytes by which the tables may grow before the memory limit causes any backpressure. Requests in flight
    /// do not count: they are about to free their memory, and backpressure limits them. Otherwise a mass start
    /// would be refused for the memory of its own registrations.
    pub(crate) fn headroom_for_tables(&self) -> usize {
        let used = self.baseline_bytes()
            + self.buffered_bytes()
            + self.gauge.untracked_bytes.load(Relaxed);
        let below = |threshold: usize| threshold.saturating_sub(used);
        self.threshold(Watermark::ReadAhead)
            .map_or(usize::MAX, below)
    }

    /// Whether there is enough memory for an HTTP response of `bytes`. Does not reserve the memory. The next
    /// memory measurement will account for it.
    pub(crate) fn has_headroom_for_page(&self, bytes: usize) -> bool {
        bytes <= self.headroom_in_limit(Watermark::OwnResponse)
    }

    /// Memory available to the highest-priority request, such as the oldest large one. Never zero, so a small
    /// request can proceed even when memory is full. Handling the request then frees its buffers.
    pub(super) fn priority_headroom(&self) -> usize {
        (self.headroom_in_limit(Watermark::Broker))
            .max(MIN_PRIORITY_HEADROOM.of(self.limit_bytes().unwrap_or(0)))
    }

    /// Headroom for a single request once all other requests have finished.
    pub(super) fn max_headroom(&self) -> usize {
        let below = |threshold: usize| threshold.saturating_sub(self.baseline_bytes());
        self.threshold(Watermark::Broker).map_or(usize::MAX, below)
    }

    /// Whether usage was below `watermark` before the caller reserved `bytes`.
    pub(super) fn was_below(&self, watermark: Watermark, bytes: usize) -> bool {
        let total = self.buffers_total_bytes();
        let bytes = bytes.min(MAX_SINGLE_BUFFER.of(total));
        let is_below = |used: usize, threshold: Option<usize>| {
            threshold.is_none_or(|threshold| used < threshold + bytes)
        };
        is_below(self.buffered_bytes(), watermark.in_buffer_budget(total))
            && is_below(self.used_bytes(), self.threshold(watermark))
    }

    #[inline]
    pub(super) fn buffers_total_bytes(&self) -> usize {
        self.limits(Pressure::None).kept_total_bytes
    }

    #[inline]
    pub fn pressure(&self) -> Pressure {
        if self.headroom(Watermark::ReadAhead) > 0 {
            Pressure::None
        } else if self.headroom(Watermark::Pipelining) > 0 {
            Pressure::OnRequests
        } else {
            Pressure::OnResponses
        }
    }

    /// Maximum size of a response that may be built without waiting for memory. `None` means unlimited.
    #[inline]
    pub fn response_bytes(&self, pressure: Pressure) -> Option<usize> {
        if pressure == Pressure::None && self.limit_bytes().is_none() {
            return None;
        }
        let own = self.headroom(Watermark::OwnResponse) / self.cores;
        let medium = || (self.headroom(Watermark::Pipelining) / self.cores).min(SOCKET_BYTES);
        (own < self.limits(pressure).frame.frame_bytes)
            .then(|| own.max(medium()).max(SHORT_RESPONSE_BYTES))
    }

    /// Maximum number of connections that the memory limit allows.
    pub fn connections_in_memory(&self) -> usize {
        let limit = self.limit_bytes();
        // Always allow a minimum number of connections, even if memory looks full. After a burst, the
        // allocator caches freed memory, which new connections can reuse.
        let least = self
            .connections_in(MIN_CONNECTION_MEMORY.of(limit.unwrap_or(0)))
            .max(MIN_CONNECTIONS);
        let threshold = self.threshold(Watermark::Connection);
        threshold.map_or(usize::MAX, |threshold| {
            self.connections_below(threshold).max(least)
        })
    }

    /// Returns the number of clients to evict to make room for a partly received request. The request already
    /// uses `held_bytes`, and needs `needed_bytes` more.
    ///
    /// Returns `None` if the request will fit once others finish, or if too few connections would remain.
    pub(super) fn evictions_to_admit(
        &self,
        held_bytes: usize,
        needed_bytes: usize,
    ) -> Option<usize> {
        let limit = self.limit_bytes()?;
        let is_quiet = self.passing_bytes() <= held_bytes + QUIET_TRANSIENT.of(limit);
        let peak_bytes = needed_bytes
            + match is_quiet {
                true => self.used_bytes(),
                false => self.baseline_bytes() + held_bytes,
            };
        if needed_bytes <= self.priority_headroom()
            || peak_bytes <= self.threshold(Watermark::Broker)?
        {
            return None;
        }
        // Evicting clients can lower the highest watermark, which depends on idle memory usage. So plan for
        // its lowest possible value.
        let ceiling = self.ceiling(limit, LOWEST_WATERMARK.of(limit));
        let shortfall = (peak_bytes + EVICTION_MARGIN.of(limit)).saturating_sub(ceiling);
        // Assume that an eviction frees only the kernel's socket. The connection's heap memory shares pages
        // with other connections, so it may stay resident.
        let count = shortfall.div_ceil(EMPTY_SOCKET_BYTES);
        (count + MIN_CONNECTIONS < self.connections.load(Relaxed)).then_some(count)
    }

    fn connections_below(&self, threshold: usize) -> usize {
        self.connections_in(threshold.saturating_add_signed(-self.gauge.base_bytes.load(Relaxed)))
    }

    fn connections_in(&self, bytes: usize) -> usize {
        bytes.saturating_sub(self.tls_bytes()) / CONNECTION_BYTES
    }

    /// Whether to stop accepting connections while large requests wait for memory. New connections then stay
    /// in the listen backlog, where their data does not count against the memory limit.
    pub fn is_full_of_frames(&self) -> bool {
        self.charges_sockets()
            && self.has_waiting_frames()
            && self.headroom_in_limit(Watermark::Pipelining) == 0
    }

    /// Records that a buffer has changed size from `before` to `after` bytes. Used for connection buffers,
    /// shared response bodies and memory reservations.
    pub(crate) fn update_buffered(&self, before: usize, after: usize) {
        let counted = |bytes: usize| bytes.min(MAX_SINGLE_BUFFER.of(self.buffers_total_bytes()));
        let change = counted(after).wrapping_sub(counted(before));
        self.gauge.buffered_bytes.fetch_add(change, Relaxed);
        self.note_allocated(after.saturating_sub(before));
    }

    /// Updates the tracked buffer sizes of a connection.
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

    pub(super) fn note_denied(&self, now_ms: u64) {
        self.gauge.denied_ms.store(now_ms, Relaxed);
    }

    /// Whether memory is scarce enough to evict peers that read their responses slowly.
    pub(super) fn is_contended(&self, now_ms: u64) -> bool {
        let was_denied = now_ms <= self.gauge.denied_ms.load(Relaxed) + COOLDOWN_MS;
        let is_filling = self.buffered_bytes() > CONTENDED_BUFFERS.of(self.buffers_total_bytes())
            || self.headroom_below_half() == 0;
        self.pressure() == Pressure::OnResponses || was_denied && is_filling
    }
}
