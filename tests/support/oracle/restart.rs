//! The state after a restart. Java loses everything; this server restores its tables. Restored
//! entries are *unconfirmed* until a registration repeats them.

use std::collections::BTreeSet;

use super::rules::Identity;
use super::{Conn, Group, Live, LiveKey, Member, Oracle, Queue};

/// Connections are numbered from 1.
pub(super) const NO_CONN: Conn = 0;
/// Time after a group's first registration with topics, until the topics that it did not repeat are
/// removed.
const REPEAT_MS: i64 = 120_000;
/// So long after a sign of life, an unconfirmed broker wins conflicts of state versions.
const FENCE_MS: i64 = 30_000;
/// The longest timeout of an unconfirmed broker.
const UNCONFIRMED_MS: i64 = 75_000;

impl Oracle {
    /// Kills the server and starts it again with the saved tables.
    pub fn restart(&mut self, now_ms: u64) {
        let now = now_ms as i64;
        for live in self.live.values_mut() {
            // An unconfirmed broker gets no second grace period.
            if !live.is_unconfirmed() {
                live.last_ms = now;
            }
            (live.conn, live.is_restored) = (NO_CONN, true);
            live.spares.clear();
        }
        let queues = self
            .topics
            .values_mut()
            .flat_map(|queues| queues.values_mut());
        queues.for_each(|queue| queue.unconfirmed = true);
        let mappings = self.mappings.values_mut().flat_map(|all| all.values_mut());
        mappings.for_each(|mapping| mapping.unconfirmed = true);
        self.forget_at.clear();
        self.marks.clear();

        self.waiting_since = self.live.is_empty().then_some(now);
    }

    /// Whether a broker name has topics that were not registered since the restart.
    pub(super) fn has_unconfirmed_topics(&self, name: &str) -> bool {
        let mut queues = self.topics.values().filter_map(|queues| queues.get(name));
        queues.any(|queue| queue.unconfirmed)
    }

    /// Whether the answer to a 322 of this broker may be "unchanged".
    pub(super) fn is_confirmed(&self, key: &LiveKey) -> bool {
        self.live
            .get(key)
            .is_some_and(|live| !live.is_unconfirmed())
            && !self.has_unconfirmed_topics(&key.2)
    }

    /// The part of the expiry scan that removes unrepeated topics.
    pub(super) fn forget_unrepeated(&mut self, now: i64) {
        for (topic, queues) in self.topics.clone() {
            for (name, queue) in queues {
                if queue.until.is_some_and(|until| until < now) {
                    self.remove_queue(&topic, &name);
                }
            }
        }
        let due = self.forget_at.iter().filter(|(_, at)| **at < now);
        let due: BTreeSet<String> = due.map(|(name, _)| name.clone()).collect();
        self.forget_at.retain(|name, _| !due.contains(name));
        for name in due {
            if !self
                .queues_of(&name)
                .any(|queue| queue.unconfirmed && queue.until.is_none())
            {
                self.forget_restored_rest(&name);
            }
        }
    }

    /// Removes the mappings and clusters of a broker name that no registration has repeated.
    pub(super) fn forget_restored_rest(&mut self, name: &str) {
        self.drop_unconfirmed_mappings(name, |_| true);
        self.leave_old_clusters(name);
    }

    pub(super) fn drop_unconfirmed_mappings(
        &mut self,
        name: &str,
        is_meant: impl Fn(&str) -> bool,
    ) {
        for (_, mappings) in self
            .mappings
            .iter_mut()
            .filter(|(topic, _)| is_meant(topic))
        {
            mappings.retain(|_, mapping| mapping.owner != name || !mapping.unconfirmed);
        }
        self.mappings.retain(|_, mappings| !mappings.is_empty());
    }

    fn leave_old_clusters(&mut self, name: &str) {
        if let Some(group) = self.groups.get_mut(name) {
            let used: BTreeSet<&String> = group.members.values().map(|m| &m.cluster).collect();
            for (cluster, names) in &mut self.clusters {
                if !used.contains(cluster) {
                    names.remove(name);
                }
            }
            if !used.contains(&group.cluster)
                && let Some(member) = group.members.values().next()
            {
                group.cluster.clone_from(&member.cluster);
            }
        }
        self.clusters.retain(|_, names| !names.is_empty());
    }

