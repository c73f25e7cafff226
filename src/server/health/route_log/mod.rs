//! Writes the history of the routes to the log and the status page: which topics have changed, and
//! when producers could not write to them. It runs on the recorder's thread.
//!
//! The writer's notes tell which topics have changed or lost their route. Whether a topic that keeps
//! its route is writable also depends on masters and drains, so that is searched in the snapshot.

mod lines;
mod sample;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::mem::take;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::absent::brokers::Departure;
use super::writable::choice::{Holder, Obstacle};
use super::writable::{holder, unwritable_topics};
use crate::route::Name;
use crate::route::kv::Kv;
use crate::route::read::purpose::Purpose;
use crate::route::snapshot::Snapshot;
use crate::route::snapshot::group::Group;
use crate::route::table::journal::{Cause, Loss, TopicChange};
use crate::wire::pace::{Pace, run_to_end};
use lines::{Budgets, Detail, Line, What};
pub(super) use sample::Sample;
use sample::{Activity, Vanished};

/// A search reads all topics and broker names, so it waits for one sample for each this many of them.
const SEARCHED_PER_SAMPLE: usize = 10_000;
/// After a sign of a loss or a return, a search comes at most this many samples after the last one.
const MAX_SAMPLES_WITH_SIGN: usize = 10;
/// The cause of a loss is looked for at this many brokers of the topic.
const EXAMINED_HOLDERS: usize = 32;
/// Topics that get a line of their own in one sample. Further ones are only counted.
const MAX_LINES: usize = 10_000;
/// When `max_outages` is reached, outages older than this are dropped, and their end is not logged.
const KEPT_OUTAGE_MS: i64 = 3600 * 1000;

pub(super) struct RouteLog {
    /// The application topics that producers cannot write to, with the time of their loss.
    outages: HashMap<Name, Outage>,
    max_outages: usize,
    /// Hashes of the topics that had a route, but no writable queue, at the last search.
    unwritable: HashSet<u64>,
    /// What each broker name has done since the last search.
    activities: HashMap<Name, Activity>,
    searched: Weak<Snapshot>,
    searched_kv: Weak<Kv>,
    samples_since_search: usize,
    /// Whether a topic may have lost or regained its writable queues since the last search.
    has_sign: bool,
    has_searched: bool,
    budgets: Budgets,
}

#[derive(Clone, Copy)]
struct Outage {
    since: i64,
    loss: Loss,
    /// Whether the first search after the server's start found it, so that `since` may be too late.
    may_be_older: bool,
}

impl RouteLog {
    pub(super) fn new(max_outages: usize) -> Self {
        Self {
            outages: HashMap::new(),
            max_outages,
            unwritable: HashSet::new(),
            activities: HashMap::new(),
            searched: Weak::new(),
            searched_kv: Weak::new(),
            samples_since_search: 0,
            has_sign: false,
            has_searched: false,
            budgets: Budgets::default(),
        }
    }

    /// Follows a loss that the last process has logged, so that its end is logged too.
    pub(super) fn resume_outage(&mut self, topic: &Name, since: i64) {
        self.begin_outage(topic, since, Loss::Writes);
    }

    /// `snapshot` must be at least as new as the sample.
    pub(super) fn write(&mut self, sample: Sample, snapshot: &Arc<Snapshot>, now_ms: i64) {
        for line in self.lines(sample, snapshot, now_ms) {
            line.write();
        }
    }

    fn lines(&mut self, mut sample: Sample, snapshot: &Arc<Snapshot>, now_ms: i64) -> Vec<Line> {
        let mut lines = Vec::new();
        for (broker, activity) in take(&mut sample.activities) {
            self.activities.entry(broker).or_default().add(activity);
        }
        if self.outages.len() + sample.vanished.len() > self.max_outages {
            self.outages
                .retain(|_, outage| now_ms - outage.since < KEPT_OUTAGE_MS);
        }
        for vanished in &sample.vanished {
            if sample.is_application(vanished, snapshot) {
                self.add_loss(vanished, snapshot, &mut lines);
            }
        }
        for (time, change) in &sample.changes {
            add_change(*time, change, snapshot, &mut lines);
        }
        if sample.is_incomplete {
            lines.push(Line::new(now_ms, What::Unknown));
        }
        self.samples_since_search += 1;
        self.has_sign |=
            sample.may_alter_outages || self.searched_kv.as_ptr() != Arc::as_ptr(&snapshot.kv);
        if self.is_search_due(snapshot, sample.is_last) {
            self.search(snapshot, now_ms, &mut lines);
        }
        self.budgets.admit(lines, now_ms)
    }

    fn begin_outage(&mut self, topic: &Name, since: i64, loss: Loss) {
        if let Some(outage) = self.outages.get_mut(topic) {
            outage.loss = loss;
        } else if self.outages.len() < self.max_outages {
            let outage = Outage {
                since,
                loss,
                may_be_older: false,
            };
            self.outages.insert(topic.clone(), outage);
        }
    }

