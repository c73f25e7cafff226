//! No two brokers have one id, although stores are copied and replaced hosts boot again.

use super::node::{
    Node, TIMEOUT_MS, beat, claim, clean, elect, field, next_id, node_with, register,
};
use crate::controller::conflict::IdConflict;
use crate::controller::{BrokerId, Event, Groups, Heartbeat, Options, SCAN_MS, TICK_MS, Trouble};

const REFUSED: i32 = 2010;

fn conflict(node: &Node) -> Option<IdConflict> {
    node.rules.report_of(&node.groups, "a")?.id_conflict
}

fn of_copy(id: BrokerId, owner: Option<&str>) -> Option<IdConflict> {
    Some(IdConflict {
        id,
        address: "copy:1".into(),
        owner: owner.map(Into::into),
    })
}

fn offered_id(node: &mut Node, name: &str) -> BrokerId {
    let response = node.send(&next_id(name));
    field(&response, "nextBrokerId").unwrap().parse().unwrap()
}

#[test]
fn copy_of_a_living_broker_is_refused_and_reported_while_it_tries() {
    let mut node = Node::with_group(2);
    let before = node.groups.clone();
    let refusal = node.send(&register("a", 1, "copy:1"));
    assert_eq!(refusal.code, REFUSED);
    assert!(refusal.remark.unwrap().contains("brokerIdentity"));
    node.run(1000, &[1, 2]);
    assert_eq!(conflict(&node), of_copy(1, Some("h:1")));
    node.run(2 * TIMEOUT_MS, &[1, 2]);
    assert_eq!((conflict(&node), &node.groups), (None, &before));

    // Its tries delay no failover.
    node.send(&register("a", 1, "copy:1"));
    node.close(1);
    assert_eq!(node.master(), (Some(2), 2));
}

#[test]
fn tries_of_copies_delay_no_failover_of_a_master_that_hangs() {
    let mut node = Node::with_group(2);
    for living in [&[1, 2][..], &[2], &[2]] {
        for id in [2, 1] {
            assert_eq!(node.send(&register("a", id, "copy:1")).code, REFUSED);
        }
        node.run(5000, living);
    }
    node.run(2 * TICK_MS + SCAN_MS, &[2]);
    assert_eq!(node.master(), (Some(2), 2));
}

#[test]
fn election_waits_for_a_moved_master_that_is_refused() {
    // The master's host has lost power. The controller has restarted too, or still takes the master for alive.
    for has_controller_restarted in [true, false] {
        let mut node = Node::with_group(2);
        if has_controller_restarted {
            node = Node::with(Options::default(), node.groups);
        }
        node.run(3000, &[2]);
        for _ in 0..2 {
            assert_eq!(node.send(&register("a", 1, "moved:1")).code, REFUSED);
            node.run(5000, &[2]);
        }
        assert_eq!(node.send(&register("a", 1, "moved:1")).code, 0);
        let longer = Heartbeat {
            max_offset: 104,
            ..beat("a", 1)
        };
        node.beat_on(&longer, 11);
        node.send(&elect("a", 1));
        assert_eq!(node.master(), (Some(1), 3));
    }
}

#[test]
fn wait_for_a_refused_broker_ends_when_it_stops_asking() {
    let mut node = Node::with_group(2);
    node.run(8000, &[2]);
    assert_eq!(node.send(&register("a", 1, "moved:1")).code, REFUSED);
    node.run(TIMEOUT_MS + SCAN_MS, &[2]);
    assert_eq!(node.master(), (Some(2), 2));
}

#[test]
fn broker_that_has_moved_starts_at_once_after_a_close_and_otherwise_after_its_timeout() {
    let mut node = Node::with_group(3);
    node.hang_up(2);
    assert_eq!(node.send(&register("a", 2, "moved:2")).code, 0);
    node.run(TIMEOUT_MS - 1000, &[1]);
    assert_eq!(node.send(&register("a", 3, "moved:3")).code, REFUSED);
    node.run(1000, &[1]);
    assert_eq!(conflict(&node), None);
    node.run(TICK_MS, &[1]);
    assert_eq!(node.send(&register("a", 3, "moved:3")).code, 0);
}

#[test]
fn copy_cannot_overtake_the_first_heartbeat_at_a_restarted_controller() {
    let mut node = Node::with(Options::default(), Node::with_group(2).groups);
    assert_eq!(node.send(&register("a", 2, "copy:1")).code, REFUSED);
    node.run(TIMEOUT_MS + TICK_MS, &[]);
    assert_eq!(node.send(&register("a", 2, "copy:1")).code, 0);
}

#[test]
fn copy_of_a_silent_master_is_refused_while_the_log_of_its_slave_grows() {
    let mut node = Node::with_group(2);
    for max_offset in 0..20 {
        node.run(1000, &[]);
        node.beat(&Heartbeat {
            max_offset,
            ..beat("a", 2)
        });
    }
    assert_eq!(node.send(&register("a", 1, "copy:1")).code, REFUSED);
}

