//! The simulated cluster: which broker has which topics. It is derived from the options alone.
//!
//! The verifier computes the expected responses from the topology, so it need not store past requests.
//!
//! All brokers of a group have the same topics, because slaves copy them from the master. These are user
//! topics and the 13 system topics of a 5.3.3 broker (`TopicConfigManager`). A third of the user topics are
//! retry topics. Most user topics are on 4 to 16 groups of one cluster, and a few are on almost all groups.

use std::collections::HashSet;
use std::ops::Range;

use fastrand::Rng;

use crate::options::Options;
use crate::plan::random;

/// System topics of every broker.
const GLOBAL_TOPICS: [(&str, Shape); 8] = [
    ("TBW102", Shape::new(8, 7)),
    ("SELF_TEST_TOPIC", Shape::new(1, 6)),
    ("BenchmarkTest", Shape::new(1024, 6)),
    ("SCHEDULE_TOPIC_XXXX", Shape::new(18, 6)),
    ("OFFSET_MOVED_EVENT", Shape::new(1, 6)),
    ("RMQ_SYS_TRANS_HALF_TOPIC", Shape::new(1, 6)),
    ("RMQ_SYS_TRANS_OP_HALF_TOPIC", Shape::new(1, 6)),
    ("rmq_sys_wheel_timer", Shape::new(1, 6)),
];
/// The index of TBW102, the template for automatically created topics.
pub(crate) const AUTO_CREATE_TOPIC: u32 = 0;
/// Number of system topics that are named after a cluster. Every broker of the cluster has them.
const CLUSTER_TOPICS: u32 = 3;
/// Number of system topics that are named after a broker group. Only that group has them.
const GROUP_TOPICS: u32 = 2;
pub(crate) const SYSTEM_TOPICS: u32 = GLOBAL_TOPICS.len() as u32 + CLUSTER_TOPICS + GROUP_TOPICS;
/// Number of "hot" topics per broker group: the user topics whose queue count can change during a run.
pub(crate) const HOT_TOPICS: usize = 4;
/// A user topic's number of broker groups is drawn from a Pareto distribution, with this minimum and the
/// exponent [`WIDTH_TAIL`]. About 88% of the topics end up on at most 16 groups.
const MIN_WIDTH: f64 = 4.0;
const WIDTH_TAIL: f64 = 1.5;
/// The IP prefix of the simulated brokers. This network is reserved for documentation (RFC 5737),
/// so a real client that gets a simulated route reaches no host.
const NETWORK: &str = "192.0.2.";
/// Number of IP addresses used in [`NETWORK`]. Further brokers reuse these addresses with higher ports.
const HOSTS: u32 = 250;
const FIRST_PORT: u32 = 10911;
const PORTS_PER_BROKER: u32 = 10;

/// The queue count and permissions of a topic, as a broker registers them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    /// The value of both `readQueueNums` and `writeQueueNums`.
    pub(crate) queues: i32,
    /// Permission bits, as in Java's `PermName`: 4 is read, 2 is write, and 1 is inherit.
    pub(crate) perm: i32,
}

/// Number of changes after which a topic's queue count wraps to its initial value. Each change adds one
/// queue.
pub(crate) const SHAPES_IN_TURN: u32 = 64;

impl Shape {
    const fn new(queues: i32, perm: i32) -> Self {
        Self { queues, perm }
    }

    /// Returns the topic's queue count and permissions after `version` changes.
    pub(crate) const fn at_version(self, version: u32) -> Self {
        Self::new(self.queues + (version % SHAPES_IN_TURN) as i32, self.perm)
    }
}

#[derive(Debug)]
pub(crate) struct Topic {
    pub(crate) name: String,
    /// The topic's queue count and permissions before its first change.
    pub(crate) shape: Shape,
    /// The broker groups that have this topic, in ascending order.
    pub(crate) groups: Vec<u32>,
}

#[derive(Debug)]
pub struct Topology {
    /// Number of brokers, slaves included.
    pub(crate) brokers: u32,
    /// Number of brokers per group, master included. The last group may have fewer.
    pub(crate) replicas: u32,
    pub(crate) groups: u32,
    pub(crate) clusters: u32,
    pub(crate) topics: Vec<Topic>,
    pub(crate) has_acting_masters: bool,
    pub(crate) has_split_registrations: bool,
    /// For each broker group, its topics as indexes into `topics`. System topics come before user topics.
    group_topics: Vec<Vec<u32>>,
}

