//! `drain --wait`: producers, consumers and proxies.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use serde_json::{Value, json};

use super::scene::{CAUGHT_UP, IDLE, STATS, Scene, State, register_at, respond};
use super::{MARKS, assert_ended, perms, run};
use crate::notices::with_zone;
use testkit::harness::Server;
use testkit::mock::listen;
use testkit::peer::Peer;
use testkit::ports::refusing_address;
use testkit::requests::delete_kv;

const PROXIES_TOPIC: &str = "DefaultHeartBeatSyncerTopic";

#[test]
fn wait_ends_when_the_log_stands_still_and_each_group_has_caught_up() {
    let scene = Scene::new(Server::start(), |round| State {
        // The last message arrives after the consumers have once caught up.
        log_end: round.min(3),
        offsets: match round {
            0 => r#""orders@billing":{0:12,1:5},"orders@audit":{0:0}"#,
            _ => {
                r#""orders@billing":{0:30,1:5},"deleted@old":{0:0},"orders@CID_RMQ_SYS_TRANS":{0:0}"#
            }
        },
        ..IDLE
    });
    let lines = [
        "group audit has 25 messages left: orders (25)\n  group billing has 18 messages left",
        "new messages have arrived",
        "1 consumer group has caught up: billing\n",
        "warning: no consumer group has read these topics: %RETRY%flaky (25), unread (25)\n",
        "without an offset on the broker",
    ];
    assert_ended(&scene.wait("--client-poll 1ms"), 0, &lines);
    assert_eq!(scene.rounds.load(SeqCst), 5);
    assert_eq!(perms(&mut scene.server.connect(), "orders"), "ba=4 bb=6");
}

#[test]
fn messages_that_no_group_has_read_fail_the_wait_unless_the_store_returns() {
    let scene = Scene::new(Server::start(), |_| IDLE);
    let wait = |options| {
        run(
            &format!("drain ba --wait --client-poll 1ms {options}"),
            &[&scene.server],
        )
    };
    let unread = "no consumer group has read these topics: unread (25)";
    assert_ended(&wait("--accept %RETRY%flaky"), 3, &[unread, "--accept"]);
    assert_ended(
        &wait("--ignore-group SCHEDULE_CONSUMER"),
        0,
        &["unread (25)"],
    );
}

#[test]
fn backlog_alone_keeps_the_wait_going() {
    let scene = Scene::new(Server::start(), |round| State {
        offsets: if round < 3 {
            r#""orders@billing":{0:29,1:5}"#
        } else {
            CAUGHT_UP
        },
        ..IDLE
    });
    assert_ended(&scene.wait("--client-poll 1ms"), 0, &["has 1 message left"]);
    assert_eq!(scene.rounds.load(SeqCst), 4);
}

#[test]
fn messages_in_a_removed_queue_and_unread_retries_keep_the_wait_going() {
    let scene = Scene::new(Server::start(), |_| State {
        offsets: r#""orders@billing":{0:30,1:5,3:2},"orders@flaky":{0:30,1:5,3:9}"#,
        ..IDLE
    });
    let lines = [
        "billing has 7 messages left: orders (7)",
        "flaky has 25 messages left: %RETRY%flaky (25)",
        "the ignored group biling has no offset",
    ];
    let ended = scene.wait("--client-poll 1ms --timeout 50ms --ignore-group biling");
    assert_ended(&ended, 3, &lines);
}

#[test]
fn timeout_ends_with_3_and_the_drain_stays() {
    let scene = Scene::new(Server::start(), |_| State {
        offsets: r#""orders@billing":{0:30,1:5},"orders@old\u001b":{0:10,1:5}"#,
        ..IDLE
    });
    let late = scene.wait("--client-poll 1ms --timeout 50ms");
    assert_ended(&late, 3, &["old\\u{1b} has 20 messages left", "timed out"]);
    assert_eq!(perms(&mut scene.server.connect(), "orders"), "ba=4 bb=6");
    let ignoring = scene.wait("--client-poll 1ms --ignore-group old\u{1b}");
    assert_ended(&ignoring, 0, &["ignored: group old\\u{1b} has 20"]);
    // An idle broker may still have a producer that has not seen the drain.
    let early = scene.wait("--timeout 50ms --ignore-group old\u{1b}");
    assert_ended(&early, 3, &["for 30 s", "for a client poll"]);
}

#[test]
fn undrain_during_the_wait_is_no_success() {
    for offsets in [CAUGHT_UP, r#""orders@billing":{0:0}"#] {
        let server = Server::start();
        let address = server.address;
        let scene = Scene::new(server, move |_| {
            Peer::connect(address).ask(&delete_kv(MARKS, "ba"));
            State { offsets, ..IDLE }
        });
        let ended = scene.wait("--client-poll 1ms --timeout 10s");
        assert_ended(&ended, 3, &["no longer has"]);
    }
}

