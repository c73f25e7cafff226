//! Connects the simulated brokers and clients (peers). During setup, they connect a few at a time.
//! Afterwards, a disconnected peer reconnects when it has a request to send.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use namesrv::rt::{Queue, connect_within, spawn, yield_if_needed, yield_to_io};

use super::conn::{InFlight, Link};
use super::core::{ConnPoll, Core, Stage};
use super::lag::LagClock;
use super::local_ports::source_addr;
use super::{Message, report_panic};
use crate::host;
use crate::plan::request::{Op, Request};
use crate::plan::schedule::{Action, Peer};
use crate::units::{MILLISECOND, Nanos, SECOND};

/// Maximum number of brokers and clients that one load thread sets up at the same time.
const SETUP_CONCURRENCY: usize = 64;
/// Maximum number of brokers per load thread that fetch their first broker list at the same time.
const FIRST_LIST_CONCURRENCY: usize = 16;
/// Limits how many brokers a load thread starts concurrently. The limit is this value divided by the topics
/// per broker, so 400 topics per broker give a limit of 2. Registering 800 topics takes about 1 ms.
const STARTING_TOPICS: u32 = 800;
/// Maximum number of concurrent reconnects per load thread. Each costs loadgen about 0.1 ms of CPU time.
const RECONNECT_CONCURRENCY: usize = 3;
/// Time after which a pending connect stops counting against the concurrency limit. Such a connect is
/// probably waiting for the server, and should not hold up other peers. Measured from the actual `connect`
/// call, which a busy thread may delay.
const STARTING_TIME: Nanos = 5 * MILLISECOND;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for connecting and registering all peers. With `--heartbeat=0`, registered brokers are
/// silent during setup. A NameServer expires a silent broker after 120 s, so setup must end sooner.
const SETUP_LIMIT: Nanos = 100 * SECOND;
/// Setup timeout with `--first-lists`, where every broker also fetches the broker list. It can exceed the
/// NameServer's 120 s broker timeout, because brokers send heartbeats during this setup.
const LONG_SETUP_LIMIT: Nanos = 900 * SECOND;
/// Minimum request timeout during the setup, because a cold server may miss a short `--timeout`.
const MIN_SETUP_TIMEOUT: Nanos = 20 * SECOND;

impl Core {
    /// Starts a task that connects and then serves the connection. Does nothing if the peer is
    /// connected already.
    pub(super) fn connect(&mut self, slot: usize) {
        let conn = &mut self.conns[slot];
        let (Link::Closed, Some(core)) = (&conn.link, self.weak_self.upgrade()) else {
            return;
        };
        conn.link = Link::Connecting;
        conn.since = host::now();
        conn.generation = conn.generation.wrapping_add(1);
        let generation = conn.generation;
        let clock = Arc::new(LagClock::new(&self.work, conn.since));
        conn.lag_clock = Some(Arc::clone(&clock));
        let addr = self.run.addr;
        let source = source_addr(addr, self.peers[slot].number(&self.run.plan.options));
        let is_paced = self.starting.contains(&slot);
        let task = async move {
            if is_paced {
                // Yield before connecting, so that the thread reads responses between two connects.
                // A loopback connect completes at once, so it would not yield by itself.
                yield_to_io().await;
            }
            core.borrow_mut().conns[slot].dialled_at = Some(host::now());
            // The queued requests now wait for the server.
            core.borrow_mut().flush(slot);
            let connected = connect_within(addr, source, CONNECT_TIMEOUT).await;
            {
                let mut core = core.borrow_mut();
                if core.conns[slot].generation != generation {
                    return;
                }
                let tls = core.run.access.begin_tls(addr);
                match connected.and_then(|stream| Ok((stream, tls?))) {
                    Ok((stream, tls)) => {
                        // Without timestamps, latencies end when loadgen reads, and the report says so.
                        let _ = stream.enable_timestamps();
                        core.conns[slot].link = Link::Open(stream);
                        core.conns[slot].tls = tls;
                    }
                    Err(error) => {
                        if matches!(core.stage, Stage::Setup { .. })
                            && error.kind() == ErrorKind::ConnectionRefused
                        {
                            core.run.abort(format!(
                                "the server at {addr} went away before the run began"
                            ));
                        }
                        core.disconnected(slot, &format!("cannot connect: {error}"));
                        return;
                    }
                }
                if !matches!(core.peers[slot], Peer::Broker(_)) {
                    core.peer_ready(slot);
                }
            }
            let poll = || poll_fn(|cx| core.borrow_mut().poll_conn(slot, generation, cx));
            while poll().await == ConnPoll::More {
                yield_if_needed().await;
            }
        };
        let on_panic = report_panic(&self.messages);
        let task = clock.measure(Arc::clone(&self.run.lag), task);
        spawn(self.queue_of(slot), task, |panicked| on_panic(&panicked));
    }

    /// Chooses the task queue for a connection. Brokers get the background queue, so that a backlog
    /// of broker lists does not add to client latency. With `--closed`, brokers share the clients'
    /// queue, because clients that never pause would starve the background queue.
    fn queue_of(&self, slot: usize) -> Queue {
        match self.peers[slot] {
            Peer::Broker(_) if !self.run.plan.options.closed => Queue::Background,
            _ => Queue::Default,
        }
    }

