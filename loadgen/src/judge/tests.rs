//! Correct responses are accepted, and each kind of error is reported as the correct fault.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use serde_json::{Value, json};

use super::*;
use crate::judge::answers::{Shown, check_route};
use crate::options::Options;
use crate::plan::Plan;
use crate::plan::topology::{Topology, broker_addr, cluster_name, group_name};
use crate::units::MILLISECOND;

/// Builds a run with eight brokers in four groups, all registered at time 500. Most tests send
/// their request at time 1000, and get the response at 1100.
fn cluster() -> Run {
    let options = Options::parse(["--brokers=8", "--topics=20"]).unwrap();
    let run = Run::new(Plan::new(options), ([127, 0, 0, 1], 1).into());
    for broker in 0..8 {
        run.state.registering(broker, 400);
        run.state.registered(broker, 500);
    }
    run
}

fn broker_data(topology: &Topology, group: u32) -> Value {
    let addrs: serde_json::Map<String, Value> = topology
        .members(group)
        .map(|b| (topology.broker_id(b).to_string(), json!(broker_addr(b))))
        .collect();
    json!({
        "brokerAddrs": addrs, "brokerName": group_name(group),
        "cluster": cluster_name(topology.cluster(group)), "enableActingMaster": false,
    })
}

fn route_body(topology: &Topology, topic: u32) -> Value {
    let groups = &topology.topic(topic).groups;
    let shape = topology.topic(topic).shape;
    let brokers: Vec<Value> = groups.iter().map(|g| broker_data(topology, *g)).collect();
    let queues: Vec<Value> = groups
        .iter()
        .map(|group| {
            json!({
                "brokerName": group_name(*group), "perm": shape.perm, "readQueueNums": shape.queues,
                "topicSysFlag": 0, "writeQueueNums": shape.queues,
            })
        })
        .collect();
    json!({"brokerDatas": brokers, "filterServerTable": {}, "queueDatas": queues})
}

fn cluster_body(topology: &Topology) -> Value {
    let brokers: serde_json::Map<String, Value> = (0..topology.groups)
        .map(|group| (group_name(group), broker_data(topology, group)))
        .collect();
    let names: Vec<String> = (0..topology.groups).map(group_name).collect();
    json!({"brokerAddrTable": brokers, "clusterAddrTable": {"cluster-0": names}})
}

fn case(request: Request, code: i32, body: &[u8]) -> Case {
    Case {
        sent: Sent {
            op: Op::Route,
            request,
            due: 1000,
            at: 1000,
            is_measured: true,
            milestone: None,
        },
        code,
        body: Bytes::copy_from_slice(body),
        arrived: 1100,
    }
}

fn verify_route(run: &Run, topic: u32, code: i32, body: &Value) -> Result<(), Fault> {
    let body = body.to_string();
    let checked = check_route(&run.truth(1000, 1100), topic, code, body.as_bytes());
    checked.map_err(|finding| finding.fault)
}

fn verify_list(run: &Run, body: &Value) -> Result<Shown, Fault> {
    let (truth, body) = (run.truth(1000, 1100), body.to_string());
    let checked = check_broker_list(&truth, 0, body.as_bytes());
    let listed = checked.as_ref().ok();
    assert_eq!(
        entries_of_all_brokers().check(&truth, 0, &body.clone().into()),
        listed.map(|shown| Listed::new(truth.topology, shown)),
        "both checks agree on {body}"
    );
    checked.map_err(|finding| finding.fault)
}

/// Builds a cache that already holds the broker list entries of all four groups.
fn entries_of_all_brokers() -> KnownEntries {
    let (run, mut known) = (cluster(), KnownEntries::new(1));
    let body = Bytes::from(cluster_body(&run.plan.topology).to_string());
    let mut check = || known.check(&run.truth(1000, 1100), 0, &body);
    let is_accepted = [(); 4].map(|()| check().is_some());
    assert_eq!(is_accepted, [false, false, false, true], "one new entry");
    known
}

