//! Decides whether stopping a drained broker can lose messages. This module has no I/O, clock or sentences.
//!
//! A message that arrives during a round may be missing from the backlog. So an empty backlog counts only if the
//! broker has been *quiet* for a client poll, which means that its commit log has not grown. If the broker keeps
//! its store, it is also quiet while it only delivers deferred messages. Such a broker then stays quiet until a
//! topic with producers grows, because the retries on many brokers never pause at the same time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crate::cli::drain::broker::{Backlog, Progress, Queues, received, unread};
use crate::collect::CollectTree as _;

/// The name under which a broker's statistics count its deliveries of delayed messages
/// (`MixAll.SCHEDULE_CONSUMER_GROUP`). For `--ignore-group`, it stands for all [`Deferred`] messages.
pub(super) const SCHEDULE_GROUP: &str = "SCHEDULE_CONSUMER";

/// Numbers of messages, by topic.
pub(super) type Counts = BTreeMap<String, u64>;

/// The user's choices.
#[derive(Clone, Copy)]
pub(super) struct Rules<'a> {
    pub(super) poll: Duration,
    pub(super) ignored_groups: &'a [String],
    pub(super) accepted_topics: &'a [String],
    pub(super) accepts_all: bool,
}

impl Rules<'_> {
    pub(super) fn awaits(&self, group: &str) -> bool {
        !self.ignored_groups.iter().any(|it| it == group)
    }

    /// Whether the user has said that the broker returns with its store.
    pub(super) fn keeps_store(&self) -> bool {
        !self.awaits(SCHEDULE_GROUP)
    }

    /// Whether the messages of this topic must not be left without a reader.
    pub(super) fn protects(&self, topic: &str) -> bool {
        let is_accepted = self.accepts_all || self.accepted_topics.iter().any(|it| it == topic);
        !self.keeps_store() && !is_accepted
    }
}

/// Messages that the broker moves to their topics later.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Deferred {
    /// Retries, delayed and timed messages, and the checkpoints of pops.
    pub(super) messages: u64,
    /// Transactions that may be open.
    pub(super) transactions: u64,
    /// Whether the broker has stored timed messages in RocksDB, where no request shows which are still due.
    pub(super) has_uncounted_timers: bool,
}

/// The possible values of a number that cannot be read in one step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) least: i128,
    pub(super) most: i128,
}

impl Bounds {
    /// `None` if the number must have changed between the two readings.
    fn intersect(self, other: Self) -> Option<Self> {
        let (least, most) = (self.least.max(other.least), self.most.min(other.most));
        (least <= most).then_some(Self { least, most })
    }
}

/// A master's state in one round.
pub(super) struct Reading {
    pub(super) addr: String,
    pub(super) began: Instant,
    pub(super) ended: Instant,
    pub(super) log_end: u64,
    pub(super) is_dispatching: bool,
    pub(super) deferred: Deferred,
    /// The messages that topics have ever received, plus the deferred ones. A send changes this number, and a
    /// delivery does not. `None` unless the store returns, and while queues lag behind the commit log.
    pub(super) arrivals: Option<Bounds>,
    /// Has each topic of `offsets`.
    pub(super) stored: BTreeMap<String, Queues>,
    /// The topics that producers write to.
    pub(super) produced: BTreeSet<String>,
    /// The topics whose messages need a reader.
    pub(super) valuable: BTreeSet<String>,
    pub(super) offsets: Vec<Progress>,
    /// Pairs of a group and a topic that it has dropped, as far as the master knows its members.
    pub(super) unused: BTreeSet<(String, String)>,
    /// The topics that connected groups subscribe to. Only read if a protected topic has no offset.
    pub(super) subscribed: BTreeSet<String>,
}

impl Reading {
    pub(super) fn left(&self, read: &Progress) -> u64 {
        unread(&self.stored[&read.topic], &read.next)
    }

    pub(super) fn is_unused(&self, read: &Progress) -> bool {
        (self.unused).contains(&(read.group.clone(), read.topic.clone()))
    }

    /// Counts the unread messages of the valuable topics that have only skipped offsets, or none.
    pub(super) fn without_readers(&self, is_skipped: impl Fn(&Progress) -> bool) -> Counts {
        let stored = self.stored.iter();
        let valuable = stored.filter(|(topic, _)| self.valuable.contains(*topic));
        let mut counts: Counts = valuable
            .map(|(topic, queues)| (topic.clone(), unread(queues, &BTreeMap::new())))
            .collect_tree();
        for read in &self.offsets {
            if let Some(count) = counts.get_mut(&read.topic) {
                *count = match is_skipped(read) {
                    true => self.left(read).min(*count),
                    false => 0,
                };
            }
        }
        counts.retain(|_, count| *count > 0);
        counts
    }
}

