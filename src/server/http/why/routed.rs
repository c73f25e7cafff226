//! Explains a topic that is in the tables: which of its queues clients get, and can write to.

use std::collections::{BTreeMap, BTreeSet};

use super::{Explanation, Query, Queues, Verdict};
use crate::route::snapshot::Snapshot;
use crate::route::snapshot::group::Group;
use crate::route::topics::entry::Shape;
use crate::server::health::recorder::Present;
use crate::server::health::writable::{Obstacle, is_internal, obstacle, order_conf};
use crate::server::http::json;
use crate::server::log::phrases::{count, few, time};
use crate::server::log::recent::{LogEvent, SentAction};
use crate::session::tally::AdminAction;
use crate::wire::answers::RouteData;
use crate::wire::model::{MASTER_ID, PERM_READ};

/// For each obstacle, the explanation gives the history of this many broker names.
const DETAILS: usize = 2;

pub(super) fn explain<'a>(
    present: &'a Present,
    query: &'a Query,
    id: u32,
    events: &[LogEvent],
) -> Explanation<'a> {
    let (snapshot, topic) = (&*present.snapshot, &*query.topic);
    // As on the wire, a blank zone is none.
    let zone = query.zone.as_deref().filter(|zone| !zone.trim().is_empty());
    let in_zone = zone.map(|zone| names_in_route(snapshot, topic, zone));
    let row = |(group, shape): (&'a Group, &Shape)| {
        let obstacle = obstacle(snapshot, group, shape);
        // A hidden broker is in no route, so a route says nothing about its zone.
        let in_zone = in_zone
            .as_ref()
            .filter(|_| obstacle != Some(Obstacle::Hidden));
        Queues {
            broker_name: &group.name,
            broker_addrs: group.members.iter().map(|m| (m.id, &*m.addr)).collect(),
            zone_name: group.zone_name.as_deref(),
            perm: shape.queues.perm,
            read_queues: shape.queues.read_queues,
            write_queues: shape.queues.write_queues,
            obstacle,
            is_in_zone: in_zone.map(|names| names.contains(&*group.name)),
        }
    };
    let mut rows: Vec<_> = snapshot.resolved(snapshot.entries(id)).map(row).collect();
    let (verdict, summary) = judge(snapshot, topic, zone, &rows);
    let mut explanation = Explanation::new(topic, verdict, summary);
    explanation.reasons = obstacles(present, &rows, events);
    explanation.reasons.extend(zones(zone, &rows));
    explanation
        .reasons
        .extend(notes(snapshot, topic, verdict, &rows));
    explanation.reasons.extend(unconfirmed(snapshot, id));
    explanation.brokers = rows.len();
    rows.sort_by_key(|row| row.is_writable());
    rows.truncate(query.limit.unwrap_or(json::ROWS));
    explanation.queues = rows;
    explanation
}

/// The broker names in the response that a client of this zone gets.
fn names_in_route(snapshot: &Snapshot, topic: &str, zone: &str) -> BTreeSet<String> {
    let body = json::route(snapshot, topic, Some(zone)).unwrap_or_default();
    let route = RouteData::parse(&String::from_utf8_lossy(&body)).unwrap_or_default();
    route.queues.into_keys().collect()
}

impl Queues<'_> {
    fn is_in_other_zone(&self) -> bool {
        self.is_in_zone == Some(false)
    }

    fn is_shown(&self) -> bool {
        !self.is_in_other_zone() && self.obstacle != Some(Obstacle::Hidden)
    }

    fn is_writable(&self) -> bool {
        self.is_shown() && self.obstacle.is_none()
    }
}

