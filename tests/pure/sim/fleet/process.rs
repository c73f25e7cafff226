//! One process of a server: production's writer, and the connections on its cores.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use namesrv::route::Now;
use namesrv::route::command::{Command, Envelope, Origin, Outcome, Registration};
use namesrv::route::liveness::Source;
use namesrv::route::liveness::connections::{Arrival, Ticket};
use namesrv::route::recovery::compare::Peer;
use namesrv::route::recovery::file::{encode, read_copy};
use namesrv::route::snapshot::Snapshot;
use namesrv::route::table::Table;
use namesrv::route::writer::{Action, Phase, Writer};
use namesrv::wire::pace::{Pace, run_to_end};
use testkit::rng::Rng;

use super::host::Host;
use super::twin::Twin;
use super::{Fault, STEP_MS, Setup};

const FOLLOW_MS: u64 = 3000;

pub(super) struct Process {
    setup: Setup,
    /// Each process has its own monotonic clock.
    clock_offset_ms: u64,
    writer: Writer,
    pub(super) published: Arc<Snapshot>,
    pub(super) twin: Twin,
    /// When it last thawed. It cannot tell exactly when its stall began.
    pub(super) thawed_ms: u64,
    sockets: BTreeMap<usize, Socket>,
    last_ticket: AtomicU64,
    tick_at_ms: u64,
    /// The server that it follows, with the clock offset of that one's process.
    peer: Option<(usize, u64, Peer)>,
    follow_at_ms: u64,
    /// From and until when it stalls.
    pub(super) frozen: Option<(u64, u64)>,
    /// The requests that the kernel has received meanwhile, for each core.
    queued: Vec<VecDeque<(usize, Message)>>,
    queued_by_administrators: Vec<Command>,
    /// By broker address: the state that its last full registration had, unless an older one followed.
    pub(super) registered: BTreeMap<String, u64>,
    /// Cluster and address of the brokers that had registered here, and that the last tick removed.
    pub(super) expired: Vec<String>,
    rng: Rng,
}

struct Socket {
    core: usize,
    /// The connection's number, once a core has accepted it.
    conn: Option<u64>,
    opened_ms: u64,
    is_closed_by_peer: bool,
    /// The address of the broker whose registration was accepted on it.
    broker: Option<String>,
    /// Its registrations since the last one of that broker on another connection.
    registrations_in_a_row: usize,
}

pub(super) enum Message {
    Register(Box<Registration>, Stamp),
    /// Cluster and address.
    Heartbeat(&'static str, String),
    Close,
}

/// Describes a registration for the checks.
pub(super) struct Stamp {
    /// Identifies the state of the broker.
    pub(super) changed_ms: u64,
    pub(super) is_complete: bool,
    /// The requests of the same split registration that have preceded this one.
    pub(super) earlier_parts: usize,
}

impl Message {
    pub(super) fn after_parts(mut self, count: usize) -> Self {
        if let Self::Register(_, stamp) = &mut self {
            stamp.earlier_parts = count;
        }
        self
    }

    fn is_change_of_one_topic(&self) -> bool {
        matches!(self, Self::Register(r, stamp) if r.body.topics.len() == 1 && !stamp.is_complete)
    }
}

impl Process {
    pub(super) fn new(
        setup: Setup,
        table: Table,
        origin: Option<(usize, u64, Peer)>,
        now: Now,
        now_ms: u64,
        rng: Rng,
    ) -> Self {
        Self {
            setup,
            clock_offset_ms: now.mono_ms - now_ms,
            published: Arc::new(table.snapshot()),
            writer: Writer::new(table, Default::default()),
            twin: Twin::new(now),
            thawed_ms: now_ms,
            sockets: BTreeMap::new(),
            last_ticket: AtomicU64::new(0),
            tick_at_ms: now_ms,
            peer: origin,
            follow_at_ms: now_ms,
            frozen: None,
            queued: (0..setup.cores).map(|_| VecDeque::new()).collect(),
            queued_by_administrators: Vec::new(),
            registered: BTreeMap::new(),
            expired: Vec::new(),
            rng,
        }
    }

    pub(super) fn now(&self, now_ms: u64) -> Now {
        now_at(self.clock_offset_ms, now_ms)
    }

    pub(super) fn is_open(&self, socket: usize) -> bool {
        self.sockets.contains_key(&socket)
    }

    pub(super) fn has_accepted_a_registration(&self, socket: usize) -> bool {
        self.sockets
            .get(&socket)
            .is_some_and(|s| s.broker.is_some())
    }

    pub(super) fn open(&mut self, socket: usize, now_ms: u64) {
        let new = Socket {
            core: self.rng.below(self.setup.cores as u64) as usize,
            conn: None,
            opened_ms: now_ms,
            is_closed_by_peer: false,
            broker: None,
            registrations_in_a_row: 0,
        };
        self.sockets.insert(socket, new);
    }

