//! Tests that breaking any single threshold is enough to change the verdict of a run.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use super::table::Measurements;
use super::*;
use crate::judge::Fault;
use crate::judge::lag::LagReport;
use crate::judge::limits::Limits;
use crate::judge::measure::{Findings, Interval, Milestone};
use crate::judge::samples::{Misses, Phase, Samples};
use crate::options::Options;
use crate::plan::request::Op;
use crate::units::{MILLISECOND, SECOND};

/// The owned form of [`Measurements`].
#[derive(Default)]
struct Observed {
    total: Interval,
    samples: Samples,
    findings: Findings,
    machine: Machine,
    lag: LagReport,
}

impl Observed {
    /// Returns the verdict and the advice of a run with these options.
    fn judge(&self, words: &str) -> (Verdict, Option<String>) {
        let options = &Options::parse(words.split_ascii_whitespace()).unwrap();
        let run = Measurements {
            options,
            limits: Limits::new(options),
            total: &self.total,
            samples: &self.samples,
            findings: &self.findings,
            machine: &self.machine,
            lag: &self.lag,
        };
        let rows = run.thresholds();
        (conclude(&rows).0, run.advice(&rows))
    }

    fn verdict(&self, words: &str) -> Verdict {
        self.judge(words).0
    }
}

/// Builds a run of 1,000 route reads, of which `touched` were delayed by stalls of the machine.
fn reads(touched: u64, slow: u64, slow_by_stalls: u64) -> Observed {
    let mut run = Observed::default();
    let route = run.total.ops.entry(Op::Route).or_default();
    route.sent = 1000;
    (0..1000 - touched).for_each(|_| route.latency.record(1000));
    (0..1000).for_each(|_| route.with_stalls.record(1000));
    let counts = run.samples.entry(Op::Route, Phase::After);
    (counts.total, counts.slow.server, counts.slow.stall) = (1000, slow, slow_by_stalls);
    run
}

#[test]
fn only_requests_that_no_stall_touched_make_a_server_slow() {
    let of = |touched, slow, by_stalls| reads(touched, slow, by_stalls).verdict("");
    assert_eq!(of(0, 5, 0), Verdict::Ok);
    assert_eq!(Observed::default().verdict(""), Verdict::Unclear);
    assert_eq!(of(0, 6, 0), Verdict::Slow);
    assert_eq!(of(400, 3, 100), Verdict::Ok);
    assert_eq!(of(400, 5, 200), Verdict::Slow);
    assert_eq!(of(950, 5, 200), Verdict::Slow);
    assert_eq!(of(950, 0, 200), Verdict::Unclear);
    assert_eq!(of(1000, 0, 5), Verdict::Ok, "fast in spite of the stalls");
}

#[test]
fn frequent_requests_hide_neither_slow_nor_failed_rare_ones() {
    for op in [
        Op::Register,
        Op::Change,
        Op::Unregister,
        Op::BrokerList,
        Op::Version,
    ] {
        let mut run = reads(0, 0, 0);
        let rare = run.samples.entry(op, Phase::After);
        (rare.total, rare.slow.server) = (3, 3);
        assert_eq!(run.verdict(""), Verdict::Slow, "{op:?}");
        run.samples.entry(op, Phase::After).errors.server = 3;
        assert_eq!(run.verdict(""), Verdict::Saturated, "{op:?}");
    }
}

#[test]
fn a_mass_start_is_judged_by_its_last_broker() {
    let of = |scenario: &str, last_s: u64, stalled_in_mass_start_ms: f64| {
        let mut run = reads(0, 0, 0);
        run.findings
            .reach(Milestone::BrokerVisible, 0, last_s * SECOND);
        run.machine.stalled_in_mass_start_ms = stalled_in_mass_start_ms;
        run.verdict(&format!("--scenario={scenario}"))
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
        let mut run = reads(0, 0, 0);
        let route = run.total.ops.entry(Op::Route).or_default();
        route.from_due.record(last_ms * MILLISECOND);
        let herd = run.samples.entry(Op::Route, Phase::Burst);
        (herd.total, herd.slow.server) = (1000, 900);
        run.machine.stalled_in_mass_start_ms = stalled_in_mass_start_ms;
        run.verdict("--scenario=thundering-herd")
    };
    assert_eq!(of(190, 0.0), Verdict::Ok);
    assert_eq!(of(210, 0.0), Verdict::Slow);
    assert_eq!(of(210, 20.0), Verdict::Ok);
}

#[test]
fn a_server_that_may_have_delayed_loadgen_is_not_ok() {
    let mut run = reads(0, 0, 0);
    run.total.ops.entry(Op::Route).or_default().sent_late = 100;
    for (server_cpus, expected) in [(vec![0], Verdict::Ok), (vec![0, 1], Verdict::Unclear)] {
        (run.machine.tool_cpus, run.machine.server_cpus) = (vec![1], server_cpus);
        assert_eq!(run.verdict(""), expected);
    }
}

