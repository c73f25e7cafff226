//! The promises during partial partitions. They are checked against the heartbeats that the links
//! deliver, and not against any node's records.

use std::collections::BTreeMap;

use super::broker::Broker;
use super::checks::{Calm, Checks, Totals, find};
use super::node::{Log, Node};
use crate::controller::handover::Reason;

/// No group waits longer for a master that reaches the leader.
const RESOLUTION_MS: u64 = 45_000;
/// A master is safe once the conditions of [`Partitions::protects`] have held for this long.
const STABLE_MS: u64 = 15_000;

#[derive(Default)]
pub(super) struct Partitions {
    /// When each node was last slow, or missed a master.
    unfit_at: Vec<u64>,
    /// Since when all nodes have run, and have reached each other.
    connected_since: u64,
    handed_over_for_master_at: Option<u64>,
    /// When each group's master last reached the leader.
    served_at: BTreeMap<String, u64>,
}

impl Partitions {
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            unfit_at: vec![0; nodes],
            ..Self::default()
        }
    }

    pub(super) fn is_heard_by_most(&self, now: u64, master: &Broker) -> bool {
        let series = master.links.iter().filter_map(|link| link.heard_since);
        2 * series.filter(|since| since + STABLE_MS <= now).count() > self.unfit_at.len()
    }

    /// A master that most nodes hear stays, if a healthy node hears all masters and may take over.
    pub(super) fn protects(&self, now: u64, master: &Broker) -> bool {
        self.is_heard_by_most(now, master)
            && self.unfit_at.iter().any(|at| at + STABLE_MS <= now)
            && self.connected_since + STABLE_MS <= now
            && self
                .handed_over_for_master_at
                .is_none_or(|at| at + 60_000 <= now)
    }
}

impl Checks {
    pub(super) fn check_handover(&mut self, now: u64, reason: Reason, totals: &mut Totals) {
        if reason != Reason::MissesMaster {
            return;
        }
        totals.handovers_for_masters += 1;
        let previous = self.partitions.handed_over_for_master_at.replace(now);
        if previous.is_some_and(|at| self.partitions.connected_since <= at && now < at + 55_000) {
            self.fail(now, "a second handover for a master comes too soon");
        }
    }

    /// A leader that hears a member of the sync-state set gives the group a master that it hears.
    pub(super) fn check_partitions(
        &mut self,
        now: u64,
        calm: &Calm,
        log: &Log,
        nodes: &[Node],
        brokers: &[Broker],
    ) {
        self.partitions.connected_since = calm.since.max(log.cut_until);
        for (name, group) in self.groups.clone().iter() {
            let heard_since = |id, node: usize| find(brokers, name, id)?.links[node].heard_since;
            for (index, node) in nodes.iter().enumerate() {
                let misses = group
                    .master
                    .is_some_and(|id| heard_since(id, index).is_none());
                if misses || node.poller.is_slow(now, log) {
                    self.partitions.unfit_at[index] = now;
                }
            }
            let Some(leader) = log.leader else { continue };
            let served_at = self
                .partitions
                .served_at
                .entry(name.to_owned())
                .or_default();
            if group
                .master
                .and_then(|id| heard_since(id, leader))
                .is_some()
            {
                *served_at = now;
            }
            let waits_since = calm.since.max(calm.has_leader_since).max(*served_at);
            let mut members = group
                .sync_state_set
                .iter()
                .filter_map(|id| heard_since(*id, leader));
            if members.any(|since| since.max(waits_since) + RESOLUTION_MS < now) {
                self.fail(
                    now,
                    &format!("{name} has no master that reaches the leader"),
                );
            }
        }
    }
}
