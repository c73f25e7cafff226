//! A broker of a fleet. It registers with every server, changes its topics, reconnects, restarts, and
//! may die. All that goes on while a server is down or stalls.

use std::mem::take;

use namesrv::route::command::{Command, Identity, Registration};
use namesrv::wire::model::{DataVersion, QueueShape};
use namesrv::wire::register::{RegisterBody, TopicConfig};
use testkit::rng::Rng;

use super::host::Host;
use super::process::{Message, Stamp};
use super::{RUN_MS, STEP_MS};

pub(super) const PERIOD_MS: u64 = 30_000;
/// A broker closes its connection when a request has had no response for this long.
const REQUEST_TIMEOUT_MS: u64 = 3000;

pub(super) struct Broker {
    pub(super) cluster: &'static str,
    pub(super) name: String,
    pub(super) addr: String,
    pub(super) id: i64,
    /// Brokers with a short timeout send heartbeats.
    pub(super) timeout_ms: u64,
    pub(super) born_ms: u64,
    pub(super) died: Option<Moment>,
    /// When a server last handled one of its requests, or will once it thaws.
    pub(super) heard_ms: u64,
    pub(super) topics: Vec<Topic>,
    /// When its topics or its id last changed.
    pub(super) changed_ms: u64,
    /// Whether an administrator's `wipeWritePerm` may still be in force somewhere.
    pub(super) may_be_wiped: bool,
    /// Its connection to each server.
    pub(super) links: Vec<Link>,
    dies_ms: u64,
    closes_at_death: bool,
    style: Style,
    counter: i64,
    /// The timestamp of its data version. It tells a new store from a lost one that had the same counter.
    store_created_ms: u64,
    rng: Rng,
}

#[derive(Clone, Default)]
pub(super) struct Link {
    pub(super) socket: Option<usize>,
    /// Replaced sockets that the broker closes in its next step.
    replaced: Vec<usize>,
    /// Whether a request waits at a frozen server.
    is_waiting: bool,
    /// Whether the broker has given up a connection during the present freeze.
    has_given_up: bool,
}

/// How a broker sends its periodic registration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    Whole,
    /// `enableSplitRegistration`: two topics at a time, each part with a new data version.
    Split,
    /// `forceRegister=false`: only if a server's response to a version query (322) asks for it.
    OnRequest,
}

pub(super) struct Topic {
    pub(super) name: String,
    pub(super) shape: QueueShape,
    /// The first periodic registration that has it. A short downtime may cover that one too.
    pub(super) registering_since_ms: u64,
    pub(super) is_deleted: bool,
    /// When all servers had a registration without it. Its grace period began no later.
    pub(super) unlisted: Option<Moment>,
}

/// A time, with the counter that excuses delays after it.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub(super) now_ms: u64,
    pub(super) trouble_ms: u64,
}

impl Broker {
    /// The last broker is the slave of the first.
    pub(super) fn new(index: usize, hosts: usize, mut rng: Rng) -> Self {
        let is_late = rng.percent(40);
        let born_ms = STEP_MS * rng.between(1, if is_late { 300 } else { 30 });
        let is_mortal = rng.percent(50);
        let mut broker = Self {
            cluster: "c",
            name: format!("b{}", index % 5),
            addr: format!("10.0.0.{index}:1"),
            id: index as i64 / 5,
            timeout_ms: if rng.percent(40) { 10_000 } else { 120_000 },
            born_ms,
            died: None,
            heard_ms: 0,
            topics: Vec::new(),
            changed_ms: born_ms,
            may_be_wiped: false,
            links: vec![Link::default(); hosts],
            dies_ms: if is_mortal {
                born_ms + rng.below(150_000)
            } else {
                RUN_MS
            },
            closes_at_death: rng.percent(50),
            style: [Style::Whole, Style::Whole, Style::Split, Style::OnRequest]
                [rng.below(4) as usize],
            counter: 0,
            store_created_ms: 0,
            rng,
        };
        (0..3).for_each(|_| broker.add_topic(born_ms));
        broker
    }

