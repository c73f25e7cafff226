//! Creates, changes and removes groups (broker names), and lists them in their clusters.

use std::sync::Arc;

use smallvec::SmallVec;

use super::Table;
use crate::route::Name;
use crate::route::collections::index::Index;
use crate::route::snapshot::group::Group;
use crate::route::snapshot::{Cluster, GroupName, memory};
use crate::route::topics::rows::GroupRows;

/// The topics and clusters of a group, so that removing it does not search all tables.
#[derive(Debug)]
pub(super) struct Membership {
    pub(super) rows: GroupRows,
    /// The number of its queue entries.
    pub(super) entries: usize,
    /// The number of topics in the parts that its master has registered since the part with its own topic.
    pub(super) listed_in_round: usize,
    /// Clusters that list the group's broker name.
    pub(super) clusters: SmallVec<Name, 1>,
    /// Length and digest of a list of topics whose queues the group has exactly as listed. Storing that list again
    /// would change nothing. Any change of the group's entries clears it.
    pub(super) stored_digest: Option<(usize, u64)>,
    /// The number of its entry in the change log.
    last_change: Option<u64>,
}

impl Table {
    /// The group of a broker name, which is created if it does not exist.
    pub(super) fn group_or_new(&mut self, name: &str, cluster: &Name) -> u32 {
        if let Some(id) = self.next.group_id(name) {
            return id;
        }
        let id = self.group_ids.take();
        let group = Group::new(name, cluster.clone());
        let (hash, entry) = (
            self.next.hash(name),
            GroupName {
                name: group.name.clone(),
                id,
            },
        );
        self.next
            .group_names
            .insert(hash, |g| *g.name == *name, entry);
        self.queues.add_group(&group.name, id);
        self.next.route_names.set(id, name);
        self.next.groups.set(id, Arc::new(group));
        self.memberships.insert(
            id,
            Membership {
                rows: GroupRows::default(),
                entries: 0,
                listed_in_round: 0,
                clusters: SmallVec::new(),
                stored_digest: None,
                last_change: None,
            },
        );
        self.dirty = true;
        id
    }

    /// Removes a group without members, also from its clusters.
    pub(super) fn forget_group(&mut self, id: u32) {
        let Some(group) = self.next.group(id).cloned() else {
            return;
        };
        if let Some(membership) = self.memberships.remove(&id) {
            if let Some(number) = membership.last_change {
                self.next.change_log.remove(number);
            }
            for cluster in membership.clusters {
                self.leave_cluster(&cluster, &group.name);
            }
        }
        let hash = self.next.hash(&group.name);
        self.next.group_names.remove(hash, |g| g.id == id);
        self.next.groups_with_filter_servers -= usize::from(group.fragments.has_filter_servers);
        self.filter_bytes -= group.filter_bytes();
        self.next.size.broker_bytes -= memory::of_group(&group);
        self.next.size.discarded_bytes += memory::DISCARDED_BY_GROUP;
        self.next.groups.clear(id);
        self.next.rows.clear(id);
        self.set_perm_override(id, None);
        self.staged.remove_group(group.name.clone(), id);
        self.broker_list.remove_group(&group.name);
        self.overlay
            .update_group(id, &self.next.groups, &self.next.kv);
    }

    /// Changes a group, gives it a new epoch and renders its JSON again.
    pub(super) fn change_group(&mut self, id: u32, change: impl FnOnce(&mut Group)) {
        let epoch = self.new_epoch();
        self.change_group_in_epoch(id, epoch, change);
    }

    /// With the group's own epoch, repeated registrations of its brokers still count as unchanged.
    pub(super) fn change_group_in_epoch(
        &mut self,
        id: u32,
        epoch: u64,
        change: impl FnOnce(&mut Group),
    ) {
        let Some(group) = self.next.groups.get_mut(id) else {
            return;
        };
        let had = (group.fragments.has_filter_servers, group.filter_bytes());
        let size = &mut self.next.size;
        size.broker_bytes -= memory::of_group(group);
        change(group);
        size.broker_bytes += memory::of_group(group);
        size.discarded_bytes += memory::DISCARDED_BY_GROUP;
        group.render();
        group.epoch = epoch;
        self.broker_list.set_group(group);
        if let Some(membership) = self.memberships.get_mut(&id) {
            membership.last_change = Some(self.next.change_log.set(membership.last_change, group));
        }
        let has = (group.fragments.has_filter_servers, group.filter_bytes());
        self.next.groups_with_filter_servers += usize::from(has.0);
        self.next.groups_with_filter_servers -= usize::from(had.0);
        self.filter_bytes += has.1;
        self.filter_bytes -= had.1;
        self.overlay
            .update_group(id, &self.next.groups, &self.next.kv);
    }

