//! A signal ends a single run early. The run still writes its result, and leaves nothing behind.

use std::path::Path;
use std::time::Duration;

use loadgen::judge::verdict::Verdict;
use loadgen::report::metric::value;
use loadgen::report::result::RunResult;
use nix::sys::signal::Signal::{SIGINT, SIGTERM};
use testkit::harness::{Home, Server, binary, wait_until};

use crate::faulty::{Fault, serve};
use crate::tool::{Running, list_brokers, loadgen, output, server_behind, start};

const LONG: &str = "--duration=60s";

/// Starts a run against a server that loadgen starts with the command `server`.
fn start_with(server: &str, words: &[&str]) -> Running {
    let server = format!("--server={server}");
    start(([127, 0, 0, 1], 1).into(), &[&[&*server], words].concat())
}

fn finish_partial(running: Running, expected_code: i32) -> (String, RunResult) {
    let (code, text, result) = running.finish();
    assert_eq!([code, result.exit_code], [expected_code; 2], "{text}");
    assert!(result.partial.is_some(), "{text}");
    assert!(text.contains(": partial result, interrupted "), "{text}");
    (text, result)
}

#[test]
fn an_interrupted_run_writes_its_files_and_is_no_baseline() {
    let (server, home) = (Server::start(), Home::new());
    let file = |kind: &str| format!("--{kind}={}.{kind}", home.path("run").display());
    let gate = "--fail-if=disturbance.recovery_us > 1s";
    let mut running = start(server.address, &[LONG, gate, &file("html"), &file("hlog")]);
    running.wait_for("   1 of 60 s: ");
    // `timeout` sends its signal twice.
    running.signal(SIGTERM);
    running.signal(SIGTERM);
    let (text, result) = finish_partial(running, 3);
    assert_eq!(list_brokers(server.address), Ok(Vec::new()));
    // 20 clients read 5 topics in every 200 ms.
    let per_s = value(&result, "requests.route.answered_per_s").unwrap();
    assert!((250.0..750.0).contains(&per_s), "{text}");
    assert!(home.read("run.html").contains("partial result"));
    let hlog = home.read("run.hlog");
    assert!(hlog.contains("Tag=") && hlog.contains("#partial result"));

    let stored = home.path("stored.json").display().to_string();
    std::fs::write(&stored, serde_json::to_string(&result).unwrap()).unwrap();
    for words in [
        &["--server", binary(), "--baseline", &stored][..],
        &["compare", &stored, &stored],
    ] {
        let (code, text) = output(loadgen().args(words));
        assert!(code == 3 && text.contains("partial result"), "{text}");
    }
}

#[test]
fn a_run_that_is_interrupted_before_it_measures_ends_its_server() {
    let (home, slow) = (Home::new(), "sh -c 'sleep 3; exec \"$@\"' sh");
    let html = format!("--html={}", home.path("run.html").display());
    for (server, line) in [
        (server_behind(slow), "setup: waiting for the server"),
        (binary().to_owned(), " of 60 s"),
    ] {
        let mut running = start_with(&server, &["--warmup=60s", &html]);
        running.wait_for(line);
        running.signal(SIGINT);
        let (text, result) = finish_partial(running, 3);
        assert!(text.contains("before the measurement"), "{text}");
        let pid = result.machine.server_pid.unwrap();
        assert!(!Path::new(&format!("/proc/{pid}")).exists());
    }
}

#[test]
fn an_interruption_hides_no_wrong_response() {
    let mut running = start(serve(Fault::WrongMaster), &["--warmup=60s"]);
    running.wait_for("the server gives wrong responses");
    running.signal(SIGINT);
    let (text, result) = finish_partial(running, 4);
    assert_eq!(result.verdict, Verdict::WrongAnswers, "{text}");
}

#[test]
fn an_interruption_ends_the_wait_for_the_last_responses() {
    let words = ["--duration=500ms", "--timeout=100s"];
    let mut running = start(serve(Fault::UnansweredLists), &words);
    running.wait_for("waiting for the last responses");
    running.signal(SIGINT);
    let (text, result) = finish_partial(running, 3);
    assert_eq!(value(&result, "faults.unanswered"), Some(0.0), "{text}");
}

#[test]
fn a_second_signal_ends_the_run_at_once() {
    let mut running = start_with("sh -c 'sleep 50' {port}", &[]);
    running.wait_for("setup: waiting for the server");
    running.signal(SIGINT);
    wait_until("the end of loadgen", Duration::from_secs(20), || {
        running.signal(SIGTERM);
        running.has_died_by(SIGTERM)
    });
}

#[test]
#[ignore = "heavy, extra: three scenarios with servers of their own"]
fn no_scenario_delays_an_interruption_or_blames_the_server_for_it() {
    for words in [
        "--scenario=nameserver-restart --lose-after=500ms --register=50s",
        "--scenario=controller-failover",
        "--scenario=overload",
    ] {
        let words = Vec::from_iter(words.split(' ').chain(["--duration=600s"]));
        let mut running = start_with(binary(), &words);
        running.wait_for("   1 of 600 s: ");
        running.signal(SIGTERM);
        let signalled = std::time::Instant::now();
        let (text, _) = finish_partial(running, 3);
        assert!(signalled.elapsed() < Duration::from_secs(15), "{text}");
        assert!(!text.contains("FAILED"), "{text}");
    }
}
