//! `compare` as its users run it. The tests do not expect a certain verdict, which depends on what else
//! the machine does.

use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use loadgen::compare::Comparison;
use loadgen::plan::request::Op;
use loadgen::report::result::RunResult;
use serde_json::Value;

use crate::faulty::{Fault, serve};
use testkit::harness::{Home, TEST_TIMEOUT, binary, wait_until};

/// Short runs of a small cluster, which also pass on a busy machine.
pub(crate) const QUICK: [&str; 7] = [
    "--brokers=20",
    "--topics=30",
    "--clients=10",
    "--warmup=200ms",
    "--slow=60s",
    "--timeout=10s",
    "--quiet",
];

fn tool() -> Command {
    let mut tool = Command::new(env!("CARGO_BIN_EXE_loadgen"));
    tool.arg("compare");
    tool
}

fn fresh_folder(name: &str) -> PathBuf {
    let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _ = std::fs::remove_dir_all(&folder);
    std::fs::create_dir_all(&folder).unwrap();
    folder
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

/// Exit code and output.
fn code_and_output(output: &Output) -> (Option<i32>, String) {
    let all = text(&output.stdout) + &text(&output.stderr);
    (output.status.code(), all)
}

fn read(path: &Path) -> Comparison {
    serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

/// A comparison of the server with itself. Each server writes its process id to a file in the folder.
fn with_itself(folder: &Path) -> Command {
    let server = format!(
        "sh -c 'echo $$ >> {folder}/pids; echo {{dir}} > {folder}/dir; exec {binary} \
         -DbindAddress=127.0.0.1 -DlistenPort={{port}} -Duser.home={{dir}} -DkvConfigPath={{dir}}/kvConfig.json'",
        folder = folder.display(),
        binary = binary()
    );
    let mut tool = tool();
    tool.args(["--a", &server, "--b", &server])
        .args(QUICK)
        .arg("--out")
        .arg(folder);
    tool
}

/// For each server that a comparison has started, whether it still runs. A zombie has no `/proc/PID/exe`.
fn running(folder: &Path) -> Vec<bool> {
    let pids = std::fs::read_to_string(folder.join("pids")).unwrap_or_default();
    let is_running = |pid| Path::new(&format!("/proc/{pid}/exe")).exists();
    pids.lines().map(is_running).collect()
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn a_server_is_compared_with_itself_and_its_results_once_more() {
    let folder = fresh_folder("compare-itself");
    let output = with_itself(&folder)
        .args(["--duration=1s", "--rate=200", "--rounds=2"])
        .arg("--fail-if=server.cpu_per_request_us > 50x")
        .arg("--json")
        .arg(folder.join("comparison.json"))
        .output()
        .unwrap();
    let (code, all) = code_and_output(&output);
    assert_eq!(code, Some(0), "{all}");
    let markdown = text(&output.stdout);
    assert!(markdown.starts_with("### "), "{markdown}");
    let passed = "fail if `server.cpu_per_request_us > 50x`: passed";
    assert!(markdown.contains(passed), "{markdown}");

    let found = read(&folder.join("comparison.json"));
    assert_eq!(found.rounds, 2);
    let first = &found.rows[0];
    assert!(first.is_primary && first.metric == "server.cpu_per_request_us");
    for row in &found.rows {
        assert_eq!(row.rounds.len(), 2);
        let (low, high) = row.interval.unwrap();
        assert!(
            row.a > 0.0 && low <= row.ratio && row.ratio <= high,
            "{row:?}"
        );
    }
    let servers = running(&folder);
    assert!(servers.len() >= 8, "one for each run");
    assert!(!servers.contains(&true));
    stored_results_are_compared(&folder);
}

/// Stored results can be compared without a server.
fn stored_results_are_compared(folder: &Path) {
    let run =
        |words: &[&str]| code_and_output(&tool().current_dir(folder).args(words).output().unwrap());
    let (code, pair) = run(&["round1-1a.json", "round1-2b.json"]);
    assert!(
        code == Some(0) && pair.contains("These runs give no interval"),
        "{pair}"
    );
    let lists = [
        "round1-1a.json,round2-2a.json",
        "round1-2b.json,round2-1b.json",
    ];
    let (code, rounds) = run(&lists);
    assert!(
        code == Some(0) && rounds.contains("means of 2 rounds"),
        "{rounds}"
    );

    // A result whose route reads are ten times as slow.
    let mut slow: Value =
        serde_json::from_slice(&std::fs::read(folder.join("round1-1a.json")).unwrap()).unwrap();
    for metric in ["p50_us", "p99_us"] {
        let value = &mut slow["requests"]["route"][metric];
        *value = (value.as_u64().unwrap() * 10).into();
    }
    std::fs::write(folder.join("slow.json"), slow.to_string()).unwrap();
    let (code, failed) = run(&["round1-1a.json", "slow.json", "--fail-if=slower"]);
    assert!(
        code == Some(6) && failed.contains("fail if `slower`: FAILED"),
        "{failed}"
    );

    let mut wrong = slow.clone();
    (wrong["verdict"], wrong["exit_code"]) = ("wrong-answers".into(), 4.into());
    std::fs::write(folder.join("wrong.json"), wrong.to_string()).unwrap();
    let (code, refused) = run(&["round1-1a.json", "wrong.json"]);
    assert!(
        code == Some(4) && refused.contains("WRONG ANSWERS"),
        "{refused}"
    );

    slow["options"]["seed"] = 2.into();
    std::fs::write(folder.join("other.json"), slow.to_string()).unwrap();
    let (code, refused) = run(&["round1-1a.json", "other.json"]);
    assert!(code == Some(1) && refused.contains("--seed 2"), "{refused}");
}

/// A server that sleeps needs no more CPU time than a fast one.
#[test]
#[ignore = "heavy: a closed loop"]
fn a_server_that_waits_is_slower() {
    let late = serve(Fault::Late(Duration::from_millis(400))).to_string();
    let output = tool()
        .args(["--a", &serve(Fault::None).to_string(), "--b", &late])
        .args(QUICK)
        .args([
            "--rounds=3",
            "--time-limit=60s",
            "--primary=requests.route.answered_per_s",
            "--duration=500ms",
            "--fail-if=slower",
        ])
        .output()
        .unwrap();
    let (code, output) = code_and_output(&output);
    assert_eq!(code, Some(6), "{output}");
    let row = output.lines().find(|line| line.contains("answered_per_s"));
    assert!(row.is_some_and(|row| row.contains("slower")), "{output}");
}

#[test]
#[ignore = "heavy, extra: a closed loop"]
fn only_the_default_scenario_gets_an_open_loop() {
    for (words, has_open_loop) in [
        (&[][..], true),
        (&["--heartbeat=1s"], true),
        (&["--scenario=reads"], false),
    ] {
        let folder = fresh_folder("compare-open-loop");
        let mut tool = with_itself(&folder);
        tool.args(["--rounds=1", "--duration=200ms"]).args(words);
        let (code, all) = code_and_output(&tool.output().unwrap());
        assert_eq!(code, Some(0), "{all}");
        assert_eq!(all.contains("**open_loop.route."), has_open_loop, "{all}");
        let open = RunResult::read(&folder.join("open-round1-1a.json"));
        assert_eq!(open.is_ok_and(|run| !run.options.closed), has_open_loop);
    }
}

#[test]
fn the_heading_of_a_gain_counts_the_inconclusive_metrics() {
    let home = Home::new();
    let mut run = RunResult::parse(include_str!("../released/run-version-3.json")).unwrap();
    for (name, memory_bytes, p99_us) in [("a", 9, 500), ("b1", 3, 250), ("b2", 3, 1000)] {
        run.server.get_or_insert_default().memory_bytes = memory_bytes << 20;
        let reads = run.requests.get_mut(&Op::Route).unwrap();
        let latency = reads.latency.as_mut().unwrap();
        (latency.count, latency.p99_us) = (5000, p99_us);
        let json = serde_json::to_string(&run).unwrap();
        std::fs::write(home.path(&format!("{name}.json")), json).unwrap();
    }
    let mut tool = tool();
    tool.current_dir(home.path("")).args([
        "a.json,a.json",
        "b1.json,b2.json",
        "--primary=server.memory_bytes",
        "--primary=requests.route.p99_us",
    ]);
    let (_, all) = code_and_output(&tool.output().unwrap());
    let heading = "B is **smaller** than A, but these runs cannot tell for 1 of 2 deciding metrics";
    assert!(all.contains(heading), "{all}");
}

#[test]
fn less_memory_is_not_called_faster() {
    let home = Home::new();
    let mut run = RunResult::parse(include_str!("../released/run-version-3.json")).unwrap();
    for (name, memory_bytes) in [("large.json", 9 << 20), ("small.json", 3 << 20)] {
        run.server.get_or_insert_default().memory_bytes = memory_bytes;
        std::fs::write(home.path(name), serde_json::to_string(&run).unwrap()).unwrap();
    }
    for (files, word) in [
        (["large.json", "small.json"], "smaller"),
        (["small.json", "large.json"], "larger"),
    ] {
        let mut tool = tool();
        let two_rounds = files.map(|name| format!("{name},{name}"));
        tool.current_dir(home.path("")).args(two_rounds);
        tool.args(["--primary=server.memory_bytes", "--fail-if=slower"]);
        let (_, all) = code_and_output(&tool.output().unwrap());
        for part in [format!("B is **{word}**"), format!("| {word} ")] {
            assert!(all.contains(&part), "{part} is missing in\n{all}");
        }
        assert_eq!(all.contains("(larger)"), word == "larger", "{all}");
    }
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn wrong_responses_end_a_comparison() {
    let (right, wrong) = (serve(Fault::None), serve(Fault::WrongRoute));
    let output = tool()
        .args([format!("--a={right}"), format!("--b={wrong}")])
        .args(QUICK)
        .args(["--duration=1s", "--rate=200"])
        .arg("--out")
        .arg(fresh_folder("compare-wrong"))
        .output()
        .unwrap();
    let (code, all) = code_and_output(&output);
    assert_eq!(code, Some(4), "{all}");
    assert!(all.contains("WRONG ANSWERS"), "{all}");
    assert!(output.stdout.is_empty(), "{all}");
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn what_was_asked_for_and_is_not_there_is_named_early() {
    let addr = serve(Fault::None);
    let output = tool()
        .args([format!("--a={addr}"), format!("--b={addr}")])
        .args(QUICK)
        .args([
            "--duration=500ms",
            "--rate=200",
            "--fail-if=milestones.broker_gone.max_us > 1",
        ])
        .arg("--out")
        .arg(fresh_folder("compare-absent"))
        .output()
        .unwrap();
    let (code, all) = code_and_output(&output);
    assert_eq!(code, Some(1), "{all}");
    assert!(all.contains("no `milestones.broker_gone.max_us`"), "{all}");
    let output = tool().args(["--a=./x"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2), "one server alone");
    let bad = ["x.json", "y.json", "--fail-if=requests.rout.p99_us > 2"];
    let (code, all) = code_and_output(&tool().args(bad).output().unwrap());
    assert_eq!(code, Some(2), "{all}");
    assert!(all.contains("Often used:"), "{all}");
}

#[test]
fn a_comparison_that_is_told_to_end_leaves_no_server() {
    let folder = fresh_folder("compare-ended");
    let mut child = with_itself(&folder)
        .arg("--duration=60s")
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    wait_until("a server", TEST_TIMEOUT, || {
        folder
            .join("dir")
            .metadata()
            .is_ok_and(|file| file.len() > 0)
    });
    let pid = child.id().to_string();
    let told = Command::new("kill").args(["-TERM", &pid]).status();
    assert!(told.unwrap().success());
    assert_eq!(child.wait().unwrap().signal(), Some(15));
    let dir = std::fs::read_to_string(folder.join("dir")).unwrap();
    wait_until("the end of the server and its folder", TEST_TIMEOUT, || {
        !running(&folder).contains(&true) && !Path::new(dir.trim()).exists()
    });
}

#[test]
fn an_unknown_primary_metric_is_a_usage_error() {
    for sides in [["a.json", "b.json"], ["--a=./a", "--b=./b"]] {
        let output = tool()
            .args(sides)
            .arg("--primary=server.cpu_per_request_us,foo")
            .output();
        let (code, all) = code_and_output(&output.unwrap());
        assert_eq!(code, Some(2), "{all}");
        assert!(all.contains("`foo` is not a number"), "{all}");
    }
}
