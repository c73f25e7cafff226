//! Brokers that return without their last messages, as after a power loss.

use super::cluster::{ALL, Cluster, connection};
use super::node::{Node, TIMEOUT_MS, beat, clean, designate, elect, register};
use crate::controller::{BrokerId, Heartbeat, Options, Wait};

const ELECT_MASTER_FAILED: i32 = 2012;

fn report(node: &mut Node, id: BrokerId, epoch: i32, max_offset: i64) {
    node.beat(&Heartbeat {
        epoch,
        max_offset,
        ..beat("a", id)
    });
}

/// The brokers have reported these offsets, and have died. The group has no master.
fn dead_group(offsets: &[i64]) -> Node {
    let mut node = Node::with_group(offsets.len() as BrokerId);
    for (id, offset) in (1..).zip(offsets) {
        report(&mut node, id, 1, *offset);
        node.hang_up(id.unsigned_abs());
    }
    for _ in 0..2 * TIMEOUT_MS / 1000 {
        node.beat_on(&beat("other", 1), 99);
        node.run(1000, &[]);
    }
    assert_eq!(node.master(), (None, 2));
    node
}

/// The broker starts with this offset, and asks for an election. Returns the master.
fn start(node: &mut Node, id: BrokerId, offset: i64) -> Option<BrokerId> {
    assert_eq!(node.send(&register("a", id, &format!("h:{id}"))).code, 0);
    report(node, id, 1, offset);
    node.send(&elect("a", id));
    node.master().0
}

#[test]
fn broker_that_has_lost_its_tail_waits_for_the_member_that_had_more() {
    // If both have lost their tails, the longer log wins.
    for (offset_of_slave, winner) in [(50, 2), (40, 2), (20, 1)] {
        let mut node = dead_group(&[50, 50]);
        assert_eq!(start(&mut node, 1, 30), None);
        let (member, longer) = (1, 2);
        assert_eq!(node.wait(), Some(Wait::LogHasShrunk { member, longer }));
        let refusal = node.send(&designate("a", 1));
        assert_eq!(refusal.code, ELECT_MASTER_FAILED);
        assert!(refusal.remark.unwrap().contains("cleanBrokerMetadata -b 2"));
        assert_eq!(node.group().sync_state_set.len(), 2);
        assert_eq!(start(&mut node, 2, offset_of_slave), Some(winner));
    }
}

#[test]
fn broker_that_was_only_killed_or_lacks_nothing_of_the_others_does_not_wait() {
    assert_eq!(start(&mut dead_group(&[50, 60]), 1, 60), Some(1));
    assert_eq!(start(&mut dead_group(&[60, 50]), 2, 50), Some(2));
    assert_eq!(start(&mut dead_group(&[50, 30]), 1, 30), Some(1));
}

#[test]
fn master_that_returns_with_less_than_its_slave_has_reported_waits() {
    for offset in [50, 59] {
        let mut node = dead_group(&[50, 60]);
        assert_eq!(start(&mut node, 1, offset), None);
        let (member, longer) = (1, 2);
        assert_eq!(node.wait(), Some(Wait::LogHasShrunk { member, longer }));
        assert_eq!(start(&mut node, 2, 60), Some(2));
    }
}

#[test]
fn killed_broker_waits_for_no_messages_that_the_others_have_cut_off_too() {
    let mut node = Node::with_group(3);
    report(&mut node, 1, 1, 50);
    for id in [2, 3] {
        report(&mut node, id, 1, 60);
        report(&mut node, id, 1, 50);
        node.hang_up(id.unsigned_abs());
    }
    report(&mut node, 2, 1, 50);
    node.close(1);
    assert_eq!(node.master().0, Some(2));
}

