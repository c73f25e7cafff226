//! Faults from public reports that only a running process can show. `tests/FIELD.md` names the test
//! of each report. This file has those that fit into no other.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use testkit::answer::Answer;
use testkit::harness::{Home, Server, measured, need_descriptors};
use testkit::peer::Peer;
use testkit::ports::free_ports;
use testkit::requests::{BROKER, accepted, get_kv, no_route, put_kv, route};

const MANY: usize = 5_000;

fn many_clients(server: &Server) -> Vec<Peer> {
    need_descriptors(MANY + 1_000);
    let address = server.address;
    let connect = move || (0..MANY / 8).map(|_| Peer::connect(address)).collect();
    let threads: Vec<thread::JoinHandle<Vec<Peer>>> =
        (0..8).map(|_| thread::spawn(connect)).collect();
    let peers = threads.into_iter().flat_map(|t| t.join().unwrap());
    peers.collect()
}

#[test]
#[ignore = "heavy: opens 5,000 connections"]
fn thousands_of_clients_connect_at_once() {
    let server = Server::start();
    let start = Instant::now();
    let mut peers = many_clients(&server);
    let frame = route("t").json_frame();
    peers.iter_mut().for_each(|peer| peer.send(&frame));
    for peer in &mut peers {
        assert_eq!(peer.answer(), (1, no_route("t")));
    }
    let took = start.elapsed();
    measured(&format!("{MANY} clients connected and asked in {took:?}"));
}

#[test]
#[ignore = "heavy: opens 5,000 connections"]
fn stop_with_thousands_of_clients_is_quick_and_frees_the_port() {
    let [port] = free_ports();
    let mut server = Server::with(&[("listenPort", &port.to_string())]);
    let peers = many_clients(&server);
    let (address, mut peer) = (server.address, server.connect());
    for i in 0..1000 {
        let mut request = BROKER.register(i, &["t", "u"]);
        request.oneway = true;
        peer.send(&request.json_frame());
    }
    server.signal("TERM");
    let start = Instant::now();
    crate::stop::ends_without_timeout(&mut server);
    let took = start.elapsed();
    measured(&format!("stop with {MANY} clients took {took:?}"));
    // The server closes these at once, so that clients can use another NameServer.
    for mut peer in peers.into_iter().step_by(500) {
        peer.is_closed_silently();
    }
    let home = Home::new();
    home.write_settings(&[("listenPort", &address.port().to_string())]);
    let server = Server::in_home(home);
    assert_eq!(server.address, address);
    assert_eq!(server.connect().ask(&route("t")), no_route("t"));
}

#[test]
#[ignore = "waits: for the idle timeout"]
fn idle_cut_and_probes_of_load_balancers_are_no_warnings() {
    let server = Server::with(&[("serverChannelMaxIdleTimeSeconds", "1")]);
    // The start itself can have a warning, for example that io_uring is forbidden.
    let start = server.log().len();
    let mut idle = server.connect();
    for _ in 0..100 {
        server.connect().reset();
    }
    for _ in 0..100 {
        drop(server.connect());
    }
    idle.is_closed_silently();
    server.wait_for_log(&["INFO", "connection closed", "why=\"idle\""]);
    let log = server.log().split_off(start);
    for level in ["WARN", "ERROR", "panic"] {
        assert!(!log.contains(level), "{log}");
    }
    // Only the idle connection has a line, the probes have none.
    assert_eq!(log.matches("connection closed").count(), 1, "{log}");
}

#[test]
fn http2_is_named_in_the_log_and_costs_no_memory() {
    let server = Server::start();
    let before = server.resident_mib();
    for _ in 0..50 {
        let mut peer = server.connect();
        peer.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        peer.is_closed_silently();
    }
    server.wait_for_log(&["connection closed", "peer=", "why="]);
    let log = server.log();
    let line = log
        .lines()
        .find(|line| line.contains("connection closed"))
        .unwrap();
    assert!(
        line.contains("HTTP/2") && !line.contains("frameMaxLength"),
        "{line}"
    );
    assert!(server.resident_mib() < before + 16);
}

