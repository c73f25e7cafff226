//! A broker in controller mode, with Java's steps and timers.

mod faults;
mod replication;

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::controller::{BrokerId, Connection, Heartbeat, PAUSE_MS, Request, Response, TICK_MS};
use crate::wire::codes::controller::response::{ALTER_SYNC_STATE_SET_FAILED, INVALID_REPLICAS};
use testkit::rng::Rng;

pub(super) use self::faults::LostId;
use super::super::node::field;
use super::super::node::{beat, claim_with, elect, get_group, next_id, register};
use super::commit_log::CommitLog;
use super::news::News;
use super::node::{Input, Node, Ticket};

const MAX_NODES: usize = 5;
pub(super) const HEARTBEAT_MS: u64 = 1000;
const POLL_MS: u64 = 5000;
const START_RETRY_MS: u64 = 5000;
/// A running broker asks for the leader this often.
const LOOKUP_MS: u64 = 10_000;
const REQUEST_TIMEOUT_MS: u64 = 3000;
pub(super) const BROKERS: usize = 8;
const ADDRESSES: [&str; BROKERS] = ["h:0", "h:1", "h:2", "h:3", "h:4", "h:5", "h:6", "h:7"];
const OTHER_ADDRESSES: [&str; BROKERS] = ["o:0", "o:1", "o:2", "o:3", "o:4", "o:5", "o:6", "o:7"];

/// The index of the broker that has opened this connection.
pub(super) fn owner_of(connection: Connection) -> usize {
    connection.id as usize & 0xff
}

pub(super) struct Pending {
    number: u64,
    node: usize,
    pub(super) sent_at: u64,
    pub(super) request: Request,
}

/// A request for the leader (1005) that has no response yet.
#[derive(Clone, Copy)]
struct Lookup {
    /// The index of the asked node in [`Broker::lookup_order`].
    position: usize,
    sent_at: u64,
}

/// What a broker loses when it is killed.
#[derive(Default)]
struct Memory {
    connections: [Option<Connection>; MAX_NODES],
    /// The node that gets this broker's requests.
    leader: Option<usize>,
    lookup: Option<Lookup>,
    next_lookup_at: u64,
    is_registered: bool,
    master_epoch: i32,
    master: Option<BrokerId>,
    /// The last epoch that had a master, and that master. A broker keeps its role while the group has none.
    role: Option<(i32, BrokerId)>,
    set: (i32, BTreeSet<BrokerId>),
    /// A master waits for the members of a refused set too, until it learns a newer one.
    refused_set: BTreeSet<BrokerId>,
    pending: Option<Pending>,
    /// The last time at which a request had waited for [`PAUSE_MS`].
    waited_at: u64,
    next_heartbeat_at: u64,
    /// It has sent its last heartbeat before its start was complete.
    was_starting: bool,
    next_request_at: u64,
    /// The request that follows from the last response.
    next_request: Option<Request>,
}

/// The network between a broker and one node.
#[derive(Clone, Copy, Default)]
pub(super) struct Link {
    /// Until this time, nothing reaches the node.
    pub(super) drops_requests_until: u64,
    /// Until this time, nothing reaches the broker, so it cannot connect either.
    pub(super) drops_responses_until: u64,
    /// Until this time, a cut concerns only the connections that the broker opens, so notices reach it.
    pub(super) passes_notices_until: u64,
    /// Until this time, TCP keeps what a cut drops, and delivers it at the repair.
    retransmits_until: u64,
    /// The start of the present series of heartbeats that arrive.
    pub(super) heard_since: Option<u64>,
    /// The link has lost the last reminder, so it delivers the next one.
    pub(super) has_lost_reminder: bool,
}

impl Link {
    pub(super) fn cut_until(&self) -> u64 {
        self.drops_requests_until.max(self.drops_responses_until)
    }

    pub(super) fn passes_notices(&self, now: u64) -> bool {
        now >= self.cut_until() || now < self.passes_notices_until
    }
}