    fn add_loss(&mut self, vanished: &Vanished, snapshot: &Snapshot, lines: &mut Vec<Line>) {
        let Vanished {
            time,
            topic,
            loss,
            cause,
        } = vanished;
        let hash = snapshot.topic_hash(topic);
        match loss {
            Loss::Route => self.unwritable.remove(&hash),
            Loss::Writes => self.unwritable.insert(hash),
        };
        let (broker, why) = match cause {
            Cause::BrokerLeft(broker, reason) => {
                let departure = Departure::from(*reason).phrase();
                (broker, format!("the broker has left: {departure}"))
            }
            Cause::Unlisted(broker) => (broker, "the broker registered without them".to_owned()),
            Cause::NotRepeated(broker) => (
                broker,
                "they were restored or copied, and the broker has not confirmed them".to_owned(),
            ),
            Cause::Deleted => {
                self.outages.remove(topic);
                return lines.push(Line::new(*time, What::Deleted).of_topic(topic));
            }
        };
        // Only a topic that has returned since the last search can lose its route a second time.
        if let Some(outage) = self.outages.get(topic).filter(|it| it.loss == Loss::Route) {
            let joined = self.activities.get(broker).and_then(|it| it.master_joined);
            let back = joined.filter(|joined| (outage.since..*time).contains(joined));
            lines.push(back_line(topic, *outage, broker, back.unwrap_or(time - 1)));
            self.outages.remove(topic);
        }
        self.begin_outage(topic, *time, *loss);
        let what = match loss {
            Loss::Route => What::NoRoute,
            Loss::Writes => What::NoWritableQueue,
        };
        let line = Line::new(*time, what).of_topic(topic).at_broker(broker);
        lines.push(line.with(Detail::Why(why)));
    }

    fn is_search_due(&self, snapshot: &Arc<Snapshot>, is_last: bool) -> bool {
        let (topics, broker_names, _) = snapshot.counts();
        let is_affordable =
            self.samples_since_search * SEARCHED_PER_SAMPLE >= topics + broker_names;
        if self.has_sign {
            let has_waited = self.samples_since_search >= MAX_SAMPLES_WITH_SIGN;
            is_affordable || has_waited || is_last || !self.has_searched
        } else {
            is_affordable && self.searched.as_ptr() != Arc::as_ptr(snapshot)
        }
    }

    /// Finds the topics that have lost their last writable queue, and those that are back.
    fn search(&mut self, snapshot: &Arc<Snapshot>, now_ms: i64, lines: &mut Vec<Line>) {
        let before = take(&mut self.unwritable);
        let mut unnamed = 0;
        for topic in run_to_end(unwritable_topics(snapshot, &Pace::default())) {
            let hash = snapshot.topic_hash(topic);
            self.unwritable.insert(hash);
            if !before.contains(&hash) && snapshot.purpose_of(topic) == Purpose::Application {
                if lines.len() >= MAX_LINES {
                    unnamed += 1;
                    continue;
                }
                let line = self.unwritable_line(&topic.into(), snapshot, now_ms);
                let is_new = !self.outages.contains_key(topic);
                self.begin_outage(&topic.into(), line.time, Loss::Writes);
                if let Some(outage) = self.outages.get_mut(topic).filter(|_| is_new) {
                    outage.may_be_older = !self.has_searched;
                }
                lines.push(line);
            }
        }
        unnamed += self.add_gaps(snapshot, now_ms, lines);
        if unnamed > 0 {
            let line = Line::new(now_ms, What::NoWritableQueue);
            lines.push(Line { unnamed, ..line });
        }
        let mut outages = take(&mut self.outages);
        outages.retain(|topic, outage| {
            if snapshot.topic_id(topic).is_none() {
                outage.loss = Loss::Route;
                return true;
            }
            if self.unwritable.contains(&snapshot.topic_hash(topic)) {
                return true;
            }
            let writable = holders(topic, snapshot).filter(|it| it.obstacle().is_none());
            let times = writable.map(|it| (self.last_activity(it.name).unwrap_or(now_ms), it.name));
            let (time, broker) = times.min().unwrap_or((now_ms, ""));
            lines.push(back_line(topic, *outage, broker, time.max(outage.since)));
            false
        });
        self.outages = outages;
        self.activities = HashMap::new();
        self.searched = Arc::downgrade(snapshot);
        self.searched_kv = Arc::downgrade(&snapshot.kv);
        (self.samples_since_search, self.has_sign, self.has_searched) = (0, false, true);
    }

    fn last_activity(&self, broker: &str) -> Option<i64> {
        self.activities.get(broker).map(|it| it.last)
    }

