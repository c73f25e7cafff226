//! The state after a restart. Java loses everything; this server restores its tables. Restored
//! entries are *unconfirmed* until a registration repeats them.

use std::collections::BTreeSet;

use super::{Conn, Live, Oracle};

/// Connections are numbered from 1.
pub(super) const NO_CONN: Conn = 0;
/// Time after a group's first registration with topics, until the topics that it did not repeat are
/// removed.
const REPEAT_MS: i64 = 120_000;
/// So long after a sign of life, an unconfirmed broker wins conflicts of state versions.
const FENCE_MS: i64 = 30_000;

impl Oracle {
    /// Kills the server and starts it again with the saved tables.
    pub fn restart(&mut self, now_ms: u64) {
        let now = now_ms as i64;
        for live in self.live.values_mut() {
            // A broker that was not heard since the last restart gets no second grace period.
            if live.is_heard {
                live.last_ms = now;
            }
            (live.conn, live.is_restored, live.is_heard) = (NO_CONN, true, false);
        }
        let queues = self
            .topics
            .values_mut()
            .flat_map(|queues| queues.values_mut());
        queues.for_each(|queue| queue.unconfirmed = true);
        let mappings = self.mappings.values_mut().flat_map(|all| all.values_mut());
        mappings.for_each(|mapping| mapping.unconfirmed = true);
        self.forget_at.clear();
        self.wiped.clear();
        self.waiting_since = self.live.is_empty().then_some(now);
    }

    /// Whether a broker name has topics that were not registered since the restart.
    pub(super) fn has_remembered_topics(&self, name: &str) -> bool {
        let mut queues = self.topics.values().filter_map(|queues| queues.get(name));
        queues.any(|queue| queue.unconfirmed)
    }

    /// Whether the answer to a 322 of this broker may be "unchanged".
    pub(super) fn is_confirmed(&self, cluster: &str, addr: &str) -> bool {
        let here = |(_, group): &(&String, &super::Group)| {
            let mut members = group.members.values();
            members.any(|member| member.cluster == cluster && member.addr == addr)
        };
        let name = self.groups.iter().find(here).map(|(name, _)| name);
        let live = self.live.get(&super::key(cluster, addr));
        live.is_some_and(|live| !live.is_unconfirmed())
            && !name.is_some_and(|name| self.has_remembered_topics(name))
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
            for mappings in self.mappings.values_mut() {
                mappings.retain(|_, mapping| mapping.owner != name || !mapping.unconfirmed);
            }
            self.mappings.retain(|_, mappings| !mappings.is_empty());
            if let Some(group) = self.groups.get_mut(&name) {
                let used: BTreeSet<&String> = group.members.values().map(|m| &m.cluster).collect();
                for (cluster, names) in &mut self.clusters {
                    if !used.contains(cluster) {
                        names.remove(&name);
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
    }

    /// Called after a broker has registered its topics.
    pub(super) fn doubt_unrepeated(&mut self, name: &str, now: i64) {
        let queues = self
            .topics
            .values_mut()
            .filter_map(|queues| queues.get_mut(name));
        for queue in queues.filter(|queue| queue.unconfirmed) {
            queue.until.get_or_insert(now + REPEAT_MS);
        }
    }

    /// Called for 205 and 327.
    pub(super) fn note_wipe(&mut self, name: &str, is_wipe: bool) {
        let lowest = self
            .groups
            .get(name)
            .and_then(|group| group.members.values().next());
        let live =
            lowest.and_then(|member| self.live.get(&super::key(&member.cluster, &member.addr)));
        if is_wipe && live.is_some_and(|live| live.is_restored && live.version.is_none()) {
            self.wiped.insert(name.to_owned());
        } else {
            self.wiped.remove(name);
        }
    }

    /// Called before a broker registers its topics.
    pub(super) fn expect_mappings(&mut self, name: &str, now: i64) {
        if self.has_remembered_topics(name) {
            let until = now + REPEAT_MS;
            self.forget_at.entry(name.to_owned()).or_insert(until);
        }
    }
}

impl Live {
    pub(super) fn is_unconfirmed(&self) -> bool {
        self.conn == NO_CONN
    }

    pub(super) fn is_fenced(&self, now: i64) -> bool {
        !self.is_unconfirmed() || now < self.last_ms + FENCE_MS
    }
}
