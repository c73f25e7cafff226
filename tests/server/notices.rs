//! 905: brokers are notified of a new lowest id in their group.

use std::io::Read;
use std::net::{SocketAddr, TcpListener, TcpStream};

use socket2::{Domain, Socket, Type};

use crate::secure::Authority;
use testkit::harness::{Home, PATIENCE, Server};
use testkit::peer::Peer;
use testkit::requests::Broker;

/// An address where nobody listens.
const MASTER: &str = "127.0.0.1:1";

/// A broker that accepts no connections for now. Its queue is full, so the kernel ignores new
/// connections, which try again.
struct Unreachable {
    listener: TcpListener,
    _queued: TcpStream,
}

impl Unreachable {
    fn new() -> Self {
        let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
        listener.bind(&any_port.into()).unwrap();
        listener.listen(0).unwrap();
        let listener = TcpListener::from(listener);
        let _queued = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        Self { listener, _queued }
    }
}

fn brings_notice(stream: TcpStream) {
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    reads_notice(stream);
}

fn reads_notice(mut stream: impl Read) {
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).unwrap();
    let text = String::from_utf8_lossy(&frame);
    let offline = format!("\"offlineBrokerAddr\":\"{MASTER}\"");
    assert!(text.contains("\"code\":905"), "{text}");
    assert!(text.contains(&offline), "{text}");
}

/// Registers a master and these slaves, and lets the master go.
fn lose_master(server: &Server, slaves: impl IntoIterator<Item = String>) -> Vec<Peer> {
    let members = [MASTER.to_owned()].into_iter().chain(slaves);
    let mut connections = Vec::new();
    for (id, addr) in members.enumerate() {
        let broker = Broker {
            name: "b",
            addr: &addr,
        };
        let mut register = broker.register(1, &["t", "u"]);
        register.ext.retain(|(key, _)| key != "brokerId");
        let register = register
            .with("brokerId", &id.to_string())
            .with("enableActingMaster", "true");
        let mut peer = server.connect();
        assert_eq!(peer.ask(&register).code, 0);
        connections.push(peer);
    }
    connections.remove(0);
    connections
}

#[test]
fn notices_use_tls_where_that_is_set() {
    let (brokers, servers) = (Authority::new(), Authority::new());
    let home = Home::new();
    let identity = servers.sign();
    // The right authority is only known later.
    let trusted = servers.write(&home, "brokers.pem");
    home.write_settings(&[
        ("notifyMinBrokerIdChanged", "true"),
        ("tls.enable", "true"),
        ("tls.test.mode.enable", "false"),
        ("tls.server.mode", "disabled"),
        ("tls.client.certPath", &identity.write_certificate(&home)),
        ("tls.client.keyPath", &identity.write_key(&home)),
        ("tls.client.authServer", "true"),
        ("tls.client.trustCertPath", &trusted),
    ]);
    let server = Server::in_home(home);
    brokers.write(&server.home, "brokers.pem");
    server.wait_for_log(&["new TLS connections use the certificates that were replaced"]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let _connections = lose_master(&server, [address]);
    let (stream, _) = listener.accept().unwrap();
    reads_notice(brokers.sign().accept(stream, &servers));
}

#[test]
fn unreachable_brokers_delay_no_notice_and_get_theirs_later() {
    let server = Server::with(&[
        ("notifyMinBrokerIdChanged", "true"),
        ("connectTimeoutMillis", "60000"),
    ]);
    let reachable = TcpListener::bind("127.0.0.1:0").unwrap();
    let by_name = format!("localhost:{}", reachable.local_addr().unwrap().port());
    let unreachable: Vec<_> = (0..20).map(|_| Unreachable::new()).collect();
    let address = |broker: &Unreachable| broker.listener.local_addr().unwrap().to_string();
    let slaves = unreachable.iter().map(address).chain([by_name]);
    let _connections = lose_master(&server, slaves);
    brings_notice(reachable.accept().unwrap().0);
    for broker in &unreachable {
        drop(broker.listener.accept().unwrap());
    }
    for broker in &unreachable {
        brings_notice(broker.listener.accept().unwrap().0);
    }
}
