//! A controller node with the server's loop: confirm, decide, commit, respond.

use std::collections::VecDeque;
use std::ops::Range;

use crate::controller::clock::BLACKOUT_MS;
use crate::controller::{
    Batch, Connection, Decision, Driver, Event, Groups, Heartbeat, Notice, Options, RelayId,
    Request, Response, Rules,
};
use testkit::rng::Rng;

use super::super::frames::{Frame, RELAY_LIMITS};
use super::super::node::beat;
use super::broker::{BROKERS, Broker, owner_of};
use super::calls::{Calls, Message, SimDriver};
use super::incidents::COPY_ADDRESS;
use super::messages::{Evidence, Times};
use super::plants::Plant;
use super::polls::Poller;

pub(super) const SLOW_ROUND_TRIP_MS: u64 = 600;
pub(super) const SLOW_SYNC_MS: u64 = 1500;
/// A follower counts as caught up for this long.
const LEASE_MS: u64 = 2000;

/// Identifies a request: its broker, and the number that the broker gave it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ticket {
    pub(super) broker: usize,
    pub(super) number: u64,
    pub(super) connection: Connection,
}

pub(super) enum Input {
    Heartbeat(Heartbeat<'static>, Connection),
    Closed(Connection),
    Request(Ticket, Request),
    FindLeader(Ticket),
}

pub(super) enum Output {
    Response(Ticket, Response),
    /// The response to [`Input::FindLeader`].
    Leader(Ticket, Option<usize>),
    /// The node has decided these events, which may never be committed.
    Decided {
        events: Vec<Event>,
        has_designation: bool,
    },
    Peer(usize, Message),
    Notice(Notice),
    Reminder(Notice),
}

/// A batch on its way into the log.
pub(super) struct Proposal {
    pub(super) bytes: Vec<u8>,
    pub(super) decided_at: u64,
    /// Its node got nothing from brokers at that time.
    pub(super) was_deaf: bool,
}

#[derive(Default)]
pub(super) struct Log {
    pub(super) leader: Option<usize>,
    pub(super) term: u64,
    /// Until this time, commits can be slow or fail.
    pub(super) faulty_until: u64,
    /// Until this time, links and disks are slow, but nothing fails.
    pub(super) slow_until: u64,
    pub(super) entries: Vec<Proposal>,
    /// Proposals that have timed out, and the times at which they are committed after all.
    pub(super) late: Vec<(u64, Proposal)>,
    /// Until `cut_until`, the first node of each pair cannot call the second.
    pub(super) cuts: Vec<(usize, usize)>,
    pub(super) cut_until: u64,
    /// A minority of the nodes is stopped. They refuse each connection, so the run leaves them out.
    pub(super) lacks_voters: bool,
}

impl Log {
    pub(super) fn reaches(&self, now: u64, from: usize, to: usize) -> bool {
        now >= self.cut_until || !self.cuts.contains(&(from, to))
    }
}

struct Waiting {
    ticket: Ticket,
    request: Request,
    received_at: u64,
}

enum Phase {
    Confirming,
    Deciding(Groups),
    Committing(Decision, u64, bool),
}

struct Round {
    requests: Vec<Waiting>,
    phase: Phase,
    continues_at: u64,
}

pub(super) struct Node {
    pub(super) index: usize,
    node_count: usize,
    pub(super) run: RelayId,
    /// Until this time, a firewall keeps this node from connecting to the leader. It still gets the leader's calls.
    pub(super) cannot_connect_until: u64,
    /// By the broker's index.
    evidence: [Evidence; BROKERS],
    /// When it read its last heartbeat.
    heard_at: u64,
    /// The long gaps between two heartbeats.
    pub(super) blackouts: Vec<Range<u64>>,
    pub(super) calls: Calls,
    plant: Option<Plant>,
    pub(super) rules: Rules,
    pub(super) driver: SimDriver,
    pub(super) poller: Poller,
    pub(super) groups: Groups,
    applied: usize,
    caught_up_at: Option<u64>,
    known_leader: Option<usize>,
    late_reminders: Vec<(u64, Notice)>,
    /// The term in which this node believes that it leads.
    pub(super) leads_in: Option<u64>,
    pub(super) paused_until: u64,
    /// Until this time, the node hears nothing of the log or of a new leader.
    pub(super) cut_off_until: u64,
    /// Until this time, the node gets nothing from brokers.
    pub(super) deaf_until: u64,
    /// The bytes in the node's sockets.
    pub(super) inbox: VecDeque<Input>,
    waiting: Vec<Waiting>,
    round: Option<Round>,
}

/// Applies an entry of the log, and returns its batch unless that was outdated.
pub(super) fn apply(groups: &mut Groups, entry: &Proposal, plant: Option<Plant>) -> Option<Batch> {
    let mut batch = Batch::from_bytes(&entry.bytes).unwrap();
    if plant == Some(Plant::IgnoresBaseVersion) {
        batch.base_version = groups.version();
    }
    groups.apply_batch(&batch).ok().map(|()| batch)
}

impl Node {
    pub(super) fn new(
        index: usize,
        nodes: usize,
        run: RelayId,
        mut options: Options,
        plant: Option<Plant>,
    ) -> Self {
        options.elect_unclean_master |= plant == Some(Plant::ElectsUnclean);
        let others = (0..nodes).filter(|other| *other != index);
        let peers: Vec<_> = others.map(|other| other.to_string()).collect();
        let mut rules = Rules::new(options, 0);
        Self {
            index,
            node_count: nodes,
            run,
            driver: Driver::new(
                &mut rules,
                run,
                peers.iter().map(String::as_str),
                RELAY_LIMITS,
            ),
            cannot_connect_until: 0,
            evidence: Default::default(),
            heard_at: 0,
            blackouts: Vec::new(),
            calls: Calls::default(),
            plant,
            rules,
            poller: Poller::default(),
            groups: Groups::default(),
            applied: 0,
            caught_up_at: None,
            known_leader: None,
            late_reminders: Vec::new(),
            leads_in: None,
            paused_until: 0,
            cut_off_until: 0,
            deaf_until: 0,
            inbox: VecDeque::new(),
            waiting: Vec::new(),
            round: None,
        }
    }

