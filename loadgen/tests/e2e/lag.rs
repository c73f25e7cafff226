//! loadgen's own lag neither fails a healthy server nor passes a faulty one.

use std::assert_matches;
use std::net::SocketAddr;
use std::time::Duration;

use loadgen::judge::verdict::Verdict;
use loadgen::report::metric::value;
use testkit::harness::{Server, binary};

use crate::faulty::{Fault, serve};
use crate::tool::{Finished, list_brokers, run, run_with_default_limits, start};

/// The brokers of `SMALL` get 120 responses a second, and with this loadgen reads 50.
const SLOW_READER: &str = "--read-delay=20ms";
pub(crate) const TINY: &str =
    "--brokers=4 --topics=13 --clients=1 --poll=100ms --warmup=0 --duration=200ms";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn run_line(addr: SocketAddr, line: &str) -> Finished {
    run_with_default_limits(addr, &words(line))
}

/// loadgen reads every list after its timeout. A stall may explain that too, so the verdict can vary.
#[test]
fn responses_that_loadgen_reads_late_are_not_late() {
    let server = Server::start();
    let line = format!(
        "{TINY} --brokers=1 --cluster-poll=200ms --read-delay=1100ms --timeout=1s \
        --register=60s --clients=0 --watch=0"
    );
    let (code, text, json) = start(server.address, &words(&line)).end();
    let result: serde_json::Value = serde_json::from_str(&json).expect(&text);
    let list = &result["requests"]["broker_list"];
    let [latency_us, from_due_us] =
        [list, &list["from_due"]].map(|of| of["max_us"].as_u64().unwrap());
    assert!(from_due_us > latency_us + 1_000_000, "{text}");
    assert!(
        result["lag"]["longest_us"].as_u64() > Some(1_000_000),
        "{text}"
    );
    assert_eq!(result["faults"]["late"], 0, "{text}");
    assert_matches!(code, 0 | 3, "{text}");
}

#[test]
fn the_last_line_names_the_cause_and_a_command_with_the_users_options() {
    let server = Server::start();
    let (_, text, _) = run_line(
        server.address,
        "--read-delay=50ms --slow=100ms --duration=1s",
    );
    let last = text.lines().last().unwrap();
    for part in [
        "the cause: ",
        &format!("--server={}", server.address),
        "--json",
        " --brokers 20",
    ] {
        assert!(last.contains(part), "{part} is missing in\n{text}");
    }
}

#[test]
#[ignore = "manual: needs a quiet machine"]
fn a_backlog_of_lists_is_no_part_of_the_clients_latency() {
    let server = Server::start();
    let (code, text, result) = run_line(server.address, SLOW_READER);
    let p99_us = |op: &str| value(&result, &format!("requests.{op}.p99_us")).unwrap();
    assert!(p99_us("broker_list") > 10.0 * p99_us("route"), "{text}");
    assert!(code == 3 && text.contains(" --brokers 20"), "{text}");
}

#[test]
#[ignore = "manual: takes minutes, and needs a quiet machine"]
fn no_scenario_blames_a_healthy_server_for_a_slow_reader() {
    for scenario in [
        "steady --timeout=1s",
        "acting-master --heartbeat-timeout=2s",
        "many-topics --visible-within=500ms",
        "many-clients",
        "cold-start --visible-within=500ms --cluster-poll=0",
        "restart-storm --duration=4s --visible-within=500ms",
        "rolling-restart --lose-spread=1s --return-after=500ms",
        "zone-loss --return-after=500ms",
        "zone-silence --heartbeat-timeout=2s --duration=5s",
        "flapping --lose=20% --lose-every=1s --return-after=400ms",
        "topic-churn",
        "thundering-herd --poll=1s --client-topics=60",
        "wide-topic",
        "old-producers",
        "nameserver-restart --duration=6s",
        "controller-failover --duration=4s",
        "overload --overload=0 --lose=10% --lose-after=0 --lose-spread=1s --duration=13s --timeout=1s",
        "slow-readers --slow-readers=5",
        "reads",
        // loadgen sends no heartbeat while it sleeps, so the server rightly removes its brokers.
        "steady --brokers=2 --heartbeat-timeout=1s --read-delay=4s --cluster-poll=4s --register=60s --duration=12s",
    ] {
        let run_with = |before: &str, after: &str| {
            let line = format!(
                "--server={} {before} --scenario={scenario} {after}",
                binary()
            );
            run_line(([127, 0, 0, 1], 1).into(), &line)
        };
        let (code, text, _) = run_with(SLOW_READER, "");
        assert_matches!(code, 0 | 3, "{scenario}\n{text}");
        // Without the lag there must be a verdict. A debug build needs the longer limit.
        let (code, text, _) = run_with("", "--read-delay=0 --slow=500ms");
        assert_eq!(code, 0, "{scenario}\n{text}");
    }
}

#[test]
#[ignore = "manual: takes a minute, and needs a quiet machine"]
fn planted_faults_are_found_and_a_slow_reader_never_makes_them_ok() {
    for (fault, verdict) in [
        (Fault::Pauses, Verdict::Slow),
        (Fault::LateFor(106), Verdict::Slow),
        (Fault::LateFor(103), Verdict::Slow),
        (Fault::LostBroker, Verdict::WrongAnswers),
        (Fault::LostInCluster, Verdict::WrongAnswers),
        (Fault::WrongRoute, Verdict::WrongAnswers),
    ] {
        let (_, text, result) = run_line(serve(fault), "");
        assert_eq!(result.verdict, verdict, "{fault:?}\n{text}");
        let (_, text, result) = run_line(serve(fault), SLOW_READER);
        let is_open = result.verdict == Verdict::Unclear && verdict == Verdict::Slow;
        assert!(result.verdict == verdict || is_open, "{fault:?}\n{text}");
    }
}

#[test]
#[ignore = "waits, extra: loadgen first gives the server three seconds"]
fn brokers_that_the_server_keeps_after_a_run_are_unregistered() {
    let addr = serve(Fault::Ghost);
    let (code, text, _) = run(addr, &words(TINY));
    assert!(code == 0 && !text.contains("broker groups"), "{text}");
    assert_eq!(list_brokers(addr), Ok(Vec::new()));
}

#[test]
#[ignore = "waits, extra: the server needs ten seconds"]
fn the_cleanup_waits_for_a_server_that_removes_brokers_slowly() {
    let addr = serve(Fault::SlowRemoval(Duration::from_secs(10)));
    let (code, text, _) = run(addr, &words(TINY));
    assert!(code == 0 && !text.contains("broker groups"), "{text}");
    assert_eq!(list_brokers(addr), Ok(Vec::new()));
}

#[test]
#[ignore = "waits, extra: loadgen first gives the server three seconds"]
fn brokers_of_an_interrupted_run_are_not_called_real() {
    let addr = serve(Fault::Ghost);
    let mut interrupted = start(addr, &words(&format!("{TINY} --duration=60s")));
    interrupted.wait_for("warming up");
    interrupted.kill();
    let (code, text, _) = start(addr, &words(TINY)).end();
    assert!(
        code == 1 && text.contains("keeps 2 simulated broker groups"),
        "{text}"
    );
}
