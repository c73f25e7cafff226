//! The promises during partial partitions. They are checked against the heartbeats that the links
//! deliver, and not against any node's records.

use std::collections::{BTreeMap, BTreeSet};

use super::super::node::TIMEOUT_MS;
use super::broker::Broker;
use super::checks::{Calm, Checks, SLOWNESS_MS, find};
use super::node::{Log, Node};
use crate::controller::{BrokerId, TICK_MS};

/// No group waits longer for a living master, if the leader hears all running members of its set.
const RESOLUTION_MS: u64 = 45_000;
/// A master that reaches a node can change its sync-state set within this time.
const SET_CHANGE_MS: u64 = 35_000;
/// A link or a node protects a master once it has worked for this long.
const STABLE_MS: u64 = 5000;
/// A master that the leader has heard outlasts that leader by this time. The followers learn of it with a delay.
const OUTLAST_MS: u64 = TIMEOUT_MS - 4000;

#[derive(Default)]
pub(super) struct Partitions {
    /// As a follower, one node cannot connect to the leader. So it neither relays nor learns whom the leader hears.
    has_firewall: bool,
    /// Since when each node has run, and has reached the others.
    steady_since: Vec<u64>,
    /// The leader, and since when it has led and run.
    leader: Option<(usize, u64)>,
    /// When a leader last heard each broker itself, or else began to lead.
    heard_at: Vec<u64>,
    /// The last time at which each broker could have lost the master's role, even if it lived.
    replaceable_at: Vec<u64>,
    /// When all followers could last know that the leader heard each broker.
    known_as_heard_at: Vec<u64>,
    /// The set that each group's master wants instead of the committed one, and since when.
    wanted_sets: BTreeMap<String, (BTreeSet<BrokerId>, u64)>,
}

impl Partitions {
    pub(super) fn new(nodes: usize, brokers: usize, has_firewall: bool) -> Self {
        Self {
            has_firewall,
            steady_since: vec![0; nodes],
            leader: None,
            heard_at: vec![0; brokers],
            replaceable_at: vec![0; brokers],
            known_as_heard_at: vec![0; brokers],
            wanted_sets: BTreeMap::new(),
        }
    }

    pub(super) fn note_restart(&mut self, now: u64, node: usize) {
        self.steady_since[node] = now;
    }

    /// A node can decide before it reads the heartbeats of the same step, so these protect nobody yet.
    pub(super) fn protects(&self, at: u64, master: &Broker) -> bool {
        self.replaceable_at[master.index] + TICK_MS < at
    }

    /// Whether the present leader has taken over after the broker went down, and was cut off from it then.
    pub(super) fn has_leader_missed_death(&self, calm: &Calm<'_>, broker: &Broker) -> bool {
        let was_cut =
            |(leader, _): (usize, u64)| broker.down_since < broker.links[leader].cut_until();
        broker.down_since <= calm.has_leader_since && self.leader.is_some_and(was_cut)
    }

    /// Whether the node has run and has reached the others for a while.
    pub(super) fn is_steady(&self, now: u64, node: usize) -> bool {
        self.steady_since[node] + STABLE_MS <= now
    }

    /// Whether the leader has itself heard the broker without a break for its timeout.
    pub(super) fn is_heard_steadily(&self, now: u64, broker: &Broker) -> bool {
        self.leader.is_some_and(|(leader, works_since)| {
            let heard_since = broker.links[leader].heard_since;
            heard_since.is_some_and(|since| since.max(works_since) + TIMEOUT_MS <= now)
        })
    }

    /// Whether the leader has not itself heard the broker for its timeout.
    pub(super) fn is_relayed(&self, now: u64, broker: &Broker) -> bool {
        self.leader.is_some() && self.heard_at[broker.index] + TIMEOUT_MS <= now
    }

    /// A master stays while it reaches a node that the leader reaches. That holds across changes of the
    /// leader, and whatever happens to the other nodes.
    fn must_stay(&self, now: u64, leader: usize, master: &Broker) -> bool {
        let mut links = master.links.iter().enumerate();
        let is_heard = links.any(|(node, link)| {
            link.heard_since
                .is_some_and(|since| since + STABLE_MS <= now)
                && self.is_steady(now, node)
        });
        is_heard && self.is_steady(now, leader)
    }

    /// Whether the leader has heard the broker for a while, and has been able to tell all followers.
    fn is_known_as_heard(&self, now: u64, calm: &Calm<'_>, leader: usize, broker: &Broker) -> bool {
        let Some(heard_since) = broker.links[leader].heard_since else {
            return false;
        };
        let changes = [heard_since, broker.links_changed_at, calm.has_leader_since];
        let mut changes = changes.iter().chain(&self.steady_since);
        !self.has_firewall && changes.all(|at| at + TIMEOUT_MS + STABLE_MS <= now)
    }

