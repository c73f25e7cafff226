//! A client gets every response that the server has made, even if one side has already closed its
//! sending direction.

use std::io::Read as _;
use std::time::Duration;

use crate::net::brokers::register;
use crate::net::link::Link;
use crate::sockets::{LISTEN, tcp_sockets};
use testkit::answer::read_answers;
use testkit::harness::{Server, TEST_TIMEOUT, wait_until};
use testkit::peer::Peer;
use testkit::request::Request;
use testkit::requests::{CLUSTER_INFO, route};

/// A response of half a megabyte takes half a second on this link.
fn link() -> Link {
    Link::with_round_trip(Duration::from_millis(5)).mbit_per_second(8)
}

fn register_brokers(server: &Server) -> Peer {
    let mut broker = server.connect();
    register(&mut broker, 0..4000);
    broker
}

/// The codes of all responses until the server sends no more; a reset is an error.
fn codes_until_end(mut peer: Peer) -> Vec<i32> {
    let mut bytes = Vec::new();
    peer.stream.read_to_end(&mut bytes).unwrap();
    let answers = read_answers(&bytes).unwrap();
    answers.iter().map(|(_, answer)| answer.code).collect()
}

#[test]
#[ignore = "root: makes network namespaces"]
fn answers_on_their_way_arrive_although_the_server_stops() {
    link().run(&[], |mut server, _| {
        let _broker = register_brokers(&server);
        let mut client = server.connect();
        client.send(&Request::new(CLUSTER_INFO).json_frame());
        client.wait_for_bytes();
        server.signal("TERM");
        wait_until("the stop begins", TEST_TIMEOUT, || {
            tcp_sockets(&server).iter().all(|it| it.state != LISTEN)
        });
        // The server has stopped reading.
        client.send(&route("missing").json_frame());
        assert_eq!(codes_until_end(client)[0], 0);
        assert_eq!(server.wait_for_end(TEST_TIMEOUT).code(), Some(0));
    });
}

#[test]
#[ignore = "root: makes network namespaces"]
fn answers_arrive_after_the_client_has_sent_its_last_request() {
    link().run(&[], |server, _| {
        let _broker = register_brokers(&server);
        let mut client = server.connect();
        let poll = Request::new(CLUSTER_INFO).json_frame();
        client.send(&[poll.repeat(2), route("missing").json_frame()].concat());
        client.finish_sending();
        assert_eq!(codes_until_end(client), [17, 0, 0]);
    });
}
