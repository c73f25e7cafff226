//! The record of incidents. The open ones are the present, and the closed ones of the last day are the past.
//!
//! The record has one limit of memory. Closed incidents are evicted first, and then the topics whose absence harms
//! nobody. Further incidents are refused. The log gets a line for each incident that is taken, and one for its end.

pub(crate) mod brokers;
pub(crate) mod format;
mod ledger;
mod newcomers;
pub(crate) mod open;
mod repeats;
mod retire;

use std::collections::VecDeque;
use std::mem::replace;

use serde::{Deserialize, Serialize};

use super::incident::{Cause, End, Ending, FLAPPING, Fate, Incident, Kind, TOPIC_ABSENT, UNKNOWN};
use super::lines::incidents::IncidentLines;
use crate::route::Name;
use crate::route::command::Event;
use ledger::{ENTRY_BYTES, Entry as _};
use open::{LeftTopics, Open, Subject, bytes_of};
use repeats::Repeats;
pub(crate) use retire::Forgotten;

// The record takes something new only while all that is open fills at most so many sixteenths of the limit.
/// For a list of the topics that have left with a broker name.
const LISTS_SHARE: usize = 8;
/// For a topic whose absence harms nobody.
const HARMLESS_SHARE: usize = 12;
const TOPICS_SHARE: usize = 13;
/// For brokers and the server. The last sixteenth is for the counts of repeats.
const OTHERS_SHARE: usize = 15;

const REPEATED: &str = "there were ten within an hour";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Closed {
    pub(crate) kind: Kind,
    pub(crate) name: Name,
    pub(crate) incident: Incident,
    pub(crate) end: End,
}

pub(crate) struct Record {
    pub(crate) open: Open,
    /// In the order in which they were closed.
    closed: VecDeque<Closed>,
    closed_bytes: usize,
    /// So many of the newest closed incidents are not in the file.
    unsaved_closed: usize,
    /// Memory of the open incidents with the code [`TOPIC_ABSENT`].
    harmless_bytes: usize,
    repeats: Repeats,
    limit_bytes: usize,
    pub(crate) lines: IncidentLines,
    /// Set while the server examines all brokers and topics for the first time: when it last ran, or else its start.
    pub(crate) unseen_since: Option<i64>,
}

impl Closed {
    fn bytes(&self) -> usize {
        self.name.len() + bytes_of(&self.incident)
    }
}

impl Record {
    pub(crate) fn new(limit_bytes: usize, now: i64) -> Self {
        let mut open = Open::default();
        open.coverage.began = now;
        Self {
            open,
            closed: VecDeque::new(),
            closed_bytes: 0,
            unsaved_closed: 0,
            harmless_bytes: 0,
            repeats: Repeats::new(),
            limit_bytes,
            lines: IncidentLines::default(),
            unseen_since: Some(now),
        }
    }

    /// Newest first.
    pub(crate) fn closed(&self) -> impl Iterator<Item = &Closed> {
        self.closed.iter().rev()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.open.bytes() + self.closed_bytes + self.repeats.bytes()
    }

    fn share(&self, sixteenths: usize) -> usize {
        self.limit_bytes / 16 * sixteenths
    }

    fn fits(&self, bytes: usize, sixteenths: usize) -> bool {
        self.open.bytes() + bytes <= self.share(sixteenths)
    }

    /// Returns whether the incident fits, after the eviction of harmless ones.
    fn make_headroom(&mut self, kind: Kind, name: &str, incident: &Incident) -> bool {
        let bytes = name.len() + bytes_of(incident);
        let fits = |record: &Self| match kind {
            _ if incident.code == TOPIC_ABSENT => {
                record.harmless_bytes + bytes <= record.limit_bytes / 2
                    && record.fits(bytes, HARMLESS_SHARE)
            }
            Kind::Topic => record.fits(bytes, TOPICS_SHARE),
            Kind::BrokerName | Kind::Server => record.fits(bytes, OTHERS_SHARE),
        };
        // An eviction reads all topics, so it must free enough for many further ones.
        let min_bytes = usize::from(incident.code == TOPIC_ABSENT) * self.share(1);
        if !fits(self) && self.harmless_bytes > min_bytes {
            self.evict_harmless();
        }
        fits(self)
    }

