//! Decides which long responses are refused, from how long they wait. As in CoDel, a burst may wait for
//! long, but a standing queue is kept short.

use std::cell::Cell;

use crate::server::serve::tuning::{SHEDDING_PATIENCE_MS, SHEDDING_QUEUE, TURN_PATIENCE_MS};
use crate::server::shared::overload::Resource;

/// The recent history of one queue.
#[derive(Default)]
pub(crate) struct Patience {
    refused_ms: Cell<Option<u64>>,
    /// The last resource other than the CPU for which the queue has waited, and when.
    blocked: Cell<Option<(Resource, u64)>>,
    /// The index of the period with the last turn. A period lasts [`SHEDDING_PATIENCE_MS`].
    period: Cell<u64>,
    /// The number of turns in that period, and in the one before.
    turns: Cell<[usize; 2]>,
}

impl Patience {
    pub(crate) fn is_shedding(&self, now_ms: u64) -> bool {
        self.refused_ms
            .get()
            .is_some_and(|refused_ms| now_ms < refused_ms + TURN_PATIENCE_MS)
    }

    /// Whether a response that was queued at `since_ms` has waited too long.
    pub(crate) fn is_late(&self, since_ms: u64, now_ms: u64) -> bool {
        let is_shedding = self.is_shedding(now_ms);
        now_ms
            >= since_ms
                + if is_shedding {
                    SHEDDING_PATIENCE_MS
                } else {
                    TURN_PATIENCE_MS
                }
    }

    /// Whether a response behind so many others will be late, at the recent rate of turns.
    pub(crate) fn will_be_late(&self, queued: usize, now_ms: u64) -> bool {
        let [current, previous] = self.recent_turns(now_ms);
        self.is_shedding(now_ms) && queued >= SHEDDING_QUEUE + current.max(previous)
    }

    /// Records a refusal, and returns the resource whose shortage caused it.
    pub(crate) fn note_refusal(&self, now_ms: u64) -> Resource {
        self.refused_ms.set(Some(now_ms));
        match self.blocked.get() {
            Some((resource, at_ms)) if now_ms < at_ms + TURN_PATIENCE_MS => resource,
            _ => Resource::Cpu,
        }
    }

    pub(crate) fn note_blocked(&self, resource: Resource, now_ms: u64) {
        self.blocked.set(Some((resource, now_ms)));
    }

    pub(crate) fn note_turn(&self, now_ms: u64) {
        let [current, previous] = self.recent_turns(now_ms);
        self.turns.set([current + 1, previous]);
        self.period.set(now_ms / SHEDDING_PATIENCE_MS);
    }

    fn recent_turns(&self, now_ms: u64) -> [usize; 2] {
        match (now_ms / SHEDDING_PATIENCE_MS).saturating_sub(self.period.get()) {
            0 => self.turns.get(),
            1 => [0, self.turns.get()[0]],
            _ => [0, 0],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_may_wait_but_a_standing_queue_may_not() {
        let patience = Patience::default();
        assert!(!patience.is_late(0, 999) && patience.is_late(0, 1000));
        assert_eq!(patience.note_refusal(1000), Resource::Cpu);
        patience.note_blocked(Resource::Network, 1550);
        assert!(!patience.is_late(1500, 1599) && patience.is_late(1500, 1600));
        assert_eq!(patience.note_refusal(1600), Resource::Network);
        assert!(!patience.is_late(2000, 2600) && patience.is_late(2000, 3000));
        assert_eq!(patience.note_refusal(3000), Resource::Cpu);
    }

    #[test]
    fn a_standing_queue_takes_only_as_many_as_have_had_turns() {
        let patience = Patience::default();
        assert!(!patience.will_be_late(5000, 1000));
        patience.note_refusal(1000);
        (1000..1030).for_each(|ms| patience.note_turn(ms));
        let room = |ms| (0..).position(|queued| patience.will_be_late(queued, ms));
        assert_eq!(room(1150), Some(SHEDDING_QUEUE + 30));
        assert_eq!(room(1250), Some(SHEDDING_QUEUE));
    }
}
