//! The health checks, their remedies, and `namesrv forget`.

use std::thread::sleep;
use std::time::Duration;

use super::{assert_output, confirm, list, ready_server, run, run_json, send};
use crate::observe::cluster::{registration, registration_with, unregistration};
use crate::observe::site::{LAG_CHECK, Site, column, without_lag};
use crate::recovery::ready_site;
use testkit::harness::{Ended, TEST_TIMEOUT};
use testkit::peer::Peer;
use testkit::ports::refusing_address;
use testkit::process::poll;
use testkit::request::{Body, Request};
use testkit::requests::{BROKER, Broker};

/// A ready server, at which [`BROKER`] has the topics `t` and `u`.
pub(super) struct Scene {
    pub(super) site: Site,
    broker: Peer,
}

impl Scene {
    pub(super) fn new() -> Self {
        Self::of(ready_site(&[]))
    }

    pub(super) fn of(site: Site) -> Self {
        Self {
            broker: confirm(&site.server),
            site,
        }
    }

    pub(super) fn send(&self, request: &Request) -> Peer {
        send(&self.site.server, request)
    }

    pub(super) fn run(&self, line: &str) -> Ended {
        run(line, &self.site.server.address.to_string())
    }

    /// Waits until exactly these checks fail, on the page, in the command and in the metrics.
    #[track_caller]
    pub(super) fn expect(&self, exit_code: i32, codes: &[&str]) {
        let of_page = || without_lag(&self.site.json("/status")["checks"]);
        poll(TEST_TIMEOUT, || {
            (column(&of_page(), "code") == codes).then_some(())
        });
        let status = run_json("status", &self.site.server.address.to_string(), exit_code);
        assert_eq!(column(&without_lag(&status["checks"]), "code"), codes);
        assert_eq!(without_lag(&status["servers"][0]["checks"]), of_page());
        let metrics = self.site.get("/metrics").1;
        let series = Vec::from_iter(
            metrics
                .lines()
                .filter(|line| line.contains("_health_check{") && !line.contains(LAG_CHECK)),
        );
        assert!(series.len() > codes.len());
        for line in series {
            let has_failed = codes.contains(&line.split('"').nth(1).unwrap());
            assert_eq!(line.ends_with(" 1"), has_failed, "{line}");
        }
    }
}

#[test]
fn stopped_broker_has_lost_its_topic_until_it_is_forgotten() {
    let scene = Scene::new();
    let mut broker = scene.send(&registration("bb", 0, 1, &["t", "only"]));
    assert_output(&scene.run("forget bb"), 1, &["bb is still registered"]);
    assert_eq!(
        broker
            .ask(&Request::new(319).with("report", "forget gone\nbb"))
            .code,
        1
    );
    broker.ask(&unregistration("bb", 0));
    scene.expect(1, &["TOPIC_LOST", "BROKER_STOPPED"]);
    let address = scene.site.server.address;
    let remedy = format!("-Dnamesrv.adminAddress=off -n {address}`");
    for line in [
        "status",
        "status --ignore BROKER_MISSING",
        "why only",
        &format!("why only {address}"),
    ] {
        assert_output(
            &scene.run(line),
            1,
            &["TOPIC_LOST: ", "`namesrv forget bb ", &remedy],
        );
    }
    assert_output(
        &scene.run("status --ignore topic_lost"),
        0,
        &["only ignored problems"],
    );
    assert_output(
        &scene.run("status --ignore TOPICS_LOST"),
        2,
        &["TOPIC_LOST"],
    );

    let line = format!(
        "forget bb {} {}",
        scene.site.server.address,
        refusing_address()
    );
    assert_output(
        &scene.run(&line),
        2,
        &["forgot 1 broker and 3 topics", "record is unchanged"],
    );
    scene
        .site
        .server
        .wait_for_log(&["change made", "127.0.0.1", "forget bb"]);
    assert_output(&scene.run("forget bb"), 0, &["no record of bb"]);
    Scene::of(scene.site.restart()).expect(0, &[]);
}

