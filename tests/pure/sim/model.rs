//! The auditor's model of the tables. It knows the rules of the Java NameServer for the requests of
//! the simulation, and keeps all earlier states, so that an answer can be compared with any of
//! them. It uses no code of the tables.
//!
//! Changes are numbered in the order in which the writer applied them. Such a number is a moment.

mod register;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Write as _;

use std::rc::Rc;

use super::past::Past;
use super::peer::{Ask, Identity, Queue, Register};
use testkit::answer::Answer;

/// Heartbeat timeout of a broker that sets none.
const DEFAULT_TIMEOUT_MS: i64 = 120_000;
/// The longest timeout of an unconfirmed broker.
pub(super) const UNCONFIRMED_MS: u64 = 75_000;
/// If a tick is later than this, the deadlines of all brokers move.
const STALL_MS: u64 = 1000;
/// After a tick that is this late, a close leaves its brokers unconfirmed for [`CLOSE_GRACE_MS`].
const CLOSING_STALL_MS: u64 = 2000;
const CLOSE_GRACE_MS: u64 = 5000;
/// So long after its last heartbeat, an unconfirmed broker wins conflicts.
const FENCE_MS: u64 = 30_000;
/// How long an unconfirmed topic stays after its broker has registered without it.
pub(super) const TOPIC_GRACE_MS: u64 = 120_000;

/// Cluster, address and name, which identify a live broker.
pub(crate) type Place = (String, String, String);

#[derive(Default)]
pub(crate) struct Model {
    /// Number of changes so far.
    pub(crate) seq: u64,
    groups: BTreeMap<String, Group>,
    lives: BTreeMap<Place, Live>,
    topics: BTreeMap<String, BTreeMap<String, Queue>>,
    /// The last heartbeat of each live broker, by the serial number of its clock.
    clocks: HashMap<u64, u64>,
    last_clock: u64,
    close_grace_until_ms: u64,
    touched: Touched,
    past_groups: Past<String, Option<Rc<Group>>>,
    past_lives: Past<Place, Option<Rc<Live>>>,
    past_topics: Past<String, Rc<BTreeMap<String, Queue>>>,
    past_values: Past<String, Rc<str>>,
    /// Moments at which any group changed.
    group_changes: Vec<u64>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Group {
    pub(crate) cluster: String,
    /// Addresses by id.
    pub(crate) members: BTreeMap<i64, String>,
    topics: BTreeSet<String>,
    /// Unconfirmed topics, with the end of their grace period once that has begun.
    pub(crate) unconfirmed: BTreeMap<String, Option<u64>>,
    /// The last `wipeWritePerm` or `addWritePerm`, until the data version changes.
    mark: Option<fn(i32) -> i32>,
}

#[derive(Clone, Debug)]
pub(crate) struct Live {
    pub(crate) clock: u64,
    pub(crate) version: (i64, i64),
    pub(crate) timeout_ms: i64,
    pub(crate) name: String,
    /// Older connections on which it has registered since, while they are open.
    spares: BTreeSet<u64>,
    /// `None` while the broker is unconfirmed.
    pub(crate) conn: Option<u64>,
    ha: String,
}

#[derive(Default)]
struct Touched {
    groups: BTreeSet<String>,
    lives: BTreeSet<Place>,
    topics: BTreeSet<String>,
}

impl Model {
    /// Applies a request of this connection as the next change. Returns its answer.
    pub(crate) fn apply(&mut self, ask: &Ask, conn: u64, now_ms: u64) -> Answer {
        self.seq += 1;
        let answer = match ask {
            Ask::Register(r) => self.register(r, conn, now_ms),
            Ask::Unregister(who) => {
                self.remove_live(&who.place());
                Answer::success()
            }
            Ask::Wipe(name) => {
                let count = self.change_perm(name, |perm| perm & !2);
                Answer::success().ext(&[("wipeTopicCount", &count.to_string())])
            }
            Ask::Add(name) => {
                let count = self.change_perm(name, |_| 6);
                Answer::success().ext(&[("addTopicCount", &count.to_string())])
            }
            Ask::DeleteTopic { topic, cluster } => {
                let held = self
                    .topics
                    .get(topic)
                    .into_iter()
                    .flat_map(BTreeMap::keys)
                    .cloned();
                for name in held.collect::<Vec<_>>() {
                    let own = self.groups.get(&name).map(|g| &g.cluster);
                    if cluster.is_none() || own == cluster.as_ref() {
                        self.drop_queue(topic, &name);
                    }
                }
                Answer::success()
            }
            Ask::RegisterTopic { topic, name, queue } => {
                if self.groups.contains_key(name) {
                    self.put_queue(topic, name, *queue);
                }
                Answer::success()
            }
            Ask::Put(key, value) => {
                self.past_values
                    .push(key.clone(), self.seq, Rc::from(&**value));
                Answer::success()
            }
            other => panic!("{other:?} is no command"),
        };
        self.record();
        answer
    }

