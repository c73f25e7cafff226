//! Log lines about changes by administrators, and about refused peers.

use std::fs;
use std::time::Duration;

use rustix::net::sockopt::set_socket_linger;

use testkit::harness::{Home, Server, TEST_TIMEOUT, wait_until};
use testkit::peer::Peer;
use testkit::registration::registration;
use testkit::request::{Body, RegisterForm, Request, TopicSpec, topic};
use testkit::requests::{BROKER, put_kv, update_settings};

#[test]
fn administrative_changes_name_their_peer_and_what_they_change() {
    let server = Server::start();
    let mut peer = server.connect();
    let own = format!("peer=\"{}\"", peer.stream.local_addr().unwrap());
    peer.ask(&BROKER.register(1, &["t", "u"]));
    let permission = |code| Request::new(code).with("brokerName", "ba");
    let mut topic = Request::new(217).with("topic", "made");
    let queues = "{\"queueDatas\":[{\"brokerName\":\"ba\",\"perm\":6,\"readQueueNums\":1,\"writeQueueNums\":1}]}";
    topic.body = Body::Raw(queues.into());
    for (request, name, subject) in [
        (
            put_kv("n", "k", "v"),
            "PUT_KV_CONFIG",
            "namespace=n key=k value=v",
        ),
        (
            permission(205),
            "WIPE_WRITE_PERM_OF_BROKER",
            "brokerName=ba",
        ),
        (permission(327), "ADD_WRITE_PERM_OF_BROKER", "brokerName=ba"),
        (topic, "REGISTER_TOPIC_IN_NAMESRV", "topic=made"),
        (
            Request::new(216).with("topic", "t"),
            "DELETE_TOPIC_IN_NAMESRV",
            "topic=t",
        ),
        (
            update_settings("orderMessageEnable=true"),
            "UPDATE_NAMESRV_CONFIG",
            "orderMessageEnable",
        ),
    ] {
        assert_eq!(peer.ask(&request).code, 0, "{name}");
        server.wait_for_log(&["INFO", "change made", &own, name, subject]);
    }
    server.wait_for_log(&[
        "setting changed",
        "key=\"orderMessageEnable\"",
        "value=\"true\"",
    ]);
}

/// The result comes long after the connection has ended.
#[test]
fn changes_of_a_peer_that_resets_its_connection_have_a_line() {
    let server = Server::start();
    let mut peer = server.connect();
    let own = format!("peer=\"{}\"", peer.stream.local_addr().unwrap());
    assert_eq!(peer.ask(&put_kv("n", "k", "1")).code, 0);
    peer.send(&put_kv("n", "last", "2").json_frame());
    set_socket_linger(&peer.stream, Some(Duration::ZERO)).unwrap();
    drop(peer);
    server.wait_for_log(&["change made", &own, "namespace=n key=last"]);
}

#[test]
fn refusals_have_a_line_with_peer_and_reason() {
    let server = Server::with(&[("namesrv.adminAllow", "10.0.0.0/8")]);
    let mut peer = server.connect();
    let own = format!("peer=\"{}\"", peer.stream.local_addr().unwrap());
    assert_eq!(peer.ask(&put_kv("n", "k", "v")).code, 16);
    let line = ["WARN", "refused", &own];
    let is_logged = |parts: &[&str]| server.wait_for_log(&[&line[..], parts].concat());
    is_logged(&["namespace=n key=k", "this address may not"]);
    assert_eq!(peer.ask(&BROKER.register(1, &["one"])).code, 1);
    is_logged(&[
        "REGISTER_BROKER",
        "brokerAddr=10.0.0.1:10911",
        "has a single topic",
    ]);
    assert_eq!(
        peer.ask(&BROKER.register_body(Body::Raw(b"{".to_vec())))
            .code,
        1
    );
    is_logged(&["REGISTER_BROKER", "brokerName=ba"]);
}

#[test]
fn setting_that_needs_a_restart_says_so() {
    let server = Server::start();
    let mut peer = server.connect();
    let answer = peer.ask(&update_settings("serverWorkerThreads=9\nlistenPort=9999"));
    assert_eq!(answer.code, 0);
    let answer = format!("{answer:?}");
    assert!(
        answer.contains("restart the server to apply listenPort"),
        "{answer}"
    );
    server.wait_for_log(&["restart the server to apply it", "listenPort", "9999"]);
}

#[test]
fn second_server_leaves_the_log_of_the_first_alone() {
    let server = Server::start();
    server.wait_for_log(&["NOT_READY"]);
    let before = server.log();
    let port = server.address.port().to_string();
    let log = server.home.path("namesrv.log");
    let home = Home::new();
    home.write_settings(&[
        ("listenPort", &port),
        ("namesrv.log", log.to_str().unwrap()),
    ]);
    let ended = home.run(&["-c", "namesrv.properties"]);
    assert_eq!(ended.code, Some(255));
    assert!(
        ended.stderr.contains("cannot listen on"),
        "{}",
        ended.stderr
    );
    assert_eq!(server.log(), before);
}

