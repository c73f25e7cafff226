//! The tool's own lag in a run, and the findings that it may have caused. `drive/lag.rs` measures it.
//!
//! Lag never makes a server look good. It only turns a verdict against the server into none.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use serde::Serialize;

use crate::judge::Fault;
use crate::judge::stalls::{Stall, Stalls};
use crate::options::Options;
use crate::units::{Nanos, SECOND, latency_text, meaning};

/// With this much lag, the tool is behind. A server may then react to it: it holds back or refuses other
/// lists, closes connections that are not read, and removes brokers that seem silent.
const BEHIND: Nanos = SECOND;

/// Shared by all cores.
#[derive(Debug, Default)]
pub(crate) struct ToolLag {
    /// The end of the setup. Lag before it does not count.
    begun_at: OnceLock<Nanos>,
    longest: AtomicU64,
    /// The periods in which the tool was behind.
    backlogs: Stalls,
    excused_failures: AtomicU64,
    /// Whether a broker has lost its connection, other than by the plan.
    has_lost_connection: AtomicBool,
}

impl ToolLag {
    pub(crate) fn begin(&self, now: Nanos) {
        self.begun_at.get_or_init(|| now);
    }

    /// Notes that received bytes stayed unread, or a due request unsent, during this time.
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

    /// For how much of this time the tool was behind.
    pub(crate) fn time_behind(&self, from: Nanos, until: Nanos) -> Nanos {
        match self.has_been_behind() {
            true => (self.backlogs.between(from, until).total_ms * 1e6) as Nanos,
            false => 0,
        }
    }

    pub(crate) fn excuse_failure(&self) {
        self.excused_failures.fetch_add(1, Relaxed);
    }

    pub(crate) fn note_lost_connection(&self) {
        self.has_lost_connection.store(true, Relaxed);
    }

    /// A server removes a broker only after a close or a silence. This is known only at the end of the run,
    /// because the tool may read a close long after its clients have missed the broker.
    fn may_have_removed_broker(&self, options: &Options) -> bool {
        let periods = [options.heartbeat.0, options.register.0].into_iter();
        let period = periods.filter(|period| *period > 0).min().unwrap_or(0);
        // A heartbeat can first wait for an unread response, and then be sent late.
        let silence = period + 2 * self.longest.load(Relaxed);
        self.has_lost_connection.load(Relaxed) || silence >= options.broker_timeout()
    }

    /// A removed broker stays missing until it registers again, so this remains true after the tool has
    /// caught up.
    pub(crate) fn may_have_caused(&self, fault: Fault) -> bool {
        matches!(fault, Fault::Lost | Fault::Closed | Fault::CutFrame) && self.has_been_behind()
    }

    /// Moves the faults that the tool may have caused into the report. `proven` was seen before the
    /// tool fell behind, and stays.
    pub(crate) fn review(
        &self,
        faults: &mut BTreeMap<Fault, u64>,
        proven: Option<Fault>,
        options: &Options,
    ) -> LagReport {
        let is_doubtful = |fault: &Fault, _: &mut u64| {
            self.may_have_caused(*fault)
                && proven != Some(*fault)
                && (*fault != Fault::Lost || self.may_have_removed_broker(options))
        };
        let mut dismissed: BTreeMap<_, _> = faults.extract_if(.., is_doubtful).collect();
        if dismissed.contains_key(&Fault::Closed) {
            dismissed.extend(faults.remove_entry(&Fault::Unanswered));
        }
        LagReport {
            longest_us: self.longest.load(Relaxed) / 1000,
            excused_failures: self.excused_failures.load(Relaxed),
            dismissed,
            drivable_brokers: None,
        }
    }
}

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct LagReport {
    pub(crate) longest_us: u64,
    /// Refusals and timeouts that the lag may explain.
    pub(crate) excused_failures: u64,
    /// Faults that the lag may explain.
    pub(crate) dismissed: BTreeMap<Fault, u64>,
    /// Measured only if the tool has been behind.
    #[serde(skip)]
    pub(crate) drivable_brokers: Option<u32>,
}

impl LagReport {
    pub(crate) const fn has_been_behind(&self) -> bool {
        self.longest_us * 1000 >= BEHIND
    }

    /// The reason for having no verdict, if a fault was dismissed.
    pub(crate) fn doubt(&self) -> Option<String> {
        let faults = self.dismissed.iter();
        let faults = faults.map(|(fault, count)| format!("{count} times {}", meaning(fault)));
        let faults = faults.collect::<Vec<_>>().join(", ");
        (!faults.is_empty()).then(|| format!("{}, which may explain this: {faults}", self.text()))
    }

    pub(crate) fn text(&self) -> String {
        let longest = latency_text(self.longest_us as f64);
        format!("the tool read or sent up to {longest} late")
    }

    /// Names a size that this machine can drive. Half of the brokers need a quarter of the bytes of lists.
    pub(crate) fn smaller_cluster(&self, options: &Options) -> String {
        let brokers = (options.brokers / 2).min(self.drivable_brokers.unwrap_or(u32::MAX));
        let mut text = format!(
            "simulate a smaller cluster: loadgen --brokers {}",
            brokers.max(1)
        );
        match options.rate {
            Some(rate) if rate > f64::from(options.brokers) => {
                text += &format!(" --rate {:.0}", rate / 2.0);
            }
            None if options.clients > options.brokers => {
                text += &format!(" --clients {}", options.clients / 2);
            }
            _ => {}
        }
        text
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;
    use crate::judge::Fault::{Closed, Ghost, Lost, Unanswered, Wrong};

    fn remaining(lag: Nanos, found: &[Fault], proven: Option<Fault>) -> Vec<Fault> {
        let tool = ToolLag::default();
        tool.note(0, 10 * BEHIND);
        tool.begin(0);
        tool.note(0, lag);
        if found.contains(&Closed) {
            tool.note_lost_connection();
        }
        let mut faults = found.iter().map(|fault| (*fault, 1)).collect();
        let report = tool.review(&mut faults, proven, &Options::default());
        assert_eq!(report.doubt().is_some(), faults.len() < found.len());
        faults.into_keys().collect()
    }

    #[test]
    fn only_a_tool_that_was_behind_dismisses_a_fault_and_never_a_wrong_response() {
        let all = [Lost, Ghost, Wrong, Closed, Unanswered];
        assert_eq!(remaining(BEHIND - 1, &all, None), all);
        assert_eq!(remaining(BEHIND, &all, None), [Ghost, Wrong]);
        assert_eq!(remaining(BEHIND, &all, Some(Lost)), [Lost, Ghost, Wrong]);
        assert_eq!(remaining(BEHIND, &[Unanswered], None), [Unanswered]);
    }

    #[test]
    fn a_wait_that_began_in_the_setup_counts_only_from_its_end() {
        let tool = ToolLag::default();
        tool.begin(5 * BEHIND);
        tool.note(3 * BEHIND, 5 * BEHIND + BEHIND / 2);
        assert!(!tool.has_been_behind());
        tool.note(3 * BEHIND, 6 * BEHIND);
        assert!(tool.has_been_behind());
    }

    #[test]
    fn a_broker_that_was_neither_disconnected_nor_silent_must_not_be_missing() {
        assert_eq!(remaining(44 * SECOND, &[Lost], None), [Lost]);
        assert_eq!(remaining(45 * SECOND, &[Lost], None), []);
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
