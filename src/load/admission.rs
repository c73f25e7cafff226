//! The decisions of one core about its connections. Near a limit they give way in a fixed order: peers that do
//! not read, then idle clients, then new clients, and brokers last.

use std::cell::RefCell;
use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ahash::RandomState;

use super::bodies::UnsentBodies;
use super::evict::Evictions;
use super::frames::Frames;
use super::gate::Gate;
use super::overload::Resource;
use super::tuning::{HOARDING_MS, UNCOUNTED_BYTES};
use super::{Class, Load, Meter, Socket, Turn, WantedTurn};
use crate::connection::{Connection, EndReason};

/// The connections of a core, by their ids.
pub type Meters<T> = HashMap<u64, Rc<T>, RandomState>;

/// What a connection must do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Order {
    /// Pass so many bytes to [`Admission::grant`].
    Grant(usize),
    /// Call [`Connection::refuse_frame`].
    RefuseFrame,
    Close(EndReason),
}

/// What follows from a turn.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Verdict {
    /// The kernel has no event for a closed window or for acknowledged bytes, so run another turn soon.
    pub must_check_socket: bool,
    /// The server does not read the connection. Run a turn at each sweep, so that its brokers do not expire.
    pub is_paused: bool,
    /// Bytes wait in the paused connection, and may be a heartbeat.
    pub has_unread_bytes: bool,
    /// Call [`Load::note_measurement`] before the next connection runs.
    pub must_measure: bool,
    /// Frames on any core may get memory now.
    pub has_freed_frame: bool,
    pub wanted_turn: Option<WantedTurn>,
}

#[derive(Debug)]
pub struct Admission {
    pub(super) load: Arc<Load>,
    pub(super) broker_lists: Gate,
    pub(super) jobs: Gate,
    pub(super) frames: Frames,
    bodies: UnsentBodies,
    evictions: RefCell<Evictions>,
}

impl Admission {
    /// All cores must have the same `hasher`.
    pub fn new(load: Arc<Load>, hasher: RandomState) -> Self {
        Self {
            load,
            broker_lists: Gate::default(),
            jobs: Gate::default(),
            frames: Frames::default(),
            bodies: UnsentBodies::new(hasher),
            evictions: RefCell::default(),
        }
    }

    /// The meter of a new connection.
    pub fn open(&self, id: u64) -> Meter {
        self.evictions.borrow_mut().note_opened(id);
        let mut meter = Meter::default();
        meter.id = id;
        meter
    }

    /// Counts what a connection keeps and waits for until its next turn.
    #[inline]
    pub fn end_turn(
        &self,
        meter: &Meter,
        turn: &Turn,
        connection: &Connection,
        socket: &impl Socket,
    ) -> Verdict {
        let (load, records) = (&*self.load, turn.records);
        let limits = load.limits(turn.pressure);
        let is_paused = !connection.is_reading(limits)
            || meter.must_await_acknowledgement(turn.pressure)
            || records.awaits_memory;
        meter.note_delay(turn, is_paused || connection.delays_reads());
        meter
            .evictable_since_ms
            .set(connection.evictable_since_ms());

        let granted = connection.granted_bytes() + records.granted_bytes;
        let is_arriving = connection.missing_bytes().is_some() || records.is_arriving;
        let has_freed_frame = self.shrink_frame(meter, granted, is_arriving, turn.now_ms);

        let own = connection.kept_bytes() + records.kept_bytes;
        let own = if own > UNCOUNTED_BYTES { own } else { 0 };
        let in_socket = meter.bytes_in_socket(turn.pressure);
        let arriving = self.arriving_bytes(connection, socket);
        load.count_buffers(meter, own, in_socket + arriving);
        let has_bodies = (self.bodies).hold(load, &meter.bodies, connection.shared_bodies());

        let waits_for_server = records.awaits_memory || records.awaits_handshake;
        let is_in_debt = in_socket > 0
            || (own > 0 || has_bodies) && !waits_for_server && connection.waits_for_peer(limits);
        match is_in_debt {
            true => meter.note_debt(connection.unsent_bytes(), turn.now_ms),
            false => meter.debt.set(None),
        }
        Verdict {
            must_check_socket: in_socket > 0 || meter.has_bytes_under_way(),
            is_paused,
            has_unread_bytes: is_paused && (connection.unhandled_bytes() > 0 || socket.has_input()),
            must_measure: own + in_socket + arriving + granted > 0 && load.is_measurement_due(),
            has_freed_frame,
            wanted_turn: Self::wanted_turn(connection, turn.now_ms),
        }
    }