    /// As the next change, removes the brokers of this connection.
    pub(crate) fn gone(&mut self, conn: u64, now_ms: u64) {
        self.seq += 1;
        let connected = self.lives.iter().filter(|(_, live)| live.conn.is_some());
        let connected: Vec<_> = connected.map(|(place, _)| place.clone()).collect();
        for (place, live) in &mut self.lives {
            let follows_delay = now_ms < self.close_grace_until_ms
                && !connected
                    .iter()
                    .any(|other| other.1 == place.1 && other != place);
            if live.conn == Some(conn) && (follows_delay || !live.spares.is_empty()) {
                live.conn = live.spares.pop_last();
                // If its timeout is shorter now, that one runs from the close.
                let cut_ms = live.timeout_ms.abs_diff(live.effective_timeout_ms());
                if let Some(clock) = self.clocks.get_mut(&live.clock) {
                    *clock = (*clock).max(now_ms.min(*clock + cut_ms));
                }
            } else if !live.spares.remove(&conn) {
                continue;
            }
            self.touched.lives.insert(place.clone());
            if let Some(group) = self.groups.get_mut(&live.name)
                && group.members.get(&0) == Some(&place.1)
            {
                for topic in &group.topics {
                    group.unconfirmed.entry(topic.clone()).or_default();
                }
                self.touched.groups.insert(live.name.clone());
            }
        }
        self.remove_lives(|live, _| live.conn == Some(conn));
        self.record();
    }

    /// As the next change, removes expired brokers. Returns the connections that have no broker
    /// left.
    pub(crate) fn tick(&mut self, now_ms: u64, late_ms: u64) -> BTreeSet<u64> {
        self.seq += 1;
        if late_ms >= CLOSING_STALL_MS {
            self.close_grace_until_ms = now_ms + CLOSE_GRACE_MS;
        }
        if late_ms > STALL_MS {
            for clock in self.clocks.values_mut() {
                *clock = (*clock).max(now_ms.min(*clock + late_ms));
            }
            let periods = self
                .groups
                .values_mut()
                .flat_map(|group| group.unconfirmed.values_mut());
            periods.flatten().for_each(|until_ms| *until_ms += late_ms);
        }
        let removed = self.remove_lives(|live, clocks| live.is_expired(clocks, now_ms));
        let mut ended = Vec::new();
        for (name, group) in &self.groups {
            let topics = group
                .unconfirmed
                .iter()
                .filter(|(_, until)| until.is_some_and(|until_ms| until_ms < now_ms));
            ended.extend(topics.map(|(topic, _)| (topic.clone(), name.clone())));
        }
        ended
            .iter()
            .for_each(|(topic, name)| self.drop_queue(topic, name));
        self.record();
        let mut closed: BTreeSet<u64> = removed.iter().filter_map(|live| live.conn).collect();
        closed.retain(|conn| !self.has_live(*conn));
        closed
    }

    /// A heartbeat of a request that saw the tables at `moment`. If the broker has been replaced
    /// since, the heartbeat has no effect.
    pub(crate) fn touch(&mut self, place: &Place, moment: u64, now_ms: u64) {
        let live = self.past_lives.at(place, moment).and_then(Option::as_ref);
        if let Some(clock) = live.and_then(|live| self.clocks.get_mut(&live.clock)) {
            *clock = now_ms;
        }
    }

