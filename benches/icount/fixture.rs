//! Tables and registrations for the gates.

use std::assert_matches;
use std::sync::Arc;

use namesrv::route::Now;
use namesrv::route::command::{
    Command, Effects, Envelope, Identity, Origin, Outcome, Registration,
};
use namesrv::route::snapshot::Snapshot;
use namesrv::route::table::Table;
use namesrv::session::Env;
use namesrv::session::jobs::DigestKeys;
use namesrv::session::tally::Tally;
use namesrv::settings::limits::Limits;
use namesrv::wire::model::{DataVersion, QueueShape};
use namesrv::wire::pace::{Pace, run_to_end};
use namesrv::wire::register::{
    BodyLimits, FilterServers, RegisterBody, RegisterInput, TopicConfig, TopicList, parse,
};
use testkit::hash_order;

/// Number of brokers in each cluster of [`clustered`].
pub(crate) const BROKERS_PER_CLUSTER: usize = 16;
/// Topics of the first cluster, and of each other one.
pub(crate) const TOPICS_OF_FIRST: usize = 1000;
const TOPICS_PER_CLUSTER: usize = 200;
/// Topics that appear in a cluster before it is the turn of the next.
const TOPICS_AT_A_TIME: usize = 2;

/// Last heartbeat of the brokers that will expire, and of all others.
pub(crate) const EARLY: Now = at(1000);
pub(crate) const LATE: Now = at(60_000);

/// A writer's table and the snapshot it has published.
pub(crate) struct Node {
    pub(crate) table: Table,
    pub(crate) snapshot: Arc<Snapshot>,
    pub(crate) limits: Limits,
    pub(crate) keys: DigestKeys,
    pub(crate) effects: Effects,
    pub(crate) pace: Pace,
    tally: Tally,
}

impl Node {
    pub(crate) fn new() -> Self {
        let limits = Limits::default();
        let hasher = ahash::RandomState::with_seeds(1, 2, 3, 4);
        let mut table = Table::new(hasher, Arc::default(), Arc::default(), &limits);
        // As in the server.
        table.journal.enable(16 << 20);
        Self {
            snapshot: Arc::new(table.snapshot()),
            table,
            limits,
            keys: DigestKeys::new([1, 2, 3, 4, 5, 6, 7, 8]),
            effects: Effects::default(),
            pace: Pace::default(),
            tally: Tally::default(),
        }
    }

    pub(crate) fn apply(&mut self, now: Now, envelope: Envelope) -> Outcome {
        let apply = self
            .table
            .apply(now, envelope, &mut self.effects, &self.pace);
        run_to_end(apply)
    }

    pub(crate) fn tick(&mut self, now: Now) {
        run_to_end(self.table.tick(now, 0, &mut self.effects, &self.pace));
    }

    /// Publishes a snapshot, and frees everything that only the last one used.
    pub(crate) fn publish(&mut self) {
        self.table.journal.clear();
        if let Some(snapshot) = self.table.publish() {
            self.snapshot = Arc::new(snapshot);
        }
    }

    pub(crate) fn env(&self) -> Env<'_> {
        Env {
            snapshot: &self.snapshot,
            limits: &self.limits,
            keys: &self.keys,
            now: LATE,
            stalled_ms: 0,
            refuses_polls: false,
            skips_unchanged: true,
            cluster_test: false,
            tally: Some(&self.tally),
        }
    }
}

