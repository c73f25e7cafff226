//! Counts slow and failed requests by kind of request and by phase of the run. The pass/fail
//! thresholds are evaluated on these counts.

use std::collections::BTreeMap;

use crate::plan::request::Op;
use crate::units::{Nanos, SECOND};

/// Time that a server gets to recover from an overload. After that, no request may fail.
pub(crate) const RECOVERY_TIME: Nanos = 10 * SECOND;

/// Phase of a run, relative to the scenario's disturbance (such as a loss of brokers). A request's
/// scheduled send time determines its phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Before,
    During,
    /// Within [`RECOVERY_TIME`] after the disturbance.
    Recovering,
    After,
    /// The request is part of a burst: many brokers start at once, or many clients poll at once. A
    /// burst has one deadline for all its requests.
    Burst,
}

impl Phase {
    pub(crate) const TIMELINE: [Self; 4] =
        [Self::Before, Self::During, Self::Recovering, Self::After];
    pub(crate) const ALL: [Self; 5] = [
        Self::Before,
        Self::During,
        Self::Recovering,
        Self::After,
        Self::Burst,
    ];
}

/// What is blamed for a slow or failed request: the server, a stall of the machine, or loadgen's own lag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Server,
    Stall,
    Lag,
}

/// Numbers of slow or failed requests, by [`Cause`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Misses {
    pub(crate) server: u64,
    pub(crate) stall: u64,
    pub(crate) lag: u64,
}

impl Misses {
    pub(crate) const fn by_server(server: u64) -> Self {
        Self {
            server,
            stall: 0,
            lag: 0,
        }
    }

    pub(crate) const fn count(&mut self, cause: Option<Cause>) {
        match cause {
            Some(Cause::Server) => self.server += 1,
            Some(Cause::Stall) => self.stall += 1,
            Some(Cause::Lag) => self.lag += 1,
            None => {}
        }
    }

    const fn add(&mut self, other: Self) {
        self.server += other.server;
        self.stall += other.stall;
        self.lag += other.lag;
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) total: u64,
    /// Requests that got no successful response within their latency limit.
    pub(crate) slow: Misses,
    /// Requests that got no successful response within their timeout.
    pub(crate) errors: Misses,
    pub(crate) refused: u64,
    pub(crate) unanswered: u64,
    /// Responses without a usable receive timestamp.
    pub(crate) unstamped: u64,
    /// Longest delay that loadgen itself caused, by sending a request late or reading its response late.
    pub(crate) longest_lag: Nanos,
}

impl Counts {
    fn add(&mut self, other: &Self) {
        self.total += other.total;
        self.slow.add(other.slow);
        self.errors.add(other.errors);
        self.refused += other.refused;
        self.unanswered += other.unanswered;
        self.unstamped += other.unstamped;
        self.longest_lag = self.longest_lag.max(other.longest_lag);
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Samples(BTreeMap<(Op, Phase), Counts>);

impl Samples {
    /// Returns the counters for `op` in `phase`. All broker list requests are counted together, whether they
    /// come from simulated brokers or from loadgen's own checks.
    pub(crate) fn entry(&mut self, op: Op, phase: Phase) -> &mut Counts {
        let kind = match op {
            Op::BrokerListCheck => Op::BrokerList,
            _ => op,
        };
        self.0.entry((kind, phase)).or_default()
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (key, counts) in &other.0 {
            self.0.entry(*key).or_default().add(counts);
        }
    }

    pub(crate) fn of(&self, op: Op, phases: &[Phase]) -> Counts {
        self.sum(|kind, phase| kind == op && phases.contains(&phase))
    }

    pub(crate) fn of_all_kinds(&self, phases: &[Phase]) -> Counts {
        self.sum(|_, phase| phases.contains(&phase))
    }

    fn sum(&self, is_selected: impl Fn(Op, Phase) -> bool) -> Counts {
        let mut sum = Counts::default();
        let selected = self
            .0
            .iter()
            .filter(|((op, phase), _)| is_selected(*op, *phase));
        selected.for_each(|(_, counts)| sum.add(counts));
        sum
    }

    pub(crate) fn charge_stalls_to_server(&mut self) {
        for Counts { slow, .. } in self.0.values_mut() {
            slow.server += std::mem::take(&mut slow.stall);
        }
    }
}
