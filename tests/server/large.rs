//! Large and inflated bodies through the socket.

use std::io::Write as _;

use crate::memory::{connect_with_small_buffer, register_large_route, with_filters};
use crate::observe::site::Site;
use testkit::answer::Answer;
use testkit::harness::Server;
use testkit::request::{Body, Request};
use testkit::requests::{BROKER, Broker, accepted, get_kv, no_route, put_kv, route, value};

const FRAME_MAX_LENGTH: &str = "com.rocketmq.remoting.frameMaxLength";

#[test]
#[ignore = "heavy: moves tens of megabytes"]
fn registration_of_10_mib_is_accepted_again_and_again() {
    let server = Server::start();
    let mut peer = server.connect();
    let topics: Vec<String> = (0..50_000).map(|i| format!("topic-{i:0>40}")).collect();
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let request = BROKER.register(1, &names);
    assert!(request.body_bytes().len() > 10 << 20);
    assert_eq!(peer.ask(&request), accepted());
    let mut reader = server.connect();
    for name in [names[0], names[25_000], names[49_999]] {
        assert_eq!(
            reader.ask(&route(name)),
            testkit::requests::route_of(BROKER)
        );
    }
    // Repeated registrations change nothing.
    for _ in 0..3 {
        assert_eq!(peer.ask(&request), accepted());
    }
    assert_eq!(
        reader.ask(&route(names[0])),
        testkit::requests::route_of(BROKER)
    );
}

#[test]
#[ignore = "heavy: moves tens of megabytes"]
fn answer_over_16_mib_is_replaced() {
    let site = Site::start();
    let server = &site.server;
    let mut peer = server.connect();
    // The name has two bytes here, and six in standard JSON.
    let request = with_filters(BROKER, 1, 6 << 20, "é");
    assert_eq!(peer.ask(&request), accepted());
    assert_eq!(
        peer.ask(&route("t")),
        Answer::failure(1, "answer too large")
    );
    // In the legacy format the answer is small enough.
    let mut legacy = route("t");
    legacy.version = 400;
    let answer = peer.ask(&legacy);
    assert_eq!(answer.code, 0);
    assert!(answer.body.unwrap().len() > 6 << 20);

    // The error is counted even if it waits behind an answer that its client never reads.
    let mut client = connect_with_small_buffer(server);
    client.send(&[route("t").json_frame(), legacy.json_frame()].concat());
    let refused = "rocketmq_nameserver_refused_total";
    site.reaches(refused, &[("what", "too_large_answer")], 2.0);
    let answered = "rocketmq_rpc_latency_milliseconds_count";
    site.reaches(answered, &[("response_code", "system_error")], 2.0);
    server.wait_for_log(&["topic=t", "answer too large", FRAME_MAX_LENGTH]);
}

#[test]
#[ignore = "heavy: moves tens of megabytes"]
fn frame_length_setting_raises_the_limit_of_answers() {
    let server = Server::with(&[(FRAME_MAX_LENGTH, "20000000")]);
    let mut peer = server.connect();
    assert_eq!(peer.ask(&with_filters(BROKER, 1, 6 << 20, "é")), accepted());
    let answer = peer.ask(&route("t"));
    assert_eq!(answer.code, 0);
    assert!(answer.body.unwrap().len() > 16 << 20);
}

#[test]
fn low_frame_length_setting_does_not_limit_answers() {
    let server = Server::with(&[(FRAME_MAX_LENGTH, "4096")]);
    let mut peer = server.connect();
    for key in ["a", "b"] {
        let put = put_kv("n", key, &"v".repeat(3000));
        assert_eq!(peer.ask(&put), Answer::success());
    }
    let list = peer.ask(&Request::new(219).with("namespace", "n"));
    assert!(list.body.unwrap().len() > 6000);
}

/// A link slower than loopback takes a large answer in several parts. The small buffers do the same.
#[test]
fn connection_answers_on_after_a_large_answer_sent_in_parts() {
    let server = Server::with(&[("serverSocketSndBufSize", "65536")]);
    let mut broker = server.connect();
    register_large_route(&mut broker, BROKER, 1 << 20);
    let mut client = connect_with_small_buffer(&server);
    for _ in 0..3 {
        client.send(&route("t").json_frame());
        client.wait_for_bytes();
        server.wait_until_idle();
        assert_eq!(client.answer().1.code, 0);
        assert_eq!(client.ask(&route("missing")), no_route("missing"));
    }
}

