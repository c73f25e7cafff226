//! Decides on the verdict of a run, and on its exit code.
//!
//! Wrong responses always decide. Slow responses can also have other causes: the machine stood
//! still, or the tool lagged. If the responses were fast in spite of that, the server is fast.
//! Otherwise only the requests without a stall or lag count. If many of them were refused or timed
//! out, or if one never got a response, the server is saturated; if many were slow, the server is
//! slow. If there are too few of them, or if stalls or the tool's lag might explain a missed limit,
//! the run has no verdict, and the output says what would help.

use serde::{Deserialize, Serialize};

use crate::judge::lag::LagReport;
use crate::judge::limits::Limits;
use crate::judge::measure::{Findings, Interval, Measured, Milestone};
use crate::judge::stalls::Stalled;
use crate::judge::{Fault, herd};
use crate::options::{ExtraOptions, Options};
use crate::plan::request::Op;
use crate::units::{count_text, latency_text, meaning};

/// The server is saturated if more than 1 in 1,000 requests were refused or got no response in
/// time.
const SATURATED_ONE_IN: u64 = 1000;
/// The server is slow if more than 1 in 200 responses were slow.
const SLOW_ONE_IN: u64 = 200;
/// Fewer of them than this may be an accident.
const AT_LEAST: u64 = 5;
/// Number of requests without stalls that is enough for a verdict. If none of them is slow, then
/// with a probability of 95 % fewer than 1 in 200 responses are slow.
const ENOUGH: u64 = 600;
/// If the tool is busy for more than this share of its time, it cannot keep up.
pub const BUSY_LIMIT: f64 = 0.97;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    #[default]
    Ok,
    Slow,
    Saturated,
    WrongAnswers,
    /// The run says nothing about the server's speed.
    Unclear,
}

impl Verdict {
    pub const fn exit_code(self) -> i32 {
        match self {
            Self::Ok => 0,
            Self::Unclear => 3,
            Self::WrongAnswers => 4,
            Self::Slow | Self::Saturated => 5,
        }
    }

    pub const fn text(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::Slow => "SLOW SERVER",
            Self::Saturated => "SATURATED SERVER",
            Self::WrongAnswers => "WRONG ANSWERS",
            Self::Unclear => "NO VERDICT",
        }
    }
}

/// The machine during the measured time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Machine {
    pub tool_cpus: Vec<usize>,
    /// Process id of the server, if it is on this machine.
    pub server_pid: Option<i32>,
    pub server_cpus: Vec<usize>,
    /// Times in which the host or other programs kept the server or the tool from running.
    pub stalls: Stalled,
    /// The part of these times between a mass start and its last visible broker, or the part by
    /// which they made the longest herd longer.
    #[serde(default)]
    pub stalled_in_mass_start_ms: f64,
    /// Share of the CPU time that the host of the virtual machine took away.
    pub stolen_share: f64,
    /// Share of the CPU time that other programs used. Only known if the server is on this machine.
    pub other_programs_share: Option<f64>,
    /// Share of its time that the tool was busy.
    pub tool_busy_share: f64,
}

/// The verdict and its reasons, most important first.
pub fn decide(
    options: &Options,
    total: &Interval,
    findings: &Findings,
    machine: &Machine,
) -> (Verdict, Vec<String>) {
    let limits = Limits::new(options, &ExtraOptions::default());
    decide_with(
        options,
        total,
        findings,
        machine,
        limits,
        &LagReport::default(),
    )
}