#[test]
fn a_slave_needs_no_route_while_its_master_is_within_a_split_registration() {
    for (split, meanwhile) in [("--split=8", Ok(())), ("--split=0", Err(Fault::Lost))] {
        let options = Options::parse(["--brokers=2", "--topics=20", split]).unwrap();
        let run = Run::new(Plan::new(options), ([127, 0, 0, 1], 1).into());
        let no_route = || verify_route(&run, 0, 17, &Value::Null);
        run.state.registering(1, 400);
        run.state.registered(1, 500);
        assert_eq!(no_route(), Err(Fault::Lost), "the slave is alone");
        run.state.registering(0, 400);
        assert_eq!(no_route(), meanwhile);
        let mut master_alone = route_body(&run.plan.topology, 0);
        master_alone["brokerDatas"][0]["brokerAddrs"] = json!({"0": broker_addr(0)});
        assert_eq!(verify_route(&run, 0, 0, &master_alone), Err(Fault::Lost));
        run.state.registered(0, 600);
        assert_eq!(no_route(), Err(Fault::Lost));
    }
}

#[test]
fn a_right_route_is_right_in_any_order() {
    let run = cluster();
    let mut body = route_body(&run.plan.topology, 0);
    assert_eq!(verify_route(&run, 0, 0, &body), Ok(()));
    body["brokerDatas"].as_array_mut().unwrap().reverse();
    assert_eq!(verify_route(&run, 0, 0, &body), Ok(()));
    // Integer keys without quotes are accepted too, because Java's fastjson writes them that way.
    let bare = body
        .to_string()
        .replace("\"0\":", "0:")
        .replace("\"1\":", "1:");
    assert!(check_route(&run.truth(1000, 1100), 0, 0, bare.as_bytes()).is_ok());
}

#[test]
fn every_change_of_a_route_is_found_and_named() {
    let run = cluster();
    let right = route_body(&run.plan.topology, 0);
    let change = |edit: &dyn Fn(&mut Value)| {
        let mut body = right.clone();
        edit(&mut body);
        verify_route(&run, 0, 0, &body)
    };
    let put = |pointer: &str, value: Value| {
        change(&|body| *body.pointer_mut(pointer).unwrap() = value.clone())
    };
    for (pointer, value) in [
        ("/brokerDatas/0/brokerAddrs/0", json!(broker_addr(9))),
        ("/brokerDatas/0/brokerAddrs/0", json!(broker_addr(2))),
        ("/brokerDatas/0/brokerAddrs/1", json!(broker_addr(0))),
        ("/brokerDatas/1/cluster", json!("cluster-1")),
        ("/brokerDatas/1/brokerName", json!("broker-00003")),
        ("/brokerDatas/1/enableActingMaster", json!(true)),
        ("/brokerDatas", json!([])),
        ("/queueDatas/0/perm", json!(4)),
        ("/queueDatas/0/readQueueNums", json!(9)),
        ("/queueDatas/0/topicSysFlag", json!(1)),
        ("/queueDatas/0/brokerName", json!("broker-00001")),
        ("/filterServerTable", json!({"10.0.0.0:10911": []})),
    ] {
        assert_eq!(put(pointer, value), Err(Fault::Wrong), "{pointer}");
    }
    assert_eq!(put("/queueDatas/0/perm", json!("x")), Err(Fault::Garbled));
    let lose_member = |body: &mut Value| {
        let addrs = &mut body["brokerDatas"][2]["brokerAddrs"];
        addrs.as_object_mut().unwrap().remove("1");
    };
    assert_eq!(change(&lose_member), Err(Fault::Lost));
    let both = |edit: fn(&mut Vec<Value>)| {
        change(&|body| {
            edit(body["brokerDatas"].as_array_mut().unwrap());
            edit(body["queueDatas"].as_array_mut().unwrap());
        })
    };
    assert_eq!(both(|list| drop(list.remove(3))), Err(Fault::Lost));
    assert_eq!(both(|list| list.push(list[0].clone())), Err(Fault::Wrong));
}

#[test]
fn the_route_of_another_topic_is_wrong() {
    let run = cluster();
    let topology = &run.plan.topology;
    let body = route_body(topology, topology.member_topic(1));
    assert_eq!(
        verify_route(&run, topology.member_topic(0), 0, &body),
        Err(Fault::Wrong)
    );
}

