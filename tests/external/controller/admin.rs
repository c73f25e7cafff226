//! Every command that mqadmin has for controllers, sent to three of ours that run without a
//! NameServer.

use std::fs;
use std::path::Path;

use super::brokers::Brokers;
use super::nodes::{LIMIT, Nodes, Program, wait_slowly};
use super::with_release;
use crate::interop::CLUSTER;
use crate::interop::peers::{Peers, V5_3_3, V5_5_0};
use crate::interop::shell::Shell;
use crate::interop::signed::{ACCOUNTS, BROKER_KEYS, give_keys};
use testkit::harness::Server;
use testkit::process::say;

#[test]
#[ignore = "manual: needs Java and minutes"]
fn mqadmin_of_5_3_3_manages_our_controllers_with_signatures() {
    with_release(V5_3_3, |peers, directory| run(peers, directory, true));
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn mqadmin_of_5_5_0_manages_our_controllers() {
    with_release(V5_5_0, |peers, directory| run(peers, directory, false));
}

fn run(peers: &Peers, directory: &Path, is_signed: bool) {
    let server = Server::start();
    let mut nodes = Nodes::new(peers, directory, 3);
    let mut keys: &[&str] = &[];
    if is_signed {
        let accounts = directory.join("accounts");
        fs::write(&accounts, ACCOUNTS).unwrap();
        nodes.configure(&format!("namesrv.accounts={}", accounts.display()));
        nodes.configure("namesrv.requireSignature=changes");
        nodes.configure("namesrv.controllerSecret=only-the-controllers-know-this");
        keys = &BROKER_KEYS;
    }
    nodes.start_all(Program::OursAlone);
    let servers = server.address.to_string();
    let mut brokers = Brokers::start_with(peers, directory, &nodes, &servers, keys);
    let name = brokers.name().to_owned();
    let mut shell = Shell::start(peers, "mqadmin", &directory.join("admin"), &[]);
    if is_signed {
        give_keys(&directory.join("admin"), "ops", "ops-secret");
    }
    // The first commands of a JVM can spend their whole timeout on loading classes.
    wait_slowly("mqadmin gets a response", || {
        let command = format!(
            "admin getSyncStateSet -a {} -b {name}",
            nodes.all[0].controller
        );
        let printed = shell.ask(&command, LIMIT).concat();
        printed.contains("#MasterAddr").then_some(())
    });
    // mqadmin ends with 0 after a failure too, so only its words count.
    let mut admin = |command: String, expected: &[&str]| {
        let command = format!("admin {command} -n {}", server.address);
        let printed = shell.ask(&command, LIMIT).join("\n");
        say(&format!("   {command}\n{printed}"));
        let words = printed.split_whitespace().collect::<Vec<_>>().join(" ");
        for part in expected {
            assert!(words.contains(part), "`{command}` does not print `{part}`");
        }
    };

    // Commands go to a follower, and mqadmin finds the leader.
    let leader = nodes.wait_for_leader();
    let follower = nodes.all[(leader + 1) % 3].controller;
    let leader_address = nodes.all[leader].controller;
    admin(
        format!("getControllerMetaData -a {follower}"),
        &[
            "#ControllerGroup g",
            &format!("#ControllerLeaderId n{leader}"),
            &format!("#ControllerLeaderAddress {leader_address}"),
            &format!("#Peer: n{leader}:{leader_address}"),
        ],
    );

    let master = brokers.wait_for_sync(&nodes);
    let state = brokers.state(&nodes).unwrap();
    let master_address = format!("#MasterAddr {}", brokers.all[master].address);
    for selection in [format!("-b {name}"), format!("-c {CLUSTER}")] {
        admin(
            format!("getSyncStateSet -a {follower} {selection}"),
            &[&master_address, "#SyncStateSetNums 2", "alive=true"],
        );
    }

    let old_id = state.master.unwrap();
    let new_id = state.in_sync.iter().find(|id| **id != old_id).unwrap();
    let group = format!("-a {follower} -c {CLUSTER} -bn {name}");
    let new_epoch = state.master_epoch + 1;
    admin(format!("electMaster {group} -b 9"), &["CODE: 2012"]);
    let new_address = format!("#BrokerMasterAddr {}", brokers.all[1 - master].address);
    let elected = [&*new_address, &format!("#MasterEpoch {new_epoch}")];
    // mqadmin 5.5.0 reads the response as the wrong class, and so cannot skip the ids without
    // quotes that Java's controller sends too. The election takes place all the same.
    let is_unreadable = peers.release == V5_5_0;
    admin(
        format!("electMaster {group} -b {new_id}"),
        if is_unreadable {
            &["not support unquoted name"]
        } else {
            &elected
        },
    );
    assert_eq!(brokers.wait_for_sync(&nodes), 1 - master);
    brokers.wait_for_messages();
    admin(
        format!("getBrokerEpoch -b {name}"),
        &[&format!("epoch={new_epoch}")],
    );

    let clean = format!("cleanBrokerMetadata {group} -b {old_id}");
    admin(clean.clone(), &["CODE: 2009"]);
    brokers.all[master].kill();
    brokers.wait_for_state(&nodes, "the slave has left the set", |state| {
        state.in_sync.len() == 1
    });
    admin(clean, &["success"]);
    let members = wait_slowly("the group is known", || brokers.state(&nodes)).members;
    assert!(members.keys().eq([new_id]), "{members:?}");

    let key = "notifyBrokerRoleChanged";
    let show = format!("getControllerConfig -a {follower}");
    admin(show.clone(), &[&format!("{key} = true")]);
    let update = format!("updateControllerConfig -a {follower}");
    admin(format!("{update} -k {key} -v false"), &["success"]);
    admin(show, &[&format!("{key} = false")]);
    admin(format!("{update} -k configStorePath -v x"), &["CODE: 16"]);

    let lost = brokers.lost_messages();
    assert!(lost.is_empty(), "{lost:?}");
}