    /// Blames the broker that was the last to change.
    fn unwritable_line(&self, topic: &Name, snapshot: &Snapshot, now_ms: i64) -> Line {
        let causes = holders(topic, snapshot).filter_map(|it| {
            let obstacle = it.obstacle()?;
            let activity = self.activities.get(it.name);
            let time = match obstacle {
                Obstacle::Drained | Obstacle::Hidden => Some(now_ms),
                Obstacle::NoMaster => activity.map(|it| it.master_left.unwrap_or(it.last)),
                _ => activity.map(|it| it.last),
            };
            Some((time, it.name, obstacle))
        });
        let Some((time, broker, obstacle)) = causes.max() else {
            let why = "producers choose no queue that exists; run namesrv why";
            let line = Line::new(now_ms, What::NoWritableQueue).of_topic(topic);
            return line.with(Detail::Why(why.to_owned()));
        };
        obstacle_line(topic, broker, obstacle, time.unwrap_or(now_ms))
    }

    /// Adds the outages of topics whose masters have left and returned since the last search.
    /// Returns the number of topics that got no line.
    fn add_gaps(&mut self, snapshot: &Snapshot, now_ms: i64, lines: &mut Vec<Line>) -> usize {
        let gap_of = |group: &Group| {
            let activity = self.activities.get(&group.name)?;
            let left = activity.master_left.filter(|_| group.has_master())?;
            let back = activity.master_joined.filter(|joined| *joined >= left);
            Some((left, back.unwrap_or(now_ms)))
        };
        let mut groups = self
            .activities
            .keys()
            .filter_map(|it| snapshot.group_named(it));
        if !groups.any(|group| gap_of(group).is_some()) {
            return 0;
        }
        let (mut found, mut unnamed) = (Vec::new(), 0);
        run_to_end(snapshot.test_topics(
            |group| {
                let is_serving = group.has_master() && snapshot.kv.drain_of(&group.name).is_none();
                (is_serving, gap_of(group).is_some())
            },
            |&(is_serving, has_gap), shape, _| {
                let is_writable = is_serving && shape.is_writable();
                [is_writable && has_gap, is_writable && !has_gap]
            },
            |id, topic, [had_gap, stayed]| match had_gap && !stayed {
                true if lines.len() + found.len() >= MAX_LINES => unnamed += 1,
                true => found.push((id, topic)),
                false => {}
            },
            &Pace::default(),
        ));
        let mut lost = Vec::new();
        for (id, topic) in found {
            let groups = snapshot.writable_groups(id).take(EXAMINED_HOLDERS);
            let gaps = groups.filter_map(|id| snapshot.group(id));
            let gaps = Vec::from_iter(gaps.filter_map(|it| Some((gap_of(it)?, &it.name))));
            // The masters may have taken turns.
            if let Some(&((left, _), broker)) = gaps.iter().max()
                && gaps.iter().all(|((_, back), _)| left <= *back)
                && !self.outages.contains_key(topic)
                && snapshot.purpose_of(topic) == Purpose::Application
            {
                lost.push((Name::from(topic), broker, left));
            }
        }
        for (topic, broker, time) in lost {
            self.begin_outage(&topic, time, Loss::Writes);
            lines.push(obstacle_line(&topic, broker, Obstacle::NoMaster, time));
        }
        unnamed
    }
}

fn holders<'a>(topic: &str, snapshot: &'a Snapshot) -> impl Iterator<Item = Holder<'a>> {
    let entries = snapshot.topic_id(topic).into_iter();
    let entries = entries.flat_map(|id| snapshot.entries(id));
    let resolved = snapshot.resolved(entries.take(EXAMINED_HOLDERS));
    resolved.map(|(group, shape)| Holder {
        queues: shape.queues,
        ..holder(group, snapshot.kv.drain_of(&group.name))
    })
}

fn obstacle_line(topic: &Name, broker: &str, obstacle: Obstacle, time: i64) -> Line {
    let why = match obstacle {
        Obstacle::NoMaster => "the broker has no master",
        Obstacle::Drained | Obstacle::Hidden => "the broker is drained",
        Obstacle::ReadOnly => "the queues lack the write permission",
        _ => "the broker has no write queues of them",
    };
    let line = Line::new(time, What::NoWritableQueue).of_topic(topic);
    line.at_broker(broker).with(Detail::Why(why.to_owned()))
}

fn back_line(topic: &Name, outage: Outage, broker: &str, time: i64) -> Line {
    let length = Duration::from_millis(time.abs_diff(outage.since));
    let line = Line::new(time, What::Back).of_topic(topic);
    line.at_broker(broker).with(Detail::Outage {
        length,
        may_be_longer: outage.may_be_older,
    })
}

fn add_change(time: i64, change: &TopicChange, snapshot: &Snapshot, lines: &mut Vec<Line>) {
    for (what, topics) in [
        (What::Added, &change.added),
        (What::Removed, &change.removed),
        (What::Changed, &change.changed),
    ] {
        let line = || Line::new(time, what).at_broker(&change.broker_name);
        for topic in &topics.first {
            let purpose = snapshot.purpose_of(&topic.name);
            if purpose == Purpose::Directory {
                continue;
            }
            let mut line = line().of_topic(&topic.name);
            line.is_routine = purpose != Purpose::Application;
            lines.push(line.with(Detail::Queues(topic.old, topic.new)));
        }
        if let unnamed @ 1.. = topics.count - topics.first.len() {
            lines.push(Line { unnamed, ..line() });
        }
    }
}
