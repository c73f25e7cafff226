//! The reports of the controllers, and the choice of a new leader.

use std::time::{Duration, Instant};

use super::node::{Node, TIME_UNIT};
use crate::controller::handover::Reason;
use crate::controller::{
    Comparison, Leader, Options, Reception, Reports, Successor, UnheardMasters,
};

#[test]
fn restarted_node_names_the_masters_that_have_yet_to_connect() {
    let mut leader = Node::with_group(2);
    leader.add_group("b", 2, 10);
    let mut follower = Node::with(Options::default(), leader.groups.clone());
    follower.run(1000, &[1]);
    let report = follower
        .rules
        .unheard_masters(&follower.groups, 100)
        .unwrap();
    assert_eq!((report.missed.len(), report.len()), (0, 1));
    assert!(report.hears_master_of("a") && !report.hears_master_of("b"));
}

#[test]
fn neither_a_start_nor_a_long_heartbeat_interval_is_a_miss() {
    let mut node = Node::with(Options::default(), Node::with_group(2).groups);
    node.rules.lost_leadership(0);
    for (duration_ms, living, unheard) in [
        (9000, 2, Some(0)),
        (2000, 2, Some(1)),
        (100, 1, Some(0)),
        (6000, 2, Some(0)),
        (1000, 2, Some(1)),
    ] {
        node.run(duration_ms, &[living]);
        let report = node.rules.unheard_masters(&node.groups, 100);
        assert_eq!(
            report.map(|it| it.missed.len()),
            unheard,
            "{} ms",
            node.now_ms
        );
    }
}

#[test]
fn a_report_ends_with_its_age_or_an_abstention() {
    let (mut reports, now) = (Reports::default(), Instant::now());
    reports.record("n1", Some(UnheardMasters::default()), now);
    assert_eq!(reports.recent(TIME_UNIT, now + 18 * TIME_UNIT).len(), 1);
    assert_eq!(reports.recent(TIME_UNIT, now + 20 * TIME_UNIT).len(), 0);
    reports.record("n1", None, now);
    assert_eq!(reports.recent(TIME_UNIT, now).len(), 0);
}

/// A node's heard members, missed masters, and delay in milliseconds.
type Figures = (usize, usize, u64);

fn choice(own: Figures, others: &[Figures]) -> Option<(u64, Reason)> {
    choice_with_expired(own.1, own, others)
}

fn choice_with_expired(
    expired_masters: usize,
    own: Figures,
    others: &[Figures],
) -> Option<(u64, Reason)> {
    let leader = |sampled_at| Leader {
        reception: Reception {
            sampled_at,
            punctual_members: own.0,
            overdue_masters: own.1,
            expired_masters,
        },
        delay: Some(Duration::from_millis(own.2)),
    };
    let successors = (0..).zip(others).map(|(raft_id, other)| Successor {
        raft_id,
        punctual_members: other.0,
        unheard_masters: Some(other.1),
        delay: Duration::from_millis(other.2),
        ..Successor::default()
    });
    let mut comparison = Comparison::default();
    let mut poll =
        |at| comparison.compare(Some(leader(at)), successors.clone().collect(), TIME_UNIT);
    assert!([0, 0, 0, 500, 500].into_iter().all(|at| poll(at).is_none()));
    poll(1000).map(|(to, reason)| (to.raft_id, reason))
}

#[test]
fn only_a_clear_advantage_moves_the_leadership_and_never_back() {
    for (own, other, reason) in [
        ((0, 1, 1), (2, 0, 1500), Some(Reason::Isolated)),
        ((40, 0, 600), (39, 1, 5), Some(Reason::Slow)),
        ((30, 0, 1), (40, 0, 1), None),
        ((40, 0, 400), (40, 0, 1), None),
        ((40, 0, 1500), (40, 0, 1100), None),
        ((40, 0, 1500), (30, 0, 1), None),
        ((39, 1, 1), (40, 0, 1), None),
        ((2, 1, 1), (1, 0, 1), None),
        ((40, 1, 1), (40, 1, 1), None),
        ((30, 1, 1), (40, 0, 600), None),
    ] {
        assert_eq!(choice(own, &[other]).map(|it| it.1), reason, "{own:?}");
        assert_eq!(choice(other, &[own]), None, "{own:?}");
    }
}

#[test]
fn leader_waits_for_the_timeout_of_a_master_that_the_other_node_misses_too() {
    let moves = |expired, other| choice_with_expired(expired, (0, 1, 1), &[other]).is_some();
    assert!(!moves(0, (1, 1, 1)));
    assert!(moves(1, (1, 1, 1)) && moves(0, (1, 0, 1)));
}

#[test]
fn the_node_that_misses_the_fewest_masters_takes_over() {
    let chosen = choice((0, 3, 1), &[(9, 2, 1), (5, 1, 1)]);
    assert_eq!(chosen, Some((1, Reason::Isolated)));
}

#[test]
fn broker_that_the_leader_hears_only_between_two_polls_does_not_move_the_leadership() {
    let sample = |sampled_at, punctual_members| Reception {
        sampled_at,
        punctual_members,
        overdue_masters: 1,
        expired_masters: 1,
    };
    let other = Successor {
        punctual_members: 1,
        unheard_masters: Some(1),
        ..Successor::default()
    };
    for (heard_between_polls, moves) in [(0, true), (1, false)] {
        let mut comparison = Comparison::default();
        let choices = [0, 500, 1000].map(|at| {
            let leader = Leader {
                reception: sample(at, 0),
                delay: Some(Duration::ZERO),
            };
            let choice = comparison.compare(Some(leader), vec![other.clone()], TIME_UNIT);
            comparison.note_sample(sample(at + 250, heard_between_polls));
            choice.is_some()
        });
        assert_eq!(choices, [false, false, moves]);
    }
}

#[test]
fn master_is_heard_only_here_if_every_other_node_misses_it() {
    let names = || ["a".to_owned()].into();
    let hears = UnheardMasters::default();
    let misses = UnheardMasters {
        missed: names(),
        ..hears.clone()
    };
    let has_just_started = UnheardMasters {
        unconnected: names(),
        ..hears.clone()
    };
    let mut node = Node::with_group(2);
    let count = |node: &Node, reports: &[&UnheardMasters]| {
        node.rules
            .masters_heard_only_here(&node.groups, reports)
            .len()
    };
    assert_eq!(count(&node, &[&misses, &misses]), 1);
    // Otherwise each restart of a rollout would hide the problem, just before the leader's turn.
    assert_eq!(count(&node, &[&has_just_started, &misses]), 1);
    for reports in [&[&misses, &hears][..], &[&has_just_started; 2], &[]] {
        assert_eq!(count(&node, reports), 0, "{reports:?}");
    }
    node.run(4000, &[2]);
    assert_eq!(count(&node, &[&misses, &misses]), 0);
}
