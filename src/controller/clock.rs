//! The time for which this node has been listening, and the moments before which it may have missed
//! heartbeats.

/// The rules need an input at least this often, or they take the gap for a pause of their own.
pub const TICK_MS: u64 = 100;

/// Of a longer gap between two inputs, only this much counts as a broker's silence.
const COUNTED_GAP_MS: u64 = 5 * TICK_MS;

/// Brokers close a connection on which they have waited 3 seconds for a response. So after a gap or
/// a response of this length, a closed connection does not prove that its broker is dead. One
/// request can wait through both, so this is less than half of the 3 seconds.
pub const PAUSE_MS: u64 = 1400;

#[derive(Clone, Debug)]
pub(super) struct Clock {
    last_input_ms: u64,
    /// Stands still while the node does not run. All times in the rules are on this clock.
    pub(super) now: u64,
    pub(super) leader_since: Option<u64>,
    pub(super) paused_at: Option<u64>,
}

impl Clock {
    pub(super) fn new(now_ms: u64) -> Self {
        Self {
            last_input_ms: now_ms,
            now: 0,
            leader_since: None,
            paused_at: None,
        }
    }

    pub(super) fn advance(&mut self, now_ms: u64) {
        let gap_ms = now_ms.saturating_sub(self.last_input_ms);
        self.last_input_ms += gap_ms;
        self.now += gap_ms.min(COUNTED_GAP_MS);
        if gap_ms >= PAUSE_MS {
            self.paused_at = Some(self.now);
        }
    }

    pub(super) fn is_within(&self, span_ms: u64, since: Option<u64>) -> bool {
        since.is_some_and(|since| self.now - since <= span_ms)
    }
}
