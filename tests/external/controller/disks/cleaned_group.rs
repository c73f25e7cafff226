//! A group is cleaned as a whole and gets a new host. Then the host of its old master returns.

use std::thread::sleep;
use std::time::Duration;

use super::{clean, with_pair};
use crate::controller::brokers::Brokers;
use crate::controller::nodes::{Nodes, wait_slowly};
use crate::interop::peers::V5_5_1;

/// Freezes the master, cleans the group, and lets a new host in the slave's place take a new producer's messages.
fn replace_group(nodes: &Nodes, brokers: &mut Brokers, master: usize) {
    let slave = 1 - master;
    brokers.stop_producer();
    // Otherwise the old master would wait for its slave, and acknowledge nothing.
    brokers.all[slave].kill();
    brokers.wait_for_state(nodes, "the slave has left", |it| it.in_sync.len() == 1);
    brokers.all[master].signal("STOP");
    clean(nodes, brokers, "");
    brokers.forget_state();
    brokers.all[slave] = brokers.new_host(nodes);
    brokers.restart(slave);
    brokers.wait_for_master(nodes, slave);
    brokers.start_producer();
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn old_master_that_returns_without_a_restart_takes_no_message() {
    with_pair(V5_5_1, |_, nodes, brokers, old| {
        replace_group(nodes, brokers, old);
        brokers.all[old].signal("CONT");
        // Both brokers register with the NameServer twice in this time.
        sleep(Duration::from_secs(22));
        brokers.all[old].kill();
        brokers.wait_for_messages();
        assert_eq!(brokers.lost_messages().len(), 0);
    });
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn old_host_that_joins_with_a_new_id_loses_no_message_of_the_new_master() {
    with_pair(V5_5_1, |_, nodes, brokers, old| {
        replace_group(nodes, brokers, old);
        brokers.all[old].kill();
        brokers.all[old].delete_identity();
        brokers.restart(old);
        let has_joined = wait_slowly("the old host has compared its log", || {
            let is_in_sync = brokers.state(nodes)?.in_sync.len() == 2;
            let is_foreign = brokers.all[old].logged("Failed to find a consistent point") > 0;
            (is_in_sync || is_foreign).then_some(is_in_sync)
        });
        if !has_joined {
            // The manual asks for an empty store.
            brokers.all[old].kill();
            brokers.all[old].delete_store();
            brokers.restart(old);
            brokers.wait_for_sync(nodes);
        }
        brokers.wait_for_messages();
        brokers.all[1 - old].kill();
        brokers.wait_for_master(nodes, old);
        brokers.wait_for_messages();
        assert_eq!(brokers.lost_messages().len(), 0);
    });
}