    /// Gives the group a new epoch. The next registration of its brokers then goes to the writer
    /// even if it is unchanged.
    pub(super) fn renew_epoch(&mut self, id: u32) {
        let group = self.next.group(id);
        if group.is_none_or(|group| group.epoch > self.settled_epoch) {
            return;
        }
        let epoch = self.new_epoch();
        if let Some(group) = self.next.groups.get_mut(id) {
            group.epoch = epoch;
            self.dirty = true;
        }
    }

    /// Adds a group to a cluster. Returns false if it was there already.
    pub(super) fn join_cluster(&mut self, cluster: &Name, id: u32) -> bool {
        let Some(group) = self.next.group(id).cloned() else {
            return false;
        };
        let Some(membership) = self.memberships.get_mut(&id) else {
            return false;
        };
        if membership.clusters.contains(cluster) {
            return false;
        }
        membership.clusters.push(cluster.clone());
        let (hash, name_hash) = (self.next.hash(cluster), self.next.hash(&group.name));
        if self.next.cluster(cluster).is_none() {
            let new = Cluster {
                name: cluster.clone(),
                brokers: Index::default(),
            };
            self.next
                .clusters
                .insert(hash, |c| c.name == *cluster, Arc::new(new));
        }
        if let Some(entry) = self.next.clusters.get_mut(hash, |c| c.name == *cluster) {
            let brokers = &mut Arc::make_mut(entry).brokers;
            brokers.insert(name_hash, |n| *n == group.name, group.name.clone());
        }
        self.renew_epoch(id);
        self.broker_list.set_listed(cluster, &group.name, true);
        self.next.size.broker_bytes += memory::of_cluster_entry(cluster);
        true
    }

    pub(super) fn has_confirmed_member(&self, id: u32) -> bool {
        self.next.group(id).is_some_and(|group| {
            let mut members = self.next.live_members(group);
            !group.members.is_empty()
                && (!self.next.has_unconfirmed_brokers()
                    || members.any(|entry| !entry.is_unconfirmed()))
        })
    }

    /// Gives a group the cluster of its first confirmed member, as if it were new.
    pub(super) fn move_to_cluster(&mut self, id: u32, cluster: &Name) {
        if self
            .next
            .group(id)
            .is_some_and(|group| group.cluster != *cluster)
        {
            self.change_group(id, |group| group.cluster = cluster.clone());
            self.leave_old_clusters(id);
        }
    }

    /// Removes the group from clusters in which it has no broker: some time after a restart, Java's
    /// tables do not have them either.
    pub(super) fn leave_old_clusters(&mut self, id: u32) {
        let Some(group) = self.next.group(id).cloned() else {
            return;
        };
        let is_used = |cluster: &Name| group.members.iter().any(|m| m.cluster == *cluster);
        let Some(membership) = self.memberships.get_mut(&id) else {
            return;
        };
        let clusters = std::mem::take(&mut membership.clusters).into_iter();
        let (used, old): (SmallVec<_, _>, SmallVec<Name, 1>) = clusters.partition(is_used);
        membership.clusters = used;
        for cluster in &old {
            self.leave_cluster(cluster, &group.name);
        }
        if !old.is_empty() {
            self.change_group(id, |group| {
                if old.contains(&group.cluster)
                    && let Some(member) = group.members.first()
                {
                    group.cluster = member.cluster.clone();
                }
            });
        }
    }

    fn leave_cluster(&mut self, cluster: &Name, broker_name: &Name) {
        self.broker_list.set_listed(cluster, broker_name, false);
        self.next.size.broker_bytes -= memory::of_cluster_entry(cluster);
        let (hash, name_hash) = (self.next.hash(cluster), self.next.hash(broker_name));
        let Some(entry) = self.next.clusters.get_mut(hash, |c| c.name == *cluster) else {
            return;
        };
        let brokers = &mut Arc::make_mut(entry).brokers;
        brokers.remove(name_hash, |n| n == broker_name);
        if brokers.is_empty() {
            self.next.clusters.remove(hash, |c| c.name == *cluster);
        }
    }
}
