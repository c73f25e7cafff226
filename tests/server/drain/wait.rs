//! `drain --wait`, with a scripted broker. Its state depends on the number of the round, never on
//! time.

use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::thread;

use serde_json::{Value, json};

use super::{MARKS, assert_ended, perms, run};
use crate::views::register;
use testkit::harness::{Ended, Server};
use testkit::peer::Peer;
use testkit::ports::refusing_address;
use testkit::requests::{Broker, SECOND_BROKER, delete_kv};

const TOPICS: [&str; 4] = ["orders", "unread", "empty", "%RETRY%flaky"];
/// Queue 0 has the messages 10 to 29, and queue 1 has 0 to 4.
const STATS: &str = r#"{"offsetTable":{{"brokerName":"ba","queueId":1,"topic":"t"}:{"lastUpdateTimestamp":9,"maxOffset":5,"minOffset":0},{"brokerName":"ba","queueId":0,"topic":"t"}:{"lastUpdateTimestamp":9,"maxOffset":30,"minOffset":10}},"topicPutTps":0.0}"#;
const CAUGHT_UP: &str = r#""orders@billing":{0:30,1:5}"#;

/// The state of the broker in one round.
struct State {
    log_end: u64,
    /// Members of `offsetTable`.
    offsets: &'static str,
    stats: &'static str,
}

const IDLE: State = State {
    log_end: 1000,
    offsets: CAUGHT_UP,
    stats: STATS,
};

struct Scene {
    server: Server,
    rounds: Arc<AtomicU64>,
    _brokers: [Peer; 2],
}

impl Scene {
    fn new(server: Server, script: impl Fn(u64) -> State + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let rounds = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&rounds);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                serve(Peer::over(stream), &script(counter.fetch_add(1, SeqCst)));
            }
        });
        Self {
            _brokers: register_at(&server, &addr),
            server,
            rounds,
        }
    }

    fn wait(&self, options: &str) -> Ended {
        run(&format!("drain ba --wait {options}"), &[&self.server])
    }
}

fn register_at(server: &Server, addr: &str) -> [Peer; 2] {
    let brokers = [Broker { name: "ba", addr }, SECOND_BROKER];
    brokers.map(|broker| register(server.connect(), broker, &TOPICS))
}

fn serve(mut peer: Peer, state: &State) {
    while let Ok(frame) = peer.read_frame() {
        let request: Value = serde_json::from_slice(&frame[8..]).unwrap();
        let table = json!({"table": {
            "commitLogMaxOffset": state.log_end.to_string(),
            "scheduleMessageOffset_3": "4,6",
            "timerCongestNum": "1",
        }});
        let topic = request["extFields"]["topic"].as_str();
        let (code, body) = match (request["code"].as_i64().unwrap(), topic) {
            (28, _) => (0, table.to_string()),
            (43, _) => (0, format!("{{\"offsetTable\":{{{}}}}}", state.offsets)),
            (30 | 31, _) => (0, String::new()),
            (202, Some("deleted")) => (17, String::new()),
            (202, Some("empty")) => (0, r#"{"offsetTable":{}}"#.to_owned()),
            (202, _) => (0, state.stats.to_owned()),
            _ => (3, String::new()),
        };
        // A queue that is not listed has the messages 1 to 8.
        let ext = json!({"offset": if request["code"] == 30 { "9" } else { "1" }});
        let header =
            json!({"code": code, "flag": 1, "opaque": request["opaque"], "extFields": ext});
        let header = header.to_string();
        let lengths = [4 + header.len() + body.len(), header.len()];
        let lengths = lengths.map(|length| (length as u32).to_be_bytes()).concat();
        peer.offer(&[&lengths, header.as_bytes(), body.as_bytes()].concat());
    }
}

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
        "still holds 3 delayed messages",
        "open transactions",
    ];
    assert_ended(&scene.wait("--client-poll 1ms"), 0, &lines);
    assert_eq!(scene.rounds.load(SeqCst), 5);
    assert_eq!(perms(&mut scene.server.connect(), "orders"), "ba=4 bb=6");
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
fn wait_needs_every_server_and_sound_options() {
    let scene = Scene::new(Server::start(), |_| IDLE);
    for options in [
        "--hide",
        "--timeout soon",
        "--timeout 1.5m",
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
