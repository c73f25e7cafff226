//! Reads the past from the record, for the status page and `why`.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::HashSet;

use serde::Serialize;

use super::checks::table::Severity;
use super::incident::{End, Ending, Incident, Kind, TOPIC_ABSENT, UNKNOWN};
use super::list::episodes::{Episode, episodes};
use super::record::Record;
use super::record::open::{Open, hash_of};
use crate::route::Name;
use crate::route::snapshot::Snapshot;

/// Incidents in the view of one subject.
const MAX_ROWS: usize = 200;

/// An incident as the JSON pages show it. Times are milliseconds since 1970.
#[derive(Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Row {
    code: Cow<'static, str>,
    is_problem: bool,
    why: String,
    /// For a topic, the broker name that has caused the incident, or that has had it.
    #[serde(skip_serializing_if = "Option::is_none")]
    broker_name: Option<Name>,
    #[serde(skip_serializing_if = "Option::is_none")]
    broker_addr: Option<Name>,
    /// Whether this is an incident of one of a topic's brokers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_of_broker: bool,
    began: i64,
    ended: Option<i64>,
    /// Whether the server has not seen one of its ends.
    may_be_longer: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<usize>,
    #[serde(skip)]
    pub(super) incident: Incident,
    #[serde(skip)]
    pub(super) end: Option<End>,
}

impl Row {
    fn new(incident: &Incident, end: Option<&End>) -> Self {
        Self {
            code: incident.code.clone(),
            is_problem: incident.severity() == Severity::Problem,
            why: incident.cause.text().into_owned(),
            broker_name: incident.cause.broker_name().cloned(),
            broker_addr: incident.addr.clone(),
            is_of_broker: false,
            began: incident.began,
            ended: end.map(|end| end.time),
            may_be_longer: incident.may_be_longer(end),
            count: (incident.count > 0).then_some(incident.count),
            incident: incident.clone(),
            end: end.cloned(),
        }
    }

    fn of_broker(episode: &Episode<'_>) -> Self {
        Self {
            broker_name: Some(episode.broker_name.into()),
            is_of_broker: true,
            began: episode.began,
            may_be_longer: episode.may_be_longer,
            ..Self::new(episode.last.incident, episode.last.end)
        }
    }
}

/// The incidents of a subject and the times in which the server did not run: the open ones first, and then the
/// latest.
pub(crate) fn of_subject(record: &Record, kind: Kind, name: &str) -> Vec<Row> {
    let open = record.open.incidents(kind, name).iter();
    let open = open
        .filter(|it| it.code != TOPIC_ABSENT)
        .map(|it| Row::new(it, None));
    let closed = record
        .closed()
        .filter(|it| (it.kind, &*it.name) == (kind, name) || it.incident.code == UNKNOWN);
    let closed = closed.map(|it| Row::new(&it.incident, Some(&it.end)));
    open.chain(closed).take(MAX_ROWS).collect()
}

/// The incidents of a topic's brokers, with one row for each episode: sends to a dead broker fail although the topic
/// has others. Problems come first, and the latest of them.
pub(crate) fn of_brokers(record: &Record, snapshot: &Snapshot, topic: &str) -> Vec<Row> {
    let routed = snapshot.queues_of(topic).map(|(group, _)| &*group.name);
    let names = HashSet::<_>::from_iter(routed.chain(departed(&record.open, topic)));
    let mut found = episodes(record, |it| {
        it.kind == Kind::BrokerName && names.contains(it.name)
    });
    found.retain(Episode::concerns_clients);
    found.sort_unstable_by_key(|it| (it.is_planned(), Reverse(it.began), it.broker_name));
    found.iter().take(MAX_ROWS).map(Row::of_broker).collect()
}

/// The past of a topic, from its `own` incidents and those of its brokers. The open ones come first, and then
/// the latest. The stops and drains of its brokers come last, because a rolling restart has many.
pub(crate) fn join(mut own: Vec<Row>, of_brokers: Vec<Row>) -> Vec<Row> {
    own.extend(of_brokers);
    own.truncate(MAX_ROWS);
    own.sort_by_key(|it| {
        let is_minor = it.is_of_broker && !it.is_problem;
        it.ended.map(|ended| (is_minor, Reverse(ended)))
    });
    own
}

/// The broker names that had queues of the topic when their last broker left, and that have no master yet.
pub(super) fn departed<'a>(open: &'a Open, topic: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let hash = hash_of(topic);
    let left = open.left_topics.sorted(|it| it.topics().contains(&hash));
    left.into_iter().map(|it| &*it.broker_name)
}

/// When the last problem of a broker or a topic ended.
pub(crate) fn last_outage(record: &Record) -> Option<i64> {
    let mut closed = record.closed();
    let last = closed.find(|it| {
        it.kind != Kind::Server
            && it.end.how != Ending::Superseded
            && it.incident.severity() == Severity::Problem
    });
    last.map(|it| it.end.time)
}
