//! loadgen must notice every fault of a server, and name it.

use std::sync::Arc;
use std::time::Duration;

use crate::faulty::{Fault, serve};
use crate::tool::{run, start};
use loadgen::judge::measure::Milestone;
use loadgen::judge::verdict::Verdict;
use loadgen::plan::request::Op;
use testkit::harness::Server;

/// Runs against a server with this fault, and expects this verdict because of faults by this name.
fn expect(fault: Fault, words: &[&str], verdict: Verdict, name: &str) {
    let (code, text, result) = run(serve(fault), words);
    assert_eq!(result.verdict, verdict, "{fault:?}\n{text}");
    assert_eq!(code, verdict.exit_code(), "{text}");
    let faults = serde_json::to_value(&result.faults).unwrap();
    assert!(
        faults[name].as_u64() > Some(0),
        "{fault:?} is not called {name}\n{text}"
    );
    assert!(
        text.contains(verdict.text()) && text.contains(name),
        "{text}"
    );
    let found = result
        .examples
        .iter()
        .any(|example| example.starts_with(name));
    assert!(found, "{:?}", result.examples);
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn a_right_server_is_ok() {
    let (code, text, result) = run(serve(Fault::None), &[]);
    assert_eq!((code, result.verdict), (0, Verdict::Ok), "{text}");
    assert!(result.faults.values().all(|count| *count == 0), "{text}");
    let answers = &result.answers;
    assert!(answers.read > 0 && answers.equal_to_read > 100, "{text}");
    let answered: u64 = result.requests.values().map(|op| op.answered).sum();
    assert_eq!(
        answers.read + answers.equal_to_read + answers.unread,
        answered,
        "{text}"
    );
}

#[test]
fn a_response_that_is_too_large_ends_the_run_with_advice() {
    for request in [105, 106] {
        let (code, text, _) = start(serve(Fault::TooLarge(request)), &[]).end();
        assert_ne!(code, 0, "{text}");
        assert!(text.contains("answer too large"), "{text}");
        assert!(text.contains("frameMaxLength"), "{text}");
        assert!(!text.contains("no NameServer"), "{text}");
    }
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn a_server_that_is_wrong_during_the_setup_is_still_measured() {
    for (fault, example) in [
        (Fault::WrongMaster, "masterAddr for 192.0.2."),
        (Fault::FailedRegistration, "response code 1"),
        (Fault::CloseAtRegistration, "closed: Broker"),
    ] {
        let (code, text, result) = run(serve(fault), &["--duration=500ms"]);
        assert_eq!((code, result.verdict), (4, Verdict::WrongAnswers), "{text}");
        assert!(text.contains(example), "{text}");
        assert!(result.requests[&Op::Route].answered > 0, "{text}");
    }
}

/// No run ends by itself before the test has seen the line.
#[test]
fn the_setup_and_the_first_wrong_response_are_shown_at_once() {
    for (fault, line) in [
        (Fault::None, "setup: 0 of 61 connections are ready"),
        (
            Fault::WrongMaster,
            "The first one: wrong: registration (103)",
        ),
    ] {
        let mut running = start(serve(fault), &["--duration=2m"]);
        running.wait_for(line);
        running.kill();
    }
}

/// The verifier uses only idle time, so it gets almost none beside a busy thread.
#[test]
#[ignore = "heavy: hundreds of brokers"]
fn changing_lists_are_checked_even_if_the_verifier_has_no_time() {
    let words = [
        "--scenario=rolling-restart",
        "--brokers=600",
        "--replicas=1",
        "--topics=13",
        "--clients=0",
        "--heartbeat=0",
        "--register=30s",
        "--cluster-poll=1s",
        "--lose-after=0",
        "--lose-spread=3s",
        "--return-after=300ms",
        "--duration=3s",
        "--timeout=60s",
    ];
    let server = Server::start();
    let cpus = namesrv::rt::usable_cpus().unwrap();
    let (code, text, result) = std::thread::scope(|scope| {
        let running = Arc::new(());
        for &cpu in &cpus[cpus.len() / 2..] {
            let running = Arc::downgrade(&running);
            scope.spawn(move || {
                loadgen::host::pin(&[cpu]).unwrap();
                while running.strong_count() > 0 {
                    std::hint::spin_loop();
                }
            });
        }
        run(server.address, &words)
    });
    // On a busy machine, the server sheds some of these lists.
    assert!(
        matches!(code, 0 | 5) && result.answers.unread_share < 0.05,
        "{text}"
    );
}

#[test]
fn a_wrong_route_is_called_wrong() {
    expect(Fault::WrongRoute, &[], Verdict::WrongAnswers, "wrong");
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn a_lost_broker_is_called_lost() {
    expect(Fault::LostBroker, &[], Verdict::WrongAnswers, "lost");
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn a_broker_that_the_cluster_lacks_is_called_lost() {
    expect(
        Fault::LostInCluster,
        &["--clients=1"],
        Verdict::WrongAnswers,
        "lost",
    );
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn a_broker_that_stays_is_called_a_ghost() {
    let words = [
        "--scenario=zone-loss",
        "--lose=50%",
        "--return-after=0",
        "--removal-window=200ms",
    ];
    expect(Fault::Ghost, &words, Verdict::WrongAnswers, "ghost");
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn an_old_response_is_called_stale() {
    let words = ["--scenario=topic-churn", "--churn=40"];
    expect(Fault::Stale, &words, Verdict::WrongAnswers, "stale");
}

#[test]
#[ignore = "alone: other programs would be an excuse"]
fn late_responses_are_called_late() {
    let words = ["--timeout=400ms"];
    let fault = Fault::Late(Duration::from_millis(600));
    expect(fault, &words, Verdict::Saturated, "late");
}

#[test]
#[ignore = "alone: the closed loop must reach the response that hangs"]
fn a_server_that_stops_responding_is_called_so() {
    let words = ["--closed", "--clients=1", "--timeout=1s"];
    expect(Fault::Hang, &words, Verdict::Saturated, "unanswered");
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn a_broker_that_never_becomes_visible_counts_until_the_end() {
    let words = ["--scenario=cold-start", "--timeout=1s"];
    let (code, text, result) = run(serve(Fault::Mute), &words);
    assert_eq!((code, result.verdict), (5, Verdict::Saturated), "{text}");
    let visible = &result.milestones[&Milestone::BrokerVisible];
    assert_eq!(visible.count, 40, "{text}");
    assert!(visible.max_us > 2_000_000, "{text}");
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn a_frame_that_ends_early_is_called_cut() {
    expect(Fault::CutFrame, &[], Verdict::WrongAnswers, "cut_frame");
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn one_response_for_everything_is_called_wrong() {
    expect(Fault::Constant, &[], Verdict::WrongAnswers, "wrong");
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn a_response_to_nothing_is_called_garbled() {
    let words = ["--timeout=1s"];
    expect(Fault::OtherOpaque, &words, Verdict::WrongAnswers, "garbled");
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn a_refusal_for_overload_is_called_so() {
    let words = ["--version-query", "--scenario=topic-churn", "--churn=40"];
    expect(Fault::Overload, &words, Verdict::Saturated, "overloaded");
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn a_connection_that_the_server_closes_is_called_closed() {
    expect(Fault::Close, &[], Verdict::WrongAnswers, "closed");
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn a_server_that_crashes_is_called_closed() {
    let server = Server::start();
    let mut running = start(server.address, &["--duration=4s"]);
    running.wait_for("warming up");
    drop(server);
    let (code, text, result) = running.finish();
    assert_eq!((code, result.verdict), (4, Verdict::WrongAnswers), "{text}");
    assert!(text.contains("closed: "), "{text}");
}

#[test]
#[ignore = "alone: other programs would be an excuse"]
fn a_server_that_sometimes_sleeps_is_called_slow() {
    let fault = Fault::SometimesLate(Duration::from_millis(300));
    let (code, text, result) = run(serve(fault), &["--slow=200ms"]);
    assert_eq!((code, result.verdict), (5, Verdict::Slow), "{text}");
    assert!(text.contains("route read slower than 200ms: "), "{text}");
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn requests_behind_a_late_response_count_their_wait() {
    let words = [
        "--brokers=2",
        "--clients=0",
        "--cluster-poll=0",
        "--register=100ms",
        "--duration=3s",
    ];
    let (_, text, result) = run(serve(Fault::Late(Duration::from_millis(300))), &words);
    assert!(
        result.answers.held.max_us > 600_000 && text.contains("Held back"),
        "{text}"
    );
    let slowest = loadgen::report::metric::value(&result, "requests.register.max_us");
    assert!(slowest > Some(600_000.0), "{text}");
}

#[test]
#[ignore = "alone: stalls must not explain the delay"]
fn a_few_slow_registrations_among_many_fast_reads_are_slow() {
    let words = ["--brokers=2", "--cluster-poll=0", "--slow=100ms"];
    let (code, text, result) = run(serve(Fault::LateFor(103)), &words);
    assert!(
        result.requests[&Op::Route].sent > 200 * result.requests[&Op::Register].sent,
        "{text}"
    );
    assert!(
        code == 5 && text.contains("registration slower than 100ms: "),
        "{text}"
    );
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn a_server_that_is_killed_after_a_lag_is_called_closed() {
    let server = Server::start();
    let mut running = start(server.address, &["--warmup=3s", "--duration=5s"]);
    running.wait_for("warming up");
    running.pause(Duration::from_millis(1400), || ());
    running.wait_for("   1 of ");
    drop(server);
    let (code, text, _) = running.finish();
    assert!(code == 4 && text.contains("closed: "), "{text}");
}

/// The lag may explain every close here, and the run ends before any peer reconnects.
#[test]
#[ignore = "waits: a run takes seconds"]
fn a_server_that_is_killed_during_a_lag_is_called_closed() {
    let server = Server::start();
    let mut running = start(server.address, &["--duration=5s"]);
    running.wait_for("   1 of ");
    running.pause(Duration::from_millis(3500), || drop(server));
    let (code, text, _) = running.finish();
    assert!(code == 4 && text.contains("closed: "), "{text}");
}