/// The reason for which a broker is not empty. If it has several, the last one in this order counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    #[default]
    Empty,
    /// Clients behind proxies may still have the old routes.
    OldRoutes,
    NotQuiet,
    Deferred,
    Backlog,
    /// A protected topic has messages and no reader, or timers cannot be counted. Waiting does not change that.
    Blocked,
}

/// The state of a broker, and the facts behind it.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    pub(super) state: State,
    /// The backlog that keeps the wait going.
    pub(super) awaited: Backlog,
    /// The backlog that the user has given up with `--ignore-group`.
    pub(super) ignored: Backlog,
    /// The backlog behind offsets that their groups do not use.
    pub(super) skipped: Backlog,
    /// All groups with an offset.
    pub(super) groups: BTreeSet<String>,
    pub(super) deferred: Deferred,
    /// The topics without a reader. It includes those whose last reader is about to be skipped.
    pub(super) unread: Counts,
    /// Whether messages have arrived since the last round.
    pub(super) has_grown: bool,
    /// The topics that received the latest messages, until the broker is quiet.
    pub(super) growing: BTreeSet<String>,
    /// Whether a topic with producers has grown although all clients should have the new routes.
    pub(super) has_late_messages: bool,
}

/// A value, and the end of the first round in which it was seen.
#[derive(Clone)]
struct Steady<T> {
    value: T,
    since: Instant,
}

impl<T: PartialEq> Steady<T> {
    fn next(earlier: Option<&Self>, value: T, now: Instant) -> Self {
        let same = earlier.filter(|earlier| earlier.value == value);
        let since = same.map_or(now, |earlier| earlier.since);
        Self { value, since }
    }
}

/// What [`decide`] remembers of a master's earlier rounds.
#[derive(Default)]
pub(super) struct History {
    addr: String,
    log_end: Option<Steady<u64>>,
    /// The values that fit all rounds since the number last changed.
    arrivals: Option<Steady<Bounds>>,
    /// Whether a broker that keeps its store has been quiet, and no producer has sent to it since.
    stays_quiet: bool,
    /// The queues at the time of the last send. Later messages are deliveries or retries.
    before_deliveries: BTreeMap<String, Queues>,
    /// The offsets of [`Reading::unused`]. They are skipped once they have not moved for a client poll, because
    /// the master may not know a member that still reads.
    unused: Option<Steady<Vec<Progress>>>,
    /// A master reads the end of its log before it counts the deferred messages, so a delivery in between shows
    /// only in the next round.
    awaited_deferred: bool,
    received: Counts,
    growing: BTreeSet<String>,
}

/// Returns the verdict on `reading`, and the history for the next round. From `routes_at` on, every poll of a
/// client returns the drain.
pub(super) fn decide(
    rules: &Rules<'_>,
    routes_at: Instant,
    earlier: &History,
    reading: &Reading,
) -> (Verdict, History) {
    let has_polled_since = |time| reading.began.checked_duration_since(time) >= Some(rules.poll);
    let (mut history, has_grown) = remember(earlier, reading);
    let counts_arrivals = rules.keeps_store() && reading.arrivals.is_some();
    let is_quiet = history.stays_quiet
        || (history.log_end.as_ref()).is_some_and(|it| has_polled_since(it.since))
        || counts_arrivals
            && history
                .arrivals
                .as_ref()
                .is_some_and(|it| has_polled_since(it.since));
    history.stays_quiet = is_quiet && rules.keeps_store();
    let have_routes = has_polled_since(routes_at);
    if is_quiet {
        history.growing.clear();
    }
    let is_settled = (history.unused.as_ref()).is_some_and(|it| has_polled_since(it.since));
    let is_skipped = |read: &Progress| is_settled && reading.is_unused(read);

    let mut verdict = Verdict {
        deferred: reading.deferred,
        unread: reading.without_readers(|read| reading.is_unused(read)),
        has_grown,
        has_late_messages: has_grown
            && have_routes
            && !history.growing.is_disjoint(&reading.produced),
        growing: history.growing.clone(),
        ..Verdict::default()
    };
    for read in &reading.offsets {
        verdict.groups.insert(read.group.clone());
        let left @ 1.. = reading.left(read) else {
            continue;
        };
        // A steady stream of deliveries would never let a healthy group catch up.
        let has_only_deliveries = (counts_arrivals || history.stays_quiet)
            && (history.before_deliveries.get(&read.topic))
                .is_none_or(|queues| unread(queues, &read.next) == 0);
        let backlog = if !rules.awaits(&read.group) || has_only_deliveries {
            &mut verdict.ignored
        } else if is_skipped(read) {
            &mut verdict.skipped
        } else {
            &mut verdict.awaited
        };
        let topics = backlog.entry(read.group.clone()).or_default();
        topics.insert(read.topic.clone(), left);
    }
    history.awaited_deferred = !rules.keeps_store() && reading.deferred != Deferred::default();
    let state = if !verdict.awaited.is_empty() {
        State::Backlog
    } else if history.awaited_deferred {
        State::Deferred
    } else if !is_quiet || earlier.awaited_deferred {
        State::NotQuiet
    } else if !have_routes {
        State::OldRoutes
    } else {
        State::Empty
    };
    // A group that has just connected has time until the end of the wait to store its first offset.
    let is_blocking = |topic: &String| {
        rules.protects(topic) && (state == State::Empty || !reading.subscribed.contains(topic))
    };
    let is_blocked = reading.without_readers(is_skipped).keys().any(is_blocking)
        || !rules.keeps_store() && reading.deferred.has_uncounted_timers;
    verdict.state = if is_blocked { State::Blocked } else { state };
    (verdict, history)
}

