//! The phases and metrics of a paired comparison, in which both servers run at once and get each request in turn.

use crate::plan::request::Op;

/// One stage of the load on the two compared servers. Each phase of `ALL` sends only one kind of request, so that a
/// server's CPU time can be attributed to that kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Registrations,
    /// Bursts in which each client reads, so that a server can handle them in batches.
    Bursts,
    Reads,
    /// Polls for partial broker lists in a cluster that does not change. This phase is left out if neither server
    /// has partial lists.
    UnchangedLists,
    /// The same polls while brokers leave and return. The CPU time includes those changes. This phase is left out
    /// unless both servers have partial lists, because Java removes a broker only after its response.
    ChangedLists,
    /// Full lists have the fewest samples, so they come after the work that a server defers when brokers join.
    Lists,
    /// Registrations that change a topic. This phase comes last in `ALL`, so that the work that a server defers
    /// cannot be charged to another phase.
    Changes,
    /// Route reads while the same server handles a large registration. This phase follows all others, and is
    /// left out if a server refuses that registration.
    DuringRegistration,
}

impl Phase {
    pub(super) const ALL: [Self; 7] = [
        Self::Registrations,
        Self::Bursts,
        Self::Reads,
        Self::UnchangedLists,
        Self::ChangedLists,
        Self::Lists,
        Self::Changes,
    ];

    pub(super) const fn has_partial_lists(self) -> bool {
        matches!(self, Self::UnchangedLists | Self::ChangedLists)
    }

    pub(super) const fn op(self) -> Op {
        match self {
            Self::Lists | Self::UnchangedLists | Self::ChangedLists => Op::BrokerList,
            Self::Registrations => Op::Register,
            Self::Bursts | Self::Reads | Self::DuringRegistration => Op::Route,
            Self::Changes => Op::Change,
        }
    }

    /// This phase's share of `--warmup` and `--duration`, in percent. Costly requests need more for enough samples.
    pub(super) const fn percent(self) -> u64 {
        match self {
            Self::UnchangedLists => 6,
            Self::Bursts | Self::Reads | Self::ChangedLists => 10,
            Self::Lists | Self::Registrations => 12,
            Self::Changes => 24,
            Self::DuringRegistration => 16,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Statistic {
    /// The mean CPU time of a request, with a cap on each.
    Cpu,
    /// The mean of the CPU time and the sleep for which a request has waited.
    CausedLatency,
    /// The mean length of a response's body.
    Size,
    /// The factor by which sleep lengthens the requests of all phases.
    Sleep,
    /// The CPU time of all phases, which guards what the caps hide.
    TotalCpu,
    P50,
    P90,
    P99,
    Throughput,
    Memory,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Metric {
    pub(super) name: &'static str,
    /// The metric is missing if this phase is left out.
    pub(super) phase: Phase,
    pub(super) statistic: Statistic,
}

#[rustfmt::skip]
pub(super) const METRICS: [Metric; 29] = {
    use Phase::*;
    use Statistic::*;
    const fn metric(name: &'static str, phase: Phase, statistic: Statistic) -> Metric {
        Metric { name, phase, statistic }
    }
    [
        metric("server.cpu_per_request_us", Bursts, Cpu),
        metric("open_loop.route.cpu_us", Reads, Cpu),
        metric("requests.broker_list.cpu_us", Lists, Cpu),
        metric("partial_list.unchanged.cpu_us", UnchangedLists, Cpu),
        metric("partial_list.changed.cpu_us", ChangedLists, Cpu),
        metric("partial_list.unchanged.size", UnchangedLists, Size),
        metric("requests.register.cpu_us", Registrations, Cpu),
        metric("requests.change.cpu_us", Changes, Cpu),
        metric("during_registration.route.mean_us", DuringRegistration, CausedLatency),
        metric("server.sleep_factor", Reads, Sleep),
        metric("server.total_cpu_ms", Reads, TotalCpu),
        metric("requests.route.answered_per_s", Bursts, Throughput),
        metric("requests.route.p50_us", Bursts, P50),
        metric("requests.route.p99_us", Bursts, P99),
        metric("open_loop.route.p50_us", Reads, P50),
        metric("open_loop.route.p99_us", Reads, P99),
        metric("requests.broker_list.p50_us", Lists, P50),
        metric("requests.broker_list.p99_us", Lists, P99),
        metric("partial_list.unchanged.p50_us", UnchangedLists, P50),
        metric("partial_list.unchanged.p90_us", UnchangedLists, P90),
        metric("partial_list.changed.p50_us", ChangedLists, P50),
        metric("partial_list.changed.p90_us", ChangedLists, P90),
        metric("requests.register.p50_us", Registrations, P50),
        metric("requests.register.p99_us", Registrations, P99),
        metric("requests.change.p50_us", Changes, P50),
        metric("requests.change.p99_us", Changes, P99),
        metric("during_registration.route.p50_us", DuringRegistration, P50),
        metric("during_registration.route.p90_us", DuringRegistration, P90),
        metric("server.memory_bytes", Reads, Memory),
    ]
};

impl Metric {
    pub(super) fn find(name: &str) -> Option<Self> {
        METRICS.into_iter().find(|metric| metric.name == name)
    }

    /// Whether this metric decides the verdict by default. The wall clock does not, because it measures the host too.
    pub(super) const fn is_primary(self) -> bool {
        use Statistic::{CausedLatency, Cpu, Size, Sleep, TotalCpu};
        matches!(
            self.statistic,
            Cpu | CausedLatency | Size | Sleep | TotalCpu
        )
    }

    /// Whether the mean leaves out the extreme pairs. A figure with a cap needs no trimming, and so shows work that only
    /// some pairs have.
    pub(super) const fn is_trimmed(self) -> bool {
        use Statistic::{CausedLatency, Cpu, Memory};
        !matches!(self.statistic, Cpu | CausedLatency | Memory)
    }

    /// The regression that a pass excludes. `given` is `--min-effect`, and the noisier metrics have a minimum.
    pub(super) const fn margin(self, given: f64) -> f64 {
        let least = match (self.phase, self.statistic) {
            // This figure covers all phases, and one kind of request has about a tenth of their time.
            (_, Statistic::Sleep) => return (given / 10.0).max(0.005),
            (_, Statistic::Cpu | Statistic::Memory) => 0.0,
            (_, Statistic::CausedLatency) => 0.5,
            (Phase::DuringRegistration, _)
            | (Phase::Reads, Statistic::P99)
            | (_, Statistic::P90 | Statistic::TotalCpu) => 0.25,
            (_, Statistic::P50 | Statistic::Throughput) => 0.1,
            (_, Statistic::P99 | Statistic::Size) => 1.0,
        };
        given.max(least)
    }
}
