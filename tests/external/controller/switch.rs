//! A running cluster switches from Java's controller to ours, back, and to ours again. Masters are
//! frozen instead of killed, so no broker restarts in the whole test.

use std::path::Path;

use super::brokers::Brokers;
use super::nodes::{CLAIM_ID, ELECT_MASTER, GET_NEXT_ID, Nodes, Program, about, wait_slowly};
use super::with_release;
use crate::interop::peers::{Peers, V5_3_3, V5_5_0};
use crate::interop::probe::{Probe, STANDARD, SUCCESS};
use crate::interop::{CLUSTER, step};

#[test]
#[ignore = "manual: needs Java and minutes"]
fn one_node_goes_from_java_to_ours_and_back() {
    with_release(V5_5_0, |peers, directory| run(peers, directory, 1));
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn three_nodes_go_from_java_to_ours_and_back() {
    with_release(V5_3_3, |peers, directory| run(peers, directory, 3));
}

fn run(peers: &Peers, directory: &Path, count: usize) {
    let nodes = &mut Nodes::new(peers, directory, count);
    nodes.start_all(Program::Java);
    let brokers = &mut Brokers::start(peers, directory, nodes);
    step("Java fails over", || brokers.fail_over_by_freeze(nodes));
    if count == 1 {
        step("ours does not find the store", || {
            miss_the_store(nodes, brokers, directory)
        });
    }
    step("ours takes over", || take_over(nodes, brokers));
    step("ours fails over", || brokers.fail_over_by_freeze(nodes));
    step("Java does not start without the export", || {
        nodes.stop(0);
        let output = nodes.refused_start(0, Program::Java);
        assert!(output.contains("run_namesrv_controller_export"), "{output}");
        nodes.start(0, Program::Ours);
        brokers.wait_for_sync(nodes);
    });
    step("Java goes on from the export", || {
        nodes.export();
        for index in 0..count {
            nodes.stop(index);
            nodes.start(index, Program::Java);
        }
        brokers.wait_for_messages();
    });
    step("Java fails over", || brokers.fail_over_by_freeze(nodes));
    step("ours takes over again", || take_over(nodes, brokers));
    step("ours fails over", || brokers.fail_over_by_freeze(nodes));
    let lost = brokers.lost_messages();
    assert!(lost.is_empty(), "{lost:?}");
}

/// Replaces one node after the other. Routes are served and messages flow after each.
fn take_over(nodes: &mut Nodes, brokers: &mut Brokers) {
    let count = nodes.all.len();
    for index in 0..count {
        nodes.stop(index);
        nodes.start(index, Program::Ours);
        let mut probe = Probe::connect(nodes.all[index].name_server);
        wait_slowly("the new server has the route", || {
            (probe.route(CLUSTER, STANDARD).code == SUCCESS).then_some(())
        });
        brokers.wait_for_messages();
        if index + 1 < count {
            let leader = nodes.leader();
            assert!(leader.is_none_or(|leader| leader > index), "{leader:?}");
        }
    }
    brokers.wait_for_sync(nodes);
}

/// Starts ours on an empty folder, as the packaged service would with Java's default path.
fn miss_the_store(nodes: &mut Nodes, brokers: &mut Brokers, directory: &Path) {
    nodes.stop(0);
    let wrong = directory.join("another-user");
    nodes.configure(&format!("controllerStorePath={}", wrong.display()));
    nodes.start_all(Program::Ours);
    let (node, name) = (&nodes.all[0], brokers.name());
    wait_slowly("the status says what to do", || {
        let status = nodes.run("status").stdout;
        (status.contains(name) && status.contains("controllerStorePath")).then_some(())
    });
    let claim = about(CLAIM_ID, CLUSTER, name).with("appliedBrokerId", "1");
    for request in [
        about(GET_NEXT_ID, CLUSTER, name),
        claim.with("registerCheckCode", "127.0.0.1:1;1"),
        about(ELECT_MASTER, CLUSTER, name).with("brokerId", "1"),
    ] {
        let response = node.ask(&request).unwrap();
        assert_ne!(response.code, 0, "{response:?}");
    }
    assert!(nodes.states(&[name]).unwrap().is_empty());
    brokers.wait_for_messages();
    let right = nodes.all[0].home.join("DLedgerController");
    nodes.configure(&format!("controllerStorePath={}", right.display()));
}
