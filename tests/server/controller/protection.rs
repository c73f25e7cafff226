//! Who may use the controller's port: allow lists, signatures, TLS, and the checks of other controllers.

use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream};

use super::{
    Member, Node, connect_from, form_pair, free_addresses, get_group, home_of, leader_of, remark,
};
use crate::secure::{Authority, SecurePeer};
use testkit::harness::{Home, TEST_TIMEOUT, wait_until};
use testkit::mock::{listen, response};
use testkit::peer::Peer;
use testkit::request::Request;
use testkit::requests::signed;

const NO_PERMISSION: i32 = 16;
const PEER_MESSAGE: i32 = 30001;
const SECRET: &str = "a key that no broker has";
pub(crate) const NONCE: &str = "0123456789abcdef0123456789abcdef";

/// Each request, with the role that it needs.
fn requests() -> Vec<(Request, &'static str)> {
    let member = Member::new("a", 1);
    let named = |code| {
        Request::new(code)
            .with("clusterName", "c")
            .with("brokerName", "a")
    };
    vec![
        (Request::new(1005), "client"),
        (Request::new(1006).with_bytes(r#"["a"]"#), "client"),
        (named(1012), "broker"),
        (member.claim_id(), "broker"),
        (
            named(1003)
                .with("brokerId", "1")
                .with("brokerAddress", &member.address.to_string()),
            "broker",
        ),
        (member.heartbeat(-1), "broker"),
        (member.elect(), "broker"),
        (member.change_set(1, &[1], 1), "broker"),
        (get_group("a"), "broker"),
        (member.elect().with("designateElect", "TRUE"), "admin"),
        (named(1002).with("brokerId", "-1"), "admin"),
        (named(1002), "admin"),
        (named(1011), "admin"),
        (
            Request::new(1009).with_bytes("notifyBrokerRoleChanged=false"),
            "admin",
        ),
        (Request::new(1010), "admin"),
        (Request::new(30002), "admin"),
        (
            Request::new(30004)
                .with("peerId", "n9")
                .with("command", "command 30004"),
            "admin",
        ),
        (Request::new(30005).with("peerId", "n9"), "admin"),
        // The export comes last, because it stops the controller.
        (
            Request::new(30003).with("command", "command 30003"),
            "admin",
        ),
    ]
}

#[test]
fn each_request_needs_an_address_of_its_role() {
    let node = Node::start(&[
        ("namesrv.brokerAllow", "127.0.0.2"),
        ("namesrv.adminAllow", "127.0.0.3"),
    ]);
    for (request, needed) in requests() {
        for (host, role) in [(1, "client"), (2, "broker"), (3, "admin")] {
            let answer = connect_from(host, node.address).ask(&request);
            let is_allowed = needed == "client" || needed == role;
            assert_eq!(
                answer.code != NO_PERMISSION,
                is_allowed,
                "{role}: {request:?}: {answer}"
            );
        }
    }
}

fn accounts() -> (Home, String) {
    let home = Home::new();
    let path = home.path("accounts");
    fs::write(
        &path,
        "client c-key client\nbroker b-key broker\nadmin a-key admin\n",
    )
    .unwrap();
    (home, path.display().to_string())
}

#[test]
fn each_request_needs_a_signature_of_its_role() {
    let (_home, accounts) = accounts();
    let node = Node::start(&[
        ("namesrv.requireSignature", "changes"),
        ("namesrv.accounts", &accounts),
    ]);
    let mut peer = node.connect();
    let mut is_allowed = |request: &Request| peer.ask(request).code != NO_PERMISSION;
    for (request, needed) in requests() {
        let by = |account, key| signed(request.clone(), account, key);
        let is_read = needed == "client";
        assert_eq!(is_allowed(&request), is_read, "{request:?}");
        assert_eq!(is_allowed(&by("admin", "b-key")), is_read, "{request:?}");
        assert_eq!(
            is_allowed(&by("admin", "a-key").with_bytes("[]")),
            is_read,
            "{request:?}"
        );
        assert_eq!(is_allowed(&by("client", "c-key")), is_read, "{request:?}");
        assert_eq!(
            is_allowed(&by("broker", "b-key")),
            needed != "admin",
            "{request:?}"
        );
        assert!(is_allowed(&by("admin", "a-key")), "{request:?}");
    }
}

#[test]
fn all_signatures_include_the_leader_request_and_commands_sign_theirs() {
    let (_home, accounts) = accounts();
    let [node] = Node::group(&[
        ("namesrv.requireSignature", "all"),
        ("namesrv.accounts", &accounts),
    ]);
    assert_eq!(node.ask(&Request::new(1005)).code, NO_PERMISSION);
    assert_eq!(
        node.ask(&signed(Request::new(1005), "client", "c-key"))
            .code,
        0
    );
    wait_until("a status without problems", TEST_TIMEOUT, || {
        node.command(&["status"]).code == Some(0)
    });
}

#[test]
fn audit_log_has_changes_of_administrators_and_ten_refusals_a_second() {
    let node = Node::start(&[("namesrv.adminAllow", "127.0.0.3")]);
    let slave = Member::new("a", 2);
    let _brokers = form_pair(&node, &Member::new("a", 1), &slave);
    let designate = slave.elect().with("designateElect", "true");
    let mut stranger = node.connect();
    let start = std::time::Instant::now();
    stranger.send(&designate.binary_frame().repeat(500));
    assert!(
        stranger
            .answers(500)
            .iter()
            .all(|(_, answer)| answer.code == NO_PERMISSION)
    );
    let seconds = start.elapsed().as_secs() as usize + 2;
    assert_eq!(node.master_of("a"), (Some(1), 1));
    assert_eq!(connect_from(3, node.address).ask(&designate).code, 0);
    let subject = "request=\"ELECT_MASTER\" subject=\"clusterName=c brokerName=a brokerId=2\"";
    node.server
        .wait_for_log(&["change made", "127.0.0.3:", subject]);
    node.server.wait_for_log(&[
        "request refused",
        "127.0.0.1:",
        subject,
        "namesrv.adminAllow",
    ]);
    let refusals = node.server.log().matches("request refused").count();
    assert!(refusals <= 10 * seconds, "{refusals} lines");
}

#[test]
fn only_a_trusted_proxy_names_the_sender() {
    let [node] = Node::group(&[
        ("namesrv.adminAllow", "10.0.0.7"),
        ("namesrv.trustedProxies", "127.0.0.2"),
    ]);
    for (proxy, code) in [(2, 0), (3, NO_PERMISSION)] {
        let mut peer = connect_from(proxy, node.address);
        peer.send(b"PROXY TCP4 10.0.0.7 10.0.0.1 5000 9878\r\n");
        assert_eq!(peer.ask(&Request::new(1010)).code, code);
    }
}

#[test]
fn port_is_open_only_at_the_bind_address() {
    let [node] = Node::group(&[]);
    assert_eq!(node.ask(&Request::new(1005)).code, 0);
    assert!(TcpStream::connect(("127.0.0.2", node.address.port())).is_err());
}

/// The settings of a node that speaks only TLS, and only with the certificates of `authority`.
pub(crate) fn mutual_tls(authority: &Authority, files: &Home) -> Vec<(&'static str, String)> {
    let identity = authority.sign();
    let (certificate, key) = (identity.write_certificate(files), identity.write_key(files));
    let trusted = authority.write(files, "authority.pem");
    let settings = [
        ("tls.server.mode", "enforcing"),
        ("tls.test.mode.enable", "false"),
        ("tls.server.need.client.auth", "require"),
        ("tls.server.authClient", "true"),
        ("tls.client.authServer", "true"),
        ("tls.server.certPath", &certificate),
        ("tls.client.certPath", &certificate),
        ("tls.server.keyPath", &key),
        ("tls.client.keyPath", &key),
        ("tls.server.trustCertPath", &trusted),
        ("tls.client.trustCertPath", &trusted),
    ];
    settings.map(|(key, value)| (key, value.to_owned())).into()
}

pub(crate) fn borrowed<'a>(settings: &'a [(&'static str, String)]) -> Vec<(&'static str, &'a str)> {
    settings
        .iter()
        .map(|(key, value)| (*key, &**value))
        .collect()
}

#[test]
fn tls_settings_cover_the_port_and_the_notices() {
    let (authority, files) = (Authority::new(), Home::new());
    let [node] = Node::group(&borrowed(&mutual_tls(&authority, &files)));
    assert!(node.connect().try_ask(&Request::new(1005)).is_err());
    node.server
        .wait_for_log(&["connection closed", "tls.server.mode=enforcing"]);
    let connect = |identity| {
        let stream = TcpStream::connect(node.address).unwrap();
        SecurePeer::behind(stream, &authority.client(identity))
    };
    let (own, foreign) = (authority.sign(), Authority::new().sign());
    assert!(connect(None).try_ask(&Request::new(1005)).is_err());
    assert!(
        connect(Some(&foreign))
            .try_ask(&Request::new(1005))
            .is_err()
    );

    let broker = TcpListener::bind("127.0.0.1:0").unwrap();
    let member = Member::at("a", 1, broker.local_addr().unwrap());
    let mut peer = connect(Some(&own));
    wait_until("a leader", TEST_TIMEOUT, || {
        peer.ask(&member.claim_id()).code == 0
    });
    assert_eq!(
        [member.heartbeat(-1), member.elect()].map(|request| peer.ask(&request).code),
        [0; 2]
    );
    let notice = Peer::over(own.accept(broker.accept().unwrap().0, &authority)).read_frame();
    assert!(String::from_utf8_lossy(&notice.unwrap()).contains("\"code\":1008"));
}

#[test]
fn tls_is_refused_where_it_is_disabled() {
    let [node] = Node::group(&[("tls.server.mode", "disabled")]);
    let mut peer = node.connect();
    peer.send(&crate::tls::HELLO);
    peer.is_closed_silently();
    node.server
        .wait_for_log(&["connection closed", "tls.server.mode=disabled"]);
}

/// Ports at 127.0.0.2, 127.0.0.3 and so on. The kernel would connect to them from 127.0.0.1.
fn separate_hosts<const N: usize>() -> [SocketAddr; N] {
    let addresses = free_addresses::<N>();
    std::array::from_fn(|at| ([127, 0, 0, 2 + at as u8], addresses[at].port()).into())
}

#[test]
#[ignore = "waits: three controllers elect a leader"]
fn group_forms_over_tls_with_signed_messages_from_the_listed_addresses() {
    let (authority, files, addresses) = (Authority::new(), Home::new(), separate_hosts::<3>());
    let mut settings = mutual_tls(&authority, &files);
    settings.push(("namesrv.controllerSecret", SECRET.to_owned()));
    let nodes = [0, 1, 2].map(|at| Node::in_home(home_of(at, &addresses, &borrowed(&settings))));
    wait_until("all follow one leader", TEST_TIMEOUT, || {
        nodes[0].command(&["status"]).code == Some(0)
    });
}

#[test]
#[ignore = "waits: two controllers elect a leader"]
fn peers_may_be_listed_by_their_host_names() {
    let [a, b] = free_addresses::<2>();
    let peers = format!("n0-localhost:{};n1-localhost:{}", a.port(), b.port());
    let nodes =
        [0, 1].map(|at| Node::in_home(home_of(at, &[a, b], &[("controllerDLegerPeers", &peers)])));
    leader_of(&nodes.each_ref());
}

#[test]
fn messages_of_raft_need_the_address_of_another_controller() {
    let addresses = separate_hosts::<2>();
    let node = Node::in_home(home_of(
        0,
        &addresses,
        &[("namesrv.controllerAllow", "127.0.0.9")],
    ));
    // 127.0.0.2 is the node itself.
    for (host, is_admitted) in [(1, false), (2, false), (3, true), (9, true)] {
        let answer = connect_from(host, node.address).ask(&Request::new(PEER_MESSAGE));
        assert_eq!(
            answer.code != NO_PERMISSION,
            is_admitted,
            "{host}: {answer}"
        );
    }
    node.server
        .wait_for_log(&["request refused", "PEER_MESSAGE", "controllerDLegerPeers"]);
}

/// A message between controllers, with the signature of a "request" or a "response".
pub(crate) fn peer_message(direction: &str, nonce: &str, body: &str, secret: &str) -> Request {
    // The test kit signs the values of all fields, and an empty access key adds nothing to them.
    let fields = Request::new(PEER_MESSAGE)
        .with("direction", direction)
        .with("nonce", nonce);
    signed(fields.with_bytes(body), "", secret)
}

#[test]
fn messages_of_raft_need_the_secret_of_the_controllers() {
    let (addresses, (_home, accounts)) = (separate_hosts::<2>(), accounts());
    let settings = [
        ("namesrv.controllerSecret", SECRET),
        ("namesrv.accounts", &accounts),
        ("namesrv.requireSignature", "none"),
    ];
    let node = Node::in_home(home_of(0, &addresses, &settings));
    let mut peer = connect_from(3, node.address);
    let right = peer_message("request", NONCE, "body", SECRET);
    for (wrong, reason) in [
        (Request::new(PEER_MESSAGE), "not signed"),
        (
            signed(Request::new(PEER_MESSAGE), "admin", "a-key"),
            "wrong",
        ),
        (
            peer_message("request", NONCE, "body", "another key of 16 characters"),
            "wrong",
        ),
        (peer_message("response", NONCE, "body", SECRET), "wrong"),
        (right.clone().with_bytes("bodY"), "wrong"),
        // This one has the same signature as the right one.
        (
            peer_message("request", &format!("{NONCE}b"), "ody", SECRET),
            "wrong",
        ),
    ] {
        let answer = peer.ask(&wrong);
        assert_eq!(answer.code, NO_PERMISSION, "{wrong:?}");
        assert!(remark(&answer).contains(reason), "{answer}");
    }
    assert_ne!(peer.ask(&right).code, NO_PERMISSION);
    assert_eq!(
        connect_from(1, node.address).ask(&right).code,
        NO_PERMISSION
    );
}

/// Starts `n0`, whose peer responds to everything with this code, and waits until its status says `reason`.
fn waits_beside_a_peer_with(code: i32, settings: &[(&str, &str)], reason: &str) {
    let other = listen(move |request, _| Some(response(request, code, "")));
    let addresses = [free_addresses::<1>()[0], other];
    let node = Node::in_home(home_of(0, &addresses, settings));
    wait_until(reason, TEST_TIMEOUT, || {
        super::body_text(&node.ask(&Request::new(30002))).contains(reason)
    });
    assert!(!node.is_leader());
}

#[test]
fn response_without_the_secret_is_not_believed() {
    waits_beside_a_peer_with(0, &[("namesrv.controllerSecret", SECRET)], "not signed");
}

#[test]
fn peer_that_runs_java_is_named() {
    waits_beside_a_peer_with(3, &[], "runs Java's controller");
}

#[test]
#[ignore = "waits: the controllers poll each other"]
fn controllers_of_different_groups_refuse_each_other() {
    let addresses = free_addresses::<2>();
    let start =
        |at, group| Node::in_home(home_of(at, &addresses, &[("controllerDLegerGroup", group)]));
    let nodes = [start(0, "first"), start(1, "second")];
    wait_until("the status names the mistake", TEST_TIMEOUT, || {
        nodes[0]
            .command(&["status"])
            .stdout
            .contains("in the group second")
    });
    assert!(!nodes.iter().any(Node::is_leader));
}

#[test]
#[ignore = "waits: a new controller needs a second to lead"]
fn cleans_that_change_nothing_share_the_limit_of_refusals() {
    let (node, began) = (Node::start(&[]), std::time::Instant::now());
    let slave = Member::new("a", 2);
    let _brokers = form_pair(&node, &Member::new("a", 1), &slave);
    let clean = slave.request(1011).with("brokerControllerIdsToClean", "99");
    let mut admin = node.connect();
    (0..300).for_each(|_| assert_eq!(admin.ask(&clean).code, 0));
    let designate = slave.elect().with("designateElect", "true");
    assert_eq!(admin.ask(&designate).code, 0);
    node.server.wait_for_log(&["change made", "ELECT_MASTER"]);
    let lines = node.server.log().matches("CLEAN_BROKER_DATA").count();
    let limit = 12 * (began.elapsed().as_secs() as usize + 2);
    assert!((1..limit).contains(&lines), "{lines} of {limit}");
}