#[test]
fn broker_that_cannot_be_read_never_counts_as_empty() {
    let scene = Scene::new(Server::start(), |_| State {
        stats: r#"{"offsetTable":{"{\"queueId\":0}":{"maxOffset":5,"minOffset":0}}}"#,
        ..IDLE
    });
    let ended = scene.wait("--client-poll 1ms");
    assert_ended(&ended, 3, &["gave up", "unknown form"]);

    let server = Server::start();
    let _brokers = register_at(&server, &refusing_address().to_string());
    let down = run("drain ba --wait --client-poll 1ms", &[&server]);
    assert_ended(&down, 3, &["cannot be asked"]);
    let absent = run("drain bz --force --wait --client-poll 1ms", &[&server]);
    assert_ended(&absent, 3, &["bz has no master"]);
}

#[test]
fn wait_reaches_an_address_with_a_zone() {
    let server = Server::start();
    let master = listen(|request, _| Some(respond(request, &IDLE)));
    let _brokers = register_at(&server, &with_zone(master.port()));
    let ended = run("drain ba --wait --client-poll 1ms --force", &[&server]);
    assert_ended(&ended, 0, &["has caught up: billing"]);
}

#[test]
fn wait_needs_every_server_and_sound_options() {
    let scene = Scene::new(Server::start(), |_| IDLE);
    for options in [
        "--hide",
        "--timeout soon",
        "--timeout 1,5m",
        "--timeout 99999999999999999h",
    ] {
        assert_ended(&scene.wait(options), 2, &["error:"]);
    }
    let lone = run("drain ba --timeout 5", &[&scene.server]);
    assert_ended(&lone, 2, &["--wait"]);
    assert_eq!(perms(&mut scene.server.connect(), "orders"), "ba=6 bb=6");
    assert_ended(&scene.wait(&refusing_address().to_string()), 2, &["FAILED"]);
    assert_eq!(scene.rounds.load(SeqCst), 0);
}

/// The body of `GET_CONSUMER_CONNECTION_LIST`.
pub(super) fn connected(kind: &str, topic: &str, members: &[&str]) -> String {
    let members = Vec::from_iter(members.iter().map(|id| json!({"clientId": id})));
    json!({"connectionSet": members, "consumeType": kind, "subscriptionTable": {topic: {}}})
        .to_string()
}

const PROXIED: State = State {
    bodies: |code, ext| {
        let is_asked = code == 203 && ext["consumerGroup"] == format!("CID_{PROXIES_TOPIC}");
        is_asked.then(|| connected("CONSUME_PASSIVELY", PROXIES_TOPIC, &["proxy"]))
    },
    ..IDLE
};

#[test]
fn wait_that_is_too_short_for_running_proxies_times_out() {
    let scene = Scene::new(Server::start(), |_| PROXIED).with_topic(PROXIES_TOPIC);
    assert_ended(&run("drain ba --force", &[&scene.server]), 0, &[]);
    let connections = scene.connections.load(SeqCst);
    assert_eq!(connections, 0, "only --wait contacts brokers");
    assert_ended(
        &scene.wait("--client-poll 1ms --timeout 500ms"),
        3,
        &["the old routes for 320.001 s"],
    );
    assert_ended(
        &scene.wait("--timeout 1ms"),
        3,
        &["--timeout of at least 360 s"],
    );

    let former = Scene::new(Server::start(), |_| IDLE).with_topic(PROXIES_TOPIC);
    let ended = former.wait("--force --client-poll 1ms");
    assert!(
        ended.code == Some(0) && !ended.stdout.contains("prox"),
        "{ended:?}"
    );
}

#[test]
fn proxies_are_assumed_if_the_master_cannot_show_them() {
    fn with_only_group(group: &str, code: i64) -> Option<String> {
        match code {
            26 => Some("autoCreateSubscriptionGroup=false\n".to_owned()),
            201 => Some(json!({"subscriptionGroupTable": {group: {}}}).to_string()),
            _ => None,
        }
    }
    let assumes_proxies = |bodies: fn(i64, &Value) -> Option<String>| {
        let scene = Scene::new(Server::start(), move |_| State { bodies, ..IDLE });
        let ended = scene
            .with_topic(PROXIES_TOPIC)
            .wait("--force --timeout 1ms");
        assert_ended(&ended, 3, &["timed out"]);
        ended.stdout.contains("has proxies")
    };
    assert!(assumes_proxies(|code, _| (code == 203).then(String::new)));
    assert!(assumes_proxies(|code, _| with_only_group("billing", code)));
    assert!(!assumes_proxies(|code, _| with_only_group(
        &format!("CID_{PROXIES_TOPIC}"),
        code
    )));
}

