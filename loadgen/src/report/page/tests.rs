//! Tests the page and its charts with made-up runs.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use super::*;
use crate::options::Options;
use crate::report::comparison::{RowText, code_span};
use crate::report::metric::example;
use crate::units::{SECOND, Time};

#[test]
fn a_page_has_all_charts_and_needs_nothing_else() {
    let mut run = example();
    run.seconds = vec![
        Second {
            answered: 5,
            p99_us: 900,
            ..Second::default()
        };
        3
    ];
    let without_lists = render("", &[("", &run)]).unwrap();
    assert!(!without_lists.contains("Brokers that the server lists"));
    run.listed_brokers = vec![(0.0, 7)];
    let page = render("", &[("old <1>", &run), ("new", &run)]).unwrap();
    assert_eq!(page.matches("<svg").count(), 3);
    assert!(page.contains("old &lt;1>") && !page.contains("old <1>"));
    for outside in ["<script", "src=", "href=", "url(", "NaN"] {
        assert!(!page.contains(outside), "{outside}");
    }
}

#[test]
fn no_line_crosses_a_second_without_data() {
    let mut run = example();
    for (at_s, p99_us) in [(0.0, 10), (1.0, 10), (2.0, 0), (3.0, 1000)] {
        run.seconds.push(Second {
            at_s,
            p99_us,
            ..Second::default()
        });
    }
    let curves = time_line(&with_colours(&[("", &run)])).curves;
    let points: Vec<_> = curves.into_iter().map(|(points, _)| points).collect();
    assert_eq!(points, [vec![(0.5, 1.0), (1.5, 1.0)], vec![(3.5, 3.0)]]);
}

#[test]
fn only_html_files_are_pages() {
    assert!(parse_path("a.html").is_ok());
    for wrong in ["a.png", "a.svg", "a"] {
        assert!(parse_path(wrong).unwrap_err().contains("ends in .html"));
    }
}

#[test]
fn the_axes_fit_all_runs() {
    let [short, long] = [(3, 10), (12, 1000)].map(|(seconds, brokers)| {
        let mut run = example();
        (run.options.duration, run.options.brokers) = (Time(seconds * SECOND), brokers);
        run.disturbance.as_mut().unwrap().from_s = seconds as f64 / 3.0;
        run
    });
    for [first, second] in [[&short, &long], [&long, &short]] {
        let runs = with_colours(&[("", first), ("", second)]);
        for chart in [time_line(&runs), brokers(&runs)] {
            assert_eq!(chart.x.0, 0.0..12.0);
            let events = chart.events.iter().map(|(at, _)| *at);
            assert_eq!(Vec::from_iter(events), [1.0, 4.0]);
        }
        assert!(brokers(&runs).y.0.end > 1000.0);
    }
}

#[test]
fn an_event_after_the_end_of_its_run_has_no_marker() {
    for (words, expected) in [
        ("--lose=20% --return-after=5s", &[4.0, 9.0][..]),
        ("--lose=20% --return-after=6s", &[4.0]),
        ("--lose=20% --return-after=20s", &[4.0]),
    ] {
        let mut run = example();
        run.options = Options::parse(words.split(' ')).unwrap();
        run.options.duration = Time(10 * SECOND);
        run.disturbance.as_mut().unwrap().from_s = 4.0;
        // A longer run beside it makes room for the marker.
        let mut longer = example();
        longer.disturbance = None;
        let chart = time_line(&with_colours(&[("", &run), ("", &longer)]));
        let events = chart.events.iter().map(|(at, _)| *at);
        assert_eq!(Vec::from_iter(events), expected, "{words}");
    }
}

#[test]
fn latency_over_time_says_what_it_shows() {
    let page = render("", &[("", &example())]).unwrap();
    assert!(page.contains("each second, all kinds of request together"));
}

#[test]
fn text_in_a_comparison_stays_text() {
    let checked = Checked {
        fail_if: "answers.read < 1".to_owned(),
        failed: true,
        is_undecided: false,
        found: "<i>".to_owned(),
    };
    let html = lead(&ComparisonText {
        heading: "B is **<u>**".to_owned(),
        servers: ["A: `<s> ** x`".to_owned(), code_span("`b` ** ``")],
        rows: vec![RowText {
            cells: ["<q>", "1", "1", "1.000", "", ""].map(str::to_owned),
            is_worse: false,
            is_finding: true,
        }],
        checked: vec![checked],
        ..ComparisonText::default()
    });
    for tag in ["<i>", "<u>", "<s>", "<q>"] {
        assert!(!html.contains(tag) && html.contains(&escape(tag)), "{html}");
    }
    assert_eq!(html.matches("<b>").count(), 1, "{html}");
    assert!(html.contains("<code>`b` &#42;&#42; ``</code>"), "{html}");
}
