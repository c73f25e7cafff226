//! 905: brokers are notified of a new lowest id in their group.

use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;

use crate::secure::Authority;
use testkit::harness::{Home, Server, TEST_TIMEOUT};
use testkit::mock;
use testkit::peer::Peer;
use testkit::ports::Unreachable;
use testkit::requests::Broker;

/// An address where nobody listens.
const MASTER: &str = "127.0.0.1:1";

fn brings_notice(stream: TcpStream) {
    reads_notice(Peer::from_stream(stream));
}

fn reads_notice(mut peer: Peer<impl Read>) {
    let frame = peer.read_frame().unwrap();
    let text = String::from_utf8_lossy(&frame);
    let offline = format!("\"offlineBrokerAddr\":\"{MASTER}\"");
    assert!(text.contains("\"code\":905"), "{text}");
    assert!(text.contains(&offline), "{text}");
}

/// Registers a master and these slaves, and lets the master go.
pub(crate) fn lose_master(server: &Server, slaves: impl IntoIterator<Item = String>) -> Vec<Peer> {
    let members = [MASTER.to_owned()].into_iter().chain(slaves);
    let mut connections = Vec::new();
    for (id, addr) in members.enumerate() {
        let broker = Broker {
            name: "b",
            addr: &addr,
        };
        let register = broker.register(1, &["t", "u"]);
        let register = register
            .set("brokerId", &id.to_string())
            .with("enableActingMaster", "true");
        let mut peer = server.connect();
        assert_eq!(peer.ask(&register).code, 0);
        connections.push(peer);
    }
    connections.remove(0);
    connections
}

#[test]
#[ignore = "waits: for the check of replaced certificates"]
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
    reads_notice(Peer::over(brokers.sign().accept(stream, &servers)));
}

/// A port of 127.0.0.1 as an IPv6 address, with the zone of an interface on the broker's host.
pub(crate) fn with_zone(port: u16) -> String {
    format!("[0:0:0:0:0:ffff:7f00:1%ens77]:{port}")
}

#[test]
fn notice_reaches_an_address_with_a_zone() {
    let server = Server::with(&[("notifyMinBrokerIdChanged", "true")]);
    let (sender, accepted) = mpsc::channel();
    let slave = mock::accept_at(1, move |peer| drop(sender.send(peer)));
    let _connections = lose_master(&server, [with_zone(slave.port())]);
    reads_notice(accepted.recv_timeout(TEST_TIMEOUT).unwrap());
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
