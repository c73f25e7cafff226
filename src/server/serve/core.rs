//! Per-core state: the connections, the latest routing snapshot, and the queue to the writer.
//!
//! Only the core's own thread accesses this state.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;

use arc_swap::Cache;

use super::closing::Closing;
use super::deadlines::Deadlines;
use super::job_queue::Jobs;
use super::link::{Link, Mail};
use super::send_buffers::SendBufferPool;
use super::tuning::{RECEIVE_BYTES, SPARE_BYTES};
use crate::connection::EndReason;
use crate::load::budgets::CommandCost;
use crate::load::{Admission, Meters};
use crate::route::Now;
use crate::route::command::{Command, Envelope};
use crate::route::snapshot::Snapshot;
use crate::route::table::stall::CLOSING_STALL_MS;
use crate::rt;
use crate::server::log::debug;
use crate::server::log::line_limit::LineLimit;
use crate::server::remote::upstream::QuerySender;
use crate::server::shared::{CoreShared, SharedRef};
use crate::session::client_stats::{Capacity, Counter};
use crate::session::tally::Tally;
use crate::transport::Failure;
use crate::wire::reply::Output;

type Handle = Cache<Arc<arc_swap::ArcSwap<Snapshot>>, Arc<Snapshot>>;

/// Kinds of log lines that any peer can trigger. Each kind has its own rate limit.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LimitedLine {
    /// A request was refused, or has changed nothing.
    Refusal,
    /// A connection was closed or refused.
    Connection,
}

/// The queueing delays that [`Core::sweep`] monitors. A long delay means that the core may be behind on
/// heartbeats or registrations.
#[derive(Clone, Copy, Debug)]
pub(super) enum Wait {
    /// Lag of the scheduler's default queue, where connections run. Measured with a probe task.
    DefaultQueue,
    /// Lag of the scheduler's background queue. Measured with a probe task.
    BackgroundQueue,
    /// Time that the registration parser spends waiting for memory, or for space in the writer's queue.
    Parser,
}

pub(crate) struct Core {
    pub(crate) index: usize,
    pub(crate) shared: SharedRef,
    /// Scratch buffer for one `recv` call, or for the TLS records of one `send` call.
    pub(crate) socket_buffer: RefCell<Vec<u8>>,
    /// Scratch buffer for decrypted requests. Its content is valid only within one poll.
    pub(crate) plain: Cell<Vec<u8>>,
    /// An empty output buffer, lent to the connection that is running.
    pub(crate) spare: Cell<Output>,
    /// An output buffer above this size is freed instead of reused.
    pub(super) spare_limit_bytes: usize,
    pub(super) send_buffers: Rc<SendBufferPool>,
    pub(crate) jobs: Jobs,
    pub(super) admission: Admission,
    pub(crate) tally: Tally,
    /// Channel for queries to the upstream NameServer. `None` unless the `clusterTest` setting is enabled.
    pub(crate) upstream: Option<QuerySender>,
    /// Number of in-flight commands from this core to the writer. Limited by the setting
    /// `defaultThreadPoolQueueCapacity`.
    pub(crate) commands_in_flight: Cell<usize>,
    snapshot: RefCell<Handle>,
    pub(crate) links: RefCell<Meters<Link>>,
    pub(crate) deadlines: Deadlines,
    pub(super) closing: Closing,
    /// Start time of each ongoing [`Wait`].
    waits: [Cell<Option<u64>>; 3],
    /// Last time that the scheduling lag of connection tasks exceeded one second.
    pub(super) late_ms: Cell<u64>,
    /// The length of all stalls after which the main loop has run.
    pub(super) past_stalls_ms: Cell<u64>,
    /// The waker of each listener's task, by the index of the listener.
    pub(super) acceptors: RefCell<BTreeMap<usize, Waker>>,
    /// Wakes the core's main loop from its idle sleep when a connection arrives or shutdown begins.
    pub(crate) sweeper: Cell<Option<Waker>>,
    /// Wall clock minus monotonic clock.
    pub(super) wall_offset_ms: Cell<i64>,
    /// Ids of the connections that are in a TLS handshake, the oldest first.
    handshakes: RefCell<BTreeSet<u64>>,
    /// Log rate limiters, indexed by [`LimitedLine`].
    line_limits: [LineLimit; 2],
    /// Disconnect notifications waiting for space in the writer's queue. They are sent before any other
    /// command.
    pub(crate) disconnects: RefCell<VecDeque<Envelope>>,
}

