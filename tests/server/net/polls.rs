//! Broker lists (106) while earlier ones are not sent yet.

use crate::memory::connect_with_small_buffer;
use crate::net::brokers::register;
use crate::observe::site::Site;
use testkit::harness::Server;
use testkit::peer::Peer;
use testkit::request::Request;
use testkit::requests::{CLUSTER_INFO, busy, no_route, route};

/// Their list has 750 KB, so two unsent ones are a backlog.
const BROKERS: usize = 5000;

fn poll(server: &Server) -> Peer {
    let mut peer = connect_with_small_buffer(server);
    peer.send(&Request::new(CLUSTER_INFO).json_frame());
    peer
}

/// Returns the connection of the brokers, and two that have not read their lists.
fn cause_backlog(server: &Server) -> (Peer, [Peer; 2]) {
    let mut brokers = server.connect();
    register(&mut brokers, 0..BROKERS);
    let readers = [(); 2].map(|()| {
        let peer = poll(server);
        peer.wait_for_bytes();
        peer
    });
    server.wait_until_idle();
    (brokers, readers)
}

#[test]
#[ignore = "alone: a poll waits only half a second"]
fn a_poll_waits_until_a_short_backlog_has_left() {
    let server = Server::with(&[("namesrv.cores", "1")]);
    let (mut brokers, readers) = cause_backlog(&server);
    let mut late = poll(&server);
    // The core handles the poll no later than the first of these.
    for _ in 0..2 {
        assert_eq!(brokers.ask(&route("missing")), no_route("missing"));
    }
    drop(readers);
    let (_, list) = late.answer();
    assert_eq!(list.code, 0);
    let list = String::from_utf8(list.body.unwrap()).unwrap();
    assert_eq!(list.matches("\"brokerName\":").count(), BROKERS);
}

#[test]
#[ignore = "waits: until polls are refused"]
fn polls_behind_a_lasting_backlog_are_refused_and_their_connections_go_on() {
    let site = Site::with(&[]);
    let _stuck = cause_backlog(&site.server);
    drop(poll(&site.server));
    let mut peers = [(); 20].map(|()| poll(&site.server));
    for peer in &mut peers {
        peer.send(&route("missing").json_frame());
    }
    for peer in &mut peers {
        assert_eq!(peer.answer().1, busy());
        assert_eq!(peer.answer().1, no_route("missing"));
    }
    let refused = "rocketmq_nameserver_refused_total";
    site.reaches(refused, &[("what", "poll")], 21.0);
}

/// Stuck readers count as a backlog for 10 s. If each poll waited, the last ones would outlast that.
#[test]
#[ignore = "waits: until polls are refused"]
fn the_waits_of_pipelined_polls_do_not_add_up() {
    let server = Server::start();
    let _stuck = cause_backlog(&server);
    let mut peer = server.connect();
    peer.send(&Request::new(CLUSTER_INFO).json_frame().repeat(30));
    for _ in 0..30 {
        assert_eq!(peer.answer().1.code, busy().code);
    }
}
