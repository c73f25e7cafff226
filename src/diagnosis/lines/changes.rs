//! The lines about added, changed, removed and deleted topics. Each class of them has a budget, so that none can
//! push another out of the log.

use std::collections::BTreeMap;
use std::mem::take;

use super::{Class, Line, name_bytes};
use crate::route::Name;
use crate::route::read::purpose::Purpose;
use crate::route::snapshot::Snapshot;
use crate::route::table::journal::GroupChange;
use crate::wire::model::QueueShape;

/// What a line takes beside its names.
const FRAME_BYTES: usize = 200;
/// Broker names in one line. The others are only counted.
const NAMED_BROKERS: usize = 10;
/// An empty budget is full again after this time.
const REFILL_MS: i64 = 600_000;

#[derive(Default)]
pub(crate) struct ChangeLines {
    budgets: BTreeMap<Class, Budget>,
    refilled: i64,
}

#[derive(Default)]
struct Budget {
    spent_bytes: usize,
    lines: Vec<Line>,
    /// Not paid for yet, because it may still get further brokers.
    last: Option<Line>,
    /// By message: a line that counts the topics beyond the budget.
    left_out: BTreeMap<&'static str, Line>,
}

fn limit_bytes(class: Class) -> usize {
    match class {
        Class::Routine => 10_000,
        _ => 50_000,
    }
}

impl ChangeLines {
    pub(crate) fn add_change(&mut self, time: i64, change: &GroupChange, snapshot: &Snapshot) {
        for (message, class, topics) in [
            ("topics added", Class::Addition, &change.added),
            ("topics removed", Class::Change, &change.removed),
            ("topics changed", Class::Change, &change.changed),
        ] {
            let line = |class| Line {
                time,
                message,
                class,
                brokers: vec![change.broker_name.clone()],
                ..Line::default()
            };
            let mut lines = BTreeMap::<_, Line>::new();
            for topic in &topics.first {
                let class = match snapshot.purpose_of(&topic.name) {
                    Purpose::Application => class,
                    Purpose::Directory => continue,
                    _ => Class::Routine,
                };
                let key = (class, [topic.old, topic.new].map(|it| it.map(values)));
                let same = lines.entry(key).or_insert_with(|| {
                    let queues = [("old", topic.old), ("new", topic.new)].into_iter();
                    let details =
                        queues.filter_map(|(name, it)| Some((name, describe(it?).into())));
                    Line {
                        details: details.collect(),
                        ..line(class)
                    }
                });
                same.topics.push(topic.name.clone());
            }
            lines.into_values().for_each(|line| self.add(line));
            if let unnamed @ 1.. = topics.count - topics.first.len() {
                self.add(Line {
                    unnamed,
                    ..line(class)
                });
            }
        }
    }

    pub(crate) fn add_deletion(&mut self, time: i64, topic: &Name) {
        self.add(Line {
            time,
            message: "topics deleted",
            class: Class::Change,
            topics: vec![topic.clone()],
            ..Line::default()
        });
    }

    /// Notes that the writer has dropped notes.
    pub(crate) fn add_loss(&mut self, time: i64) {
        let message = "too many topics have changed at once, so some are not in the log";
        let left_out = &mut self.budgets.entry(Class::Change).or_default().left_out;
        left_out.entry(message).or_insert_with(|| Line {
            time,
            message,
            class: Class::Change,
            ..Line::default()
        });
    }

    /// `mqadmin` changes a topic at one broker after the other, and scripts change one topic after the other.
    fn add(&mut self, mut line: Line) {
        let budget = self.budgets.entry(line.class).or_default();
        match &mut budget.last {
            Some(last)
                if line.unnamed == 0
                    && says_the_same(last, &line)
                    && last.topics == line.topics =>
            {
                last.brokers.append(&mut line.brokers);
                last.more_brokers += last.brokers.len().saturating_sub(NAMED_BROKERS);
                last.brokers.truncate(NAMED_BROKERS);
            }
            _ => {
                budget.pay_for_last();
                budget.last = Some(line);
            }
        }
    }

    /// Oldest first.
    pub(crate) fn take(&mut self, now: i64) -> Vec<Line> {
        let elapsed_ms = (now - self.refilled).clamp(0, REFILL_MS) as usize;
        self.refilled = now;
        let mut lines = Vec::new();
        for (class, budget) in &mut self.budgets {
            budget.pay_for_last();
            lines.append(&mut budget.lines);
            lines.extend(take(&mut budget.left_out).into_values());
            let refill_bytes = limit_bytes(*class) * elapsed_ms / REFILL_MS as usize;
            budget.spent_bytes = budget.spent_bytes.saturating_sub(refill_bytes);
        }
        lines.sort_by_key(|line| line.time);
        lines
    }
}

impl Budget {
    fn pay_for_last(&mut self) {
        let Some(mut line) = self.last.take() else {
            return;
        };
        let joins = |last: &&mut Line| {
            says_the_same(last, &line)
                && (&last.brokers, last.more_brokers) == (&line.brokers, line.more_brokers)
        };
        let predecessor = self.lines.last_mut().filter(joins);
        let bytes_of = |names: &[Name]| names.iter().map(|it| name_bytes(it)).sum::<usize>();
        let frame_bytes =
            usize::from(predecessor.is_none()) * (FRAME_BYTES + bytes_of(&line.brokers));
        let spent_bytes = self.spent_bytes + frame_bytes + bytes_of(&line.topics);
        if spent_bytes > limit_bytes(line.class) {
            let count = self.left_out.entry(line.message).or_insert_with(|| Line {
                time: line.time,
                message: line.message,
                class: line.class,
                ..Line::default()
            });
            count.unnamed += line.topics.len() + line.unnamed;
            return;
        }
        self.spent_bytes = spent_bytes;
        match predecessor {
            Some(last) => {
                last.topics.append(&mut line.topics);
                last.unnamed += line.unnamed;
            }
            None => self.lines.push(line),
        }
    }
}

fn says_the_same(a: &Line, b: &Line) -> bool {
    (a.message, &a.details) == (b.message, &b.details)
}

fn values(queues: QueueShape) -> [i32; 4] {
    [
        queues.perm,
        queues.read_queues,
        queues.write_queues,
        queues.topic_sys_flag,
    ]
}

fn describe(queues: QueueShape) -> String {
    let [perm, read, write, flag] = values(queues);
    let text = format!("perm {perm}, {read} read and {write} write queues");
    match flag {
        0 => text,
        flag => format!("{text}, topicSysFlag {flag}"),
    }
}
