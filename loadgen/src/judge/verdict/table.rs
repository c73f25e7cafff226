//! Builds the table of pass/fail thresholds for a run. The scenarios `overload` and
//! `controller-failover` add further thresholds of their own.

use std::collections::BTreeMap;

use clap::ValueEnum;

use super::threshold::Threshold;
use super::{BUSY_LIMIT, Machine, Verdict};
use crate::judge::lag::LagReport;
use crate::judge::limits::Limits;
use crate::judge::measure::{Findings, Interval, Milestone};
use crate::judge::samples::{Misses, Phase, Samples};
use crate::judge::{Fault, herd};
use crate::options::Options;
use crate::plan::request::Op;
use crate::units::{Nanos, Time, latency_text, meaning};

/// Maximum share of slow requests, per request kind.
const SLOW_SHARE: f64 = 0.005;
/// Maximum share of refused or timed-out requests, per request kind.
pub(crate) const ERROR_SHARE: f64 = 0.001;

/// Everything that a run has measured.
pub(crate) struct Measurements<'a> {
    pub(crate) options: &'a Options,
    pub(crate) limits: Limits,
    pub(crate) total: &'a Interval,
    pub(crate) samples: &'a Samples,
    pub(crate) findings: &'a Findings,
    pub(crate) machine: &'a Machine,
    pub(crate) lag: &'a LagReport,
}

