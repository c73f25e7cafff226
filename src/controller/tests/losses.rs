//! A master stays while there is any sign of it, and the longest log wins.

use super::node::{Node, TIMEOUT_MS, beat, clean, designate, direct, elect, register};
use crate::controller::{BrokerId, Heartbeat, Options, SCAN_MS, TICK_MS, Trouble, Wait};

const ELECT_MASTER_FAILED: i32 = 2012;

/// The log of a broker, as a function of the time.
#[derive(Clone, Copy)]
enum Log {
    /// It has what a busy master had this long ago.
    Behind(u64),
    EndsAt(u64),
}
use Log::{Behind, EndsAt};

const BUSY: Log = Behind(0);

fn beat_at(id: BrokerId, offset: u64) -> Heartbeat<'static> {
    Heartbeat {
        epoch: 1,
        max_offset: offset as i64,
        ..beat("a", id)
    }
}

/// Lets time pass until the master changes. Each of these brokers sends a heartbeat each second, with its own phase.
/// A broker of another group shows that the node's network works.
fn run(node: &mut Node, duration_ms: u64, brokers: &[(BrokerId, Log)]) {
    let (master, end_ms) = (node.master(), node.now_ms + duration_ms);
    while node.now_ms < end_ms && node.master() == master {
        node.beat_on(&beat("other", 1), 99);
        for (id, log) in brokers {
            if node.now_ms % 1000 == 300 * (id.unsigned_abs() - 1) {
                let offset = match *log {
                    Behind(lag_ms) => node.now_ms.saturating_sub(lag_ms),
                    EndsAt(end) => end.min(node.now_ms),
                };
                node.beat(&beat_at(*id, offset));
            }
        }
        node.run(TICK_MS, &[]);
    }
}

/// All members have kept up with a busy master for a minute.
fn busy_group(members: BrokerId) -> Node {
    let mut node = Node::with_group(members);
    run(
        &mut node,
        60_000,
        &Vec::from_iter((1..=members).map(|id| (id, BUSY))),
    );
    node
}

fn allow_unclean(node: &mut Node) {
    node.rules.set_options(Options {
        elect_unclean_master: true,
        ..Options::default()
    });
}

#[test]
fn election_waits_for_an_overdue_slave_with_the_longest_log_until_its_timeout() {
    for (returns, winner) in [(true, 2), (false, 3)] {
        let mut node = busy_group(3);
        run(
            &mut node,
            6000,
            &[(1, BUSY), (2, BUSY), (3, EndsAt(60_000))],
        );
        node.hang_up(1);
        run(&mut node, 9000, &[(3, EndsAt(60_000))]);
        assert_eq!(node.master(), (Some(1), 1));
        assert_eq!(node.wait(), Some(Wait::MemberOverdue { member: 2 }));
        let slaves = [(3, EndsAt(60_000)), (2, EndsAt(66_000))];
        run(&mut node, 1500, &slaves[..1 + usize::from(returns)]);
        assert_eq!(node.master(), (Some(winner), 2));
    }
}

#[test]
fn election_waits_for_an_overdue_slave_only_if_the_other_lacks_messages_of_the_master() {
    for (end, master) in [(62_000, 1), (65_000, 3)] {
        let mut node = busy_group(3);
        run(&mut node, 5000, &[(1, BUSY), (3, EndsAt(end))]);
        node.hang_up(1);
        run(&mut node, 1000, &[(3, EndsAt(end))]);
        assert_eq!(node.master().0, Some(master));
    }
}

