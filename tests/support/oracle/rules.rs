//! Every place where the oracle is deliberately not Java 5.3.3, one function each.
//!
//! The doc of a function says what Java does and why it is not done here. What is not in this
//! file is meant to be Java's behaviour. Each rule has a name, and an oracle may follow Java in
//! any choice of them (`super::java` has what Java does): the differential test expects from
//! Java what the oracle says that follows Java in all, and from us what the one says that
//! follows it in none.

use std::collections::{BTreeMap, BTreeSet};

use super::query::Route;
use super::restart::NO_CONN;
use super::{
    Answer, Conn, DataVersion, Group, Live, LiveKey, Mapping, Member, Notification, Oracle, java,
};
use crate::request::{Body, Request};

/// The name of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    Identity,
    NullWrapper,
    SingleTopic,
    OldHolder,
    StandardMembers,
    ZoneForm,
    FilterServers,
    RenamedBroker,
    ReplacedMember,
    Unregister,
    Close,
    Expiry,
    ClusterSets,
    Mappings,
    FirstSysFlag,
    FirstAddress,
    NullValue,
}

impl Rule {
    pub const ALL: [Self; 17] = [
        Self::Identity,
        Self::NullWrapper,
        Self::SingleTopic,
        Self::OldHolder,
        Self::StandardMembers,
        Self::ZoneForm,
        Self::FilterServers,
        Self::RenamedBroker,
        Self::ReplacedMember,
        Self::Unregister,
        Self::Close,
        Self::Expiry,
        Self::ClusterSets,
        Self::Mappings,
        Self::FirstSysFlag,
        Self::FirstAddress,
        Self::NullValue,
    ];
}

/// A choice of rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rules(u32);

impl Rules {
    pub const NONE: Self = Self(0);
    pub const ALL: Self = Self((1 << Rule::ALL.len()) - 1);

    pub fn has(self, rule: Rule) -> bool {
        self.0 >> rule as u32 & 1 == 1
    }

    /// **Each broker name at an address has its own live entry.** In Java they share one.
    pub(super) fn live_key(self, cluster: &str, addr: &str, name: &str) -> LiveKey {
        let name = if self.has(Rule::RenamedBroker) {
            ""
        } else {
            name
        };
        (cluster.to_owned(), addr.to_owned(), name.to_owned())
    }

    pub fn without(self, rule: Rule) -> Self {
        Self(self.0 & !(1 << rule as u32))
    }
}

/// The identity that a 103 claims.
#[derive(Debug)]
pub(super) struct Identity {
    pub(super) cluster: String,
    pub(super) name: String,
    pub(super) addr: String,
    pub(super) id: i64,
}

impl Oracle {
    /// **A 103 without an identity is refused.** Java answers 0 and leaves nulls in its tables
    /// when brokerName, brokerAddr or clusterName is missing; a bad brokerId is an exception.
    pub(super) fn identity(&mut self, req: &Request) -> Result<Identity, Answer> {
        let id = req.field("brokerId").and_then(|id| id.parse().ok());
        let id = id.ok_or_else(Answer::refused)?;
        let text = |key| req.field(key).map(str::to_owned);
        let who = (text("clusterName"), text("brokerName"), text("brokerAddr"));
        if let (Some(cluster), Some(name), Some(addr)) = who {
            return Ok(Identity {
                cluster,
                name,
                addr,
                id,
            });
        }
        if !self.java.has(Rule::Identity) {
            return Err(Answer::refused());
        }
        if let (Some(cluster), Some(name), None) = who {
            let addr = java::NULL.to_owned();
            return Ok(Identity {
                cluster,
                name,
                addr,
                id,
            });
        }
        // without a cluster nothing is stored; without a name a null is in its set, for ever
        self.poisoned |= who.0.is_some();
        Err(self.registered(None, None))
    }

    /// **A wrapper that is `null` is refused.** In Java the registration ends half way, or
    /// brings no topics if the broker is known.
    pub(super) fn null_wrapper(&self, req: &Request) -> bool {
        let null = |bytes: &Vec<u8>| bytes == b"{\"topicConfigSerializeWrapper\":null}";
        self.java.has(Rule::NullWrapper)
            && req.version >= 37
            && req.field("compressed") != Some("true")
            && matches!(&req.body, Body::Raw(bytes) if null(bytes))
    }

