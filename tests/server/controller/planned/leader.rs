//! `--away-from` the host of the controllers' leader.

use std::array;

use super::scene::Scene;
use crate::controller::{Node, ask_all, free_addresses, home_of, leader_of, remark};
use testkit::harness::{TEST_TIMEOUT, wait_until};
use testkit::mock::{forward, listen, response};
use testkit::peer::Peer;
use testkit::ports::refusing_address;
use testkit::request::Request;

#[test]
#[ignore = "waits: for elections, and until brokers would know the new leader"]
fn the_leadership_leaves_the_host_before_its_brokers_may_be_stopped() {
    let mut addresses = free_addresses::<3>();
    for (host, address) in (1..).zip(&mut addresses) {
        address.set_ip([127, 0, 0, host].into());
    }
    let settings = [
        ("notifyBrokerRoleChanged", "false"),
        ("namesrv.controllerAllow", "127.0.0.0/8"),
    ];
    let nodes: [_; 3] =
        array::from_fn(|index| Node::in_home(home_of(index, &addresses, &settings)));
    wait_until("a group", TEST_TIMEOUT, || {
        nodes[0].command(&["status"]).code == Some(0)
    });
    let transfer =
        |to| nodes[leader_of(&nodes.each_ref())].ask(&Request::new(30005).with("peerId", to));
    assert!(remark(&transfer("n9")).contains("none of the named"));
    wait_until("the leader n0", TEST_TIMEOUT, || {
        transfer("n0");
        leader_of(&nodes.each_ref()) == 0
    });
    let [first, others @ ..] = nodes;
    let scene = Scene::around(first, &[]);
    let _heartbeats = others.each_ref().map(|node| {
        [&scene.master, &scene.slave].map(|broker| {
            let mut peer = node.connect();
            ask_all(&mut peer, &[broker.member.heartbeat(1)]);
            peer
        })
    });
    scene
        .start("--away-from 127.0.0.1 --dry-run")
        .ends(0, &["would move the controllers' leader"]);
    assert!(scene.node.is_leader());
    let mut run = scene.start("--away-from 127.0.0.1");
    run.wait_for("draining ba");
    assert!(!scene.node.is_leader());
    scene.promote(&mut run);
    let text = run.ends(0, &["the controllers' leader is now", "may be stopped"]);
    assert!(!text.contains("warning: the controllers"), "{text}");
    assert_eq!(
        others[leader_of(&others.each_ref())].master_of("ba"),
        (Some(2), 2)
    );
}

#[test]
#[ignore = "waits: a new controller needs a second to lead"]
fn a_leader_that_cannot_be_moved_gets_a_warning() {
    let scene = Scene::new();
    let warning = "warning: the controllers' leader n0 is on 127.0.0.1";
    let causes = [
        "no controller is on another host",
        "no majority without 127.0.0.1",
    ];
    scene.assert_switches("--away-from 127.0.0.1", &[warning, causes[0], causes[1]]);

    let controller = scene.node.address;
    let java = listen(move |request, frame| {
        if request["code"] == 30005 {
            return Some(response(request, 3, ""));
        }
        forward(frame, &mut Peer::connect(controller))
    });
    let peers = format!("n0-{java};n1-127.0.0.2:{}", refusing_address().port());
    let run = scene.start(&format!(
        "--away-from 127.0.0.1 -DcontrollerDLegerPeers={peers}"
    ));
    run.ends(0, &[warning, "it is Java's controller"]);
}
