//! Examines the topics that a change concerns, and records their incidents.

use std::collections::BTreeMap;
use std::mem::take;

use smallvec::SmallVec;

use super::dating::Beginning;
use super::verdict::{PageQueues, Topic};
use super::watches::{Marks, Watches};
use crate::diagnosis::faults::{Fault, PageFaults, TopicFaults};
use crate::diagnosis::incident::{Cause, Ending, FLAPPING, Fate, Incident, Kind};
use crate::diagnosis::record::Record;
use crate::diagnosis::record::clock::Step;
use crate::diagnosis::writable::is_listed;
use crate::route::Name;
use crate::route::read::purpose::Purpose;
use crate::route::snapshot::Snapshot;
use crate::route::topics::records::{Mask, PAGE_TOPICS, bit_of, ids_of, page_of};
use crate::route::topics::set::TopicSet;

/// [`Topics::examine_some`] returns after about so many topics and queue entries, which take about 100 µs.
const SLICE_ITEMS: usize = 2000;

pub(super) struct Topics {
    pub(super) faults: TopicFaults,
    /// By page. The marks are apart from the dates, because a large change writes each of them many times.
    marks: Vec<Mark>,
    /// When the queues or the brokers of each topic last changed. A page of topics without producers has no dates.
    /// Most topics of a large cluster are for retries.
    dates: Vec<Option<Box<[i64; PAGE_TOPICS as usize]>>>,
    marked_pages: Vec<u32>,
    /// Why topics have lost their last writable queues since they were last examined, by id.
    newly_bereft: BTreeMap<u32, Cause>,
    /// The topics whose writable queues have left with a broker. Its return changes their fault.
    bereft: TopicSet,
    /// The topics whose incidents did not fit, by broker name and fault.
    counted: BTreeMap<(Name, &'static str), Counted>,
    /// Whether `counted` may differ from the record.
    has_new_counts: bool,
    /// When the last marked change happened.
    last_time: i64,
}

/// The topics of a page that must be examined, and the time of their last mark.
#[derive(Clone, Copy, Default)]
struct Mark {
    topics: Mask,
    time: i64,
    /// The same for those of them that have changed.
    changed: Mask,
    changed_at: i64,
}

impl Mark {
    fn date_of(&self, id: u32) -> i64 {
        self.changed_at * i64::from(self.changed & bit_of(id) != 0)
    }
}

struct Counted {
    topics: TopicSet,
    /// That of the last topic.
    incident: Incident,
}

impl Marks for Topics {
    fn mark(&mut self, page: u32, topics: Mask, time: i64) {
        self.mark_found(page, topics, time);
        if topics != 0 {
            let mark = &mut self.marks[page as usize];
            (mark.changed, mark.changed_at) = (mark.changed | topics, mark.changed_at.max(time));
        }
    }

    fn mark_found(&mut self, page: u32, topics: Mask, time: i64) {
        if topics == 0 {
            return;
        }
        if self.marks.len() <= page as usize {
            let pages = (page as usize + 1).next_multiple_of(1024);
            self.marks.resize(pages, Mark::default());
            self.dates.resize(pages, None);
        }
        let mark = &mut self.marks[page as usize];
        if mark.topics == 0 {
            self.marked_pages.push(page);
        }
        (mark.topics, mark.time) = (mark.topics | topics, mark.time.max(time));
        self.last_time = self.last_time.max(time);
    }

    fn mark_bereft(&mut self, time: i64) {
        for (page, topics) in take(&mut self.bereft).pages() {
            self.mark(page, topics, time);
        }
    }
}

impl Topics {
    pub(super) fn new(now: i64) -> Self {
        Self {
            faults: TopicFaults::default(),
            marks: Vec::new(),
            dates: Vec::new(),
            marked_pages: Vec::new(),
            newly_bereft: BTreeMap::new(),
            bereft: TopicSet::default(),
            counted: BTreeMap::new(),
            has_new_counts: false,
            last_time: now,
        }
    }

    /// Forgets the faults of all topics, because their ids may have changed unnoticed.
    pub(super) fn restart(&mut self, record: &Record) {
        (self.faults, self.has_new_counts) = (TopicFaults::default(), true);
        self.counted.clear();
        for subject in record.open.of_kind(Kind::BrokerName).unordered() {
            for incident in subject.incidents.iter().filter(|it| it.stands_for_topics()) {
                if let Some(fault) = Fault::ALL.iter().find(|it| it.code() == incident.code) {
                    let (topics, incident) = (TopicSet::default(), incident.clone());
                    self.counted.insert(
                        (subject.name.clone(), fault.code()),
                        Counted { topics, incident },
                    );
                }
            }
        }
    }

