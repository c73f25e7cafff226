//! Requests and responses as they are on the wire.

use crate::controller::request::{MAX_NAMES_BODY_BYTES, MAX_SET_BODY_BYTES};
use crate::controller::{Heartbeat, Request, Response};
use crate::wire::header::ExtFields;

use super::node::{Node, claim, claim_with, clean, designate, elect, field, next_id, register};

/// Fields are written as `key=value&key=value`.
fn ext(fields: &str) -> ExtFields<'_> {
    let pairs = fields.split('&').filter_map(|pair| pair.split_once('='));
    ExtFields {
        fields: pairs.map(|(k, v)| (k.into(), v.into())).collect(),
    }
}

fn call(node: &mut Node, code: i32, fields: &str, body: &str) -> Response {
    let fields = format!("clusterName=C&brokerName=a&{fields}");
    match Request::decode(code, &ext(&fields), body.as_bytes()) {
        Ok(request) => node.send(&request.unwrap()),
        Err(refusal) => refusal,
    }
}

fn show(response: &Response) -> String {
    let mut fields: Vec<_> = response
        .ext
        .iter()
        .map(|(k, v)| format!("{k}={v}"))
        .collect();
    fields.sort();
    let body = String::from_utf8_lossy(&response.body);
    format!("{} {} {body}", response.code, fields.join("&"))
}

