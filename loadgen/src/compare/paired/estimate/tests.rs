//! Tests the verdicts and the stopping rule of a paired comparison, using made-up pairs.

use std::assert_matches;
use std::convert::Infallible;

use super::*;
use crate::compare::ratio::overall;

const MAX_ROUNDS: usize = 28;
const READ_CPU: &str = "open_loop.route.cpu_us";

/// Runs a comparison on made-up data, and returns the verdict and the number of rounds. `ratio` supplies
/// the ratio B/A, given a metric's name and the number of the measurement.
fn decide(min_effect: f64, ratio: impl FnMut(&str, usize) -> f64) -> (Word, usize) {
    let rows = rows(min_effect, 100, ratio);
    (overall(&rows), rows[0].rounds.len())
}

fn rows(min_effect: f64, samples: usize, ratio: impl FnMut(&str, usize) -> f64) -> Vec<Row> {
    let estimates = analyse(min_effect, samples, MAX_ROUNDS, ratio);
    estimates.into_iter().map(|estimate| estimate.row).collect()
}

fn analyse(
    min_effect: f64,
    samples: usize,
    max_rounds: usize,
    mut ratio: impl FnMut(&str, usize) -> f64,
) -> Vec<Estimate> {
    let analysis = Analysis {
        primary: &[],
        min_effect,
        min_rounds: 5,
    };
    let mut pair = |number| {
        METRICS
            .map(|metric| {
                let values = [1.0, ratio(metric.name, number)];
                (metric.name, Reading { values, samples })
            })
            .into()
    };
    let Ok(estimates) = analysis.run(
        |rounds| rounds < max_rounds,
        |round| Ok::<_, Infallible>([pair(2 * round - 2), pair(2 * round - 1)]),
    );
    estimates
}

fn only(name: &str, ratios: &[f64]) -> impl FnMut(&str, usize) -> f64 {
    move |metric, pair| {
        if metric == name {
            ratios[pair % ratios.len()]
        } else {
            1.0
        }
    }
}

#[test]
fn each_primary_metric_decides_by_itself() {
    for metric in METRICS {
        let worse = if is_gain(metric.name) { 0.3 } else { 3.0 };
        let expected = if metric.is_primary() {
            Word::Slower
        } else {
            Word::NoDifference
        };
        assert_eq!(
            decide(0.03, only(metric.name, &[worse])),
            (expected, 5),
            "{metric:?}"
        );
    }
}

#[test]
fn noise_adds_rounds_until_the_target_precision_or_the_time_limit() {
    let of = |noise: f64| decide(0.05, only(READ_CPU, &[noise, 1.0 / noise]));
    assert_eq!(of(1.01), (Word::NoDifference, 5));
    assert_eq!(of(1.03), (Word::NoDifference, 15));
    assert_eq!(of(1.3), (Word::CannotTell, MAX_ROUNDS));
}

#[test]
fn each_verdict_follows_from_the_interval_in_its_row() {
    let mut seen = Vec::new();
    for (percent, noise) in [(2, 1.08), (8, 1.15), (8, 1.22)] {
        let ratios = [noise, 1.0 / noise].map(|noise| noise * f64::from(100 + percent) / 100.0);
        let rows = rows(0.05, 100, only(READ_CPU, &ratios));
        let row = rows
            .iter()
            .find(|row| row.metric == READ_CPU)
            .expect("a row");
        let by_interval = match row.interval.expect("an interval") {
            (low, _) if low > 1.0 && row.ratio >= 1.05 => Word::Slower,
            (low, high) if low >= 1.0 / 1.05 && high <= 1.05 => Word::NoDifference,
            _ => Word::CannotTell,
        };
        assert_eq!(row.verdict, by_interval, "{row:?}");
        seen.push(row.verdict);
    }
    assert_eq!(seen, [Word::NoDifference, Word::Slower, Word::CannotTell]);
}

#[test]
fn a_p99_of_too_few_samples_has_no_verdict_and_adds_no_rounds() {
    for row in rows(0.05, 99, only("requests.change.p99_us", &[0.1])) {
        let is_p99 = row.metric.ends_with("p99_us");
        assert_eq!(row.verdict == Word::CannotTell, is_p99, "{row:?}");
        assert_eq!((row.interval.is_none(), row.rounds.len()), (is_p99, 5));
    }
}

#[test]
fn work_in_a_minority_of_the_pairs_is_a_regression() {
    assert_eq!(
        decide(0.03, only(READ_CPU, &[1.0, 1.0, 1.5])).0,
        Word::Slower
    );
}

#[test]
fn an_improvement_does_not_end_the_search_for_a_regression() {
    let mut noisy = only(READ_CPU, &[1.0, 1.2]);
    let ratio = |metric: &str, pair| {
        if metric == "requests.change.cpu_us" {
            0.5
        } else {
            noisy(metric, pair)
        }
    };
    assert_eq!(decide(0.03, ratio).0, Word::Mixed);
}

#[test]
fn equal_servers_rarely_differ_despite_many_metrics_and_analyses() {
    let mut rng = fastrand::Rng::with_seed(1);
    let verdicts = (0..100).map(|_| decide(0.0, |_, _| (9.0 * (rng.f64() - rng.f64())).exp()).0);
    let false_alarms = verdicts
        .filter(|verdict| *verdict != Word::CannotTell)
        .count();
    assert!(false_alarms <= 5, "{false_alarms}");
}

const TAIL: &str = "during_registration.route.p90_us";

