//! `drain` and `undrain` with several broker names.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use super::scene::{IDLE, State, TOPICS, respond};
use super::{MARKS, assert_ended, perms, register_both, run};
use crate::observe::cluster::registration;
use crate::others::switch::proxy;
use crate::silent::typed;
use crate::views::register;
use testkit::harness::{Home, Server, TEST_TIMEOUT, wait_until};
use testkit::mock::listen;
use testkit::peer::Peer;
use testkit::process::say;
use testkit::requests::{BROKER, Broker, put_kv};

/// `ba`, `bb` and `bc` have `t`, and the first two have `pair`.
fn register_three(server: &Server) -> [Peer; 3] {
    [("ba", "pair"), ("bb", "pair"), ("bc", "t")].map(|(name, topic)| {
        let mut peer = server.connect();
        assert_eq!(peer.ask(&registration(name, 0, 1, &["t", topic])).code, 0);
        peer
    })
}

#[test]
fn names_are_checked_together_and_a_refusal_changes_nothing() {
    let server = Server::start();
    let (_brokers, mut client) = (register_three(&server), server.connect());
    assert_ended(
        &run("drain ba,bb", &[&server]),
        1,
        &["queue:\n  on ba, bb: pair\n"],
    );
    assert_ended(&run("drain ba,bx", &[&server]), 1, &["named bx; did you"]);
    assert_ended(&run("drain bx by ba", &[&server]), 1, &["named bx, by;"]);
    assert_ended(&run("drain , --force", &[&server]), 255, &["no broker"]);
    assert_eq!(perms(&mut client, "t"), "ba=6 bb=6 bc=6");
    for names in ["ba,bb", "ba bb", "ba;bb,ba,", "ba，bb"] {
        let drained = run(&format!("drain {names} --force"), &[&server]);
        assert_ended(&drained, 0, &[": ba is drained", ": bb is drained"]);
        assert_eq!(perms(&mut client, "t"), "ba=4 bb=4 bc=6");
        assert_ended(&run(&format!("undrain {names}"), &[&server]), 0, &[]);
        assert_eq!(perms(&mut client, "t"), "ba=6 bb=6 bc=6");
    }
}

#[test]
fn known_name_is_taken_whole_and_no_other_may_have_a_blank() {
    let server = Server::start();
    let (_both, mut client) = (register_both(&server), server.connect());
    let name = "x, y";
    let _odd = register(server.connect(), Broker { name, addr: "x:1" }, &["t", "u"]);
    let address = server.address.to_string();
    let run = |words: &[&str]| Home::new().run(&[words, &[&address]].concat());
    assert_ended(&run(&["drain", "ba bb", "--force"]), 1, &["by commas"]);
    assert_ended(&run(&["drain", name, "--force"]), 0, &[]);
    assert_eq!(perms(&mut client, "t"), "ba=6 bb=6 x, y=4");
    assert_ended(&run(&["drain", "ba, bb", "--force"]), 0, &[]);
    client.ask(&put_kv(MARKS, "ba,bb", "readonly"));
    assert_ended(&run(&["undrain", "ba,bb"]), 0, &["ba,bb is no longer"]);
    assert_eq!(perms(&mut client, "t"), "ba=4 bb=4 x, y=4");
}

#[test]
fn all_brokers_of_a_zone_are_refused_together() {
    let server = Server::start();
    let mut peer = server.connect();
    for (name, zone) in [
        ("ba", "east"),
        ("bb", "east"),
        ("bc", "west"),
        ("bd", "west"),
    ] {
        let request = registration(name, 0, 1, &["t"]).with("__ZONE_NAME", zone);
        assert_eq!(peer.ask(&request).code, 0);
    }
    assert_ended(&run("drain bc,ba,bb", &[&server]), 1, &["in zone east, "]);
    assert_ended(&run("drain bc,ba", &[&server]), 0, &[]);
}

#[test]
fn earlier_drain_of_one_name_does_not_excuse_the_ordered_topics_of_another() {
    let server = Server::start();
    let mut brokers = register_three(&server);
    let topics = typed(&[("t", true, "NORMAL"), ("%RETRY%g", false, "NORMAL")]);
    let name = "bd";
    assert_eq!(
        brokers[0]
            .ask(&Broker { name, ..BROKER }.register_body(topics))
            .code,
        0
    );
    assert_ended(&run("drain bc", &[&server]), 0, &[]);
    assert_ended(
        &run("drain bc,bd", &[&server]),
        1,
        &["other queues:\n  on bd: t\n"],
    );
}

#[test]
fn conflict_with_another_drain_undoes_all_names() {
    let server = Server::start();
    let (_brokers, address) = (register_three(&server), server.address);
    let contested = proxy(&server, move |request| {
        if request["code"] == 100 {
            Peer::connect(address).ask(&put_kv(MARKS, "bb", "readonly"));
        }
        None
    });
    assert_ended(
        &run(&format!("drain ba,bc {contested}"), &[]),
        1,
        &["was undone"],
    );
    assert_eq!(perms(&mut server.connect(), "t"), "ba=6 bb=4 bc=6");
}