impl Core {
    pub(crate) fn new(index: usize, shared: SharedRef, upstream: Option<QuerySender>) -> Self {
        let snapshot = RefCell::new(Cache::new(Arc::clone(&shared.published)));
        let all = shared
            .cores
            .iter()
            .map(|core| Arc::clone(&core.client_stats));
        let cores = shared.cores.len();
        // Shrink the client statistics tables if the memory limit is below 256 MiB. For example, a limit of
        // 64 MiB divides their capacity by 4.
        let stats_parts = 32 / shared.fit_to_memory(32, 8 << 20).max(1);
        let spare_limit_bytes = shared.fit_to_memory(SPARE_BYTES, 128 * cores);
        rt::limit_read_ahead(shared.fit_to_memory(shared.limits.kept_total_bytes / 8, 128) / cores);
        let counter = Counter::new(Capacity::of_one_in(cores * stats_parts)).among(all.collect());
        let client_stats = &shared.cores[index].client_stats;
        client_stats.get_or_init(|| Arc::clone(counter.stats()));
        Self {
            index,
            closing: Closing::default(),
            waits: Default::default(),
            late_ms: Cell::new(0),
            past_stalls_ms: Cell::new(0),
            spare_limit_bytes,
            acceptors: RefCell::default(),
            sweeper: Cell::default(),
            wall_offset_ms: Cell::new(shared.clock.now().wall_offset_ms()),
            handshakes: RefCell::default(),
            line_limits: Default::default(),
            socket_buffer: RefCell::new(vec![0; RECEIVE_BYTES]),
            plain: Cell::default(),
            spare: Cell::default(),
            send_buffers: SendBufferPool::new(Arc::clone(&shared), index, spare_limit_bytes),
            jobs: Jobs::default(),
            admission: Admission::new(Arc::clone(&shared.load), shared.hasher.clone()),
            tally: Tally::new(counter, debug::wants_requests()),
            upstream,
            commands_in_flight: Cell::default(),
            snapshot,
            links: RefCell::new(HashMap::with_hasher(shared.hasher.clone())),
            deadlines: Deadlines::default(),
            disconnects: RefCell::default(),
            shared,
        }
    }

    /// Runs `call` with the latest routing snapshot. Do not reuse a snapshot after a socket read or an await.
    /// By then, the peer may already have seen newer state.
    pub(crate) fn with_snapshot<T>(&self, call: impl FnOnce(&Arc<Snapshot>) -> T) -> T {
        call(self.snapshot.borrow_mut().load())
    }

    /// Whether the rate limit allows another log line of this kind.
    pub(crate) fn may_log(&self, kind: LimitedLine, text_bytes: usize, now_ms: u64) -> bool {
        self.line_limits[kind as usize].admits(text_bytes, now_ms, &self.shared.limits)
    }

    /// Reserves a handshake slot. If none is free, evicts this core's oldest handshaking connection, so that
    /// silent peers cannot hold all slots.
    pub(crate) fn begin_handshake(&self, conn: u64) -> Result<(), Failure> {
        let mut handshakes = self.handshakes.borrow_mut();
        if !self.shared.load.budgets.try_reserve_handshake() {
            self.shared.counters.refused.add("handshake");
            let oldest = handshakes.pop_first().ok_or(Failure::TooManyHandshakes)?;
            if let Some(link) = self.links.borrow().get(&oldest) {
                link.close(EndReason::Transport(Failure::TooManyHandshakes));
            }
        }
        handshakes.insert(conn);
        Ok(())
    }

    /// Frees the handshake slot of a connection, if it has one.
    pub(crate) fn end_handshake(&self, conn: u64) {
        if self.handshakes.borrow_mut().remove(&conn) {
            self.shared.load.budgets.release_handshake();
        }
    }

    /// Returns the current time. The wall time is approximate, because it is the monotonic time plus a cached
    /// offset. It mainly serves as the default timestamp of requests, which needs no precision.
    pub(crate) fn now(&self) -> Now {
        self.now_at(self.shared.clock.mono_us())
    }

    /// Like [`Self::now`], for a given reading of the monotonic clock.
    pub(crate) fn now_at(&self, mono_us: u64) -> Now {
        let mono_ms = mono_us / 1000;
        Now {
            mono_ms,
            wall_ms: self.wall_offset_ms.get() + mono_ms as i64,
        }
    }

