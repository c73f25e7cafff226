//! Dates the beginning of a topic's outage. A date is exact, or it is marked as "at least".
//!
//! The monitor finds a silent master, or one that lacks the topic, only later. The outage then began when the last of
//! these masters stopped. But if the topic's brokers have changed since, another one may have served until that change.
//! Example: master A freezes at 0 s, and the topic's other master is drained at 20 s. At 75 s, A turns out to be silent.
//! The monitor remembers only the time of the change, so it says 20 s and marks that date.

use crate::diagnosis::incident::{Cause, Incident};

#[derive(Clone, Copy)]
pub(super) struct Beginning {
    time: i64,
    may_be_older: bool,
}

impl Beginning {
    pub(super) fn at(time: i64) -> Self {
        Self::after(time, time)
    }

    /// The masters have stopped at `stopped`, and the topic's brokers have last changed at `changed`.
    pub(super) fn after(stopped: i64, changed: i64) -> Self {
        Self {
            time: stopped.max(changed),
            may_be_older: changed > stopped,
        }
    }

    pub(super) fn of(self, code: &'static str, cause: Cause) -> Incident {
        Incident {
            may_be_older: self.may_be_older,
            ..Incident::outage(code, cause, self.time)
        }
    }
}