    /// Live brokers now.
    pub(crate) fn places(&self) -> impl Iterator<Item = &Place> {
        self.lives.keys()
    }

    /// Whether the connection has registered a broker that is alive now.
    pub(crate) fn has_live(&self, conn: u64) -> bool {
        self.lives.values().any(|live| live.conn == Some(conn))
    }

    // Earlier states, and the moments at which they changed.

    pub(crate) fn group_at(&self, name: &str, moment: u64) -> Option<&Rc<Group>> {
        self.past_groups.at(name, moment).and_then(Option::as_ref)
    }

    pub(crate) fn live_at(&self, place: &Place, moment: u64) -> Option<&Rc<Live>> {
        self.past_lives.at(place, moment).and_then(Option::as_ref)
    }

    /// The broker for which a heartbeat counts: that of its connection, or else the named one, or else
    /// the first at its address.
    pub(crate) fn sender_at(&self, who: &Identity, conn: u64, moment: u64) -> Place {
        let places = self.past_lives.0.keys().filter(|place| place.1 == who.addr);
        let ranked = places.filter_map(|place| {
            Some((
                self.live_at(place, moment)?.conn != Some(conn),
                place.2 != who.name,
                place,
            ))
        });
        ranked
            .min()
            .map_or_else(|| who.place(), |(.., place)| place.clone())
    }

    pub(crate) fn value_at(&self, key: &str, moment: u64) -> Option<&Rc<str>> {
        self.past_values.at(key, moment)
    }

    pub(crate) fn queues_at(&self, topic: &str, moment: u64) -> Option<&BTreeMap<String, Queue>> {
        self.past_topics
            .at(topic, moment)
            .map(|t| &**t)
            .filter(|t| !t.is_empty())
    }

    /// `TopicRouteData`, as text.
    pub(crate) fn route_at(&self, topic: &str, legacy: bool, moment: u64) -> Option<String> {
        let queues = self.queues_at(topic, moment)?;
        let (mut brokers, mut datas) = (Vec::new(), Vec::new());
        for name in testkit::hash_order::of_brokers(queues.keys()) {
            brokers.push(self.group_at(name, moment)?.broker_data(name, legacy));
        }
        for name in testkit::hash_order::of_queues(queues.keys()) {
            let queue = &queues[name];
            datas.push(format!(
                "{{\"brokerName\":\"{name}\",\"perm\":{},\"readQueueNums\":{},\
                 \"topicSysFlag\":0,\"writeQueueNums\":{}}}",
                queue.perm, queue.read, queue.write
            ));
        }
        let (brokers, datas) = (brokers.join(","), datas.join(","));
        Some(format!(
            "{{\"brokerDatas\":[{brokers}],\"filterServerTable\":{{}},\"queueDatas\":[{datas}]}}"
        ))
    }

    /// `ClusterInfo`, as text.
    pub(crate) fn cluster_info_at(&self, moment: u64) -> String {
        let (mut groups, mut clusters) = (BTreeMap::new(), BTreeMap::<_, BTreeSet<_>>::new());
        for name in self.past_groups.0.keys() {
            if let Some(group) = self.group_at(name, moment) {
                groups.insert(name, group.broker_data(name, true));
                clusters.entry(&group.cluster).or_default().insert(name);
            }
        }
        let groups = groups
            .iter()
            .map(|(name, data)| format!("\"{name}\":{data}"));
        let clusters = clusters.iter().map(|(cluster, names)| {
            let names: Vec<_> = names.iter().map(|n| format!("\"{n}\"")).collect();
            format!("\"{cluster}\":[{}]", names.join(","))
        });
        let (groups, clusters) = (groups.collect::<Vec<_>>(), clusters.collect::<Vec<_>>());
        format!(
            "{{\"brokerAddrTable\":{{{}}},\"clusterAddrTable\":{{{}}}}}",
            groups.join(","),
            clusters.join(",")
        )
    }