    /// Returns the state that this core shares with other threads.
    pub(crate) fn own_shared(&self) -> &CoreShared {
        &self.shared.cores[self.index]
    }

    /// Sends a command to the writer. Pending disconnect notifications are sent first. Returns
    /// `Err(envelope)` if the writer's queue is full or memory is short.
    pub(crate) fn submit(&self, envelope: Envelope) -> Result<(), Envelope> {
        let has_capacity =
            self.commands_in_flight.get() < self.shared.writer_inbox.command_capacity();
        let cost = CommandCost::of(&envelope);
        if !self.flush_disconnects() || !has_capacity || !self.shared.load.try_reserve(cost) {
            return Err(envelope);
        }
        if matches!(envelope.command, Command::Persist(_)) {
            // If this event loop has stalled, tell the writer first. The writer then backdates this KV
            // change. Otherwise the delayed change could appear newer than a later change on another
            // NameServer.
            self.report_stall();
        }
        self.send_to_writer(envelope)
            .inspect_err(|_| self.shared.load.budgets.release(cost))?;
        self.commands_in_flight.update(|commands| commands + 1);
        Ok(())
    }

    fn send_to_writer(&self, envelope: Envelope) -> Result<(), Envelope> {
        let now_us = self.shared.clock.mono_us();
        self.shared.writer_inbox.submit(now_us, envelope)
    }

    /// Removes a connection that has ended. `end_command` tells the writer about it.
    pub(crate) fn remove(&self, conn: u64, end_command: Option<Envelope>) {
        self.links.borrow_mut().remove(&conn);
        if let Some(end) = end_command {
            // If this event loop has stalled, tell the writer before reporting the disconnect. The stall may
            // be why the peer disconnected. The periodic stall check may not have run yet.
            self.report_stall();
            self.disconnects.borrow_mut().push_back(end);
            self.flush_disconnects();
        }
    }

    pub(super) fn count_closed_socket(&self) {
        self.own_shared()
            .connections
            .fetch_sub(1, Ordering::Relaxed);
        self.shared.load.connections.fetch_sub(1, Ordering::SeqCst);
    }

    /// Reports a stall of this event loop to the writer. Ignores stalls that are too short to make brokers
    /// time out and disconnect.
    pub(super) fn report_stall(&self) {
        let late_ms = self.own_shared().stalled_ms(self.shared.clock.mono_ms());
        if late_ms >= CLOSING_STALL_MS {
            self.shared.writer_inbox.report_core_stall(late_ms);
        }
    }

    /// The length of all stalls so far. After a stall, a connection's task may run before the main loop.
    pub(super) fn total_stalled_ms(&self, now_ms: u64) -> u64 {
        self.past_stalls_ms.get() + self.own_shared().stalled_ms(now_ms)
    }

    /// Sends pending disconnect notifications to the writer. Returns false if the writer's queue fills up.
    pub(crate) fn flush_disconnects(&self) -> bool {
        let mut disconnects = self.disconnects.borrow_mut();
        while let Some(end) = disconnects.pop_front() {
            if let Err(end) = self.send_to_writer(end) {
                disconnects.push_front(end);
                return false;
            }
        }
        true
    }

    /// Sends `mail` to a connection's task. Does nothing if the connection has closed.
    pub(crate) fn send(&self, conn: u64, mail: Mail) {
        if let Some(link) = self.links.borrow().get(&conn) {
            link.send(mail);
        }
    }

    /// Grants free memory to this core's connections that wait to receive a large frame.
    pub(super) fn grant_frames(&self) {
        let mut send = |conn, order| self.send(conn, Mail::Order(order));
        (self.admission).grant_frames(self.shared.clock.mono_ms(), &mut send);
    }

    pub(crate) fn each_link(&self, act: impl FnMut(&Rc<Link>)) {
        self.links.borrow().values().for_each(act);
    }

    pub(super) fn waiting_since_ms(&self, wait: Wait) -> &Cell<Option<u64>> {
        &self.waits[wait as usize]
    }

    /// Wakes the connections whose deadline has passed.
    pub(super) fn wake_overdue(&self, now_ms: u64) {
        self.deadlines.wake_overdue(&self.links.borrow(), now_ms);
    }
}