/// `brokers` masters in clusters of 16, on a server that has seen their topics appear: a few at a time, and in
/// all clusters in turn. Each has the routes of deleted consumer groups. The last heartbeat of every fifth broker
/// is [`EARLY`].
pub(crate) fn clustered(brokers: usize) -> Node {
    let mut node = Node::new();
    let mut register = |broker: usize, topics: Vec<TopicConfig>, counter| {
        let now = if expires(broker) { EARLY } else { LATE };
        let r = in_cluster(broker / BROKERS_PER_CLUSTER, broker, &topics, counter);
        let outcome = node.apply(now, envelope_of(broker, r));
        assert_matches!(outcome, Outcome::Registered(_));
    };
    for broker in 0..brokers {
        let cluster = broker / BROKERS_PER_CLUSTER;
        let deleted = (0..topic_count(cluster)).filter(|t| is_deleted(*t));
        register(broker, listed(cluster, deleted), 0);
    }
    for first in (0..TOPICS_OF_FIRST).step_by(TOPICS_AT_A_TIME) {
        let clusters = 0..brokers.div_ceil(BROKERS_PER_CLUSTER);
        for cluster in clusters.filter(|cluster| first < topic_count(*cluster)) {
            let new = (first..first + TOPICS_AT_A_TIME).map(|t| mixed_topic(cluster, t));
            register(cluster * BROKERS_PER_CLUSTER, new.collect(), 0);
        }
    }
    (0..brokers).for_each(|broker| register(broker, topics_of(broker), 1));
    node.publish();
    node
}

/// Whether the last heartbeat of this broker in [`clustered`] is [`EARLY`].
pub(crate) fn expires(broker: usize) -> bool {
    broker.is_multiple_of(5)
}

/// `brokers` broker names with a master and a slave each. For each of `widths` there is one topic
/// on that many broker names.
pub(crate) fn wide(brokers: usize, widths: &[usize]) -> Node {
    let mut node = Node::new();
    for broker in 0..brokers {
        let on_it = widths.iter().filter(|width| broker < **width);
        let mut topics: Vec<_> = on_it.map(|width| topic(wide_topic(*width))).collect();
        // A first registration with one topic is refused.
        topics.push(topic(format!("own-topic-of-{broker:05}")));
        for id in [0, 1] {
            let r = registration(broker, id, &topics, 1);
            node.apply(LATE, envelope_of(broker + id * brokers, r));
        }
    }
    node.publish();
    node
}

/// The topic of [`wide`] that is on `width` broker names.
pub(crate) fn wide_topic(width: usize) -> String {
    format!("topic-on-{width:05}-brokers")
}

fn topic_count(cluster: usize) -> usize {
    match cluster {
        0 => TOPICS_OF_FIRST,
        _ => TOPICS_PER_CLUSTER,
    }
}

/// One topic in a hundred is the retry topic of a deleted consumer group. No broker lists it, but its route stays.
fn is_deleted(number: usize) -> bool {
    number % 100 == 4
}

/// One in a hundred is an ordered application topic.
fn is_ordered(topic: &TopicConfig) -> bool {
    topic.name.starts_with("pay-") && topic.name.ends_with("01")
}

/// The topics that a broker of [`clustered`] lists. It has half of its cluster's dead-letter topics.
pub(crate) fn topics_of(broker: usize) -> Vec<TopicConfig> {
    let cluster = broker / BROKERS_PER_CLUSTER;
    let is_here = |t: &usize| t % 10 != 9 || (t / 10 + broker).is_multiple_of(2);
    let numbers = (0..topic_count(cluster)).filter(|t| !is_deleted(*t));
    listed(cluster, numbers.filter(is_here))
}

/// These topics of a cluster, in the order of Java's hash map.
pub(crate) fn listed(cluster: usize, numbers: impl Iterator<Item = usize>) -> Vec<TopicConfig> {
    let mut topics = Vec::from_iter(numbers.map(|t| mixed_topic(cluster, t)));
    let buckets = (topics.len() * 4 / 3).next_power_of_two() as u32;
    topics.sort_by_cached_key(|topic| hash_order::bucket(&topic.name, buckets));
    topics
}

/// Of ten topics, four belong to applications, five are retry topics, and the last is a dead-letter topic.
/// The first two have eight queues.
pub(crate) fn mixed_topic(cluster: usize, number: usize) -> TopicConfig {
    let (prefix, queues, perm) = match number % 10 {
        kind @ 0..4 => ("", [8, 8, 4, 16][kind], 6),
        4..9 => ("%RETRY%", 1, 6),
        _ => ("%DLQ%", 1, 2),
    };
    TopicConfig {
        key: None,
        name: format!("{prefix}pay-{cluster:04}-{number:04}"),
        shape: QueueShape {
            perm,
            ..shape(queues)
        },
    }
}

