//! The lag of a slave, by this node's history of its master and by those of the peers.

use super::node::{Node, beat, designate};
use crate::controller::inquiry::{Offsets, Query, Reply, Subject};
use crate::controller::lag::{History, Position, Witness};
use crate::controller::{BrokerId, Heartbeat};

/// Broker 1 has reported these offsets in epoch 1, each after the time of that.
fn history(reports: &[(u64, i64)]) -> History {
    let mut history = None;
    for &(at, max_offset) in reports {
        let beat = Heartbeat {
            epoch: 1,
            max_offset,
            ..beat("a", 1)
        };
        History::record(&mut history, &beat, at);
    }
    history.unwrap()
}

fn lag_ms(history: &History, epoch: i32, offset: i64) -> u64 {
    let witness = Witness {
        history,
        clock_lead_ms: 0,
    };
    witness.lag_ms(Position { epoch, offset }, u64::MAX)
}

#[test]
fn offsets_that_a_master_has_lost_make_no_lag() {
    let history = history(&[(0, 100), (10_000, 50), (20_000, 80), (21_000, 80)]);
    assert_eq!(lag_ms(&history, 1, 50), 1000);
}

#[test]
fn slave_with_a_later_epoch_lacks_nothing() {
    let history = history(&[(0, 100), (21_000, 100)]);
    assert_eq!([1, 2].map(|epoch| lag_ms(&history, epoch, 50)), [21_000, 0]);
}

/// The leader has heard both brokers until now, at offset 0. A peer whose clock leads by a minute has heard the
/// master write for the last five seconds.
fn refusal_of_designated(id: BrokerId) -> String {
    let mut node = Node::with_group(2);
    node.run(10_000, &[1, 2]);
    let subject = Subject {
        name: "a".into(),
        cluster: "C".into(),
        master: 1,
        sync_state_set: vec![1, 2],
    };
    let query = Query {
        subjects: vec![subject],
        asked_at: 10_000,
    };
    let reply = Reply {
        observations: Vec::new(),
        offsets: Some(Offsets {
            now: 70_000,
            histories: vec![Some(history(&[(65_000, 100), (70_000, 200)]))],
        }),
    };
    let inquiry = &mut node.rules.liveness.inquiry;
    inquiry.add_peer("n1");
    inquiry.note_query("n1", 10_000);
    inquiry.record("n1", query, reply, 10_000);
    node.send(&designate("a", id)).remark.unwrap_or_default()
}

#[test]
fn lag_by_the_history_of_a_peer_allows_for_its_clock() {
    let remark = refusal_of_designated(2);
    assert!(remark.contains("lags by at least 5.0 s"), "{remark}");
}

#[test]
fn master_does_not_lag_behind_its_own_history() {
    assert_eq!(refusal_of_designated(1), "the master stays the same");
}
