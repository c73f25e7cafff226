//! A leader and two followers with the same state, whose calls take no time.

use std::sync::Arc;

use super::frames::{Frame, RELAY_LIMITS};
use super::node::{Node, beat};
use crate::controller::driver::Due;
use crate::controller::{
    BrokerId, Call, CallFailure, CallReply, Connection, Context, Driver, Heartbeat, Leadership,
    Outgoing, Request, Routing, Rules, TICK_MS, UnheardMasters,
};

/// The indexes of the nodes.
pub(super) const LEADER: usize = 0;
pub(super) const ALL: &[usize] = &[0, 1, 2];
pub(super) const IDS: [&str; 3] = ["n0", "n1", "n2"];

/// A request's caller is a number.
pub(super) type TestDriver = Driver<Frame<()>, u32>;

/// The connection of broker `id` of the group `a` to any node. Each broker has its own host.
pub(super) fn connection(id: BrokerId) -> Connection {
    Connection {
        source: Some([127, 0, 0, id as u8].into()),
        relay: None,
        id: 100 + id.unsigned_abs(),
    }
}

/// The run of each node is its index.
pub(super) fn driver_of(node: usize, rules: &mut Rules) -> TestDriver {
    let peers = IDS.into_iter().filter(|id| *id != IDS[node]);
    Driver::new(rules, node as u64, peers, RELAY_LIMITS)
}

pub(super) struct Follower {
    pub(super) rules: Rules,
    pub(super) driver: TestDriver,
    pub(super) is_frozen: bool,
    /// The leader refuses its batches, so it only replies to queries.
    pub(super) relays_nothing: bool,
    pub(super) knows_leader: bool,
    /// Like a node with another secret, it refuses queries, and this report stands in for its reply.
    pub(super) refuses_with: Option<Arc<UnheardMasters>>,
}

pub(super) struct Cluster {
    pub(super) leader: Node,
    pub(super) leaders_driver: TestDriver,
    pub(super) followers: [Follower; 2],
    /// The heartbeats and closes that followers have passed on.
    pub(super) relayed: usize,
    pub(super) queries: usize,
    pub(super) last_receipt_bytes: usize,
}

impl Cluster {
    /// The group `a` has this many members, and all nodes have heard them for a while.
    pub(super) fn new(members: BrokerId) -> Self {
        let mut leader = Node::with_group(members);
        // This drops the connections with which the group was formed.
        leader.rules = Rules::new(leader.rules.options.clone(), 0);
        leader.rules.became_leader(0);
        let followers = [1, 2].map(|node| {
            let mut rules = Rules::new(leader.rules.options.clone(), 0);
            Follower {
                driver: driver_of(node, &mut rules),
                rules,
                is_frozen: false,
                relays_nothing: false,
                knows_leader: true,
                refuses_with: None,
            }
        });
        let mut cluster = Self {
            leaders_driver: driver_of(LEADER, &mut leader.rules),
            leader,
            followers,
            relayed: 0,
            queries: 0,
            last_receipt_bytes: 0,
        };
        let everyone: Vec<_> = (1..=members).map(|id| (id, ALL)).collect();
        cluster.run(12_000, &everyone);
        cluster
    }

    pub(super) fn master(&self) -> Option<BrokerId> {
        self.leader.master().0
    }

