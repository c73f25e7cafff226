//! What counting clients and their topics may cost.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};

use socket2::{Domain, Socket, Type};

use testkit::harness::{Server, measured, need_descriptors};
use testkit::peer::Peer;
use testkit::requests::route;

/// Connects from an address of loopback.
pub(crate) fn connect_from(source: impl Into<Ipv4Addr>, server: &Server) -> Peer {
    connect_between(source, server.address)
}

pub(crate) fn connect_between(source: impl Into<Ipv4Addr>, target: SocketAddr) -> Peer {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    let source = SocketAddr::from((source.into(), 0));
    socket.bind(&source.into()).unwrap();
    socket.connect(&target.into()).unwrap();
    Peer::from_stream(TcpStream::from(socket))
}

#[test]
#[ignore = "manual: needs 11,000 descriptors and half a minute"]
fn million_absent_topics_from_10_000_clients_add_less_than_16_mb() {
    const CLIENTS: u32 = 10_000;
    const TOPICS_EACH: usize = 100;
    need_descriptors(CLIENTS as usize + 1_000);
    let server = Server::start();
    let (idle_kib, idle_descriptors) = (server.resident_kib(), server.descriptors());
    let first_address = u32::from(Ipv4Addr::new(127, 1, 0, 1));
    let connect = |number| connect_from(first_address + number, &server);
    let mut peers: Vec<_> = (0..CLIENTS).map(connect).collect();
    server.wait_until_idle();
    assert!(server.descriptors() >= idle_descriptors + CLIENTS as usize);
    let connected_kib = server.resident_kib();
    for (client, peer) in peers.iter_mut().enumerate() {
        let frame = |topic| route(&format!("absent-{client}-{topic}")).binary_frame();
        peer.send(&(0..TOPICS_EACH).flat_map(frame).collect::<Vec<_>>());
        for _ in 0..TOPICS_EACH {
            let answer = peer.read_frame().unwrap();
            assert!(answer[8..].starts_with(b"{\"code\":17,"));
        }
    }
    let added_kib = server.peak_resident_kib() - connected_kib;
    measured(&format!(
        "the connections added {} KiB, their requests {added_kib} KiB",
        connected_kib - idle_kib
    ));
    assert!(added_kib * 1024 < 16_000_000, "{added_kib} KiB");
}
