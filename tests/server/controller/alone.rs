//! `namesrv controller`: the controller without the NameServer, and its commands.

use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream};

use super::{Member, Node, ask_all, body_text, free_addresses, home_of};
use crate::observe::site::get;
use testkit::harness::{Home, TEST_TIMEOUT, wait_until};
use testkit::peer::Peer;
use testkit::process::Process;
use testkit::request::Request;

const FILE: [&str; 3] = ["controller", "-c", "namesrv.properties"];

pub(super) struct Alone {
    process: Process,
    home: Home,
    address: SocketAddr,
    pub(super) url: String,
}

impl Alone {
    pub(super) fn start(settings: &[(&str, &str)]) -> Self {
        let addresses = free_addresses::<1>();
        // `mqcontroller` does not read this key.
        let own = [
            ("enableControllerInNamesrv", "false"),
            ("namesrv.adminAddress", "127.0.0.1:0"),
        ];
        let home = home_of(0, &addresses, &[&own, settings].concat());
        let mut command = home.command();
        command.args(FILE);
        let mut process = Process::start("controller", command, &home.path("output"));
        process.wait_for_line(
            "The Controller Server boot success. serializeType=JSON",
            TEST_TIMEOUT,
        );
        let line = process.wait_for_line("Status page: ", TEST_TIMEOUT);
        let url = line
            .split_once(": ")
            .unwrap()
            .1
            .trim()
            .trim_end_matches('/')
            .to_owned();
        Self {
            process,
            home,
            address: addresses[0],
            url,
        }
    }
}

#[test]
fn controller_alone_has_no_routes_and_stops_cleanly() {
    let [routes] = free_addresses::<1>();
    let alone = Alone::start(&[("listenPort", &routes.port().to_string())]);
    let (member, mut peer) = (Member::new("a", 1), Peer::connect(alone.address));
    wait_until("a leader", TEST_TIMEOUT, || {
        peer.ask(&member.claim_id()).code == 0
    });
    let update = Request::new(1009).with_bytes("notifyBrokerRoleChanged=false");
    ask_all(&mut peer, &[member.heartbeat(-1), member.elect(), update]);
    assert!(
        body_text(&peer.ask(&Request::new(1010))).contains("\nnotifyBrokerRoleChanged=false\n")
    );

    assert!(TcpStream::connect(routes).is_err());
    let page = |path: &str| get(&format!("{}{path}", alone.url));
    assert_eq!(
        ["/readyz", "/controller", "/topics"].map(|path| page(path).0),
        [200, 200, 404]
    );
    let metrics = page("/metrics").1;
    assert!(
        metrics.contains("rocketmq_controller_has_leader")
            && !metrics.contains("rocketmq_nameserver_up")
    );
    let status = alone.home.run(&[&FILE[..], &["status"]].concat());
    assert_eq!(status.code, Some(0), "{status:?}");
    assert!(
        status
            .stdout
            .contains("leader; voters that respond: 1 of 1; broker names: 1"),
        "{status:?}"
    );

    alone.process.terminate();
    assert!(alone.process.wait_for_end(TEST_TIMEOUT).success());
    assert!(!alone.home.path("kv").exists());
    assert_eq!(
        alone.home.run(&[&FILE[..], &["status"]].concat()).code,
        Some(2)
    );
    assert_eq!(
        alone.home.run(&[&FILE[..], &["export"]].concat()).code,
        Some(2)
    );
}

#[test]
fn controller_alone_is_not_ready_with_a_store_that_it_cannot_open() {
    let files = Home::new();
    fs::write(files.path("file"), "").unwrap();
    let alone = Alone::start(&[(
        "controllerStorePath",
        &files.path("file/store").display().to_string(),
    )]);
    wait_until("not ready", TEST_TIMEOUT, || {
        get(&format!("{}/readyz", alone.url)).0 == 503
    });
    let address = alone.url.replace("http://", "-Dnamesrv.adminAddress=");
    let health = alone.home.run(&[&FILE[..], &[&address, "health"]].concat());
    assert_eq!(health.code, Some(1));
    assert!(
        health.stderr.contains("the controller has failed"),
        "{health:?}"
    );
}

#[test]
fn controller_alone_does_not_start_without_its_port_or_its_peers() {
    let addresses = free_addresses::<1>();
    let (home, _other) = (
        home_of(0, &addresses, &[]),
        TcpListener::bind(addresses[0]).unwrap(),
    );
    let ended = home.run(&FILE);
    assert_eq!(ended.code, Some(255));
    assert!(ended.stderr.contains("cannot listen on"), "{ended:?}");
    let checked = home.run(&[&FILE[..], &["--check"]].concat());
    assert!(
        checked.stdout.contains("only when its port is free"),
        "{checked:?}"
    );
    assert!(
        home.run(&[&FILE[..], &["-p"]].concat())
            .stdout
            .contains("controllerDLegerSelfId=n0")
    );
    let ended = home.run(&["controller"]);
    assert_eq!(ended.code, Some(255));
    assert!(
        ended
            .stderr
            .contains("controllerDLegerPeers: the controller needs this list"),
        "{ended:?}"
    );
}

#[test]
#[ignore = "waits: an export takes several rounds"]
fn export_writes_a_store_for_java_and_drop_peer_refuses_an_unknown_id() {
    let node = Node::start(&[]);
    ask_all(&mut node.connect(), &[Member::new("a", 1).claim_id()]);
    let refused = node.command(&["drop-peer", "n9"]);
    assert_eq!(refused.code, Some(1));
    assert!(refused.stderr.contains("n9"), "{refused:?}");
    let exported = node.command(&["export"]);
    assert_eq!(exported.code, Some(0), "{exported:?}");
    assert!(node.server.home.path("controller/dledger-n0/data").is_dir());
    assert!(!node.is_leader());
    node.server
        .wait_for_log(&["change made", "CONTROLLER_EXPORT"]);
}