/// Returns the history with `reading` added, and whether messages have arrived since the last round.
fn remember(earlier: &History, reading: &Reading) -> (History, bool) {
    let (now, is_same_master) = (reading.ended, earlier.addr == reading.addr);
    let earlier_log = earlier.log_end.as_ref();
    let earlier_log = earlier_log.filter(|_| is_same_master && !reading.is_dispatching);
    let earlier_arrivals = earlier.arrivals.as_ref().filter(|_| is_same_master);
    let is_log_idle = earlier_log.is_some_and(|it| it.value == reading.log_end);
    let same_arrivals = earlier_arrivals
        .zip(reading.arrivals)
        .and_then(|(earlier, new)| {
            let (value, since) = (earlier.value.intersect(new)?, earlier.since);
            Some(Steady { value, since })
        });
    let has_arrivals = earlier.log_end.is_some() && !is_log_idle && same_arrivals.is_none();

    let stored = reading.stored.iter();
    let received: Counts = stored
        .map(|(topic, queues)| (topic.clone(), received(queues)))
        .collect_tree();
    let grown = (received.iter())
        .filter(|(topic, count)| *count > earlier.received.get(*topic).unwrap_or(&0));
    let grown: BTreeSet<_> = grown.map(|(topic, _)| topic.clone()).collect_tree();
    let may_have_sends = has_arrivals && !grown.is_disjoint(&reading.produced);
    let stays_quiet = earlier.stays_quiet && is_same_master && !may_have_sends;
    let has_grown = has_arrivals && !stays_quiet;
    let unused = reading.offsets.iter().filter(|it| reading.is_unused(it));
    let mut unused = Vec::from_iter(unused.cloned());
    unused.sort();
    let history = History {
        addr: reading.addr.clone(),
        log_end: Some(Steady::next(earlier_log, reading.log_end, now)),
        stays_quiet,
        before_deliveries: match same_arrivals.is_some()
            || stays_quiet
            || reading.arrivals.is_none()
        {
            true => earlier.before_deliveries.clone(),
            false => reading.stored.clone(),
        },
        // A send changes the number for good, so two equal ones also cover the rounds between them.
        arrivals: match reading.arrivals {
            Some(value) => same_arrivals.or(Some(Steady { value, since: now })),
            None => earlier_arrivals.cloned(),
        },
        unused: Some(Steady::next(earlier.unused.as_ref(), unused, now)),
        awaited_deferred: false,
        growing: match has_grown {
            true => grown,
            false => earlier.growing.clone(),
        },
        received,
    };
    (history, has_grown)
}

impl Verdict {
    /// Adds the verdict on another broker.
    pub(super) fn merge(&mut self, other: Self) {
        self.state = self.state.max(other.state);
        for (all, more) in [
            (&mut self.awaited, other.awaited),
            (&mut self.ignored, other.ignored),
            (&mut self.skipped, other.skipped),
        ] {
            for (group, topics) in more {
                add_counts(all.entry(group).or_default(), topics);
            }
        }
        self.groups.extend(other.groups);
        let Deferred {
            messages,
            transactions,
            has_uncounted_timers,
        } = &mut self.deferred;
        *has_uncounted_timers |= other.deferred.has_uncounted_timers;
        *messages = messages.saturating_add(other.deferred.messages);
        *transactions = transactions.saturating_add(other.deferred.transactions);
        add_counts(&mut self.unread, other.unread);
        self.has_grown |= other.has_grown;
        self.growing.extend(other.growing);
        self.has_late_messages |= other.has_late_messages;
    }
}

pub(super) fn add_counts(all: &mut Counts, more: Counts) {
    for (topic, count) in more {
        let total = all.entry(topic).or_default();
        *total = total.saturating_add(count);
    }
}

#[cfg(test)]
mod tests;
