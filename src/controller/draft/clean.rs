//! Removes members or a whole group at an operator's request (`mqadmin cleanBrokerMetadata`).

use std::collections::BTreeSet;

use super::{Draft, Outcome, refuse};
use crate::collect::CollectTree as _;
use crate::controller::event::{BrokerId, Event};
use crate::controller::removed_groups::RemovedGroups;
use crate::controller::response::Response;
use crate::controller::watch::Health;
use crate::wire::codes::controller::response as code;

impl Draft<'_> {
    pub(super) fn clean(
        &mut self,
        name: &str,
        ids: &BTreeSet<BrokerId>,
        includes_living: bool,
    ) -> Outcome {
        const CODE: i32 = code::INVALID_CLEAN_BROKER_METADATA;
        let Some(group) = self.groups.get(name) else {
            return refuse(CODE, format!("the controller has no group {name}"));
        };
        let ballot = self.ballot(name, group);
        // A failover needs other brokers to prove the master's death. A clean cannot wait for that, because they may be
        // stopped too, or be starting and send few heartbeats.
        let may_live = |id: BrokerId| {
            ballot.watch.living(group, id, self.clock).is_some()
                || group.master == Some(id)
                    && ballot.health(id) == Health::Uncertain
                    && (ballot.shows_life(id) || !ballot.watch.has_timed_out(group, id, self.clock))
        };
        let blocker = match ids.is_empty() {
            true => group.master.filter(|_| {
                ballot.unknown_epoch().is_some() || group.members.keys().any(|id| may_live(*id))
            }),
            false => ids.iter().copied().find(|id| may_live(*id)),
        };
        if let Some(id) = blocker.filter(|_| !includes_living) {
            let remark = format!(
                "broker {id} of {name} may be alive; stop it and wait for its heartbeat timeout, or use -l"
            );
            return refuse(CODE, remark);
        }
        // Other ids have no effect, and would only fill the log.
        let is_known = |id: &_| group.members.contains_key(id) || group.sync_state_set.contains(id);
        let mut known: BTreeSet<_> = ids.iter().copied().filter(is_known).collect_tree();
        let holders = ballot.holders().map(|holder| holder.id);
        let unclaimed: BTreeSet<_> = holders.filter(|id| *id >= group.next_id()).collect_tree();
        if let Some(&id) = unclaimed.intersection(ids).last() {
            if let Some(other) = unclaimed.range(..id).find(|other| !ids.contains(other)) {
                let remark =
                    format!("broker {other} of {name} has an unknown epoch too; name both");
                return refuse(CODE, remark);
            }
            // The stray was never a member. Claiming its id raises the next id above it, which marks it
            // and all lower free ids as cleaned.
            known.insert(id);
            self.push(Event::IdClaimed {
                group: name.to_owned(),
                cluster: group.cluster.clone(),
                id,
                address: String::new(),
                check_code: String::new(),
            });
        }
        if known.is_empty() && !ids.is_empty() {
            return Ok(Response::success());
        }
        self.remove(name, known);
        Ok(Response::success())
    }

    /// Without ids, this removes the whole group.
    fn remove(&mut self, name: &str, ids: BTreeSet<BrokerId>) {
        let Some(before) = self.groups.get(name).cloned() else {
            return;
        };
        let group = name.to_owned();
        self.push(Event::Cleaned { group, ids });
        match self.groups.get(name) {
            None => {
                let limit = self.options.limits.removed_groups;
                for event in RemovedGroups::of(&self.groups).kept(name, &before, limit) {
                    self.push(event);
                }
                self.end_hold(name);
                self.liveness.forget_dead(name, self.clock);
            }
            Some(group) if group.master_address().is_none() => self.elect_if_due(name),
            // A master adopts a set only with a new epoch. Otherwise it would keep the cleaned slave, and its
            // request to drop that slave would be refused as the present set.
            Some(group) if group.sync_state_set != before.sync_state_set => {
                self.push(Event::SetChanged {
                    group: name.to_owned(),
                    sync_state_set: group.sync_state_set.clone(),
                });
            }
            Some(_) => {}
        }
    }
}