    /// Only the stored state survives.
    pub(super) fn restart(&mut self) {
        *self = Self {
            groups: Groups::from_bytes(&self.groups.to_bytes()).unwrap(),
            applied: self.applied,
            cannot_connect_until: self.cannot_connect_until,
            ..Self::new(
                self.index,
                self.node_count,
                self.run + 100,
                self.rules.options.clone(),
                self.plant,
            )
        };
    }

    pub(super) fn catch_up(&mut self, log: &Log) {
        for entry in &log.entries[self.applied..] {
            apply(&mut self.groups, entry, self.plant);
        }
        self.applied = log.entries.len();
    }

    pub(super) fn has(&self, plant: Plant) -> bool {
        self.plant == Some(plant)
    }

    pub(super) fn evidence_of(&self, broker: &Broker) -> &Evidence {
        &self.evidence[broker.index]
    }

    fn times(&mut self, now: u64) -> Times {
        self.rules.advance(now);
        Times {
            world: now,
            node: self.rules.clock.now,
        }
    }

    fn note_evidence(&mut self, input: &Input, now: u64) {
        let at = self.times(now);
        match input {
            Input::Heartbeat(beat, connection) => {
                let heard_at = std::mem::replace(&mut self.heard_at, now);
                if heard_at + BLACKOUT_MS < now {
                    self.blackouts.push(heard_at..now);
                }
                let evidence = &mut self.evidence[owner_of(*connection)];
                evidence.note_heartbeat(at, beat, *connection);
                if let Some(master) = self.groups.get(beat.group).and_then(|it| it.master) {
                    evidence.was_master = master == beat.id;
                }
            }
            Input::Closed(connection) => {
                let own = &self.evidence[owner_of(*connection)];
                let has_fed = self
                    .evidence
                    .iter()
                    .any(|other| other.has_grown_in_silence_of(own, at));
                self.evidence[owner_of(*connection)].note_close(at, *connection, has_fed);
            }
            Input::Request(..) | Input::FindLeader(_) => {}
        }
    }

    pub(super) fn keeps_up(&self, now: u64) -> bool {
        self.caught_up_at.is_some_and(|at| now < at + LEASE_MS)
    }

    pub(super) fn leader(&self, now: u64) -> Option<usize> {
        self.known_leader.filter(|_| self.keeps_up(now))
    }

