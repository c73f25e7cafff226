//! 103: reading of the request, and `RouteInfoManager.registerBroker` step by step.
//!
//! Comments number the steps of that method: S1 adds the name to its cluster, S2 finds or makes the group,
//! S3 takes zone and acting flag, S4 sees whether the lowest id changes, S5 removes the address's other ids,
//! S6 decides a conflict of state versions, S7 refuses a new broker with a single topic, S8 enters the
//! member, S9 finds out whether it may bring topics, S10 takes these, S11 and S12 note the heartbeat and the
//! filter servers, S13 finds the master for the answer, S14 notifies the group.

use super::rules::Identity;
use super::{Conn, DataVersion, Group, Live, Mapping, Member, Oracle, Queue, java, json, key};
use crate::answer::Answer;
use crate::request::{
    Body, FilterSpec, MappingSpec, RegisterForm, RegisterSpec, Request, TopicSpec, VersionSpec,
};

/// The content of a 103, without the identity of the broker.
#[derive(Debug)]
pub(super) struct Registration {
    pub(super) topics: Vec<TopicSpec>,
    version: Option<DataVersion>,
    /// Whether the version got the current time, because it had none.
    is_version_defaulted: bool,
    mappings: Vec<(String, MappingSpec)>,
    filters: FilterSpec,
    ha: Option<String>,
    zone: Option<String>,
    account: Option<String>,
    /// `None` for brokers before 5.0.
    acting: Option<bool>,
    timeout_ms: i64,
    /// Whether `topicConfigSerializeWrapper` is missing or null.
    null: bool,
}

enum Outcome {
    Refused,
    Accepted {
        ha: Option<String>,
        master: Option<String>,
    },
}

impl Oracle {
    /// `DefaultRequestProcessor.registerBroker`.
    pub(super) fn register(&mut self, conn: Conn, req: &Request, now: i64) -> Answer {
        let crc = req
            .field("bodyCrc32")
            .and_then(|crc| crc.parse::<i32>().ok())
            .unwrap_or(0);
        if crc != 0 && crc as u32 != crc32(&req.body_bytes()) & 0x7fff_ffff {
            return Answer::failure(1, "crc32 not match").ext(&[]);
        }
        let null = self.null_wrapper(req);
        let Some(registration) = read(req, now, null) else {
            return Answer::refused();
        };
        let who = match self.identity(req) {
            Ok(who) => who,
            Err(answer) => return answer,
        };
        match self.register_broker(conn, &who, &registration, now) {
            Outcome::Refused => Answer::failure(1, "register broker failed").ext(&[]),
            Outcome::Accepted { ha, master } => self.registered(ha.as_deref(), master.as_deref()),
        }
    }

    /// The answer to an accepted registration.
    pub(super) fn registered(&self, ha: Option<&str>, master: Option<&str>) -> Answer {
        let mut ext = Vec::new();
        ext.extend(ha.map(|ha| ("haServerAddr", ha)));
        ext.extend(master.map(|master| ("masterAddr", master)));
        let answer = Answer::success().ext(&ext);
        match self.kv.get("ORDER_TOPIC_CONFIG") {
            Some(table) if self.switches.return_order_topic_config_to_broker => {
                answer.body(json::kv_table(table))
            }
            _ => answer,
        }
    }