    pub(super) fn move_to_cluster(&mut self, name: &str, cluster: &str) {
        if let Some(group) = self.groups.get_mut(name) {
            cluster.clone_into(&mut group.cluster);
        }
        self.leave_old_clusters(name);
    }

    /// Whether a group has members, and only unconfirmed ones.
    pub(super) fn is_group_unconfirmed(&self, name: &str) -> bool {
        let is_unconfirmed = |member: &Member| {
            self.live
                .get(&self.java.live_key(&member.cluster, &member.addr, name))
                .is_some_and(Live::is_unconfirmed)
        };
        self.groups.get(name).is_some_and(|group| {
            !group.members.is_empty() && group.members.values().all(is_unconfirmed)
        })
    }

    pub(super) fn is_version_unknown(&self, who: &Identity) -> bool {
        self.live
            .get(&self.java.live_key(&who.cluster, &who.addr, &who.name))
            .is_some_and(|live| live.is_restored && live.version.is_none())
    }

    /// Removes the unconfirmed brokers of other names at the address of a registration.
    pub(super) fn vacate_address(&mut self, who: &Identity) {
        self.unregister_live(|(_, addr, name), live| {
            *addr == who.addr && *name != who.name && live.is_unconfirmed()
        });
    }

    /// Called when a broker outlives a connection on which it has registered.
    pub(super) fn unconfirm_topics_of(&mut self, place: &LiveKey) {
        let provides_topics = |(name, group): &(&String, &Group)| {
            let mut members = group.members.iter().enumerate();
            members.any(|(index, (id, m))| {
                self.java.live_key(&m.cluster, &m.addr, name) == *place
                    && (*id == 0 || index == 0 && group.acting)
            })
        };
        let Some(name) = self
            .groups
            .iter()
            .find(provides_topics)
            .map(|(name, _)| name.clone())
        else {
            return;
        };
        self.queues_of(&name)
            .for_each(|queue| queue.unconfirmed = true);
        let mappings = self.mappings.values_mut().flat_map(|all| all.values_mut());
        mappings
            .filter(|mapping| mapping.owner == name)
            .for_each(|mapping| mapping.unconfirmed = true);
    }

    /// Called when a master leaves that had registered with this process.
    pub(super) fn leave_topics_to_slaves(&mut self, name: &str) {
        self.queues_of(name)
            .for_each(|queue| queue.unconfirmed = queue.until.is_some());
    }

    fn queues_of(&mut self, name: &str) -> impl Iterator<Item = &mut Queue> {
        self.topics
            .values_mut()
            .filter_map(move |queues| queues.get_mut(name))
    }

    /// Called after a broker has registered its topics.
    pub(super) fn start_grace_period(&mut self, name: &str, now: i64) {
        for queue in self.queues_of(name).filter(|queue| queue.unconfirmed) {
            queue.until.get_or_insert(now + REPEAT_MS);
        }
    }

    /// Called before a broker registers its topics.
    pub(super) fn expect_mappings(&mut self, name: &str, now: i64) {
        if self.has_unconfirmed_topics(name) {
            let until = now + REPEAT_MS;
            self.forget_at.entry(name.to_owned()).or_insert(until);
        }
    }
}

impl Live {
    pub(super) fn is_unconfirmed(&self) -> bool {
        self.conn == NO_CONN
    }

    pub(super) fn effective_timeout_ms(&self) -> i64 {
        match self.is_unconfirmed() {
            true => self.timeout_ms.min(UNCONFIRMED_MS),
            false => self.timeout_ms,
        }
    }

    /// Called when a broker outlives its connection. If that shortens its timeout, the shorter one runs from now.
    pub(super) fn move_to(&mut self, conn: Conn, now: i64) {
        self.conn = conn;
        let cut_ms = self.timeout_ms - self.effective_timeout_ms();
        self.last_ms = self
            .last_ms
            .max(now.min(self.last_ms.saturating_add(cut_ms)));
    }

    pub(super) fn is_fenced(&self, now: i64) -> bool {
        !self.is_unconfirmed() || now < self.last_ms + FENCE_MS
    }
}
