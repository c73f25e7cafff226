//! Measures how far a slave is behind its master, by the heartbeats of both.
//!
//! The sync-state set cannot tell. A master needs 15 to 20 seconds to drop a slave, cannot drop it without the leader,
//! and by default acknowledges messages alone meanwhile.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::event::BrokerId;
use super::request::Heartbeat;

/// A slave that lags by this much is no candidate. A master that reaches the leader has dropped it by then.
pub(super) const MAX_LAG_MS: u64 = 20_000;

/// The limit for a slave that an operator names. It is just below the interval between two heartbeats.
pub(super) const MAX_DESIGNATED_LAG_MS: u64 = 900;

/// A slave's last heartbeat can be older than its master's, so the history is longer than the greatest lag.
const HISTORY_MS: u64 = MAX_LAG_MS + 5000;

/// This bounds a history at 30 samples, however often its master sends heartbeats.
const MIN_SAMPLE_GAP_MS: u64 = 900;

/// The end of a broker's log. The longer log has the greater position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) epoch: i32,
    pub(super) offset: i64,
}

impl Position {
    /// Whether the other log lacks something of this one. An earlier epoch alone does not count, because the slave of
    /// an idle master may learn an epoch only with its first message. A log with a later epoch was cut on purpose.
    pub(super) fn is_ahead_of(self, other: Self) -> bool {
        other.epoch <= self.epoch && other.offset < self.offset
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Sample {
    offset: i64,
    first_reported_at: u64,
}

/// The offsets that the last master of a group has lately reported. It is a part of the messages between controllers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct History {
    pub(super) master: BrokerId,
    end: Position,
    heard_at: u64,
    /// The offsets rise.
    samples: VecDeque<Sample>,
}

impl History {
    /// Records a heartbeat of the last master.
    pub(super) fn record(history: &mut Option<Self>, beat: &Heartbeat<'_>, now: u64) {
        let (epoch, offset) = (beat.epoch, beat.max_offset);
        let same = history
            .take()
            .filter(|it| (it.master, it.end.epoch) == (beat.id, epoch));
        let mut samples = same.map_or_default(|it| it.samples);
        while samples.pop_back_if(|last| last.offset > offset).is_some() {}
        while (samples.get(1)).is_some_and(|next| next.first_reported_at + HISTORY_MS <= now) {
            samples.pop_front();
        }
        let is_new = |last: &Sample| {
            last.offset < offset && last.first_reported_at + MIN_SAMPLE_GAP_MS <= now
        };
        if samples.back().is_none_or(is_new) {
            samples.push_back(Sample {
                offset,
                first_reported_at: now,
            });
        }
        *history = Some(Self {
            master: beat.id,
            end: Position { epoch, offset },
            heard_at: now,
            samples,
        });
    }

    /// The part that a log of this length lacks, if there is any.
    #[cfg(feature = "controller")]
    pub(super) fn above(&self, offset: i64) -> Option<Self> {
        let lacked = self.samples.iter().filter(|it| it.offset > offset);
        (self.end.offset > offset).then(|| Self {
            samples: lacked.copied().collect(),
            ..*self
        })
    }

    /// Whether a log lacks something that the master has reported.
    pub(super) fn is_ahead_of(&self, slave: Position) -> bool {
        self.end.is_ahead_of(slave)
    }

    /// A lower bound for the lag of a slave whose log ended at `slave` at the time `at`. The time after the master's
    /// last heartbeat does not count, because nobody can copy from a dead master.
    fn lag_ms(&self, slave: Position, at: u64) -> u64 {
        let lacked = self.samples.iter().find(|it| it.offset > slave.offset);
        let lacked = lacked.filter(|_| self.is_ahead_of(slave));
        lacked.map_or(0, |it| {
            at.min(self.heard_at).saturating_sub(it.first_reported_at)
        })
    }
}

/// A history with the difference between the clock of its node and that of this one.
#[derive(Clone, Copy)]
pub(super) struct Witness<'a> {
    pub(super) history: &'a History,
    /// A lower bound, so that the delay of a reply adds to no lag.
    pub(super) clock_lead_ms: i64,
}

impl Witness<'_> {
    /// `at` is on this node's clock.
    pub(super) fn lag_ms(self, slave: Position, at: u64) -> u64 {
        let at = at.saturating_add_signed(self.clock_lead_ms);
        self.history.lag_ms(slave, at)
    }
}
