//! Real brokers lose no acknowledged message while masters and controllers are killed and frozen.

use std::path::Path;

use super::brokers::Brokers;
use super::nodes::{Nodes, Program, wait_slowly};
use super::with_release;
use crate::interop::peers::{Peers, V5_1_4, V5_3_3, V5_5_0};
use crate::interop::step;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    Freeze,
}

/// What happens to the master, and at the same moment to the controllers' leader.
const FAULTS: [(Fault, Option<Fault>); 5] = [
    (Fault::Kill, None),
    (Fault::Kill, Some(Fault::Kill)),
    (Fault::Freeze, None),
    (Fault::Freeze, Some(Fault::Kill)),
    (Fault::Kill, Some(Fault::Freeze)),
];

#[test]
#[ignore = "java: two real brokers"]
fn real_brokers_fail_over_once_while_the_leader_stops() {
    with_release(V5_3_3, |peers, directory| {
        let mut nodes = Nodes::new(peers, directory, 3);
        let mut brokers = start(peers, directory, &mut nodes);
        let (leader, master) = (nodes.wait_for_leader(), brokers.wait_for_sync(&nodes));
        step("the leader stops, and the master is killed", || {
            nodes.stop(leader);
            brokers.all[master].kill();
            brokers.wait_for_master(&nodes, 1 - master);
        });
        brokers.wait_for_messages();
        let lost = brokers.lost_messages();
        assert!(lost.is_empty(), "{lost:?}");
    });
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn real_master_reports_its_slave_again_after_the_loss_of_a_majority() {
    with_release(V5_3_3, |peers, directory| {
        let mut nodes = Nodes::new(peers, directory, 3);
        let mut brokers = start(peers, directory, &mut nodes);
        nodes.kill(1);
        nodes.kill(2);
        wait_slowly("the survivor leads", || {
            nodes.run("drop-peer n1");
            nodes.run("drop-peer n2");
            brokers
                .state(&nodes)
                .filter(|state| state.set_epoch > 10_000)
        });
        brokers.fail_over_by_freeze(&nodes);
        let lost = brokers.lost_messages();
        assert!(lost.is_empty(), "{lost:?}");
    });
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn real_master_that_restarts_before_it_is_deposed_gets_its_slave_back() {
    with_release(V5_3_3, |peers, directory| {
        let mut nodes = Nodes::new(peers, directory, 1);
        nodes.configure("electMasterMaxRetryCount=0");
        let mut brokers = start(peers, directory, &mut nodes);
        let master = brokers.wait_for_sync(&nodes);
        brokers.all[master].kill();
        // Otherwise the slave could win the election for which the starting master asks.
        brokers.all[1 - master].signal("STOP");
        brokers.restart(master);
        brokers.wait_for_master(&nodes, master);
        brokers.all[1 - master].signal("CONT");
        // Messages flow only when the slave copies them again, or has left the set.
        brokers.wait_for_messages();
        brokers.wait_for_sync(&nodes);
        let lost = brokers.lost_messages();
        assert!(lost.is_empty(), "{lost:?}");
    });
}

#[test]
#[ignore = "manual: needs Java and ten minutes; FAILOVERS=100 runs longer"]
fn brokers_of_5_3_3_lose_no_message() {
    with_release(V5_3_3, |peers, directory| run(peers, directory, 20));
}

#[test]
#[ignore = "manual: needs Java and ten minutes; FAILOVERS=100 runs longer"]
fn brokers_of_5_5_0_lose_no_message() {
    with_release(V5_5_0, |peers, directory| run(peers, directory, 20));
}

#[test]
#[ignore = "manual: needs Java and minutes; FAILOVERS=100 runs longer"]
fn brokers_of_5_1_4_lose_no_message() {
    with_release(V5_1_4, |peers, directory| run(peers, directory, 5));
}

/// Shows that the other tests would notice a wrong election.
#[test]
#[ignore = "manual: needs Java and minutes"]
fn an_unclean_election_loses_messages() {
    with_release(V5_3_3, |peers, directory| {
        let mut nodes = Nodes::new(peers, directory, 1);
        nodes.configure("enableElectUncleanMaster=true");
        let mut brokers = start(peers, directory, &mut nodes);
        let master = leave_only_an_outdated_slave(&nodes, &mut brokers);
        brokers.wait_for_master(&nodes, 1 - master);
        brokers.wait_for_messages();
        assert!(!brokers.lost_messages().is_empty());
    });
}

/// If a step fails with `INTEROP_SERVER=java` too, the step or the broker is at fault.
pub(super) fn program() -> Program {
    match std::env::var("INTEROP_SERVER").as_deref() {
        Ok("java") => Program::Java,
        _ => Program::Ours,
    }
}

fn start(peers: &Peers, directory: &Path, nodes: &mut Nodes) -> Brokers {
    nodes.start_all(program());
    Brokers::start(peers, directory, nodes)
}

fn run(peers: &Peers, directory: &Path, failovers: usize) {
    let failovers = std::env::var("FAILOVERS").map_or(failovers, |count| count.parse().unwrap());
    let mut nodes = Nodes::new(peers, directory, 3);
    let mut brokers = start(peers, directory, &mut nodes);
    step("a slave that lacks messages is not elected", || {
        let master = leave_only_an_outdated_slave(&nodes, &mut brokers);
        brokers.restart(master);
        brokers.wait_for_master(&nodes, master);
        brokers.wait_for_messages();
    });
    for (number, (of_master, of_leader)) in (1..=failovers).zip(FAULTS.into_iter().cycle()) {
        let name = format!("failover {number}: master {of_master:?}, leader {of_leader:?}");
        step(&name, || {
            fail_over(&mut nodes, &mut brokers, of_master, of_leader)
        });
    }
    let lost = brokers.lost_messages();
    assert!(lost.is_empty(), "{lost:?}");
}

fn fail_over(nodes: &mut Nodes, brokers: &mut Brokers, of_master: Fault, of_leader: Option<Fault>) {
    brokers.wait_for_sync(nodes);
    brokers.wait_for_messages();
    let (leader, master) = (nodes.wait_for_leader(), brokers.wait_for_sync(nodes));
    match of_leader {
        Some(Fault::Kill) => nodes.kill(leader),
        Some(Fault::Freeze) => nodes.signal(leader, "STOP"),
        None => {}
    }
    match of_master {
        Fault::Kill => brokers.all[master].kill(),
        Fault::Freeze => brokers.all[master].signal("STOP"),
    }
    brokers.wait_for_master(nodes, 1 - master);
    match of_leader {
        Some(Fault::Kill) => nodes.start(leader, program()),
        Some(Fault::Freeze) => nodes.signal(leader, "CONT"),
        None => {}
    }
    brokers.wait_for_messages();
    match of_master {
        Fault::Kill => brokers.restart(master),
        Fault::Freeze => brokers.all[master].signal("CONT"),
    }
}

/// Lets the master accept messages without its slave, and kills it while the slave runs again but
/// cannot have caught up. Returns the index of the master.
fn leave_only_an_outdated_slave(nodes: &Nodes, brokers: &mut Brokers) -> usize {
    let master = brokers.wait_for_sync(nodes);
    brokers.all[1 - master].kill();
    brokers.wait_for_state(nodes, "the slave has left the set", |state| {
        state.in_sync.len() == 1
    });
    brokers.wait_for_messages();
    brokers.all[master].kill();
    // The slave asks for an election before it prints its boot line.
    brokers.restart(1 - master);
    brokers.wait_for_state(nodes, "the dead master is deposed", |state| {
        brokers.master(state) != Some(master)
    });
    master
}
