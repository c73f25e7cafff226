//! Both brokers lose power, and the one that returns first has lost messages that the other has.

use std::thread::sleep;
use std::time::Duration;

use super::with_pair;
use crate::controller::brokers::Brokers;
use crate::controller::nodes::{Nodes, wait_slowly};
use crate::interop::CLUSTER;
use crate::interop::peers::V5_5_1;
use testkit::process::poll;

const REFUSED: &str = "Failed to try elect";

/// The offsets in the last heartbeats of the master and of the slave.
fn offsets(nodes: &Nodes, brokers: &Brokers, master: usize) -> Option<[usize; 2]> {
    let offset = |index: usize| nodes.all[0].reported_offset(brokers.all[index].address);
    Some([offset(master)?, offset(1 - master)?])
}

/// Both brokers die after the slave has reported several messages more than the master ever did. The master returns
/// with exactly the log that it has last reported.
fn return_without_the_unreported_tail(nodes: &Nodes, brokers: &mut Brokers, master: usize) {
    let reported = wait_slowly("the slave has reported more than the master", || {
        brokers.wait_for_messages();
        brokers.wait_for_sync(nodes);
        brokers.all[master].signal("STOP");
        // The page is up to a second old, and the master's timeout must not pass.
        sleep(Duration::from_millis(1500));
        let reported = poll(Duration::from_millis(1500), || {
            let [of_master, of_slave] = offsets(nodes, brokers, master)?;
            (of_slave > of_master + 1000).then_some(of_master)
        });
        if reported.is_none() {
            brokers.all[master].signal("CONT");
        }
        reported
    });
    brokers.kill_both();
    brokers.all[master].lose_messages_from(reported);
    brokers.restart(master);
}

/// Waits until the restarted broker has won an election, or was refused for 30 seconds. Returns whether it has won.
/// Its rare heartbeats stretch the other broker's timeout to about 20 seconds.
fn wins_alone(nodes: &Nodes, brokers: &Brokers, index: usize, old_epoch: u64) -> bool {
    let refusals = brokers.all[index].logged(REFUSED);
    wait_slowly("the broker is elected, or refused seven times", || {
        let state = brokers.state(nodes)?;
        let has_won = brokers.master(&state) == Some(index) && state.master_epoch > old_epoch;
        (has_won || brokers.all[index].logged(REFUSED) >= refusals + 7).then_some(has_won)
    })
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn master_with_less_than_its_slave_has_reported_waits_for_that_slave() {
    with_pair(V5_5_1, |_, nodes, brokers, master| {
        let epoch = brokers.state(nodes).unwrap().master_epoch;
        return_without_the_unreported_tail(nodes, brokers, master);
        let has_won = wins_alone(nodes, brokers, master, epoch);
        brokers.restart(1 - master);
        brokers.wait_for_messages();
        brokers.wait_for_sync(nodes);
        assert_eq!((has_won, brokers.lost_messages().len()), (false, 0));
    });
}

/// The clean that `namesrv controller status` prints, with its placeholders filled in.
fn printed_clean(nodes: &Nodes, brokers: &mut Brokers) -> String {
    let (controller, name) = (nodes.all[0].controller, brokers.name().to_owned());
    // The first commands of a JVM can spend their whole timeout on loading classes.
    wait_slowly("mqadmin gets a response", || {
        let printed = brokers.admin(&format!("getSyncStateSet -a {controller} -b {name}"));
        printed.contains("#MasterEpoch").then_some(())
    });
    let command = wait_slowly("status prints a clean", || {
        let status = nodes.run("status").stdout;
        let words = status.split_whitespace().collect::<Vec<_>>().join(" ");
        let mut commands = words
            .split('`')
            .filter_map(|it| it.strip_prefix("mqadmin "));
        let clean = commands.find(|it| it.starts_with("cleanBrokerMetadata -b"));
        clean.map(str::to_owned)
    });
    command
        .replace("CONTROLLER", &controller.to_string())
        .replace("CLUSTER", CLUSTER)
        .replace("BROKER", &name)
}

/// Runs the clean once, and waits until the broker with this index takes a new producer's messages.
fn assert_clean_elects(nodes: &Nodes, brokers: &mut Brokers, clean: &str, index: usize) {
    let printed = brokers.admin(clean);
    assert!(printed.contains("success"), "{clean}: {printed}");
    // A clean shrinks the set of a group without a master, but keeps its epoch.
    brokers.forget_state();
    brokers.wait_for_master(nodes, index);
    brokers.start_producer();
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn first_try_of_the_printed_clean_ends_the_wait_for_a_lost_slave() {
    with_pair(V5_5_1, |_, nodes, brokers, master| {
        let epoch = brokers.state(nodes).unwrap().master_epoch;
        return_without_the_unreported_tail(nodes, brokers, master);
        brokers.stop_producer();
        assert!(!wins_alone(nodes, brokers, master, epoch));
        let clean = printed_clean(nodes, brokers);
        assert_clean_elects(nodes, brokers, &clean, master);
    });
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn first_try_of_the_printed_clean_ends_the_wait_for_a_lost_master() {
    with_pair(V5_5_1, |_, nodes, brokers, master| {
        let slave = 1 - master;
        brokers.stop_producer();
        let end = brokers.all[slave].message_bounds().pop();
        wait_slowly("both brokers have reported all messages", || {
            offsets(nodes, brokers, master).filter(|it| it.iter().all(|it| Some(*it) >= end))
        });
        // A lost host closes no connection, so the master keeps its role.
        brokers.all[master].signal("STOP");
        brokers.all[slave].kill();
        brokers.all[slave].lose_last_messages(20);
        // Before the master's timeout, the slave would get its role at once.
        sleep(Duration::from_secs(6));
        brokers.restart(slave);
        let clean = printed_clean(nodes, brokers);

        // The slave sends one heartbeat with each request, every five seconds. So it is overdue at this moment.
        let refusals = brokers.all[slave].logged(REFUSED);
        wait_slowly("the slave asks again", || {
            (brokers.all[slave].logged(REFUSED) > refusals).then_some(())
        });
        sleep(Duration::from_millis(2500));
        assert_clean_elects(nodes, brokers, &clean, slave);
    });
}