    fn register_broker(
        &mut self,
        conn: Conn,
        who: &Identity,
        what: &Registration,
        now: i64,
    ) -> Outcome {
        let Identity {
            cluster,
            name,
            addr,
            id,
        } = who;
        if self.single_topic_guard(name, *id, what.topics.len()) {
            return Outcome::Refused; // S7
        }
        self.vacate_address(who);
        let is_unconfirmed = self.is_group_unconfirmed(name);
        self.leave_other_names(who, conn);
        self.clusters
            .entry(cluster.clone())
            .or_default()
            .insert(name.clone()); // S1
        let mut first = !self.groups.contains_key(name); // S2
        let mut group = self.groups.remove(name).unwrap_or_default();
        if first {
            group.cluster.clone_from(cluster);
            group.born = self.birth();
        }
        group.acting = what.acting == Some(true); // S3
        group.zone.clone_from(&what.zone);
        let min_changed = *id < group.members.keys().next().copied().unwrap_or(0); // S4
        self.leave_other_ids(&mut group, who); // S5
        if let Some(end) = self.ends_early(&group, who, what, now) {
            self.groups.insert(name.clone(), group);
            return end;
        }
        let has_lost_store = self.has_lost_store(&group, who, what);
        let (cluster, addr) = (cluster.clone(), addr.clone());
        let born = group.members.get(id).map(|old| old.born);
        let born = born.unwrap_or_else(|| self.birth());
        let member = Member {
            cluster,
            addr,
            born,
        }; // S8
        match group.members.insert(*id, member) {
            Some(old) => {
                first |= old.addr.is_empty();
                self.drop_live_of(&old, who);
            }
            None => first = true,
        }
        let lowest = group.members.keys().next() == Some(id); // S9
        let prime_slave = *id != 0 && what.acting.is_some() && lowest;
        let mask_write = prime_slave && group.acting;
        self.groups.insert(name.clone(), group.clone());
        if is_unconfirmed && group.cluster != who.cluster {
            self.move_to_cluster(name, &who.cluster);
        }
        let changed = first || self.version_changed(who, what); // as of before S11
        if (*id == 0 || prime_slave) && !what.null {
            if first || has_lost_store || changed && !self.is_version_unknown(who) {
                self.marks.remove(name);
            }
            if has_lost_store {
                self.remove_unlisted(name, what);
            }
            self.contribute_topics(who, what, changed || has_lost_store, mask_write, now); // S10
            if has_lost_store {
                self.forget_restored_rest(name);
            }
        } else if lowest {
            self.start_grace_period(name, now);
        }
        self.record_live(conn, who, what, now); // S11, S12
        if min_changed {
            self.notify_min_id(&group, None, what.ha.clone()); // S14
        }
        self.master_of(who) // S13
    }

    /// Ends a registration early, after S1–S5: because of a conflict (S6), because it has a single
    /// topic (S7, if Java's rule applies), or in Java because a field is missing.
    fn ends_early(
        &mut self,
        group: &Group,
        who: &Identity,
        what: &Registration,
        now: i64,
    ) -> Option<Outcome> {
        let empty = Outcome::Accepted {
            ha: None,
            master: None,
        };
        if let Some(old) = group.members.get(&who.id)
            && old.addr != who.addr
            && let Some(old_live) =
                self.live
                    .get(&self.java.live_key(&who.cluster, &old.addr, &who.name))
        {
            let version = what.version.filter(|_| !what.null);
            let wins = self.old_holder_wins(old_live, version, now);
            if wins == Some(true) {
                self.live
                    .remove(&self.java.live_key(&who.cluster, &who.addr, &who.name));
            }
            if wins != Some(false) {
                return Some(empty);
            }
        }
        if !group.members.contains_key(&who.id) {
            if what.null {
                return Some(empty);
            }
            if what.topics.len() == 1 {
                return Some(Outcome::Refused);
            }
        }
        // Java would add a member with the address null, which no request can remove.
        let null = who.addr == java::NULL;
        self.poisoned |= null;
        null.then_some(empty)
    }

    pub(super) fn birth(&mut self) -> u64 {
        self.births += 1;
        self.births
    }

    /// Removes the other ids of this address: it can have only one id in a group.
    fn leave_other_ids(&mut self, group: &mut Group, who: &Identity) {
        for (id, member) in group.members.clone() {
            if id != who.id && member.addr == who.addr {
                group.members.remove(&id);
                self.drop_live_of(&member, who);
            }
        }
    }

    /// `isBrokerTopicConfigChanged`.
    pub(super) fn version_changed(&self, who: &Identity, what: &Registration) -> bool {
        let stored = self
            .live
            .get(&self.java.live_key(&who.cluster, &who.addr, &who.name))
            .and_then(|live| live.version);
        stored.is_none() || stored != what.version
    }

