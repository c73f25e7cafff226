//! Keeps the state within its limits. A broker that starts with an empty disk gets a new id, and its old id
//! stays a member. So a request that reaches a limit first cleans dead ids, and is refused only without any.

use std::collections::{BTreeMap, BTreeSet};

use super::{Draft, refuse};
use crate::collect::CollectTree as _;
use crate::controller::election::Ballot;
use crate::controller::event::{BrokerId, Event};
use crate::controller::response::Response;
use crate::controller::watch::Health;
use crate::wire::codes::controller::response::BROKER_ID_INVALID;

/// Each group keeps this many dead ids, because a slave that restarts looks dead too.
const KEPT_IDS: usize = 8;

/// A search of all groups frees this fraction of a limit, so that few requests need a search.
const HEADROOM_DIVISOR: usize = 64;

impl Ballot<'_> {
    /// The ids that may be cleaned, each after the time of its last heartbeat, the longest silent first.
    fn spare_ids(&self) -> Vec<(u64, BrokerId)> {
        let (group, watch) = (self.group, self.watch);
        // A clean could end the hold, or remove a group without a set, whose ids would then be given out again.
        if group.members.len() <= KEPT_IDS || group.sync_state_set.is_empty() || self.is_held() {
            return Vec::new();
        }
        let is_dead = |id: &BrokerId| {
            !group.sync_state_set.contains(id)
                && (self.health(*id) == Health::Dead
                    || watch.has_timed_out_with_whole_group(group, *id, self.clock))
        };
        let heard_at = |id| match watch.sender(group, id) {
            Some(sender) => sender.heard_at,
            // A broker that has just claimed its id has sent no heartbeat yet.
            None if group.next_id().saturating_sub(id) <= KEPT_IDS as BrokerId => u64::MAX,
            None => 0,
        };
        let dead = group.members.keys().copied().filter(is_dead);
        let mut spare: Vec<_> = dead.map(|id| (heard_at(id), id)).collect();
        spare.sort_unstable();
        spare.truncate(spare.len().saturating_sub(KEPT_IDS));
        spare
    }
}

impl Draft<'_> {
    /// Checks that the group `name`, which may be new, can get the member `id`.
    pub(super) fn reserve_member(&mut self, name: &str, id: BrokerId) -> Result<(), Response> {
        let limits = &self.options.limits;
        let check = |count: usize, limit: usize, what: &str| {
            if count < limit {
                return Ok(());
            }
            let remark = format!("the controller has reached its limit of {limit} {what}");
            refuse(BROKER_ID_INVALID, remark)
        };
        if let Some(ballot) = self.find(name) {
            let members = ballot.group.members.len();
            if let Some(excess) = members.checked_sub(limits.members_of_group) {
                let spare = ballot.spare_ids().into_iter().map(|(_, id)| id);
                let ids: BTreeSet<_> = spare.take(excess + 1).collect_tree();
                let remaining = members - ids.len();
                check(remaining, limits.members_of_group, "brokers in one group")?;
                self.clean_dead(name, ids);
            }
        } else {
            check(self.groups.len(), limits.groups, "groups")?;
            // A heartbeat that was not recorded may have shown that the group exists.
            let senders = self.liveness.recent_sender_count();
            check(senders, limits.heartbeat_senders, "senders of heartbeats")?;
        }
        if self.groups.member_count() >= limits.members {
            self.clean_all_groups((name, id));
        }
        check(self.groups.member_count(), limits.members, "brokers")?;
        self.reserve_bytes(name, id, BROKER_ID_INVALID)
    }

    /// Checks that the state can grow for this member.
    pub(super) fn reserve_bytes(
        &mut self,
        name: &str,
        id: BrokerId,
        code: i32,
    ) -> Result<(), Response> {
        let limit = self.options.limits.state_bytes;
        if self.groups.size_bytes() >= limit {
            self.clean_all_groups((name, id));
        }
        if self.groups.size_bytes() >= limit {
            let remark = format!("the controller's state has reached {limit} bytes");
            return refuse(code, remark);
        }
        Ok(())
    }

    /// Cleans the longest silent ids of all groups, apart from the asker's.
    fn clean_all_groups(&mut self, asker: (&str, BrokerId)) {
        if self.lacks_dead_ids {
            return;
        }
        let (groups, limits) = (self.groups.clone(), &self.options.limits);
        let mut spare = Vec::new();
        for (name, group) in groups.iter() {
            let ids = self.ballot(name, group).spare_ids().into_iter();
            let ids = ids.filter(|(_, id)| (name, *id) != asker);
            spare.extend(ids.map(|(at, id)| (at, id, name, group.members[&id].size_bytes())));
        }
        spare.sort_unstable();
        let has_headroom = |usage: usize, limit: usize| usage < limit - limit / HEADROOM_DIVISOR;
        let (mut members, mut bytes) = (groups.member_count(), groups.size_bytes());
        let (mut spare, mut chosen) = (spare.into_iter(), BTreeMap::<_, BTreeSet<_>>::new());
        while !(has_headroom(members, limits.members) && has_headroom(bytes, limits.state_bytes)) {
            let Some((_, id, name, size_bytes)) = spare.next() else {
                self.lacks_dead_ids = true;
                break;
            };
            chosen.entry(name).or_default().insert(id);
            (members, bytes) = (members - 1, bytes - size_bytes);
        }
        for (name, ids) in chosen {
            if !self.is_full() {
                self.clean_dead(name, ids);
            }
        }
    }

    /// `ids` must not be empty, or the event removes the group.
    fn clean_dead(&mut self, name: &str, ids: BTreeSet<BrokerId>) {
        let group = name.to_owned();
        self.cleans.entry(group.clone()).or_default().extend(&ids);
        self.push(Event::Cleaned { group, ids });
    }
}