#[test]
fn sighup_opens_the_log_again_and_reads_the_settings_again() {
    let server = Server::start();
    let allow = |range| {
        let port = server.address.port().to_string();
        let settings = [("namesrv.adminAllow", range), ("listenPort", &*port)];
        server.home.write_settings(&settings);
        server.signal("HUP");
    };
    let may_administer = || server.connect().ask(&put_kv("n", "k", "v")).code == 0;
    assert!(may_administer());
    fs::rename(server.home.path("namesrv.log"), server.home.path("old.log")).unwrap();
    allow("10.0.0.0/8");
    wait_until("the new list counts", TEST_TIMEOUT, || !may_administer());
    server.wait_for_log(&["setting changed", "namesrv.adminAllow", "10.0.0.0/8"]);
    allow("127.0.0.0/8");
    wait_until("the last list counts", TEST_TIMEOUT, may_administer);
    // A file with an error changes nothing.
    allow("nonsense");
    server.wait_for_log(&[
        "ERROR",
        "the settings were not changed",
        "namesrv.adminAllow=nonsense",
    ]);
    // An empty file would open the server to everyone.
    fs::write(server.home.path("namesrv.properties"), "\n").unwrap();
    server.signal("HUP");
    server.wait_for_log(&["ERROR", "the settings were not changed", "is empty"]);
    assert!(may_administer());
}

#[test]
fn settings_outside_of_an_empty_file_are_read_again() {
    let home = Home::new();
    fs::write(home.path("namesrv.properties"), "").unwrap();
    let log = home.path("namesrv.log").display().to_string();
    let mut command = home.command();
    command.args(["-DlistenPort=0", "-DbindAddress=127.0.0.1"]);
    command.args([
        "-Dnamesrv.adminAddress=off",
        &format!("-Dnamesrv.log={log}"),
    ]);
    let server = Server::run(home, command);
    server.signal("HUP");
    server.wait_for_log(&["received SIGHUP", "read the settings again"]);
}

/// A stranger registers as a broker that lives, with the version of its topics.
#[test]
fn broker_that_takes_the_place_of_another_has_a_line() {
    let server = Server::start();
    let register = BROKER.register(1, &["t", "u"]);
    let mut broker = server.connect();
    assert_eq!(broker.ask(&register).code, 0);
    let mut stranger = server.connect();
    let own = format!("peer=\"{}\"", stranger.stream.local_addr().unwrap());
    let register = register.with("haServerAddr", "10.6.6.6:10912");
    assert_eq!(stranger.ask(&register).code, 0);
    server.wait_for_log(&["change made", &own, "REGISTER_BROKER", "brokerName=ba"]);
    let lines = || server.log().matches(&own).count();
    let before = lines();
    assert_eq!(stranger.ask(&register).code, 0);
    assert_eq!(stranger.ask(&put_kv("n", "k", "v")).code, 0);
    server.wait_for_log(&["change made", &own, "PUT_KV_CONFIG"]);
    assert_eq!(lines(), before + 1, "an unchanged registration has a line");
}

/// Fields that a request does not use must not hide those that it uses.
#[test]
fn long_fields_hide_no_others() {
    let server = Server::start();
    let mut peer = server.connect();
    let request = put_kv("n", "k", "v");
    let request = request
        .with("topic", &"x".repeat(1000))
        .with("brokerName", "b topic=c");
    assert_eq!(peer.ask(&request).code, 0);
    server.wait_for_log(&[
        "change made",
        "namespace=n key=k",
        "brokerName=\\\"b topic=c",
    ]);
}

#[test]
fn log_that_was_deleted_or_replaced_is_opened_again() {
    let server = Server::start();
    let (mut peer, path) = (server.connect(), server.home.path("namesrv.log"));
    for (key, is_replaced) in [("deleted", false), ("replaced", true)] {
        server.wait_for_log(&["INFO"]);
        server.wait_until_idle();
        fs::remove_file(&path).unwrap();
        if is_replaced {
            fs::write(&path, "").unwrap();
        }
        peer.ask(&put_kv("n", key, "v"));
        server.wait_for_log(&["change made", &format!("key={key}")]);
    }
}

/// With `enableSplitRegistration`, each part of each round has a new data version.
#[test]
fn registration_has_a_line_only_if_its_sender_is_new() {
    let server = Server::start();
    let mut version = 0;
    let mut lines_of_round = |peer: &mut Peer, perm_in_second_part: i32| {
        let count = || server.log().matches("REGISTER_BROKER").count();
        let before = count();
        for (names, perm) in [
            (["a", "b"], 6),
            (["c", "d"], perm_in_second_part),
            (["e", "f"], 6),
        ] {
            version += 1;
            let topics = names.map(|name| TopicSpec {
                perm,
                ..topic(name)
            });
            let request = registration("ba", "host:1", RegisterForm::V5, topics.into(), version);
            assert_eq!(peer.ask(&request).code, 0);
        }
        peer.ask(&put_kv("n", &format!("after-{version}."), "v"));
        server.wait_for_log(&[&format!("key=after-{version}.")]);
        count() - before
    };
    // The second connection must be clearly the newer one, or it would not become the broker's own.
    let mut peers = Vec::new();
    for _ in 0..2 {
        let peer = peers.push_mut(server.connect());
        assert_eq!([6, 6, 4].map(|perm| lines_of_round(peer, perm)), [1, 0, 0]);
    }
}