pub(super) struct Broker {
    pub(super) links: [Link; MAX_NODES],
    /// The last time at which a cut of a link began or ended.
    pub(super) links_changed_at: u64,
    /// Like the order of a hash map, this one is arbitrary but fixed.
    lookup_order: Vec<usize>,
    pub(super) heartbeat_ms: u64,
    pub(super) index: usize,
    /// A host name and a port.
    pub(super) address: &'static str,
    pub(super) host: IpAddr,
    /// The previous host, and the time until which the name still leads there.
    pub(super) stale_host: Option<(IpAddr, u64)>,
    pub(super) group: &'static str,
    pub(super) id: Option<BrokerId>,
    pub(super) log: CommitLog,
    /// The index of the broker from which it last copied, and the time of that.
    copied: Option<(usize, u64)>,
    /// Since when it has copied from that broker without a break.
    pub(super) copies_since: u64,
    /// As a master, it keeps a slave in the set for this long after the slave's last copy.
    pub(super) max_lag_ms: u64,
    /// Like a busy master, it reports each set once more after the response.
    pub(super) repeats_sets: bool,
    /// The last epoch in which it has acted as the master.
    led_epoch: Option<i32>,
    /// It has had messages to write in its last step as the master.
    pub(super) has_producers: bool,
    /// The frames that wait for the repair of a link, each with the index of its node.
    unsent: Vec<(usize, Input)>,
    /// The last time at which such frames arrived, which may be after the broker's death.
    pub(super) retransmitted_at: u64,
    /// The epoch and the offset of its last heartbeat, and since when it has reported these.
    pub(super) reported: ((i32, i64), u64),
    connections_made: u64,
    /// Counts requests.
    serial: u64,
    memory: Memory,
    /// The broker is dead or frozen until this time.
    pub(super) down_until: u64,
    pub(super) killed_at: u64,
    pub(super) tail_lost_at: Option<u64>,
    /// Until its next heartbeat, the nodes see open connections and silence, as in a pause.
    has_lost_power: bool,
    /// The last time in which its log grew without a break.
    writing: (u64, u64),
    /// Until this time, the leader decides an operator's request about its group, and it gets no fault.
    pub(super) spared_until: u64,
    /// An operator has cleaned its id, and stops it at this time.
    pub(super) retires_at: Option<u64>,
    pub(super) lags_until: u64,
    /// Like a broker that was given a leader's address which it cannot reach.
    pub(super) sends_no_requests_until: u64,
    /// The last time at which it ran again after a pause.
    resumed_at: Option<u64>,
    /// The start of its present series of heartbeats.
    pub(super) beating_since: Option<u64>,
    pub(super) down_since: u64,
    /// The last series ended with a close of the connections that had carried it.
    pub(super) has_closed: bool,
    /// It went down before its first heartbeat, so no node knows the length of its log.
    pub(super) was_starting: bool,
    pub(super) lost_ids: Vec<LostId>,
    pub(super) abandoned_requests: u64,
}

impl Broker {
    pub(super) fn new(
        index: usize,
        group: &'static str,
        heartbeat_ms: u64,
        nodes: usize,
        rng: &mut Rng,
    ) -> Self {
        let mut lookup_order: Vec<_> = (0..nodes).collect();
        lookup_order.sort_by_cached_key(|_| rng.next_u64());
        Self {
            links: Default::default(),
            links_changed_at: 0,
            lookup_order,
            heartbeat_ms,
            index,
            address: ADDRESSES[index],
            host: [127, 0, 0, index as u8].into(),
            stale_host: None,
            group,
            id: None,
            log: CommitLog::default(),
            copied: None,
            copies_since: 0,
            max_lag_ms: 0,
            repeats_sets: false,
            led_epoch: None,
            has_producers: false,
            unsent: Vec::new(),
            retransmitted_at: 0,
            reported: Default::default(),
            serial: 0,
            connections_made: 0,
            memory: Memory::default(),
            down_until: 0,
            killed_at: 0,
            tail_lost_at: None,
            has_lost_power: false,
            writing: (0, 0),
            spared_until: 0,
            retires_at: None,
            lags_until: 0,
            sends_no_requests_until: 0,
            resumed_at: None,
            beating_since: None,
            down_since: 0,
            has_closed: false,
            was_starting: false,
            lost_ids: Vec::new(),
            abandoned_requests: 0,
        }
    }

    /// Its id, unless an operator has cleaned that.
    pub(super) fn member_id(&self) -> Option<BrokerId> {
        self.id.filter(|_| self.retires_at.is_none())
    }

    /// The epoch in which this broker believes that it is the master.
    pub(super) fn epoch_as_master(&self) -> Option<i32> {
        let is_master = self.id.is_some() && self.memory.master == self.id;
        is_master.then_some(self.memory.master_epoch)
    }