impl Topology {
    /// Builds the simulated cluster. Without `--route-width`, each topic's number of broker groups is drawn
    /// from a Pareto distribution.
    pub(crate) fn new(options: &Options) -> Self {
        let brokers = options.brokers;
        let replicas = options.replicas.min(brokers);
        let groups = brokers.div_ceil(replicas);
        let clusters = options.clusters.unwrap_or_else(|| brokers.div_ceil(1000));
        let mut topology = Self {
            brokers,
            replicas,
            groups,
            clusters: clusters.clamp(1, groups),
            topics: Vec::new(),
            has_acting_masters: options.acting_master,
            has_split_registrations: options.split > 0,
            group_topics: vec![Vec::new(); groups as usize],
        };
        topology.add_system_topics();
        let user_topics = options.topics.saturating_sub(SYSTEM_TOPICS);
        for cluster in 0..topology.clusters {
            let rng = random(&[options.seed, 1 << 41, cluster.into()]);
            let min_width = if options.same_topics {
                groups.into()
            } else {
                MIN_WIDTH
            };
            let draw_width =
                |rng: &mut Rng| match options.route_width.filter(|_| !options.same_topics) {
                    Some(width) => width + rng.f64(),
                    None => min_width * (1.0 - rng.f64()).powf(-1.0 / WIDTH_TAIL),
                };
            topology.add_user_topics(cluster, user_topics, draw_width, rng);
        }
        topology
    }

    /// Topics of a group, system topics first.
    pub(crate) fn topics_of(&self, group: u32) -> &[u32] {
        &self.group_topics[group as usize]
    }

    pub(crate) fn topic(&self, topic: u32) -> &Topic {
        &self.topics[topic as usize]
    }

    pub fn user_topics(&self) -> Range<u32> {
        self.group_topic(self.groups)..self.topics.len() as u32
    }

    /// The topics that every broker has.
    pub(crate) const fn global_topics(&self) -> Range<u32> {
        0..GLOBAL_TOPICS.len() as u32
    }

    /// Returns the index of the topic `rmq_sys_SYNC_BROKER_MEMBER_<group name>`. Only this group
    /// has the topic, so its brokers read the topic's route to find each other.
    pub(crate) const fn member_topic(&self, group: u32) -> u32 {
        self.group_topic(group) + 1
    }

    /// Each group has two system topics named after it. Returns the index of the first one.
    const fn group_topic(&self, group: u32) -> u32 {
        GLOBAL_TOPICS.len() as u32 + CLUSTER_TOPICS * self.clusters + GROUP_TOPICS * group
    }