pub(crate) fn topic(name: String) -> TopicConfig {
    TopicConfig {
        key: None,
        name,
        shape: shape(8),
    }
}

/// Queues as most topics have them.
pub(crate) fn shape(queues: i32) -> QueueShape {
    QueueShape {
        read_queues: queues,
        write_queues: queues,
        perm: 6,
        topic_sys_flag: 0,
    }
}

/// A registration as a 5.x broker's; `counter` is its version.
pub(crate) fn registration(
    broker: usize,
    id: usize,
    topics: &[TopicConfig],
    counter: i64,
) -> Registration {
    Registration {
        identity: Identity {
            cluster: "DefaultCluster".to_owned(),
            broker_name: broker_name(broker),
            broker_addr: broker_addr(broker, id),
            broker_id: id as i64,
        },
        ha_server_addr: Some(format!("{}9", broker_addr(broker, id))),
        zone_name: None,
        enable_acting_master: Some(false),
        heartbeat_timeout_ms: None,
        body: RegisterBody {
            topics: parsed(topics),
            data_version: Some(version(counter)),
            version_defaulted: false,
            mappings: Vec::new(),
            filter_servers: FilterServers::List(Vec::new()),
        },
        digest: None,
    }
}

/// The registration of a master in a cluster of [`clustered`].
pub(crate) fn in_cluster(
    cluster: usize,
    broker: usize,
    topics: &[TopicConfig],
    counter: i64,
) -> Registration {
    let mut registration = registration(broker, 0, topics, counter);
    registration.identity.cluster = format!("cluster-{cluster:04}");
    registration
}

pub(crate) fn version(counter: i64) -> DataVersion {
    DataVersion {
        state_version: 0,
        timestamp: 1_700_000_000_000,
        counter,
    }
}

pub(crate) fn broker_name(broker: usize) -> String {
    format!("broker-{broker:05}")
}

pub(crate) fn broker_addr(broker: usize, id: usize) -> String {
    format!("10.{}.{}.{}:10911", broker / 250, broker % 250, id + 1)
}

/// A command of the connection of `broker`.
pub(crate) fn envelope_of(broker: usize, registration: Registration) -> Envelope {
    Envelope {
        origin: Origin {
            core: 0,
            conn: broker as u64 + 1,
            code: 103,
            opaque: 1,
            oneway: false,
        },
        command: Command::Register(Box::new(registration)),
    }
}

/// These topics as the server's parser returns them, because only it can mark a topic as ordered.
fn parsed(topics: &[TopicConfig]) -> TopicList {
    let entries = Vec::from_iter(topics.iter().map(|topic| {
        let (name, order) = (&topic.name, is_ordered(topic));
        let QueueShape {
            read_queues,
            write_queues,
            perm,
            topic_sys_flag,
        } = topic.shape;
        format!(
            "\"{name}\":{{\"order\":{order},\"perm\":{perm},\"readQueueNums\":{read_queues},\
             \"topicFilterType\":\"SINGLE_TAG\",\"topicName\":\"{name}\",\"topicSysFlag\":{topic_sys_flag},\
             \"writeQueueNums\":{write_queues}}}"
        )
    }));
    let entries = entries.join(",");
    let body = format!(r#"{{"topicConfigSerializeWrapper":{{"topicConfigTable":{{{entries}}}}}}}"#);
    let input = RegisterInput {
        version: 479,
        compressed: false,
        body: body.as_bytes(),
        now_ms: 0,
    };
    let (limits, pace) = (BodyLimits::default(), Pace::default());
    let parsed = run_to_end(parse(&input, &limits, &pace));
    parsed.expect("the body is valid").topics
}

const fn at(mono_ms: u64) -> Now {
    Now {
        mono_ms,
        wall_ms: 1_700_000_000_000 + mono_ms as i64,
    }
}
