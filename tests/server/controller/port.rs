//! The controller's port and thread: start, requests that need no log, a failover, and the stop.

use std::net::{TcpListener, TcpStream};

use super::{
    Member, NOT_LEADER, Node, body_text, field, form_pair, free_addresses, get_group, home_of,
    leader_of, outlive_master,
};
use testkit::harness::{Server, TEST_TIMEOUT, wait_until};
use testkit::request::Request;
use testkit::requests::{no_route, route};

#[test]
fn closed_connection_of_a_master_elects_its_slave() {
    let node = Node::start(&[]);
    let [master, mut slave] = form_pair(&node, &Member::new("a", 1), &Member::new("a", 2));
    assert_eq!(node.master_of("a"), (Some(1), 1));
    drop(master);
    outlive_master(&node, &Member::new("a", 2), &mut slave);
    node.server
        .wait_for_log(&["master elected", "broker=\"a\"", "master=2"]);
}

#[test]
fn stop_closes_connections_without_an_election() {
    let mut node = Node::start(&[]);
    // If the stop decided anything, one order of the closes would elect a slave.
    let pair = |name| form_pair(&node, &Member::new(name, 1), &Member::new(name, 2));
    let _brokers = ["a", "b"].map(pair);
    node.server.signal("TERM");
    assert!(node.server.wait_for_end(TEST_TIMEOUT).success());
    let node = Node::in_home(node.server.kill());
    leader_of(&[&node]);
    assert_eq!(
        ["a", "b"].map(|name| node.master_of(name)),
        [(Some(1), 1); 2]
    );
}

#[test]
#[ignore = "waits: three controllers elect a leader"]
fn followers_name_the_leader_and_decide_nothing() {
    let nodes = Node::group::<3>(&[]);
    let leader = leader_of(&nodes.each_ref());
    let follower = &nodes[(leader + 1) % 3];
    let address = nodes[leader].address.to_string();
    wait_until("the follower knows the leader", TEST_TIMEOUT, || {
        field(
            &follower.ask(&Request::new(1005)),
            "controllerLeaderAddress",
        ) == Some(&address)
    });
    let answer = follower.ask(&Request::new(1005));
    let peers = nodes.iter().enumerate();
    let peers: String = peers
        .map(|(at, node)| format!("n{at}:{};", node.address))
        .collect();
    for (key, value) in [
        ("group", "g"),
        ("isLeader", "false"),
        ("controllerLeaderId", &format!("n{leader}")),
        ("peers", &peers),
    ] {
        assert_eq!(field(&answer, key), Some(value), "{answer}");
    }
    assert_eq!(follower.ask(&get_group("a")).code, NOT_LEADER);
    assert_eq!(follower.ask(&Member::new("a", 1).heartbeat(-1)).code, 0);
    assert_eq!(follower.ask(&route("t")).code, 3);
}

#[test]
fn settings_are_listed_changed_and_stored() {
    let node = Node::start(&[]);
    let update = |text: &str| node.ask(&Request::new(1009).with_bytes(text)).code;
    let lists = |line: &str| {
        body_text(&node.ask(&Request::new(1010)))
            .lines()
            .any(|l| l == line)
    };
    assert!(lists("enableElectUncleanMaster=false") && lists("controllerDLegerSelfId=n0"));
    assert_eq!(update("enableElectUncleanMaster=maybe"), 1);
    assert_eq!(update("controllerStorePath=/tmp"), 16);
    assert_eq!(update("configStorePath=/tmp/x"), 16);
    assert_eq!(update("enableElectUncleanMaster=true"), 0);
    assert!(lists("enableElectUncleanMaster=true"));
    let file = node.server.home.read("namesrv.properties");
    assert!(file.ends_with("enableElectUncleanMaster=true\n"), "{file}");

    let (master, slave) = (Member::new("a", 1), Member::new("a", 2));
    let [mut peer, mut of_slave] = form_pair(&node, &master, &slave);
    assert_eq!(peer.ask(&master.change_set(1, &[1], 2)).code, 0);
    drop(peer);
    outlive_master(&node, &slave, &mut of_slave);
}

#[test]
fn request_gets_its_response_after_its_sender_has_finished() {
    let node = Node::start(&[]);
    let mut peer = node.connect();
    peer.send(&Member::new("a", 1).claim_id().binary_frame());
    peer.finish_sending();
    assert_eq!(peer.answer().1.code, 0);
}

#[test]
#[ignore = "waits: the controller tries its port once a second"]
fn port_in_use_stops_no_route_and_leaves_the_store_alone() {
    let addresses = free_addresses::<1>();
    let other = TcpListener::bind(addresses[0]).unwrap();
    let node = Node::in_home(home_of(0, &addresses, &[]));
    node.server
        .wait_for_log(&["The controller cannot listen on"]);
    let console = node.server.home.read("stderr");
    assert!(console.contains("warning: The controller cannot listen"));
    assert_eq!(node.server.connect().ask(&route("t")), no_route("t"));
    assert!(!node.server.home.path("controller").exists());
    drop(other);
    node.server.wait_for_log(&["the controller listens on"]);
    leader_of(&[&node]);
}

#[test]
fn controller_that_is_off_has_no_thread_and_no_port() {
    let addresses = free_addresses::<1>();
    let off = Server::in_home(home_of(
        0,
        &addresses,
        &[("enableControllerInNamesrv", "false")],
    ));
    off.log();
    assert_eq!(off.thread("namesrv-control"), None);
    assert!(TcpStream::connect(addresses[0]).is_err());
    assert!(Node::start(&[]).server.thread("namesrv-control").is_some());
}
