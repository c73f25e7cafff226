//! The event loop of one load thread (a core): sends scheduled requests and drives its connections.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, VecDeque};
use std::rc::Weak;
use std::sync::Arc;
use std::sync::mpsc;
use std::task::{Context, Poll};

use bytes::Bytes;
use namesrv::rt::Received;

use super::Message;
use super::broker::{Broker, Effect};
use super::buffers::Buffers;
use super::capacity::{LISTED_BYTES, LISTED_MEMBER_BYTES, RECEIVE_BYTES};
use super::conn::{Arrival, Conn, Held, Link, decrypt};
use super::inbound::{Denied, TooLarge};
use super::lag::WorkClock;
use crate::host;
use crate::interrupt;
use crate::judge::lists::KnownEntries;
use crate::judge::measure::{Milestone, RECORD_DELAY, Recorder, Sent, Timing};
use crate::judge::merged::MergedTables;
use crate::judge::run::Run;
use crate::judge::{Fault, JudgeQueue, KnownAnswers, WATCH_BY_ROUTE, herd};
use crate::plan::request::{Op, Request};
use crate::plan::schedule::{Action, Peer, Schedule, peers};
use crate::units::{Nanos, SECOND};

/// Maximum number of socket reads before a connection yields.
const RECEIVES_PER_POLL: usize = 4;
/// Bytes per second that a simulated slow reader (`--slow-readers`) reads from its socket.
const SLOW_BYTES: usize = 16 << 10;
const SLOW_IN_FLIGHT: usize = 16;
/// Maximum number of new broker list entries that a load thread parses per response. Load threads verify
/// lists themselves when the verifier thread's queue is full. The limit keeps that work from delaying
/// requests.
const ENTRIES_PER_LIST: usize = 128;
/// Maximum number of scheduled events that one call of `send_due` handles. The limit lets a load
/// thread read responses even when it is behind schedule.
const EVENTS_PER_BATCH: usize = 256;

pub(super) struct Core {
    pub(super) run: Arc<Run>,
    pub(super) weak_self: Weak<RefCell<Self>>,
    /// The brokers and clients that this thread simulates, brokers first. A peer's index here is
    /// called its slot, and is also its index in `conns` and `brokers`.
    pub(super) peers: Vec<Peer>,
    pub(super) conns: Vec<Conn>,
    pub(super) brokers: Vec<Broker>,
    pub(super) slots: HashMap<Peer, usize>,
    pub(super) stage: Stage,
    /// For each of `peers`, whether it has finished its setup: connected and, if it is a broker, registered.
    pub(super) is_set_up: Vec<bool>,
    schedule: Schedule,
    /// Brokers waiting to start, with their scheduled times.
    pub(super) due_starts: VecDeque<(Peer, Nanos)>,
    /// Actions waiting for their peer's turn to reconnect. Each tuple holds the arguments for [`Core::act`].
    pub(super) due_reconnects: VecDeque<(Peer, Action, Nanos, u32)>,
    /// Connection attempts in progress, as indexes into `conns`. Used to limit how many peers from
    /// `due_starts` and `due_reconnects` connect at once.
    pub(super) starting: Vec<usize>,
    /// Actions to run again, each with the time at which it is due. The earliest comes first.
    pub(super) retries: BinaryHeap<Reverse<(Nanos, Peer, Action)>>,
    /// Requests that wait to be encoded. The first one is in progress.
    pub(super) encoding: VecDeque<Job>,
    pub(super) recorder: Recorder,
    pub(super) work: Arc<WorkClock>,
    pub(super) known: KnownAnswers,
    pub(super) lists: KnownEntries,
    pub(super) tables: MergedTables,
    /// With `--first-lists`, the indexes of the brokers that have not yet received a complete broker list.
    pub(super) without_list: Vec<usize>,
    /// Received bytes not yet added to the run's shared counters.
    received_bytes: u64,
    /// Body of the last full broker list. Incoming lists are compared with it as their bytes arrive. Most are
    /// identical, and need no buffer of their own.
    pub(super) last_list: Option<Bytes>,
    /// When the requests in flight were last checked for timeouts.
    pub(super) scanned_at: Nanos,
    pub(super) verifier_queue: JudgeQueue,
    pub(super) messages: mpsc::Sender<Message>,
    receive_buffer: Vec<u8>,
    buffers: Buffers,
    /// Index of the current one-second reporting interval.
    second: usize,
    /// Wall time and CPU time at the start of the current reporting interval.
    second_began: (Nanos, Nanos),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Peers are connecting. `started` counts the peers that have begun their setup, and `ready`
    /// those that have finished it.
    Setup {
        began: Nanos,
        started: usize,
        ready: usize,
    },
    /// All peers of this load thread are set up. The thread waits for the other load threads.
    Ready,
    /// Scheduled requests are being sent. The field is the time at which the schedule started.
    Running(Nanos),
    /// Nothing new is sent, but responses may still come.
    Draining,
    Over,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnPoll {
    /// The socket may have more data. The connection's task should yield and then poll again.
    More,
    Ended,
}

/// A request that has yet to be encoded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Job {
    pub(super) slot: usize,
    pub(super) generation: u32,
    pub(super) opaque: i32,
    pub(super) sent: Sent,
}

