//! The server's own trouble removes no living broker.

use std::thread::sleep;

use super::*;
use testkit::requests::{SECOND_BROKER, no_route};

/// Closes a connection, and returns when the writer has handled that.
fn close(site: &Site, peer: Peer) {
    peer.finish_sending();
    wait_for_close(site, peer);
}

fn wait_for_close(site: &Site, mut peer: Peer) {
    peer.is_closed_silently();
    let no_change = Request::new(216).with("topic", "none");
    assert_eq!(site.server.connect().ask(&no_change).code, 0);
}

#[test]
#[ignore = "waits: the server is frozen for three seconds"]
fn close_during_a_freeze_leaves_the_broker_unconfirmed() {
    close_while_frozen(&Site::start());
}

#[test]
#[ignore = "waits: the server is suspended for three seconds"]
fn close_during_a_suspend_leaves_the_broker_unconfirmed() {
    let home = Home::new();
    home.write_settings(&[("namesrv.adminAddress", "127.0.0.1:0")]);
    let source = "tests/server/recovery/suspend.c".as_ref();
    let mark = format!("-DMARK={:?}", home.path("resumed"));
    testkit::preload::compile(source, &[&mark], &home.path("suspend.so"));
    let mut command = home.command();
    command.env("LD_PRELOAD", home.path("suspend.so"));
    close_while_frozen(&Site::of(Server::run(home, command)));
}

fn close_while_frozen(site: &Site) {
    let broker = register(site, &BROKER.register(1, &["t", "u"]));
    site.server.signal("STOP");
    sleep(Duration::from_secs(3));
    broker.finish_sending();
    File::create(site.server.home.path("resumed")).unwrap();
    site.server.signal("CONT");
    wait_for_close(site, broker);
    assert!(has_route(site, "t"));
    let row = broker_row(site, BROKER);
    assert_eq!(
        (&row["source"], &row["isConfirmed"]),
        (&"registered".into(), &false.into())
    );
}

#[test]
#[ignore = "waits: the server is frozen for eight seconds"]
fn freeze_makes_no_broker_late() {
    let site = Site::start();
    let registration = (BROKER.register(1, &["t", "u"])).with("heartbeatTimeoutMillis", "10000");
    let _broker = register(&site, &registration);
    site.server.signal("STOP");
    sleep(Duration::from_secs(8));
    site.server.signal("CONT");
    for _ in 0..2 {
        assert_eq!(
            site.json("/why?topic=t")["incidents"],
            serde_json::json!([])
        );
        sleep(Duration::from_millis(500));
    }
}

#[test]
fn registration_on_an_older_connection_does_not_take_the_broker() {
    let site = Site::start();
    let registration = BROKER.register(1, &["t", "u"]);
    let mut old = register(&site, &registration);
    let new = register(&site, &registration);
    assert_eq!(old.ask(&registration), accepted());
    close(&site, old);
    assert!(has_route(&site, "t"));
    close(&site, new);
    assert!(!has_route(&site, "t"));
}

#[test]
fn only_the_same_sender_on_another_connection_keeps_a_broker() {
    let site = Site::start();
    for (host, account, is_kept) in [(2, "a", false), (1, "b", false), (1, "a", true)] {
        let own = register(
            &site,
            &BROKER.register(1, &["t", "u"]).with("AccessKey", "a"),
        );
        let mut other = site.connect_from(host);
        assert_eq!(
            other
                .ask(&BROKER.heartbeat().with("AccessKey", account))
                .code,
            0
        );
        close(&site, own);
        assert_eq!(has_route(&site, "t"), is_kept, "{host} {account}");
        close(&site, other);
        assert_eq!(has_route(&site, "t"), is_kept, "{host} {account}");
    }
}

#[test]
#[ignore = "waits: until connections count as idle"]
fn leaking_client_makes_room_for_a_new_broker() {
    let home = Home::new();
    home.write_settings(&[
        ("namesrv.adminAddress", "127.0.0.1:0"),
        ("namesrv.cores", "1"),
    ]);
    let site = Site::of(Server::in_shell(home, "ulimit -n 566; exec \"$0\" \"$@\""));
    // The server reserves 266 descriptors. The oldest connections are a broker on the host that
    // leaks, and a client on another.
    let mut broker = site.connect_from(2);
    assert_eq!(broker.ask(&BROKER.register(1, &["t", "u"])), accepted());
    let mut client = site.connect_from(3);
    assert_eq!(client.ask(&route("t")).code, 0);
    let mut leaked: Vec<Peer> = (0..298).map(|_| site.connect_from(2)).collect();
    assert_eq!(leaked[297].ask(&route("x")), no_route("x"));
    let mut new = site.connect_from(4);
    assert_eq!(
        new.try_ask(&SECOND_BROKER.register(1, &["v", "w"])).ok(),
        Some(accepted())
    );
    leaked[0].is_closed_silently();
    // Its own new connections replace only idle ones.
    sleep(Duration::from_millis(1200));
    leaked.extend((0..290).map(|_| site.connect_from(2)));
    assert_eq!(leaked.last_mut().unwrap().ask(&route("t")).code, 0);
    assert_eq!(client.ask(&route("v")).code, 0);
    assert_eq!(broker.ask(&route("t")).code, 0);
}

/// The check for expired brokers is due long after the freeze, so it notices nothing.
#[test]
#[ignore = "manual: the server is frozen for half a minute"]
fn server_is_not_ready_after_a_long_freeze() {
    let site = ready_site(&[("scanNotActiveBrokerInterval", "60000")]);
    let _broker = register(&site, &BROKER.register(1, &["t", "u"]));
    site.server.signal("STOP");
    sleep(Duration::from_secs(33));
    site.server.signal("CONT");
    wait_until("the reason", TEST_TIMEOUT, || {
        site.get("/readyz").1.contains("missed changes")
    });
}