    /// Whether a master registers its whole store with a lower counter than the restored one.
    fn has_lost_store(&self, group: &Group, who: &Identity, what: &Registration) -> bool {
        let restored = group.members.get(&0).and_then(|master| {
            let key = self.java.live_key(&master.cluster, &master.addr, &who.name);
            self.live.get(&key).filter(|live| live.is_restored)?.version
        });
        let own = what.version.filter(|_| !what.is_version_defaulted);
        let is_lower = (own.zip(restored)).is_some_and(|(own, old)| own.counter < old.counter);
        who.id == 0 && is_lower && what.topics.len() != 1
    }

    fn remove_unlisted(&mut self, name: &str, what: &Registration) {
        let topics: Vec<_> = self.topics.keys().cloned().collect();
        for topic in topics {
            if !what.topics.iter().any(|t| t.key == topic) {
                self.remove_queue(&topic, name);
            }
        }
    }

    fn contribute_topics(
        &mut self,
        who: &Identity,
        what: &Registration,
        changed: bool,
        mask_write: bool,
        now: i64,
    ) {
        if self.switches.delete_topic_with_broker_registration && what.mappings.is_empty() {
            self.remove_unlisted(&who.name, what); // S10a
        }
        self.expect_mappings(&who.name, now);
        let mark = self.marks.get(&who.name).copied();
        let mut replaced = Vec::new();
        for t in &what.topics {
            let queues = self.topics.entry(t.name.clone()).or_default(); // S10b
            let new = Queue {
                read: t.read,
                write: t.write,
                perm: if mask_write { t.perm & !2 } else { t.perm },
                sys_flag: t.sys_flag,
                unconfirmed: false,
                until: None,
            };
            let queue = queues.entry(who.name.clone()).or_insert(new);
            replaced.extend(queue.unconfirmed.then_some(&t.name));
            if changed || queue.unconfirmed {
                *queue = new;
            }
        }
        for topic in replaced {
            let queue = self
                .topics
                .get_mut(topic)
                .and_then(|queues| queues.get_mut(&who.name));
            if let Some((queue, mark)) = queue.zip(mark) {
                queue.perm = mark(queue.perm);
            }
        }
        self.start_grace_period(&who.name, now);
        for (topic, info) in &what.mappings {
            if changed || self.mapping_absent(topic, &info.bname) {
                let mapping = Mapping {
                    unconfirmed: false,
                    info: info.clone(),
                    owner: who.name.clone(),
                }; // S10c
                let mappings = self.mappings.entry(topic.clone()).or_default();
                mappings.insert(info.bname.clone(), mapping);
            }
        }
        self.drop_unconfirmed_mappings(&who.name, |topic| {
            what.topics.iter().any(|t| t.name == topic)
        });
    }

    fn record_live(&mut self, conn: Conn, who: &Identity, what: &Registration, now: i64) {
        let key = key(&who.cluster, &who.addr);
        match &what.filters {
            FilterSpec::Null => {}
            FilterSpec::List(list) if !list.is_empty() => {
                self.filters.insert(key, list.clone());
            }
            FilterSpec::Absent | FilterSpec::List(_) => {
                self.filters.remove(&key);
            }
        }
        let key = self.java.live_key(&who.cluster, &who.addr, &who.name);
        let born = self.live.get(&key).map(|old| old.born);
        let born = born.unwrap_or_else(|| self.birth());
        let filters = match &what.filters {
            FilterSpec::Null => self
                .live
                .get(&key)
                .filter(|live| !live.is_unconfirmed())
                .and_then(|live| live.filters.clone()),
            FilterSpec::Absent => None,
            FilterSpec::List(list) => (!list.is_empty()).then(|| list.clone()),
        };
        let mut spares = self
            .live
            .get(&key)
            .map_or_default(|live| live.spares.clone());
        let used = conn;
        let (conn, account, other_conn) =
            self.owner(self.live.get(&key), used, what.account.clone());
        spares.extend((used != conn).then_some(used));
        let live = Live {
            spares,
            last_ms: now,
            timeout_ms: what.timeout_ms,
            version: what.version,
            conn,
            account,
            other_conn,
            is_restored: false,

            ha: what.ha.clone(),
            filters,
            born,
        };
        self.live.insert(key, live);
    }