#[test]
fn drained_broker_may_vanish_and_a_dead_slave_is_forgotten_by_its_address() {
    let scene = Scene::new();
    let [master, slave] = [0, 1].map(|id| scene.send(&registration("bb", id, 1, &["t"])));
    assert_output(&scene.run("drain bb"), 0, &[]);
    drop(slave);
    scene.expect(1, &["BROKER_MISSING", "BROKER_DRAINED"]);
    assert_output(
        &scene.run("status"),
        1,
        &["`namesrv forget bb-1.example:10911"],
    );
    assert_output(
        &scene.run("forget bb-0.example:10911"),
        1,
        &["still registered"],
    );
    assert_output(
        &scene.run("forget bb-1.example:10911"),
        0,
        &["1 broker and 0 topics"],
    );
    scene.expect(0, &["BROKER_DRAINED"]);
    drop(master);
    scene.expect(0, &["DRAINED_BROKER_GONE", "BROKER_DRAINED"]);
}

#[test]
fn topics_of_a_renamed_broker_are_forgotten_by_its_old_name() {
    let mut scene = Scene::new();
    scene.broker.ask(
        &Broker {
            name: "new",
            ..BROKER
        }
        .register(1, &["t", "new"]),
    );
    scene.expect(1, &["TOPIC_LOST"]);
    assert_output(&scene.run("forget ba"), 0, &[]);
    scene.expect(0, &[]);
}

#[test]
fn empty_group_is_a_notice_and_an_empty_cluster_is_said_to_be_empty() {
    let scene = Scene::new();
    let mut broker = scene.send(&registration("bb", 0, 1, &["TBW102", "%RETRY%g"]));
    scene.expect(0, &["GROUP_EMPTY"]);
    broker.ask(&unregistration("bb", 0));
    broker.ask(&BROKER.unregister());
    assert_output(&scene.run("forget ba"), 0, &[]);
    let status = scene.run("status");
    assert!(
        status.code == Some(0) && status.stdout.ends_with("no broker has registered.\n"),
        "{status:?}"
    );
}

#[test]
fn dropped_retry_topic_does_not_block_a_rolling_restart() {
    let mut scene = Scene::new();
    let with_retry = BROKER.register(1, &["t", "u", "%RETRY%g_deleted"]);
    scene.broker.ask(&with_retry);
    let scene = Scene::of(scene.site.restart());
    scene.expect(0, &[]);
    // The restarted server drops the topic after its grace period, while the others keep it.
    let servers = [scene.site.server, ready_server()];
    let _broker = confirm(&servers[1]);
    assert_output(&run("status", &list(&servers)), 0, &["All is well."]);
}

#[test]
fn copied_topics_of_a_retired_broker_belong_to_no_application() {
    let scene = Scene::new();
    let copied = ["t", "old", "rmq_sys_SYNC_BROKER_MEMBER_old"];
    let mut broker = scene.send(&registration_with("bb", 0, 1, &copied, |topic| {
        if topic.name == copied[2] {
            topic.perm = 1;
        }
    }));
    scene.expect(0, &[]);
    assert_output(&scene.run("drain bb"), 0, &[]);
    broker.ask(&unregistration("bb", 0));
    scene.expect(0, &["BROKER_DRAINED"]);
}

#[test]
fn read_only_topic_is_a_problem_only_if_a_broker_is_the_cause() {
    let scene = Scene::new();
    let mut reader = scene.send(&registration_with("bb", 0, 1, &["archive"], |topic| {
        topic.perm = 4
    }));
    scene.expect(0, &["TOPIC_READ_ONLY"]);
    scene
        .send(&registration("bc", 0, 1, &["archive"]))
        .ask(&unregistration("bc", 0));
    scene.expect(1, &["TOPIC_UNWRITABLE", "BROKER_STOPPED"]);
    assert_output(&scene.run("forget bc"), 0, &[]);
    scene.expect(0, &["TOPIC_READ_ONLY"]);
    reader.ask(&Request::new(205).with("brokerName", "ba"));
    scene.expect(1, &["TOPIC_UNWRITABLE", "TOPIC_READ_ONLY"]);
}