#[test]
fn response_codes_are_judged_by_what_must_be_there() {
    let run = cluster();
    let none = json!(null);
    assert_eq!(verify_route(&run, 0, 17, &none), Err(Fault::Lost));
    assert_eq!(verify_route(&run, 0, 1, &none), Err(Fault::Refused));
    let own = run.plan.topology.member_topic(1);
    for broker in run.plan.topology.members(1) {
        run.state.leaving(broker, 600);
        run.state.left(broker, 700);
    }
    assert_eq!(verify_route(&run, own, 17, &none), Ok(()));
    let body = route_body(&run.plan.topology, own);
    assert_eq!(verify_route(&run, own, 0, &body), Err(Fault::Ghost));
}

#[test]
fn a_replaced_value_is_stale_and_an_invented_one_wrong() {
    let run = cluster();
    let (topology, group) = (&run.plan.topology, 2);
    let (topic, master) = (
        topology.hot_topics(group).next().unwrap(),
        topology.members(group).start,
    );
    for version in 1..=2 {
        run.state.changing(master, group, 0);
        run.state.changed(master, group, 0, version, 600);
    }
    let place = topology.topic(topic).groups.binary_search(&group).unwrap();
    let with_queues = |more: i32| {
        let mut body = route_body(topology, topic);
        for key in ["readQueueNums", "writeQueueNums"] {
            body["queueDatas"][place][key] = json!(topology.topic(topic).shape.queues + more);
        }
        verify_route(&run, topic, 0, &body)
    };
    assert_eq!(with_queues(2), Ok(()));
    assert_eq!(with_queues(1), Err(Fault::Stale));
    assert_eq!(with_queues(0), Err(Fault::Stale));
    assert_eq!(with_queues(3), Err(Fault::Wrong));
}

#[test]
fn a_route_whose_version_is_forgotten_counts_as_not_checked() {
    // Version 1 is current when the request is sent. The outcome is (checked, not checked, faults).
    for (later_changes, shown_version, expected) in [
        (7, 0, (1, 0, 1)),
        (8, 0, (0, 1, 0)),
        (8, 1, (1, 0, 0)),
        (9, 1, (0, 1, 0)),
        (9, 2, (1, 0, 0)),
        (9, 11, (1, 0, 1)),
    ] {
        let run = Arc::new(cluster());
        for version in 1..=1 + later_changes {
            run.state.changing(0, 0, 0);
            let acked = if version == 1 { 600 } else { 1050 };
            run.state.changed(0, 0, 0, version, acked);
        }
        let topology = &run.plan.topology;
        let topic = topology.hot_topics(0).next().unwrap();
        let mut body = route_body(topology, topic);
        for key in ["readQueueNums", "writeQueueNums"] {
            body["queueDatas"][0][key] = json!(topology.topic(topic).shape.queues + shown_version);
        }
        let (mut verifier, _queue) = Judge::new(run);
        verifier.judge(&case(Request::Route(topic), 0, body.to_string().as_bytes()));
        let found = verifier.findings;
        let outcome = (found.read, found.unread, found.faults.len());
        assert_eq!(outcome, expected, "{later_changes}, {shown_version}");
    }
}

#[test]
fn the_list_of_brokers_is_judged_as_strictly() {
    let run = cluster();
    let right = cluster_body(&run.plan.topology);
    let shown = verify_list(&run, &right).unwrap();
    assert_eq!(shown, (0..8).collect());
    let change = |edit: &dyn Fn(&mut Value)| {
        let mut body = right.clone();
        edit(&mut body);
        verify_list(&run, &body).map(drop)
    };
    let lose = |body: &mut Value| {
        body["brokerAddrTable"]
            .as_object_mut()
            .unwrap()
            .remove("broker-00002");
        let names = body["clusterAddrTable"]["cluster-0"]
            .as_array_mut()
            .unwrap();
        names.retain(|name| name != "broker-00002");
    };
    assert_eq!(change(&lose), Err(Fault::Lost));
    let listed = |edit: fn(&mut Vec<Value>)| {
        change(&|body| {
            edit(
                body["clusterAddrTable"]["cluster-0"]
                    .as_array_mut()
                    .unwrap(),
            )
        })
    };
    assert_eq!(listed(|names| drop(names.pop())), Err(Fault::Wrong));
    assert_eq!(listed(|names| names.push(json!("x"))), Err(Fault::Wrong));
    run.state.leaving(5, 600);
    assert!(verify_list(&run, &right).is_ok(), "it may still be there");
    run.state.left(5, 700);
    assert_eq!(verify_list(&run, &right).map(drop), Err(Fault::Ghost));
}

