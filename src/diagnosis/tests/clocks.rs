//! The times of incidents, when the server stalls, its clock is set, or masters fall silent one after the other.

use super::server::{HOUR_MS, START, Server, registration};
use crate::diagnosis::incident::Kind;
use crate::route::command::Command;
use crate::route::kv::drain;

const HOUR: i64 = HOUR_MS as i64;

/// The beginnings and ends of the closed incidents of the topic `t`, from [`START`] on.
fn past(server: &Server) -> Vec<(i64, i64)> {
    let closed = server.monitor.record.closed();
    let closed = closed.filter(|it| &*it.name == "t");
    Vec::from_iter(closed.map(|it| (it.incident.began - START, it.end.time - START)))
}

/// When the open outage of the topic `t` began, and whether it is marked as "at least".
fn outage(server: &mut Server) -> (i64, bool) {
    let open = server.round().open;
    let incident = &open.incidents(Kind::Topic, "t")[0];
    (incident.began - START, incident.may_be_older)
}

fn with_short_timeout() -> Server {
    let mut server = Server::new(1 << 20);
    let mut registration = registration(0, 0, 1, [("t", 6)].into_iter());
    registration.heartbeat_timeout_ms = Some(10_000);
    server.apply((0, 0), Command::Register(Box::new(registration)));
    server.round();
    server
}

#[test]
fn stall_makes_no_broker_late_even_if_the_monitor_wakes_up_first() {
    let mut server = with_short_timeout();
    server.wait(2);
    server.stall(8000);
    server.wait(1);
    assert_eq!(server.log, []);
    server.wait(4);
    assert_eq!(outage(&mut server), (0, false));
}

#[test]
fn stall_ends_no_outage_of_a_late_master() {
    // After 6 seconds, the master becomes late just as the stall begins.
    for seconds in [6, 7] {
        let mut server = with_short_timeout();
        server.wait(seconds);
        server.stall(8000);
        server.round();
        assert_eq!((outage(&mut server), past(&server)), ((0, false), vec![]));
    }
}

#[test]
fn long_stall_is_unknown_time_and_no_outage() {
    let mut server = with_short_timeout();
    server.stall(100_000);
    server.idle(1000);
    let messages = Vec::from_iter(server.log.iter().map(|it| it.message));
    assert_eq!(messages, ["the history has a gap"]);
}

#[test]
fn times_and_lengths_follow_a_step_of_the_clock() {
    for step in [-HOUR, HOUR, 30 * HOUR] {
        let mut server = Server::new(1 << 20);
        (0..2).for_each(|id| server.register(0, id, &["t"], 6));
        for outage in 0..3 {
            server.idle(1000);
            server.kill(0, 0);
            server.idle(2000);
            if outage == 1 {
                server.save();
                server.step_clock(step);
            }
            server.register(0, 0, &["t"], 6);
        }
        server.restart(1000);
        let expected = [7000, 4000, 1000].map(|began| (step + began, step + began + 2000));
        assert_eq!(past(&server), expected);
    }
}

/// The host boots with a clock that is an hour off, and NTP corrects it after the server's start.
#[test]
fn correction_of_a_wrong_clock_keeps_the_times_of_the_last_process() {
    for error in [HOUR, -HOUR] {
        let mut server = Server::new(1 << 20);
        (0..2).for_each(|id| server.register(0, id, &["t"], 6));
        let fail = |server: &mut Server| {
            server.kill(0, 0);
            server.idle(2000);
            server.register(0, 0, &["t"], 6);
            server.round();
        };
        fail(&mut server);
        server.restart_with_clock(5000, error);
        (0..2).for_each(|id| server.register(0, id, &["t"], 6));
        server.round();
        fail(&mut server);
        assert!(
            past(&server)
                .iter()
                .all(|it| START + it.1 <= server.now.wall_ms)
        );
        server.step_clock(-error);
        server.round();
        assert_eq!(past(&server), [(7000, 9000), (0, 2000)]);
    }
}

#[test]
fn outage_of_two_silent_masters_begins_with_the_last_sign_of_the_second() {
    let mut server = Server::new(1 << 20);
    (0..2).for_each(|group| server.register(group, 0, &["t"], 6));
    server.wait(20);
    server.heartbeat(1, 0);
    server.wait(80);
    assert_eq!(outage(&mut server), (20_000, false));
}

#[test]
fn outage_is_marked_if_its_brokers_have_changed_during_the_silence() {
    for second in [1, 16] {
        let mut server = Server::new(1 << 20);
        (0..=second).for_each(|group| server.register(group, 0, &["other"], 6));
        let name = format!("b{second}");
        server.set_kv(drain::NAMESPACE, &name, Some("readonly"));
        for group in [0, second] {
            server.register(group, 0, &["other", "t"], 6);
        }
        server.wait(20);
        server.heartbeat(second, 0);
        server.wait(1);
        server.set_kv(drain::NAMESPACE, &name, None);
        server.wait(80);
        assert_eq!(outage(&mut server), (21_000, true), "{name}");
    }
}