    /// Gives the driver of a node an input.
    pub(super) fn drive<T>(
        &mut self,
        node: usize,
        input: impl FnOnce(&mut TestDriver, &mut Context<'_>) -> T,
    ) -> T {
        let (driver, rules) = match node.checked_sub(1).map(|index| &mut self.followers[index]) {
            Some(follower) => (&mut follower.driver, &mut follower.rules),
            None => (&mut self.leaders_driver, &mut self.leader.rules),
        };
        let (groups, now_ms) = (&self.leader.groups, self.leader.now_ms);
        input(
            driver,
            &mut Context {
                rules,
                groups,
                now_ms,
            },
        )
    }

    pub(super) fn beat(&mut self, node: usize, beat: Heartbeat<'static>, connection: Connection) {
        let arrival = Frame::Heartbeat(beat).arriving_on(connection);
        self.drive(node, |driver, cx| {
            driver.heartbeat(cx, &beat, arrival, || false)
        });
    }

    pub(super) fn close(&mut self, id: BrokerId, nodes: &[usize]) {
        for node in nodes {
            self.drive(*node, |driver, cx| driver.closed(cx, connection(id)));
        }
    }

    /// Sends a request to the first follower, on the connection of broker 1.
    pub(super) fn request(&mut self, request: &Request, caller: u32) -> Routing<u32> {
        let arrival = Frame::Request((), request.clone()).arriving_on(connection(1));
        self.drive(1, |driver, cx| {
            driver.request_as_follower(cx, request, arrival, caller)
        })
    }

    pub(super) fn is_forwarded(&mut self, request: &Request) -> bool {
        self.request(request, 0) == Routing::Forwarded
    }

    /// Whether the first follower gives this broker its own address.
    pub(super) fn stands_in(&mut self, id: BrokerId) -> bool {
        self.drive(1, |driver, cx| {
            driver.stands_in_for_leader(cx.rules, connection(id))
        })
    }

    /// Lets time pass, while each of these brokers sends heartbeats to its nodes.
    pub(super) fn run(&mut self, duration_ms: u64, brokers: &[(BrokerId, &[usize])]) {
        for _ in 0..duration_ms / TICK_MS {
            self.leader.now_ms += TICK_MS;
            for (id, nodes) in brokers {
                nodes
                    .iter()
                    .for_each(|node| self.beat(*node, beat("a", *id), connection(*id)));
            }
            ALL.iter().for_each(|node| self.exchange_calls(*node));
            let leader = &mut self.leader;
            if leader
                .rules
                .has_due_elections(&leader.groups, leader.now_ms)
            {
                leader.commit(&[]);
            }
        }
    }

    /// Gives a node the time, and delivers its calls and their replies.
    pub(super) fn exchange_calls(&mut self, node: usize) {
        if node == LEADER || !self.followers[node - 1].is_frozen {
            for outgoing in self.poll_driver(node).calls {
                self.deliver(node, &outgoing);
            }
        }
    }

    pub(super) fn poll_driver(&mut self, node: usize) -> Due<Frame<()>, u32> {
        let leadership = match node {
            LEADER => Leadership::Own,
            _ if self.followers[node - 1].knows_leader => Leadership::Peer(IDS[LEADER]),
            _ => Leadership::Unknown,
        };
        self.drive(node, |driver, cx| {
            cx.rules.tick(cx.groups, cx.now_ms);
            driver.poll(cx, leadership)
        })
    }

    /// Returns whether the peer has served the call. Forwarded requests get no reply.
    pub(super) fn deliver(&mut self, from: usize, outgoing: &Outgoing<Frame<()>>) -> bool {
        let to = IDS.iter().position(|id| *id == outgoing.peer).unwrap();
        let outcome = match &outgoing.call {
            Call::Query(_) if to == LEADER || self.followers[to - 1].is_frozen => return false,
            Call::Query(query) => {
                self.queries += 1;
                match self.followers[to - 1].refuses_with.clone() {
                    None => Ok(CallReply::Reply(
                        self.drive(to, |driver, cx| driver.handle_query(cx, query)),
                    )),
                    report => Err(CallFailure::Refused(report)),
                }
            }
            Call::Batch(_) if self.followers[from - 1].relays_nothing => {
                Err(CallFailure::Refused(None))
            }
            Call::Batch(batch) => {
                self.relayed += batch.events.len();
                let receipt = self.drive(to, |driver, cx| {
                    driver.handle_batch(cx, IDS[from], batch, Frame::open)
                });
                self.last_receipt_bytes = postcard::to_vec(&receipt).unwrap().len();
                receipt
                    .map(CallReply::Receipt)
                    .ok_or(CallFailure::Refused(None))
            }
            Call::Requests(..) => return false,
        };
        let is_served = outcome.is_ok();
        self.drive(from, |driver, cx| {
            driver.handle_reply::<()>(cx, outgoing.id, outcome)
        });
        is_served
    }
}