impl Core {
    pub(super) fn new(
        run: Arc<Run>,
        core: usize,
        cores: usize,
        verifier_queue: JudgeQueue,
        messages: mpsc::Sender<Message>,
    ) -> Self {
        let peers = peers(&run.plan.options, core, cores);
        let conn = |peer: &Peer| {
            let mut conn = Conn::default();
            conn.allowance = matches!(peer, Peer::SlowReader(_)).then_some(0);
            conn
        };
        let broker = |peer: &Peer| match peer {
            Peer::Broker(number) => Some(Broker::new(*number)),
            _ => None,
        };
        let (options, groups) = (&run.plan.options, run.plan.topology.groups as usize);
        let list_bytes = groups * LISTED_BYTES + options.brokers as usize * LISTED_MEMBER_BYTES;
        let has_changing_lists = options.cold_start || options.lose > 0.0;
        let brokers: Vec<Broker> = peers.iter().map_while(broker).collect();
        Self {
            buffers: Buffers::prepared(if has_changing_lists { list_bytes } else { 0 }),
            conns: peers.iter().map(conn).collect(),
            is_set_up: vec![false; peers.len()],
            tables: MergedTables::new(brokers.len()),
            without_list: (0..brokers.len())
                .filter(|_| run.plan.options.first_lists)
                .collect(),
            received_bytes: 0,
            brokers,
            slots: peers.iter().copied().zip(0..).collect(),
            schedule: Schedule::new(&run.plan, &peers),
            retries: BinaryHeap::new(),
            due_starts: VecDeque::new(),
            due_reconnects: VecDeque::new(),
            starting: Vec::new(),
            encoding: VecDeque::new(),
            recorder: Recorder::new(
                options.clone(),
                Arc::clone(&run.stalls),
                Arc::clone(&run.lag),
            ),
            work: Arc::default(),
            known: KnownAnswers::default(),
            lists: KnownEntries::new(ENTRIES_PER_LIST),
            receive_buffer: vec![0; RECEIVE_BYTES],
            stage: Stage::Setup {
                began: host::now(),
                started: 0,
                ready: 0,
            },
            last_list: None,
            scanned_at: 0,
            second: 0,
            second_began: (0, 0),
            weak_self: Weak::new(),
            run,
            peers,
            verifier_queue,
            messages,
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.stage == Stage::Over
    }

    /// Does all work that is due now, such as retries, scheduled requests and reports. Moves on to
    /// the next [`Stage`] when the current one is complete.
    pub(super) fn tick(&mut self) {
        if self.run.abort_reason().is_some() {
            self.verifier_queue.close();
            self.stage = Stage::Over;
            return;
        }
        if interrupt::is_received() && !self.is_over() {
            self.stage = Stage::Draining;
        }
        let now = host::now();
        self.run.note_wrong(&self.recorder.findings.examples);
        while let Some(known) = self.verifier_queue.next_right() {
            self.known.insert(known);
        }
        while let Some(Reverse((at, peer, action))) = self.retries.peek().copied()
            && at <= now
            && self.stage != Stage::Draining
            && !self.run.is_server_away()
        {
            self.retries.pop();
            match (peer, self.stage) {
                // Queue the reconnect, to avoid a thundering herd after a server restart. Clients go first,
                // so that they read routes while the brokers are still reconnecting.
                (Peer::Client(_), Stage::Running(_)) => {
                    self.due_reconnects.push_front((peer, action, at, 0));
                }
                _ => self.act(peer, action, at, 0),
            }
        }
        let received_bytes = std::mem::take(&mut self.received_bytes);
        if self.run.started_at().is_some() && now >= self.run.measured_from() {
            self.run.tally.received_bytes.add(received_bytes);
        }
        match self.stage {
            Stage::Setup { .. } => self.set_up(now),
            Stage::Ready => {
                if let Some(start) = self.run.started_at() {
                    self.recorder.begin(&self.run.phases, start);
                    // Cancel the heartbeat timers of the setup. From now on, `schedule` triggers heartbeats.
                    self.retries
                        .retain(|Reverse((.., action))| *action != Action::Heartbeat);
                    self.stage = Stage::Running(start);
                    self.start_closed_loop(start);
                }
            }
            Stage::Running(start) => {
                self.send_due(now, start);
                self.close_timed_out(now);
                self.end_second(now, start);
                if now >= start + self.run.phases.end {
                    self.stage = Stage::Draining;
                }
            }
            Stage::Draining => self.drain(now),
            Stage::Over => {}
        }
    }

    pub(super) fn until_next_event(&self) -> Nanos {
        let next = match self.stage {
            Stage::Running(start) => self.schedule.next_at().map(|at| start + at),
            _ => None,
        };
        next.unwrap_or(Nanos::MAX).saturating_sub(host::now())
    }

    pub(super) fn close_all(&mut self) {
        for conn in &mut self.conns {
            conn.close();
        }
    }

    /// Sends and receives on one connection. Returns `Ready(Ended)` if the connection has closed,
    /// and `Ready(More)` if its task should yield and then poll again.
    pub(super) fn poll_conn(
        &mut self,
        slot: usize,
        generation: u32,
        cx: &mut Context<'_>,
    ) -> Poll<ConnPoll> {
        self.send_due_now();
        if self.conns[slot].generation != generation {
            return Poll::Ready(ConnPoll::Ended);
        }
        self.conns[slot].waker = Some(cx.waker().clone());
        if let Err(error) = self.conns[slot].flush(Some(cx)) {
            self.disconnected(slot, &error.to_string());
            return Poll::Ready(ConnPoll::Ended);
        }
        for _ in 0..RECEIVES_PER_POLL {
            let conn = &mut self.conns[slot];
            let limit = conn.allowance.unwrap_or(RECEIVE_BYTES).min(RECEIVE_BYTES);
            let Link::Open(stream) = &mut conn.link else {
                return Poll::Ready(ConnPoll::Ended);
            };
            if limit == 0 {
                return Poll::Pending;
            }
            let problem = match stream.poll_recv_timestamped(cx, &mut self.receive_buffer[..limit])
            {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(Received { bytes: 0, .. })) => {
                    Some("the server closed the connection".to_owned())
                }
                Poll::Ready(Ok(received)) => self.received(slot, received),
                Poll::Ready(Err(error)) => Some(error.to_string()),
            };
            if let Some(problem) = problem {
                self.disconnected(slot, &problem);
            }
        }
        Poll::Ready(ConnPoll::More)
    }