    pub(super) fn step(&mut self, now: u64, log: &mut Log, rng: &mut Rng, out: &mut Vec<Output>) {
        if now < self.paused_until {
            return;
        }
        if self.has(Plant::HidesDeafness) {
            self.rules.heartbeat(
                &self.groups,
                &beat("invented", 1),
                Connection::default(),
                now,
            );
        }
        // News of the log arrives with a delay.
        let hears_leader = log
            .leader
            .is_none_or(|leader| log.reaches(now, leader, self.index));
        if now >= self.cut_off_until && hears_leader && rng.percent(20) {
            self.catch_up(log);
            self.caught_up_at = log.leader.map(|_| now).or(self.caught_up_at);
            self.known_leader = log.leader.or(self.known_leader);
            let leads_in = (log.leader == Some(self.index)).then_some(log.term);
            match leads_in {
                _ if leads_in == self.leads_in => {}
                Some(_) => self.rules.became_leader(now),
                None => self.rules.lost_leadership(now),
            }
            self.leads_in = leads_in;
        }
        // After a pause, the timer and a round can run before the sockets are read.
        let reads_first = rng.percent(50);
        if reads_first {
            self.read_sockets(now, out);
        }
        if let Some(plant) = self.plant {
            self.falsify_records(plant);
        }
        self.rules.tick(&self.groups, now);
        self.receive_messages(now, out);
        self.continue_round(now, log, rng, out);
        // The checks must see what the node knew at its decision.
        let has_decided = out.iter().any(|it| matches!(it, Output::Decided { .. }));
        if !reads_first && !has_decided {
            self.read_sockets(now, out);
        }
        self.send_messages(now, out);
        let due = self.late_reminders.extract_if(.., |(at, _)| *at <= now);
        out.extend(due.map(|(_, notice)| Output::Reminder(notice)));
    }

    fn heartbeat(
        &mut self,
        beat: Heartbeat<'static>,
        connection: Connection,
        now: u64,
        out: &mut Vec<Output>,
    ) {
        let keeps_up = self.keeps_up(now) || self.has(Plant::RemindsWhileCutOff);
        let arrival = Frame::Heartbeat(beat).arriving_on(connection);
        match self
            .drive(now, |driver, cx| {
                driver.heartbeat(cx, &beat, arrival, || keeps_up)
            })
            .1
        {
            Some(_) if self.has(Plant::NeverReminds) => {}
            Some(notice) if self.has(Plant::RemindsLate) => {
                self.late_reminders.push((now + 30_000, notice));
            }
            notice => out.extend(notice.map(Output::Reminder)),
        }
    }

    fn read_sockets(&mut self, now: u64, out: &mut Vec<Output>) {
        while now >= self.deaf_until
            && let Some(input) = self.inbox.pop_front()
        {
            self.note_evidence(&input, now);
            match (&input, self.plant) {
                (Input::Heartbeat(..), Some(Plant::TrustsLateCloses)) => self.hide_silences(),
                (Input::Closed(_), Some(Plant::TrustsLateResets)) => {
                    self.falsify_records(Plant::IgnoresGrowth)
                }
                _ => {}
            }
            match input {
                Input::Heartbeat(..)
                    if self.has(Plant::ForgetsAsFollower) && self.leads_in.is_none() => {}
                Input::Heartbeat(beat, connection) => self.heartbeat(beat, connection, now, out),
                Input::Closed(_) if self.has(Plant::IgnoresCloses) => {}
                Input::Closed(connection) => {
                    self.drive(now, |driver, cx| driver.closed(cx, connection))
                }
                Input::Request(ticket, request) => self.accept(ticket, request, now, out),
                Input::FindLeader(ticket) => {
                    let stands_in = self
                        .driver
                        .stands_in_for_leader(&self.rules, ticket.connection);
                    let leader = self
                        .leader(now)
                        .map(|it| if stands_in { self.index } else { it });
                    out.push(Output::Leader(ticket, leader));
                }
            }
        }
    }

    pub(super) fn accept(
        &mut self,
        ticket: Ticket,
        request: Request,
        now: u64,
        out: &mut Vec<Output>,
    ) {
        if self.leads_in.is_none() {
            return self.forward(ticket, &request, now, out);
        }
        self.waiting.push(Waiting {
            ticket,
            request,
            received_at: now,
        });
    }