    /// **A put without a value is refused.** Java answers 0 and keeps a null, which reads as no
    /// value.
    pub(super) fn value_is_missing(&self, req: &Request) -> bool {
        !self.java.has(Rule::NullValue) && req.field("value").is_none()
    }

    /// **The single-topic guard (S7) changes nothing at all.** Java keeps S1–S5 (cluster set,
    /// zone, acting flag, removal of the address's other id, an empty group), so a refused broker
    /// disturbs those who are there. The guard's own condition is Java's: S5 removes other ids
    /// only, so it can be asked before S5.
    pub(super) fn single_topic_guard(&self, name: &str, id: i64, topics: usize) -> bool {
        let group = self.groups.get(name);
        !self.java.has(Rule::SingleTopic)
            && topics == 1
            && !group.is_some_and(|group| group.members.contains_key(&id))
    }

    /// **An expired old holder loses a conflict (S6).** In Java it wins until the scan comes by.
    /// A missing DataVersion counts as state version 0, where Java throws half way: none.
    pub(super) fn old_holder_wins(
        &self,
        old: &Live,
        new: Option<DataVersion>,
        now: i64,
    ) -> Option<bool> {
        if self.java.has(Rule::OldHolder) {
            return Some(old.version?.state > new?.state);
        }
        let state = |version: Option<DataVersion>| version.map_or(0, |v| v.state);
        Some(old.is_fenced(now) && !old.expired(now) && state(old.version) > state(new))
    }

    /// **106 and 901 quote their keys on demand.** Java writes the ids bare for everyone; with
    /// acceptStandardJsonOnly the answer is in the standard form as a whole.
    pub(super) fn standard_members(&self, req: &Request) -> bool {
        !self.java.has(Rule::StandardMembers) && standard_json_only(req)
    }

    /// **The zone filter keeps the form that was asked for.** Java re-encodes in the legacy form.
    pub(super) fn standard_route(&self, req: &Request, zoned: bool) -> bool {
        (req.version >= 401 || standard_json_only(req)) && !(zoned && self.java.has(Rule::ZoneForm))
    }
}

fn standard_json_only(req: &Request) -> bool {
    req.field("acceptStandardJsonOnly")
        .is_some_and(|v| v.eq_ignore_ascii_case("true"))
}

impl Oracle {
    /// **A member's filter servers are its own.** Java looks for (cluster of the group, address
    /// of the member) in its filter table, and may find what another brokerName registered.
    /// Here members and live entries are one to one, and the filter servers of a member show
    /// only if it registered with the cluster of its group. **They are looked up for the groups
    /// that the zone filter keeps**; Java drops an address with the group that it filters out,
    /// even if a kept group has a member there too.
    pub(super) fn filters_of(
        &self,
        route: &Route,
        out_of_zone: &[(String, Group)],
    ) -> BTreeMap<String, Vec<String>> {
        if self.java.has(Rule::FilterServers) {
            return self.java_filters(route, out_of_zone);
        }
        let mut filters = BTreeMap::new();
        // Of two brokers at one address, the later one in the response counts.
        let names = crate::hash_order::of_brokers(&route.names).into_iter();
        for (name, group) in names.filter_map(|name| route.groups.get_key_value(name)) {
            for member in group
                .members
                .values()
                .filter(|m| m.cluster == group.cluster)
            {
                let live = self
                    .live
                    .get(&self.java.live_key(&member.cluster, &member.addr, name));
                if let Some(list) = live.and_then(|live| live.filters.clone()) {
                    filters.insert(member.addr.clone(), list);
                }
            }
        }
        filters
    }

    /// **A renamed broker leaves its old name.** Java keeps (cluster, address) in both groups,
    /// one of which never expires. Here the old name's member is unregistered first, if it belongs
    /// to the same connection. The new name inherits nothing.
    pub(super) fn leave_other_names(&mut self, who: &Identity, conn: Conn) {
        if self.java.has(Rule::RenamedBroker) {
            return;
        }
        let is_other = |(cluster, addr, name): &LiveKey| {
            *name != who.name && *cluster == who.cluster && *addr == who.addr
        };
        self.unregister_live(|key, live| is_other(key) && live.conn == conn);
        for (_, live) in self.live.iter_mut().filter(|(key, _)| is_other(key)) {
            live.spares.remove(&conn);
        }
    }