    /// The answer to a registration. A slave gets the address of its master, if that is alive.
    pub(crate) fn registration_answer_at(&self, who: &Identity, moment: u64) -> Answer {
        let master = self
            .group_at(&who.name, moment)
            .and_then(|g| g.members.get(&0));
        let live = master.and_then(|addr| {
            let place = (who.cluster.clone(), addr.clone(), who.name.clone());
            self.live_at(&place, moment)
                .map(|live| (live.ha.clone(), addr))
        });
        match live.filter(|_| who.id != 0) {
            Some((ha, addr)) => {
                Answer::success().ext(&[("haServerAddr", &ha), ("masterAddr", addr)])
            }
            None => Answer::success().ext(&[]),
        }
    }

    /// Whether repeating this registration would change nothing at a moment: the broker is
    /// registered with the same version and all these topics.
    pub(crate) fn is_in_force(&self, r: &Register, moment: u64) -> bool {
        let Some(group) = self.group_at(&r.who.name, moment) else {
            return false;
        };
        let live = self.live_at(&r.who.place(), moment);
        let seated = group.members.get(&r.who.id) == Some(&r.who.addr);
        let lowest = group.members.keys().next() == Some(&r.who.id);
        let brings = r.who.id == 0 || r.acting.is_some() && lowest;
        let has = |(topic, _): &(String, Queue)| {
            group.topics.contains(topic) && !group.unconfirmed.contains_key(topic)
        };
        live.is_some_and(|live| live.version == r.version && live.conn.is_some())
            && seated
            && (!brings || r.topics.iter().all(has))
    }

    /// `from`, and all later moments up to `to` at which the answer to `ask` may have changed.
    pub(crate) fn moments(&self, ask: &Ask, from: u64, to: u64) -> BTreeSet<u64> {
        let mut moments = BTreeSet::from([from]);
        match ask {
            Ask::Route { topic, .. } => {
                moments.extend(self.past_topics.changes(topic, from, to));
                let mut names = BTreeSet::new();
                for moment in &moments {
                    names.extend(
                        self.queues_at(topic, *moment)
                            .into_iter()
                            .flat_map(|q| q.keys()),
                    );
                }
                for name in names {
                    moments.extend(self.past_groups.changes(name, from, to));
                }
            }
            Ask::Members(name) => moments.extend(self.past_groups.changes(name, from, to)),
            Ask::ClusterInfo => {
                let start = self.group_changes.partition_point(|m| *m <= from);
                moments.extend(self.group_changes[start..].iter().filter(|m| **m <= to));
            }
            Ask::Value(key) => moments.extend(self.past_values.changes(key, from, to)),
            Ask::Version(who, _) | Ask::Heartbeat(who) => {
                for place in self.past_lives.0.keys().filter(|place| place.1 == who.addr) {
                    moments.extend(self.past_groups.changes(&place.2, from, to));
                    moments.extend(self.past_lives.changes(place, from, to));
                }
            }
            Ask::Register(r) => {
                // Another broker may become the master without a change of the group.
                moments.extend(self.past_groups.changes(&r.who.name, from, to));
                let masters: Vec<_> = moments
                    .iter()
                    .filter_map(|m| self.group_at(&r.who.name, *m)?.members.get(&0))
                    .map(|addr| (r.who.cluster.clone(), addr.clone(), r.who.name.clone()))
                    .collect();
                for place in masters.iter().chain([&r.who.place()]) {
                    moments.extend(self.past_lives.changes(place, from, to));
                }
            }
            _ => {}
        }
        moments
    }

    // The rules of the Java NameServer.

    fn remove_lives(&mut self, leaves: impl Fn(&Live, &HashMap<u64, u64>) -> bool) -> Vec<Live> {
        let all = self
            .lives
            .iter()
            .filter(|(_, live)| leaves(live, &self.clocks));
        let places: Vec<_> = all.map(|(place, _)| place.clone()).collect();
        places
            .iter()
            .filter_map(|place| self.remove_live(place))
            .collect()
    }

    /// Removes a live entry and its member.
    fn remove_live(&mut self, place: &Place) -> Option<Live> {
        let live = self.remove_live_entry(place)?;
        self.detach(&live.name, &place.1);
        Some(live)
    }