    pub(super) fn follow_step(&mut self, step: Step) {
        let dates = self.dates.iter_mut().flatten().flat_map(|it| &mut **it);
        let marks = self.marks.iter_mut().filter(|it| it.topics != 0);
        let times = dates.chain(marks.flat_map(|it| [&mut it.time, &mut it.changed_at]));
        times
            .chain([&mut self.last_time])
            .for_each(|it| *it = step.apply(*it));
        (self.counted.values_mut()).for_each(|it| step.move_incident(&mut it.incident));
    }

    pub(super) fn mark_named(&mut self, topic: &str, snapshot: &Snapshot, time: i64) {
        if let Some(id) = snapshot.topic_id(topic) {
            self.mark(page_of(id), bit_of(id), time);
        }
    }

    pub(super) fn note_bereft(&mut self, id: u32, cause: Cause) {
        self.newly_bereft.insert(id, cause);
    }

    /// Frees the id of a topic that has lost its route. Returns when it last changed.
    pub(super) fn remove(&mut self, id: u32) -> i64 {
        let page = page_of(id);
        self.newly_bereft.remove(&id);
        self.set_faults(
            page,
            self.faults.of_page(page).map(|topics| topics & !bit_of(id)),
        );
        let dates = self.dates.get_mut(page as usize).and_then(Option::as_mut);
        let date = dates.map_or_default(|it| take(&mut it[(id % PAGE_TOPICS) as usize]));
        date.max(self.marks.get(page as usize).map_or(0, |it| it.date_of(id)))
    }

    fn set_faults(&mut self, page: u32, faults: PageFaults) {
        self.has_new_counts |= !self.counted.is_empty() && faults != self.faults.of_page(page);
        self.faults.set_page(page, faults);
    }

    /// Returns whether all marked topics are examined.
    pub(super) fn examine_some(
        &mut self,
        snapshot: &Snapshot,
        watches: &Watches,
        record: &mut Record,
    ) -> bool {
        let mut items = 0;
        while let Some(page) = self.marked_pages.pop() {
            items += self.examine_page(page, snapshot, watches, record);
            if items >= SLICE_ITEMS {
                return false;
            }
        }
        self.newly_bereft.clear();
        if take(&mut self.has_new_counts) {
            self.record_counts(snapshot, record);
        }
        true
    }

    /// Returns the work.
    fn examine_page(
        &mut self,
        page: u32,
        snapshot: &Snapshot,
        watches: &Watches,
        record: &mut Record,
    ) -> usize {
        let mark = take(&mut self.marks[page as usize]);
        let (marked, time) = (mark.topics, mark.time);
        let (mut named, mut wanted, mut listed) = (SmallVec::<_, 16>::new(), 0, 0);
        for (id, name) in ids_of(page, marked).filter_map(|id| Some((id, snapshot.topic_name(id)?)))
        {
            if Purpose::by_name(name).has_producers() {
                named.push((id, name));
                wanted |= bit_of(id);
                listed |= bit_of(id) * Mask::from(is_listed(snapshot, name));
            } else {
                close_others(record, name, |_| false, Ending::Recovered(None), time);
            }
        }
        let queues = PageQueues::read((page, wanted), listed, snapshot, watches);
        let old = self.faults.of_page(page);
        let mut new = old.map(|topics| topics & !marked);
        let mut lacks = BTreeMap::<u32, Mask>::new();
        for (id, name) in named {
            let mut topic = queues.topic(id, name, snapshot);
            for fault in self.examine((id, name), &mut topic, (old, mark), snapshot, record) {
                new[fault as usize] |= bit_of(id);
            }
            (topic.presumed_lacks())
                .for_each(|group| *lacks.entry(group).or_default() |= bit_of(id));
        }
        self.faults.presume_lacks(page, marked, lacks);
        self.set_faults(page, new);
        queues.work + 8 * marked.count_ones() as usize
    }