pub(crate) fn decide_with(
    options: &Options,
    total: &Interval,
    findings: &Findings,
    machine: &Machine,
    limits: Limits,
    lag: &LagReport,
) -> (Verdict, Vec<String>) {
    let mut reasons: Vec<(Verdict, String)> = Vec::new();
    let faults = |is_wrong: bool| {
        let of_kind = findings.faults.iter();
        of_kind.filter(move |(fault, _)| fault.is_wrong() == is_wrong)
    };
    let reason = |(fault, count): (&Fault, &u64)| format!("{count} times {}", meaning(fault));
    for found in faults(true) {
        reasons.push((Verdict::WrongAnswers, reason(found)));
    }
    let all = total.all_ops();
    let (clean, done) = (all.latency.0.len(), all.with_stalls.0.len());
    let failed = faults(false).map(|(_, count)| count).sum();
    let is_often = |count: u64, one_in: u64, of: u64| count >= AT_LEAST && count * one_in > of;
    // The responses of a closed loop are as slow as the load makes them.
    let is_slow = |slow, of| !options.closed && is_often(slow, SLOW_ONE_IN, of);
    // Route reads are also judged alone, so that other requests cannot dilute them.
    let routes = total.ops.get(&Op::Route).map(|of| ("route reads", of));
    let kinds = || [("requests", &all)].into_iter().chain(routes);
    let is_any_slow = |count: fn(&Measured) -> u64| {
        kinds().any(|(_, of)| is_slow(count(of), of.with_stalls.0.len()))
    };
    let is_fast = done > 0 && !is_any_slow(|of| of.slow + of.slow_by_stalls + of.slow_by_tool);
    let is_stuck = findings.faults.contains_key(&Fault::Unanswered);
    // If the tool's lag explains most failures or slow requests, the rest may be its aftermath.
    if is_stuck || is_often(failed, SATURATED_ONE_IN, clean) && failed > lag.excused_failures {
        for found in faults(false) {
            reasons.push((Verdict::Saturated, reason(found)));
        }
    }
    if let Some((kind, of)) = kinds().find(|(_, of)| {
        is_slow(of.slow - of.doubtful, of.latency.0.len()) && of.slow > of.slow_by_tool
    }) {
        let worst = total.ops.iter().max_by_key(|(_, of)| of.slow);
        let worst = worst.map(|(op, _)| op.title()).unwrap_or_default();
        let slow = format!(
            "{:.1} % of the {kind} failed or took longer than {limits}, although neither the machine nor \
             the tool stood still meanwhile; most often: {worst}",
            (of.slow - of.doubtful) as f64 * 100.0 / of.with_stalls.0.len() as f64,
        );
        reasons.push((Verdict::Slow, slow));
    }
    let mut doubts = Vec::from_iter(lag.doubt());
    let missed =
        late_mass_start(options, findings, machine).or_else(|| late_herd(options, total, machine));
    if let Some(Missed { op, by_us, why }) = missed {
        // These limits include the time that the tool needs to send all requests.
        let send_delay_us = total.ops.get(&op).map_or(0, |of| of.send_delay.0.max());
        match by_us > (send_delay_us + lag.longest_us) as f64 {
            true => reasons.push((Verdict::Slow, why)),
            false => doubts.push(format!("{why}, but the tool's own delay may explain that")),
        }
    }
    let has_many_failures = is_often(failed + lag.excused_failures, SATURATED_ONE_IN, clean);
    if has_many_failures && lag.excused_failures > 0
        || all.slow_by_tool > 0 && is_any_slow(|of| of.slow - of.doubtful + of.slow_by_tool)
    {
        doubts.push(format!(
            "{}, which may explain {} slow requests and {} refusals or timeouts",
            lag.text(),
            all.slow_by_tool,
            lag.excused_failures
        ));
    }
    if reasons.is_empty() && !doubts.is_empty() {
        doubts.extend(cpu_advice(machine));
        doubts.push(lag.smaller_cluster(options));
    }
    reasons.extend(doubts.into_iter().map(|why| (Verdict::Unclear, why)));
    let shares_cpus = machine
        .server_cpus
        .iter()
        .any(|cpu| machine.tool_cpus.contains(cpu));
    if reasons.is_empty() && shares_cpus && is_any_slow(|of| of.slow - of.doubtful + of.sent_late) {
        let why =
            "the tool sent requests late, and the server may be the cause because they share CPUs";
        reasons.push((Verdict::Unclear, why.to_owned()));
        reasons.push((Verdict::Unclear, remedy(options, machine)));
    }
    let [delay_us, p99_us] =
        [&all.send_delay, &all.from_due].map(|of| of.0.value_at_quantile(0.99));
    if let Some(limit) = options.late_limit
        && delay_us > (limit.0 / 1000).max(p99_us / 10)
    {
        let delay = latency_text(delay_us as f64);
        reasons.push((
            Verdict::Unclear,
            format!("the tool sent requests {delay} late (p99); --late-limit is {limit}"),
        ));
    }
    if done == 0 {
        let why = "no request was due in the measured time: use a longer --duration";
        reasons.push((Verdict::Unclear, why.to_owned()));
    }
    let is_enough = !is_any_slow(|of| of.slow) && clean >= ENOUGH.min((done / 2).max(1));
    if reasons.is_empty() && !is_fast && !is_enough {
        let why = format!(
            "stalls of the machine touched {} of {} requests, and the tool was busy {:.0} % of its time",
            count_text((done - clean) as f64),
            count_text(done as f64),
            machine.tool_busy_share * 100.0,
        );
        reasons.push((Verdict::Unclear, why));
        reasons.push((Verdict::Unclear, remedy(options, machine)));
    }
    let verdict = reasons.first().map_or(Verdict::Ok, |(verdict, _)| *verdict);
    (
        verdict,
        reasons.into_iter().map(|(_, reason)| reason).collect(),
    )
}

