//! Explains why producers do not write to some brokers of a topic, and who or what caused that.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::collect::CollectTree as _;
use crate::route::read::silent::Exemption;
use crate::route::snapshot::Snapshot;
use crate::server::health::recorder::Present;
use crate::server::health::writable::choice::{Choice, Obstacle, Route, Rule};
use crate::server::log::phrases::{few, time};
use crate::server::log::recent::{LogEvent, SentAction};
use crate::session::tally::AdminAction;
use crate::wire::model::MASTER_ID;

/// For each obstacle, the explanation gives the history of this many broker names.
const DETAILS: usize = 2;

/// One sentence for each kind of obstacle, followed by what is known of its cause. Brokers that the
/// zone hides are left to `routed::zones`.
pub(super) fn obstacles<'a>(
    present: &Present,
    route: &Route<'a>,
    choice: &Choice<'a>,
    is_in_zone: impl Fn(&str) -> bool,
    events: &[LogEvent],
) -> Vec<String> {
    let mut by_obstacle = BTreeMap::<Obstacle, Vec<&str>>::new();
    let mut add = |obstacle: Option<Obstacle>, name: &'a str| {
        if let Some(obstacle) = obstacle.filter(|_| is_in_zone(name)) {
            by_obstacle.entry(obstacle).or_default().push(name);
        }
    };
    for (name, target) in &choice.targets {
        add(target.obstacle, name);
    }
    // A drained broker may have a second obstacle, which would remain after an undrain.
    for holder in &route.holders {
        if choice.rule == Rule::Permissions && holder.drain.is_some() {
            add(holder.obstacle_without_drain(), holder.name);
        }
    }
    let mut reasons = Vec::new();
    for (obstacle, names) in by_obstacle {
        reasons.extend(sentence(obstacle, &few(&names), choice.rule));
        let detail = |name: &&str| match obstacle {
            Obstacle::Hidden | Obstacle::Drained => last_drain(events, name),
            Obstacle::NoMaster | Obstacle::NotInRoute => absent_master(present, name),
            Obstacle::ReadOnly => last_wipe(events, name),
            _ => None,
        };
        reasons.extend(names.iter().take(DETAILS).filter_map(detail));
    }
    reasons
}

fn sentence(obstacle: Obstacle, list: &str, rule: Rule) -> Option<String> {
    let source = match rule {
        Rule::Mapping => "static mapping",
        _ => "orderTopicConf",
    };
    Some(match obstacle {
        Obstacle::Hidden => format!(
            "Hidden by namesrv drain --hide, so consumers do not read there either: {list}. \
             namesrv undrain ends that."
        ),
        Obstacle::Drained => format!("Drained: {list}. namesrv undrain ends that."),
        Obstacle::NoMaster => format!("No master: {list}."),
        Obstacle::ReadOnly => format!(
            "No write permission: {list}. The broker's brokerPermission, the topic's perm or \
             mqadmin wipeWritePerm removes it."
        ),
        Obstacle::NoWriteQueues => format!("writeQueueNums is 0: {list}."),
        Obstacle::Silent => format!(
            "The master is silent, so its queues are read-only until it responds again \
             (namesrv.silentBrokerMillis): {list}."
        ),
        Obstacle::MissingTopic => format!(
            "The route lists queues, but the master does not have the topic, so sends fail until it is created: {list}."
        ),
        Obstacle::OtherZone => return None,
        Obstacle::NotChosen if rule == Rule::Unreadable => return None,
        Obstacle::NotChosen => format!("Without a queue in the {source}: {list}."),
        Obstacle::NotInRoute => {
            format!("Named by the {source}, but not in the route, so sends fail: {list}.")
        }
        Obstacle::TooFewQueues => {
            format!("Fewer queues than the {source} names, so some sends fail: {list}.")
        }
        Obstacle::Unmapped if rule == Rule::Mapping => {
            "The static mapping gives some queues no broker, so sends to them fail.".to_owned()
        }
        Obstacle::Unmapped => {
            "The topic is static and has an orderTopicConf, so producers find no broker for their \
             queues. Delete the orderTopicConf."
                .to_owned()
        }
    })
}