    /// Handles the responses that a read has put into `receive_buffer`. Returns an error
    /// message if the data is invalid, in which case the caller closes the connection.
    fn received(&mut self, slot: usize, received: Received) -> Option<String> {
        let (bytes, at) = (received.bytes, received.at.and_then(host::from_wall_clock));
        self.received_bytes += bytes as u64;
        if let Some(allowance) = &mut self.conns[slot].allowance {
            *allowance -= bytes;
        }
        let generation = self.conns[slot].generation;
        let tls = self.conns[slot].tls.as_mut();
        let plain = match tls
            .map(|tls| decrypt(tls, &self.receive_buffer[..bytes]))
            .transpose()
        {
            Ok(plain) => plain,
            Err(error) => return Some(error.to_string()),
        };
        let buffer = std::mem::take(&mut self.receive_buffer);
        let mut input = plain.as_deref().unwrap_or_else(|| &buffer[..bytes]);
        let mut problem = None;
        let mut is_first = self.conns[slot].inbound.is_between_frames();
        while !input.is_empty() && problem.is_none() && self.conns[slot].generation == generation {
            let conn = &mut self.conns[slot];
            let expected = |opaque| {
                let mut requests = conn.in_flight.iter();
                let request = requests.find(|request| request.opaque == opaque)?;
                match (request.sent.request, &self.last_list) {
                    (Request::BrokerList, Some(last)) => Some(last.clone()),
                    (request, _) => self.known.body(&request),
                }
            };
            match conn
                .inbound
                .next_in(&mut self.buffers, &mut input, expected)
            {
                Ok(Some(answer)) => {
                    let is_single_read = std::mem::take(&mut is_first) && input.is_empty();
                    self.answered(slot, answer, Arrival { at, is_single_read });
                }
                Ok(None) => {}
                Err(error) => {
                    if error.is::<Denied>() || error.is::<TooLarge>() {
                        self.run.abort(error.to_string());
                    }
                    self.recorder.fault(Fault::Garbled, error.to_string());
                    problem = Some(error.to_string());
                }
            }
        }
        self.receive_buffer = buffer;
        self.flush(slot);
        problem
    }