/// A mass start or a herd that took too long.
struct Missed {
    op: Op,
    by_us: f64,
    why: String,
}

fn late_mass_start(options: &Options, findings: &Findings, machine: &Machine) -> Option<Missed> {
    let last_us = findings.milestones.get(&Milestone::BrokerVisible)?.0.max() as f64;
    let (last, limit) = (latency_text(last_us), options.visible_within);
    let by_us = last_us - machine.stalled_in_mass_start_ms * 1e3 - limit.0 as f64 / 1e3;
    (options.has_mass_start() && by_us > 0.0).then(|| Missed {
        op: Op::Register,
        by_us,
        why: format!(
            "the last starting broker was visible after {last}; --visible-within is {limit}"
        ),
    })
}

fn late_herd(options: &Options, total: &Interval, machine: &Machine) -> Option<Missed> {
    let last_us = total.ops.get(&Op::Route)?.from_due.0.max() as f64;
    let (last, limit) = (latency_text(last_us), herd::limit(options)?);
    let by_us = last_us - machine.stalled_in_mass_start_ms * 1e3 - limit.0 as f64 / 1e3;
    (by_us > 0.0).then(|| Missed {
        op: Op::Route,
        by_us,
        why: format!("the last client of a herd had its routes after {last}; the limit is {limit}"),
    })
}

/// Advice on how to get a verdict from the next run.
fn remedy(options: &Options, machine: &Machine) -> String {
    cpu_advice(machine).unwrap_or_else(|| {
        let smaller = LagReport::default().smaller_cluster(options);
        format!("stop other programs, or {smaller}")
    })
}