    /// A broker of another cluster that takes over the address of this dead one, and perhaps its name.
    pub(super) fn successor(&mut self, now_ms: u64) -> Option<Self> {
        // A broker that is still registered has no successor in Java either.
        if self.died.is_none() || !take(&mut self.closes_at_death) || self.name == "b0" {
            return None;
        }
        let mut new = Self::new(0, self.links.len(), Rng::new(self.rng.next_u64(), 0));
        new.name = format!("{}{}", self.name, ["", "n"][self.rng.below(2) as usize]);
        (new.cluster, new.addr) = ("d", self.addr.clone());
        (new.born_ms, new.changed_ms, new.dies_ms) = (now_ms, now_ms, RUN_MS);
        new.topics.clear();
        (0..3).for_each(|_| new.add_topic(now_ms));
        Some(new)
    }

    /// This slave replaces its dead master.
    pub(super) fn promote(&mut self, moment: Moment, hosts: &mut [Host]) {
        (self.id, self.changed_ms) = (0, moment.now_ms);
        self.counter += 1;
        let since_ms = self.next_period_ms(moment.now_ms);
        self.topics
            .iter_mut()
            .for_each(|topic| topic.registering_since_ms = since_ms);
        self.register(moment, hosts);
    }

    /// The broker returns with its data version, or with a new store and only its first topics.
    pub(super) fn restart(&mut self, loses_store: bool, moment: Moment, hosts: &mut [Host]) {
        (0..hosts.len()).for_each(|index| self.close(index, moment.now_ms, hosts));
        self.changed_ms = moment.now_ms;
        if loses_store {
            (self.counter, self.store_created_ms) = (0, moment.now_ms);
        }
        match self.added_topic().filter(|_| loses_store) {
            Some(at) => drop(self.delete_topic(at, moment, hosts)),
            None => self.register(moment, hosts),
        }
    }

    /// A broker has at most one.
    fn added_topic(&self) -> Option<usize> {
        (3..self.topics.len()).find(|at| !self.topics[*at].is_deleted)
    }

    /// Returns what has happened, apart from periodic requests.
    pub(super) fn step(&mut self, moment: Moment, hosts: &mut [Host]) -> Option<String> {
        let now_ms = moment.now_ms;
        for (link, host) in self.links.iter_mut().zip(&mut *hosts) {
            if link.is_waiting {
                self.heard_ms = now_ms;
            }
            link.is_waiting &= host.is_frozen();
            link.has_given_up &= host.is_frozen();
            link.replaced
                .drain(..)
                .for_each(|socket| host.close(socket, false, now_ms));
        }
        if now_ms < self.born_ms || self.died.is_some() {
            return None;
        }
        if now_ms > self.dies_ms {
            self.died = Some(moment);
            if self.closes_at_death {
                (0..hosts.len()).for_each(|index| self.close(index, now_ms, hosts));
            }
            return Some(format!(
                "dies, and closes its connections: {}",
                self.closes_at_death
            ));
        }
        let event = self.change(moment, hosts);
        if (now_ms - self.born_ms).is_multiple_of(PERIOD_MS) {
            self.register_periodically(moment, hosts);
        } else if self.timeout_ms < PERIOD_MS {
            self.send_to_all(now_ms, hosts, Self::heartbeat);
        }
        let reconnects = self.reconnect(now_ms, hosts);
        let start =
            || (now_ms == self.born_ms).then(|| format!("starts, timeout {}", self.timeout_ms));
        [event, reconnects, start()]
            .into_iter()
            .flatten()
            .reduce(|a, b| format!("{a}, {b}"))
    }

    /// Gives up connections to frozen servers.
    fn reconnect(&mut self, now_ms: u64, hosts: &mut [Host]) -> Option<String> {
        let mut event = None;
        for index in 0..hosts.len() {
            let Some(since_ms) = hosts[index].frozen_since_ms() else {
                continue;
            };
            if now_ms >= since_ms + REQUEST_TIMEOUT_MS && self.rng.percent(50) {
                self.links[index].has_given_up |= self.links[index].socket.is_some();
                self.close(index, now_ms, hosts);
            } else if now_ms == since_ms && self.rng.percent(30) {
                let closes_first = self.rng.percent(70);
                for _ in 0..self.rng.between(1, 3) {
                    let link = &mut self.links[index];
                    match link.socket.take() {
                        Some(old) if closes_first => hosts[index].close(old, false, now_ms),
                        old => link.replaced.extend(old),
                    }
                    let registration = self.registration(self.listed(), true);
                    self.send(index, registration, now_ms, hosts);
                }
                event = Some(format!(
                    "reconnects to {index}, and closes first: {closes_first}"
                ));
            }
        }
        event
    }