    /// Frees a sixteenth of the limit, from the oldest on.
    fn evict_harmless(&mut self) {
        let topics = self.open.of_kind(Kind::Topic).unordered();
        let mut ranked = Vec::from_iter(topics.filter_map(|topic| {
            let harmless = topic.incidents.iter().find(|it| it.code == TOPIC_ABSENT)?;
            Some((harmless.began, topic.name.clone()))
        }));
        ranked.sort_unstable();
        let target_bytes = self.harmless_bytes.saturating_sub(self.share(1));
        for (time, name) in ranked {
            if self.harmless_bytes <= target_bytes {
                break;
            }
            self.take(Kind::Topic, &name, |it| it.code == TOPIC_ABSENT);
            self.note_dropped_topic(time);
        }
    }

    fn evict_closed(&mut self, is_due: impl Fn(&Self, &Closed) -> bool) {
        while self.closed.front().is_some_and(|it| is_due(self, it))
            && let Some(oldest) = self.closed.pop_front()
        {
            self.closed_bytes -= oldest.bytes();
            // Nothing else shows that a forgotten topic has existed.
            if oldest.end.how == Ending::Forgotten {
                self.open.coverage.began = self.open.coverage.began.max(oldest.incident.began);
            }
        }
    }

    fn keep_limit(&mut self) {
        self.evict_closed(|record, _| record.bytes() > record.limit_bytes);
    }

    pub(crate) fn note_dropped_topic(&mut self, time: i64) {
        let dropped = &mut self.open.coverage.topics_dropped;
        *dropped = (*dropped).max(Some(time));
    }

    /// Opens an incident. Returns false if it does not fit.
    pub(crate) fn open(&mut self, kind: Kind, name: &Name, incident: Incident) -> bool {
        let fits = self.make_headroom(kind, name, &incident);
        if fits {
            self.begin(kind, name, incident, false);
        }
        fits
    }

    /// Lets `next` take the place of the topic's outage at `time`, if it has one. Returns false if that does not fit.
    pub(crate) fn continue_outage(&mut self, topic: &Name, mut next: Incident, time: i64) -> bool {
        let Some(last) = self.take(Kind::Topic, topic, Incident::is_outage) else {
            return self.open(Kind::Topic, topic, next);
        };
        next.began = time.max(last.began);
        (next.outage_began, next.may_be_older) = (last.outage_began, last.may_be_older);
        let was_logged = last.is_logged;
        self.finish(Kind::Topic, topic, last, Ending::Superseded.at(next.began));
        self.begin(Kind::Topic, topic, next, was_logged);
        true
    }

    fn begin(&mut self, kind: Kind, name: &Name, mut incident: Incident, follows_line: bool) {
        incident.may_be_older |=
            self.unseen_since.is_some() && !follows_line && kind != Kind::Server;
        if incident.code == TOPIC_ABSENT {
            incident.is_logged = false;
        } else if let Some(window) = self.repeats.full(kind, name, &incident) {
            incident.is_logged = false;
            let is_flapping = |it: &Incident| it.code == FLAPPING && it.addr == incident.addr;
            let known = self
                .open
                .incidents(kind, name)
                .iter()
                .find(|it| is_flapping(it));
            let mut flapping = known.cloned().unwrap_or_else(|| Incident {
                addr: incident.addr.clone(),
                ..Incident::new(FLAPPING, Cause::Text(REPEATED.into()), incident.began)
            });
            flapping.count +=
                usize::from(incident.outage_began.is_none_or(|it| it == incident.began));
            window.began = flapping.began;
            if !replace(&mut window.is_announced, true) || follows_line {
                let began = incident.began;
                let line = Incident {
                    began,
                    count: 0,
                    ..flapping.clone()
                };
                self.lines.add(kind, name, &line, None);
            }
            self.take(kind, name, is_flapping);
            self.put(kind, name, flapping);
        } else {
            self.lines.add(kind, name, &incident, None);
        }
        self.put(kind, name, incident);
    }

    /// Closes the subject's incidents that `is_over` accepts. Returns whether one of them was in the log.
    pub(crate) fn close(
        &mut self,
        (kind, name): (Kind, &Name),
        is_over: impl Fn(&Incident) -> bool,
        end: &End,
    ) -> bool {
        let mut was_logged = false;
        while let Some(incident) = self.take(kind, name, &is_over) {
            let end = match (self.unseen_since, &end.how) {
                (Some(time), Ending::Recovered(_)) if incident.began <= time => {
                    Ending::Unseen.at(time)
                }
                (_, how) => how.clone().at(end.time.max(incident.began)),
            };
            was_logged |= incident.is_logged;
            self.finish(kind, name, incident, end);
        }
        was_logged
    }