#[test]
fn clean_of_the_other_member_or_an_unclean_election_ends_the_wait() {
    for is_unclean in [false, true] {
        let mut node = dead_group(&[50, 50]);
        assert_eq!(start(&mut node, 1, 30), None);
        match is_unclean {
            false => assert_eq!(node.send(&clean("a", &[2], false)).code, 0),
            true => node.rules.set_options(Options {
                elect_unclean_master: true,
                ..Options::default()
            }),
        }
        let election = node.commit(&[elect("a", 1)]).elections.remove(0);
        assert_eq!(
            (election.master, election.is_unclean),
            (Some(1), is_unclean)
        );
    }
}

#[test]
fn first_clean_of_an_awaited_master_works_at_any_time_between_the_heartbeats_of_its_starting_slave()
{
    for waited_s in 0..30 {
        // Both lose power, so no connection closes, and the master keeps its role.
        let mut node = Node::with_group(2);
        for id in [1, 2] {
            report(&mut node, id, 1, 50);
        }
        node.run(2 * TIMEOUT_MS, &[]);
        node.hang_up(2);
        assert_eq!(start(&mut node, 2, 30), Some(1));
        for second in 1..=waited_s {
            node.run(1000, &[]);
            if second % 5 == 0 {
                report(&mut node, 2, 1, 30);
            }
        }
        let (member, longer) = (2, 1);
        assert_eq!(node.wait(), Some(Wait::LogHasShrunk { member, longer }));
        assert_eq!(node.send(&clean("a", &[1], false)).code, 0, "{waited_s} s");
        node.send(&elect("a", 2));
        assert_eq!(node.master().0, Some(2), "{waited_s} s");
    }
}

#[test]
fn still_shorter_log_does_not_win_instead() {
    for (offset, master) in [(20, None), (30, Some(3))] {
        let mut node = dead_group(&[50, 50, offset]);
        assert_eq!(start(&mut node, 1, 30), None);
        assert_eq!(start(&mut node, 3, offset), master);
    }
}

#[test]
fn slave_is_a_candidate_again_once_it_has_regained_its_offset_or_has_a_later_epoch() {
    for (epoch, offset, master) in [(1, 49, None), (1, 50, Some(2)), (2, 40, Some(2))] {
        let mut node = Node::with_group(2);
        for id in [2, 1] {
            assert_eq!(node.send(&designate("a", id)).code, 0);
            node.send(&node.change_set("a", &[1, 2]));
        }
        report(&mut node, 1, 1, 60);
        report(&mut node, 2, 1, 50);
        node.hang_up(2);
        report(&mut node, 2, 1, 30);
        assert_eq!(node.wait(), Some(Wait::SlaveHasShrunk { slave: 2 }));
        report(&mut node, 2, epoch, offset);
        node.close(1);
        assert_eq!(node.master().0, master, "{epoch} {offset}");
    }
}

#[test]
fn wait_keeps_its_reason_between_the_heartbeats_of_a_starting_broker() {
    let mut cluster = Cluster::new(2);
    let report = |cluster: &mut Cluster, id, max_offset| {
        for node in ALL {
            let beat = Heartbeat {
                max_offset,
                ..beat("a", id)
            };
            cluster.beat(*node, beat, connection(id));
        }
    };
    for id in [1, 2] {
        report(&mut cluster, id, 50);
    }
    cluster.run(2 * TIMEOUT_MS, &[]);
    cluster.close(2, ALL);
    for _ in 0..3 {
        report(&mut cluster, 2, 30);
        for _ in 0..5 {
            cluster.run(1000, &[]);
            let (member, longer) = (2, 1);
            let wait = cluster.leader.wait();
            assert_eq!(wait, Some(Wait::LogHasShrunk { member, longer }));
        }
    }
}

#[test]
fn offset_that_a_replaced_master_has_cut_off_does_not_beat_a_later_epoch() {
    let mut node = Node::with_group(3);
    // The second heartbeat looks like one that the first has overtaken, so the record keeps the higher offset.
    report(&mut node, 2, 0, 90);
    report(&mut node, 2, 0, 80);
    report(&mut node, 3, 1, 85);
    node.close(1);
    assert_eq!(node.master().0, Some(3));
}