    /// **A heartbeat counts for one broker at its address**: that of its connection, or else the
    /// named one, or else the first.
    pub(super) fn sender_key(
        &self,
        cluster: &str,
        addr: &str,
        conn: Conn,
        req: &Request,
    ) -> LiveKey {
        let here = || {
            self.live
                .iter()
                .filter(|(key, _)| key.0 == cluster && key.1 == addr)
        };
        let own = here().filter(|(_, live)| live.conn == conn && !live.is_unconfirmed());
        let named = here().filter(|(key, _)| req.field("brokerName") == Some(&key.2));
        let found = own.chain(named).chain(here()).next();
        found.map_or_default(|(key, _)| key.clone())
    }

    /// **A replaced member's live entry goes in the same command** (S5, S8). Java leaves an
    /// orphan that never expires. Not an unregistration: no permission is touched. `kept` is
    /// the live entry that the registering broker goes on using.
    pub(super) fn drop_live_of(&mut self, member: &Member, kept: &Identity) {
        let other = member.cluster != kept.cluster || member.addr != kept.addr;
        if other && !self.java.has(Rule::ReplacedMember) {
            self.live.remove(
                &self
                    .java
                    .live_key(&member.cluster, &member.addr, &kept.name),
            );
        }
    }

    /// **104 is applied before it is answered, by name and address.** Java queues
    /// it, trips over a missing brokerId, and leaves the half that a wrong name or cluster
    /// does not match. Here it ends the member of the named group that has the address, with its
    /// live entry. As in Java the named group is checked for a missing master even if nothing was
    /// removed from it.
    pub(super) fn unregister_request(&mut self, req: &Request) -> Answer {
        if self.java.has(Rule::Unregister) {
            self.java_unregister(&java::Unregister::of(req));
            return Answer::success();
        }
        let field = |key| req.field(key);
        let name = field("brokerName");
        if let Some(addr) = field("brokerAddr") {
            self.unregister(|group, _, member| member.addr == addr && Some(group.as_str()) == name);
        }
        if let Some(name) = name {
            self.write_protect_without_master(name);
        }
        Answer::success()
    }

    /// **A closed connection takes all its brokers, except those that have another one.** These move to an
    /// older connection on which they have registered since, or stay as unconfirmed if they were only
    /// heard on one. Java finds one broker per close event, and searches by the group's cluster.
    pub(super) fn unregister_conn(&mut self, conn: Conn, now: i64) {
        if self.java.has(Rule::Close) {
            return self.java_close(conn);
        }
        let (before, mut survivors) = (self.live.clone(), Vec::new());
        for (place, live) in &mut self.live {
            live.other_conn.take_if(|other| *other == conn);
            let has_taken = |(other, live): (&LiveKey, &Live)| {
                other != place && other.1 == place.1 && !live.is_unconfirmed()
            };
            let may_live = live.other_conn.is_some() && !before.iter().any(has_taken);
            if live.conn == conn && (may_live || !live.spares.is_empty()) {
                let spare = live.spares.pop_last();
                live.move_to(spare.unwrap_or(NO_CONN), now);
                live.other_conn = None;
            } else if !live.spares.remove(&conn) {
                continue;
            }
            survivors.push(place.clone());
        }
        survivors
            .iter()
            .for_each(|place| self.unconfirm_topics_of(place));
        self.unregister_live(|_, live| live.conn == conn);
    }

    /// **A broker belongs to the newest connection on which it registered.** In Java it belongs to the
    /// last one. Returns that connection, its account, and the other connection of that account.
    pub(super) fn owner(
        &self,
        before: Option<&Live>,
        conn: Conn,
        account: Option<String>,
    ) -> (Conn, Option<String>, Option<Conn>) {
        match before.filter(|_| !self.java.has(Rule::Close)) {
            Some(live) if live.conn == conn => (conn, account, live.other_conn),
            Some(live) if live.conn > conn => (live.conn, live.account.clone(), live.other_conn),
            _ => (conn, account, None),
        }
    }

    /// **An expiry takes exactly the expired entries, and closes a connection when no other is
    /// left on it.** Java closes it always, which takes another entry that it has.
    pub(super) fn expire(&mut self, now: i64) -> BTreeSet<Conn> {
        let expired = |live: &Live| live.expired(now);
        let gone = self.live.values().filter(|live| expired(live));
        let mut ended: BTreeSet<Conn> = gone.map(|live| live.conn).collect();
        if self.java.has(Rule::Expiry) {
            self.java_expire(now);
            return ended;
        }
        self.unregister_live(|_, live| expired(live));
        for live in self.live.values() {
            ended.remove(&live.conn);
        }
        ended
    }

