//! The commands of `tuning/ci` do what its guide says.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;
use std::time::UNIX_EPOCH;

use serde_json::{Value, json};
use testkit::harness::{Home, binary};

use crate::paired::{expect, short};
use crate::released::RELEASE_0_11_0;
use crate::tool::{loadgen, output};

const WORKFLOW: &str = include_str!("../../../tuning/ci/namesrv-compare.yml");
const GUIDE: &str = include_str!("../../../tuning/ci/README.md");

/// A folder with the results `a.json` and `b.json`. B needs 20 % more CPU time.
fn with_regression() -> Home {
    let home = Home::new();
    let mut run: Value = serde_json::from_str(RELEASE_0_11_0).unwrap();
    for (name, cpu_us) in [("a.json", 10.0), ("b.json", 12.0)] {
        run["server"]["cpu_per_request_us"] = json!(cpu_us);
        fs::write(home.path(name), run.to_string()).unwrap();
    }
    home
}

/// Runs the workflow's step with a stand-in for loadgen, which compares these stored results instead of two servers.
fn run_workflow(home: &Home, results: &str) -> (i32, String) {
    let stand_in = home.path("target/release/loadgen");
    fs::create_dir_all(stand_in.parent().unwrap()).unwrap();
    symlink(loadgen().get_program(), home.path("loadgen")).unwrap();
    let script = format!("#!/bin/sh\nshift 5\nexec ./loadgen compare {results} \"$@\"\n");
    fs::write(&stand_in, script).unwrap();
    fs::set_permissions(&stand_in, fs::Permissions::from_mode(0o755)).unwrap();

    let (_, step) = WORKFLOW.split_once("- name: Compare\n").unwrap();
    let (keys, rest) = step.split_once("run: |\n").unwrap();
    let (script, _) = rest.split_once("\n\n").unwrap();
    // GitHub sets pipefail only for a step that names its shell.
    let flags: &[&str] = match keys.contains("shell: bash") {
        true => &["-eo", "pipefail"],
        false => &["-e"],
    };
    let mut bash = Command::new("bash");
    bash.args(flags).args(["-c", script]);
    output(
        bash.current_dir(home.path(""))
            .env("GITHUB_STEP_SUMMARY", "summary.md"),
    )
}

#[test]
fn the_workflow_repeats_a_comparison_without_a_verdict_once_and_then_fails() {
    let (code, log) = run_workflow(&with_regression(), "a.json a.json");
    assert_eq!((code, log.matches("NO VERDICT").count()), (3, 2), "{log}");
}

#[test]
fn the_log_of_the_workflow_has_the_failed_condition_and_its_figures() {
    let home = with_regression();
    let (code, log) = run_workflow(&home, "a.json,a.json b.json,b.json");
    assert_eq!(code, 6, "{log}");
    for text in [log, home.read("summary.md")] {
        let condition = "fail if `slower`: FAILED, found server.cpu_per_request_us 1.20x";
        assert_eq!(text.matches(condition).count(), 1, "{text}");
        assert!(text.contains("10 us |    12 us"), "{text}");
    }
}

#[test]
fn a_comparison_has_its_format_its_time_and_the_versions_of_its_servers() {
    let home = Home::new();
    let now_s = || UNIX_EPOCH.elapsed().unwrap().as_secs();
    let [json, out] = [("json", "paired.json"), ("out", "")]
        .map(|(option, name)| format!("--{option}={}", home.path(name).display()));
    let began_s = now_s();
    expect(binary(), binary(), &short(&[&json, &out]), 0);
    let stored = "compare round1-1a.json round1-2b.json --json=stored.json";
    output(loadgen().current_dir(home.path("")).args(stored.split(' ')));
    for name in ["paired.json", "stored.json"] {
        let file: Value = serde_json::from_str(&home.read(name)).unwrap();
        assert_eq!(file["format"], "loadgen-comparison");
        assert_eq!(file["version"], 1);
        assert!((began_s..=now_s()).contains(&file["finished_unix_s"].as_u64().unwrap()));
        let own = [env!("CARGO_PKG_VERSION")];
        assert_eq!(file["server_versions"], json!({"a": own, "b": own}));
    }
}

#[test]
#[ignore = "tools: needs jq"]
fn the_jq_line_of_the_guide_writes_the_format_of_github_action_benchmark() {
    let home = with_regression();
    let compare = "compare a.json,a.json b.json,b.json --json=comparison.json";
    output(
        loadgen()
            .current_dir(home.path(""))
            .args(compare.split(' ')),
    );
    let line = GUIDE.lines().find(|line| line.starts_with("jq ")).unwrap();
    let mut shell = Command::new("sh");
    let ended = output(shell.current_dir(home.path("")).args(["-c", line]));
    assert_eq!(ended, (0, String::new()));
    let entries: Vec<Value> = serde_json::from_str(&home.read("trend.json")).unwrap();
    let cpu = &entries[0];
    assert_eq!(cpu["name"], "server.cpu_per_request_us");
    assert!((cpu["value"].as_f64().unwrap() - 1.2).abs() < 1e-9, "{cpu}");
    assert_eq!(cpu["range"], "1.2 to 1.2");
    for entry in &entries {
        assert!(entry["name"].as_str().unwrap().ends_with("_us"), "{entry}");
        assert!(
            entry["unit"] == "B/A" && entry["value"].is_number(),
            "{entry}"
        );
    }
}