    /// The host to which this broker's name resolves.
    pub(super) fn resolved_host(&self, now: u64) -> IpAddr {
        let stale = self.stale_host.filter(|(_, until)| now < *until);
        stale.map_or(self.host, |(host, _)| host)
    }

    pub(super) fn close(&mut self, now: u64, node: usize, nodes: &mut [Node]) {
        let connection = self.memory.connections[node].take();
        self.links[node].heard_since = None;
        if now >= self.links[node].drops_requests_until {
            nodes[node].inbox.extend(connection.map(Input::Closed));
        } else if now < self.links[node].retransmits_until {
            (self.unsent).extend(connection.map(|it| (node, Input::Closed(it))));
        }
    }

    /// Whether a cut may have hidden this broker from any node, or may still make it close a connection.
    pub(super) fn is_cut(&self, at: u64) -> bool {
        let mut ends = self.links.iter().map(Link::cut_until);
        ends.any(|end| end > 0 && at <= end + REQUEST_TIMEOUT_MS + self.heartbeat_ms)
    }

    /// The set that this broker last learned.
    pub(super) fn known_set(&self) -> &BTreeSet<BrokerId> {
        &self.memory.set.1
    }

    /// Whether [`Self::step`] may need a set.
    pub(super) fn may_send_request(&self, now: u64) -> bool {
        now >= self.memory.next_request_at
    }

    /// `wanted_set` is the result of [`Self::wanted_set`].
    pub(super) fn step(
        &mut self,
        now: u64,
        wanted_set: BTreeSet<BrokerId>,
        nodes: &mut [Node],
        rng: &mut Rng,
    ) {
        // A later fault of the link can end its cut earlier.
        let is_repaired = |(node, _): &mut (usize, Input)| {
            let link = &self.links[*node];
            now >= link.retransmits_until.min(link.drops_requests_until)
        };
        for (node, input) in self.unsent.extract_if(.., is_repaired) {
            if now >= self.links[node].drops_requests_until {
                nodes[node].inbox.push_back(input);
                self.retransmitted_at = now;
            }
        }
        let has_changed = |until: u64| (now - TICK_MS + 1..=now).contains(&until);
        if (self.links.iter())
            .any(|it| has_changed(it.drops_requests_until) || has_changed(it.drops_responses_until))
        {
            self.links_changed_at = now;
        }
        if now < self.down_until {
            return;
        }
        self.note_wait(now);
        let is_overdue = |pending: &mut Pending| now - pending.sent_at >= REQUEST_TIMEOUT_MS;
        if let Some(pending) = self.memory.pending.take_if(is_overdue) {
            self.abandon(now, pending.node, pending.sent_at, nodes);
        }
        match self.memory.lookup {
            Some(Lookup { position, sent_at }) if now - sent_at >= REQUEST_TIMEOUT_MS => {
                self.abandon(now, self.lookup_order[position], sent_at, nodes);
                self.ask_for_leader(now, position + 1, nodes);
            }
            None if now >= self.memory.next_lookup_at => {
                let has_leader = self.memory.leader.is_some();
                self.memory.next_lookup_at = now + if has_leader { LOOKUP_MS } else { 1000 };
                self.ask_for_leader(now, 0, nodes);
            }
            _ => {}
        }
        if self.memory.is_registered && now >= self.memory.next_heartbeat_at {
            self.send_heartbeats(now, nodes);
        }
        let next_request_at = (self.memory.next_request_at).max(self.sends_no_requests_until);
        if self.memory.pending.is_some() || now < next_request_at {
            return;
        }
        let Some(node) = self.memory.leader else {
            return;
        };
        let request = self.memory.next_request.take();
        let request = request.unwrap_or_else(|| self.periodic_request(wanted_set));
        self.serial += 1;
        if let Some(connection) = self.connect(now, node) {
            let ticket = Ticket {
                broker: self.index,
                number: self.serial,
                connection,
            };
            nodes[node]
                .inbox
                .push_back(Input::Request(ticket, request.clone()));
        }
        self.memory.next_request_at = match request {
            Request::Elect { .. } if self.memory.role.is_none() => now + START_RETRY_MS,
            _ => now + rng.below(POLL_MS),
        };
        self.memory.pending = Some(Pending {
            number: self.serial,
            node,
            sent_at: now,
            request,
        });
    }