    fn continue_round(&mut self, now: u64, log: &mut Log, rng: &mut Rng, out: &mut Vec<Output>) {
        let is_faulty = now < log.faulty_until;
        let delay = |rng: &mut Rng| {
            if is_faulty && rng.percent(30) {
                rng.below(5000)
            } else {
                0
            }
        };
        let slow = |ms: u64| if now < log.slow_until { ms } else { 0 };
        let (round_trip_ms, sync_ms) = (slow(SLOW_ROUND_TRIP_MS), slow(SLOW_SYNC_MS));
        if !self.has(Plant::HidesSlowResponses) {
            let in_round = self.round.iter().flat_map(|round| &round.requests);
            for waiting in in_round.chain(&self.waiting) {
                let (connection, waited_ms) =
                    (waiting.ticket.connection, now - waiting.received_at);
                self.rules.waited_on(connection, waited_ms, now);
            }
        }
        let has_work = !self.waiting.is_empty() || self.rules.has_due_elections(&self.groups, now);
        if self.round.is_none() && has_work {
            self.round = Some(Round {
                requests: std::mem::take(&mut self.waiting),
                phase: Phase::Confirming,
                continues_at: now + delay(rng).max(round_trip_ms),
            });
            return;
        }
        let Some(mut round) = self.round.take_if(|round| round.continues_at <= now) else {
            return;
        };
        let leads = log.leader == Some(self.index) && self.leads_in == Some(log.term);
        let result = match round.phase {
            Phase::Confirming if leads || self.has(Plant::SkipsConfirmation) => {
                if leads {
                    self.catch_up(log);
                }
                round.phase = Phase::Deciding(self.groups.clone());
                self.round = Some(round);
                return;
            }
            Phase::Deciding(groups) if self.leads_in.is_some() => {
                let requests = round.requests.iter().map(|waiting| &waiting.request);
                let mut decision = self.rules.decide(&groups, requests, now).0;
                self.note_decision(&round.requests, &decision, now, out);
                for notice in &mut decision.notices {
                    notice.master_epoch -= i32::from(self.has(Plant::AnnouncesOldEpoch));
                }
                if decision.batch.events.is_empty() {
                    Some(decision)
                } else {
                    if self.has(Plant::RespondsBeforeCommit) {
                        deliver(
                            std::mem::take(&mut round.requests),
                            Some(decision.clone()),
                            out,
                        );
                    }
                    round.phase = Phase::Committing(decision, now, now < self.deaf_until);
                    round.continues_at = now + delay(rng).max(round_trip_ms + sync_ms);
                    self.round = Some(round);
                    return;
                }
            }
            Phase::Committing(decision, decided_at, was_deaf) => {
                let proposal = Proposal {
                    bytes: decision.batch.to_bytes(),
                    decided_at,
                    was_deaf,
                };
                // A late batch would do most harm just after an election.
                if !decision.elections.is_empty() {
                    log.late.iter_mut().for_each(|(at, _)| *at = now);
                }
                self.commit(proposal, now, log, rng).then_some(decision)
            }
            Phase::Confirming | Phase::Deciding(_) => None,
        };
        deliver(round.requests, result, out);
    }

    fn note_decision(
        &mut self,
        requests: &[Waiting],
        decision: &Decision,
        now: u64,
        out: &mut Vec<Output>,
    ) {
        let at = self.times(now);
        for waiting in requests {
            // A refused registration counts too, because the broker repeats it.
            if matches!(&waiting.request, Request::Register { address, .. } if address != COPY_ADDRESS)
            {
                self.evidence[waiting.ticket.broker].note_registration(at);
            }
        }
        if !decision.elections.is_empty() {
            out.push(Output::Decided {
                events: decision.batch.events.clone(),
                has_designation: requests.iter().any(|it| it.request.is_administrative()),
            });
        }
    }

    /// Returns whether the node learns that its batch has taken effect. Unlike Raft, this log also
    /// takes the batches of a deposed leader, so only their version protects the state.
    fn commit(&mut self, proposal: Proposal, now: u64, log: &mut Log, rng: &mut Rng) -> bool {
        let fate = if now < log.faulty_until {
            rng.below(6)
        } else {
            5
        };
        match fate {
            0 => {}
            1 => log.entries.push(proposal),
            2 | 3 => log.late.push((now + rng.below(60_000), proposal)),
            _ => {
                self.catch_up(log);
                let has_effect = apply(&mut self.groups, &proposal, self.plant).is_some();
                log.entries.push(proposal);
                self.applied += 1;
                return has_effect;
            }
        }
        false
    }
}

fn deliver(requests: Vec<Waiting>, decision: Option<Decision>, out: &mut Vec<Output>) {
    let decision = decision.unwrap_or_default();
    let mut responses = decision.responses.into_iter();
    for waiting in requests {
        let response = responses.next().unwrap_or_else(Response::not_leader);
        out.push(Output::Response(waiting.ticket, response));
    }
    out.extend(decision.notices.into_iter().map(Output::Notice));
}
