//! The scenario `controller-failover` against the real server.

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use loadgen::report::metric::value;
use loadgen::report::result::RunResult;
use testkit::harness::{Home, binary};
use testkit::peer::Peer;
use testkit::request::Request;

use crate::tool::{SMALL, loadgen, output};

fn scenario(server: &str) -> Command {
    let mut command = loadgen();
    command.args(["--scenario=controller-failover", "--server", server]);
    command.args(SMALL).args(["--timeout=60s", "--heartbeat=0"]);
    command
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn every_lost_master_gets_the_right_successor() {
    let home = Home::new();
    let words = ["--brokers=61", "--replicas=3", "--json"];
    let (code, text) = output(scenario(binary()).args(words).arg(home.path("run.json")));
    assert_eq!(code, 0, "{text}");
    assert!(
        text.contains("4 of 4 new masters learned their role"),
        "{text}"
    );
    let result = RunResult::parse(&home.read("run.json")).unwrap();
    assert!(
        value(&result, "disturbance.recovery_us") > Some(0.0),
        "{text}"
    );
}

#[test]
#[ignore = "waits: a run takes seconds"]
fn election_that_replaces_a_living_master_is_wrong() {
    let mut command = scenario(binary());
    // loadgen waits for the silent masters to expire, so it still runs when the election arrives.
    command.args(["--lose-how=silence", "--heartbeat-timeout=100s"]);
    let mut tool = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut progress = BufReader::new(tool.stderr.take().unwrap());
    let mut after = |text: &str| {
        let mut lines = progress.by_ref().lines().map(Result::unwrap);
        lines
            .find_map(|line| Some(line.split_once(text)?.1.to_owned()))
            .unwrap()
    };
    let controller = after("from the controller at ").parse().unwrap();
    after("warming up");
    // By then, the controller would refuse a simulated slave that stays behind its master.
    sleep(Duration::from_secs(2));
    let elect = Request::new(1002).with("brokerName", "broker-00000");
    let elect = elect.with("brokerId", "2").with("designateElect", "true");
    assert_eq!(Peer::connect(controller).ask(&elect).code, 0);

    let ended = tool.wait_with_output().unwrap();
    let text = String::from_utf8(ended.stdout).unwrap();
    assert_eq!(ended.status.code(), Some(4), "{text}");
    assert!(
        text.contains("broker-00000: the master is alive, but"),
        "{text}"
    );
}

#[test]
fn failover_refuses_what_it_cannot_test() {
    for (server, option, why) in [
        ("127.0.0.1:1", "--quiet", "a --server that loadgen starts"),
        ("true {port}", "--quiet", "{controller}"),
        ("true", "--replicas=1", "does not work with --replicas=1"),
        (
            "true",
            "--return-after=1s",
            "does not work with --return-after",
        ),
    ] {
        let (code, text) = output(scenario(server).arg(option));
        assert!(code == 1 && text.contains(why), "{text}");
    }
}
