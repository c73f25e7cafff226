//! The result file of a run. If its format changes, increase [`VERSION`] and convert the
//! old format in `upgrade.rs`.

use std::collections::BTreeMap;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::drive::start_log::Engine;
use crate::judge::Fault;
use crate::judge::lag::LagReport;
use crate::judge::limits::Limits;
use crate::judge::measure::{Findings, Interval, Latencies, Measured, Milestone};
use crate::judge::verdict::threshold::Threshold;
use crate::judge::verdict::{BUSY_LIMIT, Machine, Verdict, conclude};
use crate::options::Options;
use crate::plan::request::Op;
use crate::report::sections::{Checked, Overload, Partial, Traffic};
use crate::units::round;

pub(crate) const FORMAT: &str = "loadgen-run";
pub(crate) const VERSION: u32 = 4;
pub(crate) const TOOL: &str = concat!("loadgen ", env!("CARGO_PKG_VERSION"));
/// Resolution of the percentile curve, in HdrHistogram's "ticks per half distance". The curve has this many
/// points from p50 to p75, as many from p75 to p87.5, and so on.
const CURVE_POINTS: u32 = 2;
/// In a closed-loop run, the server counts as saturated at this CPU utilization or above.
const SATURATED_SHARE: f64 = 0.9;
/// loadgen is reported as the bottleneck only if its own CPU utilization exceeds this value.
/// Otherwise we assume another bottleneck, such as the network.
const MOSTLY_BUSY_SHARE: f64 = 0.5;

/// The result of a run, which the terminal, the page, `compare` and `--baseline` share. `--json` writes it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunResult {
    pub format: String,
    pub version: u32,
    /// The original format version, if this result was converted from a file in an older format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgraded_from: Option<u32>,
    /// Version of the load generator.
    pub tool: String,
    pub options: Options,
    pub host: String,
    pub finished_unix_s: u64,
    pub verdict: Verdict,
    pub exit_code: i32,
    pub reasons: Vec<String>,
    /// Why the figures and the verdict say nothing about the server's speed.
    pub(crate) void: Option<String>,
    /// Set if the run was interrupted. Its verdict is then `Unclear` or `WrongAnswers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partial: Option<Partial>,
    pub requests: BTreeMap<Op, Requests>,
    pub answers: Answers,
    pub faults: BTreeMap<Fault, u64>,
    pub examples: Vec<String>,
    pub milestones: BTreeMap<Milestone, Quantiles>,
    pub disturbance: Option<Disturbance>,
    pub machine: Machine,
    pub server: Option<ServerUse>,
    pub seconds: Vec<Second>,
    /// See [`Self::is_paired`].
    #[serde(default)]
    pub(crate) paired: bool,
    /// A time series of (seconds into the measurement, number of listed brokers). Each number holds until the next.
    pub listed_brokers: Vec<(f64, u32)>,
    /// `None` in a paired measurement, and in files from before 0.4.0.
    pub(crate) limits: Option<Limits>,
    #[serde(default)]
    pub(crate) checked: Vec<Checked>,
    /// `None` unless the server is a namesrv that loadgen has started.
    pub(crate) engine: Option<Engine>,
    /// Known in the same cases as `engine`.
    pub(crate) server_version: Option<String>,
    // Only the run itself prints the next four fields, so they are not read back.
    #[serde(skip_deserializing)]
    pub(crate) thresholds: Vec<Threshold>,
    #[serde(skip_deserializing)]
    pub(crate) lag: Option<LagReport>,
    #[serde(skip_deserializing)]
    pub(crate) traffic: Option<Traffic>,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub(crate) overload: Option<Overload>,
    /// In files up to 0.7.0, a latency includes loadgen's own delay. Such a baseline would hide a regression.
    #[serde(skip)]
    pub(crate) lacks_timestamps: bool,
    /// Files up to 0.8.0 may omit `--first-lists`, `--overload` and `--route-width`.
    #[serde(skip)]
    pub(crate) may_lack_options: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Quantiles {
    pub count: u64,
    pub mean_us: f64,
    pub p50_us: u64,
    pub p90_us: u64,
    pub p99_us: u64,
    pub p999_us: u64,
    pub max_us: u64,
}

