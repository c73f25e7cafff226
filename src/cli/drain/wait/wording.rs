//! The sentences of `drain --wait`. A [`Verdict`] may stand for one broker name or for many.

use std::cmp::Reverse;

use super::decision::{Counts, Deferred, Rules, SCHEDULE_GROUP, State, Verdict};
use super::seconds;
use crate::cli::drain::broker::{Backlog, sum};
use crate::cli::drain::{MAX_LISTED_NAMES, abbreviate, dropped, subject};
use crate::diagnosis::phrases::count;

const UNREAD: &str = "no consumer group has read these topics";
const UNCOUNTED_TIMERS: &str = "timed messages are in RocksDB (timerRocksDBEnable), where this command cannot \
    count their deliveries";
const LATE_MESSAGES: &str = "messages still arrive after a client poll. They may be delayed ones, or come from \
    a producer that has old routes, or that ignores drains, as Go's gRPC client does behind a proxy in local mode";

pub(super) struct Wording<'a> {
    pub(super) brokers: &'a [String],
    pub(super) rules: &'a Rules<'a>,
    pub(super) verdict: &'a Verdict,
}

impl Wording<'_> {
    /// Says why the wait goes on.
    pub(super) fn reason(&self) -> String {
        // Even a healthy group lags behind new messages, so this replaces the advice to ignore it.
        self.growing().unwrap_or_else(|| match self.verdict.state {
            State::Backlog => {
                "consumers have messages left (--ignore-group skips an abandoned group)".to_owned()
            }
            State::Deferred => self.awaited_deferred().unwrap_or_default(),
            State::OldRoutes => "clients behind proxies may still have the old routes".to_owned(),
            State::NotQuiet | State::Empty | State::Blocked => {
                "the broker has not been without new messages for a client poll".to_owned()
            }
        })
    }

    pub(super) fn progress(&self) -> Vec<String> {
        let verdict = self.verdict;
        let mut lines = Vec::from_iter(
            verdict
                .has_grown
                .then(|| "new messages have arrived".to_owned()),
        );
        let ignored = self.rules.ignored_groups.iter();
        let mut ignored = ignored.filter(|group| *group != SCHEDULE_GROUP).peekable();
        lines.extend(backlog_lines(&verdict.awaited, |_| true));
        if verdict.awaited.is_empty() {
            let other = ignored.peek().map_or("", |_| "other ");
            lines.push(format!("no {other}consumer group has messages left"));
        }
        lines.extend(self.awaited_deferred());
        let unknown = ignored.filter(|group| !verdict.groups.contains(*group));
        lines.extend(
            unknown.map(|group| format!("warning: the ignored group {group} has no offset here")),
        );
        lines.extend(
            self.obstacle()
                .map(|obstacle| format!("warning: {obstacle}")),
        );
        if verdict.deferred.has_uncounted_timers && self.rules.keeps_store() {
            lines.push(format!(
                "warning: {UNCOUNTED_TIMERS}. Each delivery looks like a send, so this wait ends only if they \
                 pause for a client poll"
            ));
        }
        lines.extend(self.growing());
        lines.extend(verdict.has_late_messages.then(|| LATE_MESSAGES.to_owned()));
        lines
    }

    /// Names the protected topics without a reader, and the timers that cannot be counted.
    pub(super) fn obstacle(&self) -> Option<String> {
        let unread = protected(&self.verdict.unread, self.rules).map(|topics| {
            format!("{UNREAD}: {topics}. Consume them, or give them up with --accept TOPIC,...")
        });
        let has_timers = self.verdict.deferred.has_uncounted_timers && !self.rules.keeps_store();
        let timers = has_timers.then(|| format!("{UNCOUNTED_TIMERS}."));
        let parts = Vec::from_iter(timers.into_iter().chain(unread));
        (!parts.is_empty()).then(|| {
            format!(
                "{} If the broker will return with its store, add --ignore-group {SCHEDULE_GROUP}",
                parts.join(" Also, ")
            )
        })
    }

    /// The report after a successful wait.
    pub(super) fn result(&self) -> Vec<String> {
        let verdict = self.verdict;
        let groups = verdict.groups.iter();
        let groups =
            groups.filter(|it| self.rules.awaits(it) && !verdict.skipped.contains_key(*it));
        let groups = Vec::from_iter(groups);
        let mut lines = vec![format!(
            "{} has stored no {}message for {}, and {}",
            subject(self.brokers),
            if self.rules.keeps_store() { "new " } else { "" },
            seconds(self.rules.poll),
            match groups.len() {
                0 => "no consumer group is awaited".to_owned(),
                all => format!(
                    "{} caught up: {}",
                    count(all, "consumer group has", "consumer groups have"),
                    abbreviate(groups)
                ),
            }
        )];
        for (is_broadcast, cause) in [
            (false, "it broadcasts or no longer subscribes"),
            (true, "it is deleted or no longer reads this by broadcast"),
        ] {
            let skipped = backlog_lines(&verdict.skipped, |group| {
                dropped::is_broadcast(group) == is_broadcast
            });
            let warn = |line| format!("warning: skipped, because {cause}: {line}");
            lines.extend(skipped.into_iter().map(warn));
        }
        let timers = (verdict.deferred.has_uncounted_timers).then(|| UNCOUNTED_TIMERS.to_owned());
        let deferred = self.deferred().into_iter().chain(timers);
        let deferred = deferred.map(|it| format!("{it}, so keep its store"));
        let ignored = backlog_lines(&verdict.ignored, |_| true)
            .into_iter()
            .chain(deferred);
        lines.extend(ignored.map(|line| format!("warning: ignored: {line}")));
        let unread = with_counts(&verdict.unread);
        lines.extend(unread.map(|topics| format!("warning: {UNREAD}: {topics}")));
        lines
    }

    fn growing(&self) -> Option<String> {
        let topics = &self.verdict.growing;
        (!topics.is_empty()).then(|| format!("these topics still grow: {}", abbreviate(topics)))
    }

    fn awaited_deferred(&self) -> Option<String> {
        let deferred = self.deferred().filter(|_| !self.rules.keeps_store())?;
        Some(format!(
            "{deferred}. For a broker that returns with its store, --ignore-group {SCHEDULE_GROUP} skips them"
        ))
    }

    fn deferred(&self) -> Option<String> {
        let Deferred {
            messages,
            transactions,
            ..
        } = self.verdict.deferred;
        let kinds = [
            (
                messages,
                "retry, delayed or timed message",
                "retries, delayed or timed messages",
            ),
            (
                transactions,
                "transaction that may be open",
                "transactions that may be open",
            ),
        ];
        let held = kinds.into_iter().filter(|(number, ..)| *number > 0);
        let held =
            Vec::from_iter(held.map(|(number, one, many)| count(number as usize, one, many)));
        let holder = match self.brokers {
            [_] => "the broker still holds",
            _ => "the brokers still hold",
        };
        (!held.is_empty()).then(|| format!("{holder} {}", held.join(" and ")))
    }
}

