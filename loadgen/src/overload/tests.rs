//! Each rule of the verdict says no to a run that breaks only that rule.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use super::verdict::Evidence;
use super::*;
use crate::judge::lag::LagReport;
use crate::judge::measure::{Findings, Interval, Milestone};
use crate::judge::verdict::{Machine, Verdict};
use crate::judge::{Fault, Finding};
use crate::plan::request::Op;
use crate::report::extended::Overload;
use crate::units::MILLISECOND;

#[derive(Default)]
struct Outcome {
    total: Interval,
    findings: Findings,
    machine: Machine,
    overload: Overload,
    lag: LagReport,
}

impl Outcome {
    fn read(&mut self, period: usize, count: u32, ms: Nanos) {
        let all = self.total.ops.entry(Op::Route).or_default();
        for _ in 0..count {
            all.with_stalls.record(ms * MILLISECOND);
            self.total.periods[period].record(ms * MILLISECOND);
        }
    }

    fn reach(&mut self, reached_multiple: f64) {
        self.overload.cpu.get_or_insert_default().reached_multiple = reached_multiple;
    }
}

/// Plants a fault in a good run, in which the server refused many lists.
#[track_caller]
fn expect(verdict: Verdict, reason: &str, plant: fn(&mut Outcome)) {
    let mut run = Outcome::default();
    (0..3).for_each(|period| run.read(period, 1000, 99));
    run.reach(2.9);
    run.overload.wanted_multiple = 3.0;
    (run.overload.dead_masters, run.overload.new_masters) = (1, 1);
    run.overload.during.refused_lists = 9000;
    run.overload.recovering.refused_lists = 1000;
    run.findings.faults.insert(Fault::Overloaded, 10_000);
    run.findings.reach(Milestone::ChangeVisible, 0, SECOND);
    run.findings.reach(Milestone::BrokerGone, 0, SECOND);
    plant(&mut run);
    let evidence = Evidence {
        options: &Options::parse(["--scenario=overload"]).unwrap(),
        total: &run.total,
        findings: &run.findings,
        machine: &run.machine,
        overload: &run.overload,
        lag: &run.lag,
    };
    let (found, reasons) = evidence.decide();
    assert_eq!(found, verdict, "{reasons:?}");
    assert!(reasons.concat().contains(reason), "{reasons:?}");
}

#[test]
fn one_in_a_hundred_route_reads_may_be_slow_or_refused() {
    expect(Verdict::Ok, "", |run| run.read(1, 10, 101));
    expect(Verdict::Slow, "during the overload, 11", |run| {
        run.read(1, 11, 101)
    });
    expect(Verdict::Slow, "in the run, 31", |run| run.read(2, 31, 101));
    expect(Verdict::Slow, "11 were refused", |run| {
        run.overload.during.refused_routes = 11
    });
}

#[test]
fn nothing_may_fail_after_the_recovery() {
    expect(Verdict::Saturated, "10s after", |run| {
        run.overload.after.refused_lists = 1
    });
    expect(Verdict::Saturated, "10s after", |run| {
        run.overload.after.timeouts = 1
    });
}

#[test]
fn every_new_master_must_be_visible_in_time() {
    expect(Verdict::Slow, "1 of 2 new", |run| {
        run.overload.new_masters = 2
    });
    expect(Verdict::Slow, "--visible-within", |run| {
        run.findings.reach(Milestone::ChangeVisible, 0, 6 * SECOND);
    });
}

#[test]
fn a_run_that_proves_too_little_has_no_verdict() {
    expect(Verdict::Unclear, "only 2.00", |run| run.reach(2.0));
    expect(Verdict::Unclear, "not be measured", |run| {
        run.overload.cpu = None
    });
    expect(Verdict::Unclear, "--duration=117s", |run| {
        run.overload.dead_masters = 2
    });
    expect(Verdict::Unclear, "no route read", |run| {
        run.total = Interval::default()
    });
}

