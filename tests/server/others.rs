//! Several NameServers: a new one is filled from another, and `namesrv diff` tells where they differ.

mod kv_copy;
pub(crate) mod switch;

use std::collections::HashSet;
use std::net::{SocketAddr, TcpListener};
use std::process::Stdio;
use std::thread;
use std::time::Instant;
use std::{fs, io};

use serde_json::{Value, json};

use crate::secure::{Authority, SecurePeer};
use testkit::answer::Answer;
use testkit::harness::{Ended, Home, Server, TEST_TIMEOUT, measured};
use testkit::mock::{forward, response_with, serve};
use testkit::peer::Peer;
use testkit::request::Request;
use testkit::requests::{
    BROKER, CLUSTER_INFO, Large, SECOND_BROKER, accepted, get_kv, no_route, put_kv, route,
    route_of, signed, value,
};

const ORDER: &str = "ORDER_TOPIC_CONFIG";

#[test]
fn new_server_is_filled_from_another() {
    let old = Server::start();
    let mut broker = old.connect();
    assert_eq!(broker.ask(&BROKER.register(1, &["t", "u"])), accepted());
    assert_eq!(
        broker.ask(&SECOND_BROKER.register(1, &["v", "w"])),
        accepted()
    );
    assert_eq!(broker.ask(&put_kv(ORDER, "t", "ba:8")), Answer::success());
    let address = old.address.to_string();
    // Nobody listens on the first address.
    let servers = format!("127.0.0.1:1;{address}");
    let new = Server::with(&[("namesrv.warmFrom", &servers)]);
    let mut peer = new.connect();
    assert_eq!(peer.ask(&route("t")), route_of(BROKER));
    assert_eq!(peer.ask(&route("w")), route_of(SECOND_BROKER));
    assert_eq!(peer.ask(&get_kv(ORDER, "t")), value("ba:8"));
    let info = Request::new(CLUSTER_INFO);
    assert_eq!(peer.ask(&info), broker.ask(&info));
    assert_eq!(peer.ask(&BROKER.register(1, &["t", "u"])).code, 0);
    assert_eq!(peer.ask(&SECOND_BROKER.register(1, &["v", "w"])).code, 0);
    let diff = Home::new().run(&["diff", &address, &new.address.to_string()]);
    assert_eq!((diff.code, &*diff.stderr), (Some(0), ""), "{}", diff.stdout);
}

#[test]
fn another_order_of_brokers_is_only_a_warning() {
    let servers =
        ["java", "java", "name"].map(|order| Server::with(&[("namesrv.queueOrder", order)]));
    let _brokers = servers.each_ref().map(|server| {
        let mut peer = server.connect();
        peer.ask(&BROKER.register(1, &["t", "u", "%RETRY%g", "c", "narrow"]));
        peer.ask(&SECOND_BROKER.register(1, &["t", "u", "%RETRY%g", "c"]));
        peer
    });
    let [first, same, other] = servers.each_ref().map(|server| server.address.to_string());
    let diff = Home::new().run(&["diff", &first, &same]);
    assert_eq!((diff.code, diff.stdout.lines().count()), (Some(0), 1));
    let diff = Home::new().run(&["diff", &first, &same, &other]);
    assert_eq!(diff.code, Some(0), "{diff:?}");
    assert!(diff.stdout.starts_with("no differences"), "{diff:?}");
    let warning =
        format!("\nwarning: the order of brokers on {other} differs from that on {first}");
    for part in [&warning, "topics: t, u. ", "Go client", "EMQX"] {
        assert!(diff.stdout.contains(part), "{diff:?}");
    }
}