/// The counts and latencies of one kind of request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Requests {
    pub sent: u64,
    pub answered: u64,
    pub answered_per_s: f64,
    /// Latencies of all requests. One-way requests have none.
    #[serde(flatten)]
    pub latency: Option<Quantiles>,
    /// Latencies excluding requests delayed by a machine stall.
    pub without_stalls: Option<Quantiles>,
    /// Times from the scheduled send time until loadgen has read the response. They include loadgen's own delays.
    pub from_due: Option<Quantiles>,
    /// p99 delay between a request's scheduled and actual send time.
    pub send_delay_p99_us: u64,
    /// The latency distribution, as pairs of (percentile, latency in microseconds).
    pub curve: Vec<(f64, u64)>,
}

/// Verification and latency statistics of the measured responses.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Answers {
    pub read: u64,
    pub equal_to_read: u64,
    pub unread: u64,
    /// Share of the responses whose body was not checked.
    pub unread_share: f64,
    /// Share of all requests that failed or exceeded their latency limit.
    pub slow_share: f64,
    /// The next three fields are the parts of `slow_share` that are not the server's fault. Their
    /// causes are machine stalls, loadgen's own lag, and request bursts.
    pub slow_by_stalls_share: f64,
    pub slow_by_tool_share: f64,
    pub slow_in_mass_start_share: f64,
    /// Queueing delays in the simulated brokers. A broker queues a request while its previous one
    /// is in flight.
    pub held: Quantiles,
    /// Share of requests delayed by a machine stall. All latency figures include them, except those
    /// named `without_stalls`.
    pub set_aside_share: f64,
    /// Number of requests skipped because the simulated broker still had a request in flight.
    pub skipped_requests: u64,
    pub closed_slow_readers: u64,
}

