//! A broker in controller mode, with Java's steps and timers.

use std::collections::BTreeSet;

use crate::controller::{BrokerId, ConnectionId, Heartbeat, Request, Response};
use testkit::rng::Rng;

use super::super::node::{beat, claim_with, elect, get_group, next_id, register};
use super::node::{Input, Node, Ticket};

pub(super) const NODES: usize = 3;
const HEARTBEAT_MS: u64 = 1000;
const POLL_MS: u64 = 5000;
const REQUEST_TIMEOUT_MS: u64 = 3000;

/// What a response or notice says about a group.
#[derive(Clone, Debug, Default)]
pub(super) struct News {
    pub(super) master: Option<(i32, Option<BrokerId>)>,
    pub(super) set: Option<(i32, BTreeSet<BrokerId>)>,
}

impl News {
    pub(super) fn parse(ext: &[(&str, String)], body: &[u8]) -> Self {
        let number = |key| {
            let field = ext.iter().find(|(name, _)| *name == key);
            field.map(|(_, value)| value.parse::<i64>().unwrap())
        };
        // The body of an election starts with a part that is not standard JSON.
        let body = str::from_utf8(body).unwrap();
        let set = body.find(r#""syncStateSet""#).map(|at| {
            let body: serde_json::Value = format!("{{{}", &body[at..]).parse().unwrap();
            let epoch = body["syncStateSetEpoch"].as_i64();
            let epoch = epoch.or_else(|| number("syncStateSetEpoch")).unwrap();
            let ids = body["syncStateSet"].as_array().unwrap().iter();
            (epoch as i32, ids.map(|id| id.as_i64().unwrap()).collect())
        });
        Self {
            master: number("masterEpoch").map(|epoch| (epoch as i32, number("masterBrokerId"))),
            set,
        }
    }
}

pub(super) struct Pending {
    number: u64,
    node: usize,
    pub(super) sent_at: u64,
    pub(super) request: Request,
}

/// What a broker loses when it is killed.
#[derive(Default)]
struct Memory {
    connections: [Option<ConnectionId>; NODES],
    is_registered: bool,
    master_epoch: i32,
    master: Option<BrokerId>,
    set: (i32, BTreeSet<BrokerId>),
    pending: Option<Pending>,
    next_heartbeat_at: u64,
    next_request_at: u64,
    /// The request that follows from the last response.
    next_request: Option<Request>,
}

pub(super) struct Broker {
    index: usize,
    pub(super) group: &'static str,
    pub(super) id: Option<BrokerId>,
    stored_epoch: i32,
    connections_made: u64,
    /// Counts requests.
    serial: u64,
    memory: Memory,
    /// The broker is dead or frozen until this time.
    pub(super) down_until: u64,
    pub(super) lags_until: u64,
    /// The start of its present series of heartbeats.
    pub(super) beating_since: Option<u64>,
    pub(super) down_since: u64,
    /// The last series ended with a close of the connections that had carried it.
    pub(super) has_closed: bool,
    pub(super) abandoned_requests: u64,
}

impl Broker {
    pub(super) fn new(index: usize, group: &'static str) -> Self {
        Self {
            index,
            group,
            id: None,
            stored_epoch: -1,
            serial: 0,
            connections_made: 0,
            memory: Memory::default(),
            down_until: 0,
            lags_until: 0,
            beating_since: None,
            down_since: 0,
            has_closed: false,
            abandoned_requests: 0,
        }
    }

    pub(super) fn address(&self) -> String {
        format!("h:{}", self.index)
    }

    pub(super) fn freeze(&mut self, now: u64, until: u64) {
        (self.down_since, self.down_until) = (now, until);
        (self.beating_since, self.has_closed) = (None, false);
    }

    pub(super) fn kill(&mut self, now: u64, until: u64, nodes: &mut [Node]) {
        let was_beating = self.beating_since.is_some();
        self.freeze(now, until);
        self.has_closed = was_beating;
        (0..NODES).for_each(|node| self.close(node, nodes));
        self.memory = Memory::default();
    }