#[test]
fn last_master_wins_a_cold_start_whichever_request_overtakes_its_heartbeat() {
    for asker in [1, 2] {
        let mut node = Node::with(Options::default(), Node::with_group(2).groups);
        assert_eq!(node.send(&register("a", 2, "h:2")).code, 0);
        node.beat(&beat_at(2, 100));
        assert_eq!(node.send(&register("a", 1, "h:1")).code, 0);
        assert_eq!(node.send(&elect("a", asker)).code, ELECT_MASTER_FAILED);
        node.beat(&beat_at(1, 200));
        // A starting broker sends its next heartbeat with its next request, which overtakes it again.
        run(&mut node, 5000, &[(2, EndsAt(100))]);
        assert_eq!(node.send(&elect("a", 2)).code, ELECT_MASTER_FAILED);
        assert_eq!(node.send(&elect("a", 1)).code, 0);
        assert_eq!(node.master(), (Some(1), 3));
    }
}

#[test]
fn broker_that_registers_and_dies_delays_an_election_by_one_timeout() {
    let mut node = Node::with(Options::default(), Node::with_group(2).groups);
    assert_eq!(node.send(&register("a", 1, "h:1")).code, 0);
    run(&mut node, TIMEOUT_MS + TICK_MS, &[(2, EndsAt(100))]);
    assert_eq!(node.send(&elect("a", 2)).code, 0);
}

#[test]
fn master_that_registers_just_when_its_failover_is_due_competes() {
    let mut node = busy_group(2);
    node.hang_up(1);
    node.beat(&beat_at(2, 59_500));
    node.commit(&[register("a", 1, "h:1")]);
    node.beat_on(&beat_at(1, 60_000), 11);
    assert_eq!(node.send(&elect("a", 1)).code, 0);
    assert_eq!(node.master(), (Some(1), 3));
}

#[test]
fn last_master_that_still_writes_wins_although_its_slave_has_reported_more() {
    let mut node = busy_group(2);
    node.hang_up(2);
    node.hang_up(1);
    run(&mut node, 1000, &[]);
    assert_eq!(node.master(), (None, 2));
    let until_ms = 63_500 - node.now_ms;
    run(&mut node, until_ms, &[(1, BUSY), (2, BUSY)]);
    assert_eq!(node.send(&elect("a", 2)).code, 0);
    assert_eq!(node.master(), (Some(1), 3));
}

#[test]
fn last_master_wins_a_tie() {
    let mut node = Node::with_group(2);
    assert_eq!(node.send(&designate("a", 2)).code, 0);
    node.send(&node.change_set("a", &[1, 2]));
    node.repeat_beats();
    node.hang_up(1);
    node.hang_up(2);
    run(&mut node, 1000, &[]);
    assert_eq!(node.master(), (None, 3));
    node.run(TICK_MS, &[1, 2]);
    assert_eq!(node.send(&elect("a", 1)).code, 0);
    assert_eq!(node.master(), (Some(2), 4));
}

#[test]
fn unclean_election_waits_for_an_overdue_winner() {
    let mut node = busy_group(3);
    allow_unclean(&mut node);
    node.send(&node.change_set("a", &[1]));
    let shorter = (3, EndsAt(60_000));
    run(&mut node, 2000, &[(1, BUSY), (2, BUSY), shorter]);
    run(&mut node, 4000, &[(1, BUSY), shorter]);
    node.hang_up(1);
    run(&mut node, 4000, &[shorter]);
    assert_eq!(node.wait(), Some(Wait::MemberOverdue { member: 2 }));
    run(&mut node, 2000, &[shorter]);
    assert_eq!(node.master(), (Some(3), 2));
}

#[test]
fn growth_counts_although_the_slave_reports_an_earlier_epoch() {
    let mut node = busy_group(2);
    assert_eq!(node.send(&designate("a", 2)).code, 0);
    node.send(&node.change_set("a", &[1, 2]));
    run(&mut node, 45_000, &[(1, BUSY)]);
    assert_eq!(node.master(), (Some(2), 2));
}

