//! The rules that depend on seconds of waiting. `tests/server/status/probe.rs` runs the commands.

use std::sync::atomic::{AtomicU64, Ordering};

use testkit::mock;

use super::*;
use crate::server::health::checks::table::Severity;

/// A broker whose commit log grows by `step` bytes between two readings.
fn broker(log_end: u64, step: u64, settings: &'static str) -> String {
    let log_end = AtomicU64::new(log_end);
    let address = mock::listen(move |request, _| {
        if request["code"] == 26 {
            return Some(mock::response(request, 0, settings));
        }
        let offset = log_end.fetch_add(step, Ordering::Relaxed);
        let body = format!(r#"{{"table":{{"commitLogMaxOffset":"{offset}"}}}}"#);
        Some(mock::response(request, 0, body))
    });
    address.to_string()
}

fn probe(groups: &[(&str, [String; 2])]) -> Probe {
    let mut targets = Targets::default();
    for (name, addrs) in groups {
        targets.add(name, &(0..).zip(addrs.clone()).collect());
    }
    Probe::run_with(&targets, &Identity::default(), &[Duration::ZERO; 3])
}

#[test]
fn only_a_slave_that_is_behind_and_stands_still_is_stalled() {
    let master = || broker(900, 500, "brokerIP2=172.17.0.2\nhaListenPort=10912\n");
    let stalled = broker(100, 0, "");
    let probe = probe(&[
        ("busy", [master(), broker(100, 1, "")]),
        ("idle", [broker(900, 0, ""), broker(900, 0, "")]),
        ("read-later", [master(), broker(1400, 0, "")]),
        ("stalled", [master(), stalled.clone()]),
    ]);
    let text = format!(
        "The slave of stalled at {stalled} is 800 bytes behind, and has copied nothing for 0 s. \
         It should copy from 172.17.0.2:10912."
    );
    assert_eq!(probe.findings.texts(Severity::Problem), [text]);
}

#[test]
fn only_notices_about_dledger_followers_become_problems() {
    let group = |settings| [broker(0, 0, settings), broker(0, 0, settings)];
    let plain = || ("plain", group("enableDLegerCommitLog=false\n"));
    let texts = [
        "The slave of plain at a:1 lacks 1 topic, so consumers cannot read there: raft.",
        "The slave of raft at b:1 lacks 1 topic, so consumers cannot read there: t.",
        "Further slaves lack topics in a, b, c and 2 more.",
    ];
    let escalate = |mut probe: Probe| {
        let mut reported = Findings::default();
        reported.add(check::REPLICA_LACKS_TOPICS, texts.map(str::to_owned));
        probe.escalate_followers(&mut reported);
        let problems = probe.findings.texts(Severity::Problem);
        (reported.texts(Severity::Notice), problems)
    };
    let (notices, problems) = escalate(probe(&[plain()]));
    assert!(notices == texts && problems.is_empty(), "{problems:?}");

    let raft = ("raft", group("enableDLegerCommitLog=true\n"));
    let (notices, problems) = escalate(probe(&[plain(), raft]));
    assert_eq!(notices, texts[..1]);
    assert!(problems[0].starts_with(texts[1]) && problems[1].starts_with(texts[2]));
}
