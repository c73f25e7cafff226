//! A script can trust loadgen's files, exit codes and messages.

use serde_json::{Value, json};
use testkit::harness::{Home, Server};

use crate::lag::TINY;
use crate::released::RELEASE_0_11_0;
use crate::tool::{SMALL, loadgen, output};

const OLD: &str = include_str!("../released/run-0.6.0.json");

#[test]
fn a_failed_condition_is_in_the_file_and_the_exit_code_despite_a_closed_pipe() {
    let server = Server::start();
    let (_, pipe) = std::io::pipe().unwrap();
    let status = loadgen()
        .current_dir(server.home.path(""))
        .args(SMALL)
        .args(TINY.split(' '))
        .arg(format!("--server={}", server.address))
        .args([
            "--json=r.json",
            "--html=r.html",
            "--fail-if=requests.route.from_due.p99_us > 0",
        ])
        .stdout(pipe.try_clone().unwrap())
        .stderr(pipe)
        .status();
    assert_eq!(status.unwrap().code(), Some(6));
    let file: Value = serde_json::from_str(&server.home.read("r.json")).unwrap();
    assert_eq!(file["exit_code"], 6);
    assert_eq!(file["checked"][0]["failed"], true);
    let page = server.home.read("r.html");
    assert!(page.contains("route read (105)"));
    let top = crate::pages::first_section(&page);
    assert!(
        top.contains("fail if requests.route.from_due.p99_us > 0: FAILED"),
        "{top}"
    );
}

/// Runs `compare` beside the result `old.json` of an earlier release, `new.json` with a far lower p50, and
/// `slow.json` with a far higher one.
fn compare(words: &str) -> String {
    let (home, mut new) = (Home::new(), serde_json::from_str::<Value>(OLD).unwrap());
    new["lag"]["unstamped_share"] = json!(0.0);
    new["requests"]["route"]["p50_us"] = json!(2);
    std::fs::write(home.path("old.json"), OLD).unwrap();
    std::fs::write(home.path("new.json"), new.to_string()).unwrap();
    new["requests"]["route"]["p50_us"] = json!(20_000);
    std::fs::write(home.path("slow.json"), new.to_string()).unwrap();
    output(
        loadgen()
            .current_dir(home.path(""))
            .arg("compare")
            .args(words.split(' ')),
    )
    .1
}

#[test]
fn latencies_of_two_methods_are_not_comparable() {
    let mixed = compare("old.json new.json --fail-if=slower");
    assert!(
        mixed.contains("is excluded, but the latencies are not comparable"),
        "{mixed}"
    );
    assert!(compare("old.json slow.json").contains("B is **slower**"));
    for alike in ["old.json old.json", "slow.json new.json"] {
        assert!(!compare(alike).contains("not comparable"), "{alike}");
    }
}

#[test]
fn a_large_minimum_effect_without_a_percent_sign_gets_a_warning() {
    for (given, is_suspicious) in [("1", true), ("100%", false), ("0.02", false)] {
        let text = compare(&format!("old.json old.json --min-effect {given}"));
        assert_eq!(
            text.contains(&format!("Did you mean {given}%?")),
            is_suspicious,
            "{text}"
        );
    }
}

#[test]
fn an_interval_of_two_different_rounds_is_readable() {
    let text = compare("new.json,slow.json slow.json,new.json --fail-if=requests.route.p50_us>2x");
    let mut numbers = text.split(|c: char| !c.is_ascii_digit());
    assert!(
        text.contains("to >1000") && numbers.all(|digits| digits.len() < 9),
        "{text}"
    );
}

#[test]
fn the_help_of_compare_has_its_own_defaults() {
    let help = compare("--help");
    assert!(
        help.contains("[default: 100]") && !help.contains("[default: 5000]"),
        "{help}"
    );
}

#[test]
fn one_run_of_each_server_shows_no_gain_and_no_interval() {
    let home = Home::new();
    let mut run: Value = serde_json::from_str(RELEASE_0_11_0).unwrap();
    // B needs a third more CPU time, and noise has raised the latency of A.
    for (name, cpu_us, p50_us) in [("a.json", 9.0, 900), ("b.json", 12.0, 100)] {
        run["server"]["cpu_per_request_us"] = json!(cpu_us);
        run["requests"]["route"]["p50_us"] = json!(p50_us);
        std::fs::write(home.path(name), run.to_string()).unwrap();
    }
    let compare = |files: [&str; 2]| {
        let mut tool = loadgen();
        tool.current_dir(home.path("")).arg("compare").args(files);
        output(tool.args(["--fail-if=slower", "--fail-if=server.cpu_per_request_us>2x"]))
    };
    let (code, text) = compare(["a.json", "b.json"]);
    assert!(code == 3 && text.contains("`slower`: NO VERDICT"), "{text}");
    assert!(
        !text.contains("faster") && !text.contains("excludes 1"),
        "{text}"
    );
    assert!(text.contains("found 1.333x, in one round"), "{text}");
    let (code, text) = compare(["b.json", "a.json"]);
    assert_eq!(code, 6, "{text}");
    assert!(
        text.contains("(slower), in one round, so noise may be the cause"),
        "{text}"
    );
}

#[test]
fn escape_sequences_stay_text() {
    const TITLE: &str = "\x1b]0;title\x07\u{9b}2J";
    let home = Home::new();
    let mut run: Value = serde_json::from_str(RELEASE_0_11_0).unwrap();
    for field in ["/tool", "/host", "/options/server"] {
        *run.pointer_mut(field).unwrap() = json!(TITLE);
    }
    std::fs::write(home.path("run.json"), run.to_string()).unwrap();
    run["options"]["scenario"] = json!(TITLE);
    std::fs::write(home.path("scenario.json"), run.to_string()).unwrap();
    run["verdict"] = json!(TITLE);
    std::fs::write(home.path("broken.json"), run.to_string()).unwrap();
    let failing = format!("--server=sh -c 'echo \"$0\"' '{TITLE}' {{port}}");
    for words in [
        &["--brokers=2", &failing][..],
        &["compare", "run.json", "run.json"],
        &["report", "broken.json"],
        &["--baseline=run.json", "--server=./absent"],
        &["--baseline=scenario.json", "--server=./absent"],
    ] {
        // Without a terminal, clap would remove the sequences from its own errors.
        let mut tool = loadgen();
        tool.current_dir(home.path("")).env("CLICOLOR_FORCE", "1");
        let (_, text) = output(tool.args(words));
        assert!(!text.contains(['\x1b', '\x07', '\u{9b}']), "{text:?}");
        assert!(text.contains("2J"), "{words:?}: {text}");
    }
}
