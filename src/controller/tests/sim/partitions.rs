//! The promises during partial partitions. They are checked against the heartbeats and polls that the links
//! deliver, and not against any node's records.

use std::collections::{BTreeMap, BTreeSet};

use super::super::node::TIMEOUT_MS;
use super::broker::Broker;
use super::checks::{Calm, Checks, SLOWNESS_MS, find};
use super::node::{Log, Node};
use crate::controller::{BrokerId, TICK_MS};

/// A master keeps its role for this long without any sign that the leader can serve it.
pub(super) const UNSERVED_MS: u64 = 40_000;
/// No group waits longer for a master that the leader can serve.
const RESOLUTION_MS: u64 = UNSERVED_MS + 5000;
/// A master that reaches a node can change its sync-state set within this time.
const SET_CHANGE_MS: u64 = 35_000;
/// A link or a node protects a master once it has worked for this long.
const STABLE_MS: u64 = 5000;
/// A master that the leader has heard outlasts that leader by this time. The followers learn of it with a delay.
const OUTLAST_MS: u64 = TIMEOUT_MS - 4000;

#[derive(Default)]
pub(super) struct Partitions {
    /// One node neither relays nor says whom it hears, like one of 0.9.0.
    has_old_node: bool,
    /// Since when each node has run, and has reached the others.
    steady_since: Vec<u64>,
    /// The leader, and since when it has led and run.
    leader: Option<(usize, u64)>,
    /// When a leader last heard each broker itself, or else began to lead.
    heard_at: Vec<u64>,
    /// When a leader last heard each broker itself or got its poll, or else began to lead.
    served_at: Vec<u64>,
    /// The last time at which each broker could have lost the master's role, even if it lived.
    replaceable_at: Vec<u64>,
    /// When all followers could last know that the leader heard each broker.
    known_as_heard_at: Vec<u64>,
    /// The set that each group's master wants instead of the committed one, and since when.
    wanted_sets: BTreeMap<String, (BTreeSet<BrokerId>, u64)>,
}

impl Partitions {
    pub(super) fn new(nodes: usize, brokers: usize, has_old_node: bool) -> Self {
        Self {
            has_old_node,
            steady_since: vec![0; nodes],
            leader: None,
            heard_at: vec![0; brokers],
            served_at: vec![0; brokers],
            replaceable_at: vec![0; brokers],
            known_as_heard_at: vec![0; brokers],
            wanted_sets: BTreeMap::new(),
        }
    }

    pub(super) fn note_poll(&mut self, now: u64, broker: usize) {
        self.served_at[broker] = now;
    }

    pub(super) fn note_restart(&mut self, now: u64, node: usize) {
        self.steady_since[node] = now;
    }

    /// An old node reports groups instead of brokers, so its last report may still concern the previous master.
    pub(super) fn note_election(&mut self, now: u64, master: &Broker) {
        if self.has_old_node {
            self.replaceable_at[master.index] = now + STABLE_MS;
        }
    }

    /// A node can decide before it reads the heartbeats and polls of the same step, so these protect nobody yet.
    pub(super) fn protects(&self, at: u64, master: &Broker) -> bool {
        self.replaceable_at[master.index] + TICK_MS < at
    }

    /// Whether the present leader has taken over after the broker went down, and was cut off from it then.
    pub(super) fn has_leader_missed_death(&self, calm: &Calm, broker: &Broker) -> bool {
        let was_cut =
            |(leader, _): (usize, u64)| broker.down_since < broker.links[leader].cut_until();
        broker.down_since <= calm.has_leader_since && self.leader.is_some_and(was_cut)
    }

    pub(super) fn is_unserved(&self, now: u64, broker: &Broker) -> bool {
        self.served_at[broker.index] + UNSERVED_MS <= now + 1000
    }