    /// Starts brokers and reconnects peers, a few at a time. Thousands at once would keep loadgen
    /// from reading responses, and inflate the measured latency.
    pub(super) fn connect_due_peers(&mut self, now: Nanos) {
        self.starting.retain(|slot| {
            let conn = &self.conns[*slot];
            let waits_for_server = conn.dialled_at.is_some_and(|at| now >= at + STARTING_TIME);
            matches!(conn.link, Link::Connecting) && !waits_for_server || conn.is_encoding()
        });
        let at_once = STARTING_TOPICS.div_ceil(self.run.plan.options.topics.max(1)) as usize;
        while self.starting.len() < at_once
            && let Some((peer, due)) = self.due_starts.pop_front()
        {
            self.starting.push(self.slots[&peer]);
            self.act(peer, Action::Start, due, 0);
        }
        while self.starting.len() < RECONNECT_CONCURRENCY
            && let Some((peer, action, due, count)) = self.due_reconnects.pop_front()
        {
            self.starting.push(self.slots[&peer]);
            self.act(peer, action, due, count);
        }
    }

    /// Whether a disconnected broker must wait in the reconnect queue, for example after a server restart.
    /// The scenario `overload` bypasses the queue, because the server could expire a broker while it waits.
    pub(super) fn must_reconnect(&self, peer: Peer) -> bool {
        let slot = self.slots[&peer];
        matches!(self.conns[slot].link, Link::Closed)
            && self.brokers[slot].is_up()
            && !self.run.is_server_away()
            && !self.run.plan.options.has_overload()
    }

    /// Marks a peer as set up: connected and, for a broker, registered. It is also called after a
    /// wrong response, so that a faulty server cannot block the setup.
    pub(super) fn peer_ready(&mut self, slot: usize) {
        if let Stage::Setup { ready, .. } = &mut self.stage
            && !std::mem::replace(&mut self.is_set_up[slot], true)
        {
            *ready += 1;
            self.run
                .tally
                .set_up_brokers
                .add((slot < self.brokers.len()).into());
            let _ = self.messages.send(Message::Connected);
        }
    }

    pub(super) fn set_up(&mut self, now: Nanos) {
        let is_cold = self.run.plan.options.cold_start;
        while let Stage::Setup { started, ready, .. } = &mut self.stage
            && *started < self.peers.len()
            && started.saturating_sub(*ready) < SETUP_CONCURRENCY
        {
            let slot = *started;
            *started += 1;
            match self.peers[slot] {
                Peer::Broker(_) if is_cold => self.peer_ready(slot),
                peer @ Peer::Broker(_) => self.act(peer, Action::Start, now, 0),
                _ => self.connect(slot),
            }
        }
        let Stage::Setup { ready, began, .. } = self.stage else {
            return;
        };
        let limit = Op::Register.time_limit(&self.run.plan.options);
        let requests = self.conns.iter().flat_map(|conn| &conn.in_flight);
        let mut starts = requests.filter_map(InFlight::started_at);
        if starts.any(|at| now > at + limit.max(MIN_SETUP_TIMEOUT)) {
            self.run
                .abort("the server stopped responding before the run began".to_owned());
        }
        if ready >= self.peers.len() {
            self.fetch_first_lists(began, now);
            if self.without_list.is_empty() {
                self.stage = Stage::Ready;
                let _ = self.messages.send(Message::Ready);
            }
        } else if now > began + SETUP_LIMIT {
            let last = self.recorder.findings.examples.last();
            let text = format!(
                "only {ready} of {} brokers and clients could connect and register within {} s: {}",
                self.peers.len(),
                SETUP_LIMIT / SECOND,
                last.map_or_default(ToString::to_string),
            );
            let _ = self.messages.send(Message::Failed(text));
            self.stage = Stage::Over;
        }
    }

    /// Makes each broker poll until it has a complete broker list (`--first-lists`), a few brokers
    /// at a time. Does nothing until the brokers of all load threads have registered.
    fn fetch_first_lists(&mut self, began: Nanos, now: Nanos) {
        let options = &self.run.plan.options;
        if self.run.tally.set_up_brokers.get() < options.brokers.into() {
            return;
        }
        let first = self
            .without_list
            .len()
            .saturating_sub(2 * FIRST_LIST_CONCURRENCY);
        let mut next = self.without_list.split_off(first);
        next.retain(|slot| self.brokers[*slot].is_up() && !self.conns[*slot].has_whole_list);
        if !next.is_empty() && now > began + LONG_SETUP_LIMIT {
            let limit = LONG_SETUP_LIMIT / SECOND;
            self.run.abort(format!(
                "not all brokers had their first list within {limit} s"
            ));
        }
        for slot in next.iter().rev().take(FIRST_LIST_CONCURRENCY).copied() {
            if !self.conns[slot].awaits_list() {
                self.connect(slot);
                self.submit(slot, Op::BrokerList, Request::BrokerList, now, None);
                self.flush(slot);
            }
        }
        self.without_list.append(&mut next);
    }
}

#[cfg(test)]
mod tests;
