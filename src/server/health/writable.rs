//! Whether producers can write to a topic. They choose queues as
//! `MQClientInstance.topicRouteData2TopicPublishInfo` does.

use serde::Serialize;

use crate::route::kv::ORDER_TOPIC_CONFIG;
use crate::route::kv::drain::Drain;
use crate::route::read::audience::SYNC_BROKER_MEMBER_GROUP_PREFIX;
use crate::route::snapshot::Snapshot;
use crate::route::snapshot::group::Group;
use crate::route::topics::entry::Shape;
use crate::wire::pace::Pace;

/// Why producers do not write to the queues of a topic at one broker name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Obstacle {
    /// By `namesrv drain --hide`.
    Hidden,
    Drained,
    NoMaster,
    ReadOnly,
    NoWriteQueues,
}

pub(crate) fn obstacle(snapshot: &Snapshot, group: &Group, shape: &Shape) -> Option<Obstacle> {
    match snapshot.kv.drain_of(&group.name) {
        Some(Drain::Hidden) => Some(Obstacle::Hidden),
        Some(Drain::ReadOnly) => Some(Obstacle::Drained),
        None => registered_obstacle(group, shape),
    }
}

fn registered_obstacle(group: &Group, shape: &Shape) -> Option<Obstacle> {
    if !group.has_master() {
        Some(Obstacle::NoMaster)
    } else if !shape.is_writable() {
        Some(Obstacle::ReadOnly)
    } else {
        (shape.queues.write_queues <= 0).then_some(Obstacle::NoWriteQueues)
    }
}

/// The `orderTopicConf` in the route of a topic. Producers then use its queues, and ignore permissions.
pub(crate) fn order_conf<'a>(snapshot: &'a Snapshot, topic: &str) -> Option<&'a str> {
    let conf = snapshot.kv.get(ORDER_TOPIC_CONFIG, topic)?;
    (snapshot.settings.order_message_enable && !conf.is_empty()).then_some(conf)
}

/// Whether a broker creates this topic for its own use. Such a topic comes and goes with the broker,
/// and may have no permissions, so it is never a problem of its own.
pub(super) fn is_private_to(topic: &str, broker_name: &str) -> bool {
    owner_of(topic) == broker_name
}

/// Each broker creates topics that are named after it. Returns the broker name if `topic` is one.
fn owner_of(topic: &str) -> &str {
    let owner = topic.strip_prefix(SYNC_BROKER_MEMBER_GROUP_PREFIX);
    owner.unwrap_or(topic)
}

/// Whether the topic is private to a broker, or stands for a cluster.
pub(crate) fn is_internal(snapshot: &Snapshot, topic: &str) -> bool {
    snapshot.group_named(owner_of(topic)).is_some() || snapshot.has_cluster(topic)
}

/// Brokers write to these topics themselves, which a drain does not prevent.
fn is_filled_by_brokers(topic: &str) -> bool {
    let prefixes = ["%RETRY%", "%DLQ%", "rmq_sys_", "RMQ_SYS_"];
    prefixes.iter().any(|prefix| topic.starts_with(prefix))
}

/// The topics of applications that have no writable queue, by name.
pub(crate) async fn unwritable_topics<'a>(snapshot: &'a Snapshot, pace: &Pace) -> Vec<&'a str> {
    let is_only_drained = |id| {
        let mut entries = snapshot.resolved(snapshot.entries(id));
        entries.any(|(group, shape)| registered_obstacle(group, shape).is_none())
    };
    let mut topics = Vec::new();
    let visit = |id, name, is_writable: bool| {
        let is_usable = is_writable
            || is_internal(snapshot, name)
            || order_conf(snapshot, name).is_some()
            || is_filled_by_brokers(name) && is_only_drained(id);
        if !is_usable {
            topics.push(name);
        }
    };
    let is_writable = |group: &Group, shape: &Shape| obstacle(snapshot, group, shape).is_none();
    snapshot.visit_topics(is_writable, visit, pace).await;
    topics.sort_unstable();
    topics
}