#[test]
fn refusals_count_if_they_are_many() {
    let verdict = |words, mut run: Observed, refused, busy| {
        run.samples.entry(Op::Route, Phase::After).errors.server = refused;
        run.findings.faults.insert(Fault::Overloaded, refused);
        run.machine.tool_busy_share = busy;
        run.verdict(words)
    };
    let of = |touched, refused, busy| verdict("", reads(touched, refused, 0), refused, busy);
    assert_eq!(of(0, 4, 0.5), Verdict::Ok);
    assert_eq!(of(0, 6, 0.5), Verdict::Saturated);
    assert_eq!(of(950, 6, 0.5), Verdict::Saturated, "no stall touched them");
    assert_eq!(
        of(0, 6, 0.99),
        Verdict::Saturated,
        "a busy tool may be punctual"
    );
    assert_eq!(of(0, 0, 0.99), Verdict::Ok);
    // A closed-loop run can pass although loadgen is 99 % busy. That is normal whenever the server
    // is faster than loadgen.
    let closed = |refused| verdict("--closed", reads(0, 900, 0), refused, 0.99);
    assert_eq!((closed(0), closed(6)), (Verdict::Ok, Verdict::Saturated));
}

#[test]
fn excluded_requests_neither_fail_a_threshold_nor_hide_a_failure() {
    for (total, server, excluded, expected) in [
        (1000, 0, 100, Verdict::Ok),
        (1000, 0, 101, Verdict::Unclear),
        (1000, 6, 900, Verdict::Slow),
        (40, 4, 0, Verdict::Ok),
        (39, 4, 0, Verdict::Slow),
        (6, 0, 4, Verdict::Ok),
        (4, 0, 4, Verdict::Unclear),
    ] {
        for (stall, lag) in [(excluded, 0), (0, excluded)] {
            let misses = Misses { server, stall, lag };
            let row = Threshold::share("", misses, total, 0.005, Verdict::Slow);
            assert_eq!(row.verdict, expected, "{row:?}");
        }
    }
}

#[test]
fn a_mass_start_that_loadgen_has_delayed_has_no_verdict() {
    let of = |send_delay_s: u64| {
        let mut run = reads(0, 0, 0);
        run.findings.reach(Milestone::BrokerVisible, 0, 8 * SECOND);
        run.samples.entry(Op::Register, Phase::Burst).longest_lag = send_delay_s * SECOND;
        run.verdict("--cold-start")
    };
    assert_eq!([of(2), of(4)], [Verdict::Slow, Verdict::Unclear]);
}

#[test]
fn a_server_that_stops_responding_is_saturated_however_much_it_answered_before() {
    let mut run = reads(0, 1, 0);
    run.findings.faults.insert(Fault::Unanswered, 1);
    for words in ["--closed", "--brokers=10"] {
        assert_eq!(run.verdict(words), Verdict::Saturated);
    }
}

#[test]
fn without_a_verdict_there_is_a_command_that_helps() {
    let remedy = |server_pid, tool: &[usize], server: &[usize], busy| {
        let mut run = reads(900, 0, 900);
        run.machine = Machine {
            server_pid,
            tool_cpus: tool.to_vec(),
            server_cpus: server.to_vec(),
            tool_busy_share: busy,
            ..Machine::default()
        };
        run.judge("--brokers=1000").1.unwrap()
    };
    for (text, command) in [
        (remedy(Some(7), &[1], &[0, 1], 0.5), "taskset -a -c -p 0 7"),
        (remedy(Some(7), &[3], &[0, 1, 2], 0.99), "--cores 2"),
        (remedy(None, &[1], &[], 0.5), " --brokers 500"),
        (remedy(Some(7), &[1], &[0], 0.99), " --brokers 500"),
    ] {
        assert!(text.contains(command), "{text}");
    }
}

#[test]
fn the_advice_names_the_cause() {
    let mut run = reads(900, 0, 900);
    run.machine.other_programs_share = Some(0.8);
    let advice = run.judge("").1.unwrap();
    assert!(
        advice.contains("other programs used 80.0 % of the CPU time"),
        "{advice}"
    );
}

#[test]
fn excluded_requests_are_shown_among_the_slow_ones() {
    let misses = Misses {
        server: 0,
        stall: 9000,
        lag: 700,
    };
    let row = Threshold::share("slow", misses, 9794, 0.005, Verdict::Slow);
    assert_eq!(row.cells()[..3], ["9700 of 9794", "9700", "0"]);
    assert!(row.reason().starts_with("slow: 9700 of 9794, but stalls"));
}

#[test]
fn refused_lists_are_inconclusive_if_a_saturated_loadgen_has_delayed_the_mass_start() {
    for (op, saturated_s, late_s, expected) in [
        (Op::BrokerList, 10, 10, Verdict::Unclear),
        (Op::BrokerList, 1, 10, Verdict::Saturated),
        (Op::BrokerList, 10, 1, Verdict::Saturated),
        (Op::Route, 10, 10, Verdict::Saturated),
    ] {
        let mut run = Observed::default();
        run.findings.reach(Milestone::BrokerVisible, 0, 11 * SECOND);
        run.samples.entry(Op::Register, Phase::Burst).longest_lag = late_s * SECOND;
        run.lag.saturated = saturated_s * SECOND;
        let counts = run.samples.entry(op, Phase::During);
        (counts.total, counts.errors.server) = (1000, 100);
        assert_eq!(run.verdict("--scenario=cold-start"), expected, "{op:?}");
    }
}
