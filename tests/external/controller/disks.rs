//! Real brokers with lost, copied and shortened stores, and with cleaned ids.

mod cleaned_group;
mod lost_tail;

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::brokers::Brokers;
use super::nodes::{Nodes, Program, about, wait_slowly};
use super::with_release;
use crate::interop::CLUSTER;
use crate::interop::broker::Broker;
use crate::interop::peers::{Peers, Release, V5_3_3, V5_5_0, V5_5_1};
use testkit::harness::Home;
use testkit::process::say;

/// Runs a test with one controller, and two brokers whose messages flow. It gets the index of the master.
fn with_pair(release: Release, run: impl FnOnce(&Peers, &mut Nodes, &mut Brokers, usize)) {
    with_release(release, |peers, directory| {
        let mut nodes = Nodes::new(peers, directory, 1);
        nodes.start_all(Program::Ours);
        let mut brokers = Brokers::start(peers, directory, &nodes);
        let master = brokers.wait_for_sync(&nodes);
        run(peers, &mut nodes, &mut brokers, master);
    });
}

/// Like `mqadmin cleanBrokerMetadata`, until the controller no longer takes the brokers for alive.
fn clean(nodes: &Nodes, brokers: &Brokers, ids: &str) {
    let request = about(1011, CLUSTER, brokers.name()).with("brokerControllerIdsToClean", ids);
    wait_slowly("the clean", || {
        nodes.all[0].ask(&request).filter(|it| it.code == 0)
    });
}

fn wait_for_log(broker: &Broker, words: &str) {
    wait_slowly(words, || (broker.logged(words) > 0).then_some(()));
}

fn id_of(nodes: &Nodes, brokers: &Brokers, index: usize) -> u64 {
    let (state, address) = (brokers.state(nodes).unwrap(), brokers.all[index].address);
    let mut members = state.members.into_iter();
    members
        .rfind(|(_, it)| *it == address.to_string())
        .unwrap()
        .0
}

/// The controller refuses the broker's id, and both its log and `status` name the remedy.
fn assert_is_refused(nodes: &Nodes, brokers: &Brokers, peers: &Peers, mut copy: Broker) {
    let members = brokers.state(nodes).unwrap().members;
    copy.start(peers);
    wait_slowly("the refusal", || {
        assert_eq!(brokers.state(nodes).unwrap().members, members);
        (copy.logged("delete the file brokerIdentity") > 0).then_some(())
    });
    nodes.wait_for_problem(&format!("The broker at {} has id", copy.address));
    nodes.wait_for_problem("brokerIdentity");
    copy.kill();
}