    /// Queues a request; [`flush`](Self::flush) sends it.
    pub(super) fn submit(
        &mut self,
        slot: usize,
        op: Op,
        request: Request,
        due: Nanos,
        milestone: Option<(Milestone, Nanos)>,
    ) {
        let sent = self.recorder.send(op, request, due, milestone);
        self.enqueue(slot, sent, Timing::default());
    }

    pub(super) fn flush(&mut self, slot: usize) {
        // Ignore a send error here. The connection's own task will notice the failure and handle it.
        let _ = self.conns[slot].flush(None);
    }

    pub(super) fn send_due_now(&mut self) {
        if let Stage::Running(start) = self.stage {
            self.send_due(host::now(), start);
        }
    }

    fn send_due(&mut self, now: Nanos, start: Nanos) {
        let run = Arc::clone(&self.run);
        // When all clients poll at the same moment (a thundering herd), send each client's route reads with
        // one system call. With one call per read, loadgen would be slower than the server.
        let is_herd = herd::limit(&run.plan.options).is_some() && !run.is_server_away();
        let mut unflushed = None;
        for _ in 0..EVENTS_PER_BATCH {
            let elapsed = now.checked_sub(start);
            let due = elapsed.and_then(|elapsed| self.schedule.pop_due(&run.plan, elapsed));
            let Some(event) = due else {
                break;
            };
            run.lag.note(start + event.at, now);
            match (event.peer, event.action) {
                (peer, Action::Start) => self.due_starts.push_back((peer, start + event.at)),
                (peer, Action::Heartbeat) if self.must_reconnect(peer) => {
                    let heartbeat = (peer, event.action, start + event.at, event.count);
                    self.due_reconnects.push_back(heartbeat);
                }
                (peer @ Peer::Client(client), Action::Read) if is_herd => {
                    let slot = self.slots[&peer];
                    if let Some(other) = unflushed.replace(slot).filter(|other| *other != slot) {
                        self.flush(other);
                    }
                    self.connect(slot);
                    self.read(slot, client, event.count, start + event.at);
                }
                (peer, action) => self.act(peer, action, start + event.at, event.count),
            }
        }
        if let Some(slot) = unflushed {
            self.flush(slot);
        }
        self.connect_due_peers(now);
    }