#[test]
#[ignore = "heavy: large tables"]
fn large_tables_are_copied_and_compared() {
    let old = Server::start();
    let mut broker = old.connect();
    let large = Large::register(&mut broker);
    let address = old.address.to_string();
    let start = Instant::now();
    let new = Server::with(&[("namesrv.warmFrom", &address)]);
    let copied = start.elapsed();
    let diff = Home::new().run(&["diff", &address, &new.address.to_string()]);
    // Only the registrations are missing.
    let mut counts = diff
        .stdout
        .lines()
        .filter(|line| line.contains(" difference"));
    let only = counts.next().filter(|_| counts.next().is_none());
    assert!(
        only.is_some_and(|line| line.ends_with("unconfirmed broker")),
        "{diff:?}"
    );
    let compared = start.elapsed() - copied;
    let topics = large.topics.len();
    measured(&format!(
        "{topics} topics: copied in {copied:?}, compared in {compared:?}"
    ));
}

#[test]
fn protected_servers_are_copied_and_compared() {
    let authority = Authority::new();
    let identity = authority.sign();
    let serve = |warm_from: &str| {
        let home = Home::new();
        let trusted = authority.write(&home, "authority.pem");
        let accounts = home.path("accounts");
        fs::write(&accounts, "ops s3cret-a admin\napp s3cret-c client\n").unwrap();
        let settings = [
            ("tls.server.mode", "enforcing"),
            ("tls.client.authServer", "true"),
            ("tls.client.trustCertPath", &trusted),
            ("namesrv.requireSignature", "all"),
            ("namesrv.accounts", accounts.to_str().unwrap()),
            ("namesrv.warmFrom", warm_from),
        ];
        identity.serve(home, &settings)
    };
    let by_ops = |request| signed(request, "ops", "s3cret-a");
    let old = serve("");
    let mut broker = SecurePeer::connect(&old, &authority.client(None));
    let registration = by_ops(BROKER.register(1, &["t", "u"]));
    assert_eq!(broker.ask(&registration), accepted());
    let new = serve(&old.address.to_string());
    let mut client = SecurePeer::connect(&new, &authority.client(None));
    assert_eq!(client.ask(&by_ops(route("t"))), route_of(BROKER));
    assert_eq!(client.ask(&registration), accepted());

    let [old, address] = [&old, &new].map(|server| server.address.to_string());
    let settings = new.home.path("namesrv.properties");
    let diff = new
        .home
        .run(&["diff", "-c", settings.to_str().unwrap(), &old, &address]);
    let account = "namesrv: signing as \"app\" (client)\n";
    assert_eq!(
        (diff.code, &*diff.stderr),
        (Some(0), account),
        "{}",
        diff.stdout
    );
    // Without an account.
    let diff = new.home.run(&["diff", "-DuseTLS=true", &old, &address]);
    assert_eq!(diff.code, Some(2), "{}", diff.stdout);
    assert!(diff.stderr.contains("must be signed"), "{}", diff.stderr);
}

/// A server that has just restarted does not know all brokers yet.
#[test]
fn server_with_the_most_brokers_is_copied() {
    let servers = [Server::start(), Server::start()];
    let mut brokers = servers.each_ref().map(Server::connect);
    for broker in &mut brokers {
        assert_eq!(broker.ask(&BROKER.register(1, &["t", "u"])), accepted());
    }
    assert_eq!(
        brokers[1].ask(&SECOND_BROKER.register(1, &["v", "w"])),
        accepted()
    );
    let addresses = servers.each_ref().map(|server| server.address.to_string());
    let new = Server::with(&[("namesrv.warmFrom", &addresses.join(";"))]);
    assert_eq!(new.connect().ask(&route("v")), route_of(SECOND_BROKER));
}

#[test]
fn busy_server_is_asked_again() {
    let old = Server::start();
    let mut broker = old.connect();
    assert_eq!(broker.ask(&BROKER.register(1, &["t", "u"])), accepted());
    let address = behind_refusals(&old).to_string();
    let new = Server::with(&[("namesrv.warmFrom", &address)]);
    assert_eq!(new.connect().ask(&route("t")), route_of(BROKER));
}

