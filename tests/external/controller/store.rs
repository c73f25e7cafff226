//! Java and ours read each other's stores, and report exactly the same groups afterwards.

use std::collections::BTreeMap;
use std::path::Path;

use super::nodes::{
    CLAIM_ID, ELECT_MASTER, GET_NEXT_ID, GroupState, Nodes, Program, about, exchange,
};
use super::with_release;
use crate::interop::peers::{Peers, V5_3_3, V5_5_0};
use crate::interop::step;
use testkit::peer::Peer;

const CLEAN: i32 = 1011;
/// Groups that each program adds. Java 5.5.0 takes a snapshot after 1,000 entries.
const GROUPS: usize = 250;

#[test]
#[ignore = "manual: needs Java and a minute"]
fn small_files_go_from_5_3_3_to_ours_and_back() {
    with_release(V5_3_3, |peers, directory| run(peers, directory, 4096));
}

#[test]
#[ignore = "manual: needs Java and a minute"]
fn default_files_go_from_5_5_0_to_ours_and_back() {
    with_release(V5_5_0, |peers, directory| run(peers, directory, 1 << 30));
}

fn run(peers: &Peers, directory: &Path, file_bytes: u64) {
    let nodes = &mut Nodes::new(peers, directory, 1);
    nodes.configure(&format!("mappedFileSize={file_bytes}"));
    nodes.configure("notifyBrokerRoleChanged=false");
    let mut names = Vec::new();
    let mut expected = BTreeMap::new();
    for program in [
        Program::JavaAlone,
        Program::Ours,
        Program::Java,
        Program::JavaAlone,
        Program::OursAlone,
    ] {
        step(&format!("{program:?} goes on"), || {
            nodes.start_all(program);
            assert_eq!(report(nodes, &names), expected);
            add_groups(nodes, &mut names);
            expected = report(nodes, &names);
            assert_eq!(expected.len(), names.len());
        });
        if program == Program::Ours {
            step("Java does not start without the export", || {
                nodes.kill(0);
                for java in [Program::Java, Program::JavaAlone] {
                    let output = nodes.refused_start(0, java);
                    assert!(output.contains("THIS_STORE_IS_OUTDATED"), "{output}");
                }
                nodes.start_all(program);
                nodes.export();
            });
        }
        nodes.kill(0);
    }
}

/// Adds groups with three members, some with a master, and some with a member that was cleaned.
fn add_groups(nodes: &Nodes, names: &mut Vec<String>) {
    let mut peer = Peer::connect(nodes.all[0].controller);
    for number in names.len()..names.len() + GROUPS {
        let name = format!("队列\"{number}");
        let request = |code| about(code, "C", &name);
        let claims = ["1", "2", "3"].map(|id| {
            let claim = request(CLAIM_ID).with("appliedBrokerId", id);
            claim.with("registerCheckCode", &format!("127.0.0.1:{id};{number}"))
        });
        let elect = request(ELECT_MASTER).with("brokerId", "2");
        let clean = request(CLEAN).with("brokerControllerIdsToClean", "3");
        let later = [elect, clean.with("isCleanLivingBroker", "false")];
        for request in claims.iter().chain(&later[..number % 3]) {
            let response = exchange(&mut peer, request).unwrap();
            assert_eq!(response.code, 0, "{request:?}: {response:?}");
        }
        names.push(name);
    }
}

/// The state and the next id of each group.
fn report(nodes: &Nodes, names: &[String]) -> BTreeMap<String, (GroupState, String)> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    // Java refuses an empty list.
    let states = nodes.states(&[&names[..], &["no-such-group"]].concat());
    let mut peer = Peer::connect(nodes.all[0].controller);
    let with_next_id = |(name, state): (String, _)| {
        let response = exchange(&mut peer, &about(GET_NEXT_ID, "C", &name)).unwrap();
        let id = response.header["extFields"]["nextBrokerId"].as_str();
        (name, (state, id.unwrap().to_owned()))
    };
    states.unwrap().into_iter().map(with_next_id).collect()
}
