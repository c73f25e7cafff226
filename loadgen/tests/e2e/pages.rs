//! The pages of stored results say what the terminal says.

use serde_json::{Value, json};
use testkit::harness::Home;

use crate::released::{PAIRED_0_8_0, RELEASE_0_8_0};
use crate::tool::{loadgen, output};

/// Runs loadgen beside `a.json`, a result of 0.8.0, and its edited copy `b.json`. Returns the output and the page.
fn draw(edit: impl Fn(&mut Value), line: &str, code: i32) -> (String, String) {
    let (home, mut b) = (Home::new(), serde_json::from_str(RELEASE_0_8_0).unwrap());
    edit(&mut b);
    std::fs::write(home.path("a.json"), RELEASE_0_8_0).unwrap();
    std::fs::write(home.path("b.json"), b.to_string()).unwrap();
    let (found, text) = output(loadgen().current_dir(home.path("")).args(line.split(' ')));
    assert_eq!(found, code, "{text}");
    (
        text,
        std::fs::read_to_string(home.path("loadgen.html")).unwrap_or_default(),
    )
}

/// The text with which a page starts, without tags.
pub(crate) fn first_section(page: &str) -> String {
    let section = &page[page.find("<section").unwrap()..page.find("</section>").unwrap()];
    let texts = section.split('<').filter_map(|part| part.split_once('>'));
    texts.map(|(_, text)| text).collect()
}

pub(crate) fn assert_no_figure_spans_phases(page: &str) {
    assert!(page.contains("those of the closed loop"));
    for wrong in ["% busy", "over time", "no stall"] {
        assert!(!page.contains(wrong), "{wrong}");
    }
}

#[test]
fn the_page_of_a_comparison_starts_with_its_verdict_conditions_and_ratios() {
    for (factor, code, heading, outcome) in [
        (3.0, 6, "B is slower than A", "FAILED"),
        (0.25, 0, "B is faster than A", "passed"),
    ] {
        let scale = |b: &mut Value| {
            let cpu = &mut b["server"]["cpu_per_request_us"];
            *cpu = json!(cpu.as_f64().unwrap() * factor);
        };
        let line = "compare a.json,a.json b.json,b.json --fail-if=slower --html=loadgen.html";
        let (text, page) = draw(scale, line, code);
        let top = first_section(&page);
        assert!(top.contains(" --route-width 2.0 "), "{top}");
        assert!(text.replace("**", "").contains(heading), "{text}");
        assert!(
            top.starts_with(&format!("{heading}fail if slower: {outcome}")),
            "{top}"
        );
        assert!(
            top.contains(&format!("{factor:.3} to {factor:.3}")),
            "{top}"
        );
        let is_slower = factor > 1.0;
        assert_eq!(page.contains("<h2 class=worse>"), is_slower);
        let marked = Vec::from_iter(page.split("<tr class=worse>").skip(1));
        // The row stands among the findings, and among all figures.
        assert_eq!(marked.len(), 2 * usize::from(is_slower));
        let metric = "<td><b>server.cpu_per_request_us<";
        assert!(marked.iter().all(|row| row.starts_with(metric)));
    }
}

#[test]
fn stored_text_does_not_break_the_markdown_of_a_comparison() {
    let edit = |b: &mut Value| {
        b["options"]["server"] = json!("`which namesrv` -Da=1\n\n# -Db=2");
        b["host"] = json!("a host\r\n# with two lines");
    };
    let (text, page) = draw(edit, "compare b.json b.json --html=loadgen.html", 0);
    let lines = Vec::from_iter(text.lines());
    let [.., host, command, "", "</details>"] = lines[..] else {
        panic!("{text}");
    };
    assert!(
        host.starts_with("- loadgen ") && host.ends_with("with two lines"),
        "{text}"
    );
    assert!(
        command.starts_with("- `` loadgen ") && command.ends_with(" ``"),
        "{text}"
    );
    assert!(command.contains("-Da=1") && command.contains("-Db=2"));
    assert!(first_section(&page).contains("`which namesrv` -Da=1"));
}

#[test]
fn the_page_of_a_stored_run_has_its_failed_condition_and_its_whole_command() {
    let fail = |b: &mut Value| {
        b["checked"] =
            json!([{"fail_if": "server.cpu_per_request_us > 1", "failed": true, "found": "9 us"}]);
        b["exit_code"] = json!(6);
    };
    let (_, page) = draw(fail, "report b.json", 0);
    let top = first_section(&page);
    assert!(top.starts_with("OK, but a condition FAILED"), "{top}");
    assert!(
        top.contains("fail if server.cpu_per_request_us > 1: FAILED, found 9 us"),
        "{top}"
    );
    assert!(page.contains(" --route-width 2.0 "));
    assert!(!draw(fail, "report a.json", 0).1.contains("FAILED"));
}

#[test]
fn a_stored_pair_has_no_figure_that_spans_phases() {
    let paired = |b: &mut Value| *b = serde_json::from_str(PAIRED_0_8_0).unwrap();
    assert_no_figure_spans_phases(&draw(paired, "report b.json", 0).1);
}

#[test]
fn runs_with_other_route_widths_are_not_compared() {
    let widen = |b: &mut Value| b["route_width"] = json!(20.0);
    for line in [
        "compare a.json b.json",
        "--baseline=a.json --route-width=20 --server=127.0.0.1:1",
    ] {
        let (text, _) = draw(widen, line, 1);
        assert!(
            text.contains("different options") && text.contains("[--route-width 20.0]"),
            "{text}"
        );
    }
    let (text, _) = draw(
        |b| b["route_width"] = Value::Null,
        "compare a.json b.json",
        0,
    );
    assert!(text.contains("warning: the loads differ"), "{text}");
}
