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
    Row::of_runs(CPU, &rounds(cpu_us), 0.05).unwrap().verdict
}

fn close(value: f64, expected: f64) {
    assert!(
        (value - expected).abs() < 5e-4 * expected,
        "{value} and {expected}"
    );
}

#[test]
fn the_interval_is_that_of_students_t() {
    let row = Row::of_runs(CPU, &rounds(&[12.0, 12.5, 11.5]), 0.05).unwrap();
    close(row.a, 10.0);
    close(row.b, 10.0 * row.ratio);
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
        verdict(&[10.2, 10.21, 10.19, 10.2, 10.2]),
        Word::NoDifference,
        "shown, but less than half the margin"
    );
    assert_eq!(verdict(&[10.3, 10.31, 10.29, 10.3, 10.3]), Word::Slower);
    assert_eq!(
        verdict(&[9.0, 7.0, 10.0, 8.0, 9.5]),
        Word::NoDifference,
        "an uncertain gain holds up no pass"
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
    let rounds = [300.0, 310.0, 305.0].map(|per_s| [vec![with(100.0)], vec![with(per_s)]]);
    let row = Row::of_runs("requests.route.answered_per_s", &rounds, 0.05).unwrap();
    assert_eq!(row.verdict, Word::Faster);
}

#[test]
fn only_primary_metrics_decide() {
    let rounds = rounds(&[20.0, 20.0, 20.0]);
    let rows = compare(&rounds, None, &[CPU.to_owned()], 0.05).unwrap();
    assert_eq!((overall(&rows), rows[0].is_primary), (Word::Slower, true));
    let of_cpu = rows.iter().filter(|row| row.metric == CPU);
    assert_eq!(of_cpu.count(), 1);
    assert!(
        rows.iter().all(|row| row.a > 0.0),
        "a ratio needs two numbers"
    );
    let rows = compare(&rounds, None, &["requests.route.p99_us".to_owned()], 0.05).unwrap();
    assert_eq!(overall(&rows), Word::NoDifference);
    let missing = compare(&rounds, None, &["server.gone".to_owned()], 0.05);
    assert!(missing.unwrap_err().contains("server.gone"));
}

/// Adds pairs with this noise until the rule has a verdict, as a comparison does.
fn verdict_of_pairs(rng: &mut fastrand::Rng, effects: &[f64], noise: f64) -> Word {
    let mut values = vec![Vec::new(); effects.len()];
    for count in 1.. {
        for (values, effect) in values.iter_mut().zip(effects) {
            let normal = (0..12).map(|_| rng.f64()).sum::<f64>() - 6.0;
            values.push([1.0, (1.0 + effect) * (noise * normal).exp()]);
        }
        let row = |values: &Vec<_>| Row {
            is_primary: true,
            ..Row::new(CPU, values, 0.05, false)
        };
        if count >= 6
            && let rows = Vec::from_iter(values.iter().map(row))
            && open_rows(&rows).is_empty()
        {
            return overall(&rows);
        }
    }
    unreachable!()
}

#[test]
fn looks_after_each_pair_raise_few_false_alarms_and_miss_few_regressions() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut count_alarms = |effect| {
        let effects = [effect, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0];
        let verdicts = (0..100).map(|_| verdict_of_pairs(&mut rng, &effects, 0.02));
        verdicts
            .filter(|it| matches!(it, Word::Slower | Word::Mixed))
            .count()
    };
    let [false_alarms, found] = [0.0, 0.05].map(&mut count_alarms);
    assert!(false_alarms <= 5 && found >= 90, "{false_alarms}, {found}");
}

#[test]
fn a_trimmed_row_shows_the_figures_that_its_ratio_rests_on() {
    let values = [
        [500.0, 500.0],
        [90_000.0, 700.0],
        [600.0, 660.0],
        [550.0, 95_000.0],
        [700.0, 700.0],
    ];
    let row = Row::new("requests.route.p99_us", &values, 0.25, true);
    close(row.ratio, 1.1_f64.cbrt());
    close(row.b / row.a, row.ratio);
    assert!(row.b < 700.0);
}
