//! Reads the past from the record, for the status page and `why`.

use std::borrow::Cow;
use std::cmp::Reverse;

use serde::Serialize;

use super::checks::table::Severity;
use super::incident::{End, Incident, Kind, TOPIC_ABSENT, UNKNOWN};
use super::lines::Line;
use super::lines::incidents::IncidentLines;
use super::record::Record;
use crate::route::Name;

/// Incidents in the view of one subject.
const MAX_ROWS: usize = 200;
/// The latest lines are made of so many beginnings and ends.
const MAX_EVENTS: usize = 2000;

/// An incident as the JSON pages show it. Times are milliseconds since 1970.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Row {
    code: Cow<'static, str>,
    is_problem: bool,
    why: String,
    /// For a topic, the broker name that has caused the incident.
    #[serde(skip_serializing_if = "Option::is_none")]
    broker_name: Option<Name>,
    #[serde(skip_serializing_if = "Option::is_none")]
    broker_addr: Option<Name>,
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
            began: incident.began,
            ended: end.map(|end| end.time),
            may_be_longer: incident.may_be_longer(end),
            count: (incident.count > 0).then_some(incident.count),
            incident: incident.clone(),
            end: end.cloned(),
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

/// The latest lines of the log about incidents, oldest first.
pub(crate) fn latest_lines(record: &Record) -> Vec<Line> {
    let mut events = Vec::new();
    for kind in [Kind::Server, Kind::BrokerName, Kind::Topic] {
        for subject in record.open.of_kind(kind).unordered() {
            let logged = subject.incidents.iter().filter(|it| it.is_logged);
            events.extend(logged.map(|it| (it.began, kind, &subject.name, it, None)));
            if events.len() > 2 * MAX_EVENTS {
                events.select_nth_unstable_by_key(MAX_EVENTS, |it| Reverse(it.0));
                events.truncate(MAX_EVENTS);
            }
        }
    }
    for it in record
        .closed()
        .filter(|it| it.incident.is_logged)
        .take(MAX_EVENTS)
    {
        let opening = (it.incident.began, it.kind, &it.name, &*it.incident, None);
        events.extend((it.incident.code != UNKNOWN).then_some(opening));
        events.push((
            it.end.time,
            it.kind,
            &it.name,
            &*it.incident,
            Some(&*it.end),
        ));
    }
    events.sort_by_key(|it| (it.0, it.4.is_some(), it.2));
    let mut lines = IncidentLines::default();
    for (_, kind, name, incident, end) in &events[events.len().saturating_sub(MAX_EVENTS)..] {
        lines.add(*kind, name, incident, *end);
    }
    lines.take()
}