/// Forwards the requests of one connection to a server, but refuses the first one of each code.
fn behind_refusals(server: &Server) -> SocketAddr {
    let mut known = HashSet::new();
    behind(server, move |code| {
        known.insert(code).then_some(Refusal::BUSY)
    })
}

#[derive(Clone, Copy)]
struct Refusal {
    code: i32,
    remark: &'static str,
    body_bytes: usize,
}

impl Refusal {
    const BUSY: Self = Self::new(2, "busy");
    const TOO_LARGE: Self = Self::new(1, "answer too large");

    const fn new(code: i32, remark: &'static str) -> Self {
        Self {
            code,
            remark,
            body_bytes: 0,
        }
    }

    fn frame(self, request: &Value) -> Vec<u8> {
        let header = json!({"code": self.code, "remark": self.remark});
        response_with(request, header, vec![b' '; self.body_bytes])
    }
}

/// The same server, but it does not know the request for its whole tables.
pub(crate) fn as_java(server: &Server) -> SocketAddr {
    behind(server, |_| None)
}

pub(crate) fn hanging_at_routes(server: &Server) -> SocketAddr {
    behind(server, |code| {
        if code == 105 {
            thread::sleep(2 * TEST_TIMEOUT);
        }
        None
    })
}

/// Forwards the requests of one connection to a server, unless `refuse` answers their code. As Java
/// does, it ignores `copyTables`.
fn behind(
    server: &Server,
    mut refuse: impl FnMut(i64) -> Option<Refusal> + Send + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let mut to = server.connect();
    thread::spawn(move || {
        serve(Peer::over(listener.accept().unwrap().0), |header, frame| {
            let mut frame = frame.to_vec();
            if let Some(at) = frame.windows(10).position(|part| part == b"copyTables") {
                frame[at] = b'_';
            }
            match refuse(header["code"].as_i64().unwrap()) {
                Some(refusal) => Some(refusal.frame(header)),
                None => forward(&frame, &mut to),
            }
        });
    });
    address
}

#[test]
fn answer_that_is_too_large_is_named_by_diff_and_copy() {
    let old = Server::start();
    let mut broker = old.connect();
    assert_eq!(broker.ask(&BROKER.register(1, &["t", "u"])), accepted());
    for refused in [206, 106, 219, 105] {
        let too_large = move |code| (code == refused).then_some(Refusal::TOO_LARGE);
        let address = || behind(&old, too_large).to_string();
        let diff = Home::new().run(&["diff", &address(), &address()]);
        let advice = "answer too large; raise com.rocketmq.remoting.frameMaxLength on that server";
        assert!(diff.stderr.contains(advice), "{refused}: {diff:?}");
        assert_eq!(diff.code, Some(2));
        let new = Server::with(&[("namesrv.warmFrom", &address())]);
        new.wait_for_log(&["cannot be copied", advice]);
    }
}

#[test]
fn answer_over_16_mib_does_not_prevent_a_copy() {
    let old = Server::start();
    let mut broker = old.connect();
    assert_eq!(broker.ask(&BROKER.register(1, &["t", "u"])), accepted());
    let no_namespace = Refusal {
        body_bytes: 17 << 20,
        ..Refusal::new(22, "")
    };
    let address = behind(&old, move |code| (code == 219).then_some(no_namespace));
    let new = Server::with(&[("namesrv.warmFrom", &address.to_string())]);
    assert_eq!(new.connect().ask(&route("t")), route_of(BROKER));
}

#[test]
fn server_that_does_not_list_its_topics_is_not_copied() {
    let old = Server::with(&[("enableAllTopicList", "false")]);
    let mut broker = old.connect();
    assert_eq!(broker.ask(&BROKER.register(1, &["t", "u"])), accepted());
    let new = Server::with(&[("namesrv.warmFrom", &old.address.to_string())]);
    new.wait_for_log(&["cannot be copied", "enableAllTopicList"]);
    new.wait_for_log(&["starting with empty tables"]);
    assert_eq!(new.connect().ask(&route("t")), no_route("t"));
}

