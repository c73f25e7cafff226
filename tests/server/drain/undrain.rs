//! `undrain` of a broker with ordered topics.

use serde_json::json;

use super::scene::{IDLE, Scene};
use super::{MARKS, assert_ended, perms, run};
use crate::others::switch::proxy;
use crate::silent::typed;
use crate::views::register;
use testkit::harness::Server;
use testkit::peer::Peer;
use testkit::requests::{BROKER, SECOND_BROKER, delete_kv, put_kv};

/// `ba` is drained. It shares `fifo` and `plain` with `bb`, and also has the topic `own`.
fn drained(server: &Server, own: (&str, bool, &str)) -> [Peer; 2] {
    let second = register(server.connect(), SECOND_BROKER, &["fifo", "plain"]);
    let mut first = server.connect();
    let topics = typed(&[("fifo", false, "FIFO"), ("plain", false, "NORMAL"), own]);
    assert_eq!(first.ask(&BROKER.register_body(topics)).code, 0);
    assert_eq!(first.ask(&put_kv(MARKS, "ba", "readonly")).code, 0);
    [first, second]
}

const RETRIES: (&str, bool, &str) = ("%RETRY%g", true, "NORMAL");

#[test]
fn ordered_topic_that_is_writable_elsewhere_must_be_accepted() {
    let server = Server::start();
    let [mut peer, _second] = drained(&server, RETRIES);
    // `bb` has no drain, which does not make this a half-done undrain.
    for line in ["undrain ba", "undrain ba --accept plain", "undrain bb,ba"] {
        assert_ended(
            &run(line, &[&server]),
            1,
            &["queues:\n  on ba: fifo\n", "--accept"],
        );
        assert_eq!(perms(&mut peer, "fifo"), "ba=4 bb=6");
    }
    let accepted = run("undrain ba --accept fifo", &[&server]);
    assert_ended(&accepted, 0, &["ordered topics: fifo."]);
    assert_eq!(perms(&mut peer, "fifo"), "ba=6 bb=6");
    assert_ended(&run("undrain ba", &[&server]), 0, &["was not drained"]);
}

#[test]
fn undrain_never_prolongs_an_outage() {
    let record = r#"{"run":"r","awayFrom":null,"mark":"readonly","earlierMark":null}"#;
    for (own, change) in [
        (RETRIES, put_kv(MARKS, "ba", "hide")),
        (RETRIES, put_kv("NAMESRV_SWITCH", "ba", record)),
        (RETRIES, put_kv(MARKS, "bb", "readonly")),
        (("lonely", false, "NORMAL"), put_kv("other", "k", "v")),
    ] {
        let server = Server::start();
        let [mut peer, _second] = drained(&server, own);
        assert_eq!(peer.ask(&change).code, 0);
        assert_ended(&run("undrain ba", &[&server]), 0, &["no longer drained"]);
    }
}

#[test]
fn half_done_undrain_is_completed() {
    let servers = [Server::start(), Server::start()];
    let mut brokers = servers.each_ref().map(|it| drained(it, RETRIES));
    brokers[0][0].ask(&delete_kv(MARKS, "ba"));
    assert_ended(
        &run("undrain ba", &servers.each_ref()),
        0,
        &["ordered topics: fifo."],
    );
}

#[test]
fn unreadable_topics_do_not_stop_an_undrain() {
    for code in [105, 206] {
        let server = Server::start();
        let _brokers = drained(&server, RETRIES);
        let failing = proxy(&server, move |request| {
            (request["code"] == code).then(|| json!({"code": 1, "remark": "broken"}))
        });
        assert_ended(
            &run(&format!("undrain ba {failing}"), &[]),
            0,
            &["no longer drained"],
        );
    }
}

#[test]
fn keys_of_an_order_topic_conf_do_not_move() {
    let server = Server::with(&[("orderMessageEnable", "true")]);
    let [mut peer, _second] = drained(&server, RETRIES);
    peer.ask(&put_kv("ORDER_TOPIC_CONFIG", "fifo", "ba:8;bb:8"));
    assert_ended(&run("undrain ba", &[&server]), 0, &[]);
}

#[test]
fn undrain_that_a_failed_wait_prints_works_as_printed() {
    let mut scene = Scene::new(Server::start(), |_| IDLE);
    scene.register_ordered("orders");
    let ended = scene.wait("--accept orders --timeout 1ms");
    assert_ended(
        &run("undrain ba", &[&scene.server]),
        1,
        &["queues:\n  on ba: orders\n"],
    );
    let (_, command) = ended.stderr.split_once("with: namesrv ").unwrap();
    assert_ended(&run(command.trim(), &[]), 0, &["no longer drained"]);
}
