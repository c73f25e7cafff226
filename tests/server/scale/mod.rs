//! The commands in large clusters: no limit changes a verdict, and each command costs what it asks about.

mod costs;
mod outages;
mod record;
mod tenfold;
mod verdicts;

use crate::observe::cluster::registration;
use testkit::harness::{Ended, Home, Server};
use testkit::peer::Peer;
use testkit::requests::Broker;

fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|n| format!("{prefix}{n:05}")).collect()
}

/// Names of about 1,000 bytes, of which few fill a limit.
fn long_names(prefix: &str, count: usize) -> Vec<String> {
    names(&format!("{prefix:-<990}"), count)
}

fn register(peer: &mut Peer, broker: &str, topics: &[String]) {
    let topics = Vec::from_iter(topics.iter().map(String::as_str));
    assert_eq!(peer.ask(&registration(broker, 0, 1, &topics)).code, 0);
}

/// The broker stays registered while the returned connection is open.
fn master(server: &Server, broker: &str, topics: &[String]) -> Peer {
    let mut peer = server.connect();
    let addr = &format!("{broker}-0.example:10911");
    // As in a split registration, only one part has the broker's own topics.
    let mut parts = topics.chunks(4000);
    let last = parts.next_back().unwrap_or_default();
    for part in parts {
        let part = Vec::from_iter(part.iter().map(String::as_str));
        let request = Broker { name: broker, addr }.register(1, &part);
        assert_eq!(peer.ask(&request).code, 0);
    }
    register(&mut peer, broker, last);
    peer
}

fn run(line: &str) -> Ended {
    Home::new().run(&Vec::from_iter(line.split(' ')))
}

#[track_caller]
fn assert_ended(ended: &Ended, code: i32, parts: &[&str]) {
    let text = [&*ended.stdout, &*ended.stderr].concat();
    let has_parts = parts.iter().all(|part| text.contains(part));
    assert!(
        ended.code == Some(code) && has_parts,
        "expected {code} and {parts:?}, got {:?}: {text:.5000}",
        ended.code
    );
}
