//! Floods: many peers send requests that cost them little and the server much. The server's memory
//! must stay below a limit, and a well-behaved client must always be answered.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::net::Shutdown;
use std::thread;
use std::time::Duration;

use crate::large::compressed;
use crate::memory::{beside_a_reader, connect_with_small_buffer};
use crate::secure::{Authority, SecurePeer};
use crate::sockets::tcp_sockets;
use crate::tls::HELLO;
use testkit::harness::{Home, Server, TEST_TIMEOUT, cores, measured, need_descriptors, wait_until};
use testkit::peer::Peer;
use testkit::request::{Body, Request};
use testkit::requests::{BROKER, no_route, route};

/// Memory that an allocator keeps in addition to what is used.
const SLACK_MIB: u64 = 32;

/// Sends until the server accepts nothing for a moment.
fn send_what_fits(peer: &mut Peer, bytes: &[u8]) {
    let moment = Some(Duration::from_millis(20));
    peer.stream.set_write_timeout(moment).unwrap();
    let mut rest = bytes;
    while let Ok(sent @ 1..) = peer.stream.write(rest) {
        rest = &rest[sent..];
    }
}

/// Waits until the server is idle. The timeout begins anew whenever the kernel's queues of `peers` change,
/// so a slow machine gets its time, but a server that works without reading or responding does not.
fn wait_while_queues_change(server: &Server, peers: &[Peer]) {
    let port = |peer: &Peer| peer.stream.local_addr().unwrap().port();
    let ports = BTreeSet::from_iter(peers.iter().map(port));
    let queues = || {
        let mut sockets = BTreeSet::from_iter(tcp_sockets(server));
        sockets.retain(|it| ports.contains(&it.local_port) || ports.contains(&it.remote_port));
        sockets
    };
    let mut is_idle = false;
    while !is_idle {
        let before = queues();
        wait_until(
            "the server is idle, or makes progress",
            TEST_TIMEOUT,
            || {
                is_idle = server.is_idle();
                is_idle || queues() != before
            },
        );
    }
}

#[test]
#[ignore = "heavy: floods the server"]
fn requests_whose_answers_nobody_reads() {
    let server = Server::start();
    let frames = route("missing").json_frame().repeat(2_000);
    beside_a_reader(&server, || {
        let mut peers: Vec<Peer> = (0..100)
            .map(|_| connect_with_small_buffer(&server))
            .collect();
        peers
            .iter_mut()
            .for_each(|peer| send_what_fits(peer, &frames));
        wait_while_queues_change(&server, &peers);
    });
    // 200,000 requests. For each peer the server keeps as much as makes it stop reading, and twice
    // that while a buffer grows.
    let bound = SLACK_MIB + 100;
    assert!(
        server.peak_growth_mib() < bound,
        "{} MiB",
        server.peak_growth_mib()
    );
}

#[test]
#[ignore = "alone: needs most descriptors of the process"]
fn half_frames() {
    // Each a little smaller than a large frame; together more than 512 MiB.
    const BYTES: usize = 64_000;
    const PEERS: usize = 8_700;
    need_descriptors(PEERS + 1_000);
    let server = Server::small(&[]);
    let idle = server.descriptors();
    let frame = BROKER
        .register_body(Body::Raw(vec![b' '; BYTES]))
        .json_frame();
    let mut peers = Vec::new();
    let closed = || (idle + PEERS).saturating_sub(server.descriptors());
    beside_a_reader(&server, || {
        for _ in 0..PEERS {
            let mut peer = server.connect();
            peer.send(&frame[..BYTES]);
            peers.push(peer);
        }
        server.wait_for_log(&["stopped arriving while others waited for memory"]);
        // Time for several checks by the cores.
        thread::sleep(Duration::from_secs(1));
    });
    let closed = closed();
    measured(&format!("{closed} of {PEERS} peers were closed"));
    // Only the holders of the 256 MiB for large frames, and none that has waited for them.
    assert!(closed < (256 << 20) / BYTES + 20, "{closed}");
    assert!(
        server.peak_growth_mib() < 512 / 5 + 256 + SLACK_MIB + 100,
        "{} MiB",
        server.peak_growth_mib()
    );
    drop(peers);
    wait_until("all are gone", 2 * TEST_TIMEOUT, || {
        server.descriptors() < idle + 50
    });
    assert_eq!(server.connect().ask(&route("t")), no_route("t"));
}

