//! The clock of the tables and of connections: monotonic time, and wall time for display. The
//! monotonic time includes suspends of the machine, so that they are noticed as stalls.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::route::Now;
use crate::rt;

/// Value of the monotonic clock at the start. It is above 0, because the last heartbeat of a
/// restored broker may lie before the start.
const START_MS: u64 = 24 * 3_600_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start_us: u64,
}

impl Clock {
    /// Starts the monotonic clock.
    pub(crate) fn start() -> Self {
        Self {
            start_us: rt::boot_time_us(),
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
        START_MS * 1000 + rt::boot_time_us() - self.start_us
    }

    /// The monotonic clock alone.
    pub(crate) fn mono_ms(&self) -> u64 {
        self.mono_us() / 1000
    }
}