#[test]
fn growth_of_a_replaced_master_is_no_sign_of_its_successor() {
    let mut node = busy_group(3);
    assert_eq!(node.send(&designate("a", 2)).code, 0);
    node.send(&node.change_set("a", &[2, 3]));
    node.beat(&Heartbeat {
        epoch: 2,
        ..beat_at(2, 60_000)
    });
    run(&mut node, 12_000, &[(1, BUSY), (3, EndsAt(60_000))]);
    assert_eq!(node.master(), (Some(3), 3));
}

#[test]
fn growth_during_a_gap_in_the_heartbeats_counts_from_the_end_of_that_gap() {
    // The master's last heartbeat was at 59 seconds. Its slave is silent from 61.3 to 69.3 seconds.
    for (log, master) in [(BUSY, 1), (EndsAt(62_000), 2)] {
        let mut node = busy_group(2);
        run(&mut node, 2000, &[(2, log)]);
        run(&mut node, 7000, &[]);
        run(&mut node, 8500, &[(2, log)]);
        assert_eq!(node.master(), (Some(1), 1));
        run(&mut node, 1000, &[(2, log)]);
        assert_eq!(node.master().0, Some(master));
    }
}

#[test]
fn gap_of_one_slave_delays_no_failover_while_another_is_heard() {
    let mut node = busy_group(3);
    let [returning, steady] = [2, 3].map(|id| (id, EndsAt(60_000)));
    run(&mut node, 7000, &[steady]);
    run(&mut node, 3000, &[returning, steady]);
    assert_eq!(node.master(), (Some(2), 2));
}

#[test]
fn slave_that_returns_with_more_than_it_had_reported_beats_the_last_master() {
    let mut node = busy_group(2);
    node.hang_up(2);
    node.hang_up(1);
    run(&mut node, 1000, &[]);
    run(&mut node, 5000, &[(1, EndsAt(59_500))]);
    node.beat(&beat_at(2, 60_000));
    assert_eq!(node.send(&elect("a", 2)).code, 0);
    assert_eq!(node.master(), (Some(2), 3));
}

#[test]
fn asker_of_the_set_must_have_been_heard() {
    let mut node = Node::with_group(2);
    node.hang_up(2);
    node.close(1);
    run(&mut node, 1000, &[]);
    assert_eq!(node.master(), (None, 2));
    node.beat(&beat_at(2, 100));
    assert_eq!(node.send(&elect("a", 1)).code, ELECT_MASTER_FAILED);
}

#[test]
fn silent_master_stays_until_the_log_of_its_slave_has_not_grown_for_its_timeout() {
    let mut node = busy_group(2);
    run(&mut node, 60_000, &[(2, BUSY)]);
    assert_eq!(node.wait(), Some(Wait::LogGrows { slave: 2 }));
    run(&mut node, TIMEOUT_MS - 1000, &[(2, EndsAt(120_000))]);
    assert_eq!(node.master(), (Some(1), 1));
    run(&mut node, 1000, &[(2, EndsAt(120_000))]);
    assert_eq!(node.master(), (Some(2), 2));
}

#[test]
fn last_messages_of_a_master_that_hangs_or_is_killed_delay_no_failover() {
    // The master's last heartbeat was at 59 seconds.
    let mut node = busy_group(2);
    run(
        &mut node,
        TIMEOUT_MS - 1000 + SCAN_MS,
        &[(2, EndsAt(61_000))],
    );
    assert_eq!(node.master(), (Some(2), 2));

    // The leader waits for a master that it may have made close. Its slave's heartbeats are late.
    let mut node = busy_group(2);
    node.rules.waited_on(direct(1), 2000, node.now_ms);
    node.hang_up(1);
    run(&mut node, TIMEOUT_MS + 1000, &[(2, BUSY)]);
    assert_eq!(node.master(), (Some(2), 2));
}

