//! `drain --wait`, when the broker has messages that nobody will read.

use std::sync::atomic::Ordering::SeqCst;

use serde_json::json;

use super::scene::{IDLE, Scene, State};
use super::wait::{connected, subscriptions};
use super::{assert_ended, perms, run};
use testkit::harness::Server;

#[test]
fn refusal_names_the_messages_that_accept_would_give_up() {
    let mut scene = Scene::new(Server::start(), |_| IDLE);
    scene.register_ordered("unread");
    let refused = |options| run(&format!("drain ba{options}"), &[&scene.server]);
    let cost = "gives up its messages that no consumer group has read: unread (25)\n";
    assert_ended(
        &refused(" --wait --accept %RETRY%flaky"),
        1,
        &["queues:\n  on ba: unread\n", cost],
    );
    for options in ["", " --wait --ignore-group SCHEDULE_CONSUMER"] {
        let ended = refused(options);
        assert!(
            ended.code == Some(1) && !ended.stderr.contains("(25)"),
            "{ended:?}"
        );
    }
    assert_eq!(perms(&mut scene.server.connect(), "unread"), "ba=6 bb=6");
}

#[test]
fn topic_that_its_only_group_has_dropped_is_unread() {
    let scene = Scene::new(Server::start(), |_| State {
        offsets: r#""orders@single":{0:21,1:5}"#,
        bodies: subscriptions,
        ..IDLE
    });
    assert_ended(
        &scene.wait("--client-poll 1ms"),
        3,
        &["these topics: orders (9)."],
    );
}

#[test]
fn first_round_names_every_obstacle() {
    let other = Server::start();
    let servers = &*other.address.to_string().leak();
    let scene = Scene::new(Server::start(), move |_| State {
        offsets: r#""orders@single":{0:21,1:5}"#,
        topics: &["orders", "%DLQ%single", "TRANS_CHECK_MAX_TIME_TOPIC"],
        status: &[("timerCongestNum", "1")],
        bodies: subscriptions,
        servers,
        ..IDLE
    })
    .with_topic("%DLQ%single");
    let topics = "topics: %DLQ%single (25), TRANS_CHECK_MAX_TIME_TOPIC (25), orders (9).";
    assert_ended(&scene.wait("--timeout 20s"), 3, &[servers, topics]);
    assert_eq!(scene.rounds.load(SeqCst), 1);
}

#[test]
fn dead_letter_that_appears_during_the_wait_fails_it() {
    let scene = Scene::new(Server::start(), |round| State {
        log_end: round.min(2),
        topics: if round < 2 {
            &["orders"]
        } else {
            &["orders", "%DLQ%billing"]
        },
        ..IDLE
    });
    assert_ended(&scene.wait("--client-poll 1ms"), 3, &["%DLQ%billing (25)"]);
}

#[test]
fn group_that_has_just_connected_gets_time_for_its_first_offset() {
    let scene = Scene::new(Server::start(), |round| State {
        offsets: if round == 0 { "" } else { IDLE.offsets },
        bodies: |code, _| match code {
            201 => Some(json!({"subscriptionGroupTable": {"billing": {}}}).to_string()),
            203 => Some(connected("CONSUME_PASSIVELY", "orders", &["member"])),
            _ => None,
        },
        ..IDLE
    });
    assert_ended(&scene.wait("--client-poll 1ms"), 0, &["caught up: billing"]);
}

#[test]
fn light_message_queues_are_awaited_unless_the_store_returns() {
    let scene = Scene::new(Server::start(), |_| State {
        bodies: |code, _| {
            let offsets = json!({"offsetTable": {}, "lmqOffsetTable": {"%LMQ%in@%LMQ%g": 29}});
            (code == 43).then(|| offsets.to_string())
        },
        ..IDLE
    });
    let ended = scene.wait("--force --client-poll 1ms --timeout 100ms");
    assert_ended(&ended, 3, &["group %LMQ%g has 6 messages left"]);
    assert_ended(
        &scene.wait("--client-poll 1ms --ignore-group SCHEDULE_CONSUMER"),
        0,
        &[],
    );
}