    fn change(&mut self, moment: Moment, hosts: &mut [Host]) -> Option<String> {
        // The changes that a server misses matter most.
        let steps = if hosts.iter().any(Host::has_trouble) {
            15
        } else {
            50
        };
        let now_ms = moment.now_ms;
        if self.id != 0 || now_ms == self.born_ms || self.rng.below(steps) > 0 {
            return None;
        }
        let is_any_frozen = hosts.iter().any(Host::is_frozen);
        let kind = self.rng.below(8);
        if kind == 0 && !is_any_frozen {
            self.may_be_wiped = true;
            for host in hosts {
                let (broker_name, add) = (self.name.clone(), false);
                host.administer(Command::SetWritePerm { broker_name, add }, now_ms);
            }
            return Some("is wiped".to_owned());
        }
        self.changed_ms = now_ms;
        if kind == 1 && !is_any_frozen {
            (0..hosts.len()).for_each(|index| self.close(index, now_ms, hosts));
            let event = self.reshape(0);
            self.register(moment, hosts);
            return Some(format!("restarts with the same version, and {event}"));
        }
        self.counter += 1;
        let (changed, event) = match self.added_topic() {
            _ if kind < 5 => {
                let at = self.rng.below(3) as usize;
                (at, self.reshape(at))
            }
            Some(at) => return Some(self.delete_topic(at, moment, hosts)),
            None => {
                self.add_topic(now_ms);
                (self.topics.len() - 1, "adds a topic".to_owned())
            }
        };
        self.send_to_all(now_ms, hosts, |own| {
            own.registration([&own.topics[changed]], false)
        });
        Some(event)
    }

    fn reshape(&mut self, at: usize) -> String {
        let Topic { name, shape, .. } = &mut self.topics[at];
        shape.write_queues = shape.write_queues % 16 + 1;
        shape.read_queues = shape.write_queues;
        shape.perm = if at > 0 && self.rng.percent(30) { 4 } else { 6 };
        format!(
            "gives {name} {} queues with permission {}",
            shape.write_queues, shape.perm
        )
    }

    fn delete_topic(&mut self, at: usize, moment: Moment, hosts: &mut [Host]) -> String {
        self.topics[at].is_deleted = true;
        let name = self.topics[at].name.clone();
        for (host, link) in hosts.iter_mut().zip(&self.links) {
            // The request may be lost only where Java would forget the topic with its broker.
            if !(link.has_given_up && host.keeps_order() && self.name != "b0") {
                let (topic, cluster) = (name.clone(), None);
                host.administer(Command::DeleteTopic { topic, cluster }, moment.now_ms);
            }
        }
        self.register(moment, hosts);
        format!("deletes {name}")
    }

    fn add_topic(&mut self, created_ms: u64) {
        // The first topic is on all brokers.
        let name = match self.topics.len() {
            0 => "all".to_owned(),
            number => format!("{}-{}-{number}", self.cluster, self.addr),
        };
        self.topics.push(Topic {
            name,
            shape: QueueShape {
                read_queues: 8,
                write_queues: 8,
                perm: 6,
                topic_sys_flag: 0,
            },
            registering_since_ms: self.next_period_ms(created_ms),
            is_deleted: false,
            unlisted: None,
        });
    }

    fn next_period_ms(&self, now_ms: u64) -> u64 {
        self.born_ms + (now_ms - self.born_ms).next_multiple_of(PERIOD_MS)
    }