    fn note_wait(&mut self, now: u64) {
        if (self.memory.pending.as_ref()).is_some_and(|it| now - it.sent_at >= PAUSE_MS) {
            self.memory.waited_at = now;
        }
    }

    fn abandon(&mut self, now: u64, node: usize, sent_at: u64, nodes: &mut [Node]) {
        self.close(now, node, nodes);
        self.abandoned_requests += 1;
        // The broker has closed the connection through no fault of the controller.
        if sent_at < self.down_until {
            self.beating_since = None;
        }
    }

    /// Asks the next node that seems to be reachable, beginning at `first` in the broker's order.
    fn ask_for_leader(&mut self, now: u64, first: usize, nodes: &mut [Node]) {
        let seems_reachable = |position: &usize| {
            let node = self.lookup_order[*position];
            self.memory.connections[node].is_some() || now >= self.links[node].cut_until()
        };
        let position = (first..nodes.len()).find(seems_reachable);
        self.memory.lookup = position.map(|position| Lookup {
            position,
            sent_at: now,
        });
        if let Some(node) = position.map(|position| self.lookup_order[position])
            && let Some(connection) = self.connect(now, node)
        {
            let (broker, number) = (self.index, now);
            let ticket = Ticket {
                broker,
                number,
                connection,
            };
            nodes[node].inbox.push_back(Input::FindLeader(ticket));
        }
    }

    /// Takes the first response that names a leader. The ticket's number is the time of its request.
    pub(super) fn receive_leader(
        &mut self,
        now: u64,
        (node, ticket): (usize, Ticket),
        leader: Option<usize>,
        nodes: &mut [Node],
    ) {
        let is_asked =
            |it: &mut Lookup| (self.lookup_order[it.position], it.sent_at) == (node, ticket.number);
        if now < self.down_until.max(self.links[node].drops_responses_until) {
            return;
        }
        match (self.memory.lookup.take_if(is_asked), leader) {
            (Some(lookup), None) => self.ask_for_leader(now, lookup.position + 1, nodes),
            (Some(_), leader) => self.memory.leader = leader,
            (None, _) => {}
        }
    }

    /// Since when this broker has sent heartbeats to the same nodes, if it reaches any. A leader that hears it
    /// only through the relay knows nothing of the time before its own leadership.
    pub(super) fn heard_anywhere_since(&self, now: u64, has_leader_since: u64) -> Option<u64> {
        let reaches_any =
            (self.lookup_order.iter()).any(|node| self.links[*node].cut_until() <= now);
        let since = self
            .beating_since
            .filter(|_| reaches_any)?
            .max(self.links_changed_at);
        Some(if self.is_cut(now) {
            since.max(has_leader_since)
        } else {
            since
        })
    }

    /// Since when this broker may have been silent at a node, with a connection that looks open.
    pub(super) fn silent_since(&self, now: u64) -> Option<u64> {
        let is_down = self.beating_since.is_none() && !self.has_closed;
        let cut_at = self.is_cut(now).then_some(self.links_changed_at);
        let down_since = self.down_since.max(self.retransmitted_at);
        is_down.then_some(down_since).max(cut_at)
    }

    /// Since when this broker has exchanged messages with the same node without a break.
    pub(super) fn reaches_a_node_since(&self) -> Option<u64> {
        let since = |link: &Link| Some(link.heard_since?.max(link.cut_until()));
        self.links.iter().filter_map(since).min()
    }

    fn send_heartbeats(&mut self, now: u64, nodes: &mut [Node]) {
        // A starting broker sends a heartbeat only with each request for an election.
        let is_starting = self.memory.role.is_none();
        let has_paused = std::mem::replace(&mut self.memory.was_starting, is_starting);
        let pause_ms = if is_starting {
            START_RETRY_MS
        } else {
            self.heartbeat_ms
        };
        self.memory.next_heartbeat_at = now + pause_ms;
        let has_thawed = self.beating_since.is_none() && self.killed_at < self.down_since;
        if std::mem::take(&mut self.has_lost_power) || has_thawed || has_paused {
            self.resumed_at = Some(now);
        }
        self.beating_since.get_or_insert(now);
        let position = (self.log.reported_epoch(), self.log.end());
        if self.reported.0 != position {
            self.reported = (position, now);
        }
        let beat = Heartbeat {
            address: self.address,
            epoch: position.0,
            max_offset: position.1,
            ..beat(self.group, self.id.unwrap())
        };
        for (index, node) in nodes.iter_mut().enumerate() {
            // After a partition, the brokers find the node again one by one.
            let is_found = node.deaf_until == 0 || now >= node.deaf_until + 400 * self.index as u64;
            if is_found && let Some(connection) = self.connect(now, index) {
                node.inbox.push_back(Input::Heartbeat(beat, connection));
                self.links[index].heard_since.get_or_insert(now);
            } else {
                self.links[index].heard_since = None;
                let connection = self.memory.connections[index];
                let kept = connection.filter(|_| now < self.links[index].retransmits_until);
                (self.unsent).extend(kept.map(|it| (index, Input::Heartbeat(beat, it))));
            }
        }
    }