    pub(super) fn close(&mut self, node: usize, nodes: &mut [Node]) {
        let connection = self.memory.connections[node].take();
        nodes[node].inbox.extend(connection.map(Input::Closed));
    }

    /// `in_sync` has the brokers of the group that keep up with a master.
    pub(super) fn step(
        &mut self,
        now: u64,
        leader: usize,
        in_sync: impl FnOnce() -> BTreeSet<BrokerId>,
        nodes: &mut [Node],
        rng: &mut Rng,
    ) {
        if now < self.down_until {
            return;
        }
        let is_overdue = |pending: &mut Pending| now - pending.sent_at >= REQUEST_TIMEOUT_MS;
        if let Some(pending) = self.memory.pending.take_if(is_overdue) {
            self.close(pending.node, nodes);
            self.abandoned_requests += 1;
            // The broker has closed the connection through no fault of the controller.
            if pending.sent_at < self.down_until {
                self.beating_since = None;
            }
        }
        if self.memory.is_registered && now >= self.memory.next_heartbeat_at {
            self.send_heartbeats(now, nodes);
        }
        if self.memory.pending.is_some() || now < self.memory.next_request_at {
            return;
        }
        let request = self.memory.next_request.take();
        let request = request.unwrap_or_else(|| self.periodic_request(in_sync, rng));
        let node = if rng.percent(85) {
            leader
        } else {
            rng.below(NODES as u64) as usize
        };
        self.serial += 1;
        let ticket = Ticket {
            broker: self.index,
            number: self.serial,
            connection: self.connect(node),
        };
        nodes[node]
            .inbox
            .push_back(Input::Request(ticket, request.clone()));
        self.memory.next_request_at = now + rng.below(POLL_MS);
        self.memory.pending = Some(Pending {
            number: self.serial,
            node,
            sent_at: now,
            request,
        });
    }

    fn send_heartbeats(&mut self, now: u64, nodes: &mut [Node]) {
        self.memory.next_heartbeat_at = now + HEARTBEAT_MS;
        self.beating_since.get_or_insert(now);
        let beat = Heartbeat {
            epoch: self.stored_epoch,
            max_offset: if now < self.lags_until { 0 } else { now as i64 },
            ..beat(self.group, self.id.unwrap())
        };
        for (index, node) in nodes.iter_mut().enumerate() {
            // After a partition, the brokers find the node again one by one.
            if node.deaf_until == 0 || now >= node.deaf_until + 400 * self.index as u64 {
                node.inbox
                    .push_back(Input::Heartbeat(beat, self.connect(index)));
            }
        }
    }

    fn connect(&mut self, node: usize) -> ConnectionId {
        *self.memory.connections[node].get_or_insert_with(|| {
            self.connections_made += 1;
            self.connections_made << 8 | self.index as u64
        })
    }

    fn periodic_request(
        &self,
        in_sync: impl FnOnce() -> BTreeSet<BrokerId>,
        rng: &mut Rng,
    ) -> Request {
        let (memory, group) = (&self.memory, self.group);
        let Some(id) = self.id else {
            return next_id(group);
        };
        if !memory.is_registered {
            return register(group, id, &self.address());
        }
        if memory.master.is_none() {
            return elect(group, id);
        }
        let mut set = in_sync();
        set.insert(id);
        if memory.master != Some(id) || set == memory.set.1 || rng.percent(30) {
            return get_group(group);
        }
        Request::ChangeSet {
            group: group.into(),
            master: id,
            master_epoch: memory.master_epoch,
            sync_state_set: set,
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
            _ if response.code != 0 => {}
            Request::NextId { .. } => {
                let id = response.field("nextBrokerId").unwrap().parse().unwrap();
                let check_code = format!("{};{now}", self.address());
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
            if master.is_some() {
                self.stored_epoch = epoch;
            }
        }
        if let Some(set) = news.set.filter(|(epoch, _)| *epoch > memory.set.0) {
            memory.set = set;
        }
    }
}