    fn register_periodically(&mut self, moment: Moment, hosts: &mut [Host]) {
        let is_known = |host: &Host| {
            let Some((tables, _)) = host.serving(moment.now_ms) else {
                return false;
            };
            let entry = tables.live(self.cluster, &self.addr);
            entry.is_some_and(|e| tables.is_confirmed(e) && e.data_version == Some(self.version()))
        };
        match self.style {
            Style::OnRequest if hosts.iter().all(is_known) => {
                self.send_to_all(moment.now_ms, hosts, Self::heartbeat);
            }
            Style::Split => {
                let count = self.listed().count();
                for first in (0..count).step_by(2) {
                    self.counter += 1;
                    self.send_to_all(moment.now_ms, hosts, |own| {
                        own.registration(own.listed().skip(first).take(2), first + 2 >= count)
                            .after_parts(first / 2)
                    });
                }
                // Each topic has come with a new data version.
                self.may_be_wiped &= hosts.iter().any(Host::has_trouble);
                self.note_full_registration(moment, hosts);
            }
            _ => self.register(moment, hosts),
        }
    }

    fn register(&mut self, moment: Moment, hosts: &mut [Host]) {
        self.send_to_all(moment.now_ms, hosts, |own| {
            own.registration(own.listed(), true)
        });
        self.note_full_registration(moment, hosts);
    }

    fn note_full_registration(&mut self, moment: Moment, hosts: &[Host]) {
        if hosts.iter().any(Host::has_trouble) {
            return;
        }

        for topic in self.topics.iter_mut().filter(|topic| topic.is_deleted) {
            topic.unlisted.get_or_insert(moment);
        }
    }

    fn send_to_all(&mut self, now_ms: u64, hosts: &mut [Host], message: impl Fn(&Self) -> Message) {
        (0..hosts.len()).for_each(|index| self.send(index, message(self), now_ms, hosts));
    }

    fn send(&mut self, index: usize, message: Message, now_ms: u64, hosts: &mut [Host]) {
        let (link, host) = (&mut self.links[index], &mut hosts[index]);
        self.heard_ms = now_ms;
        link.socket = host.connect(link.socket, now_ms);
        link.is_waiting |= host.is_frozen();
        if let Some(socket) = link.socket {
            host.send(socket, message, now_ms);
        }
    }

    /// Changes that the broker has sent to a frozen server may be lost when it gives up the connection.
    fn close(&mut self, index: usize, now_ms: u64, hosts: &mut [Host]) {
        let (link, host) = (&mut self.links[index], &mut hosts[index]);
        if let Some(socket) = link.socket.take() {
            let loses_changes = link.has_given_up && host.keeps_order() && self.rng.percent(50);
            host.close(socket, loses_changes, now_ms);
        }
    }

    fn listed(&self) -> impl Iterator<Item = &Topic> {
        self.topics.iter().filter(|topic| !topic.is_deleted)
    }

    fn version(&self) -> DataVersion {
        DataVersion {
            counter: self.counter,
            timestamp: self.store_created_ms as i64,
            ..DataVersion::default()
        }
    }

    fn heartbeat(&self) -> Message {
        Message::Heartbeat(self.cluster, self.addr.clone())
    }

    /// `is_complete` says that the server has now been sent all topics.
    fn registration<'a>(
        &self,
        topics: impl IntoIterator<Item = &'a Topic>,
        is_complete: bool,
    ) -> Message {
        let config = |topic: &Topic| TopicConfig {
            key: None,
            name: topic.name.clone(),
            shape: topic.shape,
        };
        let registration = Registration {
            identity: Identity {
                cluster: self.cluster.to_owned(),
                broker_name: self.name.clone(),
                broker_addr: self.addr.clone(),
                broker_id: self.id,
            },
            ha_server_addr: None,
            zone_name: None,
            enable_acting_master: None,
            heartbeat_timeout_ms: Some(self.timeout_ms as i64),
            body: RegisterBody {
                topics: topics.into_iter().map(config).collect(),
                data_version: Some(self.version()),
                ..RegisterBody::default()
            },
            digest: None,
        };
        let changed_ms = self.changed_ms;
        Message::Register(
            Box::new(registration),
            Stamp {
                changed_ms,
                is_complete,
                earlier_parts: 0,
            },
        )
    }
}