#[test]
fn former_master_is_named_by_its_address() {
    let scene = Scene::new();
    let [_master, mut slave] = [0, 2].map(|id| scene.send(&registration("bb", id, 1, &["t"])));
    slave.ask(
        &Broker {
            name: "bb",
            addr: "bb-2.example:10911",
        }
        .register(2, &["t", "bb"]),
    );
    scene.expect(1, &["BROKER_MISSING"]);
    assert_output(
        &scene.run("status"),
        1,
        &["bb (former master at bb-0.example:10911) is missing"],
    );
}

#[test]
#[ignore = "waits: a broker must omit a topic for up to 25 seconds"]
fn queues_count_only_where_the_broker_has_the_topic() {
    let scene = Scene::new();
    let controlled = |id, topics: &[&str]| {
        let mut request = registration("bb", id, 1, topics);
        if let Body::Register(spec) = &mut request.body {
            spec.data_version.as_mut().unwrap().state = 1;
        }
        request
    };
    let all = ["t", "u", "only", "typed"];
    let mut peers = [0, 1].map(|id| scene.send(&controlled(id, &all)));
    let mut register = |lists: [&[&str]; 2]| {
        for ((peer, topics), id) in peers.iter_mut().zip(lists).zip(0..) {
            peer.ask(&controlled(id, topics));
        }
    };
    register([&["u", "typed"], &["u"]]);
    sleep(Duration::from_millis(25_100));
    // The other master must not become overdue on a busy machine.
    scene.send(&BROKER.heartbeat());
    // Silence proves nothing.
    scene.expect(0, &[]);
    register([&["u", "typed"], &["u"]]);
    scene.expect(
        1,
        &[
            "MASTER_LACKS_TOPICS",
            "SLAVE_LACKS_TOPICS",
            "TOPIC_UNWRITABLE",
        ],
    );
    assert_output(
        &scene.run("why only"),
        1,
        &["no writable queue", "MASTER_LACKS_TOPICS"],
    );
    assert_output(
        &scene.run("why t"),
        1,
        &["queues fail", "does not have the topic"],
    );
    assert_output(
        &scene.run("why typed"),
        0,
        &["would fail after a failover: typed."],
    );
    assert!(!scene.run("why u").stdout.contains("LACKS"));
    assert_output(&scene.run("drain ba"), 1, &["writable queue"]);
    register([&all, &all]);
    scene.expect(0, &[]);
    assert_output(&scene.run("drain ba"), 0, &[]);
}

#[test]
#[ignore = "waits: a slave without a controller may omit a topic for 75 seconds"]
fn slave_without_a_topic_is_a_problem_only_if_it_can_take_over() {
    let cases = [
        ("false", 0, "REPLICA_LACKS_TOPICS"),
        ("true", 1, "SLAVE_LACKS_TOPICS"),
    ];
    let cases = cases.map(|(can_act, exit_code, check)| {
        let scene = Scene::new();
        let requests = [
            registration("bb", 0, 1, &["t"]),
            registration("bb", 1, 1, &[]),
        ]
        .map(|request| request.with("enableActingMaster", can_act));
        let peers = requests.each_ref().map(|request| scene.send(request));
        move || {
            // All brokers are late by now.
            let ([mut master, mut slave], _broker) = (peers, confirm(&scene.site.server));
            master.ask(&requests[0]);
            slave.ask(&requests[1]);
            scene.expect(exit_code, &[check]);
            let names_the_risk = scene.run("status").stdout.contains("if DLedger elected it");
            assert_eq!(names_the_risk, exit_code == 0);
        }
    });
    sleep(Duration::from_millis(75_100));
    for repeat_and_check in cases {
        repeat_and_check();
    }
}

#[test]
#[ignore = "waits: a master must omit a topic for eight seconds"]
fn version_query_proves_that_a_master_lacks_a_topic() {
    let scene = Scene::new();
    let mut master = scene.send(&registration("bb", 0, 1, &["t", "u"]));
    let mut request = registration("bb", 0, 2, &["t"]);
    master.ask(&request);
    sleep(Duration::from_millis(8100));
    scene.expect(0, &[]);
    if let Body::Register(spec) = &mut request.body {
        request.body = Body::DataVersion(spec.data_version.take().unwrap());
    }
    request.code = 322;
    master.ask(&request);
    scene.expect(1, &["MASTER_LACKS_TOPICS"]);
}