    pub(super) fn unregister_live(&mut self, gone: impl Fn(&LiveKey, &Live) -> bool) {
        let keys: Vec<_> = self
            .live
            .iter()
            .filter(|(key, live)| gone(key, live))
            .map(|(key, _)| key.clone())
            .collect();
        let rules = self.java;
        if !keys.is_empty() {
            self.unregister(|name, _, m| keys.contains(&rules.live_key(&m.cluster, &m.addr, name)));
        }
    }

    /// `unRegisterBroker` for a batch of members. As in Java one command is one batch, the
    /// WRITE clean-up of acting groups comes after all removals, and there is one 905 per
    /// group. **Here the 905 is decided by the members that went**, not by the id that the
    /// request claims, and it names the lowest of them as offline; Java names the last one
    /// of an unordered batch.
    pub(super) fn unregister(&mut self, gone: impl Fn(&String, i64, &Member) -> bool) {
        let before = self.groups.clone();
        let mut touched = Vec::new();
        for (name, group) in &before {
            let leaving: Vec<_> = group
                .members
                .iter()
                .filter(|(id, m)| gone(name, **id, m))
                .collect();
            for (id, member) in &leaving {
                let live =
                    self.live
                        .remove(&self.java.live_key(&member.cluster, &member.addr, name));
                if **id == 0 && live.is_some_and(|live| !live.is_restored) {
                    self.leave_topics_to_slaves(name);
                }
                if let Some(group) = self.groups.get_mut(name) {
                    group.members.remove(id);
                }
            }
            if let Some((id, first)) = leaving.first() {
                let was_min = group.members.keys().next() == Some(id);
                touched.push((name, was_min.then(|| first.addr.clone())));
            }
        }
        for (name, offline) in touched {
            let Some(group) = self.groups.get(name).cloned() else {
                continue;
            };
            if group.members.is_empty() {
                self.remove_group(name);
                continue;
            }
            self.write_protect_without_master(name);
            if let Some(offline) = offline
                && group.acting
            {
                self.notify_min_id(&group, Some(offline), None);
            }
        }
    }

    pub(super) fn write_protect_without_master(&mut self, name: &str) {
        // as Java asks it here (`isNoMasterExists`): an id below 0 passes for a master
        let no_master = |group: &Group| group.members.keys().next().is_none_or(|min| *min > 0);
        let acting = |group: &Group| group.acting && no_master(group);
        if self.groups.get(name).is_some_and(acting) {
            for queues in self.topics.values_mut() {
                if let Some(queue) = queues.get_mut(name) {
                    queue.perm &= !2;
                }
            }
        }
    }

    /// **A group that is gone leaves every cluster set.** Java removes the name from the set
    /// that the 104 named. **Its mappings go too**, those that point at it and those that it
    /// registered; Java never removes one.
    fn remove_group(&mut self, name: &str) {
        self.remove_group_of(name, None);
    }

    /// `asked` is the cluster that a 104 or a live entry names.
    pub(super) fn remove_group_of(&mut self, name: &str, asked: Option<&str>) {
        self.groups.remove(name);
        self.marks.remove(name);
        let only = asked.filter(|_| self.java.has(Rule::ClusterSets));
        for (cluster, names) in &mut self.clusters {
            if only.is_none_or(|only| only == cluster) {
                names.remove(name);
            }
        }
        self.clusters.retain(|_, names| !names.is_empty());
        let topics: Vec<_> = self.topics.keys().cloned().collect();
        for topic in topics {
            self.remove_queue(&topic, name);
        }
        if self.java.has(Rule::Mappings) {
            return;
        }
        for mappings in self.mappings.values_mut() {
            mappings.retain(|bname, mapping| bname != name && mapping.owner != name);
        }
        self.mappings.retain(|_, mappings| !mappings.is_empty());
    }

