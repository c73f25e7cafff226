//! The rules for slaves and timeouts. `tests/server/status/probe.rs` runs the commands.

use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};
use testkit::mock;

use super::*;
use crate::diagnosis::checks::table::Severity;
use crate::wire::codes::version::{V4_9_4, V5_3_3};

const LONG: Duration = Duration::from_secs(30);
const SHORT: Duration = Duration::from_millis(50);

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
    probe_within(groups, [LONG; 2])
}

fn probe_within(groups: &[(&str, impl AsRef<[String]>)], state_timeouts: [Duration; 2]) -> Probe {
    let mut targets = Targets::default();
    for (name, addrs) in groups {
        targets.add(name, &(0..).zip(addrs.as_ref().iter().cloned()).collect());
    }
    let timing = Timing {
        state_timeouts,
        slave_pauses: [Duration::ZERO; 3],
    };
    Probe::run_with(&targets, &Identity::default(), &timing)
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
        let names: [&[&str]; 3] = [&["plain"], &["raft"], &["a", "b", "c", "plain", "raft"]];
        let notice = |(text, names)| Finding::new(check::REPLICA_LACKS_TOPICS, text).at(names);
        let mut reported = Findings(texts.into_iter().zip(names).map(notice).collect());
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

#[test]
fn broker_names_of_a_notice_override_its_sentence() {
    let raft = [(); 2].map(|()| broker(0, 0, "enableDLegerCommitLog=true\n"));
    let mut probe = probe(&[("raft", raft)]);
    let text = "Further slaves lack topics in a, b, c and 1 more.";
    let notice = |last| Finding::new(check::REPLICA_LACKS_TOPICS, text).at(&["a", "b", "c", last]);
    let mut reported = Findings(vec![notice("plain"), notice("raft")]);
    probe.escalate_followers(&mut reported);
    assert_eq!(reported.0, [notice("plain")]);
    assert_eq!(codes(&probe), ["SLAVE_LACKS_TOPICS"]);
}

fn codes(probe: &Probe) -> Vec<&str> {
    probe.findings.0.iter().map(|it| &*it.code).collect()
}

/// Responds as a `SYNC_MASTER` whose log ends at 900. A number as `slaves` is the code of a refusal.
fn respond(request: &Value, version: i32, settings: &str, slaves: &Value) -> Vec<u8> {
    let (code, body) = match request["code"].as_i64() {
        Some(26) => (
            0,
            format!("brokerRole=SYNC_MASTER {settings}").replace(' ', "\n"),
        ),
        Some(28) => (0, r#"{"table":{"commitLogMaxOffset":"900"}}"#.to_owned()),
        _ => (slaves.as_i64().unwrap_or(0), slaves.to_string()),
    };
    mock::response_with(request, json!({"code": code, "version": version}), body)
}

/// `log_ends` are those of the registered slaves.
fn probe_master(version: i32, settings: &str, slaves: Value, log_ends: &[u64]) -> Probe {
    let settings = settings.to_owned();
    let master =
        mock::listen(move |request, _| Some(respond(request, version, &settings, &slaves)));
    let mut addrs = vec![master.to_string()];
    addrs.extend(log_ends.iter().map(|end| broker(*end, 0, "")));
    probe_within(&[("a", addrs)], [LONG; 2])
}

fn ha_status(in_sync: usize, connections: &[bool]) -> Value {
    let connections = Vec::from_iter(connections.iter().map(|it| json!({"inSync": it})));
    json!({"inSyncSlaveNums": in_sync, "haConnectionInfo": connections})
}

#[test]
fn master_of_5_needs_the_replicas_of_its_mode() {
    let modes = [
        "",
        "enableSlaveActingMaster=true",
        "enableControllerMode=true",
    ];
    for (settings, needs_slave) in [
        ("", [false; 3]),
        ("inSyncReplicas=2", [true; 3]),
        ("minInSyncReplicas=2", [false, false, true]),
        (
            "inSyncReplicas=2 enableAutoInSyncReplicas=true",
            [true, false, true],
        ),
        (
            "minInSyncReplicas=2 enableAutoInSyncReplicas=true",
            [false, true, true],
        ),
        (
            "inSyncReplicas=2 allAckInSyncStateSet=true",
            [true, true, false],
        ),
        ("inSyncReplicas=2 brokerRole=ASYNC_MASTER", [false; 3]),
        ("inSyncReplicas=2 enableDLegerCommitLog=true", [false; 3]),
        ("inSyncReplicas=2 duplicationEnable=true", [false; 3]),
    ] {
        for (mode, needs_slave) in modes.into_iter().zip(needs_slave) {
            let settings = format!("{mode} {settings}");
            let healthy = probe_master(V5_3_3, &settings, ha_status(1, &[true]), &[900]);
            assert!(codes(&healthy).is_empty(), "{settings}");
            let cut_off = probe_master(V5_3_3, &settings, ha_status(0, &[]), &[900]);
            let expected = needs_slave.then_some("TOO_FEW_REPLICAS");
            assert_eq!(codes(&cut_off), expected.as_slice(), "{settings}");
        }
    }
}

#[test]
fn each_demand_counts_its_own_kind_of_slave() {
    let (lagging, unregistered) = (|| ha_status(0, &[false]), || ha_status(1, &[true]));
    for (settings, slaves, is_short) in [
        ("inSyncReplicas=2", unregistered(), false),
        ("inSyncReplicas=2", lagging(), true),
        (
            "enableSlaveActingMaster=true inSyncReplicas=2",
            unregistered(),
            true,
        ),
        (
            "enableControllerMode=true inSyncReplicas=2",
            lagging(),
            false,
        ),
        (
            "enableControllerMode=true minInSyncReplicas=2",
            lagging(),
            true,
        ),
        (
            "enableControllerMode=true allAckInSyncStateSet=true",
            ha_status(1, &[false]),
            true,
        ),
    ] {
        let probe = probe_master(V5_3_3, settings, slaves, &[]);
        let expected = is_short.then_some("TOO_FEW_REPLICAS");
        assert_eq!(codes(&probe), expected.as_slice(), "{settings}");
    }
}

#[test]
fn sync_master_of_4_needs_one_slave_that_copies() {
    for (settings, log_ends, expected) in [
        ("inSyncReplicas=1", &[][..], &["TOO_FEW_REPLICAS"][..]),
        ("inSyncReplicas=3", &[900], &[]),
        ("", &[100], &["SLAVE_STALLED", "TOO_FEW_REPLICAS"]),
        ("", &[100, 900], &["SLAVE_STALLED"]),
        ("brokerRole=ASYNC_MASTER", &[], &[]),
        ("enableDLegerCommitLog=true", &[], &[]),
    ] {
        let probe = probe_master(V4_9_4, settings, json!(3), log_ends);
        assert_eq!(codes(&probe), expected, "{settings} {log_ends:?}");
    }
}

#[test]
fn master_that_does_not_show_its_slaves_gets_only_a_notice() {
    for slaves in [json!(1), json!(3), json!(16), json!({})] {
        let probe = probe_master(V5_3_3, "inSyncReplicas=2", slaves, &[]);
        assert_eq!(codes(&probe), ["PROBE_DENIED"]);
    }
}

#[test]
fn state_is_unknown_only_after_a_second_timeout() {
    for slow_request in [28, 907] {
        for (slow_attempts, retry_timeout, problems) in [(1, LONG, 0), (2, SHORT, 1)] {
            let attempts = AtomicU64::new(0);
            let master = mock::accept_at(1, move |peer| {
                let is_slow = attempts.fetch_add(1, Ordering::Relaxed) < slow_attempts;
                mock::serve(peer, |request, _| {
                    Some(match is_slow && request["code"] == slow_request {
                        true => Vec::new(),
                        false => {
                            respond(request, V5_3_3, "inSyncReplicas=2", &ha_status(1, &[true]))
                        }
                    })
                });
            });
            let probe = probe_within(&[("a", [master.to_string()])], [SHORT, retry_timeout]);
            assert_eq!(codes(&probe), ["BROKER_STATE_UNKNOWN"].repeat(problems));
            assert_eq!(probe.findings.of(Severity::Problem).count(), problems);
        }
    }
}