    fn master_of(&self, who: &Identity) -> Outcome {
        let none = Outcome::Accepted {
            ha: None,
            master: None,
        };
        let Some(master) = self
            .groups
            .get(&who.name)
            .and_then(|group| group.members.get(&0))
        else {
            return none;
        };
        match self
            .live
            .get(&self.java.live_key(&who.cluster, &master.addr, &who.name))
        {
            Some(live) if who.id != 0 => Outcome::Accepted {
                ha: live.ha.clone(),
                master: Some(master.addr.clone()),
            },
            _ => none,
        }
    }
}

/// The content of a request. `None` if the body cannot be decoded, or if the version is negative.
pub(super) fn read(req: &Request, now: i64, null: bool) -> Option<Registration> {
    if req.version < 0 {
        return None;
    }
    let mut read = Registration {
        topics: Vec::new(),
        version: Some(DataVersion {
            counter: 0,
            state: 0,
            timestamp: 0,
        }),
        is_version_defaulted: false,
        mappings: Vec::new(),
        filters: FilterSpec::Absent,
        ha: req.field("haServerAddr").map(str::to_owned),
        account: req.field("AccessKey").map(str::to_owned),
        zone: req.field("__ZONE_NAME").map(str::to_owned),
        acting: req
            .field("enableActingMaster")
            .map(|v| v.eq_ignore_ascii_case("true")),
        timeout_ms: req
            .field("heartbeatTimeoutMillis")
            .and_then(|v| v.parse().ok())
            .unwrap_or(120_000),
        null,
    };
    if req.version < 37 {
        read.filters = FilterSpec::Null;
    }
    match &req.body {
        Body::None => {}
        // no wrapper, or an empty one: no topics, and a DataVersion of now
        Body::Raw(bytes) if null || bytes == b"{}" || (req.version < 37 && no_wrapper(bytes)) => {
            read.version = Some(DataVersion {
                counter: 0,
                state: 0,
                timestamp: now,
            });
            read.is_version_defaulted = true;
        }
        Body::Register(spec) => read_spec(&mut read, req, spec, now),
        _ => return None,
    }
    Some(read)
}

/// Java reads this body of an old broker as an object with one unknown key.
fn no_wrapper(bytes: &[u8]) -> bool {
    bytes == b"{\"topicConfigSerializeWrapper\":null}"
}

/// Reads the parts of a body that its format can contain.
fn read_spec(read: &mut Registration, req: &Request, spec: &RegisterSpec, now: i64) {
    let bare = req.version < 37;
    let zlib = spec.form == RegisterForm::Zlib && !bare;
    read.topics.clone_from(&spec.topics);
    if zlib {
        for topic in &mut read.topics {
            topic.key.clone_from(&topic.name);
            topic.sys_flag = 0;
        }
    }
    let states = if zlib {
        req.version >= 413
    } else {
        spec.form == RegisterForm::V5
    };
    read.version = spec.data_version.as_ref().map(|v| {
        let v = if states {
            *v
        } else {
            VersionSpec { state: 0, ..*v }
        };
        version_at(&v, now)
    });
    read.is_version_defaulted = spec.data_version.is_some_and(|v| v.timestamp.is_none());
    if states && !bare {
        read.mappings.clone_from(&spec.mappings);
        if zlib {
            for (key, mapping) in &mut read.mappings {
                key.clone_from(&mapping.topic);
            }
        }
    }
    if zlib && spec.filters == FilterSpec::Null {
        read.filters = FilterSpec::Absent; // the compressed form can only say `[]`
    } else if !bare {
        read.filters.clone_from(&spec.filters);
    }
}

/// A DataVersion. The current time replaces a missing timestamp.
pub(super) fn version_at(spec: &VersionSpec, now: i64) -> DataVersion {
    let timestamp = spec.timestamp.unwrap_or(now);
    DataVersion {
        counter: spec.counter,
        state: spec.state,
        timestamp,
    }
}

/// CRC-32 (IEEE), bit by bit.
pub(super) fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = u32::MAX;
    for byte in bytes {
        crc ^= u32::from(*byte);
        for _ in 0..8 {
            crc = if crc & 1 == 1 {
                crc >> 1 ^ 0xedb8_8320
            } else {
                crc >> 1
            };
        }
    }
    !crc
}