#[test]
fn a_busy_machine_excuses_slow_reads_but_no_lost_broker() {
    expect(Verdict::Unclear, "quieter", |run| {
        run.machine.stolen_share = 0.2;
        run.read(1, 11, 101);
    });
    expect(Verdict::Unclear, "keep up", |run| {
        run.lag.longest_us = 2_000_000;
        run.read(1, 11, 101);
    });
    expect(Verdict::WrongAnswers, "is missing", |run| {
        run.machine.stolen_share = 0.2;
        run.findings.fault(Finding::new(Fault::Lost, ""));
    });
}

#[test]
fn a_broker_that_the_tool_may_have_lost_gives_no_verdict() {
    expect(Verdict::Unclear, "--brokers 5000", |run| {
        run.lag.dismissed.insert(Fault::Lost, 1);
    });
}

#[test]
fn a_server_is_not_slow_if_its_other_work_alone_fills_its_cpu_time() {
    expect(Verdict::Unclear, "without lists", |run| {
        let cpu = run.overload.cpu.get_or_insert_default();
        (cpu.others_share, cpu.granted_share) = (0.071, 0.086);
        run.read(1, 11, 101);
    });
    expect(Verdict::Slow, "during the overload", |run| {
        let cpu = run.overload.cpu.get_or_insert_default();
        (cpu.others_share, cpu.granted_share) = (0.071, 0.1);
        run.read(1, 11, 101);
    });
}

#[test]
fn reads_that_stalls_or_lag_explain_neither_accuse_nor_acquit_the_server() {
    fn read_slowly(run: &mut Outcome, count: u32) {
        run.read(1, count, 101);
        let reads = run.total.ops.get_mut(&Op::Route).unwrap();
        (reads.slow_by_stalls, reads.slow_by_tool) = (4, 6);
    }
    expect(Verdict::Ok, "", |run| read_slowly(run, 10));
    expect(Verdict::Unclear, "explain 10", |run| read_slowly(run, 20));
    expect(Verdict::Slow, "overload, 21", |run| read_slowly(run, 21));
    expect(Verdict::Saturated, "10s after", |run| {
        read_slowly(run, 20);
        run.overload.after.timeouts = 1;
    });
}

#[test]
fn the_default_multiple_leaves_room_for_the_work_without_lists() {
    let multiples = [0.0, 0.05, 0.11, 0.4].map(|others| fitting_multiple(0.53, others));
    assert_eq!(multiples, [3.0, 3.0, 1.9, 1.2]);
}

#[test]
fn the_cost_of_lists_includes_those_that_were_not_sent() {
    let sample = |at, cpu, list_bytes| Sample {
        at,
        cpu,
        list_bytes,
    };
    let share = |cpu, bytes| lists_share([sample(0, 0, 0), sample(1000, cpu, bytes)], 0.25, 1.0);
    assert_eq!([share(750, 1000), share(750, 500)], [Some(0.5), Some(1.0)]);
    assert_eq!([share(750, 100), share(200, 1000)], [None, None]);
}

#[test]
fn a_run_must_outlast_the_recovery() {
    let checked = |word| check(&Options::parse(["--scenario=overload", word]).unwrap());
    assert_eq!(checked("--duration=51s"), Ok(()));
    assert!(checked("--duration=50s").unwrap_err().ends_with("=51s"));
    assert!(checked("--closed").unwrap_err().ends_with("--closed"));
}

#[test]
fn a_baseline_supplies_its_multiple_unless_one_is_given() {
    let baseline = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&baseline, r#"{"overload": {"wanted_multiple": 2.1}}"#).unwrap();
    let inherited = |overload| {
        let mut extra = crate::options::ExtraOptions {
            overload,
            ..Default::default()
        };
        extra.inherit(baseline.path()).unwrap();
        extra.overload
    };
    assert_eq!([None, Some(0.0)].map(inherited), [Some(2.1), Some(0.0)]);
}