    pub(super) fn close(&mut self, socket: usize, loses_changes: bool, now_ms: u64) {
        if let Some(state) = self.sockets.get_mut(&socket) {
            state.is_closed_by_peer = true;
            self.queued[state.core].retain(|(other, message)| {
                !(loses_changes && *other == socket && message.is_change_of_one_topic())
            });
            self.receive(socket, Message::Close, now_ms);
        }
    }

    pub(super) fn receive(&mut self, socket: usize, message: Message, now_ms: u64) {
        match self.frozen {
            Some(_) => self.queued[self.sockets[&socket].core].push_back((socket, message)),
            None => self.handle(socket, message, now_ms),
        }
    }

    pub(super) fn administer(&mut self, command: Command, now_ms: u64) {
        match self.frozen {
            Some(_) => self.queued_by_administrators.push(command),
            None => drop(self.apply(0, command, now_ms)),
        }
    }

    /// Thaws, ticks and follows, if that is due.
    pub(super) fn step<'a>(
        &mut self,
        sources: &[usize],
        now_ms: u64,
        peer: &impl Fn(usize) -> &'a Host,
    ) {
        let now = self.now(now_ms);
        if self.frozen.is_some_and(|(_, until_ms)| now_ms < until_ms) {
            return;
        }
        let is_told = self.setup.fault != Some(Fault::StallIgnored);
        if is_told {
            self.writer.note_running(now, STEP_MS);
            self.twin.writer.note_running(now, STEP_MS);
        }
        self.expired.clear();
        if now_ms >= self.tick_at_ms {
            self.tick(now_ms);
        }
        if self.frozen.is_some() {
            self.thawed_ms = now_ms;
        }
        // Cores report only stalls that may make brokers reconnect, and perhaps after the tick.
        if let Some((since_ms, _)) = self.frozen.take()
            && is_told
            && now_ms - since_ms >= 2000
        {
            self.writer.core_stalled(now, now_ms - since_ms);
            self.twin.writer.core_stalled(now, now_ms - since_ms);
        }
        self.twin.act();
        self.act();
        self.handle_queued(now_ms);
        if now_ms >= self.follow_at_ms && self.published.should_follow(now.mono_ms) {
            self.follow_at_ms = now_ms + FOLLOW_MS;
            self.follow(sources, now_ms, peer);
        }
    }

    fn tick(&mut self, now_ms: u64) {
        let (before, now, pace) = (
            Arc::clone(&self.published),
            self.now(now_ms),
            Pace::default(),
        );
        run_to_end(self.writer.tick(now, 0, Phase::Serving, &pace));
        run_to_end(self.twin.writer.tick(now, 0, Phase::Serving, &pace));
        self.twin.act();
        self.tick_at_ms = now_ms + self.setup.tick_ms;
        self.act();
        if !Arc::ptr_eq(&before, &self.published) {
            let brokers = run_to_end(before.brokers(&pace))
                .into_iter()
                .map(|broker| broker.live);
            let expired = brokers.filter(|entry| {
                entry.live.source() == Source::Registered && !entry.live.is_alive()
            });
            self.expired = expired
                .map(|entry| format!("{} {}", entry.cluster, entry.addr))
                .collect();
        }
    }

    /// The cores run in any order.
    fn handle_queued(&mut self, now_ms: u64) {
        while self.queued.iter().any(|queue| !queue.is_empty()) {
            let core = self.rng.below(self.setup.cores as u64) as usize;
            if let Some((socket, message)) = self.queued[core].pop_front() {
                self.handle(socket, message, now_ms);
            }
        }
        for command in take(&mut self.queued_by_administrators) {
            self.apply(0, command, now_ms);
        }
    }

    fn handle(&mut self, socket: usize, message: Message, now_ms: u64) {
        let Some(conn) = self.accept(socket, now_ms) else {
            return;
        };
        match message {
            Message::Heartbeat(cluster, addr) => {
                for tables in [&self.published, &self.twin.published] {
                    let entry = tables.live(cluster, &addr);
                    entry.inspect(|entry| _ = entry.live.touch(self.now(now_ms).mono_ms));
                }
            }
            Message::Close => {
                self.sockets.remove(&socket);
                self.apply(
                    conn,
                    Command::Gone {
                        follows_delay: false,
                    },
                    now_ms,
                );
            }
            Message::Register(registration, stamp) => {
                let addr = registration.identity.broker_addr.clone();
                if let Some(Outcome::Registered(_)) =
                    self.apply(conn, Command::Register(registration), now_ms)
                {
                    self.note_registration(socket, addr, &stamp);
                }
            }
        }
    }

