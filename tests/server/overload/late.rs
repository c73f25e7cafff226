//! A broker that waits for the server is neither silent nor gone.

use std::thread::sleep;
use std::time::Duration;

use testkit::harness::{Server, TEST_TIMEOUT, cores, need_descriptors, wait_until};
use testkit::peer::Peer;
use testkit::request::Request;
use testkit::requests::{BROKER, SECOND_BROKER, accepted, busy, oneway, put_kv, route};

use super::crowd::Limited;
use super::{StuckDisk, filled};
use crate::memory::{connect_with_small_buffer, register_large_route};

const FAST_SCAN: (&str, &str) = ("scanNotActiveBrokerInterval", "100");

fn registration(counter: i64) -> Request {
    let request = SECOND_BROKER.register(counter, &["v", "w"]);
    request.with("heartbeatTimeoutMillis", "2000")
}

fn is_routed(server: &Server) -> bool {
    server.connect().ask(&route("v")).code == 0
}

/// A broker with this registration, for which a long response is stuck on its way.
fn behind_a_long_response(server: &Server, registration: &Request) -> [Peer; 2] {
    behind_a_response_of(1 << 20, server, registration)
}

fn behind_a_response_of(bytes: usize, server: &Server, registration: &Request) -> [Peer; 2] {
    let (mut other, mut broker) = (server.connect(), connect_with_small_buffer(server));
    register_large_route(&mut other, BROKER, bytes);
    assert_eq!(broker.ask(registration), accepted());
    broker.send(&route("t").json_frame());
    broker.wait_for_bytes();
    [other, broker]
}

#[test]
#[ignore = "waits: for two timeouts"]
fn a_refused_registration_is_a_heartbeat() {
    let server = Server::with(&[
        FAST_SCAN,
        ("defaultThreadPoolQueueCapacity", "1"),
        ("namesrv.cores", "1"),
    ]);
    let _disk = StuckDisk::new(&server);
    let (mut broker, mut admin) = (server.connect(), server.connect());
    assert_eq!(broker.ask(&registration(1)), accepted());
    admin.send(&put_kv("n", "k", "v").json_frame());
    server.wait_until_idle();
    for _ in 0..12 {
        assert_eq!(broker.ask(&registration(2)), busy());
        sleep(Duration::from_millis(250));
    }
    assert!(is_routed(&server));
    wait_until("real silence counts", TEST_TIMEOUT, || !is_routed(&server));
}

#[test]
#[ignore = "waits: for two timeouts"]
fn an_unread_heartbeat_keeps_its_broker() {
    for (count, has_heartbeat) in [(1, true), (7, true), (1, false)] {
        let server = Server::with(&[FAST_SCAN, ("namesrv.cores", &cores(count))]);
        let [_other, mut broker] = behind_a_long_response(&server, &registration(1));
        if has_heartbeat {
            broker.send(&oneway(SECOND_BROKER.heartbeat()).json_frame());
            sleep(Duration::from_secs(3));
            assert!(is_routed(&server));
            assert_eq!(broker.answer().1.code, 0);
        }
        wait_until("real silence counts", TEST_TIMEOUT, || !is_routed(&server));
    }
}

#[test]
#[ignore = "waits: for the longest reprieve, a minute"]
fn a_dead_broker_leaves_a_minute_after_its_timeout_at_the_latest() {
    let server = Server::with(&[FAST_SCAN]);
    let [_other, mut broker] = behind_a_long_response(&server, &registration(1));
    broker.send(&oneway(SECOND_BROKER.heartbeat()).json_frame());
    sleep(Duration::from_secs(55));
    assert!(is_routed(&server));
    wait_until("it leaves", Duration::from_secs(20), || !is_routed(&server));
}