#[test]
fn silent_master_without_a_successor_stays_and_can_be_cleaned() {
    let mut node = busy_group(2);
    run(&mut node, 25_000, &[]);
    assert_eq!(node.wait(), Some(Wait::NoSuccessor));
    run(&mut node, TIMEOUT_MS - 1000, &[(2, EndsAt(60_000))]);
    node.send(&elect("a", 2));
    assert_eq!(node.master(), (Some(1), 1));
    run(&mut node, 2000, &[(2, EndsAt(60_000))]);
    assert_eq!(node.master(), (Some(2), 2));

    run(&mut node, 25_000, &[]);
    assert_eq!(node.master(), (Some(2), 2));
    assert_eq!(node.send(&clean("a", &[], false)).code, 0);
}

#[test]
fn close_at_the_end_of_a_silence_is_no_kill_but_a_later_one_is() {
    for has_late_heartbeat in [true, false] {
        let mut node = busy_group(2);
        run(&mut node, 6000, &[(2, BUSY)]);
        if has_late_heartbeat {
            node.beat(&beat_at(1, 60_000));
        }
        node.hang_up(1);
        run(&mut node, 2500, &[(2, BUSY)]);
        assert_eq!(node.master(), (Some(1), 1));
        for _ in 0..4 {
            node.beat_on(&beat_at(1, node.now_ms), 11);
            run(&mut node, 1000, &[(2, BUSY)]);
        }
        node.hang_up(11);
        run(&mut node, 1000, &[(2, BUSY)]);
        assert_eq!(node.master(), (Some(2), 2));
    }
}

#[test]
fn master_that_ends_its_heartbeats_before_it_shuts_down_is_replaced_at_its_close() {
    let mut node = busy_group(2);
    run(&mut node, 5000, &[(2, EndsAt(60_000))]);
    node.hang_up(1);
    run(&mut node, 1000, &[(2, EndsAt(60_000))]);
    assert_eq!(node.master(), (Some(2), 2));
}

#[test]
fn slave_that_lags_by_20_seconds_is_no_candidate_even_if_it_keeps_copying() {
    for (lag_ms, can_take_over) in [(0, true), (19_000, true), (21_500, false), (45_000, false)] {
        let mut node = Node::with_group(2);
        run(&mut node, 50_000, &[(1, BUSY), (2, Behind(lag_ms))]);
        for _ in 0..500 {
            run(&mut node, TICK_MS, &[(1, BUSY), (2, Behind(lag_ms))]);
            assert_eq!(node.trouble().is_none(), can_take_over, "{lag_ms}");
            assert_eq!(node.wait().is_none(), can_take_over, "{lag_ms}");
        }
        node.hang_up(1);
        run(&mut node, 1000, &[(2, Behind(lag_ms))]);
        assert_eq!(node.master(), (can_take_over.then_some(2), 2));
    }
}

#[test]
fn group_whose_slave_lags_waits_across_a_restart_until_an_unclean_election() {
    const STUCK: (BrokerId, Log) = (2, EndsAt(60_000));
    for is_killed in [true, false] {
        let mut node = busy_group(2);
        run(&mut node, 45_000, &[(1, BUSY), STUCK]);
        assert_eq!(node.trouble(), Some(Trouble::NoSlaveInSync));
        if is_killed {
            node.hang_up(1);
        }
        run(&mut node, 15_000, &[STUCK]);
        let mut node = Node::with(Options::default(), node.groups);
        node.now_ms = 120_000;
        run(&mut node, 30_000, &[STUCK]);
        assert_eq!(node.send(&elect("a", 2)).code, ELECT_MASTER_FAILED);
        allow_unclean(&mut node);
        let decision = node.commit(&[elect("a", 2)]);
        assert_eq!(node.master().0, Some(2));
        assert!(decision.elections[0].is_unclean);
    }
}

#[test]
fn slave_lags_behind_a_master_that_writes_while_its_group_has_none() {
    let mut node = busy_group(2);
    node.hang_up(2);
    node.hang_up(1);
    run(&mut node, 1000, &[]);
    run(&mut node, 30_000, &[(1, BUSY), (2, EndsAt(60_000))]);
    node.hang_up(1);
    run(&mut node, 1000, &[(2, EndsAt(60_000))]);
    assert_eq!(node.send(&elect("a", 2)).code, ELECT_MASTER_FAILED);
}

