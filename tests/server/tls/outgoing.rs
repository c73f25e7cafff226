//! `enforcing` turns on TLS for connections that the server opens, but most servers open none.

use std::io::Read;
use std::net::TcpListener;

use crate::notices::lose_master;
use crate::secure::Authority;
use testkit::harness::{Home, Server};
use testkit::requests::update_settings;

const MISSING: [(&str, &str); 4] = [
    ("tls.client.authServer", "true"),
    ("tls.client.trustCertPath", "missing-ca.pem"),
    ("tls.client.certPath", "missing.pem"),
    ("tls.client.keyPath", "missing.key"),
];

fn write_settings(home: &Home, more: &[(&str, &str)]) {
    Authority::new()
        .sign()
        .write_settings(home, &[&MISSING, more].concat());
}

#[test]
fn client_files_are_needed_only_where_they_are_used() {
    let (home, enforcing) = (Home::new(), ("tls.server.mode", "enforcing"));
    for used in [
        ("notifyMinBrokerIdChanged", "true"),
        ("namesrv.silentBrokerMillis", "10000"),
        ("clusterTest", "true"),
        ("namesrv.warmFrom", "127.0.0.1:1"),
    ] {
        write_settings(
            &home,
            &[enforcing, used, ("rocketmq.namesrv.addr", "127.0.0.1:1")],
        );
        let ended = home.run(&["--check", "-c", "namesrv.properties"]);
        assert_eq!(ended.code, Some(255), "{used:?}");
        for (_, file) in &MISSING[1..] {
            assert!(ended.stdout.contains(file), "{ended:?}");
        }
    }
    write_settings(&home, &[enforcing]);
    Server::in_home(home).wait_for_log(&["WARN", "missing.key"]);
}

#[test]
fn notices_that_are_turned_on_later_reach_no_unverified_broker() {
    let (home, trusted) = (Home::new(), Authority::new());
    write_settings(&home, &[("useTLS", "true")]);
    let server = Server::in_home(home);
    let turn_on = update_settings("notifyMinBrokerIdChanged=true");
    assert_eq!(server.connect().ask(&turn_on).code, 1);
    // A reload turns notices on at once, but the TLS settings stay until the next start.
    server
        .home
        .write_settings(&[("notifyMinBrokerIdChanged", "true")]);
    server.signal("HUP");
    server.wait_for_log(&["setting changed", "notifyMinBrokerIdChanged"]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let _connections = lose_master(&server, [listener.local_addr().unwrap().to_string()]);
    let mut broker = trusted
        .sign()
        .accept(listener.accept().unwrap().0, &trusted);
    assert!(broker.read_exact(&mut [0]).is_err());
    server.wait_for_log(&[
        &listener.local_addr().unwrap().to_string(),
        "missing-ca.pem",
    ]);
}