#[test]
fn controller_responses_have_javas_fields_and_bodies() {
    const NAMES: &str = "brokerName=a&clusterName=C";
    const MASTER: &str = "masterAddress=h:1&masterBrokerId=1&masterEpoch=1";
    const SET: &str = r#"{"syncStateSet":[1],"syncStateSetEpoch":1}"#;
    let mut node = Node::new();
    let mut check = |code, fields, body, expected: String| {
        assert_eq!(show(&call(&mut node, code, fields, body)), expected);
    };
    check(1004, "", "", "2008  ".into());
    check(1012, "", "", format!("0 {NAMES}&nextBrokerId=1 "));
    let first = "appliedBrokerId=1&registerCheckCode=h:1;7";
    check(1013, first, "", format!("0 {NAMES} "));
    let group = r#"{"brokerAddrs":{1:"h:1"},"brokerName":"a","cluster":"C"}"#;
    let body = format!(r#"{{"brokerMemberGroup":{group},"syncStateSet":[1]}}"#);
    check(
        1002,
        "brokerId=1",
        "",
        format!("0 {MASTER}&syncStateSetEpoch=1 {body}"),
    );
    check(1004, "", "", format!("0 {MASTER} {SET}"));
    check(
        1003,
        "brokerId=1&brokerAddress=h:1",
        "",
        format!("0 {NAMES} {SET}"),
    );
    let details = concat!(
        r#"0  {"replicasInfoTable":{"a":{"inSyncReplicas":[{"alive":false,"brokerAddress":"h:1","#,
        r#""brokerId":1,"brokerName":"a"}],"masterAddress":"h:1","masterBrokerId":1,"#,
        r#""masterEpoch":1,"notInSyncReplicas":[],"syncStateSetEpoch":1}}}"#
    );
    check(1006, "", r#"["a","b","a"]"#, details.into());

    let notice = Node::with_group(2).close(1).notices.remove(0);
    let mut frame = Vec::new();
    notice.write(&mut frame, 5).unwrap();
    let frame = String::from_utf8_lossy(&frame);
    let fields = r#""masterAddress":"h:2","masterBrokerId":"2","masterEpoch":"2","syncStateSetEpoch":"3"},"flag":2"#;
    assert!(
        frame.contains(r#"{"code":1008"#) && frame.contains(fields),
        "{frame}"
    );
    assert!(frame.ends_with(r#"{"syncStateSet":[2],"syncStateSetEpoch":3}"#));
}

#[test]
fn change_of_the_set_is_checked_in_javas_order() {
    let mut node = Node::with_group(3);
    let cases = [
        (9, 9, "1,2,3", 9, 2013),
        (9, 9, "1,2", 9, 2002),
        (2, 9, "1,7", 9, 2002),
        (1, 9, "1,7", 9, 2000),
        (1, 1, "1,7", 9, 2001),
        (1, 1, "1,7", 2, 2003),
        (1, 1, "3,7", 2, 2003),
        (1, 1, "2", 2, 2013),
        (1, 1, "2,1", 2, 0),
    ];
    for (master, epoch, set, set_epoch, code) in cases {
        let fields = format!("masterBrokerId={master}&masterEpoch={epoch}");
        let body = format!(r#"{{"syncStateSet":[{set}],"syncStateSetEpoch":{set_epoch}}}"#);
        let response = call(&mut node, 1001, &fields, &body);
        let new_epoch = if code == 0 { "3" } else { "0" };
        assert_eq!(response.code, code, "{fields} {body}");
        assert_eq!(field(&response, "newSyncStateSetEpoch"), Some(new_epoch));
    }
}

#[test]
fn silent_slave_can_join_the_set_but_wins_no_election() {
    let mut node = Node::with_group(3);
    assert_eq!(node.send(&node.change_set("a", &[1])).code, 0);
    node.close(2);
    assert_eq!(node.send(&node.change_set("a", &[1, 2])).code, 0);
    node.close(1);
    assert_eq!(node.master(), (None, 2));
}

#[test]
fn repeated_report_of_a_set_stores_nothing() {
    let mut node = Node::with_group(3);
    let decision = node.commit(&[node.change_set("a", &[1, 2, 3])]);
    assert_eq!(
        (decision.responses[0].code, decision.batch.events),
        (2013, vec![])
    );
}

#[test]
fn master_can_drop_or_keep_a_slave_that_was_cleaned() {
    let mut node = Node::with_group(3);
    assert_eq!(node.send(&clean("a", &[2], true)).code, 0);
    // The new epoch makes the master adopt the set.
    let group = node.group();
    assert_eq!(
        (&group.sync_state_set, group.sync_state_set_epoch),
        (&[1, 3].into(), 3)
    );
    for (set, epoch) in [(&[1, 2, 3][..], "4"), (&[1, 3], "5"), (&[1, 2, 3], "6")] {
        let response = node.send(&node.change_set("a", set));
        assert_eq!(field(&response, "newSyncStateSetEpoch"), Some(epoch));
    }
    // The cleaned slave neither wins nor delays the election, although it tries to register.
    assert_eq!(node.send(&register("a", 2, "h:2")).code, 2010);
    node.close(1);
    assert_eq!(node.master(), (Some(3), 2));

    assert_eq!(node.send(&clean("a", &[1], false)).code, 0);
    assert_eq!(node.send(&node.change_set("a", &[1, 2, 3])).code, 2003);
}

#[test]
fn invalid_controller_requests_change_nothing() {
    let mut node = Node::with_group(2);
    let before = node.groups.clone();
    let master = "masterBrokerId=1&masterEpoch=1";
    let set = r#"{"syncStateSet":[1],"syncStateSetEpoch":2}"#;
    let long_set = format!("{set}{}", " ".repeat(MAX_SET_BODY_BYTES));
    let long_names = format!(r#"["a"]{}"#, " ".repeat(MAX_NAMES_BODY_BYTES));
    let cases = [
        (1001, "masterBrokerId=1", set, 1),
        (1001, master, "", 1),
        (1001, master, r#"{"syncStateSet":[1,null]}"#, 1),
        (1001, master, &long_set, 1),
        (1002, "brokerId=two", "", 1),
        (1003, "brokerId=1", "", 1),
        (1006, "", "[]", 1),
        (1006, "", "[1]", 1),
        (1006, "", &long_names, 1),
        (
            1011,
            "isCleanLivingBroker=true&brokerControllerIdsToClean=1,2",
            "",
            2009,
        ),
        (
            1011,
            "isCleanLivingBroker=true&brokerControllerIdsToClean=;",
            "",
            2009,
        ),
        (1013, "appliedBrokerId=3", "", 1),
        (1013, "appliedBrokerId=0&registerCheckCode=h:0;7", "", 2014),
    ];
    for (code, fields, body, expected) in cases {
        let response = call(&mut node, code, fields, body);
        assert_eq!(response.code, expected, "{code} {fields}");
        assert!(response.remark.is_some());
    }
    assert_eq!(node.groups, before);
    assert_eq!(Request::decode(1005, &ext(""), b""), Ok(None));
}

#[test]
fn heartbeat_needs_an_id_and_has_javas_defaults() {
    let names = "clusterName=C&brokerName=a";
    assert_eq!(Heartbeat::decode(&ext(names)).unwrap_err().code, 2005);
    let fields = format!("{names}&brokerId=2");
    let fields = ext(&fields);
    let beat = Heartbeat::decode(&fields).unwrap();
    let numbers = (beat.epoch, beat.max_offset, beat.timeout_ms, beat.priority);
    assert_eq!(numbers, (-1, -1, 10_000, i32::MAX));
}

#[test]
fn next_id_stays_above_every_id_that_was_given() {
    let mut node = Node::with_group(1);
    node.commit(&[claim("a", 3)]);
    assert_eq!(field(&node.send(&next_id("a")), "nextBrokerId"), Some("4"));
    assert_eq!(node.send(&claim_with("a", 3, "other;8")).code, 2014);
    assert_eq!(node.send(&clean("a", &[3], false)).code, 0);
    assert_eq!(field(&node.send(&next_id("a")), "nextBrokerId"), Some("4"));
}

#[test]
fn clean_of_living_brokers_removes_only_the_named_ones() {
    let mut node = Node::with_group(3);
    assert_eq!(node.send(&clean("a", &[], false)).code, 2009);
    assert_eq!(node.send(&clean("a", &[3], false)).code, 2009);
    assert_eq!(node.send(&clean("a", &[3], true)).code, 0);
    assert_eq!(node.group().members.len(), 2);
    assert_eq!(node.send(&clean("a", &[1], true)).code, 0);
    assert_eq!(node.master(), (Some(2), 2));
    assert_eq!(node.send(&clean("a", &[], true)).code, 0);
    assert!(node.groups.is_empty());
}

#[test]
fn only_requests_that_brokers_never_send_are_administrative() {
    let requests = [
        elect("a", 1),
        claim("a", 1),
        elect("a", -1),
        designate("a", 1),
        clean("a", &[], false),
    ];
    assert_eq!(
        requests.map(|r| r.is_administrative()),
        [false, false, true, true, true]
    );
}
