//! Brokers and requests for the tests of outages.

use super::site::Site;
use testkit::peer::Peer;
use testkit::request::{Body, RegisterSpec, Request, TopicSpec};
use testkit::requests::Broker;

/// The registration of a broker with these topics, and with those that a broker of 5.x has for itself.
pub(crate) fn registration(name: &str, id: i64, counter: i64, topics: &[&str]) -> Request {
    registration_with(name, id, counter, topics, |_| {})
}

/// The same after `change` has edited each of `topics`.
pub(crate) fn registration_with(
    name: &str,
    id: i64,
    counter: i64,
    topics: &[&str],
    change: impl Fn(&mut TopicSpec),
) -> Request {
    let member_topic = format!("rmq_sys_SYNC_BROKER_MEMBER_{name}");
    let mut spec = RegisterSpec::new(&[&[&member_topic, name], topics].concat(), counter);
    spec.topics[0].perm = 1;
    spec.topics[2..].iter_mut().for_each(change);
    let addr = &address(name, id);
    let request = Broker { name, addr }.register_body(Body::Register(spec));
    request.set("brokerId", &id.to_string())
}

pub(super) fn address(name: &str, id: i64) -> String {
    format!("{name}-{id}.example:10911")
}

pub(crate) fn unregistration(name: &str, id: i64) -> Request {
    let addr = &address(name, id);
    Broker { name, addr }.unregister()
}

pub(super) fn deletion(topic: &str) -> Request {
    Request::new(216).with("topic", topic)
}

/// Sends requests that must succeed, over a new connection.
pub(crate) fn send(site: &Site, requests: impl IntoIterator<Item = Request>) -> Peer {
    let mut peer = site.server.connect();
    for request in requests {
        let answer = peer.ask(&request);
        assert_eq!(answer.code, 0, "{answer:?}");
    }
    peer
}

/// The broker is removed when the connection is dropped.
pub(super) fn master(site: &Site, name: &str, topics: &[&str]) -> Peer {
    send(site, [registration(name, 0, 1, topics)])
}

/// The problems of the cluster: a new server also says that it is not ready.
pub(super) fn problems(site: &Site) -> Vec<String> {
    let mut problems: Vec<String> =
        serde_json::from_value(site.json("/status")["problems"].take()).unwrap();
    problems.retain(|problem| !problem.starts_with("Not ready"));
    problems
}

pub(super) fn wait_for_missing(site: &Site, count: usize) {
    site.json_when("/brokers?health=missing&limit=0", |page| {
        page["total"] == count
    });
}
