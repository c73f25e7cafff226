//! Whether producers can write to the topics of a snapshot.

pub(crate) mod choice;

use std::collections::BTreeMap;
use std::iter::once;

use self::choice::{Holder, Route, Rule};
use super::recorder::Present;
use crate::route::kv::ORDER_TOPIC_CONFIG;
use crate::route::kv::drain::Drain;
use crate::route::read::audience::Audience;
use crate::route::read::purpose::Purpose;
use crate::route::snapshot::Snapshot;
use crate::route::snapshot::group::Group;
use crate::route::topics::entry::Shape;
use crate::server::log::phrases::{count, few};
use crate::wire::pace::Pace;

/// Work for one holder of a route, in the units of [`Pace`].
const HOLDER_UNITS: usize = 200;

fn holder<'a>(group: &'a Group, shape: &Shape, drain: Option<Drain>) -> Holder<'a> {
    Holder {
        name: &group.name,
        queues: shape.queues,
        has_master: group.has_master(),
        zone: group.zone_name.as_deref(),
        drain,
        is_silent: false,
        lacks_topic: false,
    }
}

fn is_writable(snapshot: &Snapshot, group: &Group, shape: &Shape) -> bool {
    let drain = snapshot.kv.drain_of(&group.name);
    holder(group, shape, drain).obstacle().is_none()
}

/// The route of a topic, with the drains and silent masters that clients of this zone see in it.
pub(crate) fn route_of<'a>(
    snapshot: &'a Snapshot,
    topic: &str,
    id: u32,
    zone: Option<&str>,
) -> Route<'a> {
    let avoids_silent = snapshot.avoids_silent_masters(topic, zone);
    let audience = Audience::client(snapshot, None).of_topic(snapshot, topic);
    let holders = snapshot
        .entries(id)
        .filter_map(|entry| Some((entry.group, snapshot.resolved(once(entry)).next()?)))
        .map(|(group_id, (group, shape))| {
            let drain = snapshot.kv.drain_of(&group.name);
            Holder {
                is_silent: avoids_silent && snapshot.has_silent_master(&group.name),
                lacks_topic: snapshot.master_lacks(group_id, id),
                ..holder(
                    group,
                    shape,
                    drain.and_then(|drain| audience.effect_of(drain)),
                )
            }
        });
    let mappings = snapshot.mappings(topic).into_iter();
    let mappings = mappings.flat_map(|mappings| mappings.by_broker.values());
    Route {
        holders: holders.collect(),
        order: order_conf(snapshot, topic),
        mappings: mappings.map(|mapping| &*mapping.info).collect(),
    }
}

/// The `orderTopicConf` in the route of a topic.
fn order_conf<'a>(snapshot: &'a Snapshot, topic: &str) -> Option<&'a str> {
    let settings = &snapshot.settings;
    let is_sent = settings.order_message_enable || settings.cluster_test;
    let conf = is_sent.then(|| snapshot.kv.get(ORDER_TOPIC_CONFIG, topic))??;
    Some(conf)
}

/// Names the groups that interrupted switches have left drained, as far as `is_wanted` selects them.
pub(crate) fn expired_leases(
    snapshot: &Snapshot,
    is_wanted: impl Fn(&str) -> bool,
) -> Option<String> {
    let names: Vec<_> = snapshot
        .kv
        .expired_leases()
        .iter()
        .filter(|name| is_wanted(name))
        .collect();
    (!names.is_empty()).then(|| format!(
        "An interrupted switch has left {} drained. Its lease has expired, so consumers are served again, \
         but producers are not. Run the switch again with --to, or run namesrv undrain.",
        few(&names)
    ))
}

/// The topics to which sends fail, each list by name.
#[derive(Default)]
pub(crate) struct FailingTopics<'a> {
    /// They have no writable queue.
    pub(crate) unwritable: Vec<&'a str>,
    /// Ordered and static topics whose producers also choose queues that fail.
    pub(crate) partly_writable: Vec<&'a str>,
    /// Application topics whose own configuration allows no writes.
    pub(crate) read_only: Vec<&'a str>,
}

