//! The leader asks the other controllers before it replaces a master.

use std::sync::Arc;

use super::cluster::{ALL, Cluster, IDS, LEADER, connection, driver_of};
use super::node::{TIMEOUT_MS, beat, register};
use crate::controller::rules::SCAN_MS;
use crate::controller::{Call, CallFailure, CallReply, Options, Rules, UnheardMasters, Wait};

/// No follower relays, so only their replies protect the master.
fn without_relay(members: i64) -> Cluster {
    let mut cluster = Cluster::new(members);
    for follower in &mut cluster.followers {
        follower.relays_nothing = true;
    }
    cluster
}

#[test]
fn one_follower_keeps_a_master_until_it_misses_it_too() {
    let mut cluster = without_relay(2);
    cluster.close(1, &[LEADER, 1]);
    cluster.run(20_000, &[(1, &[2]), (2, ALL)]);
    cluster.run(6600, &[(2, ALL)]);
    assert_eq!(cluster.master(), Some(1));
    cluster.run(100, &[(2, ALL)]);
    assert_eq!(cluster.master(), Some(2));
}

#[test]
fn frozen_follower_hardly_delays_the_failover_of_a_killed_master() {
    // Without a second close, the master may live, and may reach only the frozen follower.
    for (closed_at, delay_ms) in [(&[LEADER, 1][..], 400), (&[LEADER], 2100)] {
        let mut cluster = without_relay(2);
        let heard_by = [closed_at, &[2]].concat();
        cluster.run(12_000, &[(1, &heard_by), (2, ALL)]);
        cluster.followers[1].is_frozen = true;
        cluster.close(1, closed_at);
        cluster.run(delay_ms - 100, &[(2, &[LEADER, 1])]);
        assert_eq!(cluster.master(), Some(1));
        cluster.run(200, &[(2, &[LEADER, 1])]);
        assert_eq!(cluster.master(), Some(2));
    }
}

#[test]
fn new_leader_asks_before_it_replaces_a_master_that_it_has_long_missed() {
    let mut cluster = without_relay(2);
    cluster.leader.rules.lost_leadership(cluster.leader.now_ms);
    cluster.run(60_000, &[(1, &[2]), (2, ALL)]);
    cluster.leader.rules.became_leader(cluster.leader.now_ms);
    assert_eq!(cluster.leader.commit(&[]).elections, []);
    cluster.run(30_000, &[(1, &[2]), (2, ALL)]);
    assert_eq!(cluster.master(), Some(1));
}

#[test]
fn reply_about_the_previous_master_does_not_depose_its_successor() {
    let mut cluster = without_relay(3);
    cluster.close(1, ALL);
    cluster.run(100, &[(2, ALL), (3, ALL)]);
    assert_eq!(cluster.master(), Some(2));
    cluster.close(2, &[LEADER]);
    cluster.beat(LEADER, beat("a", 3), connection(3));
    assert_eq!(cluster.leader.commit(&[]).elections, []);
}

#[test]
fn unclean_election_waits_for_a_slave_in_sync_that_only_a_follower_hears() {
    let mut cluster = without_relay(3);
    cluster.leader.rules.set_options(Options {
        elect_unclean_master: true,
        ..Options::default()
    });
    let change = cluster.leader.change_set("a", &[1, 2]);
    assert_eq!(cluster.leader.send(&change).code, 0);
    cluster.close(2, &[LEADER]);
    cluster.close(1, ALL);
    cluster.run(5000, &[(2, &[1]), (3, ALL)]);
    assert_eq!(cluster.master(), Some(1));
    // The follower begins to relay after its next exchange of digests.
    cluster.followers[0].relays_nothing = false;
    cluster.run(SCAN_MS + 300, &[(2, &[1]), (3, ALL)]);
    assert_eq!(cluster.master(), Some(2));
}

#[test]
fn only_a_leader_names_the_reason_why_it_waits() {
    let mut cluster = without_relay(2);
    assert_eq!(
        cluster.leader.rules.waits(&cluster.leader.groups),
        [].into()
    );
    cluster.run(12_000, &[(1, &[1]), (2, ALL)]);
    let leader = &mut cluster.leader;
    let reason = ("a".to_owned(), Wait::MasterAtPeer);
    assert_eq!(leader.rules.waits(&leader.groups), [reason].into());
    leader.rules.lost_leadership(leader.now_ms);
    assert_eq!(leader.rules.waits(&leader.groups), [].into());
}

#[test]
fn registration_after_a_blackout_deposes_no_master_that_another_node_hears() {
    let mut cluster = without_relay(2);
    cluster.run(15_000, &[(1, &[1])]);
    assert_ne!(cluster.leader.send(&register("a", 1, "h:1")).code, 0);
    assert_eq!(cluster.leader.master(), (Some(1), 1));
    cluster.close(1, &[1]);
    cluster.run(100, &[]);
    assert_eq!(cluster.leader.send(&register("a", 1, "h:1")).code, 0);
    assert_eq!(cluster.leader.master(), (None, 2));
}

