//! The checks of a drained broker name whose master is down.

use super::server::Server;
use crate::diagnosis::rules::assessment::Assessment;
use crate::route::command::{Command, Unregistration};
use crate::route::kv::drain;
use crate::wire::pace::run_to_end;

/// `b0` is drained, and has a slave. `b1` has the same topic.
fn server_with_drain() -> Server {
    let mut server = Server::new(1 << 24);
    for (group, id) in [(0, 0), (0, 1), (1, 0)] {
        server.register(group, id, &["t"], 6);
    }
    server.set_kv(drain::NAMESPACE, "b0", Some("readonly"));
    server
}

fn stop_master(server: &mut Server) {
    let master = Unregistration {
        cluster: Some("c0".to_owned()),
        broker_name: Some("b0".to_owned()),
        broker_addr: Some("h0:0".to_owned()),
    };
    server.apply((0, 0), Command::Unregister(master));
}

#[track_caller]
fn assert_fails(server: &mut Server, expected: &[&str]) {
    server.assert_record_equals_status();
    let present = server.round();
    let findings = run_to_end(Assessment::of(&present)).findings().0;
    let mut codes = Vec::from_iter(findings.iter().map(|it| &*it.code));
    codes.sort_unstable();
    assert_eq!(codes, expected);
}

#[test]
fn stopped_master_is_a_notice_until_its_drain_ends() {
    let mut server = server_with_drain();
    stop_master(&mut server);
    assert_fails(&mut server, &["BROKER_DRAINED", "BROKER_STOPPED"]);
    server.set_kv(drain::NAMESPACE, "b0", None);
    assert_fails(&mut server, &["BROKER_STOPPED", "NO_MASTER"]);
}

#[test]
fn drain_does_not_hide_the_crash_of_a_master() {
    let mut server = server_with_drain();
    server.kill(0, 0);
    let expected = ["BROKER_DRAINED", "BROKER_MISSING", "NO_MASTER"];
    assert_fails(&mut server, &expected);
}