pub(crate) async fn failing_topics<'a>(present: &'a Present, pace: &Pace) -> FailingTopics<'a> {
    let snapshot = &*present.snapshot;
    // Most topics follow permissions alone, and one writable holder settles them.
    let mut doubtful = Vec::new();
    let visit = |id, name, has_writable_holder: bool| {
        let is_listed =
            || order_conf(snapshot, name).is_some() || snapshot.mappings(name).is_some();
        if (!has_writable_holder || is_listed()) && snapshot.purpose_of(name).has_producers() {
            doubtful.push((name, id));
        }
    };
    let is_writable = |group: &Group, shape: &Shape| is_writable(snapshot, group, shape);
    snapshot.visit_topics(is_writable, visit, pace).await;
    doubtful.sort_unstable();
    let mut failing = FailingTopics::default();
    if doubtful.is_empty() {
        return failing;
    }
    // `brokerPermission` and `wipeWritePerm` leave a master without any writable topic, system topics included.
    let protected = snapshot
        .masters_without(|_, queues| queues.is_writable(), pace)
        .await;
    let is_configured = |holder: &Holder<'_>| {
        holder.has_master
            && !holder.queues.is_writable()
            && protected.binary_search(&holder.name).is_err()
    };
    for (name, id) in doubtful {
        let route = route_of(snapshot, name, id, None);
        let choice = route.choice(None);
        let is_application = snapshot.purpose_of(name) == Purpose::Application;
        // Brokers drop a built-in topic when its feature is turned off.
        let mut holders = route
            .holders
            .iter()
            .filter(|it| is_application || !it.lacks_topic);
        let has_lost_queues = present.absent.topics.get(name).is_some();
        if choice.rule == Rule::Permissions && holders.all(is_configured) && !has_lost_queues {
            failing.read_only.extend(is_application.then_some(name));
        } else if choice.writable_queues() == 0 {
            failing.unwritable.push(name);
        } else if choice.failing_queues() > 0 {
            failing.partly_writable.push(name);
        }
        pace.step(HOLDER_UNITS * choice.targets.len()).await;
    }
    failing
}

/// The topics of producers whose writable queues are all on silent masters, by name.
pub(crate) async fn silent_topics<'a>(snapshot: &'a Snapshot, pace: &Pace) -> Vec<&'a str> {
    let mut topics = Vec::new();
    if snapshot.silent_masters().is_empty() {
        return topics;
    }
    let is_writable = |group: &Group, shape: &Shape| is_writable(snapshot, group, shape);
    let responds = |group: &Group, shape: &Shape| {
        is_writable(group, shape) && !snapshot.has_silent_master(&group.name)
    };
    let visit = |id, name, has_responding_holder: bool| {
        let mut holders = snapshot.resolved(snapshot.entries(id));
        if !has_responding_holder
            && snapshot.purpose_of(name).has_producers()
            && holders.any(|(group, shape)| {
                is_writable(group, shape) && snapshot.has_silent_master(&group.name)
            })
        {
            topics.push(name);
        }
    };
    snapshot.visit_topics(responds, visit, pace).await;
    topics.sort_unstable();
    topics
}

/// The warning about clients that may send to a read-only broker. `hosts` counts them by release.
pub(crate) fn fallback_warning(brokers: &str, hosts: &BTreeMap<String, usize>) -> Option<String> {
    let of_release =
        |(release, n): (_, &usize)| format!("{release} on {}", count(*n, "host", "hosts"));
    let releases: Vec<_> = hosts.iter().map(of_release).collect();
    (!releases.is_empty()).then(|| {
        format!(
            "Old Java clients ({}) may keep sending to {brokers} if they are producers with \
             sendLatencyFaultEnable. Turn that setting off, or upgrade them to 4.9.8 or 5.1.4.",
            few(&releases)
        )
    })
}

/// The warning about clients that read a broker's permission only once.
pub(crate) fn erlang_warning(brokers: &str, hosts: usize) -> Option<String> {
    (hosts > 0).then(|| {
        format!(
            "EMQX's producers (language ERLANG, on {}) keep sending to {brokers} while they run, and one \
             that starts while a broker is read-only never returns to it. Restart them when the drain \
             has begun, and again when it has ended.",
            count(hosts, "host", "hosts")
        )
    })
}