#[test]
fn report_of_a_node_that_refuses_queries_stands_in_for_its_reply() {
    let missed = UnheardMasters {
        missed: ["a".to_owned()].into(),
        ..UnheardMasters::default()
    };
    for (report, master) in [(UnheardMasters::default(), 1), (missed, 2)] {
        let mut cluster = Cluster::new(2);
        cluster.close(1, ALL);
        cluster.beat(LEADER, beat("a", 2), connection(2));
        for follower in &mut cluster.followers {
            follower.refuses_with = Some(Arc::new(report.clone()));
        }
        cluster.run(100, &[(2, ALL)]);
        assert_eq!(cluster.master(), Some(master));
    }
}

#[test]
fn close_at_one_follower_is_no_sign_of_a_kill_although_the_leader_has_it_too() {
    let mut cluster = Cluster::new(2);
    cluster.run(12_000, &[(1, &[1, 2]), (2, ALL)]);
    cluster.followers[1].is_frozen = true;
    cluster.close(1, &[1]);
    cluster.run(1900, &[(2, &[LEADER, 1])]);
    assert_eq!(cluster.master(), Some(1));
}

/// The first follower takes over. Returns the rules of the earlier leader.
fn hand_over(cluster: &mut Cluster) -> Rules {
    let mut rules = cluster.followers[0].rules.clone();
    rules.became_leader(cluster.leader.now_ms);
    cluster.leaders_driver = driver_of(1, &mut rules);
    std::mem::replace(&mut cluster.leader.rules, rules)
}

/// The first follower takes over, and the leader stops.
fn replace_leader(cluster: &mut Cluster) {
    hand_over(cluster);
    // The stopped leader refuses each connection, and so does the other node.
    for outgoing in cluster.poll_driver(LEADER).calls {
        cluster.drive(LEADER, |driver, cx| {
            driver.handle_reply::<()>(cx, outgoing.id, Err(CallFailure::Silent))
        });
    }
}

/// Returns how long the slave sends heartbeats to the new leader before it is elected.
fn time_to_failover_ms(cluster: &mut Cluster) -> u64 {
    let start_ms = cluster.leader.now_ms;
    while cluster.master() == Some(1) && cluster.leader.now_ms < start_ms + 2 * TIMEOUT_MS {
        cluster.run(100, &[(2, &[LEADER])]);
    }
    cluster.leader.now_ms - start_ms
}

#[test]
fn master_that_reached_only_the_stopped_leader_keeps_its_timeout() {
    let mut cluster = Cluster::new(2);
    cluster.run(60_000, &[(1, &[LEADER]), (2, ALL)]);
    replace_leader(&mut cluster);
    // The timeout runs from the last digest, which a follower fetches about once in each scan.
    let waited_ms = time_to_failover_ms(&mut cluster);
    assert!(
        (TIMEOUT_MS - SCAN_MS..=TIMEOUT_MS + 100).contains(&waited_ms),
        "{waited_ms}"
    );
}

/// A slow leader hands over, and its slowness also makes a living master close its connection.
#[test]
fn master_that_reached_only_the_earlier_leader_keeps_its_timeout_after_a_close_there() {
    let mut cluster = Cluster::new(2);
    cluster.run(60_000, &[(1, &[LEADER]), (2, ALL)]);
    cluster.close(1, &[LEADER]);
    cluster.followers[0].rules = hand_over(&mut cluster);
    for outgoing in cluster.poll_driver(LEADER).calls {
        let Call::Query(query) = &outgoing.call else {
            continue;
        };
        let node = if outgoing.peer == IDS[LEADER] { 1 } else { 2 };
        let reply = cluster.drive(node, |driver, cx| driver.handle_query(cx, query));
        cluster.drive(LEADER, |driver, cx| {
            driver.handle_reply::<()>(cx, outgoing.id, Ok(CallReply::Reply(reply)))
        });
    }
    cluster.followers[0].is_frozen = true;
    assert!(time_to_failover_ms(&mut cluster) >= TIMEOUT_MS - SCAN_MS);
}

#[test]
fn master_that_is_killed_together_with_the_leader_is_replaced_at_once() {
    let mut cluster = Cluster::new(2);
    // The leader's digest keeps the master, because its close never arrives there.
    cluster.close(1, &[1, 2]);
    cluster.run(1000, &[(2, ALL)]);
    replace_leader(&mut cluster);
    assert_eq!(time_to_failover_ms(&mut cluster), 100);
}

#[test]
fn registration_of_a_missed_master_waits_for_the_replies() {
    let mut cluster = without_relay(2);
    cluster.close(1, &[LEADER]);
    assert_ne!(cluster.leader.send(&register("a", 1, "h:1")).code, 0);
    assert_eq!(cluster.leader.master(), (Some(1), 1));
}

#[test]
fn old_registration_deposes_no_master_that_is_overdue_only_at_the_leader() {
    let mut cluster = without_relay(2);
    cluster.run(4000, &[(1, &[1]), (2, ALL)]);
    assert_ne!(cluster.leader.send(&register("a", 1, "h:1")).code, 0);
    assert_eq!(cluster.leader.master(), (Some(1), 1));
    // A master that has really restarted waits only until every node misses it.
    cluster.run(6800, &[(2, ALL)]);
    assert_eq!(cluster.leader.send(&register("a", 1, "h:1")).code, 0);
    assert_eq!(cluster.leader.master(), (None, 2));
}
