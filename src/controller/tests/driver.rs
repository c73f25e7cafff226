//! The driver's queues, timeouts and order of calls.

use super::cluster::{ALL, Cluster, LEADER, connection, driver_of};
use super::frames::{FRAME_BYTES, Frame, RELAY_LIMITS};
use super::node::{beat, get_group};
use super::relay::MASTER_AT_FOLLOWER;
use crate::controller::{
    Call, CallFailure, CallReply, FORWARD_MS, FORWARDING_CALLS, Options, Outgoing, PEER_CALL_MS,
    Routing, Rules, TICK_MS,
};

/// The first follower relays for the master.
fn relaying() -> Cluster {
    let mut cluster = Cluster::new(2);
    cluster.run(12_000, MASTER_AT_FOLLOWER);
    cluster
}

/// Lets time pass at the first follower alone. Returns its calls with requests, and the callers that it refuses.
fn pass(cluster: &mut Cluster, duration_ms: u64) -> (Vec<Outgoing<Frame<()>>>, Vec<u32>) {
    cluster.leader.now_ms += duration_ms;
    let mut due = cluster.poll_driver(1);
    due.calls.retain(|it| matches!(it.call, Call::Requests(..)));
    (due.calls, due.refused)
}

fn reply(
    cluster: &mut Cluster,
    call: &Outgoing<Frame<()>>,
    responses: Option<Vec<char>>,
) -> Vec<(u32, Option<char>)> {
    let outcome = responses
        .map(CallReply::Responses)
        .ok_or(CallFailure::Silent);
    cluster.drive(1, |driver, cx| driver.handle_reply(cx, call.id, outcome))
}

#[test]
fn close_waits_in_the_queue_while_the_follower_knows_no_leader() {
    let mut cluster = relaying();
    cluster.followers[0].knows_leader = false;
    cluster.close(1, &[1]);
    cluster.run(PEER_CALL_MS + 1000, &[(2, ALL)]);
    assert_eq!(cluster.master(), Some(1));
    cluster.followers[0].knows_leader = true;
    cluster.run(1000, &[(2, ALL)]);
    assert_eq!(cluster.master(), Some(2));
}

#[test]
fn one_batch_is_in_flight_and_the_leader_refuses_one_that_was_overtaken() {
    let mut cluster = relaying();
    let mut batches = Vec::new();
    for _ in 0..PEER_CALL_MS / TICK_MS + 2 {
        cluster.leader.now_ms += TICK_MS;
        cluster.beat(1, beat("a", 1), connection(1));
        batches.extend(cluster.poll_driver(1).calls);
    }
    let [timed_out, next] = batches.try_into().unwrap();
    assert!(cluster.deliver(1, &next) && !cluster.deliver(1, &timed_out));

    // A restarted follower numbers its batches anew.
    let mut rules = Rules::new(Options::default(), 0);
    cluster.followers[0].driver = driver_of(2, &mut rules);
    let [first] = cluster.poll_driver(1).calls.try_into().unwrap();
    assert!(cluster.deliver(1, &first));
}

#[test]
fn each_caller_gets_its_own_response_or_a_refusal_before_the_broker_gives_up() {
    let mut cluster = relaying();
    assert_eq!(cluster.request(&get_group("a"), 1), Routing::Forwarded);
    cluster.leader.now_ms += 1000;
    for caller in [2, 3] {
        assert_eq!(cluster.request(&get_group("a"), caller), Routing::Forwarded);
    }
    let [call] = pass(&mut cluster, 0).0.try_into().unwrap();
    assert_eq!(pass(&mut cluster, FORWARD_MS - 1001).1, [0; 0]);
    assert_eq!(
        cluster.followers[0].driver.next_poll_ms(),
        cluster.leader.now_ms + 1
    );
    assert_eq!(pass(&mut cluster, 1).1, [1]);
    assert_eq!(
        reply(&mut cluster, &call, Some(vec!['a', 'b'])),
        [(2, Some('b')), (3, None)]
    );
    assert_eq!(reply(&mut cluster, &call, Some(vec!['a'; 3])), []);
}

#[test]
fn requests_wait_for_a_free_call_and_are_refused_without_a_leader() {
    let mut cluster = relaying();
    let mut calls = Vec::new();
    for caller in 0..=FORWARDING_CALLS as u32 {
        cluster.request(&get_group("a"), caller);
        calls.extend(pass(&mut cluster, 1).0);
    }
    assert_eq!(calls.len(), FORWARDING_CALLS);
    assert_eq!(reply(&mut cluster, &calls[0], None), [(0, None)]);
    cluster.followers[0].knows_leader = false;
    let (calls, refused) = pass(&mut cluster, 1);
    assert_eq!((calls.len(), refused), (0, vec![FORWARDING_CALLS as u32]));
}

#[test]
fn forwarded_request_is_not_forwarded_again() {
    let (mut cluster, request) = (relaying(), get_group("a"));
    let arrival = Frame::Request((), request.clone()).arriving_on(connection(1).through(2));
    let routing = cluster.drive(1, |driver, cx| {
        driver.request_as_follower(cx, &request, arrival, 7)
    });
    assert_eq!(routing, Routing::NotLeader(7));
}

#[test]
fn full_queues_drop_heartbeats_and_refuse_requests() {
    let mut cluster = relaying();
    let count = RELAY_LIMITS.queue_bytes / FRAME_BYTES;
    (0..count).for_each(|_| cluster.beat(1, beat("a", 1), connection(1)));
    let forwarded = (0..count)
        .filter(|_| cluster.is_forwarded(&get_group("a")))
        .count();
    assert_eq!(cluster.request(&get_group("a"), 7), Routing::Busy(7));
    assert_eq!(
        cluster.poll_driver(1).dropped_events as usize,
        count - forwarded
    );
}

#[test]
fn close_after_a_long_wait_for_the_leader_is_not_passed_on() {
    for (waited_ms, master) in [(1300, 2), (1500, 1)] {
        let mut cluster = relaying();
        cluster.request(&get_group("a"), 0);
        cluster.run(waited_ms, MASTER_AT_FOLLOWER);
        cluster.close(1, &[1]);
        cluster.run(300, &[(2, ALL)]);
        assert_eq!(cluster.master(), Some(master));
    }
}

#[test]
fn frozen_peer_gets_one_query_at_a_time_and_delays_no_other() {
    let mut cluster = Cluster::new(2);
    cluster.close(1, &[LEADER]);
    let mut peers = Vec::new();
    for _ in 0..PEER_CALL_MS / TICK_MS {
        cluster.leader.now_ms += TICK_MS;
        for outgoing in cluster.poll_driver(LEADER).calls {
            if outgoing.peer == "n1" {
                cluster.deliver(LEADER, &outgoing);
            }
            peers.push(outgoing.peer);
        }
    }
    let count = |id: &str| peers.iter().filter(|peer| *peer == id).count() as u64;
    assert_eq!([count("n1"), count("n2")], [PEER_CALL_MS / TICK_MS, 1]);
}