    /// `None` if a request would not arrive.
    fn connect(&mut self, now: u64, node: usize) -> Option<Connection> {
        let (link, connection) = (self.links[node], &mut self.memory.connections[node]);
        if connection.is_none() && now >= link.cut_until() {
            self.connections_made += 1;
            *connection = Some(Connection {
                source: Some(self.host),
                relay: None,
                id: self.connections_made << 8 | self.index as u64,
            });
        }
        connection.filter(|_| now >= link.drops_requests_until)
    }

    fn periodic_request(&self, set: BTreeSet<BrokerId>) -> Request {
        let (memory, group) = (&self.memory, self.group);
        let Some(id) = self.id else {
            return next_id(group);
        };
        if !memory.is_registered {
            return register(group, id, self.address);
        }
        if memory.master.is_none() {
            return elect(group, id);
        }
        // A real master reads the state on a timer, so it never keeps an outdated epoch for long.
        if memory.master != Some(id) || set == memory.set.1 || self.serial.is_multiple_of(3) {
            return get_group(group);
        }
        // A master adds a slave to the set that it knows, so it must first get rid of the slaves that are gone.
        let kept = &(&set & &memory.set.1) | &[id].into();
        Request::ChangeSet {
            group: group.into(),
            master: id,
            master_epoch: memory.master_epoch,
            sync_state_set: if kept == memory.set.1 { set } else { kept },
            sync_state_set_epoch: memory.set.0,
        }
    }

    /// Returns the request, if the broker still waits for this response.
    pub(super) fn receive(
        &mut self,
        number: u64,
        response: &Response,
        now: u64,
    ) -> Option<Pending> {
        let pending = self
            .memory
            .pending
            .take_if(|pending| pending.number == number)?;
        match &pending.request {
            Request::ChangeSet { sync_state_set, .. }
                if [INVALID_REPLICAS, ALTER_SYNC_STATE_SET_FAILED].contains(&response.code) =>
            {
                self.memory.refused_set.clone_from(sync_state_set);
            }
            _ if response.code != 0 => {}
            Request::ChangeSet { .. } => {
                let mut repeated = pending.request.clone();
                if let Request::ChangeSet {
                    sync_state_set_epoch,
                    ..
                } = &mut repeated
                {
                    *sync_state_set_epoch += 1;
                }
                self.memory.next_request = self.repeats_sets.then_some(repeated);
                self.memory.next_request_at = now;
            }
            Request::NextId { .. } => {
                let id = field(response, "nextBrokerId").unwrap().parse().unwrap();
                let check_code = format!("{};{now}", self.address);
                self.memory.next_request = Some(claim_with(self.group, id, &check_code));
                self.memory.next_request_at = now;
            }
            Request::ClaimId { id, .. } => self.id = Some(*id),
            Request::Register { .. } => {
                self.memory.is_registered = true;
                self.memory.next_request_at = now;
                // The first election can overtake the first heartbeat.
                self.memory.next_heartbeat_at = now + now % HEARTBEAT_MS;
            }
            _ => {}
        }
        Some(pending)
    }

    pub(super) fn learn(&mut self, news: News) {
        let memory = &mut self.memory;
        if let Some((epoch, master)) = news.master.filter(|(e, _)| *e > memory.master_epoch) {
            (memory.master_epoch, memory.master) = (epoch, master);
            if memory.was_starting && memory.role.is_none() && master.is_some() {
                memory.next_heartbeat_at -= START_RETRY_MS - self.heartbeat_ms;
            }
            memory.role = master.map(|id| (epoch, id)).or(memory.role);
        }
        if let Some(set) = news.set.filter(|(epoch, _)| *epoch > memory.set.0) {
            (memory.set, memory.refused_set) = (set, BTreeSet::new());
        }
    }
}
