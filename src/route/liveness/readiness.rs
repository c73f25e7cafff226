//! Whether the tables are ready for clients: they have every broker that has been registering for a
//! period.

use serde::{Deserialize, Serialize};

use super::REGISTRATION_PERIOD_MS;

/// After a longer time without a server, saved tables are outdated.
pub(in crate::route) const MAX_DOWNTIME_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::route) struct Readiness {
    /// This process has received every registration that was sent after this time.
    pub(in crate::route) listening_since_ms: u64,
    /// Set if the tables came from a ready file or server. No registration before this time was
    /// missed.
    imported_ms: Option<u64>,
}

impl Readiness {
    /// The time up to which no registration was missed; `None` unless the tables are ready.
    pub(in crate::route) fn complete_at_ms(self, now_ms: u64) -> Option<u64> {
        let has_listened = now_ms >= self.listening_since_ms + REGISTRATION_PERIOD_MS;
        has_listened.then_some(now_ms).or(self.imported_ms)
    }

    /// The same for the next process, if this one ended at `end_ms`. Several restarts must fit into
    /// one period together, because a broker could otherwise have missed the server twice in a row.
    pub(in crate::route) fn after_downtime(self, end_ms: u64, downtime_ms: u64) -> Option<u64> {
        let is_short = |complete_ms: &u64| {
            downtime_ms <= MAX_DOWNTIME_MS
                && end_ms + downtime_ms < complete_ms + REGISTRATION_PERIOD_MS
        };
        self.complete_at_ms(end_ms).filter(is_short)
    }

    pub(in crate::route) fn listen_from(&mut self, now_ms: u64) {
        self.listening_since_ms = now_ms;
    }

    pub(in crate::route) fn import(&mut self, complete_at_ms: Option<u64>) {
        self.imported_ms = self.imported_ms.max(complete_at_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_tables_are_ready_after_one_period() {
        let mut readiness = Readiness::default();
        readiness.listen_from(1000);
        assert_eq!(readiness.complete_at_ms(30_999), None);
        assert_eq!(readiness.complete_at_ms(31_000), Some(31_000));
        assert_eq!(readiness.after_downtime(30_999, 0), None);
        assert_eq!(readiness.after_downtime(31_000, 10_000), Some(31_000));
        assert_eq!(readiness.after_downtime(31_000, 10_001), None);
    }

    #[test]
    fn restarts_that_span_a_period_are_not_ready() {
        let mut readiness = Readiness::default();
        readiness.import(Some(100_000));
        readiness.listen_from(102_000);
        assert_eq!(readiness.after_downtime(120_000, 2000), Some(100_000));
        assert_eq!(readiness.after_downtime(129_000, 2000), None);
        assert_eq!(readiness.after_downtime(132_000, 2000), Some(132_000));
    }
}