    /// The topics of `group` that can change during a run.
    pub(crate) fn hot_topics(&self, group: u32) -> impl Iterator<Item = u32> + '_ {
        let user = &self.topics_of(group)[SYSTEM_TOPICS as usize..];
        let step = (user.len() / HOT_TOPICS).max(1);
        user.iter().step_by(step).take(HOT_TOPICS).copied()
    }

    /// The position of `topic` in [`Self::hot_topics`], or `None` if `group` never changes this topic.
    pub(crate) fn hot_index(&self, group: u32, topic: u32) -> Option<usize> {
        let is_user_topic = self.user_topics().contains(&topic);
        is_user_topic.then(|| self.hot_topics(group).position(|hot| hot == topic))?
    }

    /// The indexes of the brokers in `group`. The first is the master.
    pub(crate) fn members(&self, group: u32) -> Range<u32> {
        let first = group * self.replicas;
        first..(first + self.replicas).min(self.brokers)
    }

    pub(crate) const fn group(&self, broker: u32) -> u32 {
        broker / self.replicas
    }

    /// The broker's `brokerId` within its group. The master has id 0.
    pub(crate) const fn broker_id(&self, broker: u32) -> u32 {
        broker % self.replicas
    }

    pub(crate) const fn cluster(&self, group: u32) -> u32 {
        group % self.clusters
    }

    fn add(&mut self, name: impl Into<String>, shape: Shape, mut groups: Vec<u32>) {
        groups.sort_unstable();
        for group in &groups {
            self.group_topics[*group as usize].push(self.topics.len() as u32);
        }
        let name = name.into();
        self.topics.push(Topic {
            name,
            shape,
            groups,
        });
    }

    fn groups_of_cluster(&self, cluster: u32) -> Vec<u32> {
        (cluster..self.groups)
            .step_by(self.clusters as usize)
            .collect()
    }

    fn add_system_topics(&mut self) {
        for (name, shape) in GLOBAL_TOPICS {
            self.add(name, shape, (0..self.groups).collect());
        }
        for cluster in 0..self.clusters {
            let name = cluster_name(cluster);
            let groups = self.groups_of_cluster(cluster);
            let (reply, revive) = (
                format!("{name}_REPLY_TOPIC"),
                format!("rmq_sys_REVIVE_LOG_{name}"),
            );
            for (topic, queues, perm) in [(name, 16, 7), (reply, 1, 6), (revive, 8, 6)] {
                self.add(topic, Shape::new(queues, perm), groups.clone());
            }
        }
        for group in 0..self.groups {
            let name = group_name(group);
            self.add(&name, Shape::new(1, 7), vec![group]);
            let member_topic = format!("rmq_sys_SYNC_BROKER_MEMBER_{name}");
            self.add(member_topic, Shape::new(1, 6), vec![group]);
        }
    }

    /// Adds user topics to `cluster` until each of its broker groups has `per_group` user topics.
    fn add_user_topics(
        &mut self,
        cluster: u32,
        per_group: u32,
        draw_width: impl Fn(&mut Rng) -> f64,
        mut rng: Rng,
    ) {
        let groups = self.groups_of_cluster(cluster);
        // The groups that still need topics, as (group, number of topics missing).
        let mut open: Vec<(u32, u32)> =
            groups.into_iter().map(|group| (group, per_group)).collect();
        open.retain(|(_, missing)| *missing > 0);
        while !open.is_empty() {
            let width = (draw_width(&mut rng) as usize).clamp(1, open.len());
            for front in 0..width {
                let pick = rng.usize(front..open.len());
                open.swap(front, pick);
                open[front].1 -= 1;
            }
            let chosen = open[..width].iter().map(|(group, _)| *group).collect();
            open.retain(|(_, missing)| *missing > 0);
            let number = self.topics.len();
            let kind = ["%RETRY%consumer-group", "order-created", "payment-result"][rng.usize(..3)];
            let queues = [4, 8, 8, 8, 16][rng.usize(..5)];
            let name = format!("{kind}-{number:06}");
            self.add(name, Shape::new(queues, 6), chosen);
        }
    }
}

/// Whether brokers create the topic `name` themselves. Some such topics are named after a cluster
/// or a broker group, so `owners` must hold the names of all clusters and groups.
pub(crate) fn is_system_topic(name: &str, owners: &HashSet<&str>) -> bool {
    GLOBAL_TOPICS.iter().any(|(global, _)| name == *global)
        || name.starts_with("rmq_sys_")
        || owners.contains(name.trim_suffix("_REPLY_TOPIC"))
}

pub(crate) fn cluster_name(cluster: u32) -> String {
    format!("cluster-{cluster}")
}

pub(crate) fn group_name(group: u32) -> String {
    format!("broker-{group:05}")
}

/// Returns the index of the simulated group with this `brokerName`. The inverse of [`group_name`].
pub(crate) fn parse_group(name: &str) -> Option<u32> {
    let number = name.strip_prefix("broker-")?;
    // Require at least five digits, so that a real broker named `broker-0` is not taken for a simulated one.
    number.parse().ok().filter(|_| number.len() >= 5)
}

/// The address that a broker registers. Nobody connects to it.
pub(crate) fn broker_addr(broker: u32) -> String {
    addr(broker, FIRST_PORT)
}

/// The replication address (`haServerAddr`) that a broker registers.
pub(super) fn ha_addr(broker: u32) -> String {
    addr(broker, FIRST_PORT + 1)
}

fn addr(broker: u32, first_port: u32) -> String {
    let (host, port) = (
        1 + broker % HOSTS,
        first_port + broker / HOSTS * PORTS_PER_BROKER,
    );
    format!("{NETWORK}{host}:{port}")
}

