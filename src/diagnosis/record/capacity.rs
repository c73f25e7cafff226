//! The record's limit of memory, and what yields to what.
//!
//! The past yields to everything else, and to the server. Of the present, the topics whose absence harms nobody yield
//! first, and then all topics yield to brokers and to the server's own incidents. Beyond that, an incident is refused.

use std::mem::take;

use super::Record;
use super::open::bytes_of;
use crate::diagnosis::incident::{Ending, FLAPPING, Incident, Kind, TOPIC_ABSENT};
use crate::route::Name;

// The record takes something new only while all that is open fills at most so many sixteenths of the limit.
/// For a list of the topics that have left with a broker name.
pub(super) const LISTS_SHARE: usize = 8;
/// For a topic whose absence harms nobody.
const HARMLESS_SHARE: usize = 12;
pub(super) const TOPICS_SHARE: usize = 13;
/// For brokers and the server. The last sixteenth is for the counts of repeats.
pub(super) const OTHERS_SHARE: usize = 15;

impl Record {
    pub(crate) fn bytes(&self) -> usize {
        self.open.bytes() + self.past.bytes() + self.repeats.bytes()
    }

    pub(super) fn share(&self, sixteenths: usize) -> usize {
        self.limit_bytes / 16 * sixteenths
    }

    pub(super) fn fits(&self, bytes: usize, sixteenths: usize) -> bool {
        self.open.bytes() + bytes <= self.share(sixteenths)
    }

    /// Returns whether the incident fits, after the eviction of what yields to it.
    pub(super) fn make_headroom(&mut self, kind: Kind, name: &str, incident: &Incident) -> bool {
        let bytes = name.len() + bytes_of(incident);
        if kind != Kind::Topic {
            return self.make_headroom_for_broker(bytes);
        }
        let is_harmless = incident.code == TOPIC_ABSENT;
        let fits = |record: &Self| match is_harmless {
            true => {
                record.harmless_bytes + bytes <= record.limit_bytes / 2
                    && record.fits(bytes, HARMLESS_SHARE)
            }
            false => record.fits(bytes, TOPICS_SHARE),
        };
        let min_bytes = usize::from(is_harmless) * self.share(1);
        if !fits(self) && self.harmless_bytes > min_bytes {
            self.evict_topics(|it| it.code == TOPIC_ABSENT);
        }
        fits(self)
    }

    pub(super) fn make_headroom_for_broker(&mut self, bytes: usize) -> bool {
        // The present stays exact without the incidents of topics that have a route. So the lost ones go last.
        let steps: [fn(&mut Self); 4] = [
            |record| record.evict_topics(|it| it.code == TOPIC_ABSENT),
            |record| record.evict_topics(|it| it.fate().is_none()),
            |record| record.open.left_topics.clear(),
            |record| record.evict_topics(|_| true),
        ];
        steps.into_iter().any(|evict| {
            if !self.fits(bytes, OTHERS_SHARE) {
                evict(self);
            }
            self.fits(bytes, OTHERS_SHARE)
        })
    }

    /// Reads all topics, so it frees enough for many further incidents: a sixteenth of the limit. The oldest go first.
    fn evict_topics(&mut self, may_go: impl Fn(&Incident) -> bool) {
        let topics = self.open.of_kind(Kind::Topic).unordered();
        let mut ranked = Vec::from_iter(topics.filter_map(|topic| {
            let incident = topic.incidents.iter().find(|it| may_go(it))?;
            Some((incident.began, topic.name.clone()))
        }));
        ranked.sort_unstable();
        let target_bytes = self.open.bytes().saturating_sub(self.share(1));
        for (_, name) in ranked {
            if self.open.bytes() <= target_bytes {
                break;
            }
            while let Some(incident) = self.take(Kind::Topic, &name, &may_go) {
                self.drop_topic(&name, incident);
            }
        }
    }

    fn drop_topic(&mut self, name: &Name, incident: Incident) {
        if let Some((_, time)) = incident.fate() {
            self.note_dropped_topic(time);
        }
        if incident.is_logged {
            let end = Ending::Dropped.at(self.now.max(incident.began));
            self.lines.add(Kind::Topic, name, &incident, Some(&end));
        }
        if ![TOPIC_ABSENT, FLAPPING].contains(&&*incident.code) {
            self.evicted.push((name.clone(), incident));
        }
    }

    /// The open incidents of topics that were evicted since the last call. The caller counts them instead.
    pub(crate) fn take_evicted(&mut self) -> Vec<(Name, Incident)> {
        take(&mut self.evicted)
    }

    pub(super) fn keep_limit(&mut self) {
        if let excess_bytes @ 1.. = self.bytes().saturating_sub(self.limit_bytes) {
            self.evict_past(excess_bytes.max(self.share(1)));
        }
    }

    /// Gives memory back to the server. The past keeps a sixteenth of the limit, so that a full server has one too.
    pub(crate) fn shed_past(&mut self, bytes: usize) {
        let spare_bytes = self.past.bytes().saturating_sub(self.share(1));
        if let bytes @ 1.. = bytes.min(spare_bytes) {
            self.evict_past(bytes);
        }
    }

    fn evict_past(&mut self, bytes: usize) {
        let had_gap = self.past.gap.is_some();
        self.past.evict(bytes);
        if let Some(gap) = self.past.gap.as_ref().filter(|_| !had_gap) {
            (self.lines).add(gap.kind, &gap.name, &gap.incident, Some(&gap.end));
        }
        self.follow_forgotten();
    }

    /// Only its closed incident shows that a forgotten topic has existed.
    pub(super) fn follow_forgotten(&mut self) {
        let began = &mut self.open.coverage.began;
        *began = (self.past.forgotten_until.take()).map_or(*began, |time| time.max(*began));
    }

    pub(crate) fn note_dropped_topic(&mut self, time: i64) {
        let dropped = &mut self.open.coverage.topics_dropped;
        *dropped = (*dropped).max(Some(time));
    }
}