    /// Returns the topic's faults.
    fn examine(
        &mut self,
        (id, name): (u32, &str),
        topic: &mut Topic<'_>,
        (old, mark): (PageFaults, Mark),
        snapshot: &Snapshot,
        record: &mut Record,
    ) -> SmallVec<Fault, 3> {
        let had = |fault: Fault| old[fault as usize] & bit_of(id) != 0;
        let open = record.open.incidents(Kind::Topic, name);
        let outage = open.iter().find(|it| it.is_outage());
        topic.had_outage =
            outage.is_some() || Fault::ALL.into_iter().any(|it| it.is_outage() && had(it));
        topic.last_cause = outage.map(|it| it.cause.clone());
        let dates = self.dates[page_of(id) as usize].get_or_insert_default();
        let date = &mut dates[(id % PAGE_TOPICS) as usize];
        *date = mark.date_of(id).max(*date);
        let (service, time) = (topic.service(), mark.time);
        let began = match service.has_new_stop {
            true => Beginning::after(service.stopped_at, *date),
            false => Beginning::at(time),
        };
        let bereft = self
            .newly_bereft
            .remove(&id)
            .or_else(|| topic.last_cause.clone());
        let bereft = bereft.filter(|cause| {
            matches!(cause, Cause::Gone(Fate::BrokerLeft(broker, _), _) if !snapshot.has_master(broker))
                && !topic.has_writable_queues()
        });
        let faults = topic.faults(&service, bereft.is_some(), snapshot);
        if faults.is_empty() && open.is_empty() {
            return faults;
        }
        let goes_on = |fault: Fault, it: &Incident| {
            it.code == fault.code()
                && (!fault.is_outage()
                    || bereft
                        .as_ref()
                        .map_or_else(|| topic.still_has(&it.cause), |cause| *cause == it.cause))
        };
        let has_incident = |fault: Fault| open.iter().any(|it| it.code == fault.code());
        // A topic that is only counted stays so, or it would be named in a line that lacks its beginning.
        let new = faults.iter().copied().filter(|fault| {
            !open.iter().any(|it| goes_on(*fault, it)) && (has_incident(*fault) || !had(*fault))
        });
        let new = Vec::from_iter(new);
        let is_kept = |it: &Incident| {
            faults
                .iter()
                .any(|fault| it.code == fault.code() || fault.is_outage() && it.is_outage())
        };
        let server = service.newest.map(|watch| watch.name.clone());
        close_others(record, name, is_kept, Ending::Recovered(server), time);
        self.bereft
            .insert(page_of(id), bit_of(id) * Mask::from(bereft.is_some()));
        for fault in new {
            let cause = bereft.clone().filter(|_| fault.is_outage());
            let cause = cause.unwrap_or_else(|| topic.cause_of(fault));
            let (name, code) = (Name::from(name), fault.code());
            let incident = match fault.is_outage() {
                true => began.of(code, cause),
                false => Incident::new(code, cause, time),
            };
            let fits = match fault.is_outage() {
                true => record.continue_outage(&name, incident.clone(), time),
                false => record.open(Kind::Topic, &name, incident.clone()),
            };
            if !fits {
                self.count(id, code, incident);
            }
        }
        faults
    }

    pub(super) fn count_evicted(&mut self, id: u32, incident: Incident) {
        if let Some(fault) = Fault::ALL.iter().find(|it| it.code() == incident.code) {
            self.count(id, fault.code(), incident);
        }
    }

    fn count(&mut self, id: u32, code: &'static str, mut incident: Incident) {
        let broker_name = incident.cause.broker_name().cloned().unwrap_or_default();
        incident.cause = Cause::Text(incident.cause.text().into_owned().into());
        let counted = self
            .counted
            .entry((broker_name, code))
            .or_insert_with(|| Counted {
                topics: TopicSet::default(),
                incident: incident.clone(),
            });
        counted.topics.insert(page_of(id), bit_of(id));
        counted.incident = incident;
        self.has_new_counts = true;
    }

    fn record_counts(&mut self, snapshot: &Snapshot, record: &mut Record) {
        self.counted.retain(|(name, code), counted| {
            let mut count = 0;
            for (page, topics) in counted.topics.clone().pages() {
                let faults = Fault::ALL.iter().zip(self.faults.of_page(page));
                let failing = faults
                    .filter(|(it, _)| it.code() == *code)
                    .fold(0, |all, (_, it)| all | it);
                counted.topics.remove(page, topics & !failing);
                count += (topics & failing).count_ones() as usize;
            }
            if count > 0 {
                record.count_topics(
                    name,
                    Incident {
                        count,
                        ..counted.incident.clone()
                    },
                );
            } else {
                let how = if snapshot.has_master(name) {
                    Ending::Recovered(None)
                } else {
                    Ending::Superseded
                };
                let is_meant = |it: &Incident| it.code == *code && it.stands_for_topics();
                record.close((Kind::BrokerName, name), is_meant, &how.at(self.last_time));
            }
            count > 0
        });
    }
}

/// Closes the incidents of a topic that `is_kept` does not accept.
pub(super) fn close_others(
    record: &mut Record,
    topic: &str,
    is_kept: impl Fn(&Incident) -> bool,
    how: Ending,
    time: i64,
) {
    if let Some(name) = record
        .open
        .of_kind(Kind::Topic)
        .get(topic)
        .map(|it| it.name.clone())
    {
        record.close(
            (Kind::Topic, &name),
            |it| it.code != FLAPPING && !is_kept(it),
            &how.at(time),
        );
    }
}