/// A compressed registration of `topics` topics, each with attributes of about 100 KB.
pub(crate) fn compressed(topics: usize) -> Request {
    let mut plain = Vec::new();
    let mut part = |text: &str| {
        plain.extend((text.len() as u32).to_be_bytes());
        plain.extend(text.as_bytes());
    };
    part("{\"counter\":1,\"stateVersion\":0,\"timestamp\":1000}");
    let mut table = (topics as u32).to_be_bytes().to_vec();
    let attributes = format!("{{\"+a\":\"{}\"}}", "x".repeat(100_000));
    for i in 0..topics {
        let text = format!("t{i} 8 8 6 SINGLE_TAG {attributes}");
        table.extend((text.len() as u32).to_be_bytes());
        table.extend(text.as_bytes());
    }
    plain.extend(table);
    plain.extend(2_u32.to_be_bytes());
    plain.extend(b"[]");
    plain.extend(0_u32.to_be_bytes());
    let mut zlib = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::fast());
    zlib.write_all(&plain).unwrap();
    let body = Body::Raw(zlib.finish().unwrap());
    BROKER.register_body(body).with("compressed", "true")
}

#[test]
fn kv_value_over_512_kib_is_refused() {
    let server = Server::start();
    let mut peer = server.connect();
    let largest = "v".repeat(512 * 1024);
    assert_eq!(peer.ask(&put_kv("n", "k", &largest)), Answer::success());
    let answer = peer.ask(&put_kv("n", "k", &"w".repeat(512 * 1024 + 1)));
    assert!(Answer::refused().admits(&answer), "{answer}");
    assert_eq!(peer.ask(&get_kv("n", "k")), value(&largest));
}

#[test]
fn names_over_1024_bytes_are_refused() {
    let server = Server::start();
    let mut peer = server.connect();
    let (longest, longer) = ("x".repeat(1024), "x".repeat(1025));
    assert_eq!(peer.ask(&BROKER.register(1, &["t", &longest])), accepted());
    let refused = [
        BROKER.register(2, &["t", &longer]),
        Broker {
            name: &longer,
            ..BROKER
        }
        .register(1, &["t", "u"]),
        Broker {
            addr: &longer,
            ..BROKER
        }
        .register(1, &["t", "u"]),
        put_kv(&longer, "k", "v"),
        put_kv("n", &longer, "v"),
    ];
    for request in refused {
        let answer = peer.ask(&request);
        assert!(Answer::refused().admits(&answer), "{answer}");
    }
    assert_eq!(
        peer.ask(&route(&longest)),
        testkit::requests::route_of(BROKER)
    );
}

#[test]
fn wrong_checksum_is_refused_and_the_connection_stays() {
    let server = Server::start();
    let mut peer = server.connect();
    let wrong = BROKER.register(1, &["t", "u"]).with("bodyCrc32", "12345");
    assert_eq!(
        peer.ask(&wrong),
        Answer::failure(1, "crc32 not match").ext(&[])
    );
    assert_eq!(peer.ask(&BROKER.register(1, &["t", "u"])), accepted());
}

#[test]
fn body_that_is_no_registration_is_refused_and_the_connection_stays() {
    let server = Server::start();
    let mut peer = server.connect();
    let bodies: [&[u8]; 6] = [
        b"null",
        b"[]",
        b"{",
        b"\xff\xfe",
        b"x\x9cgarbage",
        b"\0\0\0\0",
    ];
    for body in bodies {
        for compressed in ["false", "true"] {
            let request = BROKER.register_body(Body::Raw(body.to_vec()));
            let answer = peer.ask(&request.with("compressed", compressed));
            assert!(Answer::refused().admits(&answer), "{body:?}: {answer}");
        }
    }
    assert_eq!(peer.ask(&BROKER.register(1, &["t", "u"])), accepted());
}

/// All requests set the same key, so its value shows which of them was handled last.
#[test]
#[ignore = "heavy: moves tens of megabytes"]
fn small_request_overtakes_the_large_frames_of_other_connections() {
    let server = Server::with(&[("namesrv.cores", "1")]);
    let mut request = put_kv("n", "last", "large");
    request.body = Body::Raw(vec![b' '; 100_000]);
    let frame = request.json_frame();
    // The rest fits into the sockets' buffers, and is one receive.
    let (start, rest) = frame.split_at(70_000);
    let mut senders: Vec<_> = (0..200).map(|_| server.connect()).collect();
    let mut client = server.connect();
    assert_eq!(client.ask(&route("t")), no_route("t"));
    senders.iter_mut().for_each(|sender| sender.send(start));
    server.wait_until_idle();
    server.signal("STOP");
    senders.iter_mut().for_each(|sender| sender.send(rest));
    client.send(&put_kv("n", "last", "small").json_frame());
    server.signal("CONT");
    for peer in senders.iter_mut().chain([&mut client]) {
        assert_eq!(peer.answer().1, Answer::success());
    }
    assert_eq!(client.ask(&get_kv("n", "last")), value("large"));
}