    fn remove_live_entry(&mut self, place: &Place) -> Option<Live> {
        let live = self.lives.remove(place)?;
        self.clocks.remove(&live.clock);
        self.touched.lives.insert(place.clone());
        Some(live)
    }

    /// Removes an address from a group. An empty group is removed with its topics.
    fn detach(&mut self, name: &str, addr: &str) {
        let Some(group) = self.groups.get_mut(name) else {
            return;
        };
        if group.members.get(&0).is_some_and(|master| master == addr) {
            group.unconfirmed.retain(|_, until| until.is_some());
        }
        group.members.retain(|_, a| a != addr);
        self.touched.groups.insert(name.to_owned());
        if group.members.is_empty() {
            for topic in std::mem::take(&mut group.topics) {
                self.drop_queue(&topic, name);
            }
            self.groups.remove(name);
        }
    }

    fn put_queue(&mut self, topic: &str, name: &str, queue: Queue) {
        self.touched.topics.insert(topic.to_owned());
        let queues = self.topics.entry(topic.to_owned()).or_default();
        queues.insert(name.to_owned(), queue);
        if let Some(group) = self.groups.get_mut(name)
            && (group.topics.insert(topic.to_owned()) || group.unconfirmed.remove(topic).is_some())
        {
            self.touched.groups.insert(name.to_owned());
        }
    }

    fn drop_queue(&mut self, topic: &str, name: &str) {
        self.touched.topics.insert(topic.to_owned());
        if let Some(queues) = self.topics.get_mut(topic) {
            queues.remove(name);
        }
        if let Some(group) = self.groups.get_mut(name)
            && group.topics.remove(topic)
        {
            group.unconfirmed.remove(topic);
            self.touched.groups.insert(name.to_owned());
        }
    }

    fn change_perm(&mut self, name: &str, change: fn(i32) -> i32) -> usize {
        if let Some(group) = self.groups.get_mut(name) {
            group.mark = Some(change);
        }
        let topics = self.groups.get(name).map_or_default(|g| g.topics.clone());
        for topic in &topics {
            if let Some(queue) = self.topics.get_mut(topic).and_then(|t| t.get_mut(name)) {
                queue.perm = change(queue.perm);
            }
            self.touched.topics.insert(topic.clone());
        }
        topics.len()
    }

    /// Records the new state of everything that the last change touched.
    fn record(&mut self) {
        let Touched {
            groups,
            lives,
            topics,
        } = std::mem::take(&mut self.touched);
        for name in groups {
            let group = self.groups.get(&name).map(|g| Rc::new(g.clone()));
            self.past_groups.push(name, self.seq, group);
            if self.group_changes.last() != Some(&self.seq) {
                self.group_changes.push(self.seq);
            }
        }
        for place in lives {
            let live = self.lives.get(&place).map(|l| Rc::new(l.clone()));
            self.past_lives.push(place, self.seq, live);
        }
        for topic in topics {
            let queues = Rc::new(self.topics.get(&topic).cloned().unwrap_or_default());
            self.past_topics.push(topic, self.seq, queues);
        }
    }
}

impl Live {
    fn is_expired(&self, clocks: &HashMap<u64, u64>, now_ms: u64) -> bool {
        let last = clocks.get(&self.clock).copied().unwrap_or(0);
        last.saturating_add_signed(self.effective_timeout_ms()) < now_ms
    }

    fn effective_timeout_ms(&self) -> i64 {
        match self.conn {
            Some(_) => self.timeout_ms,
            None => self.timeout_ms.min(UNCONFIRMED_MS as i64),
        }
    }
}

impl Group {
    /// `BrokerData`, as text.
    fn broker_data(&self, name: &str, legacy: bool) -> String {
        let mut addrs = String::new();
        for (i, (id, addr)) in self.members.iter().enumerate() {
            let comma = if i > 0 { "," } else { "" };
            let quote = if legacy { "" } else { "\"" };
            let _ = write!(addrs, "{comma}{quote}{id}{quote}:\"{addr}\"");
        }
        format!(
            "{{\"brokerAddrs\":{{{addrs}}},\"brokerName\":\"{name}\",\"cluster\":\"{}\",\
             \"enableActingMaster\":false}}",
            self.cluster
        )
    }
}