/// Route read latencies before, during and after the scenario's disturbance (such as a loss of brokers).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Disturbance {
    pub from_s: f64,
    pub until_s: f64,
    pub before: Quantiles,
    pub during: Quantiles,
    pub after: Quantiles,
    /// Recovery time, measured from the start of the disturbance. It ends when all newly started brokers
    /// appear in routes. In `controller-failover`, it ends when all new masters know their role.
    pub recovery_us: Option<f64>,
    /// The p99 latency of route reads during the disturbance, divided by their p99 latency before it.
    pub p99_ratio: Option<f64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ServerUse {
    pub cpu_s: f64,
    /// The server's CPU time divided by the number of requests, including one-way requests.
    pub cpu_per_request_us: Option<f64>,
    pub memory_bytes: u64,
    /// Peak resident memory, sampled once a second.
    pub peak_memory_bytes: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Second {
    /// Seconds since the start of the measurement.
    pub at_s: f64,
    pub answered: u64,
    pub p50_us: u64,
    pub p99_us: u64,
    pub without_stalls_p99_us: u64,
    pub stalled_ms: f64,
}

impl Quantiles {
    pub(crate) fn of(latencies: &Latencies) -> Self {
        let at = |quantile| latencies.0.value_at_quantile(quantile);
        Self {
            count: latencies.0.len(),
            mean_us: round(latencies.0.mean()),
            p50_us: at(0.5),
            p90_us: at(0.9),
            p99_us: at(0.99),
            p999_us: at(0.999),
            max_us: latencies.0.max(),
        }
    }

    pub(crate) fn of_any(latencies: &Latencies) -> Option<Self> {
        (!latencies.0.is_empty()).then(|| Self::of(latencies))
    }
}

impl Requests {
    fn new(measured: &Measured, measured_s: f64) -> Self {
        let latencies = &measured.with_stalls.0;
        let curve = latencies.iter_quantiles(CURVE_POINTS);
        Self {
            sent: measured.sent,
            answered: measured.answered,
            answered_per_s: round(measured.answered as f64 / measured_s),
            latency: Quantiles::of_any(&measured.with_stalls),
            without_stalls: Quantiles::of_any(&measured.latency),
            from_due: Quantiles::of_any(&measured.from_due),
            send_delay_p99_us: measured.send_delay.0.value_at_quantile(0.99),
            curve: curve
                .map(|at| (at.percentile(), at.value_iterated_to()))
                .collect(),
        }
    }
}

impl RunResult {
    /// Builds a result from the totals of a run. The caller fills in the verdict, the time series,
    /// `disturbance` and `server`.
    pub(crate) fn new(
        options: Options,
        total: &Interval,
        findings: &Findings,
        machine: Machine,
    ) -> Self {
        let measured_s = options.duration.0 as f64 / 1e9;
        let all = total.all_ops();
        let share = |part: u64| round(part as f64 / all.with_stalls.0.len().max(1) as f64);
        let requests = total.ops.iter();
        let requests = requests.map(|(op, of)| (*op, Requests::new(of, measured_s)));
        let examples = findings.examples.iter();
        let examples = examples.filter(|found| findings.faults.contains_key(&found.fault));
        let milestones = findings.milestones.iter();
        let faults = Fault::value_variants().iter();
        let faults = faults.map(|fault| (*fault, findings.faults.get(fault).copied().unwrap_or(0)));
        Self {
            format: FORMAT.to_owned(),
            version: VERSION,
            tool: TOOL.to_owned(),
            host: crate::host::description(),
            finished_unix_s: crate::host::unix_seconds(),
            requests: requests.collect(),
            answers: Answers {
                read: findings.read,
                equal_to_read: findings.equal,
                unread: findings.unread,
                unread_share: share(findings.unread),
                slow_share: share(all.all_slow()),
                slow_by_stalls_share: share(all.slow_by_stalls),
                slow_by_tool_share: share(all.slow_by_tool),
                slow_in_mass_start_share: share(all.slow_in_mass_start),
                held: Quantiles::of(&total.held),
                set_aside_share: share(all.set_aside()),
                skipped_requests: total.skipped,
                closed_slow_readers: total.slow_closed,
            },
            faults: faults.collect(),
            examples: examples.map(ToString::to_string).collect(),
            milestones: milestones
                .map(|(what, times)| (*what, Quantiles::of(times)))
                .collect(),
            machine,
            options,
            ..Self::default()
        }
    }

    /// Adds the pass/fail results in `rows`, and updates the verdict. New failures are listed first among the
    /// verdict's reasons.
    pub(crate) fn add_thresholds(&mut self, mut rows: Vec<Threshold>) {
        rows.retain(|row| self.partial.is_none() || row.applies_to_partial_run());
        self.reasons.splice(..0, conclude(&rows).1);
        self.thresholds.extend(rows);
        self.verdict = conclude(&self.thresholds).0;
        if self.partial.is_some() && self.verdict != Verdict::WrongAnswers {
            self.verdict = Verdict::Unclear;
        }
        self.exit_code = self.verdict.exit_code();
    }

    /// The time that the figures cover.
    pub(super) fn measured_s(&self) -> f64 {
        let planned_s = self.options.duration.0 as f64 / 1e9;
        self.partial.map_or(planned_s, |partial| partial.measured_s)
    }

    /// The warning for a void run, which calls the run `name`.
    pub(crate) fn void_warning(&self, name: &str) -> Option<String> {
        Some(format!(
            "The result of {name} is void. {}",
            self.void.as_ref()?
        ))
    }

    /// Whether this was a closed-loop run in which loadgen, rather than the server, limited the throughput.
    pub(crate) fn is_limited_by_tool(&self) -> bool {
        let busy = self.machine.tool_busy_share;
        let has_spare_time =
            |server: f64| server < SATURATED_SHARE && server.max(MOSTLY_BUSY_SHARE) < busy;
        self.options.closed
            && (busy > BUSY_LIMIT || self.server_busy_share().is_some_and(has_spare_time))
    }

    /// Whether this is one side of a paired measurement, whose figures each cover only one phase. Files of 0.13.0 and
    /// earlier have no such mark, but only those of a pair know the server's CPU time and not that of other programs.
    pub(crate) fn is_paired(&self) -> bool {
        let is_unknown = self.machine.other_programs_share.is_none();
        self.paired || is_unknown && self.server.is_some() && self.upgraded_from.is_none()
    }

    /// The server's CPU utilization, averaged over its CPUs.
    pub(super) fn server_busy_share(&self) -> Option<f64> {
        let available_s = self.measured_s() * self.machine.server_cpus.len() as f64;
        Some(self.server.as_ref()?.cpu_s / available_s)
            .filter(|share| share.is_finite() && !self.is_paired())
    }
}
