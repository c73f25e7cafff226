//! A broker of a fleet. It registers with every server, changes its topics, and may die.

use namesrv::route::command::{Command, Identity, Registration};
use namesrv::wire::model::{DataVersion, QueueShape};
use namesrv::wire::register::{RegisterBody, TopicConfig};
use testkit::rng::Rng;

use super::host::{Host, Message};
use super::{RUN_MS, STEP_MS};

pub(super) const CLUSTER: &str = "c";
pub(super) const PERIOD_MS: u64 = 30_000;
/// A broker closes its connection when a request has had no answer for this long.
const PATIENCE_MS: u64 = 3000;

pub(super) struct Broker {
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
    dies_ms: u64,
    counter: i64,
    conns: Vec<Option<u64>>,
    /// The servers at which a request waits.
    waits: Vec<bool>,
    rng: Rng,
}

pub(super) struct Topic {
    pub(super) name: String,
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
        let mut broker = Self {
            name: format!("b{}", index % 5),
            addr: format!("10.0.0.{index}:1"),
            id: index as i64 / 5,
            timeout_ms: if rng.percent(40) { 10_000 } else { 120_000 },
            born_ms,
            died: None,
            heard_ms: 0,
            topics: Vec::new(),
            dies_ms: if rng.percent(50) {
                born_ms + rng.below(150_000)
            } else {
                RUN_MS
            },
            counter: 0,
            conns: vec![None; hosts],
            waits: vec![false; hosts],
            rng,
        };
        (0..2).for_each(|_| broker.add_topic(born_ms));
        broker
    }

    /// Returns what has happened, apart from periodic requests.
    pub(super) fn step(
        &mut self,
        now_ms: u64,
        trouble_ms: u64,
        hosts: &mut [Host],
    ) -> Option<String> {
        for (waits, host) in self.waits.iter_mut().zip(&*hosts) {
            if *waits {
                self.heard_ms = now_ms;
            }
            *waits &= host.frozen_since_ms().is_some();
        }
        if now_ms < self.born_ms || self.died.is_some() {
            return None;
        }
        let moment = Moment { now_ms, trouble_ms };
        if now_ms > self.dies_ms {
            self.died = Some(moment);
            let closes = self.rng.percent(50);
            (0..hosts.len())
                .filter(|_| closes)
                .for_each(|index| self.close(index, now_ms, hosts));
            return Some(format!("dies, and closes its connections: {closes}"));
        }
        let event = self.change_topics(moment, hosts);
        if event.is_some() || (now_ms - self.born_ms).is_multiple_of(PERIOD_MS) {
            self.send_to_all(now_ms, hosts, Self::registration);
            let is_received = !hosts.iter().any(Host::has_trouble);
            for topic in self
                .topics
                .iter_mut()
                .filter(|topic| topic.is_deleted && is_received)
            {
                topic.unlisted.get_or_insert(moment);
            }
        } else if self.timeout_ms < PERIOD_MS {
            self.send_to_all(now_ms, hosts, |own| Message::Heartbeat(own.addr.clone()));
        }
        for index in 0..hosts.len() {
            let since_ms = hosts[index].frozen_since_ms();
            if since_ms.is_some_and(|since_ms| now_ms >= since_ms + PATIENCE_MS)
                && self.rng.percent(50)
            {
                self.close(index, now_ms, hosts);
            }
        }
        event.or_else(|| {
            (now_ms == self.born_ms).then(|| format!("starts, timeout {}", self.timeout_ms))
        })
    }

    fn change_topics(&mut self, moment: Moment, hosts: &mut [Host]) -> Option<String> {
        // The changes that a server misses matter most.
        let steps = if hosts.iter().any(Host::has_trouble) {
            40
        } else {
            150
        };
        if self.id != 0 || moment.now_ms == self.born_ms || self.rng.below(steps) > 0 {
            return None;
        }
        self.counter += 1;
        let added = self
            .topics
            .iter_mut()
            .skip(2)
            .find(|topic| !topic.is_deleted);
        let Some(topic) = added else {
            self.add_topic(moment.now_ms);
            return Some("adds a topic".to_owned());
        };
        topic.is_deleted = true;
        for host in hosts {
            let (topic, cluster) = (topic.name.clone(), None);
            host.send(
                0,
                Message::Command(Command::DeleteTopic { topic, cluster }),
                moment.now_ms,
            );
        }
        Some(format!("deletes {}", topic.name))
    }

    fn add_topic(&mut self, created_ms: u64) {
        // The first topic is on all brokers.
        let name = match self.topics.len() {
            0 => "all".to_owned(),
            number => format!("{}-{number}", self.name),
        };
        self.topics.push(Topic {
            name,
            registering_since_ms: self.born_ms
                + (created_ms - self.born_ms).next_multiple_of(PERIOD_MS),
            is_deleted: false,
            unlisted: None,
        });
    }

    fn send_to_all(&mut self, now_ms: u64, hosts: &mut [Host], message: impl Fn(&Self) -> Message) {
        self.heard_ms = now_ms;
        for (index, host) in hosts.iter_mut().enumerate() {
            self.conns[index] = host.connect(self.conns[index]);
            self.waits[index] |= host.frozen_since_ms().is_some();
            if let Some(conn) = self.conns[index] {
                host.send(conn, message(self), now_ms);
            }
        }
    }

    fn close(&mut self, index: usize, now_ms: u64, hosts: &mut [Host]) {
        if let Some(conn) = self.conns[index].take() {
            hosts[index].send(conn, Message::Command(Command::Gone), now_ms);
        }
    }

    fn registration(&self) -> Message {
        let config = |topic: &Topic| TopicConfig {
            key: None,
            name: topic.name.clone(),
            shape: QueueShape {
                read_queues: 8,
                write_queues: 8,
                perm: 6,
                topic_sys_flag: 0,
            },
        };
        let topics = self.topics.iter().filter(|topic| !topic.is_deleted);
        Message::Command(Command::Register(Box::new(Registration {
            identity: Identity {
                cluster: CLUSTER.to_owned(),
                broker_name: self.name.clone(),
                broker_addr: self.addr.clone(),
                broker_id: self.id,
            },
            ha_server_addr: None,
            zone_name: None,
            enable_acting_master: None,
            heartbeat_timeout_ms: Some(self.timeout_ms as i64),
            body: RegisterBody {
                topics: topics.map(config).collect(),
                data_version: Some(DataVersion {
                    counter: self.counter,
                    ..DataVersion::default()
                }),
                ..RegisterBody::default()
            },
            digest: None,
        })))
    }
}