impl Measurements<'_> {
    pub(crate) fn thresholds(&self) -> Vec<Threshold> {
        let faults = &self.findings.faults;
        let mut rows = vec![
            correctness(
                "wrong responses and closed connections",
                faults,
                &self.lag.dismissed,
            ),
            self.completeness(),
        ];
        rows.extend(Op::value_variants().iter().flat_map(|op| self.of_kind(*op)));
        let optional = [self.mass_start(), self.herd(), self.shared_cpus()];
        rows.extend(optional.into_iter().flatten());
        rows
    }

    fn completeness(&self) -> Threshold {
        let unanswered = self.findings.faults.get(&Fault::Unanswered);
        let misses = Misses::by_server(unanswered.copied().unwrap_or(0));
        let total = self.samples.of_all_kinds(&Phase::ALL).total;
        let row = Threshold::share(
            "requests without a response",
            misses,
            total,
            0.0,
            Verdict::Saturated,
        );
        match total {
            0 => row.with_hint("no request was due in the measured time: use a longer --duration"),
            _ => row,
        }
    }

    /// The thresholds for the latency and the errors of one kind of request.
    fn of_kind(&self, op: Op) -> impl Iterator<Item = Threshold> {
        let of = |phases: &[Phase]| self.samples.of(op, phases);
        // In an overload run, count only requests after the recovery period, and allow no errors
        // among them. An overloaded server may shed load, but must recover completely.
        let (timed, all, error_share, when) = match self.options.has_overload() {
            true => (
                of(&[Phase::After]),
                of(&[Phase::After]),
                0.0,
                " after recovery",
            ),
            false => (of(&Phase::TIMELINE), of(&Phase::ALL), ERROR_SHARE, ""),
        };
        let (kind, limit) = (meaning(&op), Time(self.limits.of(op)));
        // A closed loop has no latency threshold, because it saturates the server on purpose.
        let latency = (timed.total > 0 && !self.options.closed).then(|| {
            let name = format!("{kind} slower than {limit}{when}");
            Threshold::share(&name, timed.slow, timed.total, SLOW_SHARE, Verdict::Slow)
        });
        let errors = (all.total > 0).then(|| {
            let name = format!("{kind} refused or timed out{when}");
            Threshold::share(
                &name,
                all.errors,
                all.total,
                error_share,
                Verdict::Saturated,
            )
        });
        // A server delays and refuses lists while earlier ones are unread, also those of other connections.
        let is_doubtful = op == Op::BrokerList && self.has_limited_mass_start();
        latency.into_iter().chain(errors).map(move |mut row| {
            if is_doubtful && row.verdict != Verdict::Ok {
                row.verdict = Verdict::Unclear;
                return row.with_hint("loadgen had too little CPU time to read the lists");
            }
            row
        })
    }

    /// Whether a mass start has missed its deadline because loadgen was saturated for at least that long.
    fn has_limited_mass_start(&self) -> bool {
        self.lag.saturated >= self.options.visible_within.0
            && self
                .mass_start()
                .is_some_and(|row| row.verdict == Verdict::Unclear)
    }

    fn mass_start(&self) -> Option<Threshold> {
        let last_us = self.findings.last_us(Milestone::BrokerVisible)?;
        let (lag, limit) = (
            self.visibility_lag(Phase::Burst),
            self.options.visible_within,
        );
        let row = self.burst(
            "last broker of a mass start in its route",
            last_us,
            lag,
            limit,
        );
        (self.options.has_mass_start())
            .then(|| row.with_hint(format!("--visible-within is {limit}")))
    }

    fn herd(&self) -> Option<Threshold> {
        let limit = herd::limit(self.options).filter(|_| !self.options.has_overload())?;
        let last_us = self.total.ops.get(&Op::Route)?.from_due.0.max();
        let lag = self.samples.of(Op::Route, &[Phase::Burst]).longest_lag;
        Some(self.burst("last route read of a herd", last_us, lag, limit))
    }

    fn burst(&self, name: &str, last_us: u64, lag: Nanos, limit: Time) -> Threshold {
        let stalled_us = (self.machine.stalled_in_mass_start_ms * 1e3) as u64;
        Threshold::deadline(name, last_us, stalled_us, lag, limit.0)
    }

    /// Returns the maximum measurement error in the time until a broker appears in a route. Loadgen can lag
    /// twice: on the registration, and on the route read that confirms it.
    pub(crate) fn visibility_lag(&self, phase: Phase) -> Nanos {
        let lag = |op| self.samples.of(op, &[phase]).longest_lag;
        lag(Op::Register) + lag(Op::RouteCheck)
    }

    /// Builds a threshold that makes the run inconclusive if loadgen delayed too many route reads. Applies
    /// only if loadgen shares a CPU with the server. A busy server can then keep loadgen from sending, and
    /// that delay would be missing from the measured latency.
    fn shared_cpus(&self) -> Option<Threshold> {
        let reads = self
            .total
            .ops
            .get(&Op::Route)
            .filter(|_| self.has_shared_cpu() && !self.options.closed)?;
        let late = Misses::by_server(reads.sent_late + reads.slow_by_tool);
        let name = "route read delayed on a CPU that the server shares";
        let row = Threshold::share(name, late, reads.sent, SLOW_SHARE, Verdict::Unclear);
        Some(row.with_hint(self.remedy()))
    }

    fn has_shared_cpu(&self) -> bool {
        let is_of_tool = |cpu| self.machine.tool_cpus.contains(cpu);
        self.machine.server_cpus.iter().any(is_of_tool)
    }

    /// Returns the cause of an inconclusive result, and its remedy. Returns `None` unless the cause was a stalled
    /// machine or a lagging loadgen.
    pub(crate) fn advice(&self, rows: &[Threshold]) -> Option<String> {
        let is_disturbed =
            |row: &Threshold| row.verdict == Verdict::Unclear && row.has_exclusions();
        let advice = || format!("{}. For a verdict, {}", self.cause(), self.remedy());
        rows.iter().any(is_disturbed).then(advice)
    }

    fn cause(&self) -> String {
        let mut causes = Vec::from_iter(self.machine.takers());
        if self.machine.stalls.count > 0 {
            let stalled = latency_text(self.machine.stalls.total_ms * 1e3);
            causes.push(format!("the machine stalled for {stalled}"));
        }
        let lag = latency_text(self.lag.longest_us as f64);
        causes.push(format!("loadgen was up to {lag} late"));
        format!("the cause: {}", causes.join(", "))
    }

    fn remedy(&self) -> String {
        let tool_cpus = &self.machine.tool_cpus;
        let free = self
            .machine
            .server_cpus
            .iter()
            .filter(|cpu| !tool_cpus.contains(cpu));
        let free: Vec<String> = free.map(ToString::to_string).collect();
        let first = if self.has_shared_cpu() && !free.is_empty() {
            // The default pid is never used: the server's CPUs are known here, so its pid is known too.
            let (cpus, pid) = (free.join(","), self.machine.server_pid.unwrap_or_default());
            format!("pin the server (taskset -a -c -p {cpus} {pid})")
        } else if self.machine.tool_busy_share > BUSY_LIMIT && free.len() > 1 {
            format!("give loadgen more CPUs (--cores {})", tool_cpus.len() + 1)
        } else {
            "stop other programs".to_owned()
        };
        format!("{first}, or {}", self.lag.smaller_cluster(self.options))
    }
}

/// Builds the correctness threshold, which fails on any wrong response in `faults`. `dismissed` counts
/// responses that may only look wrong because of lag or stalls. These make the result inconclusive.
pub(crate) fn correctness(
    name: &str,
    faults: &BTreeMap<Fault, u64>,
    dismissed: &BTreeMap<Fault, u64>,
) -> Threshold {
    let wrong = || faults.iter().filter(|(fault, _)| fault.is_wrong());
    let kinds = wrong()
        .chain(dismissed)
        .map(|(fault, count)| format!("{count} times {}", meaning(fault)));
    Threshold::never(
        name,
        wrong().map(|(_, count)| count).sum(),
        Verdict::WrongAnswers,
    )
    .excluding(dismissed.values().sum(), !dismissed.is_empty())
    .with_hint(kinds.collect::<Vec<_>>().join(", "))
}