/// Returns the index of the simulated broker with this address. The inverse of [`broker_addr`].
pub(crate) fn parse_addr(addr: &str) -> Option<u32> {
    let (host, port) = addr.strip_prefix(NETWORK)?.split_once(':')?;
    let host = host.parse::<u32>().ok()?.checked_sub(1)?;
    let port = u32::from(port.parse::<u16>().ok()?).checked_sub(FIRST_PORT)?;
    let is_broker = host < HOSTS && port.is_multiple_of(PORTS_PER_BROKER);
    is_broker.then(|| port / PORTS_PER_BROKER * HOSTS + host)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;

    fn topology(brokers: u32, topics: u32) -> Topology {
        let words = [format!("--brokers={brokers}"), format!("--topics={topics}")];
        Topology::new(&Options::parse(words.iter().map(String::as_str)).unwrap())
    }

    #[test]
    fn every_broker_has_its_topics_and_both_directions_agree() {
        let topology = topology(200, 60);
        assert_eq!((topology.groups, topology.clusters), (100, 1));
        for group in 0..topology.groups {
            let topics = topology.topics_of(group);
            assert_eq!(topics.len(), 60, "{group}");
            for topic in topics {
                assert!(topology.topic(*topic).groups.contains(&group));
            }
            let own = topology.member_topic(group);
            assert_eq!(
                topology.topic(own).name,
                format!("rmq_sys_SYNC_BROKER_MEMBER_{}", group_name(group))
            );
            assert_eq!(topology.topic(own).groups, [group]);
        }
    }

    #[test]
    fn most_user_topics_are_narrow_and_some_are_wide() {
        let topology = topology(1000, 200);
        let widths: Vec<usize> = topology
            .user_topics()
            .map(|topic| topology.topic(topic).groups.len())
            .collect();
        let share = |test: &dyn Fn(usize) -> bool| {
            widths.iter().filter(|width| test(**width)).count() as f64 / widths.len() as f64
        };
        let usual = share(&|width| (4..=16).contains(&width));
        assert!((0.8..0.95).contains(&usual), "{usual}");
        assert!(widths.iter().any(|width| *width > 100));
        for topic in topology.user_topics() {
            let groups = &topology.topic(topic).groups;
            assert!(groups.windows(2).all(|pair| pair[0] < pair[1]));
        }
    }

    #[test]
    fn the_system_topics_of_a_group_are_those_of_a_5_3_3_broker() {
        let topology = topology(4, 0);
        let names: Vec<&str> = topology
            .topics_of(1)
            .iter()
            .map(|topic| topology.topic(*topic).name.as_str())
            .collect();
        assert_eq!(names.len(), 13);
        for name in [
            "cluster-0",
            "cluster-0_REPLY_TOPIC",
            "rmq_sys_REVIVE_LOG_cluster-0",
            "broker-00001",
            "rmq_sys_SYNC_BROKER_MEMBER_broker-00001",
            "TBW102",
            "rmq_sys_wheel_timer",
        ] {
            assert!(names.contains(&name), "{name}");
        }
        assert_eq!(topology.hot_topics(1).count(), 0);
    }

    #[test]
    fn many_topics_are_on_every_master() {
        let topology =
            Topology::new(&Options::parse(["--scenario=many-topics", "--brokers=9"]).unwrap());
        assert_eq!(topology.user_topics().len(), 10_000);
        assert!(
            topology
                .user_topics()
                .all(|topic| topology.topic(topic).groups.len() == 9)
        );
    }

    #[test]
    fn a_given_width_is_the_average_of_the_user_topics() {
        let options =
            Options::parse(["--brokers=100", "--topics=113", "--route-width=2.5"]).unwrap();
        let topology = Topology::new(&options);
        assert!((0..50).all(|group| topology.topics_of(group).len() == 113));
        let topics = topology.user_topics().len();
        assert!((1950..2050).contains(&topics), "{topics}");
    }

    #[test]
    fn hot_topics_are_found_again() {
        let topology = topology(40, 60);
        for group in 0..topology.groups {
            let hot: Vec<u32> = topology.hot_topics(group).collect();
            assert_eq!(hot.len(), HOT_TOPICS);
            for (slot, topic) in hot.iter().enumerate() {
                assert_eq!(topology.hot_index(group, *topic), Some(slot));
            }
        }
        assert_eq!(topology.hot_index(0, 0), None);
    }

    #[test]
    fn names_and_addresses_are_read_back() {
        for number in [0, 7, 4999, 99_999, 1 << 20] {
            assert_eq!(parse_group(&group_name(number)), Some(number));
            assert_eq!(parse_addr(&broker_addr(number)), Some(number));
        }
        for addr in [
            "192.0.2.0:10911",
            "192.0.2.251:10911",
            "192.0.2.1.2:10911",
            "10.0.0.1:10911",
            "192.0.2.1:1",
            "192.0.2.1:10912",
        ] {
            assert_eq!(parse_addr(addr), None, "{addr}");
        }
    }

    #[test]
    fn neighbouring_versions_of_a_topic_differ() {
        let shape = Shape::new(8, 6);
        for version in 0..200 {
            assert_ne!(shape.at_version(version), shape.at_version(version + 1));
        }
        assert_eq!(shape.at_version(0), shape);
    }
}