#[test]
#[ignore = "waits: until a response is late"]
fn only_a_close_after_a_late_response_keeps_the_broker() {
    // The kernel takes all of the second size at once, and delivers all of the third.
    for (bytes, wait_ms, is_kept) in [
        (1 << 20, 0, false),
        (1 << 20, 3000, true),
        (14_000, 0, false),
        (14_000, 3000, true),
        (1000, 3000, false),
    ] {
        let server = Server::start();
        let [mut other, broker] =
            behind_a_response_of(bytes, &server, &SECOND_BROKER.register(1, &["v", "w"]));
        sleep(Duration::from_millis(wait_ms));
        drop(broker);
        sleep(Duration::from_secs(1));
        assert_eq!(other.ask(&Request::new(216).with("topic", "none")).code, 0);
        assert_eq!(is_routed(&server), is_kept, "{bytes} bytes, {wait_ms} ms");
    }
}

/// Stops the server for 15 seconds in the middle of a long accept queue. Returns after the stall's short grace
/// period, so that only the backlog's longer one can keep a broker.
fn server_after_an_accept_backlog() -> Server {
    need_descriptors(4000);
    let server = Server::with(&[FAST_SCAN, ("namesrv.cores", "1")]);
    let reads = route("x").json_frame().repeat(20);
    wait_until("the server stops amid the queue", TEST_TIMEOUT, || {
        server.signal("STOP");
        let mut queued: Vec<_> = (0..900).map(|_| server.connect()).collect();
        queued.iter_mut().for_each(|peer| peer.send(&reads));
        server.signal("CONT");
        queued[100].wait_for_bytes();
        server.signal("STOP");
        let has_backlog = rustix::io::ioctl_fionread(&queued[700].stream) == Ok(0);
        if has_backlog {
            sleep(Duration::from_secs(15));
        }
        server.signal("CONT");
        queued.iter().for_each(Peer::wait_for_bytes);
        has_backlog
    });
    sleep(Duration::from_secs(6));
    server
}

#[test]
#[ignore = "waits: for an accept backlog and its grace period"]
fn a_broker_that_timed_out_in_the_accept_queue_stays() {
    let server = server_after_an_accept_backlog();
    let registration = SECOND_BROKER.register(1, &["v", "w"]);
    let stays_after_a_close = |open_secs| {
        let mut broker = server.connect();
        assert_eq!(broker.ask(&registration), accepted());
        sleep(Duration::from_secs(open_secs));
        drop(broker);
        sleep(Duration::from_secs(1));
        is_routed(&server)
    };
    // A registration that waits in the server can hide the close for seconds.
    assert!(stays_after_a_close(6));
    wait_until("a close counts again", TEST_TIMEOUT, || {
        !stays_after_a_close(0)
    });
}

#[test]
#[ignore = "waits: for an accept backlog and its grace period"]
fn a_broker_gets_time_to_reconnect_after_an_accept_backlog() {
    let server = server_after_an_accept_backlog();
    let mut broker = server.connect();
    assert_eq!(broker.ask(&registration(1)), accepted());
    sleep(Duration::from_secs(3));
    assert!(is_routed(&server));
    wait_until("real silence counts", TEST_TIMEOUT, || !is_routed(&server));
}

#[test]
#[ignore = "root: makes control groups"]
fn a_registration_that_waits_for_memory_keeps_its_broker() {
    let limited = Limited::start(64, 7, "auto");
    let server = &limited.site.server;
    let (mut broker, mut stalled) = (server.connect(), [server.connect(), server.connect()]);
    let frame = filled(route("x"), 12_000_000);
    stalled
        .iter_mut()
        .for_each(|peer| peer.send(&frame[..11_900_000]));
    assert_eq!(broker.ask(&registration(1)), accepted());
    // It is read only when a stalled frame has been closed, after eleven seconds.
    let body = [vec![b' '; 14_000_000], registration(2).body_bytes()].concat();
    let mut large = registration(2);
    large.body = testkit::request::Body::Raw(body);
    assert_eq!(broker.ask(&large), accepted());
    server.wait_for_log(&["connection closed", "a large request stopped arriving"]);
    assert!(!server.log().contains("broker removed"), "{}", server.log());
}
