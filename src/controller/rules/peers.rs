//! Sums up for the other controllers which brokers this node hears, and records their replies.

use std::collections::BTreeSet;

use super::Rules;
use crate::collect::CollectTree as _;
use crate::controller::clock::CONNECT_MS;
use crate::controller::groups::Groups;
use crate::controller::handover::Reception;
use crate::controller::inquiry::{Query, Reply};
use crate::controller::peer_reports::UnheardMasters;
use crate::controller::relay::Digest;

impl Rules {
    pub(super) fn update_digest(&mut self) {
        if !self.liveness.inquiry.has_peers() {
            return;
        }
        let mut digest = Digest::default();
        let senders = self.liveness.senders();
        for (name, sender) in senders.filter(|(_, sender)| sender.needs_no_relay(&self.clock)) {
            digest.add(name, sender.id);
        }
        self.digest = digest;
    }

    pub(crate) fn reception(&self, groups: &Groups) -> Reception {
        let mut counts = Reception {
            sampled_at: self.clock.now,
            ..Reception::default()
        };
        for (name, group) in groups.iter() {
            let (watch, mut overdue) = (self.liveness.watch(name), group.master);
            for id in watch.punctual_members(group, &self.clock) {
                counts.punctual_members += 1;
                overdue.take_if(|master| *master == id);
            }
            if let Some(master) = overdue {
                counts.overdue_masters += 1;
                counts.expired_masters +=
                    usize::from(watch.has_timed_out_directly(group, master, &self.clock));
            }
        }
        counts
    }

    /// This node's report for the other controllers, or `None` if its names would exceed `limit_bytes`.
    pub(crate) fn unheard_masters(
        &self,
        groups: &Groups,
        limit_bytes: usize,
    ) -> Option<UnheardMasters> {
        let (mut report, mut free_bytes) = (UnheardMasters::default(), limit_bytes);
        for (name, group) in groups.iter() {
            let watch = self.liveness.watch(name);
            if let Some(master) = group
                .master
                .filter(|id| !watch.can_vouch_for(&group.cluster, *id, &self.clock))
            {
                let names = match watch.sender(group, master) {
                    None if self.clock.now <= CONNECT_MS => &mut report.unconnected,
                    _ => &mut report.missed,
                };
                free_bytes = free_bytes.checked_sub(name.len())?;
                names.insert(name.to_owned());
            }
        }
        Some(report)
    }

    /// The groups whose master this node hears itself, while none of the nodes with these reports does. A node that has
    /// just started is no reason by itself, because its brokers may still be connecting. Nor does it clear another's miss.
    pub(crate) fn masters_heard_only_here(
        &self,
        groups: &Groups,
        reports: &[&UnheardMasters],
    ) -> Vec<String> {
        let is_heard = |name: &str| {
            let group = groups.get(name)?;
            let master = self.liveness.watch(name).sender(group, group.master?)?;
            Some(master.needs_no_relay(&self.clock))
        };
        let missed: BTreeSet<_> = reports.iter().flat_map(|it| &it.missed).collect_tree();
        missed
            .into_iter()
            .filter(|name| !reports.iter().any(|it| it.hears_master_of(name)))
            .filter(|name| is_heard(name) == Some(true))
            .cloned()
            .collect()
    }

    pub(in crate::controller) fn record_reply(
        &mut self,
        groups: &Groups,
        peer: &str,
        query: Query,
        reply: Reply,
    ) {
        self.liveness
            .inquiry
            .record(peer, query, reply, self.clock.now);
        let names = self.liveness.inquiry.groups.iter();
        let due: Vec<_> = names
            .filter(|name| self.is_due(groups, name))
            .cloned()
            .collect();
        self.suspects.extend(due);
    }
}
