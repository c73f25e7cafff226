//! Tests that breaking any single threshold is enough to change the verdict of a run.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use super::*;
use crate::judge::Fault;
use crate::judge::measure::Milestone;
use crate::judge::samples::Misses;
use crate::plan::request::Op;
use crate::units::SECOND;

/// Builds the totals of 1,000 route reads, of which `touched` were delayed by stalls of the machine.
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
    let of = |touched, slow, by_stalls| verdict("", &requests(touched, slow, by_stalls), 0, 0.5);
    assert_eq!(of(0, 5, 0), Verdict::Ok);
    let nothing = Interval::default();
    assert_eq!(verdict("", &nothing, 0, 0.5), Verdict::Unclear);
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
        let mut total = requests(0, 0, 0);
        let rare = total.ops.entry(op).or_default();
        (0..3).for_each(|_| rare.with_stalls.record(1000));
        rare.slow = 3;
        assert_eq!(verdict("", &total, 0, 0.5), Verdict::Slow, "{op:?}");
        assert_eq!(verdict("", &total, 3, 0.5), Verdict::Saturated, "{op:?}");
    }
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
fn a_server_that_may_have_delayed_loadgen_is_not_ok() {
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
    let of = |touched, refused, busy| verdict("", &requests(touched, refused, 0), refused, busy);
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
    let closed = |refused| verdict("--closed", &requests(0, 900, 0), refused, 0.99);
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
        let (mut total, mut findings) = (requests(0, 0, 0), Findings::default());
        findings.reach(Milestone::BrokerVisible, 0, 8_000_000_000);
        let registrations = total.ops.entry(Op::Register).or_default();
        registrations
            .send_delay
            .record(send_delay_s * 1_000_000_000);
        let options = Options::parse(["--cold-start"]).unwrap();
        decide(&options, &total, &findings, &Machine::default()).0
    };
    assert_eq!([of(2), of(4)], [Verdict::Slow, Verdict::Unclear]);
}

#[test]
fn a_server_that_stops_responding_is_saturated_however_much_it_answered_before() {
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
        decide(
            &options,
            &requests(900, 0, 900),
            &Findings::default(),
            &machine,
        )
        .1
        .concat()
    };
    for (text, command) in [
        (remedy(Some(7), &[1], &[0, 1], 0.5), "taskset -a -c -p 0 7"),
        (remedy(Some(7), &[3], &[0, 1, 2], 0.99), "--cores 2"),
        (remedy(None, &[1], &[], 0.5), "loadgen --brokers 500"),
        (remedy(Some(7), &[1], &[0], 0.99), "loadgen --brokers 500"),
    ] {
        assert!(text.contains(command), "{text}");
    }
}

#[test]
fn refused_lists_are_inconclusive_if_a_saturated_loadgen_has_delayed_the_mass_start() {
    for (op, saturated_s, late_s, expected) in [
        (Op::BrokerList, 10, 10, Verdict::Unclear),
        (Op::BrokerList, 1, 10, Verdict::Saturated),
        (Op::BrokerList, 10, 1, Verdict::Saturated),
        (Op::Route, 10, 10, Verdict::Saturated),
    ] {
        let options = &Options::parse(["--scenario=cold-start"]).unwrap();
        let (mut samples, mut findings) = (Samples::default(), Findings::default());
        findings.reach(Milestone::BrokerVisible, 0, 11 * SECOND);
        samples.entry(Op::Register, Phase::Burst).longest_lag = late_s * SECOND;
        let counts = samples.entry(op, Phase::During);
        (counts.total, counts.errors.server) = (1000, 100);
        let run = Measurements {
            options,
            limits: Limits::new(options, &ExtraOptions::default()),
            total: &Interval::default(),
            samples: &samples,
            findings: &findings,
            machine: &Machine::default(),
            lag: &LagReport {
                saturated: saturated_s * SECOND,
                ..LagReport::default()
            },
        };
        assert_eq!(conclude(&run.thresholds()).0, expected, "{op:?}");
    }
}