fn cpu_advice(machine: &Machine) -> Option<String> {
    let (tool_cpus, server_cpus) = (&machine.tool_cpus, &machine.server_cpus);
    let free = server_cpus.iter().filter(|cpu| !tool_cpus.contains(cpu));
    let free: Vec<String> = free.map(ToString::to_string).collect();
    if free.len() < server_cpus.len() && !free.is_empty() {
        let cpus = free.join(",");
        // The CPUs of a server are known only with its process.
        let pid = machine.server_pid.unwrap_or_default();
        return Some(format!(
            "keep the server off the tool's CPUs: taskset -a -c -p {cpus} {pid}"
        ));
    }
    let cores = tool_cpus.len() + 1;
    (machine.tool_busy_share > BUSY_LIMIT && free.len() > 1)
        .then(|| format!("give the tool more CPUs: loadgen --cores {cores}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;

    /// 1,000 requests, of which stalls touched some.
    fn requests(touched: u64, slow: u64, slow_by_stalls: u64) -> Interval {
        let mut total = Interval::default();
        let route = total.ops.entry(Op::Route).or_default();
        (0..1000 - touched).for_each(|_| route.latency.record(1000));
        (0..1000).for_each(|_| route.with_stalls.record(1000));
        (route.sent, route.slow, route.slow_by_stalls) = (1000, slow, slow_by_stalls);
        total
    }

    fn verdict(words: &str, total: &Interval, refused: u64, busy: f64) -> Verdict {
        let options = Options::parse(words.split_ascii_whitespace()).unwrap();
        let mut findings = Findings::default();
        findings.faults.insert(Fault::Overloaded, refused);
        let machine = Machine {
            tool_busy_share: busy,
            ..Machine::default()
        };
        decide(&options, total, &findings, &machine).0
    }

    #[test]
    fn only_requests_that_no_stall_touched_make_a_server_slow() {
        let of =
            |touched, slow, by_stalls| verdict("", &requests(touched, slow, by_stalls), 0, 0.5);
        assert_eq!(of(0, 5, 0), Verdict::Ok);
        let nothing = Interval::default();
        assert_eq!(verdict("", &nothing, 0, 0.5), Verdict::Unclear);
        assert_eq!(of(0, 6, 0), Verdict::Slow);
        assert_eq!(of(400, 3, 200), Verdict::Ok);
        assert_eq!(of(400, 5, 200), Verdict::Slow, "5 of 600");
        assert_eq!(of(950, 5, 200), Verdict::Slow, "5 of 50");
        assert_eq!(of(950, 0, 200), Verdict::Unclear);
        assert_eq!(of(1000, 0, 5), Verdict::Ok, "fast in spite of the stalls");
    }

    #[test]
    fn delays_that_stalls_only_might_explain_give_no_verdict() {
        let mut total = requests(100, 90, 0);
        total.ops.entry(Op::Route).or_default().doubtful = 90;
        assert_eq!(verdict("", &total, 0, 0.5), Verdict::Unclear);
    }

    #[test]
    fn other_requests_do_not_hide_slow_route_reads() {
        let mut total = requests(0, 9, 0);
        total
            .ops
            .insert(Op::BrokerList, requests(0, 0, 0).all_ops());
        assert_eq!(verdict("", &total, 0, 0.5), Verdict::Slow);
    }

    #[test]
    fn a_mass_start_is_judged_by_its_last_broker() {
        let of = |scenario: &str, last_s: u64, stalled_in_mass_start_ms: f64| {
            let mut findings = Findings::default();
            findings.reach(Milestone::BrokerVisible, 0, last_s * 1_000_000_000);
            let machine = Machine {
                stalled_in_mass_start_ms,
                ..Machine::default()
            };
            let options = Options::parse(["--scenario", scenario]).unwrap();
            decide(&options, &requests(0, 0, 0), &findings, &machine).0
        };
        for scenario in ["cold-start", "restart-storm", "zone-loss"] {
            assert_eq!(of(scenario, 4, 0.0), Verdict::Ok);
            assert_eq!(of(scenario, 6, 0.0), Verdict::Slow);
            assert_eq!(of(scenario, 6, 2000.0), Verdict::Ok);
        }
        assert!(
            !Options::parse(["--scenario=rolling-restart"])
                .unwrap()
                .has_mass_start()
        );
    }

    #[test]
    fn a_herd_is_judged_by_its_last_client() {
        let of = |last_ms: u64, stalled_in_mass_start_ms: f64| {
            let mut total = requests(0, 0, 0);
            let route = total.ops.entry(Op::Route).or_default();
            route.from_due.record(last_ms * 1_000_000);
            route.slow_in_mass_start = 900;
            let machine = Machine {
                stalled_in_mass_start_ms,
                ..Machine::default()
            };
            let options = Options::parse(["--scenario=thundering-herd"]).unwrap();
            decide(&options, &total, &Findings::default(), &machine).0
        };
        assert_eq!(of(190, 0.0), Verdict::Ok);
        assert_eq!(of(210, 0.0), Verdict::Slow);
        assert_eq!(of(210, 20.0), Verdict::Ok);
    }

    #[test]
    fn a_server_that_may_have_delayed_the_tool_is_not_ok() {
        let mut total = requests(0, 0, 0);
        total.ops.entry(Op::Route).or_default().sent_late = 100;
        for (server_cpus, expected) in [(vec![0], Verdict::Ok), (vec![0, 1], Verdict::Unclear)] {
            let machine = Machine {
                tool_cpus: vec![1],
                server_cpus,
                ..Machine::default()
            };
            let decided = decide(&Options::default(), &total, &Findings::default(), &machine);
            assert_eq!(decided.0, expected);
        }
    }

    #[test]
    fn refusals_count_if_they_are_many() {
        let of =
            |touched, refused, busy| verdict("", &requests(touched, refused, 0), refused, busy);
        assert_eq!(of(0, 4, 0.5), Verdict::Ok);
        assert_eq!(of(0, 6, 0.5), Verdict::Saturated);
        assert_eq!(of(950, 6, 0.5), Verdict::Saturated, "no stall touched them");
        assert_eq!(
            of(0, 6, 0.99),
            Verdict::Saturated,
            "a busy tool may be punctual"
        );
        assert_eq!(of(0, 0, 0.99), Verdict::Ok);
        // In a closed loop the tool is busy whenever it is the slower side.
        let closed = |refused| verdict("--closed", &requests(0, 900, 0), refused, 0.99);
        assert_eq!((closed(0), closed(6)), (Verdict::Ok, Verdict::Saturated));
    }

    fn with_lag(words: &str, total: &Interval, findings: &Findings, lag: &LagReport) -> Verdict {
        let options = Options::parse(words.split_ascii_whitespace()).unwrap();
        let limits = Limits::new(&options, &ExtraOptions::default());
        let (verdict, reasons) =
            decide_with(&options, total, findings, &Machine::default(), limits, lag);
        let has_size = reasons.iter().any(|why| why.ends_with("--brokers 2500"));
        assert_eq!(has_size, verdict == Verdict::Unclear, "{reasons:?}");
        verdict
    }

    #[test]
    fn lag_neither_accuses_nor_acquits() {
        let of = |slow, slow_by_tool, lag: LagReport| {
            let mut total = requests(0, slow, 0);
            total.ops.entry(Op::Route).or_default().slow_by_tool = slow_by_tool;
            with_lag("", &total, &Findings::default(), &lag)
        };
        let none = LagReport::default;
        assert_eq!(of(2, 3, none()), Verdict::Ok);
        assert_eq!(of(3, 3, none()), Verdict::Unclear);
        assert_eq!(of(0, 900, none()), Verdict::Unclear);
        assert_eq!(of(6, 900, none()), Verdict::Unclear);
        assert_eq!(of(900, 6, none()), Verdict::Slow);
        let (mut failures, mut lost) = (none(), none());
        failures.excused_failures = 6;
        lost.dismissed.insert(Fault::Lost, 1);
        assert_eq!([of(0, 0, failures), of(0, 0, lost)], [Verdict::Unclear; 2]);
    }

    #[test]
    fn a_mass_start_that_the_tool_has_delayed_has_no_verdict() {
        let of = |send_delay_s: u64| {
            let (mut total, mut findings) = (requests(0, 0, 0), Findings::default());
            findings.reach(Milestone::BrokerVisible, 0, 8_000_000_000);
            let registrations = total.ops.entry(Op::Register).or_default();
            registrations
                .send_delay
                .record(send_delay_s * 1_000_000_000);
            with_lag("--cold-start", &total, &findings, &LagReport::default())
        };
        assert_eq!([of(2), of(4)], [Verdict::Slow, Verdict::Unclear]);
    }

    #[test]
    fn a_server_that_stops_answering_is_saturated_however_much_it_answered_before() {
        let mut findings = Findings::default();
        findings.faults.insert(Fault::Unanswered, 1);
        for words in ["--closed", "--brokers=10"] {
            let options = Options::parse([words]).unwrap();
            let decided = decide(&options, &requests(0, 1, 0), &findings, &Machine::default());
            assert_eq!(decided.0, Verdict::Saturated);
        }
    }

    #[test]
    fn without_a_verdict_there_is_a_command_that_helps() {
        let options = Options::parse(["--brokers=1000"]).unwrap();
        let remedy = |server_pid, tool: &[usize], server: &[usize], busy| {
            let machine = Machine {
                server_pid,
                tool_cpus: tool.to_vec(),
                server_cpus: server.to_vec(),
                tool_busy_share: busy,
                ..Machine::default()
            };
            remedy(&options, &machine)
        };
        for (text, command) in [
            (remedy(Some(7), &[1], &[0, 1], 0.5), "taskset -a -c -p 0 7"),
            (remedy(Some(7), &[3], &[0, 1, 2], 0.99), "loadgen --cores 2"),
            (remedy(None, &[1], &[], 0.5), "loadgen --brokers 500"),
            (remedy(Some(7), &[1], &[0], 0.99), "loadgen --brokers 500"),
        ] {
            assert!(text.ends_with(command), "{text}");
        }
    }
}
