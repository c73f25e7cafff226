//! Permission to change tables and settings.

use std::assert_matches;

use super::world::{World, one, query, register, unregister, version};
use testkit::answer::{Answer, Remark};
use testkit::request::Request;
use testkit::requests::{delete_kv, put_kv, route, update_settings};
use testkit::stepped_connection::SteppedConnection;

#[test]
fn f66_changes_can_need_a_signature() {
    let mut world = World::without_oracle(&[
        ("namesrv.requireSignature", "changes"),
        ("namesrv.accounts", "file"),
    ]);
    let unsigned = world.ask(&put_kv("n", "k", "v"));
    assert_eq!(unsigned.code, 16, "{unsigned}");
    assert_eq!(world.ask(&route("t1")).code, 17);
}

#[test]
fn f67_changes_can_be_refused_to_an_address() {
    let named = |code| Request::new(code).with("brokerName", "b-1");
    let administration = [
        put_kv("n", "k", "v"),
        delete_kv("n", "k"),
        named(205),
        named(327),
        Request::new(216).with("topic", "t1"),
        update_settings("clientRequestThreadPoolNums=1"),
        Request::new(319),
    ];
    let registration = [
        register("b-1", 0, 1, &["t1", "t2"]),
        unregister("b-1", 0, 1),
        Request::new(217).with("topic", "t1"),
        query("b-1", 0, 1, version(1)),
        named(904),
    ];
    for (key, refused, others) in [
        ("namesrv.adminAllow", &administration[..], &registration[..]),
        (
            "namesrv.brokerAllow",
            &registration[..],
            &administration[..],
        ),
    ] {
        let world = World::without_oracle(&[(key, "10.0.0.0/8")]);
        let codes_of = |peer: &str, requests: &[Request]| {
            let ask = |request: &Request| {
                let mut hand = SteppedConnection::new(world.node.snapshot());
                hand.connection.set_peer(peer.parse().unwrap());
                let actions = hand.receive(&request.json_frame());
                // Requests that are not answered at once have been sent to the writer.
                actions.is_empty() && one(&hand.sent()).code == 16
            };
            requests.iter().map(ask).collect::<Vec<_>>()
        };
        assert_eq!(codes_of("11.0.0.1", refused), vec![true; refused.len()]);
        assert_eq!(codes_of("10.0.0.1", refused), vec![false; refused.len()]);
        assert_eq!(codes_of("11.0.0.1", others), vec![false; others.len()]);
        assert_eq!(codes_of("11.0.0.1", &[route("t1")]), [false]);
    }
}

#[test]
fn f67_no_setting_can_starve_the_server() {
    let mut world = World::without_oracle(&[]);
    world.join(&register("b-1", 0, 1, &["t1", "t2"]));
    // The server has no such pool, so any number has the same effect.
    let one_thread = update_settings("clientRequestThreadPoolNums=1");
    assert_eq!(world.ask(&one_thread), Answer::success());
    assert_eq!(world.queues("t1"), ["b-1 6"]);
    let before = world.text(&Request::new(319));
    assert!(
        before.contains("\nclientRequestThreadPoolNums=1\n"),
        "{before}"
    );
    for text in [
        "defaultThreadPoolQueueCapacity=0",
        "defaultThreadPoolQueueCapacity=2000000",
        "clientRequestThreadPoolNums=many",
        "enableTopicList=false\nscanNotActiveBrokerInterval=-1",
    ] {
        let answer = world.ask(&update_settings(text));
        let key = text.rsplit('\n').next().unwrap().split('=').next().unwrap();
        assert_eq!(answer.code, 1, "{text}");
        assert_matches!(&answer.remark, Remark::Text(why) if why.contains(key),
            "{answer}");
        assert_eq!(world.text(&Request::new(319)), before);
    }
    let black = Answer::failure(16, "Can not update config in black list.");
    assert_eq!(world.ask(&update_settings("kvConfigPath=/tmp/x")), black);
}
