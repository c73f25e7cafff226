//! One line when an incident opens, and one when it closes. Subjects with the same cause and the same second
//! share their line.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::mem::take;

use super::Line;
use crate::diagnosis::checks::table::{BROKER_LATE, MASTER_SILENT, TOPIC_UNWRITABLE};
use crate::diagnosis::incident::{Cause, End, Ending, FLAPPING, Incident, Kind, UNKNOWN};
use crate::route::Name;

#[derive(Default)]
pub(crate) struct IncidentLines {
    lines: Vec<Line>,
    /// The lines that take further subjects.
    indices: BTreeMap<Key, usize>,
    /// The last entry of `indices` that was used. The topics of one broker name come one after the other.
    last: Option<(Key, usize)>,
}

/// What the subjects of a line have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    seconds: (i64, Option<i64>),
    broker: Option<Name>,
    kind: Kind,
    code: Cow<'static, str>,
    cause: Result<Cause, Ending>,
    has_addr: bool,
    may_be_older: bool,
    count: usize,
}

impl IncidentLines {
    /// Without `end`, the incident opens.
    pub(crate) fn add(&mut self, kind: Kind, name: &Name, incident: &Incident, end: Option<&End>) {
        let how = end.map(|end| &end.how);
        // The line of the successor says that the outage goes on.
        if how == Some(&Ending::Superseded) && kind == Kind::Topic {
            return;
        }
        let began = end.and(incident.outage_began).unwrap_or(incident.began);
        let broker = match how {
            _ if kind != Kind::Topic => incident.stands_for_topics().then_some(name),
            Some(Ending::Recovered(broker)) => broker.as_ref(),
            _ => incident.cause.broker_name(),
        };
        let cause = match &incident.cause {
            Cause::Gone(fate, time) => Cause::Gone(fate.clone(), time / 1000),
            cause => cause.clone(),
        };
        let key = Key {
            seconds: (began / 1000, end.map(|end| end.time / 1000)),
            broker: broker.cloned(),
            kind,
            code: incident.code.clone(),
            cause: how.cloned().map_or(Ok(cause), Err),
            has_addr: incident.addr.is_some(),
            may_be_older: incident.may_be_older,
            count: incident.count,
        };
        let index = match &self.last {
            Some((last, index)) if *last == key => *index,
            _ => {
                let index = *self.indices.entry(key.clone()).or_insert_with(|| {
                    self.lines.push(Line {
                        brokers: Vec::from_iter(broker.cloned()),
                        ..describe(incident, began, end)
                    });
                    self.lines.len() - 1
                });
                self.last.insert((key, index)).1
            }
        };
        let line = &mut self.lines[index];
        match kind {
            Kind::Topic => line.topics.push(name.clone()),
            Kind::BrokerName if incident.stands_for_topics() => line.unnamed += incident.count,
            Kind::BrokerName => line.brokers.push(name.clone()),
            Kind::Server => {}
        }
        line.addrs.extend(incident.addr.clone());
    }

    /// Later subjects get new lines. That keeps the order of the lines about a subject that comes twice.
    pub(crate) fn cut(&mut self) {
        self.indices.clear();
        self.last = None;
    }

    pub(crate) fn take(&mut self) -> Vec<Line> {
        take(self).lines
    }
}

/// A line without subjects.
fn describe(incident: &Incident, began: i64, end: Option<&End>) -> Line {
    let how = end.map(|end| &end.how);
    let is_outage = incident.is_outage();
    let is_routed = incident.fate().is_none() || incident.code == TOPIC_UNWRITABLE.code;
    let message = match (&*incident.code, how) {
        (UNKNOWN, _) => "the history has a gap",
        (FLAPPING, None) => "further outages are only counted",
        (FLAPPING, Some(_)) => "outages were only counted",
        (code, None) if is_outage && [BROKER_LATE.code, MASTER_SILENT.code].contains(&code) => {
            "topics are writable only on silent masters"
        }
        (_, None) if is_outage && is_routed => "topics have no writable queue",
        (_, None) if is_outage => "topics lost their route",
        (_, None) => "health check failed",
        (_, Some(Ending::Superseded)) => "health check superseded",
        (_, Some(Ending::Deleted)) if is_outage => "topics deleted",
        (_, Some(Ending::Forgotten | Ending::Dropped)) if is_outage => {
            "topics are no longer tracked"
        }
        (_, Some(_)) if is_outage => "topics are back",
        (_, Some(Ending::Forgotten | Ending::Dropped | Ending::Unseen)) => "health check dropped",
        (_, Some(_)) => "health check passed",
    };
    let mut details = Vec::new();
    let is_of_check = !is_outage || how == Some(&Ending::Superseded);
    if is_of_check && ![UNKNOWN, FLAPPING].contains(&&*incident.code) {
        details.push(("check", incident.code.clone()));
        details.push(("severity", Cow::Borrowed(incident.severity().into())));
    }
    let why = match how {
        Some(Ending::Forgotten) => Some("namesrv forget".into()),
        Some(Ending::Dropped) => Some("the record of outages no longer has them".into()),
        Some(Ending::Unseen) if !is_outage => {
            Some("the server has restarted, and no longer finds it".into())
        }
        Some(_) if incident.code != UNKNOWN => None,
        _ => Some(incident.cause.text().into_owned().into()),
    };
    details.extend(why.map(|why| ("why", why)));
    if let Some(end) = end.filter(|_| incident.code != FLAPPING) {
        let start = if incident.may_be_longer(Some(end)) {
            "at least "
        } else {
            ""
        };
        let seconds = (end.time - began) as f64 / 1000.0;
        details.push(("outage", format!("{start}{seconds:.1} s").into()));
    } else if end.is_some() {
        details.push(("count", incident.count.to_string().into()));
    }
    Line {
        time: end.map_or(began, |end| end.time),
        message,
        details,
        ..Line::default()
    }
}