#[test]
#[ignore = "waits: the default client poll takes 30 seconds"]
fn wait_behind_proxies_outlasts_a_client_poll() {
    let server = Server::start();
    let address = server.address;
    let scene = Scene::new(server, move |round| {
        if round == 8 {
            Peer::connect(address).ask(&delete_kv(MARKS, "ba"));
        }
        PROXIED
    });
    let ended = scene.with_topic(PROXIES_TOPIC).wait("--force");
    assert_ended(&ended, 3, &["350 s, so the wait", "no longer has"]);
}

#[test]
fn wait_names_the_topics_that_still_grow() {
    static END: AtomicU64 = AtomicU64::new(30);
    let scene = Scene::new(Server::start(), |round| State {
        log_end: round.min(2),
        bodies: |code, ext| {
            let stats = || STATS.replace("30", &END.fetch_add(1, SeqCst).to_string());
            (code == 202 && ext["topic"] == "unread").then(stats)
        },
        ..IDLE
    });
    let lines = ["these topics still grow: unread\n", "Go's gRPC client"];
    assert_ended(&scene.wait("--client-poll 1ms"), 0, &lines);
}

#[test]
#[ignore = "waits: the timeout must outlast the default client poll"]
fn short_timeout_does_not_shorten_the_wait_for_proxies() {
    let scene = Scene::new(Server::start(), |_| PROXIED).with_topic(PROXIES_TOPIC);
    let ended = scene.wait("--force --timeout 45s");
    let reason = "timed out, and the drain stays: clients behind proxies may still have";
    assert_ended(&ended, 3, &[reason]);
}

#[test]
fn ordered_topics_that_only_the_master_knows_are_refused_before_the_drain() {
    let scene = Scene::new(Server::start(), |_| State {
        bodies: |code, _| {
            let topics = json!({"topicConfigTable": {"orders": {"order": true}}});
            (code == 21).then(|| topics.to_string())
        },
        ..IDLE
    });
    let refused = scene.wait("--client-poll 1ms");
    assert_ended(
        &refused,
        1,
        &["nothing was changed", "queues:\n  on ba: orders\n"],
    );
    assert_eq!(perms(&mut scene.server.connect(), "orders"), "ba=6 bb=6");
    let accepted = scene.wait("--client-poll 1ms --accept orders");
    assert_ended(&accepted, 0, &["ordered topics: orders."]);
}

#[test]
fn details_that_the_master_withholds_do_not_end_the_wait() {
    let scene = Scene::new(Server::start(), |round| State {
        offsets: if round == 0 {
            r#""orders@billing":{0:0}"#
        } else {
            CAUGHT_UP
        },
        bodies: |code, _| (code == 203).then(String::new),
        ..IDLE
    });
    let lines = ["some details cannot be read", "has caught up: billing"];
    assert_ended(&scene.wait("--client-poll 1ms"), 0, &lines);
}

#[test]
fn master_that_withholds_its_topics_never_counts_as_empty() {
    let scene = Scene::new(Server::start(), |_| State {
        bodies: |code, _| (code == 21).then(String::new),
        ..IDLE
    });
    let lines = ["ordered topics may be missed", "gave up", "its topics"];
    assert_ended(&scene.wait("--client-poll 1ms"), 3, &lines);
}