    /// For how long a leader that has worked all the while has had no sign that it can serve the broker.
    pub(super) fn unserved_ms(&self, now: u64, broker: &Broker) -> u64 {
        let since = self.served_at[broker.index].max(self.leader.map_or(now, |it| it.1));
        now.saturating_sub(since)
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

    /// A master stays while it reaches a node that reaches the leader. That holds across changes of the
    /// leader, and whatever happens to the other nodes. Only a master that cannot use the relay is an exception.
    fn must_stay(&self, now: u64, calm: &Calm, leader: usize, master: &Broker) -> bool {
        let is_steady = |node: usize| self.steady_since[node] + STABLE_MS <= now;
        let mut links = master.links.iter().enumerate();
        let is_heard = links.any(|(node, link)| {
            link.heard_since
                .is_some_and(|since| since + STABLE_MS <= now)
                && is_steady(node)
        });
        let can_use_relay = !self.has_old_node
            && (master.reaches_a_node_since())
                .is_some_and(|since| since.max(calm.since) + UNSERVED_MS <= now);
        is_heard && is_steady(leader) && (can_use_relay || !self.is_unserved(now, master))
    }

    /// Whether the leader has heard the broker for a while, and has been able to tell all followers.
    fn is_known_as_heard(&self, now: u64, calm: &Calm, leader: usize, broker: &Broker) -> bool {
        let Some(heard_since) = broker.links[leader].heard_since else {
            return false;
        };
        let changes = [heard_since, broker.links_changed_at, calm.has_leader_since];
        let mut changes = changes.iter().chain(&self.steady_since);
        !self.has_old_node && changes.all(|at| at + TIMEOUT_MS + STABLE_MS <= now)
    }

    /// Whatever has happened to the leader, a master that it has just heard stays.
    fn outlasts_leader(&self, now: u64, master: &Broker) -> bool {
        let heard_at = self.known_as_heard_at[master.index];
        now <= heard_at + OUTLAST_MS
            && master.links_changed_at < heard_at
            && master.beating_since.is_some_and(|since| since < heard_at)
    }

    fn update(&mut self, now: u64, calm: &Calm, log: &Log, nodes: &[Node], brokers: &[Broker]) {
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
            if is_heard || now <= calm.has_leader_since {
                (self.heard_at[broker.index], self.served_at[broker.index]) = (now, now);
            }
            if (log.leader).is_some_and(|it| self.is_known_as_heard(now, calm, it, broker)) {
                self.known_as_heard_at[broker.index] = now;
            }
            let must_stay = (log.leader).is_some_and(|it| self.must_stay(now, calm, it, broker));
            if !must_stay && !self.outlasts_leader(now, broker) {
                let replaceable_at = &mut self.replaceable_at[broker.index];
                *replaceable_at = now.max(*replaceable_at);
            }
        }
    }
}

impl Checks {
    /// A leader that hears a member of the sync-state set gives the group a master that it can serve.
    pub(super) fn check_partitions(
        &mut self,
        now: u64,
        calm: &Calm,
        log: &Log,
        nodes: &[Node],
        brokers: &[Broker],
    ) {
        self.partitions.update(now, calm, log, nodes, brokers);
        let Some(leader) = log.leader else { return };
        for (name, group) in self.groups.clone().iter() {
            let served_at = match group.master.and_then(|id| find(brokers, name, id)) {
                Some(master) => self.partitions.served_at[master.index],
                None => self.changed_at[name],
            };
            let waits_since = calm.since.max(calm.has_leader_since).max(served_at);
            let set = group.sync_state_set.iter();
            let mut members =
                set.filter_map(|id| find(brokers, name, *id)?.links[leader].heard_since);
            if members.any(|since| since.max(waits_since) + RESOLUTION_MS < now) {
                self.fail(
                    now,
                    &format!("{name} has no master that the leader can serve"),
                );
            }
        }
    }

    /// A master that keeps reaching one node can change its sync-state set in time.
    pub(super) fn check_sets(&mut self, now: u64, calm: &Calm, brokers: &[Broker]) {
        for (name, group) in self.groups.clone().iter() {
            let before = self.partitions.wanted_sets.remove(name);
            let master = group.master.and_then(|id| find(brokers, name, id));
            let Some(reaches_since) = master.and_then(Broker::reaches_a_node_since) else {
                continue;
            };
            let in_sync = brokers
                .iter()
                .filter(|it| it.group == name && it.keeps_up(now));
            let wanted: BTreeSet<_> = in_sync.filter_map(|it| it.id).chain(group.master).collect();
            if wanted == group.sync_state_set {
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
                master.map_or(0, |master| master.links_changed_at),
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
