//! Errors that the simulation has found, each reduced to its smallest case.

use std::assert_matches;
use std::sync::Arc;

use ahash::RandomState;

use super::*;
use crate::route::Now;
use crate::route::table::Table;
use crate::session::jobs::DigestKeys;
use crate::wire::pace::{Pace, run_to_end};

const IDLE_MS: u64 = 120_000;

fn step(connection: &mut Connection, now_ms: u64) -> Step {
    connection.next_step(now_ms, &Limits::default())
}

fn receive(connection: &mut Connection, mut bytes: &[u8], mono_ms: u64) {
    assert!(with_env(mono_ms, |env| connection.handle(&mut bytes, env)).is_none());
}

fn with_env<T>(mono_ms: u64, call: impl FnOnce(&Env<'_>) -> T) -> T {
    let limits = Limits::default();
    let hasher = RandomState::with_seeds(1, 2, 3, 4);
    let table = Table::new(hasher, Arc::default(), Arc::default(), &limits);
    call(&Env {
        snapshot: &Arc::new(table.snapshot()),
        limits: &limits,
        keys: &DigestKeys::new([1; 8]),
        now: Now {
            mono_ms,
            wall_ms: 0,
        },
        cluster_test: false,
        stalled_ms: 0,
        refuses_polls: false,
        skips_unchanged: true,
        tally: None,
    })
}

fn heartbeat() -> Vec<u8> {
    request(br#"{"code":904,"flag":2,"opaque":1}"#)
}

fn request(header: &[u8]) -> Vec<u8> {
    let mut frame = (header.len() as u32 + 4).to_be_bytes().to_vec();
    frame.extend((header.len() as u32).to_be_bytes());
    frame.extend(header);
    frame
}

/// A broker that was silent for a while needs time on a slow link.
#[test]
fn a_request_has_the_idle_time_from_its_first_byte() {
    let frame = heartbeat();
    let (one, other) = frame.split_at(10);
    let mut connection = Connection::new(0, 1, 0, IDLE_MS);
    receive(&mut connection, one, IDLE_MS - 1);
    assert_eq!(connection.deadline_ms(IDLE_MS), 2 * IDLE_MS - 1);
    let (second, rest) = other.split_at(10);
    receive(&mut connection, second, IDLE_MS + 1);
    assert_eq!(connection.deadline_ms(IDLE_MS + 1), 2 * IDLE_MS - 1);
    receive(&mut connection, rest, IDLE_MS + 2);
    assert_eq!(connection.deadline_ms(IDLE_MS + 2), 2 * IDLE_MS + 2);
}

/// A core had no CPU for longer than the idle timeout. Requests that are waiting in its sockets
/// must still be received.
#[test]
fn requests_are_received_after_the_machine_stood_still() {
    let bytes = Events {
        bytes: true,
        ..Events::default()
    };
    let mut connection = Connection::new(0, 1, 0, IDLE_MS);
    assert_eq!(step(&mut connection, 2 * IDLE_MS), Step::Wait(bytes));
    receive(&mut connection, &heartbeat(), 2 * IDLE_MS);
    assert_eq!(step(&mut connection, 3 * IDLE_MS - 1), Step::Wait(bytes));

    // There are no more requests now.
    assert_eq!(step(&mut connection, 3 * IDLE_MS), Step::Wait(bytes));
    let end_ms = connection.deadline_ms(3 * IDLE_MS);
    assert_eq!(step(&mut connection, end_ms - 1), Step::Wait(bytes));
    assert_eq!(step(&mut connection, end_ms), Step::End(EndReason::Idle));
}

/// Many slow readers could exhaust the memory with buffers that no limit counts.
#[test]
fn a_small_response_keeps_no_large_buffer() {
    const LARGE: usize = 1 << 20;
    let mut connection = Connection::new(0, 1, 0, IDLE_MS);
    let buffer = || Output {
        buf: Vec::with_capacity(LARGE),
        ..Output::default()
    };
    connection.lend(buffer());
    assert!(connection.reclaim().buf.capacity() >= LARGE);

    connection.lend(buffer());
    receive(&mut connection, &request(br#"{"code":105,"opaque":1}"#), 1);
    let kept = connection.kept_bytes();
    assert!(kept > 0);
    assert!(connection.reclaim().buf.capacity() >= LARGE);
    assert_eq!(connection.kept_bytes(), kept);
    assert!(connection.responses.buf.capacity() < LARGE);
}

/// A broker whose list takes three seconds closes its connection, and loses its routes.
#[test]
fn reads_overtake_a_registration_that_waits_to_be_parsed_and_changes_do_not() {
    let registration = request(
        br#"{"code":103,"opaque":1,"version":479,"extFields":{"brokerName":"b","brokerId":"0",
            "brokerAddr":"10.0.0.1:1","clusterName":"c"}}"#,
    );
    let of_code = |code: i32| request(format!(r#"{{"code":{code},"opaque":{code}}}"#).as_bytes());
    let mut connection = Connection::new(0, 1, 0, IDLE_MS);
    let first = with_env(0, |env| connection.handle(&mut &registration[..], env));
    let Some(Action::Run(job)) = first else {
        panic!("{first:?}");
    };
    for code in [904, 322, 106, 106, 106, 105, 901] {
        assert_matches!(step(&mut connection, 0), Step::Wait(events) if events.bytes);
        receive(&mut connection, &of_code(code), 0);
        let batch = connection.next_batch().expect("a response");
        let bytes = batch.unsent_bytes();
        connection.sent(batch, bytes, 0);
    }
    // The read behind the change waits too.
    receive(&mut connection, &[of_code(104), of_code(106)].concat(), 0);
    let result = Events {
        result: true,
        ..Events::default()
    };
    assert_eq!(step(&mut connection, 0), Step::Wait(result));

    let code_of = |action| match action {
        Some(Action::Submit(envelope)) => envelope.origin.code,
        other => panic!("{other:?}"),
    };
    with_env(0, |env| {
        let done = run_to_end(job.run(env.keys, env.limits, 0, &Pace::default()));
        assert_eq!(code_of(connection.job_done(done, env)), 103);
        assert_eq!(code_of(connection.handle(&mut &[][..], env)), 104);
    });
}
