//! The clock of the tables and of connections: monotonic time, and wall time for display.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use crate::route::Now;

/// Value of the monotonic clock at the start. It is above 0, because the last heartbeat of a
/// restored broker may lie before the start.
const START_MS: u64 = 24 * 3_600_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: Instant,
}

impl Clock {
    /// Starts the monotonic clock.
    pub(crate) fn start() -> Self {
        Self {
            start: Instant::now(),
        }
    }

    /// Both clocks. A wall clock before 1970 counts as 1970.
    pub(crate) fn now(&self) -> Now {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH);
        let wall_ms = wall.map_or(0, |since| since.as_millis());
        Now {
            mono_ms: self.mono_ms(),
            wall_ms: i64::try_from(wall_ms).unwrap_or(i64::MAX),
        }
    }

    /// How long the server has been running.
    pub(crate) fn up_ms(&self) -> u64 {
        self.mono_ms() - START_MS
    }

    /// The monotonic clock alone, in microseconds.
    pub(crate) fn mono_us(&self) -> u64 {
        START_MS * 1000 + self.start.elapsed().as_micros() as u64
    }

    /// The monotonic clock alone.
    pub(crate) fn mono_ms(&self) -> u64 {
        self.mono_us() / 1000
    }
}