/// The steps of "Replace a disk" up to the clean. Returns the lost host of the first broker.
fn lose_all_disks(nodes: &Nodes, brokers: &mut Brokers) -> Broker {
    let first = usize::from(id_of(nodes, brokers, 0) != 1);
    brokers.kill_both();
    let lost_host = brokers.copy_of(first, nodes);
    brokers.all.iter().for_each(Broker::delete_store);
    clean(nodes, brokers, "");
    brokers.forget_state();
    lost_host
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn remedies_bring_back_a_cleaned_slave_and_a_group_without_disks() {
    with_pair(V5_5_0, |_, nodes, brokers, master| {
        let slave = 1 - master;

        brokers.all[slave].kill();
        let state = brokers.wait_for_state(nodes, "the slave has left", |it| it.in_sync.len() == 1);
        clean(nodes, brokers, &(3 - state.master.unwrap()).to_string());
        brokers.restart(slave);
        wait_for_log(&brokers.all[slave], "delete the file brokerIdentity");
        brokers.all[slave].kill();
        brokers.all[slave].delete_identity();
        brokers.restart(slave);
        brokers.wait_for_sync(nodes);
        brokers.wait_for_messages();

        for broker in &mut brokers.all {
            broker.kill();
            broker.delete_store();
        }
        brokers.restart(master);
        let server = nodes.all[0].name_server.to_string();
        wait_slowly("status names the remedy", || {
            let status = Home::at(&nodes.all[0].home).run(&["status", "-n", &server]);
            status.stdout.contains("brokerIdentity").then_some(())
        });
        brokers.all[master].kill();
        clean(nodes, brokers, "");
        // Without the last step of the remedy, the broker is stranded, and its log says what to do.
        brokers.restart(master);
        wait_for_log(&brokers.all[master], "delete the files brokerIdentity");
        brokers.all[master].kill();
        brokers.all[master].delete_identity();
        brokers.restart(master);
        brokers.wait_for_messages();
    });
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn copy_of_a_running_broker_is_refused_and_a_broker_that_moves_starts() {
    with_pair(V5_5_1, |peers, nodes, brokers, master| {
        assert_is_refused(nodes, brokers, peers, brokers.copy_of(master, nodes));

        // A lost host closes no connection.
        let id = id_of(nodes, brokers, 1 - master);
        brokers.all[1 - master].signal("STOP");
        let mut moved = brokers.copy_of(1 - master, nodes);
        moved.start(peers);
        brokers.wait_for_state(nodes, "the slave has moved", |it| {
            it.members[&id] == moved.address.to_string() && it.in_sync.contains(&id)
        });
        brokers.wait_for_messages();
        assert_eq!(brokers.lost_messages().len(), 0);
    });
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn replaced_host_is_refused_and_java_goes_on_with_the_new_ids() {
    with_pair(V5_3_3, |peers, nodes, brokers, _| {
        let lost_host = lose_all_disks(nodes, brokers);
        brokers.restart(0);
        brokers.wait_for_messages();
        brokers.all[0].kill();
        assert_is_refused(nodes, brokers, peers, lost_host);
        brokers.restart(0);
        brokers.wait_for_messages();

        nodes.export();
        nodes.kill(0);
        nodes.start_all(Program::Java);
        brokers.restart(1);
        brokers.wait_for_sync(nodes);
        assert_eq!([0, 1].map(|index| id_of(nodes, brokers, index)), [3, 4]);
    });
}

#[test]
#[ignore = "manual: needs Java, and the program of the last release in RELEASED_NAMESRV"]
fn disk_is_replaced_while_the_last_release_and_this_code_lead_in_turn() {
    with_pair(V5_3_3, |_, nodes, brokers, _| {
        lose_all_disks(nodes, brokers);
        for (index, program) in [Program::Released, Program::Ours].into_iter().enumerate() {
            nodes.stop(0);
            nodes.start_all(program);
            brokers.restart(index);
            brokers.wait_for_messages();
        }
        brokers.wait_for_sync(nodes);
        wait_slowly("all is well", || {
            (nodes.run("status").code == Some(0)).then_some(())
        });
    });
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn sends_go_on_after_a_running_slave_was_cleaned_and_stopped() {
    with_pair(V5_3_3, |_, nodes, brokers, master| {
        let slave = 1 - master;
        for leaves_set_first in [false, true] {
            let id = id_of(nodes, brokers, slave).to_string();
            if leaves_set_first {
                brokers.all[slave].signal("STOP");
                brokers.wait_for_state(nodes, "the slave has left", |it| it.in_sync.len() == 1);
            }
            let request = about(1011, CLUSTER, brokers.name())
                .with("brokerControllerIdsToClean", &id)
                .with("isCleanLivingBroker", "true");
            assert_eq!(nodes.all[0].ask(&request).unwrap().code, 0);
            if leaves_set_first {
                let catch_ups = brokers.all[master].logged("has caught up");
                brokers.all[slave].signal("CONT");
                wait_slowly("the slave has caught up", || {
                    (brokers.all[master].logged("has caught up") > catch_ups).then_some(())
                });
            }
            brokers.wait_for_messages();
            brokers.all[slave].kill();
            brokers.wait_for_messages();
            brokers.all[slave].delete_store();
            brokers.restart(slave);
            brokers.wait_for_sync(nodes);
        }
    });
}

/// Both brokers die after the controller has heard their last offsets. `order` has the index of each, and the number of
/// messages that it loses. They return in that order, and the second must win.
fn lose_power(nodes: &Nodes, brokers: &mut Brokers, order: [(usize, usize); 2]) {
    sleep(Duration::from_secs(3));
    brokers.kill_both();
    for (index, count) in order {
        brokers.all[index].lose_last_messages(count);
    }
    let [(first, _), (second, _)] = order;
    let epoch = brokers.state(nodes).unwrap().master_epoch;
    brokers.restart(first);
    // This outlasts the other broker's timeout, and two more requests for an election.
    sleep(Duration::from_secs(25));
    let state = brokers.state(nodes).unwrap();
    assert!(
        state.master.is_none() || state.master_epoch == epoch,
        "{state:?}"
    );
    nodes.wait_for_problem("has lost the end of its log");
    brokers.restart(second);
    let state = brokers.wait_for_state(nodes, "an election", |it| {
        it.master.is_some() && it.master_epoch > epoch
    });
    assert_eq!(brokers.master(&state), Some(second));
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn master_that_has_lost_its_tail_waits_for_its_slave_but_a_killed_one_does_not() {
    with_pair(V5_5_1, |_, nodes, brokers, master| {
        brokers.kill_both();
        brokers.restart(master);
        let started_at = Instant::now();
        brokers.wait_for_state(nodes, "the master is elected alone", |it| {
            it.master.is_some() && it.master_epoch > 1
        });
        say(&format!(
            "   elected {:.1?} after its start",
            started_at.elapsed()
        ));
        brokers.restart(1 - master);
        brokers.wait_for_sync(nodes);
        brokers.wait_for_messages();

        brokers.stop_producer();
        lose_power(nodes, brokers, [(master, 20), (1 - master, 0)]);
        brokers.wait_for_sync(nodes);
        assert_eq!(brokers.lost_messages().len(), 0);
    });
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn longer_log_wins_if_both_brokers_have_lost_their_tails() {
    with_pair(V5_3_3, |_, nodes, brokers, master| {
        brokers.stop_producer();
        lose_power(nodes, brokers, [(master, 20), (1 - master, 5)]);
        brokers.wait_for_sync(nodes);
        assert_eq!(brokers.lost_messages().len(), 5);
    });
}