#[test]
fn known_entries_hide_no_changed_byte_of_a_list() {
    let (run, mut known) = (cluster(), entries_of_all_brokers());
    let truth = run.truth(1000, 1100);
    let right = Bytes::from(cluster_body(&run.plan.topology).to_string());
    assert_eq!(known.check(&truth, 1, &right), None);
    for at in 0..right.len() {
        for new in [&b""[..], b"1", b"}", b",", &[right[at]; 2]] {
            let body = Bytes::from([&right[..at], new, &right[at + 1..]].concat());
            if let Some(listed) = known.check(&truth, 0, &body) {
                let shown = check_broker_list(&truth, 0, &body).unwrap();
                assert_eq!(listed, Listed::new(truth.topology, &shown));
            }
        }
    }
    assert!(known.check(&truth, 0, &right).is_some());
}

#[test]
fn an_unchanged_list_is_read_once_and_still_turns_wrong() {
    let (run, mut known) = (cluster(), entries_of_all_brokers());
    let list = Bytes::from(cluster_body(&run.plan.topology).to_string());
    assert!(known.check(&run.truth(1000, 1100), 0, &list).is_some());
    known.forget_entries();
    run.state.leaving(5, 1200);
    run.state.left(5, 2000);
    assert!(known.check(&run.truth(1300, 1400), 0, &list).is_some());
    assert!(known.check(&run.truth(2100, 2200), 0, &list).is_none());
}

#[test]
fn a_list_is_judged_by_the_brokers_of_its_own_time() {
    let run = cluster();
    let mut body = cluster_body(&run.plan.topology);
    let addrs = body["brokerAddrTable"]["broker-00002"]["brokerAddrs"].as_object_mut();
    addrs.unwrap().remove("1");
    assert_eq!(verify_list(&run, &body), Err(Fault::Lost));
    run.state.leaving(5, 600);
    assert_eq!(verify_list(&run, &body).map(|shown| shown.len()), Ok(7));
}

#[test]
fn a_long_run_keeps_a_limited_number_of_list_sizes() {
    let run = Arc::new(cluster());
    let body = cluster_body(&run.plan.topology).to_string();
    let (mut verifier, _queue) = Judge::new(run);
    let mut case = case(Request::BrokerList, 0, body.as_bytes());
    case.sent.op = Op::BrokerListCheck;
    for _ in 0..1000 {
        case.arrived += MILLISECOND;
        verifier.judge(&case);
    }
    let listed = &verifier.findings.listed;
    assert!((15..20).contains(&listed.len()), "{}", listed.len());
}

#[test]
fn an_equal_response_is_read_once_for_each_state_of_the_cluster() {
    let run = Arc::new(cluster());
    let (mut verifier, mut verifier_queue) = Judge::new(Arc::clone(&run));
    let body = route_body(&run.plan.topology, 0).to_string();
    let case = case(Request::Route(0), 0, body.as_bytes());
    verifier.judge(&case);
    verifier.judge(&case);
    assert_eq!((verifier.findings.read, verifier.findings.equal), (1, 1));

    // The load thread caches the verified response. Its cache accepts identical responses until the cluster
    // changes.
    let mut of_core = KnownAnswers::default();
    assert!(!of_core.accepts(&run, &case));
    of_core.insert(verifier_queue.next_right().unwrap());
    assert!(of_core.accepts(&run, &case));
    run.state.leaving(6, 900);
    assert!(!of_core.accepts(&run, &case));
    verifier.judge(&case);
    assert_eq!(
        verifier.findings.read, 2,
        "nothing is certain while a broker leaves"
    );
    run.state.left(6, 950);
    verifier.judge(&case);
    assert_eq!(verifier.findings.faults[&Fault::Ghost], 1);
}
