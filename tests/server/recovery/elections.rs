//! A restored route follows the embedded controller, unless the tables know better.

use std::net::SocketAddr;

use serde_json::Value;
use testkit::harness::{TEST_TIMEOUT, cores, wait_until};
use testkit::peer::Peer;
use testkit::request::Request;
use testkit::requests::{Broker, route};

use crate::controller::{
    Member, Node, ask_all, body_text, form_pair, free_addresses, leader_of, outlive_master,
};

/// A group in which the controller has replaced the broker `A` with `B`, at epoch 2.
struct Case {
    name: &'static str,
    /// The state version of the registrations.
    epoch: i64,
    /// Broker ids with their brokers, in the saved tables and in the expected route.
    before: &'static [(i64, usize)],
    after: &'static [(i64, usize)],
    addresses: [SocketAddr; 3],
}

const A: usize = 0;
const B: usize = 1;
const STRANGER: usize = 2;
const OLD: &[(i64, usize)] = &[(0, A), (2, B)];

impl Case {
    fn registration(&self, id: i64, broker: usize, epoch: i64) -> Request {
        let (name, addr) = (self.name, &self.addresses[broker].to_string());
        let request = Broker { name, addr }.register(1, &[name, "other"]);
        request.with("brokerId", &id.to_string()).with_state(epoch)
    }

    fn member(&self, broker: usize) -> Member {
        Member::at(self.name, broker as i64 + 1, self.addresses[broker])
    }

    fn routed(&self, node: &Node) -> Vec<(i64, usize)> {
        let read = route(self.name).with("acceptStandardJsonOnly", "true");
        let route: Value =
            serde_json::from_str(body_text(&node.server.connect().ask(&read))).unwrap();
        let broker_at = |address: &Value| {
            self.addresses
                .iter()
                .position(|own| *address == own.to_string())
        };
        let members = route["brokerDatas"][0]["brokerAddrs"].as_object().unwrap();
        members
            .iter()
            .map(|(id, address)| (id.parse().unwrap(), broker_at(address).unwrap()))
            .collect()
    }

    /// Returns the connection that keeps `B` alive at the controller.
    fn prepare(&self, node: &Node, brokers: &mut Peer) -> Peer {
        ask_all(brokers, &[self.registration(0, A, self.epoch)]);
        for (id, broker) in self.before {
            ask_all(brokers, &[self.registration(*id, *broker, self.epoch)]);
        }
        let [master, mut slave] = form_pair(node, &self.member(A), &self.member(B));
        drop(master);
        outlive_master(node, &self.member(B), &mut slave);
        slave
    }
}

#[test]
#[ignore = "waits: for elections and a restart"]
fn a_restored_route_follows_an_election_that_the_tables_missed() {
    let case = |name, epoch, before, after| Case {
        name,
        epoch,
        before,
        after,
        addresses: free_addresses(),
    };
    let cases = [
        case("unheard", 1, OLD, OLD),
        case("registered", 1, OLD, OLD),
        case("newer", 3, OLD, OLD),
        case("stranger", 1, &[(0, STRANGER), (2, B)], &[(0, B)]),
        case("no-master", 1, &[(1, A), (2, B)], &[(0, B), (1, A)]),
        case("no-successor", 1, &[(0, A)], &[(1, A)]),
        case("missed", 1, OLD, &[(0, B), (1, A)]),
    ];
    let [_, registered, .., missed] = &cases;
    let mut node = Node::start(&[
        ("namesrv.cores", &cores(7)),
        ("notifyBrokerRoleChanged", "false"),
    ]);
    let mut brokers = node.server.connect();
    let _slaves = cases
        .each_ref()
        .map(|case| case.prepare(&node, &mut brokers));
    node.server.signal("TERM");
    node.server.wait_for_end(TEST_TIMEOUT);

    let node = Node::in_home(node.server.kill());
    leader_of(&[&node]);
    let (mut brokers, mut heartbeats) = (node.server.connect(), node.connect());
    ask_all(&mut brokers, &[registered.registration(0, A, 1)]);
    for case in &cases[1..] {
        ask_all(&mut heartbeats, &[case.member(B).heartbeat(2)]);
    }
    wait_until("the correction", TEST_TIMEOUT, || {
        missed.routed(&node) != OLD
    });
    for case in &cases {
        assert_eq!(case.routed(&node), case.after, "{}", case.name);
    }

    ask_all(&mut brokers, &[missed.registration(0, A, 1)]);
    assert_eq!(
        missed.routed(&node),
        [(0, B)],
        "the demoted master has woken up"
    );
    ask_all(&mut brokers, &[missed.registration(0, A, 3)]);
    assert_eq!(missed.routed(&node), [(0, A)], "a later election");
}