#[test]
#[ignore = "waits: diff confirms a difference twice, two seconds apart"]
fn differences_are_named() {
    let servers = [Server::start(), Server::start()];
    let mut connections = servers.each_ref().map(Server::connect);
    for connection in &mut connections {
        assert_eq!(connection.ask(&BROKER.register(1, &["t", "u"])), accepted());
    }
    let only_here = SECOND_BROKER.register(1, &["t", "w"]);
    assert_eq!(connections[0].ask(&only_here), accepted());
    let order = put_kv(ORDER, "t", "ba:8");
    assert_eq!(connections[1].ask(&order), Answer::success());
    let [one, other] = servers.each_ref().map(|server| server.address.to_string());
    let diff = Home::new().run(&["diff", &one, &other]);
    assert_eq!((diff.code, &*diff.stderr), (Some(1), ""));
    let expected = format!(
        "broker bb\n  {one}: 0=10.0.0.2:10911 in c\n  {other}: missing\n\
         order of topic t\n  {one}: missing\n  {other}: ba:8\n\
         topic t\n  {one}: ba (0=10.0.0.1:10911) queues 8/8 perm 6 flag 0, \
         bb (0=10.0.0.2:10911) queues 8/8 perm 6 flag 0\n  \
         {other}: ba (0=10.0.0.1:10911) queues 8/8 perm 6 flag 0\n\
         topic w\n  {one}: bb (0=10.0.0.2:10911) queues 8/8 perm 6 flag 0\n  {other}: missing\n"
    );
    let counts = "1 difference: broker\n1 difference: order of topic\n2 differences: topic\n";
    assert_eq!(diff.stdout, expected + counts);
}

#[test]
fn diff_needs_servers_that_answer() {
    let server = Server::start();
    let home = Home::new();
    let diff = home.run(&["diff", &server.address.to_string()]);
    assert_eq!((diff.code, &*diff.stdout), (Some(2), ""));
    assert!(diff.stderr.contains("HOST:PORT"), "{}", diff.stderr);
    let diff = home.run(&["diff", &server.address.to_string(), "127.0.0.1:1"]);
    assert_eq!(diff.code, Some(2));
    assert!(diff.stderr.contains("127.0.0.1:1"), "{}", diff.stderr);
}

#[test]
#[ignore = "waits: diff confirms a difference twice, two seconds apart"]
fn diff_escapes_control_characters() {
    let servers = [Server::start(), Server::start()];
    let order = put_kv(ORDER, "订单\x1b[2J\n", "\r\u{9b}\u{202e}");
    assert_eq!(servers[0].connect().ask(&order), Answer::success());
    let [one, other] = servers.each_ref().map(|server| server.address.to_string());
    let text = Home::new().run(&["diff", &one, &other]).stdout;
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(lines[0], r"order of topic 订单\u{1b}[2J\n");
    assert!(lines[1].ends_with(r": \r\u{9b}\u{202e}"), "{text:?}");
}

#[test]
fn diff_ignores_a_closed_pipe_and_reports_a_full_disk() {
    let server = Server::start();
    let address = server.address.to_string();
    let diff = |stdout: Stdio| {
        let mut command = server.home.command();
        let output = command
            .args(["diff", &address, &address])
            .stdout(stdout)
            .output();
        Ended::from(output.unwrap())
    };
    let (reader, writer) = io::pipe().unwrap();
    drop(reader);
    let closed = diff(writer.into());
    assert_eq!((closed.code, &*closed.stderr), (Some(0), ""));
    let full = diff(
        fs::File::options()
            .write(true)
            .open("/dev/full")
            .unwrap()
            .into(),
    );
    assert!(
        full.code == Some(2) && full.stderr.contains("No space"),
        "{full:?}"
    );
}
