//! Finds out whether any client is in zone mode. Only such a client is limited to the brokers of its zone.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use serde::Deserialize;

use super::{ClientStats, RETENTION_MS};

/// What a server has seen of route reads in zone mode. The default proves nothing.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ZoneReads {
    /// Whether there was one within [`RETENTION_MS`].
    pub(crate) is_recent: bool,
    /// How long the server has served without one.
    pub(crate) absent_ms: u64,
}

impl ZoneReads {
    pub(super) fn of(cores: &[Arc<ClientStats>], serving_since_ms: u64, now_ms: u64) -> Self {
        let times = cores.iter().map(|it| it.last_zone_read_ms.load(Relaxed));
        let last_ms = times.max().unwrap_or(0);
        Self {
            is_recent: last_ms > 0 && now_ms <= last_ms + RETENTION_MS,
            absent_ms: now_ms.saturating_sub(last_ms.max(serving_since_ms)),
        }
    }

    pub(super) fn json(self) -> String {
        format!(
            r#"{{"isRecent":{},"absentMs":{}}}"#,
            self.is_recent, self.absent_ms
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::client_stats::Counter;

    #[test]
    fn read_on_any_core_is_recent_for_ten_minutes() {
        let counters = [Counter::default(), Counter::default()];
        let cores = counters.each_ref().map(|it| Arc::clone(it.stats()));
        let at = |now_ms| {
            let reads = ZoneReads::of(&cores, 1000, now_ms);
            (reads.is_recent, reads.absent_ms)
        };
        assert_eq!(at(61_000), (false, 60_000));
        counters[1].add_zone_read(70_000);
        assert_eq!(at(670_000), (true, 600_000));
        assert_eq!(at(670_001), (false, 600_001));
    }
}