fn judge(
    snapshot: &Snapshot,
    topic: &str,
    zone: Option<&str>,
    rows: &[Queues<'_>],
) -> (Verdict, String) {
    let place = zone.map_or_else(String::new, |zone| format!(" in zone {zone}"));
    let writable = || rows.iter().filter(|row| row.is_writable());
    let is_empty = !rows.iter().any(Queues::is_shown);
    if is_empty && rows.iter().any(Queues::is_in_other_zone) {
        let summary = format!("{topic} has an empty route{place}: the zone hides all its brokers.");
        (Verdict::HiddenByZone, summary)
    } else if is_empty {
        let summary = format!("{topic} has an empty route: a drain hides all its brokers.");
        (Verdict::HiddenByDrain, summary)
    } else if let Some(conf) = order_conf(snapshot, topic) {
        let summary = format!(
            "{topic} has a route{place}. Producers write to the queues of its orderTopicConf, \
             whatever their permissions: {conf}"
        );
        (Verdict::Ok, summary)
    } else if writable().next().is_some() {
        let queues: usize = writable().map(|row| row.write_queues as usize).sum();
        let queues = count(queues, "writable queue", "writable queues");
        let brokers = count(writable().count(), "broker name", "broker names");
        let summary = format!("{topic} has a route{place}, with {queues} on {brokers}.");
        (Verdict::Ok, summary)
    } else {
        let summary = format!("{topic} has a route{place}, but no writable queue.");
        (Verdict::Unwritable, summary)
    }
}

/// One sentence for each kind of obstacle, followed by what is known of its cause.
fn obstacles(present: &Present, rows: &[Queues<'_>], events: &[LogEvent]) -> Vec<String> {
    let mut by_obstacle = BTreeMap::<Obstacle, Vec<&str>>::new();
    for row in rows.iter().filter(|row| !row.is_in_other_zone()) {
        if let Some(obstacle) = row.obstacle {
            let names = by_obstacle.entry(obstacle).or_default();
            names.push(row.broker_name);
        }
    }
    let mut reasons = Vec::new();
    for (obstacle, names) in by_obstacle {
        let list = few(&names);
        reasons.push(match obstacle {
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
        });
        let detail = |name: &&str| match obstacle {
            Obstacle::Hidden | Obstacle::Drained => last_drain(events, name),
            Obstacle::NoMaster => absent_master(present, name),
            Obstacle::ReadOnly => last_wipe(events, name),
            Obstacle::NoWriteQueues => None,
        };
        reasons.extend(names.iter().take(DETAILS).filter_map(detail));
    }
    reasons
}

fn absent_master(present: &Present, name: &str) -> Option<String> {
    let mut absent = present.absent.brokers.named(name);
    let master = absent.find(|broker| broker.id == MASTER_ID)?;
    let (addr, at, reason) = (&master.addr, time(master.time), master.departure.phrase());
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

/// Names the broker names whose queues may be out of date.
fn unconfirmed(snapshot: &Snapshot, topic: u32) -> Option<String> {
    let is_unconfirmed = |group: &&Group| {
        let first = group.members.first();
        let live = first.and_then(|member| snapshot.live(&member.cluster, &member.addr));
        snapshot.is_topic_unconfirmed(group, topic)
            || live.is_some_and(|live| live.is_unconfirmed())
    };
    let groups = snapshot
        .resolved(snapshot.entries(topic))
        .map(|(group, _)| group);
    let names: Vec<_> = groups
        .filter(is_unconfirmed)
        .map(|group| &group.name)
        .collect();
    (!names.is_empty()).then(|| format!("Not yet confirmed by a registration: {}.", few(&names)))
}

fn zones(zone: Option<&str>, rows: &[Queues<'_>]) -> Option<String> {
    if let Some(zone) = zone {
        let place = |row: &Queues<'_>| match row.zone_name {
            Some(zone) => format!("{} (zone {zone})", row.broker_name),
            None => format!("{} (no zone)", row.broker_name),
        };
        let hidden: Vec<_> = rows
            .iter()
            .filter(|r| r.is_in_other_zone())
            .map(place)
            .collect();
        return (!hidden.is_empty()).then(|| format!("Hidden in zone {zone}: {}.", few(&hidden)));
    }
    let writable = rows.iter().filter(|row| row.is_writable());
    let zones: BTreeSet<_> = writable.filter_map(|row| row.zone_name).collect();
    (!zones.is_empty()).then(|| {
        format!(
            "A client in zone mode can write to it only in these zones: {}.",
            few(&Vec::from_iter(zones))
        )
    })
}

fn notes(snapshot: &Snapshot, topic: &str, verdict: Verdict, rows: &[Queues<'_>]) -> Vec<String> {
    let mut notes = Vec::new();
    if verdict == Verdict::Unwritable && is_internal(snapshot, topic) {
        notes.push("Brokers create this topic for their own use, so that is no problem.");
    }
    let is_readable = |row: &Queues<'_>| row.perm & PERM_READ != 0 && row.read_queues > 0;
    if !rows.iter().any(is_readable) {
        notes.push("No queue is readable, so consumers get no messages.");
    }
    notes.into_iter().map(str::to_owned).collect()
}