    /// The turn for which the oldest deferred read of a connection waits.
    #[inline]
    pub fn wanted_turn(connection: &Connection, now_ms: u64) -> Option<WantedTurn> {
        connection
            .wants_turn()
            .then(|| match connection.deferred_route() {
                Some((since_ms, own_bytes)) => WantedTurn::new(Class::Route, since_ms, own_bytes),
                None => WantedTurn::new(Class::BrokerList, now_ms, 0),
            })
    }

    /// Stops counting a connection that has ended. Returns [`Verdict::has_freed_frame`].
    pub fn close(&self, meter: &Meter, now_ms: u64) -> bool {
        self.release_buffers(meter);
        meter.release_socket(&self.load);
        self.shrink_frame(meter, 0, false, now_ms)
    }

    fn release_buffers(&self, meter: &Meter) {
        self.bodies.hold(&self.load, &meter.bodies, [].iter());
        self.load.count_buffers(meter, 0, 0);
        meter.debt.set(None);
    }

    /// Chooses a client that is closed for a new connection beyond the limit. Also returns whether it is idle.
    pub fn make_room<T: AsRef<Meter>>(
        &self,
        meters: &Meters<T>,
        newcomer: Option<IpAddr>,
        now_ms: u64,
    ) -> Option<(u64, bool)> {
        self.load.overload.note_shed(Resource::Connections, now_ms);
        let mut evictions = self.evictions.borrow_mut();
        let idle = evictions.idle(meters, now_ms);
        let meter = idle.or_else(|| evictions.busy(meters, newcomer, now_ms))?;
        meter.evictable_since_ms.set(None);
        Some((meter.id, idle.is_some()))
    }

    /// Call this several times a second. While the core itself is late, `is_on_time` is false, because a peer
    /// that seems slow may be waiting for the core.
    pub fn sweep<T: AsRef<Meter>>(
        &self,
        meters: &Meters<T>,
        is_on_time: bool,
        now_ms: u64,
        order: &mut impl FnMut(u64, Order),
    ) {
        let load = &self.load;
        let open = load.connections.load(Relaxed);
        let excess = open.saturating_sub(load.connections_in_memory().min(self.room_for_frames()));
        if excess > 0 || load.has_waiting_frames() {
            load.note_wanted(now_ms);
        }
        if is_on_time {
            self.close_hoarders(meters, now_ms, order);
        }
        for _ in 0..excess.div_ceil(load.cores) {
            load.overload.note_shed(Resource::Connections, now_ms);
            let Some(meter) = self.evictions.borrow_mut().idle(meters, now_ms) else {
                break;
            };
            meter.evictable_since_ms.set(None);
            order(meter.id, Order::Close(EndReason::Idle));
        }
        self.sweep_frames(is_on_time, now_ms, order);
    }

    /// While others want memory, closes the connections whose peers have been in debt longest. A closed
    /// connection stops counting at once, so the cores together close no more than necessary.
    fn close_hoarders<T: AsRef<Meter>>(
        &self,
        meters: &Meters<T>,
        now_ms: u64,
        order: &mut impl FnMut(u64, Order),
    ) {
        let is_contended = || self.load.is_contended(now_ms);
        if !is_contended() {
            return;
        }
        let all = meters.values().map(|meter| (**meter).as_ref());
        let debtors = all.filter_map(|meter| Some((meter.debt.get()?.since_ms, meter)));
        let mut hoarders: Vec<_> = debtors
            .filter(|(since_ms, _)| now_ms >= since_ms + HOARDING_MS)
            .collect();
        hoarders.sort_by_key(|(since_ms, meter)| (*since_ms, meter.id));
        for (_, meter) in hoarders.into_iter().take_while(|_| is_contended()) {
            self.load.overload.note_shed(Resource::Memory, now_ms);
            self.release_buffers(meter);
            order(meter.id, Order::Close(EndReason::Memory));
        }
    }
}