    /// The number of a connection, unless the server has closed it.
    fn accept(&mut self, socket: usize, now_ms: u64) -> Option<u64> {
        let state = self.sockets.get_mut(&socket)?;
        let arrival = Arrival {
            opened_ms: self.clock_offset_ms + state.opened_ms,
            is_closed_by_peer: state.is_closed_by_peer,
        };
        let is_inspected =
            self.setup.cores > 1 && self.setup.fault != Some(Fault::AcceptOrderTrusted);
        Some(*state.conn.get_or_insert_with(|| {
            let ticket = Ticket::take(&self.last_ticket, self.clock_offset_ms + now_ms);
            ticket.number(
                state.core,
                self.setup.cores,
                is_inspected.then_some(arrival),
            )
        }))
    }

    /// While a broker has two connections, their requests may overtake each other, as in Java.
    /// An old request can also arrive between the parts of a split registration.
    fn note_registration(&mut self, socket: usize, addr: String, stamp: &Stamp) {
        self.sockets.get_mut(&socket).unwrap().broker = Some(addr.clone());
        let mut connections = 0;
        for (number, state) in &mut self.sockets {
            if *number == socket {
                state.registrations_in_a_row += 1;
                connections += 1;
            } else if state.broker.as_ref() == Some(&addr) {
                state.registrations_in_a_row = 0;
                connections += 1;
            }
        }
        let is_unbroken = self.sockets[&socket].registrations_in_a_row > stamp.earlier_parts;
        if stamp.is_complete && is_unbroken && connections == 1 {
            self.registered.insert(addr, stamp.changed_ms);
        } else {
            self.registered.remove(&addr);
        }
    }

    fn apply(&mut self, conn: u64, command: Command, now_ms: u64) -> Option<Outcome> {
        let origin = Origin {
            core: 0,
            conn,
            code: 0,
            opaque: 0,
            oneway: true,
        };
        let now = self.now(now_ms);
        self.twin.apply(origin, &command, &self.published, now);
        let envelope = Envelope { origin, command };
        run_to_end(
            self.writer
                .apply(envelope, now, Phase::Serving, &Pace::default()),
        );
        self.act()
    }

    fn act(&mut self) -> Option<Outcome> {
        let mut last = None;
        while let Some(action) = run_to_end(self.writer.next_action(&Pace::default())) {
            match action {
                Action::Publish(snapshot) => {
                    self.published = snapshot;
                    self.twin.is_due.set(true);
                }
                Action::Perform(effects) => {
                    let is_closed = |conn| effects.close.contains(&conn);
                    self.sockets
                        .retain(|_, socket| !socket.conn.is_some_and(is_closed));
                }
                Action::Answer(mut outcomes) => last = outcomes.pop(),
                Action::Write(_) | Action::ReadSettings => {}
            }
        }
        last.map(|(_, outcome)| outcome)
    }

    fn follow<'a>(&mut self, sources: &[usize], now_ms: u64, peer: &impl Fn(usize) -> &'a Host) {
        let is_connected = |(index, offset_ms, _): &(usize, u64, Peer)| {
            let serving = peer(*index).serving(now_ms);
            serving.is_some_and(|(_, now)| now.mono_ms - now_ms == *offset_ms)
        };
        self.peer = self.peer.take().filter(is_connected).or_else(|| {
            let (index, _, now) = best_source(sources, now_ms, peer)?;
            Some((index, now.mono_ms - now_ms, Peer::default()))
        });
        let (now, pace) = (self.now(now_ms), Pace::default());
        let Some((index, _, state)) = &mut self.peer else {
            return;
        };
        let (theirs, their_now) = peer(*index).serving(now_ms).unwrap();
        let bytes = run_to_end(encode(theirs, their_now, &pace));
        let copy = read_copy(&bytes, usize::MAX, now).unwrap();
        let corrections = state.compare(&copy, &self.published, now.mono_ms);
        run_to_end(self.writer.correct(corrections, now, Phase::Serving, &pace));
        self.act();
    }
}

pub(super) fn best_source<'a>(
    sources: &[usize],
    now_ms: u64,
    peer: &impl Fn(usize) -> &'a Host,
) -> Option<(usize, &'a Snapshot, Now)> {
    let serving = sources.iter().filter_map(|index| {
        let (tables, now) = peer(*index).serving(now_ms)?;
        Some((*index, tables, now))
    });
    serving.max_by_key(|(_, tables, now)| (tables.is_ready(now.mono_ms), tables.counts().2))
}

pub(super) fn now_at(clock_offset_ms: u64, now_ms: u64) -> Now {
    Now {
        mono_ms: clock_offset_ms + now_ms,
        wall_ms: 1_700_000_000_000 + now_ms as i64,
    }
}