/// Each member's id is the topic that it subscribes to. All groups exist, except `deleted`.
pub(super) fn subscriptions(code: i64, ext: &Value) -> Option<String> {
    if code == 201 {
        let groups = json!({
            "broadcasting": {}, "offline": {}, "slow": {}, "mixed": {}, "unknown": {},
            "moved": {}, "moving": {}, "leaving": {},
        });
        return Some(json!({"subscriptionGroupTable": groups}).to_string());
    }
    let pushed = |topic, members| Some(connected("CONSUME_PASSIVELY", topic, members));
    let broadcast = |body: String| body.replacen('{', r#"{"messageModel":"BROADCASTING","#, 1);
    let member = || json!({"subscriptionSet": [{"topic": ext["clientId"]}]}).to_string();
    match (code, ext["consumerGroup"].as_str()?) {
        (203, "single" | "flaky") => pushed("new", &["mute"]),
        (203, "agreed") => pushed("new", &["new", "other"]),
        (203, "mixed" | "leaving") => pushed("new", &["new", "orders"]),
        (203, "unknown") => pushed("new", &["new", "mute"]),
        (203, "gone") => pushed("new", &[]),
        (203, "slow") => pushed("orders", &["orders"]),
        (203, "pulling") => Some(connected("CONSUME_ACTIVELY", "new", &["new"])),
        (203, "broadcasting") => pushed("orders", &["orders"]).map(broadcast),
        (203, "moved") => pushed("new", &["new", "other"]).map(broadcast),
        (203, "moving") => pushed("new", &["new", "orders"]).map(broadcast),
        (307, "leaving") => Some(broadcast(member())),
        (307, _) if ext["clientId"] != "mute" => Some(member()),
        _ => None,
    }
}

#[test]
fn offset_of_a_dropped_topic_is_skipped_once_it_stands_still() {
    let scene = Scene::new(Server::start(), |round| State {
        offsets: match round {
            0 => r#""orders@single":{0:20,1:5},"orders@agreed":{0:0}"#,
            _ => r#""orders@single":{0:21,1:5},"orders@agreed":{0:0}"#,
        },
        bodies: subscriptions,
        ..IDLE
    });
    let lines = [
        "no longer subscribes: group single has 9 messages left: orders (9)",
        "no longer subscribes: group agreed",
    ];
    assert_ended(
        &scene.wait("--client-poll 1ms --timeout 10s --accept orders"),
        0,
        &lines,
    );
    assert_eq!(scene.rounds.load(SeqCst), 3);
}

#[test]
fn reset_offset_of_a_broadcasting_group_is_skipped() {
    let scene = Scene::new(Server::start(), |round| State {
        offsets: match round {
            0..4 => r#""orders@broadcasting":{0:0},"orders@broadcasting@broadcast":{0:29,1:5}"#,
            _ => r#""orders@broadcasting":{0:0},"orders@broadcasting@broadcast":{0:30,1:5}"#,
        },
        bodies: subscriptions,
        ..IDLE
    });
    let lines = [
        "group broadcasting@broadcast has 1 message left",
        "1 consumer group has caught up: broadcasting@broadcast\n",
        "skipped, because it broadcasts or no longer subscribes: group broadcasting has 25",
    ];
    assert_ended(&scene.wait("--client-poll 1ms --timeout 10s"), 0, &lines);
    assert_eq!(scene.rounds.load(SeqCst), 5);
}

#[test]
fn broadcast_that_nobody_reads_any_more_is_skipped() {
    let scene = Scene::new(Server::start(), |_| State {
        offsets: r#""orders@deleted@broadcast":{0:0},"orders@moved@broadcast":{0:0},
            "orders@slow@broadcast":{0:0},"orders@mixed@broadcast":{0:0}"#,
        bodies: subscriptions,
        ..IDLE
    });
    let ended = scene.wait("--client-poll 1ms --timeout 10s --accept orders");
    for group in ["deleted", "moved", "slow", "mixed"] {
        let line = format!("reads this by broadcast: group {group}@broadcast has 25 messages");
        assert_ended(&ended, 0, &[&line]);
    }
}

#[test]
fn offsets_that_somebody_may_still_read_are_awaited() {
    const LAGGING: [&str; 13] = [
        r#""orders@offline@broadcast":{0:0}"#,
        r#""orders@broadcasting@broadcast":{0:0}"#,
        r#""orders@moving@broadcast":{0:0}"#,
        r#""orders@leaving@broadcast":{0:0}"#,
        r#""orders@unknown@broadcast":{0:0}"#,
        r#""orders@offline":{0:0}"#,
        r#""orders@gone":{0:0}"#,
        r#""orders@slow":{0:0}"#,
        r#""orders@mixed":{0:0}"#,
        r#""orders@unknown":{0:0}"#,
        r#""orders@pulling":{0:0}"#,
        r#""orders@flaky":{0:0}"#,
        r#""%RETRY%single_orders@single":{0:0}"#,
    ];
    // Two rounds with the same offset would be enough to skip it.
    let scene = Scene::new(Server::start(), |round| State {
        offsets: LAGGING.get(round as usize / 2).unwrap_or(&CAUGHT_UP),
        bodies: subscriptions,
        ..IDLE
    });
    assert_ended(
        &scene.wait("--client-poll 1ms --accept orders"),
        0,
        &["has caught up: billing"],
    );
}

#[test]
fn suggested_commands_of_a_drain_keep_settings_and_addresses() {
    let scene = Scene::new(Server::start(), |_| IDLE);
    let (home, address) = (&scene.server.home, scene.server.address);
    for (options, code, words) in [
        ("--hide", 0, "drain ba --wait"),
        ("--wait --timeout 1ms", 3, "undrain ba"),
    ] {
        let line = format!("drain ba {options} -n {address} -c namesrv.properties");
        let ended = home.run(&Vec::from_iter(line.split(' ')));
        let command = format!("namesrv {words} {address} -c namesrv.properties -Duser.home=");
        assert_ended(&ended, code, &[&command]);
    }
}