#[test]
fn winner_that_dies_before_its_next_heartbeat_does_not_lag_behind_its_predecessor() {
    let mut node = busy_group(2);
    assert_eq!(node.send(&designate("a", 2)).code, 0);
    node.hang_up(2);
    run(&mut node, 1000, &[]);
    assert_eq!(node.master(), (None, 3));
    run(&mut node, 30_000, &[(1, BUSY), (2, EndsAt(60_000))]);
    assert_eq!(node.send(&elect("a", 2)).code, 0);
}

#[test]
fn slave_that_has_cut_off_its_last_epoch_does_not_lag() {
    let mut node = Node::with_group(2);
    node.beat(&beat_at(2, 100));
    for _ in 0..30 {
        node.beat(&beat_at(1, 500));
        node.beat(&Heartbeat {
            epoch: 0,
            ..beat_at(2, 500)
        });
        node.run(1000, &[]);
    }
    assert_eq!(node.trouble(), None);
}

#[test]
fn unclean_election_takes_a_lagging_slave_unless_another_log_is_longer() {
    for (end_of_outsider, winner) in [(59_000, 2), (70_000, 3)] {
        let mut node = Node::with_group(3);
        allow_unclean(&mut node);
        node.send(&node.change_set("a", &[1, 2]));
        let slaves = [(2, EndsAt(60_000)), (3, EndsAt(end_of_outsider))];
        run(&mut node, 100_000, &[(1, BUSY), slaves[0], slaves[1]]);
        let election = node.close(1).elections.remove(0);
        assert_eq!((election.master, election.is_unclean), (Some(winner), true));
    }
}

#[test]
fn neither_an_idle_slave_nor_a_long_dead_master_makes_a_lag() {
    let mut node = Node::with_group(2);
    for _ in 0..60 {
        node.beat(&beat_at(1, 500));
        node.beat(&Heartbeat {
            epoch: 0,
            ..beat_at(2, 500)
        });
        node.run(1000, &[]);
    }
    assert_eq!(node.send(&designate("a", 2)).code, 0);

    // The master's last message has not reached the slave, and the controllers were away.
    let mut node = busy_group(2);
    node.rules.pause_elections(true);
    node.beat(&beat_at(1, 60_000));
    node.hang_up(1);
    run(&mut node, 60_000, &[(2, EndsAt(59_999))]);
    node.rules.pause_elections(false);
    run(&mut node, 1000, &[(2, EndsAt(59_999))]);
    assert_eq!(node.master(), (Some(2), 2));
}

#[test]
fn operator_can_elect_a_healthy_slave_of_a_busy_master_at_any_moment() {
    for tick in 0..10 {
        let mut node = Node::with_group(2);
        run(
            &mut node,
            30_000 + tick * TICK_MS,
            &[(1, BUSY), (2, Behind(800))],
        );
        assert_eq!(node.send(&designate("a", 2)).code, 0);
    }
}

#[test]
fn operator_learns_the_lag_of_a_slave_that_is_behind_or_paused() {
    for (slave, lag) in [(&[(2, EndsAt(60_000))][..], "7.0 s"), (&[], "7.5 s")] {
        let mut node = busy_group(2);
        run(&mut node, 9000, &[&[(1, BUSY)], slave].concat());
        let refusal = node.send(&designate("a", 2));
        assert_eq!(refusal.code, ELECT_MASTER_FAILED);
        let remark = refusal.remark.unwrap();
        assert!(
            remark.contains(&format!("lags by at least {lag}")),
            "{remark}"
        );
        allow_unclean(&mut node);
        assert_eq!(node.send(&designate("a", 2)).code, 0);
    }
}