/// The broker names that create a missing topic at its first send. They show that by registering `TBW102`.
pub(super) fn auto_creators(snapshot: &Snapshot) -> impl Iterator<Item = &str> {
    snapshot.queues_of("TBW102").map(|(group, _)| &*group.name)
}

/// Explains why the route keeps the queues of silent masters writable.
pub(super) fn exemption(
    snapshot: &Snapshot,
    topic: &str,
    zone: Option<&str>,
    choice: &Choice<'_>,
) -> Option<String> {
    let reason = match snapshot.silence_exemption(topic, zone)? {
        Exemption::Directory => "RocketMQ finds brokers by this topic",
        Exemption::Static => "the topic is static",
        Exemption::Ordered => "the topic is ordered",
        Exemption::Listed => "namesrv.silentBrokerExemptTopics lists the topic",
        Exemption::Unconfirmed => "the topic is unconfirmed there, and may be ordered",
        Exemption::LastQueues => "the route has no other writable queue",
    };
    let mut names = snapshot.silent_masters();
    names.retain(|name| choice.at(name).writable > 0);
    (!names.is_empty()).then(|| {
        format!(
            "The master is silent, but stays writable because {reason}: {}.",
            few(&names)
        )
    })
}

/// Lists the broker names that have left the topic's clusters, the latest first. They may have had queues
/// of the topic, but the server does not record that.
pub(super) fn departed_brokers(present: &Present, choice: &Choice<'_>) -> Vec<String> {
    let snapshot = &present.snapshot;
    let groups = choice
        .targets
        .keys()
        .filter_map(|n| snapshot.group_named(n));
    let clusters: BTreeSet<_> = groups.map(|group| &group.cluster).collect_tree();
    let absent = present.absent.brokers.ledger.iter().filter(|broker| {
        let is_gone = broker.id == MASTER_ID && snapshot.group_named(&broker.name).is_none();
        is_gone && clusters.contains(&broker.cluster)
    });
    let mut absent: Vec<_> = absent.collect();
    absent.sort_by_key(|broker| Reverse(broker.time));
    let names: Vec<_> = absent.iter().map(|broker| &*broker.name).collect();
    let heading = (!names.is_empty()).then(|| {
        format!(
            "Gone from the cluster, with any queues that they had of this topic: {}.",
            few(&names)
        )
    });
    let details = names.iter().take(DETAILS);
    let details = details.filter_map(|name| absent_master(present, name));
    heading.into_iter().chain(details).collect()
}

fn absent_master(present: &Present, name: &str) -> Option<String> {
    let mut absent = present.absent.brokers.named(name);
    let master = absent.find(|broker| broker.id == MASTER_ID)?;
    let (addr, at, reason) = (
        &master.addr,
        time(master.time),
        present.departure_phrase(master),
    );
    Some(format!(
        "The master of {name}, {addr}, was removed at {at} because {reason}."
    ))
}

/// The last wipeWritePerm among the recent events, unless addWritePerm has followed it.
fn last_wipe(events: &[LogEvent], name: &str) -> Option<String> {
    let (wipe, undo) = (
        AdminAction::WipeWritePerm(name.into()),
        AdminAction::AddWritePerm(name.into()),
    );
    let (sent, at) = last_action(events, |action| *action == wipe || *action == undo)?;
    (sent.action == wipe).then(|| format!("{} sent wipeWritePerm for {name} at {at}.", sent.sender))
}

fn last_drain(events: &[LogEvent], name: &str) -> Option<String> {
    let drains = [AdminAction::Drain, AdminAction::Hide].map(|kind| kind(name.into()));
    let (sent, at) = last_action(events, |action| drains.contains(action))?;
    Some(format!("{} drained {name} at {at}.", sent.sender))
}

/// The newest action that `is_wanted` accepts, with its formatted time.
fn last_action(
    events: &[LogEvent],
    is_wanted: impl Fn(&AdminAction) -> bool,
) -> Option<(&SentAction, String)> {
    events.iter().find_map(|event| {
        let sent = event.sent_action.as_ref()?;
        is_wanted(&sent.action).then(|| (sent, time(event.time)))
    })
}