/// Formats one line for each wanted group, largest backlog first, and counts the groups beyond a limit.
fn backlog_lines(backlog: &Backlog, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
    let wanted = backlog.iter().filter(|(group, _)| is_wanted(group));
    let mut groups = Vec::from_iter(
        wanted.map(|(group, topics)| (sum(topics.values().copied()), group, topics)),
    );
    groups.sort_by_key(|(left, ..)| Reverse(*left));
    let line = |(left, group, topics): &(u64, &String, &Counts)| {
        let (left, topics) = (
            count(*left as usize, "message", "messages"),
            with_counts(topics)?,
        );
        Some(format!("group {group} has {left} left: {topics}"))
    };
    let mut lines = Vec::from_iter(groups.iter().take(MAX_LISTED_NAMES).filter_map(line));
    if let more @ 1.. = groups.len().saturating_sub(MAX_LISTED_NAMES) {
        let groups = count(more, "more group has", "more groups have");
        lines.push(format!("{groups} messages left"));
    }
    lines
}

/// Formats the topics as `orders (20), refunds (3)`. Returns `None` if there are none.
fn with_counts(counts: &Counts) -> Option<String> {
    (!counts.is_empty()).then(|| abbreviate(counts.iter().map(with_count)))
}

/// Like [`with_counts`], for the protected topics. It leaves out none, because `--accept` needs them all.
pub(super) fn protected(counts: &Counts, rules: &Rules<'_>) -> Option<String> {
    let protected = counts.iter().filter(|(topic, _)| rules.protects(topic));
    let topics = Vec::from_iter(protected.map(with_count));
    (!topics.is_empty()).then(|| topics.join(", "))
}

fn with_count((topic, count): (&String, &u64)) -> String {
    format!("{topic} ({count})")
}
