//! The phases and metrics of a paired comparison, in which both servers run at once and the load alternates
//! between them.

use crate::plan::request::Op;

/// One stage of the load on the two compared servers. Each phase of `ALL` sends only one kind of request, so that a
/// server's CPU time can be attributed to that kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Lists,
    Registrations,
    ClosedLoop,
    Reads,
    /// Polls for partial broker lists in a cluster that does not change. This phase and the next are left out
    /// if a server has no partial lists.
    UnchangedLists,
    /// The same polls while brokers leave and return. The CPU time includes those changes.
    ChangedLists,
    /// Registrations that change a topic. A server may defer some of this work until after its response. This
    /// phase comes last in `ALL`, so that the deferred work cannot be charged to another phase.
    Changes,
    /// Route reads while the same server handles a large registration. This phase follows all others, and is
    /// left out if a server refuses that registration.
    DuringRegistration,
}

impl Phase {
    pub(super) const ALL: [Self; 7] = [
        Self::Lists,
        Self::Registrations,
        Self::ClosedLoop,
        Self::Reads,
        Self::UnchangedLists,
        Self::ChangedLists,
        Self::Changes,
    ];

    pub(super) const fn has_partial_lists(self) -> bool {
        matches!(self, Self::UnchangedLists | Self::ChangedLists)
    }

    pub(super) const fn op(self) -> Op {
        match self {
            Self::Lists | Self::UnchangedLists | Self::ChangedLists => Op::BrokerList,
            Self::Registrations => Op::Register,
            Self::ClosedLoop | Self::Reads | Self::DuringRegistration => Op::Route,
            Self::Changes => Op::Change,
        }
    }

    /// Returns this phase's share of `--warmup` and `--duration`, in percent. By default, `Reads` lasts 1 s
    /// out of 2.5 s. So its measurement includes any server task that runs once a second.
    /// The shares of the phases that are never left out add up to 100.
    pub(super) const fn percent(self) -> u64 {
        match self {
            Self::UnchangedLists | Self::ChangedLists => 8,
            Self::Lists | Self::Registrations => 12,
            Self::ClosedLoop | Self::DuringRegistration => 16,
            Self::Reads => 40,
            Self::Changes => 20,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Statistic {
    Cpu,
    P50,
    P90,
    P99,
    Throughput,
    Memory,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Metric {
    pub(super) name: &'static str,
    pub(super) phase: Phase,
    pub(super) statistic: Statistic,
}

pub(super) const METRICS: [Metric; 25] = {
    use Phase::{
        ChangedLists, Changes, ClosedLoop, DuringRegistration, Lists, Reads, Registrations,
        UnchangedLists,
    };
    use Statistic::{Cpu, Memory, P50, P90, P99, Throughput};
    const fn metric(name: &'static str, phase: Phase, statistic: Statistic) -> Metric {
        Metric {
            name,
            phase,
            statistic,
        }
    }
    [
        metric("server.cpu_per_request_us", ClosedLoop, Cpu),
        metric("requests.route.answered_per_s", ClosedLoop, Throughput),
        metric("open_loop.route.cpu_us", Reads, Cpu),
        metric("open_loop.route.p50_us", Reads, P50),
        metric("open_loop.route.p99_us", Reads, P99),
        metric("requests.broker_list.cpu_us", Lists, Cpu),
        metric("requests.broker_list.p50_us", Lists, P50),
        metric("requests.broker_list.p99_us", Lists, P99),
        metric("partial_list.unchanged.cpu_us", UnchangedLists, Cpu),
        metric("partial_list.unchanged.p50_us", UnchangedLists, P50),
        metric("partial_list.unchanged.p90_us", UnchangedLists, P90),
        metric("partial_list.changed.cpu_us", ChangedLists, Cpu),
        metric("partial_list.changed.p50_us", ChangedLists, P50),
        metric("partial_list.changed.p90_us", ChangedLists, P90),
        metric("requests.register.cpu_us", Registrations, Cpu),
        metric("requests.register.p50_us", Registrations, P50),
        metric("requests.register.p99_us", Registrations, P99),
        metric("requests.change.cpu_us", Changes, Cpu),
        metric("requests.change.p50_us", Changes, P50),
        metric("requests.change.p99_us", Changes, P99),
        metric("during_registration.route.p50_us", DuringRegistration, P50),
        metric("during_registration.route.p90_us", DuringRegistration, P90),
        metric("server.memory_bytes", Reads, Memory),
        metric("requests.route.p50_us", ClosedLoop, P50),
        metric("requests.route.p99_us", ClosedLoop, P99),
    ]
};

impl Metric {
    pub(super) fn find(name: &str) -> Option<Self> {
        METRICS.into_iter().find(|metric| metric.name == name)
    }

    /// Whether this metric decides the comparison's verdict by default. Memory metrics are excluded. So are
    /// closed-loop latencies, which follow directly from the throughput.
    pub(super) const fn is_primary(self) -> bool {
        !matches!(
            (self.phase, self.statistic),
            (_, Statistic::Memory) | (Phase::ClosedLoop, Statistic::P50 | Statistic::P99)
        )
    }

    pub(super) const fn is_latency(self) -> bool {
        matches!(
            self.statistic,
            Statistic::P50 | Statistic::P90 | Statistic::P99
        )
    }

    /// Returns the smallest relative difference to report as "faster" or "slower". This is `given`
    /// (`--min-effect`), raised to a fixed minimum for the noisier metrics: latency and throughput.
    pub(super) const fn min_effect(self, given: f64) -> f64 {
        given.max(match (self.phase, self.statistic) {
            (_, Statistic::Cpu | Statistic::Memory) => 0.0,
            (Phase::DuringRegistration, _) | (_, Statistic::P90) => 0.25,
            (_, Statistic::P50 | Statistic::Throughput) => 0.1,
            (Phase::Reads, Statistic::P99) => 0.25,
            (_, Statistic::P99) => 1.0,
        })
    }

    /// Returns the precision required to stop early with "no difference". 0.02 means a confidence interval of
    /// ±2 %.
    pub(super) const fn target_precision(self) -> f64 {
        match (self.phase, self.statistic) {
            (Phase::Reads | Phase::ClosedLoop, Statistic::Cpu) => 0.02,
            (_, Statistic::Cpu | Statistic::Memory) => 0.04,
            (Phase::Reads, Statistic::P99) => 0.15,
            _ => self.min_effect(0.0),
        }
    }
}
