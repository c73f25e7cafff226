//! Explains why producers do not write to some brokers of a topic, and who or what caused that.

use std::collections::BTreeMap;

use super::Sources;
use super::sentence::Sentence;
use crate::diagnosis::checks::table::TOPIC_READ_ONLY;
use crate::diagnosis::history::{Row, departed};
use crate::diagnosis::phrases::{few, naming};
use crate::diagnosis::present::Present;
use crate::diagnosis::writable::choice::{Choice, Obstacle, Route, Rule};
use crate::route::Name;
use crate::route::read::silent::Exemption;
use crate::route::snapshot::Snapshot;
use crate::session::tally::AdminAction::{self, AddWritePerm, Drain, Hide, WipeWritePerm};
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
    sources: &Sources<'_>,
) -> Vec<Sentence> {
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
        reasons.extend(sentence(obstacle, &few(&names), choice.rule).map(Sentence::from));
        let detail = |name: &&str| match obstacle {
            Obstacle::Hidden | Obstacle::Drained => last_action(sources, name, [Drain, Hide]),
            Obstacle::NoMaster | Obstacle::NotInRoute => absent_master(present, name),
            Obstacle::ReadOnly => last_action(sources, name, [WipeWritePerm, AddWritePerm]),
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
    let statement = format!("The master is silent, but stays writable because {reason}");
    naming(&statement, names)
}

/// Lists the absent broker names that had queues of the topic. They are sorted, so that all servers say the same.
pub(super) fn departed_brokers(
    present: &Present,
    topic: &str,
    except: Option<&str>,
) -> Vec<Sentence> {
    // A slave may have brought the queues back.
    let is_back = |name: &str| (present.snapshot.queues_of(topic)).any(|it| *it.0.name == *name);
    let left = departed(&present.open, topic).filter(|it| Some(*it) != except && !is_back(it));
    let names = Vec::from_iter(left).into_iter();
    let statement = "Gone from the cluster, with their queues of this topic";
    let heading = naming(statement, names.clone()).map(Sentence::from);
    let details = (names.take(DETAILS)).filter_map(|name| absent_master(present, name));
    heading.into_iter().chain(details).collect()
}

/// Names the cause that would remain after the present one: the topic was read-only when its outage began.
pub(super) fn earlier_cause(incidents: &[Row]) -> Option<String> {
    let mut outages = incidents
        .iter()
        .map(|it| &it.incident)
        .filter(|it| it.is_outage());
    let latest = outages
        .next()
        .filter(|it| it.code != TOPIC_READ_ONLY.code)?;
    let mut earlier = outages.take_while(|it| it.outage_began == latest.outage_began);
    earlier.any(|it| it.code == TOPIC_READ_ONLY.code).then(|| {
        "Before that, the topic was already read-only. If producers need it, ask again after the repair, for the commands that make it writable.".to_owned()
    })
}

fn absent_master(present: &Present, name: &str) -> Option<Sentence> {
    let mut absent = present.open.brokers.named(name);
    let master = absent.find(|broker| broker.id == MASTER_ID)?;
    let (addr, reason) = (&master.addr, present.departure_phrase(master));
    Some(Sentence::dated([master.time], |[at]| {
        format!("The master of {name}, {addr}, was removed at {at} because {reason}.")
    }))
}

/// Names the sender of the newest action of these `kinds` for a broker name.
fn last_action(
    sources: &Sources<'_>,
    name: &str,
    kinds: [fn(Name) -> AdminAction; 2],
) -> Option<Sentence> {
    let wanted = kinds.map(|kind| kind(name.into()));
    let sent = (sources.actions.iter()).find(|it| wanted.contains(&it.action))?;
    let what = match sent.action {
        Drain(_) | Hide(_) => "drained",
        WipeWritePerm(_) => "sent wipeWritePerm for",
        // addWritePerm has undone the last wipe.
        _ => return None,
    };
    let sender = match sources.hides_senders {
        true => "An administrator",
        false => &sent.sender,
    };
    Some(Sentence::dated([sent.time], |[at]| {
        format!("{sender} {what} {name} at {at}.")
    }))
}