#[test]
fn id_that_two_living_brokers_have_is_reported_and_not_elected() {
    let mut node = Node::with_group(2);
    let beat_of_both = |node: &mut Node| {
        for (address, connection) in [("h:2", 2), ("copy:1", 12)] {
            let beat = Heartbeat {
                address,
                ..beat("a", 2)
            };
            node.beat_on(&beat, connection);
        }
    };
    beat_of_both(&mut node);
    assert_eq!(conflict(&node), None);
    node.hang_up(1);
    beat_of_both(&mut node);
    node.commit(&[]);
    assert_eq!(conflict(&node), of_copy(2, Some("h:2")));
    assert_eq!(node.master(), (None, 2));
    node.hang_up(12);
    node.run(TIMEOUT_MS + TICK_MS, &[2]);
    assert_eq!((conflict(&node), node.send(&elect("a", 2)).code), (None, 0));
}

#[test]
fn cleaned_group_reuses_no_id_and_no_epoch() {
    // A group is also removed with the last member of its set.
    for ids in [&[][..], &[1, 2]] {
        let mut node = Node::with_group(2);
        assert_eq!(node.send(&clean("a", ids, true)).code, 0);
        assert!(node.groups.is_empty() && node.groups.events().is_empty());
        // No request reaches the reserved group.
        node.send(&clean("%HOLD%", &[], true));
        let stored = Groups::from_bytes(&node.groups.to_bytes()).unwrap();
        let mut node = Node::with(Options::default(), stored);
        assert_eq!(offered_id(&mut node, "a"), 3);
        assert_eq!(node.send(&claim("a", 1)).code, 2014);
        node.commit(&[claim("a", 3), elect("a", 3)]);
        assert_eq!(
            (node.master(), offered_id(&mut node, "a")),
            ((Some(3), 2), 4)
        );
        assert!(node.groups.removed_groups().is_none());
        assert_eq!(node.send(&register("a", 1, "copy:1")).code, REFUSED);
        assert_eq!(conflict(&node), of_copy(1, None));
    }
}

/// The group `a` has reached this master epoch, and has been removed.
fn removed_in_epoch(mut node: Node, epoch: i32) -> Node {
    node.add_group("a", 1, 0);
    while node.master().1 < epoch {
        let (group, master) = ("a".into(), Some(1));
        node.groups.apply(&Event::Elected { group, master });
    }
    assert_eq!(node.send(&clean("a", &[], true)).code, 0);
    node
}

#[test]
fn epoch_outlasts_a_new_group_that_is_removed_before_its_first_election() {
    let mut node = removed_in_epoch(node_with(|limits| limits.removed_groups = 1), 5);
    node.commit(&[claim("a", 2), clean("a", &[], true)]);
    node.commit(&[claim("a", 3), elect("a", 3)]);
    assert_eq!(node.master(), (Some(3), 6));

    let mut exported = Groups::default();
    (node.groups.events().iter()).for_each(|event| exported.apply(event));
    assert_eq!(exported.get("a").unwrap().master_epoch, 6);
}

#[test]
fn high_epoch_of_a_removed_group_is_reached_in_several_batches() {
    let mut node = removed_in_epoch(node_with(|limits| limits.events_in_batch = 10), 25);
    node.send(&claim("a", 2));
    for _ in 0..2 {
        let decision = node.commit(&[elect("a", 2)]);
        assert_eq!(
            (decision.responses[0].code, decision.batch.events.len()),
            (2, 10)
        );
        assert_eq!(node.trouble(), Some(Trouble::NeverElected));
    }
    let election = node.commit(&[elect("a", 2)]).elections.remove(0);
    assert_eq!(
        (election.master, election.master_epoch, election.is_unclean),
        (Some(2), 26, false)
    );
}

#[test]
fn group_that_0_13_0_has_removed_goes_on_from_its_next_id() {
    const STATE: &[u8] =
        b"\x01\x07\x01\x0c%HOLD%%HOLD%\x00\x01\x02\x01a\x013\x00\x00\x01\x00\x02\x01\x02";
    let mut node = Node::with(Options::default(), Groups::from_bytes(STATE).unwrap());
    assert_eq!(offered_id(&mut node, "a"), 3);
    node.commit(&[claim("a", 3), elect("a", 3)]);
    assert_eq!(node.master(), (Some(3), 1));
}

#[test]
fn next_ids_of_the_oldest_removed_groups_are_forgotten_at_the_limit() {
    let mut node = node_with(|limits| limits.removed_groups = 2);
    let names = ["c", "a", "d", "b"];
    for name in names {
        node.commit(&[claim(name, 1), clean(name, &[], true)]);
    }
    assert_eq!(names.map(|name| offered_id(&mut node, name)), [1, 1, 2, 2]);
    node.send(&claim("d", 2));
    assert_eq!(offered_id(&mut node, "b"), 2);
}

#[test]
#[ignore = "heavy: 2,500 groups"]
fn all_groups_of_5000_brokers_can_be_cleaned_and_keep_their_next_ids() {
    let mut node = Node::new();
    let names = Vec::from_iter((0..2500).map(|index| format!("g{index}")));
    let claims = names
        .iter()
        .flat_map(|name| [claim(name, 1), claim(name, 2)]);
    node.commit(&Vec::from_iter(claims));
    node.commit(&Vec::from_iter(names.iter().map(|it| clean(it, &[], true))));
    assert!(node.groups.is_empty());
    assert!(names.iter().all(|name| offered_id(&mut node, name) == 3));
}