#[test]
#[ignore = "heavy: floods the server"]
fn inflation_bombs() {
    // 70 MB when inflated.
    let request = compressed(700);
    let server = Server::start();
    beside_a_reader(&server, || {
        let mut peers: Vec<Peer> = (0..6).map(|_| server.connect()).collect();
        let frame = request.json_frame();
        peers.iter_mut().for_each(|peer| peer.send(&frame));
        for peer in &mut peers {
            // Without optimization, each request takes seconds.
            let timeout = Some(4 * TEST_TIMEOUT);
            peer.stream.set_read_timeout(timeout).unwrap();
            let remark = format!("{:?}", peer.answer().1.remark);
            assert!(remark.contains("bytes inflated"), "{remark}");
        }
    });
    // Each core handles one body at a time, of at most 64 MiB. While a buffer grows, it exists
    // several times.
    let cores = thread::available_parallelism().unwrap().get() as u64;
    let bound = SLACK_MIB + 3 * 64 * cores;
    assert!(
        server.peak_growth_mib() < bound,
        "{} MiB",
        server.peak_growth_mib()
    );
}

#[test]
#[ignore = "heavy: floods the server"]
fn giant_headers() {
    let server = Server::start();
    let mut request = Request::new(105).with("topic", "t");
    request.ext.push(("x".to_owned(), "y".repeat(1_000_000)));
    let frame = request.json_frame();
    beside_a_reader(&server, || {
        for _ in 0..5 {
            let mut peers: Vec<Peer> = (0..100).map(|_| server.connect()).collect();
            thread::scope(|scope| {
                for peer in &mut peers {
                    scope.spawn(|| peer.send(&frame));
                }
            });
            for peer in &mut peers {
                assert_eq!(peer.answer(), (1, no_route("t")));
                peer.stream.shutdown(Shutdown::Both).unwrap();
            }
        }
    });
    // All of them arrive at once; an allocator may keep as much again.
    let bound = SLACK_MIB + 2 * 100;
    assert!(
        server.peak_growth_mib() < bound,
        "{} MiB",
        server.peak_growth_mib()
    );
}

#[test]
#[ignore = "alone: needs most descriptors of the process"]
fn silent_handshakes() {
    const PEERS: usize = 10_000;
    need_descriptors(PEERS + 1_000);
    let server = Server::start();
    beside_a_reader(&server, || {
        let connect = |_| {
            let mut peer = server.connect();
            peer.send(&HELLO);
            peer
        };
        let _silent: Vec<Peer> = (0..PEERS).map(connect).collect();
        server.wait_until_idle();
    });
    let growth_mib = server.peak_growth_mib();
    assert!(growth_mib < SLACK_MIB + 200, "{growth_mib} MiB");
}

/// All on one core.
#[test]
#[ignore = "heavy: floods the server"]
fn full_handshakes() {
    let authority = Authority::new();
    let server = authority
        .sign()
        .serve(Home::new(), &[("namesrv.cores", &cores(1))]);
    let shake_hands = || {
        for _ in 0..100 {
            // A new client cannot resume a session.
            let mut peer = SecurePeer::connect(&server, &authority.client(None));
            assert_eq!(peer.ask(&route("missing")), no_route("missing"));
        }
    };
    beside_a_reader(&server, || {
        thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(shake_hands))));
    });
    let growth_mib = server.peak_growth_mib();
    assert!(growth_mib < SLACK_MIB, "{growth_mib} MiB");
}
