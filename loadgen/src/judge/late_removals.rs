//! Decides whether measured stalls explain why the server still showed brokers that had left.
//!
//! A server that gets no CPU time handles a close late. After a delay of seconds, namesrv also keeps the
//! broker until it expires, because the broker may have closed only on a timeout.
//!
//! The server gets as much time to catch up as the stall took. For example, if a broker should be gone at 11 s and
//! the server stalls from 10.5 to 10.9 s, the broker may stay until 11.3 s.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::judge::stalls::{Stall, Stalls};
use crate::options::Options;
use crate::units::{Nanos, SECOND};

/// A backlog of this length can start namesrv's grace period for closed connections.
const GRACE_AFTER: Nanos = 2 * SECOND;
/// That grace period covers the closes up to this long after the backlog.
const CLOSE_GRACE: Nanos = 5 * SECOND;
/// Apart from stalls, namesrv keeps a broker at most this long beyond its heartbeat timeout.
const MAX_GRACE: Nanos = 60 * SECOND;

/// For each removal deadline that the server has missed, the last time at which it showed the broker.
#[derive(Debug, Default)]
pub(crate) struct LateRemovals(Mutex<BTreeMap<Nanos, Nanos>>);

impl LateRemovals {
    pub(super) fn note(&self, deadline: Nanos, shown_at: Nanos) {
        let mut all = self.lock();
        let last = all.entry(deadline).or_default();
        *last = shown_at.max(*last);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Nanos, Nanos>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether there are late removals, and `stalls` explain all of them.
    pub(crate) fn are_explained(&self, stalls: &Stalls, options: &Options) -> bool {
        let backlogs = backlogs_of(&stalls.list());
        let longest = options.broker_timeout() + MAX_GRACE + options.expiry_window.0;
        let is_explained = |(&deadline, &shown_at): (&Nanos, &Nanos)| {
            let left_at = deadline.saturating_sub(options.removal_window.0);
            let begun = &backlogs[..backlogs.partition_point(|it| it.from <= deadline)];
            let is_behind = begun.last().is_some_and(|it| shown_at <= it.until);
            let recent = begun.iter().rev();
            let mut recent = recent.take_while(|it| left_at <= it.until + CLOSE_GRACE);
            let stalled = || (stalls.between(deadline, shown_at).total_ms * 1e6) as Nanos;
            (is_behind || recent.any(|it| it.until - it.from >= GRACE_AFTER))
                && (shown_at <= deadline + longest || shown_at <= deadline + longest + stalled())
        };
        let all = self.lock();
        !all.is_empty() && all.iter().all(is_explained)
    }
}

/// The periods in which the server was stalled or catching up. As in [`Stalls::explained`], catching up takes
/// as long as the stall.
fn backlogs_of(stalls: &[Stall]) -> Vec<Stall> {
    let mut backlogs: Vec<Stall> = Vec::new();
    for &Stall { from, until } in stalls {
        let delay = 2 * (until - from);
        match backlogs.last_mut().filter(|last| from <= last.until) {
            Some(last) => last.until += delay,
            None => backlogs.push(Stall {
                from,
                until: from + delay,
            }),
        }
    }
    backlogs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::units::MILLISECOND;

    /// A broker leaves at 10 s, and should be gone at 11 s.
    fn is_explained(stalls_ms: &[(u64, u64)], shown_at_ms: u64) -> bool {
        let (late, stalls) = (LateRemovals::default(), Stalls::default());
        for (from, until) in stalls_ms {
            let [from, until] = [from, until].map(|ms| ms * MILLISECOND);
            stalls.add(Stall { from, until });
        }
        assert!(!late.are_explained(&stalls, &Options::default()));
        late.note(11 * SECOND, shown_at_ms * MILLISECOND);
        late.note(11 * SECOND, 11 * SECOND + 1);
        late.are_explained(&stalls, &Options::default())
    }

    /// The server loses this many of each 10 ms, from 8 to 12 s.
    fn loaded(stalled_ms: u64) -> Vec<(u64, u64)> {
        let starts = (8000..12_000).step_by(10);
        starts.map(|at| (at, at + stalled_ms)).collect()
    }

    #[test]
    fn a_short_stall_explains_a_removal_only_until_the_server_has_caught_up() {
        assert!(!is_explained(&[], 11_001));
        assert!(is_explained(&[(10_500, 10_900)], 11_300));
        assert!(!is_explained(&[(10_500, 10_900)], 11_301));
        assert!(!is_explained(&[(11_100, 19_000)], 11_500));
    }

    #[test]
    fn a_long_backlog_near_the_close_explains_the_grace_period() {
        assert!(is_explained(&loaded(9), 60_000));
        assert!(!is_explained(&loaded(3), 11_100));
        assert!(is_explained(&[(4000, 5000)], 60_000));
        assert!(!is_explained(&[(2000, 3000)], 11_100));
    }

    #[test]
    fn a_broker_that_never_leaves_is_not_explained() {
        assert!(is_explained(&loaded(9), 197_000));
        assert!(!is_explained(&loaded(9), 199_000));
    }
}
