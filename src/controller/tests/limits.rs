//! Each limit of the rules is reached once.

use crate::controller::{Heartbeat, Limits, Request, SCAN_MS};

use super::node::{Node, TIMEOUT_MS, beat, claim, claim_with, next_id, node_with, register};

#[test]
fn groups_and_members_of_the_controller_are_limited() {
    let mut node = node_with(|limits| {
        (limits.groups, limits.members, limits.members_of_group) = (2, 5, 3);
    });
    let mut refusal = |group, id| node.send(&claim(group, id)).remark.unwrap_or_default();
    for (group, id) in [("a", 1), ("a", 2), ("a", 3), ("b", 1), ("a", 3)] {
        assert_eq!(refusal(group, id), "");
    }
    assert!(refusal("a", 4).ends_with("3 brokers in one group"));
    assert!(refusal("c", 1).ends_with("2 groups"));
    assert_eq!(refusal("b", 2), "");
    assert!(refusal("b", 3).ends_with("5 brokers"));
    assert_eq!(node.groups.version(), 5);
}

#[test]
fn long_names_and_addresses_are_not_stored() {
    let mut node = Node::with_group(1);
    let (version, long) = (node.groups.version(), "é".repeat(128));
    assert_eq!(node.send(&claim(&long, 1)).code, 2014);
    assert_eq!(node.send(&claim_with("a", 2, &long)).code, 2014);
    assert_eq!(node.send(&register("a", 1, &long)).code, 2005);
    assert_eq!(node.beat_on(&beat(&long, 1), 5), 1);
    assert_eq!(
        (node.groups.version(), node.rules.liveness.senders().count()),
        (version, 1)
    );
    node.beat(&Heartbeat {
        address: &long,
        epoch: 1,
        ..beat("b", 1)
    });
    let report = node.rules.report_of(&node.groups, "b").unwrap();
    assert_eq!(report.members[0].address.len(), 254);
}

#[test]
fn heartbeats_of_strangers_are_limited_and_keep_no_member_out() {
    let mut node = node_with(|limits| {
        (limits.heartbeat_senders, limits.members_of_group) = (3, 2);
        limits.heartbeat_timeout_ms = TIMEOUT_MS;
    });
    node.send(&claim("a", 1));
    let strangers = [("x", 1), ("x", 2), ("x", 3), ("y", 1), ("z", 1), ("a", 1)];
    let codes = strangers.map(|(group, id)| {
        let mut beat = beat(group, id);
        beat.timeout_ms = u64::MAX;
        node.beat_on(&beat, 9)
    });
    assert_eq!(codes, [0, 0, 1, 0, 1, 0]);
    assert_eq!(node.send(&claim("z", 1)).code, 2014);
    node.run(TIMEOUT_MS + SCAN_MS, &[]);
    assert_eq!(node.rules.liveness.senders().count(), 1);
    assert_eq!(node.send(&claim("z", 1)).code, 0);
}

#[test]
fn only_the_latest_connections_of_a_broker_count() {
    let mut node = Node::with_group(2);
    let latest = 10..10 + Limits::default().connections_of_broker as u64;
    for connection in latest.clone() {
        node.beat_on(&beat("a", 1), connection);
    }
    for connection in latest {
        assert_eq!(node.group().master, Some(1));
        node.close(connection);
    }
    assert_eq!(node.group().master, Some(2));
}

#[test]
fn responses_of_one_decision_are_limited() {
    let mut node = node_with(|limits| limits.response_bytes = 100);
    node.add_group("a", 2, 0);
    let details = Request::GetDetails {
        groups: ["a".into()].into(),
    };
    let responses = node.commit(&[details.clone(), details]).responses;
    assert_eq!([responses[0].code, responses[1].code], [0, 2]);
}

#[test]
fn full_state_of_the_controller_does_not_grow() {
    let mut node = node_with(|limits| limits.state_bytes = 250);
    node.add_group("a", 2, 0);
    assert_eq!(node.send(&claim("a", 3)).code, 2014);
    node.hang_up(2);
    assert_eq!(node.send(&register("a", 2, "h:22")).code, 2005);
    assert_eq!(node.send(&register("a", 2, "h:9")).code, 0);
    node.beat(&beat("a", 2));
    node.close(1);
    assert_eq!(node.master(), (Some(2), 2));
}

#[test]
fn full_batch_takes_only_reads() {
    let mut node = node_with(|limits| limits.events_in_batch = 2);
    let requests = [claim("a", 1), claim("a", 2), claim("a", 3), next_id("a")];
    let codes: Vec<_> = node
        .commit(&requests)
        .responses
        .iter()
        .map(|r| r.code)
        .collect();
    assert_eq!(codes, [0, 0, 2, 0]);
}
