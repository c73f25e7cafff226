//! Records loadgen's own lag: how late it reads responses and sends requests. `drive/lag.rs` measures it.
//!
//! Lag can make a correct server close connections or remove brokers. If such a fault occurs during
//! or soon after the lag, it makes the run inconclusive instead of failing the server. That covers connections
//! that close up to a second after the lag, and brokers that are missing until their next registration.
//!
//! A lag of a second is subtracted from all requests of that time. A request is excluded if its response is read too
//! late, if its encoding takes over a second, or if it is a read that is refused during such a lag.
//!
//! If a saturated loadgen makes a mass start late, slow or refused broker lists are inconclusive too, because a
//! server holds lists back while earlier ones are unread.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use serde::Serialize;

use crate::advice::{BEFORE_COMMAND, command_with};
use crate::judge::Fault;
use crate::judge::stalls::{Stall, Stalls};
use crate::options::Options;
use crate::units::{MILLISECOND, Nanos, SECOND, latency_text};

/// Lag threshold at which loadgen counts as "behind". With this much lag, even a correct server may shed
/// load, close loadgen's connections and expire brokers.
pub(super) const BEHIND: Nanos = SECOND;
/// If loadgen reads responses this late, a correct server may close the connection. namesrv disconnects slow
/// readers after 3 s. This value leaves a safety margin of 1 s.
const SLOW_CONSUMER_AFTER: Nanos = 2 * SECOND;
/// Bucket width for fault timestamps. Bucketing bounds memory usage.
const FAULT_STEP: Nanos = 100 * MILLISECOND;

/// Whether this kind of fault can result from loadgen's own lag, even if the server is correct.
pub(crate) const fn can_follow_lag(fault: Fault) -> bool {
    matches!(fault, Fault::Lost | Fault::Closed | Fault::CutFrame)
}

/// Tracks how late loadgen itself reads responses and sends requests during a run. All load threads share it.
#[derive(Debug, Default)]
pub(crate) struct LagTracker {
    /// When the setup of the run ended. Earlier lag is ignored.
    begun_at: OnceLock<Nanos>,
    longest: AtomicU64,
    /// The periods in which loadgen lagged by at least [`BEHIND`].
    backlogs: Stalls,
    /// Number of faults by kind of fault and time bucket. Includes only kinds that loadgen's lag can cause.
    fault_times: Mutex<BTreeMap<(Fault, Nanos), u64>>,
    /// Whether any broker was disconnected unexpectedly.
    has_lost_connection: AtomicBool,
}

impl LagTracker {
    pub(crate) fn begin(&self, now: Nanos) {
        self.begun_at.get_or_init(|| now);
    }

    /// Records an interval in which loadgen was late to read a response or to send a request.
    pub(crate) fn note(&self, from: Nanos, until: Nanos) {
        let Some(from) = self.begun_at.get().map(|begun_at| from.max(*begun_at)) else {
            return;
        };
        let lag = until.saturating_sub(from);
        if lag > self.longest.load(Relaxed) {
            self.longest.fetch_max(lag, Relaxed);
        }
        if lag >= BEHIND {
            self.backlogs.add(Stall { from, until });
        }
    }

    pub(crate) fn has_been_behind(&self) -> bool {
        self.longest.load(Relaxed) >= BEHIND
    }

    /// Returns how long loadgen was lagging between `from` and `until`. Ignores lags shorter than [`BEHIND`].
    pub(crate) fn time_behind(&self, from: Nanos, until: Nanos) -> Nanos {
        match self.has_been_behind() {
            true => (self.backlogs.between(from, until).total_ms * 1e6) as Nanos,
            false => 0,
        }
    }

    pub(crate) fn note_fault(&self, fault: Fault, at: Nanos) {
        if can_follow_lag(fault) {
            *self
                .fault_times()
                .entry((fault, at.next_multiple_of(FAULT_STEP)))
                .or_default() += 1;
        }
    }

    fn fault_times(&self) -> MutexGuard<'_, BTreeMap<(Fault, Nanos), u64>> {
        self.fault_times
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn note_lost_connection(&self) {
        self.has_lost_connection.store(true, Relaxed);
    }

    /// Whether loadgen's own lag may have caused `fault` at the time `at`, by making the server
    /// close a connection or remove a broker.
    pub(crate) fn may_have_caused(&self, fault: Fault, at: Nanos, options: &Options) -> bool {
        let periods = [options.heartbeat.0, options.register.0].into_iter();
        let period = periods.filter(|period| *period > 0).min().unwrap_or(0);
        // Compute the shortest lag that can make the server expire a broker. For example, take a 10 s timeout
        // and a heartbeat every 2 s. The broker expires if a heartbeat is 8 s late. A lag of 4 s is enough
        // for that: loadgen reads the previous response 4 s late, and sends the heartbeat another 4 s late.
        let expires_after = options.broker_timeout().saturating_sub(period) / 2;
        let min_length = match fault == Fault::Lost && !self.has_lost_connection.load(Relaxed) {
            true => expires_after,
            false => expires_after.min(SLOW_CONSUMER_AFTER),
        };
        // A fault can appear after the lag has ended, so allow a grace period. An expired broker stays
        // missing until its next registration. For that fault, add one registration interval.
        let aftermath = BEHIND
            + if fault == Fault::Lost {
                options.register.0
            } else {
                0
            };
        self.backlogs.list().iter().any(|Stall { from, until }| {
            until - from >= min_length && (from + min_length..=until + aftermath).contains(&at)
        })
    }