/// Registers a master with the scene's topics. `state` gets the code of each request.
pub(super) fn add_master(
    peer: &mut Peer,
    name: &str,
    state: impl Fn(i64) -> State + Send + Sync + 'static,
) {
    let master =
        listen(move |request, _| Some(respond(request, &state(request["code"].as_i64()?))));
    let addr = &master.to_string();
    assert_eq!(
        peer.ask(&Broker { name, addr }.register(1, &TOPICS)).code,
        0
    );
}

#[test]
fn wait_sums_the_backlog_and_ends_only_when_all_are_empty_at_once() {
    let server = Server::start();
    let (mut peer, rounds) = (server.connect(), Arc::new(AtomicUsize::new(0)));
    // `bb` is empty for a while, and lags again when `ba` has caught up.
    for (name, lagging) in [("ba", [0, 1, 2, 3]), ("bb", [0, 4, 5, 6])] {
        let (own, rounds) = (AtomicUsize::new(0), Arc::clone(&rounds));
        add_master(&mut peer, name, move |code| {
            let round = own.fetch_add(usize::from(code == 43), SeqCst);
            rounds.fetch_max(round, SeqCst);
            match lagging.contains(&round) {
                true => State {
                    offsets: r#""orders@billing":{0:20,1:5}"#,
                    ..IDLE
                },
                false => IDLE,
            }
        });
    }
    let ended = run("drain ba,bb --force --wait --client-poll 1ms", &[&server]);
    let lines = [
        "billing has 20 messages left",
        "not empty yet: 1 of 2 broker names (ba)",
        "not empty yet: 1 of 2 broker names (bb)",
        "each of ba, bb has stored no message",
    ];
    assert_ended(&ended, 0, &lines);
    assert_eq!(rounds.load(SeqCst), 8);
}

#[test]
fn one_unreadable_master_fails_the_wait_of_all() {
    let server = Server::start();
    let mut peer = server.connect();
    add_master(&mut peer, "ba", |_| IDLE);
    let ended = run("drain ba,bz --force --wait --client-poll 1ms", &[&server]);
    assert_ended(&ended, 3, &["bz has no master", "namesrv undrain ba bz "]);
}

#[test]
#[ignore = "alone, extra: limits the time of a drain among 5,000 brokers"]
fn rack_of_125_idle_groups_is_empty_within_a_minute() {
    const MAX_CONNECTIONS: usize = 32;
    static BUSY: AtomicUsize = AtomicUsize::new(0);
    static PEAK: AtomicUsize = AtomicUsize::new(0);
    let server = Server::start();
    let (mut peer, mut rack) = (server.connect(), Vec::new());
    for group in 0..2500 {
        let (name, cluster) = (&format!("broker-{group}"), group / 25);
        let own = Vec::from_iter((0..100).map(|topic| format!("topic-{cluster}-{topic}")));
        let topics = Vec::from_iter(own.iter().map(String::as_str).chain(["TBW102"]));
        let mut addrs = [0, 1].map(|id| format!("b{group}-{id}.invalid:10911"));
        if group % 20 == 0 {
            rack.push(name.clone());
            let master = listen(|request, _| {
                // A round begins with the offsets and ends with the settings.
                if request["code"] == 43 {
                    PEAK.fetch_max(BUSY.fetch_add(1, SeqCst) + 1, SeqCst);
                    // Every connection that the command opens at once must overlap.
                    std::thread::sleep(Duration::from_millis(200));
                } else if request["code"] == 26 {
                    BUSY.fetch_sub(1, SeqCst);
                }
                Some(respond(request, &IDLE))
            });
            addrs[0] = master.to_string();
        }
        for (id, addr) in addrs.iter().enumerate() {
            let request = (Broker { name, addr }.register(1, &topics))
                .set("brokerId", &id.to_string())
                .set("clusterName", &format!("cluster-{cluster}"))
                .with("heartbeatTimeoutMillis", "3600000");
            assert_eq!(peer.ask(&request).code, 0);
        }
    }
    wait_until("the server is idle", TEST_TIMEOUT, || server.is_idle());
    let (names, began) = (rack.join(","), Instant::now());
    let ended = run(
        &format!("drain {names} --wait --accept unread,%RETRY%flaky"),
        &[&server],
    );
    let (time, peak) = (began.elapsed(), PEAK.load(SeqCst));
    say(&format!("{}{time:?}, {peak} connections", ended.stdout));
    assert_ended(
        &ended,
        0,
        &["not empty yet: 125 of 125", "and 122 more is drained"],
    );
    assert!(time < Duration::from_secs(60) && (2..=MAX_CONNECTIONS).contains(&peak));
    assert!(ended.stdout.lines().count() < 20, "{ended:?}");
    let undrained = run(&format!("undrain {names}"), &[&server]);
    assert_ended(&undrained, 0, &["and 122 more is no longer drained"]);
}