    fn finish(&mut self, kind: Kind, name: &Name, incident: Incident, end: End) {
        if incident.is_logged {
            self.lines.add(kind, name, &incident, Some(&end));
            let limit_bytes = self.share(16 - OTHERS_SHARE);
            (self.repeats).add((kind, name), &incident, (&end.how, end.time), limit_bytes);
        }
        if incident.is_logged || end.how == Ending::Forgotten {
            let name = name.clone();
            self.add_closed(Closed {
                kind,
                name,
                incident,
                end,
            });
        }
    }

    fn add_closed(&mut self, closed: Closed) {
        self.closed_bytes += closed.bytes();
        self.closed.push_back(closed);
        self.unsaved_closed += 1;
        self.keep_limit();
    }

    /// Notes a time in which the server did not run.
    pub(crate) fn add_unknown(&mut self, began: i64, ended: i64, why: &'static str) {
        let incident = Incident::new(UNKNOWN, Cause::Text(why.into()), began.min(ended));
        let end = Ending::Recovered(None).at(ended);
        self.finish(Kind::Server, &Name::default(), incident, end);
    }

    /// Lets an incident of a broker name stand for `incident.count` topics, and logs those that are new.
    pub(crate) fn count_topics(&mut self, name: &Name, incident: Incident) {
        let is_same = |it: &Incident| it.code == incident.code && it.stands_for_topics();
        let Some(known) = self.take(Kind::BrokerName, name, is_same) else {
            let time = incident.began;
            if !self.open(Kind::BrokerName, name, incident) {
                self.open.coverage.brokers_dropped = Some(time);
            }
            return;
        };
        let count = incident.count;
        if known.is_logged && count > known.count {
            let count = count - known.count;
            (self.lines).add(
                Kind::BrokerName,
                name,
                &Incident { count, ..incident },
                None,
            );
        }
        self.put(Kind::BrokerName, name, Incident { count, ..known });
    }

    /// Adds the sender to a topic's deletion that has none.
    pub(crate) fn attribute_deletion(&mut self, topic: &Name, sender: &str) {
        let is_anonymous = |it: &Incident| matches!(it.fate(), Some((Fate::Deleted(None), _)));
        if let Some(mut deletion) = self.take(Kind::Topic, topic, is_anonymous) {
            deletion.cause = Cause::Gone(Fate::Deleted(Some(sender.into())), deletion.began);
            self.put(Kind::Topic, topic, deletion);
        }
    }

    /// Follows a broker that has joined or left.
    pub(crate) fn follow_member(&mut self, time: i64, event: Event) {
        if let Event::BrokerLeft(broker, _) = &event {
            let bytes = ENTRY_BYTES + broker.cluster.len() + broker.broker_name.len();
            if !self.fits(bytes + broker.addr.len(), OTHERS_SHARE) && self.harmless_bytes > 0 {
                self.evict_harmless();
            }
            if !self.fits(bytes + broker.addr.len(), OTHERS_SHARE) {
                self.open.coverage.brokers_dropped = Some(time);
                return;
            }
        }
        self.open.brokers.follow(time, event);
        self.keep_limit();
    }

    /// Adds to the topics that have left with a broker name, if they fit.
    pub(crate) fn add_left_topics(&mut self, mut left: LeftTopics) {
        if self.fits(left.bytes(), LISTS_SHARE) {
            let earlier = self.open.left_topics.remove(&left.broker_name);
            left.hashes.extend(earlier.iter().flat_map(|it| &it.hashes));
            self.open.left_topics.insert(left);
            self.keep_limit();
        }
    }

    pub(crate) fn remove_left_topics(&mut self, broker_name: &Name) {
        self.open.left_topics.remove(broker_name);
    }

    fn put(&mut self, kind: Kind, name: &Name, incident: Incident) {
        if incident.code == TOPIC_ABSENT {
            self.harmless_bytes += name.len() + bytes_of(&incident);
        }
        let ledger = &mut self.open.subjects[kind as usize];
        let mut subject = ledger.remove(name).unwrap_or_else(|| Subject {
            name: name.clone(),
            incidents: Vec::with_capacity(1),
        });
        subject.incidents.push(incident);
        ledger.insert(subject);
        self.keep_limit();
    }

    fn take(
        &mut self,
        kind: Kind,
        name: &Name,
        is_wanted: impl Fn(&Incident) -> bool,
    ) -> Option<Incident> {
        let index = self.open.incidents(kind, name).iter().position(is_wanted)?;
        let ledger = &mut self.open.subjects[kind as usize];
        let mut subject = ledger.remove(name)?;
        let incident = subject.incidents.remove(index);
        if !subject.incidents.is_empty() {
            ledger.insert(subject);
        }
        if incident.code == TOPIC_ABSENT {
            self.harmless_bytes -= name.len() + bytes_of(&incident);
        }
        Some(incident)
    }
}