    /// Removes and returns the faults that loadgen's lag may have caused.
    ///
    /// Call this only at the end of the run. The result depends on whether a broker was disconnected,
    /// and loadgen may notice a disconnect long after the fault.
    pub(crate) fn dismiss(
        &self,
        faults: &mut BTreeMap<Fault, u64>,
        options: &Options,
    ) -> BTreeMap<Fault, u64> {
        let mut dismissed = BTreeMap::new();
        for ((fault, at), count) in self.fault_times().iter() {
            if self.may_have_caused(*fault, *at, options) {
                *dismissed.entry(*fault).or_default() += count;
                faults.entry(*fault).and_modify(|all| *all -= count);
            }
        }
        faults.retain(|_, count| *count > 0);
        dismissed
    }

    pub(crate) fn longest_us(&self) -> u64 {
        self.longest.load(Relaxed) / 1000
    }
}

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct LagReport {
    pub(crate) longest_us: u64,
    /// Share of the responses without a usable receive timestamp. Results up to 0.7.0 lack this field.
    pub(crate) unstamped_share: f64,
    /// Number of requests that were refused or timed out, possibly because loadgen itself was lagging.
    pub(crate) excused_failures: u64,
    /// Faults that are not blamed on the server, because loadgen's own lag or stalls may have caused them.
    pub(crate) dismissed: BTreeMap<Fault, u64>,
    /// Total length of the seconds in which the load threads had no CPU time to spare.
    #[serde(skip)]
    pub(crate) saturated: Nanos,
    /// Estimate of how many brokers this machine can simulate. Measured only if loadgen lagged by
    /// at least [`BEHIND`].
    #[serde(skip)]
    pub(crate) drivable_brokers: Option<u32>,
}

impl LagReport {
    pub(crate) fn text(&self) -> String {
        let longest = latency_text(self.longest_us as f64);
        let mut text = format!("loadgen read or sent up to {longest} late");
        if self.unstamped_share > 0.0 {
            let percent = self.unstamped_share * 100.0;
            text += &format!(
                "; {percent:.1} % of the responses had no usable receive timestamp, so their latencies include lag"
            );
        }
        text
    }

    /// Returns advice for the user: a command that simulates a smaller cluster, so that loadgen can keep up.
    ///
    /// The suggested cluster has at most half as many brokers. That cuts broker list traffic to a quarter,
    /// because both the number of lists and their size are halved.
    pub(crate) fn smaller_cluster(&self, options: &Options) -> String {
        let brokers = (options.brokers / 2).min(self.drivable_brokers.unwrap_or(u32::MAX));
        let mut changes = vec![("--brokers", brokers.max(1).to_string())];
        match options.rate {
            Some(rate) if rate > f64::from(options.brokers) => {
                changes.push(("--rate", format!("{:.0}", rate / 2.0)));
            }
            None if options.clients > options.brokers => {
                changes.push(("--clients", (options.clients / 2).to_string()));
            }
            _ => {}
        }
        format!(
            "simulate a smaller cluster{BEFORE_COMMAND}{}",
            command_with(&changes)
        )
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;
    use crate::judge::Fault::{Closed, Ghost, Lost, Wrong};

    /// Returns the faults in `found` that are blamed on the server. The faults occur at second `at_s`.
    /// loadgen's lag starts at second 10 and lasts `lag_s` seconds.
    fn remaining(lag_s: u64, found: &[Fault], at_s: u64) -> Vec<Fault> {
        let tool = LagTracker::default();
        tool.begin(0);
        tool.note(10 * SECOND, (10 + lag_s) * SECOND);
        if found.contains(&Closed) {
            tool.note_lost_connection();
        }
        found
            .iter()
            .for_each(|fault| tool.note_fault(*fault, at_s * SECOND));
        let mut faults = found.iter().map(|fault| (*fault, 1)).collect();
        let dismissed = tool.dismiss(&mut faults, &Options::default());
        assert_eq!(dismissed.len() + faults.len(), found.len());
        faults.into_keys().collect()
    }

    #[test]
    fn lag_dismisses_only_faults_of_its_own_time_and_never_wrong_content() {
        let all = [Lost, Ghost, Wrong, Closed];
        assert_eq!(remaining(1, &all, 11), all);
        assert_eq!(remaining(3, &all, 11), all);
        assert_eq!(remaining(3, &all, 13), [Ghost, Wrong]);
        assert_eq!(remaining(3, &all, 15), [Ghost, Wrong, Closed]);
        assert_eq!(remaining(3, &all, 45), all);
    }

    #[test]
    fn a_wait_that_began_in_the_setup_counts_only_from_its_end() {
        let tool = LagTracker::default();
        tool.begin(5 * BEHIND);
        tool.note(3 * BEHIND, 5 * BEHIND + BEHIND / 2);
        assert!(!tool.has_been_behind());
        tool.note(3 * BEHIND, 6 * BEHIND);
        assert!(tool.has_been_behind());
    }

    #[test]
    fn a_broker_that_was_neither_disconnected_nor_silent_must_not_be_missing() {
        assert_eq!(remaining(44, &[Lost], 56), [Lost]);
        assert_eq!(remaining(45, &[Lost], 56), []);
    }

    #[test]
    fn the_advice_reduces_whatever_is_large() {
        for (words, drivable_brokers, expected) in [
            ("--brokers=12000", None, "--brokers 6000"),
            ("--brokers=18000", Some(7000), "--brokers 7000"),
            ("--brokers=200", Some(7000), "--brokers 100 --clients 500"),
            ("--brokers=2 --rate=9000", None, "--brokers 1 --rate 4500"),
        ] {
            let report = LagReport {
                drivable_brokers,
                ..LagReport::default()
            };
            let text = report.smaller_cluster(&Options::parse(words.split(' ')).unwrap());
            assert!(text.ends_with(expected), "{text}");
        }
    }
}
