//! Tests the ratios, confidence intervals and verdicts of a comparison, using made-up measurements.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use super::*;
use crate::plan::request::Op;
use crate::report::metric::example;

pub(crate) const CPU: &str = "server.cpu_per_request_us";

/// A run in which each request takes `cpu_us` of CPU time.
fn run(cpu_us: f64) -> RunResult {
    let mut run = example();
    run.server.as_mut().unwrap().cpu_per_request_us = Some(cpu_us);
    run
}

/// Builds one round per value in `cpu_us`, which is server B's CPU time per request. A always takes 10 us.
pub(crate) fn rounds(cpu_us: &[f64]) -> Vec<Round> {
    let round = |us: &f64| [vec![run(10.0), run(10.0)], vec![run(*us), run(*us)]];
    cpu_us.iter().map(round).collect()
}

fn verdict(cpu_us: &[f64]) -> Word {
    Row::new(CPU, &rounds(cpu_us), 0.05, 0.05).unwrap().verdict
}

fn close(value: f64, expected: f64) {
    assert!(
        (value - expected).abs() < 5e-4 * expected,
        "{value} and {expected}"
    );
}

#[test]
fn the_interval_is_that_of_students_t() {
    let row = Row::new(CPU, &rounds(&[12.0, 12.5, 11.5]), 0.05, 0.05).unwrap();
    assert_eq!((row.a, row.b), (10.0, 12.0));
    close(row.ratio, 1.725_f64.cbrt());
    // 4.3027 is Student's t for 95 % and two degrees of freedom. 0.041694 is the standard deviation of the
    // logarithms of the three ratios.
    let reach = 4.3027 * 0.041_694 / 3_f64.sqrt();
    let (low, high) = row.interval.unwrap();
    close(low, (row.ratio.ln() - reach).exp());
    close(high, (row.ratio.ln() + reach).exp());
}

#[test]
fn a_difference_must_be_shown_and_must_matter() {
    assert_eq!(verdict(&[12.0, 12.1, 11.9, 12.0, 12.0]), Word::Slower);
    assert_eq!(verdict(&[8.0, 8.1, 7.9, 8.0, 8.0]), Word::Faster);
    assert_eq!(
        verdict(&[10.3, 10.31, 10.29, 10.3, 10.3]),
        Word::NoDifference,
        "shown, but 3 %"
    );
    assert_eq!(
        verdict(&[14.0, 9.0, 15.0, 8.0, 13.0]),
        Word::CannotTell,
        "large, but not shown"
    );
    assert_eq!(
        verdict(&[10.1, 10.1, 10.1, 10.1, 11.5]),
        Word::CannotTell,
        "one disturbed round"
    );
}

#[test]
fn of_a_single_pair_only_a_large_regression_counts() {
    assert_eq!(verdict(&[14.0]), Word::CannotTell);
    assert_eq!(verdict(&[100.0]), Word::Slower);
    assert_eq!(verdict(&[1.0]), Word::CannotTell);
}

#[test]
fn more_responses_are_better() {
    let with = |per_s: f64| {
        let mut run = run(10.0);
        run.requests.get_mut(&Op::Route).unwrap().answered_per_s = per_s;
        run
    };
    let rounds = [300.0, 310.0].map(|per_s| [vec![with(100.0)], vec![with(per_s)]]);
    let row = Row::new("requests.route.answered_per_s", &rounds, 0.05, 0.05).unwrap();
    assert_eq!(row.verdict, Word::Faster);
}

#[test]
fn only_primary_metrics_decide() {
    let rounds = rounds(&[20.0, 20.0, 20.0]);
    let (word, rows) = compare(&rounds, None, &[CPU.to_owned()], 0.05, ERROR).unwrap();
    assert_eq!((word, rows[0].is_primary), (Word::Slower, true));
    let of_cpu = rows.iter().filter(|row| row.metric == CPU);
    assert_eq!(of_cpu.count(), 1);
    assert!(
        rows.iter().all(|row| row.a > 0.0),
        "a ratio needs two numbers"
    );
    let (word, _) = compare(
        &rounds,
        None,
        &["requests.route.p99_us".to_owned()],
        0.05,
        ERROR,
    )
    .unwrap();
    assert_eq!(word, Word::NoDifference);
    let missing = compare(&rounds, None, &["server.gone".to_owned()], 0.05, ERROR);
    assert!(missing.unwrap_err().contains("server.gone"));
}