    /// A broker leaves a topic, and an empty topic ends, as in Java. **The mappings of that
    /// topic that point at the broker, or that it registered, go with it.**
    pub(super) fn remove_queue(&mut self, topic: &str, name: &str) {
        let Some(queues) = self.topics.get_mut(topic) else {
            return;
        };
        if queues.remove(name).is_none() {
            return;
        }
        if queues.is_empty() {
            return self.remove_topic(topic);
        }
        let kept = self.java.has(Rule::Mappings);
        if let Some(mappings) = self.mappings.get_mut(topic).filter(|_| !kept) {
            mappings.retain(|bname, mapping| bname != name && mapping.owner != name);
            if mappings.is_empty() {
                self.mappings.remove(topic);
            }
        }
    }

    /// A topic ends, as in Java. **All of its mappings go with it.**
    pub(super) fn remove_topic(&mut self, topic: &str) {
        self.topics.remove(topic);
        if !self.java.has(Rule::Mappings) {
            self.mappings.remove(topic);
        }
    }

    /// **An absent mapping is added even under an equal DataVersion** (S10c): it may have been
    /// removed with its topic since, which never happens in Java.
    pub(super) fn mapping_absent(&self, topic: &str, bname: &str) -> bool {
        let there = |mappings: &BTreeMap<String, Mapping>| {
            let mapping = mappings.get(bname);
            mapping.is_some_and(|mapping| !mapping.unconfirmed)
        };
        !self.java.has(Rule::Mappings) && !self.mappings.get(topic).is_some_and(there)
    }

    /// `notifyMinBrokerIdChanged`. The notifications are listed by broker id, but a server may send
    /// them in any order.
    pub(super) fn notify_min_id(
        &mut self,
        group: &Group,
        offline: Option<String>,
        ha: Option<String>,
    ) {
        if !self.switches.notify_min_broker_id_changed {
            return;
        }
        let Some((min_id, min)) = group.members.iter().next() else {
            return;
        };
        let all = offline.is_some() || group.members.len() == 1;
        let mut ext = Vec::new();
        ext.extend(ha.map(|ha| ("haBrokerAddr", ha)));
        ext.extend(offline.map(|addr| ("offlineBrokerAddr", addr)));
        ext.push(("minBrokerAddr", min.addr.clone()));
        ext.push(("minBrokerId", min_id.to_string()));
        for (id, member) in &group.members {
            if all || id != min_id {
                let to = member.addr.clone();
                self.notifications.push(Notification {
                    to,
                    ext: ext.clone(),
                });
            }
        }
    }

    /// **311–313 judge a topic by its first queue data in broker-name order.** Java takes an
    /// arbitrary one.
    pub(super) fn first_sys_flag(&self, topic: &str) -> Option<i32> {
        let queues = self.topics.get(topic)?;
        if self.java.has(Rule::FirstSysFlag) {
            return java::first_queue(queues).map(|queue| queue.sys_flag);
        }
        queues.values().next().map(|queue| queue.sys_flag)
    }

    /// **304 names the lowest id of the first group in name order.** Java takes the first that
    /// its hash order yields.
    pub(super) fn some_broker_addr(&self) -> Option<&str> {
        if self.java.has(Rule::FirstAddress) {
            return self.java_first_address();
        }
        self.groups
            .values()
            .find_map(|g| g.members.values().next())
            .map(|m| m.addr.as_str())
    }

    /// The invariants behind the rules; panics when the oracle itself is wrong.
    pub fn check(&self) {
        let mut live: Vec<_> = self
            .groups
            .iter()
            .flat_map(|(name, group)| {
                group
                    .members
                    .values()
                    .map(|m| self.java.live_key(&m.cluster, &m.addr, name))
            })
            .collect();
        live.sort_unstable();
        assert!(
            live.iter().eq(self.live.keys()),
            "members and live entries differ: {self:#?}"
        );
        assert!(
            self.groups.values().all(|group| !group.members.is_empty()),
            "{self:#?}"
        );
        let named = |name: &String| self.clusters.values().any(|names| names.contains(name));
        assert!(
            self.groups.keys().all(named),
            "group without a cluster: {self:#?}"
        );
        let grouped = |name: &String| self.groups.contains_key(name);
        assert!(self.clusters.values().flatten().all(grouped), "{self:#?}");
        assert!(
            self.topics.values().all(|queues| !queues.is_empty()),
            "{self:#?}"
        );
        assert!(
            self.topics
                .values()
                .flat_map(|queues| queues.keys())
                .all(grouped),
            "{self:#?}"
        );
    }
}
