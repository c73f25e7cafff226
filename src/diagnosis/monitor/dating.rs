//! Finds the moment at which a topic's last group stopped taking its messages. A silent master, or one that lacks the
//! topic, is found only later. So each topic remembers enough to date its outage back.

use std::mem::replace;

/// A change has the time of its page, which can be this much too late.
const ROUND_MS: i64 = 1000;

/// Some of the groups that have queues of a topic.
#[derive(Clone, Copy, Default)]
pub(super) struct Groups {
    pub(super) count: u16,
    /// A Bloom filter. It shows that one group has taken the place of another, as when an `orderTopicConf` changes.
    filter: u16,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Dates {
    /// The groups that take the topic's messages.
    serving: Groups,
    /// The filter of the groups that have last joined other serving ones, and when.
    added: u16,
    added_at: i64,
    /// When a group last stopped taking messages. An outage that is found later began no earlier.
    pub(super) served_until: i64,
}

/// The groups that producers choose, but that take no messages.
#[derive(Clone, Copy, Default)]
pub(super) struct Stopped {
    /// Those that the monitor has only just found out about.
    pub(super) newly: Groups,
    /// When the last of all stopped.
    pub(super) since: i64,
}

fn bit_of(group: u32) -> u16 {
    1 << (group % u16::BITS)
}

impl Groups {
    pub(super) fn add(&mut self, group: u32) {
        self.count = self.count.saturating_add(1);
        self.filter |= bit_of(group);
    }
}

impl Dates {
    /// Whether a group had stopped before it was counted as serving, as a frozen master that is undrained.
    pub(super) fn has_never_served(&self, group: u32, stopped_at: i64) -> bool {
        self.added & bit_of(group) != 0 && stopped_at < self.added_at
    }

    /// Follows a change of the topic at `time`. Returns when its outage has begun, if it has one.
    pub(super) fn follow(&mut self, serving: Groups, stopped: Stopped, time: i64) -> i64 {
        let before = replace(&mut self.serving, serving);
        if before.count > 0
            && let added @ 1.. = serving.filter & !before.filter
        {
            (self.added, self.added_at) = (added, time - ROUND_MS);
        }
        let has_just_stopped = before.count > serving.count.saturating_add(stopped.newly.count)
            || before.filter & !(serving.filter | stopped.newly.filter) != 0;
        // Only a group that is newly known to have stopped can date an outage back.
        let is_backdated = stopped.newly.count > 0 && !has_just_stopped;
        let until = if is_backdated { stopped.since } else { time }.max(self.served_until);
        if serving.count < before.count || has_just_stopped {
            self.served_until = until;
        }
        until
    }
}