#[test]
fn only_the_bind_address_listens_and_nobody_is_called() {
    let server = Server::start();
    let mut peer = server.connect();
    assert_eq!(peer.ask(&BROKER.register(1, &["t", "u"])), accepted());
    let elsewhere = SocketAddr::from((Ipv4Addr::new(127, 0, 0, 2), server.address.port()));
    assert!(TcpStream::connect(elsewhere).is_err());
    let address = format!("address {}", server.address);
    assert!(server.home.read("stdout").contains(&address));
    // Every socket of the process must be a listener on its port, or our connection to it.
    let port = format!(":{:04X}", server.address.port());
    let sockets = sockets_of(server.pid());
    let mut seen = 0;
    for table in ["tcp", "tcp6"] {
        let text = fs::read_to_string(format!("/proc/{}/net/{table}", server.pid())).unwrap();
        for line in text.lines().skip(1) {
            let fields: Vec<&str> = line.split_whitespace().collect();
            if sockets.contains(fields[9]) {
                assert!(fields[1].ends_with(&port), "{line}");
                seen += 1;
            }
        }
    }
    assert!(seen >= 2, "{seen}");
}

/// Inodes of the sockets of a process.
fn sockets_of(pid: u32) -> BTreeSet<String> {
    let entries = fs::read_dir(format!("/proc/{pid}/fd")).unwrap();
    let inode = |entry: std::io::Result<fs::DirEntry>| {
        let target = fs::read_link(entry.ok()?.path()).ok()?;
        let inner = target.to_str()?.strip_prefix("socket:[")?;
        Some(inner.strip_suffix(']')?.to_owned())
    };
    entries.filter_map(inode).collect()
}

#[test]
fn changes_are_limited_to_address_ranges() {
    let (put, registration) = (put_kv("n", "k", "v"), BROKER.register(1, &["t", "u"]));
    let server = Server::with(&[
        ("namesrv.adminAllow", "10.0.0.0/8,::1"),
        ("namesrv.brokerAllow", "127.0.0.0/8"),
    ]);
    let mut peer = server.connect();
    assert_eq!(peer.ask(&put).code, 16);
    assert_eq!(peer.ask(&get_kv("n", "k")).code, 22);
    assert_eq!(peer.ask(&registration), accepted());
    let server = Server::with(&[
        ("namesrv.adminAllow", "127.0.0.0/8"),
        ("namesrv.brokerAllow", "10.0.0.0/8,::1"),
    ]);
    let mut peer = server.connect();
    assert_eq!(peer.ask(&put), Answer::success());
    assert_eq!(peer.ask(&registration).code, 16);
}

#[test]
fn open_access_beyond_loopback_is_a_warning_at_the_start() {
    for closed in ["", "namesrv.adminAllow", "namesrv.brokerAllow"] {
        let mut settings = vec![("bindAddress", "0.0.0.0")];
        settings.extend((!closed.is_empty()).then_some((closed, "10.0.0.0/8")));
        let log = Server::with(&settings).log();
        for key in ["namesrv.adminAllow", "namesrv.brokerAllow"] {
            let warning = format!("set {key} or namesrv.requireSignature");
            let is_warned = log.contains(&warning);
            assert_eq!(is_warned, key != closed, "{key} {closed}");
        }
    }
}

#[test]
fn small_container_is_enough() {
    let home = Home::new();
    home.write_settings(&[("namesrv.cores", "1")]);
    let start = Instant::now();
    // The data of the process may not exceed 128 MiB.
    let server = Server::in_shell(home, "ulimit -d 131072; exec \"$0\" \"$@\"");
    let took = start.elapsed();
    let topics: Vec<String> = (0..1000).map(|i| format!("topic-{i}")).collect();
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    assert_eq!(
        server.connect().ask(&BROKER.register(1, &names)),
        accepted()
    );
    let resident_mib = server.resident_mib();
    measured(&format!(
        "up after {took:?}, {resident_mib} MiB with 1,000 topics"
    ));
    assert!(resident_mib < 64, "{resident_mib} MiB");
}

#[test]
#[ignore = "waits: sends 10 MB at 1 MB a second"]
fn large_registration_that_is_sent_slowly_is_accepted() {
    let server = Server::start();
    let mut peer = server.connect();
    let topics: Vec<String> = (0..50_000).map(|i| format!("topic-{i:0>40}")).collect();
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let frame = BROKER.register(1, &names).json_frame();
    assert!(frame.len() > 10 << 20);
    let mut reader = server.connect();
    // 1 MB per second. Other clients are answered meanwhile.
    for chunk in frame.chunks(100_000) {
        assert_eq!(reader.ask(&route(names[0])), no_route(names[0]));
        peer.stream.write_all(chunk).unwrap();
        thread::sleep(Duration::from_millis(100));
    }
    assert_eq!(peer.answer().1, accepted());
}