/// Analyses made-up pairs in which only `metric` differs, and returns its row. `ratio` gets the pair's index.
fn row_within(max_rounds: usize, metric: &str, ratio: impl FnMut(usize) -> f64) -> Row {
    estimate_within(max_rounds, metric, ratio).row
}

fn estimate_within(
    max_rounds: usize,
    metric: &str,
    mut ratio: impl FnMut(usize) -> f64,
) -> Estimate {
    let ratio = |name: &str, pair| if name == metric { ratio(pair) } else { 1.0 };
    let mut estimates = analyse(0.05, 100, max_rounds, ratio).into_iter();
    estimates.find(|it| it.row.metric == metric).expect("a row")
}

/// A factor within 6 % of 1.
fn noise(rng: &mut fastrand::Rng) -> f64 {
    (0.06 * (rng.f64() - rng.f64())).exp()
}

/// The factor by which a pause raises a latency: from 5 to 100.
fn pause(rng: &mut fastrand::Rng) -> f64 {
    5.0 * 20_f64.powf(rng.f64())
}

/// Counts the verdict among 200 comparisons of at most 20 pairs, in each of which A and B pause with these
/// probabilities.
fn count(verdict: Word, probabilities: [f64; 2], factor_of_b: f64) -> usize {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut ratio = |_| {
        let [a, b] = probabilities.map(|of| if rng.f64() < of { pause(&mut rng) } else { 1.0 });
        factor_of_b * noise(&mut rng) * b / a
    };
    let rows = (0..200).map(|_| row_within(10, TAIL, &mut ratio));
    rows.filter(|row| row.verdict == verdict).count()
}

#[test]
fn a_few_disturbed_pairs_leave_a_latency_its_verdict_but_count_as_cpu_time() {
    let ratio = |pair| match pair {
        2 => 100.0,
        7 => 0.2,
        13 => 40.0,
        _ => [0.99, 1.01][pair % 2],
    };
    assert_eq!(row_within(10, TAIL, ratio).verdict, Word::NoDifference);
    let cpu = row_within(10, READ_CPU, ratio);
    assert!(
        cpu.verdict == Word::CannotTell && cpu.ratio > 1.39,
        "{cpu:?}"
    );
}

#[test]
fn equal_servers_pass_although_three_of_twenty_pairs_are_disturbed_on_average() {
    assert!(count(Word::NoDifference, [0.075; 2], 1.0) >= 180);
    assert_eq!(count(Word::Slower, [0.075; 2], 1.0), 0);
}

#[test]
fn disturbed_pairs_do_not_hide_a_regression_of_latency() {
    assert!(count(Word::Slower, [0.075; 2], 1.5) >= 180);
}

#[test]
fn a_pause_of_b_in_every_third_pair_never_passes() {
    for metric in METRICS.into_iter().filter(|it| it.is_latency()) {
        for (max_rounds, factor) in [5, 7, 10, MAX_ROUNDS]
            .into_iter()
            .flat_map(|it| [(it, 3.0), (it, 100.0)])
        {
            for first in 0..3 {
                let ratio = |pair| if pair % 3 == first { factor } else { 1.0 };
                let row = row_within(max_rounds, metric.name, ratio);
                assert_matches!(row.verdict, Word::Slower | Word::CannotTell, "{row:?}");
            }
        }
    }
}

/// The first analysis sees ten pairs, and a trimmed mean leaves out two of B's pauses there.
#[test]
fn a_pause_of_b_in_a_third_of_the_pairs_does_not_pass_if_it_is_rare_at_first() {
    for early in 1..=2 {
        let ratio = |pair| {
            if pair < early || pair >= 13 + early {
                10.0
            } else {
                1.0
            }
        };
        let row = row_within(10, TAIL, ratio);
        assert_eq!((row.verdict, row.rounds.len()), (Word::CannotTell, 10));
    }
}

/// By chance, such a server has at most three pauses in twenty pairs in 6 % of the comparisons.
#[test]
fn a_pause_of_b_with_a_probability_of_a_third_passes_only_if_it_was_hardly_seen() {
    assert!(count(Word::NoDifference, [0.0, 1.0 / 3.0], 1.0) <= 20);
}

#[test]
fn enough_pairs_show_a_pause_of_b_in_every_third_pair_as_a_regression() {
    let ratio = only(TAIL, &[1.0, 1.0, 20.0]);
    assert_eq!(decide(0.05, ratio).0, Word::Slower);
}

#[test]
fn a_note_counts_the_pauses_if_mostly_b_has_them() {
    let note = |paused_pairs| {
        let ratio = |pair| if pair < paused_pairs { 4.0 } else { 1.0 };
        estimate_within(10, TAIL, ratio).pause_note()
    };
    assert_eq!(note(3), None);
    assert!(
        note(4)
            .expect("a note")
            .contains("for B in 4 of 20 pairs, and for A in 0")
    );
}

#[test]
fn a_ratio_within_the_minimum_effect_is_no_pause() {
    // B takes four times as long in every other pair, and only a factor of five matters.
    assert_eq!(decide(4.0, only(TAIL, &[1.0, 4.0])).0, Word::NoDifference);
}

#[test]
fn disturbed_pairs_do_not_hide_a_regression_that_looks_like_a_pause_in_every_pair() {
    let ratio = |pair| if pair % 10 == 3 { 0.001 } else { 4.0 };
    let row = row_within(5, TAIL, ratio);
    assert!(
        row.verdict == Word::Slower && (row.ratio - 4.0).abs() < 1e-9,
        "{row:?}"
    );
}