    pub(super) fn act(&mut self, peer: Peer, action: Action, due: Nanos, count: u32) {
        if self.run.is_server_away() && action != Action::Lose {
            // The server is down, so drop the action. Only a broker's start is retried.
            if action == Action::Start {
                self.retries.push(Reverse((due, peer, action)));
            }
            return;
        }
        let slot = self.slots[&peer];
        if !matches!(peer, Peer::Broker(_)) {
            self.connect(slot);
        }
        let has_overload = self.run.plan.options.has_overload();
        match peer {
            Peer::Broker(_)
                if has_overload
                    && action == Action::ReadBrokerList
                    && self.conns[slot].awaits_list() =>
            {
                self.recorder.now.skipped += 1
            }
            Peer::Broker(_) => {
                let run = Arc::clone(&self.run);
                let effects = self.brokers[slot].act(&run, action, due, count, host::now());
                let must_wait = matches!(
                    effects[..],
                    [Effect::Skip | Effect::Retry(Action::Start, 0)]
                );
                if must_wait && self.brokers[slot].is_waiting() {
                    let is_behind_mass_start = self.is_in_mass_start(slot);
                    let lag_before = self.conns[slot].lag(host::now());
                    self.conns[slot].held.push_back(Held {
                        action,
                        due,
                        count,
                        is_behind_mass_start,
                        lag_before,
                        behind_encoding: 0,
                    });
                } else {
                    self.apply_effects(slot, effects, due, Timing::default());
                    self.release_held(slot);
                }
            }
            Peer::Client(client) => self.read(slot, client, count, due),
            Peer::Watcher if has_overload => {
                let (op, request) = WATCH_BY_ROUTE;
                self.submit(slot, op, request, due, None);
            }
            Peer::Watcher => self.submit(slot, Op::BrokerListCheck, Request::BrokerList, due, None),
            Peer::SlowReader(_) => {
                self.conns[slot].allowance = Some(SLOW_BYTES);
                self.conns[slot].wake();
                if self.conns[slot].in_flight.len() < SLOW_IN_FLIGHT {
                    // A due time of 0 is before the measurement starts, so this request is not measured.
                    self.submit(slot, Op::BrokerList, Request::BrokerList, 0, None);
                }
            }
        }
        self.flush(slot);
    }

    fn read(&mut self, slot: usize, client: u32, count: u32, due: Nanos) {
        let index = count % self.run.plan.options.client_topics;
        let request = self.run.plan.client_request(client, index);
        let sent = self.recorder.send(Op::Route, request, due, None);
        let timing = Timing {
            is_mass_start: herd::limit(&self.run.plan.options).is_some(),
            ..Timing::default()
        };
        self.enqueue(slot, sent, timing);
    }

    /// Sends a client's next route read after the response to request `opaque`. Used in a closed
    /// loop (`--closed`), where each response triggers the next request.
    pub(super) fn read_next(&mut self, slot: usize, opaque: i32) {
        if let (Stage::Running(_), Peer::Client(client)) = (self.stage, self.peers[slot]) {
            self.read(slot, client, opaque as u32, host::now());
        }
    }

    fn start_closed_loop(&mut self, start: Nanos) {
        let options = &self.run.plan.options;
        let pipeline = if options.closed { options.pipeline } else { 0 };
        for slot in 0..self.peers.len() {
            if let Peer::Client(client) = self.peers[slot] {
                (0..pipeline).for_each(|count| self.read(slot, client, count, start));
                self.flush(slot);
            }
        }
    }

    /// Sends one second's statistics to the main thread, [`RECORD_DELAY`] after that second has ended. `tick`
    /// sends the last second of the run.
    fn end_second(&mut self, now: Nanos, start: Nanos) {
        let began = start + self.run.phases.measure_from + self.second as Nanos * SECOND;
        if self.second_began.0 < began && now >= began {
            self.second_began = (now, host::thread_cpu());
        }
        let ends = began + SECOND;
        if now >= ends + RECORD_DELAY && ends < start + self.run.phases.end {
            self.report(now);
            self.second += 1;
        }
    }

    pub(super) fn report(&mut self, now: Nanos) {
        let mut interval = self.recorder.take(now);
        let (began, cpu_began) = self.second_began;
        let (ended, cpu) = (host::now(), host::thread_cpu());
        interval.busy = cpu - cpu_began;
        interval.wall = ended - began;
        self.second_began = (ended, cpu);
        // Sending fails only if the run has failed and the main thread no longer listens.
        let second = Message::Second(self.second, Box::new(interval));
        let _ = self.messages.send(second);
    }
}