    /// Whatever has happened to the leader, a master that it has just heard stays.
    fn outlasts_leader(&self, now: u64, master: &Broker) -> bool {
        let heard_at = self.known_as_heard_at[master.index];
        now <= heard_at + OUTLAST_MS
            && master.links_changed_at < heard_at
            && master.beating_since.is_some_and(|since| since < heard_at)
    }

    fn update(&mut self, now: u64, calm: &Calm<'_>, log: &Log, nodes: &[Node], brokers: &[Broker]) {
        for (since, node) in self.steady_since.iter_mut().zip(nodes) {
            let ends = [
                node.paused_until,
                node.cut_off_until,
                node.deaf_until,
                log.cut_until,
            ];
            *since = ends.into_iter().fold(*since, u64::max);
        }
        self.leader = log.leader.map(|index| {
            let node = &nodes[index];
            let ends = [node.paused_until, node.cut_off_until, node.deaf_until];
            (
                index,
                ends.into_iter().fold(calm.has_leader_since, u64::max),
            )
        });
        for broker in brokers {
            let is_heard = log
                .leader
                .is_some_and(|it| broker.links[it].heard_since.is_some());
            // A broker that gets no responses closes its connection, and the leader cannot tell that from a kill.
            let was_heard = self.heard_at[broker.index] + TICK_MS == now;
            let is_cut = (log.leader).is_some_and(|it| now < broker.links[it].cut_until());
            if was_heard && !is_heard && is_cut && calm.has_leader_since + TICK_MS < now {
                self.known_as_heard_at[broker.index] = 0;
            }
            if is_heard || now <= calm.has_leader_since {
                self.heard_at[broker.index] = now;
            }
            if (log.leader).is_some_and(|it| self.is_known_as_heard(now, calm, it, broker)) {
                self.known_as_heard_at[broker.index] = now;
            }
            let must_stay = (log.leader).is_some_and(|it| self.must_stay(now, it, broker));
            if !must_stay && !self.outlasts_leader(now, broker) {
                let replaceable_at = &mut self.replaceable_at[broker.index];
                *replaceable_at = now.max(*replaceable_at);
            }
        }
    }
}

impl Checks {
    /// A leader that hears a member of the sync-state set gives the group a running master, even behind a firewall.
    pub(super) fn check_partitions(
        &mut self,
        now: u64,
        calm: &Calm<'_>,
        log: &Log,
        nodes: &[Node],
        brokers: &[Broker],
    ) {
        self.partitions.update(now, calm, log, nodes, brokers);
        let Some(leader) = log.leader else { return };
        for (name, group) in self.groups.clone().iter() {
            let lacks_master_since = match group.master.and_then(|id| find(brokers, name, id)) {
                Some(master) if now >= master.down_until => continue,
                Some(master) => master.down_since,
                None => self.changed_at[name],
            };
            let set = group.sync_state_set.iter();
            let members = set.filter_map(|id| find(brokers, name, *id));
            let running = members.filter(|it| now >= it.down_until);
            // A member that only a follower hears may have the longest log.
            let heard_since = running.map(|it| it.links[leader].heard_since.unwrap_or(now));
            let waits_since = calm
                .since
                .max(calm.has_leader_since)
                .max(lacks_master_since)
                .max(self.has_candidate_since(name));
            if (heard_since.max()).is_some_and(|it| it.max(waits_since) + RESOLUTION_MS < now) {
                self.fail(now, &format!("{name} has had no running master for long"));
            }
        }
    }

    /// A master that keeps reaching one node can change its sync-state set in time, and stops waiting for a cleaned id.
    pub(super) fn check_sets(&mut self, now: u64, calm: &Calm<'_>, brokers: &[Broker]) {
        for (name, group) in self.groups.clone().iter() {
            let before = self.partitions.wanted_sets.remove(name);
            let master = group.master.and_then(|id| find(brokers, name, id));
            let Some((master, reaches_since)) =
                master.zip(master.and_then(Broker::reaches_a_node_since))
            else {
                continue;
            };
            let wanted = master.wanted_set(now, &group.sync_state_set, brokers);
            let is_gone = |id| !group.members.contains_key(&id) && !wanted.contains(&id);
            if wanted == group.sync_state_set && !master.awaited_ids().any(is_gone) {
                continue;
            }
            let wanted_since = before
                .filter(|(set, _)| *set == wanted)
                .map_or(now, |(_, since)| since);
            self.partitions
                .wanted_sets
                .insert(name.to_owned(), (wanted, wanted_since));
            let since = [
                reaches_since,
                // Each cut can make the master look for the leader anew.
                master.links_changed_at,
                calm.since,
                calm.has_leader_since,
                self.changed_at[name],
            ];
            let since = since.into_iter().fold(wanted_since, u64::max);
            let is_slow = since < calm.slow_until;
            if now > since + SET_CHANGE_MS + if is_slow { SLOWNESS_MS } else { 0 } {
                self.fail(now, &format!("the master of {name} cannot change its set"));
            }
        }
    }
}
