//! Many peers that close their connections at the same time.

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use testkit::harness::{PATIENCE, Server, cores, need_descriptors, wait_until};
use testkit::peer::Peer;
use testkit::requests::{no_route, route};

const PEERS: usize = 400;

#[test]
fn a_read_does_not_wait_until_the_sockets_of_departed_peers_are_closed() {
    need_descriptors(4 * PEERS);
    let server = Server::with(&[("namesrv.cores", &cores(1))]);
    let mut peers: Vec<Peer> = (0..=PEERS).map(|_| server.connect()).collect();
    let watched = epoll::create(CreateFlags::CLOEXEC).unwrap();
    for (index, peer) in peers.iter_mut().enumerate() {
        assert_eq!(peer.ask(&route("t")), no_route("t"));
        let data = EventData::new_u64(index as u64);
        let once = EventFlags::IN | EventFlags::ONESHOT;
        epoll::add(&watched, &peer.stream, data, once).unwrap();
    }
    let descriptors = server.descriptors();
    server.signal("STOP");
    peers[..PEERS].iter().for_each(Peer::finish_sending);
    peers[PEERS].send(&route("t").json_frame());
    server.signal("CONT");

    // epoll reports the FINs and the response in the order of their arrival.
    let mut events = Vec::with_capacity(2 * PEERS);
    wait_until("every peer has an event", PATIENCE, || {
        epoll::wait(
            &watched,
            spare_capacity(&mut events),
            Some(&Default::default()),
        )
        .unwrap();
        events.len() > PEERS
    });
    let is_response = |event: &epoll::Event| { event.data }.u64() == PEERS as u64;
    let closed_before = events.iter().position(is_response).unwrap();
    assert!(closed_before < PEERS / 2, "{closed_before} came first");
    wait_until("the sockets are closed", PATIENCE, || {
        server.descriptors() <= descriptors - PEERS
    });
}
