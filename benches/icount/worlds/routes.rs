//! Requests of clients, from the received bytes to the bytes of the answer.

use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use namesrv::route::kv::Kv;
use namesrv::session::{Env, Next, Session};
use namesrv::settings::Settings;
use namesrv::wire::frame::FrameLimits;
use namesrv::wire::reply::Output;

use super::{gate, header_gate};
use crate::fixture::{Node, broker_addr, broker_name, wide, wide_topic};
use testkit::request::Request;

const ROUTE: i32 = 105;
/// The last version that is answered in the legacy form, and the first in the standard one.
const FORMS: [(&str, i32); 2] = [("legacy", 400), ("standard", 479)];
const BROKERS: [usize; 3] = [16, 500, 5000];
const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

pub(super) fn gates() {
    let mut node = wide(5000, &BROKERS);
    headers(&node.limits.frame);
    for brokers in BROKERS {
        for (form, version) in FORMS {
            let frame = request(brokers, version).json_frame();
            route(&node, &format!("route/{brokers}/{form}"), &frame, brokers);
        }
    }
    let binary = request(16, 479).binary_frame();
    route(&node, "route/16/binary-request", &binary, 16);
    pipelined(&node);
    miss(&node);
    first_request(&node);
    in_view(&mut node);
    beside_drain(&mut node);
}

/// A view that maps every broker to an address of the same length.
fn in_view(node: &mut Node) {
    let mut file = format!("[outside]\nclients={CLIENT}\n");
    for addr in (0..5000).flat_map(|broker| [0, 1].map(|id| broker_addr(broker, id))) {
        let _ = writeln!(file, "{addr}={}", addr.replacen("10.", "11.", 1));
    }
    let mut settings = Settings::default();
    assert_eq!(settings.set_views(file.as_bytes()), Ok(Vec::new()));
    let settings = Arc::new(settings);
    gate("reload-view/5000", || node.table.set_settings(settings));
    node.publish();
    let frames = BROKERS.map(|brokers| (brokers, "standard", request(brokers, 479).json_frame()));
    let binary = (16, "binary-request", request(16, 479).binary_frame());
    for (brokers, form, frame) in frames.into_iter().chain([binary]) {
        let name = format!("route/{brokers}/{form}/view");
        let answer = route(node, &name, &frame, brokers);
        assert_eq!(answer.matches(":\"11.").count(), 2 * brokers);
    }
    node.table.set_settings(Arc::default());
}

/// One of the topic's brokers is drained.
fn beside_drain(node: &mut Node) {
    let marks = format!(r#"{{"NAMESRV_DRAIN":{{"{}":"readonly"}}}}"#, broker_name(7));
    let file = format!(r#"{{"configTable":{marks}}}"#);
    let kv = Kv::from_file(file.as_bytes(), &node.limits).unwrap_or_default();
    node.table.set_kv(Arc::new(kv));
    node.publish();
    let frame = request(16, 479).json_frame();
    route(node, "route/16/standard/drain", &frame, 15);
}

/// The first request of a connection, which also records a new client.
fn first_request(node: &Node) {
    let frame = request(16, 479).json_frame();
    let mut session = Session::new(0, 1);
    session.set_peer(Ipv4Addr::new(192, 0, 2, 2).into());
    let mut out = Output::default();
    out.buf.reserve(16 * 1024);
    let env = node.env();
    let fed = gate("first-request/16", || session.feed(&frame, &env, &mut out));
    assert_eq!(fed.used, frame.len());
}

pub(super) fn request(brokers: usize, version: i32) -> Request {
    let mut request = Request::new(ROUTE).with("topic", &wide_topic(brokers));
    request.version = version;
    request.opaque = 123_456;
    request
}

/// Cutting a frame and reading its header.
fn headers(limits: &FrameLimits) {
    let request = request(16, 479);
    let frames = [
        ("json", request.json_frame()),
        ("binary", request.binary_frame()),
    ];
    for (kind, bytes) in frames {
        let read = header_gate(&format!("header/105/{kind}"), &bytes, limits);
        assert_eq!(read, Some((ROUTE, 1)));
    }
}

/// Answers one route request into a buffer that is already large enough. Returns the answer.
fn route(node: &Node, name: &str, frame: &[u8], writable_brokers: usize) -> String {
    let env = node.env();
    let mut session = Session::new(0, 1);
    session.set_peer(CLIENT);
    let mut out = Output::default();
    session.feed(frame, &env, &mut out);
    let first = std::mem::take(&mut out.buf);
    // The core has read only another route from this snapshot, so the counted read has to join its own.
    let snapshot = &Arc::new(env.snapshot.as_ref().clone());
    let env = Env { snapshot, ..env };
    session.feed(
        &request(5000, 400).json_frame(),
        &env,
        &mut Output::default(),
    );
    out.buf.reserve(first.len() * 2);
    let fed = gate(name, || session.feed(frame, &env, &mut out));
    assert!(matches!(fed.next, Next::Receive | Next::Send) && fed.used == frame.len());
    assert_eq!(out.buf, first);
    let answer = String::from_utf8_lossy(&out.buf).into_owned();
    assert_eq!(answer.matches("\"perm\":6").count(), writable_brokers);
    answer
}

/// Sixteen requests that came with one receive, for a route that the core has joined before.
fn pipelined(node: &Node) {
    let frames = request(16, 479).json_frame().repeat(16);
    let env = node.env();
    let mut session = Session::new(0, 1);
    let mut out = Output::default();
    session.feed(&frames, &env, &mut out);
    let bytes = out.len();
    out.clear();
    let fed = gate("route/16/standard-x16", || {
        session.feed(&frames, &env, &mut out)
    });
    assert!(matches!(fed.next, Next::Receive) && fed.used == frames.len());
    assert_eq!(out.len(), bytes);
}

/// A topic that does not exist, and that nobody has asked for yet. Clients ask for each topic before it is created.
fn miss(node: &Node) {
    let frame = request(17, 479).json_frame();
    let env = node.env();
    let mut session = Session::new(0, 1);
    let mut out = Output::default();
    session.feed(&request(18, 479).json_frame(), &env, &mut out);
    out.clear();
    out.buf.reserve(1024);
    let fed = gate("route/none", || session.feed(&frame, &env, &mut out));
    assert!(matches!(fed.next, Next::Receive) && fed.used == frame.len());
    assert!(String::from_utf8_lossy(&out.buf).contains("\"code\":17"));
}
