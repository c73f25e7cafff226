//! `status`, `why` and the metrics give one verdict on states in which clients fail, and on their healthy twins.

use std::thread::sleep;
use std::time::Duration;

use super::checks::Scene;
use super::{assert_output, confirm};
use crate::observe::cluster::{registration, registration_with, unregistration};
use crate::observe::site::{column, without_lag};
use crate::recovery::ready_site;
use testkit::requests::put_kv;

#[track_caller]
fn assert_why_has(scene: &Scene, topic: &str, codes: &[&str]) {
    let why = scene.site.json(&format!("/why?topic={topic}"));
    assert_eq!(column(&without_lag(&why["checks"]), "code"), codes);
}

#[test]
fn queues_without_readers_are_a_problem_unless_the_topic_is_write_only() {
    let scene = Scene::new();
    let mut broker = scene.site.server.connect();
    let cases: [(&str, _, _, &[&str]); 7] = [
        ("own", (16, 8, 6), 0, &[]),
        ("own", (8, 16, 6), 1, &["QUEUES_UNREAD"]),
        ("own", (8, 8, 2), 0, &["TOPIC_WRITE_ONLY"]),
        ("own", (8, 16, 4), 0, &["TOPIC_READ_ONLY"]),
        ("own", (16, 16, 6), 0, &[]),
        ("%RETRY%g", (1, 2, 6), 0, &[]),
        // Consumers read this topic at the other broker.
        ("t", (8, 8, 2), 1, &["QUEUES_UNREAD"]),
    ];
    for ((name, shape, exit_code, codes), version) in cases.into_iter().zip(1..) {
        broker.ask(&registration_with(
            "bb",
            0,
            version,
            &["u", name],
            |topic| {
                if topic.name == name {
                    (topic.read, topic.write, topic.perm) = shape;
                }
            },
        ));
        scene.expect(exit_code, codes);
        assert_why_has(&scene, &name.replace('%', "%25"), codes);
        assert_why_has(&scene, "u", &[]);
    }
    assert_output(
        &scene.run("why t"),
        0,
        &[
            "bb (0 read, 8 write)",
            "QUEUES_UNREAD: Run",
            "-t t -r 8 -w 8 -p 6 -o false",
        ],
    );
}

#[test]
fn ordered_topic_has_unread_queues_only_where_its_producers_write() {
    let scene = Scene::of(ready_site(&[("orderMessageEnable", "true")]));
    let _broker = scene.send(&registration_with("bb", 0, 1, &["own"], |topic| {
        topic.write = 16
    }));
    scene.send(&put_kv("ORDER_TOPIC_CONFIG", "own", "bb:8"));
    scene.expect(0, &[]);
    scene.send(&put_kv("ORDER_TOPIC_CONFIG", "own", "bb:9"));
    scene.expect(1, &["QUEUES_UNREAD"]);
}

#[test]
fn frozen_broker_is_a_problem_once_it_is_late() {
    let scene = Scene::of(ready_site(&[("scanNotActiveBrokerInterval", "3600000")]));
    let mut peers = [0, 1].map(|id| scene.send(&registration("bb", id, 1, &["own"])));
    scene.expect(0, &[]);
    for (id, role) in [(0, "master"), (1, "slave")] {
        let (peer, request) = (&mut peers[id as usize], registration("bb", id, 1, &["own"]));
        peer.ask(&request.clone().with("heartbeatTimeoutMillis", "50"));
        // A late master also has a finding about the topic that only it can serve.
        let codes = &["BROKER_LATE"; 2][id as usize..];
        scene.expect(1, codes);
        assert_why_has(&scene, "own", codes);
        assert_why_has(&scene, "t", &[]);
        let why = scene.run("why own");
        assert_output(
            &why,
            0,
            &[&format!("is overdue: bb ({role} at"), "BROKER_LATE: Check"],
        );
        assert_eq!(why.stdout.contains("8 writable queues may fail"), id == 0);
        peer.ask(&request);
        scene.expect(0, &[]);
    }
}

#[test]
#[ignore = "waits: a master is overdue after 35 seconds"]
fn master_that_registers_once_a_minute_is_no_problem() {
    let scene = Scene::new();
    sleep(Duration::from_millis(35_100));
    scene.expect(0, &["MASTER_OVERDUE"]);
    assert_why_has(&scene, "t", &["MASTER_OVERDUE"]);
    assert_output(&scene.run("why t"), 0, &["8 writable queues may fail"]);
    let _broker = confirm(&scene.site.server);
    scene.expect(0, &[]);
}

#[test]
fn group_without_a_master_does_not_make_a_shared_topic_read_only() {
    let scene = Scene::new();
    let [master, _slave] = [0, 1].map(|id| scene.send(&registration("bb", id, 1, &["t"])));
    drop(master);
    scene.expect(1, &["BROKER_MISSING", "NO_MASTER"]);
    assert_why_has(&scene, "t", &["BROKER_MISSING", "NO_MASTER"]);
    assert_why_has(&scene, "u", &[]);
    assert_output(
        &scene.run("status"),
        1,
        &["has no master, and takes no sends: bb."],
    );
}

#[test]
fn stopped_broker_is_a_notice_until_it_returns_or_is_forgotten() {
    let scene = Scene::new();
    let mut peers = [0, 1].map(|id| scene.send(&registration("bb", id, 1, &["t"])));
    let absent = "rocketmq_nameserver_absent_brokers{cluster=\"c\"} 1\n";
    let is_counted = || scene.site.get("/metrics").1.contains(absent);
    peers[1].ask(&unregistration("bb", 1));
    scene.expect(0, &["BROKER_STOPPED"]);
    assert_why_has(&scene, "t", &["BROKER_STOPPED"]);
    assert_why_has(&scene, "u", &[]);
    assert_output(
        &scene.run("status"),
        0,
        &["1 broker is stopped: bb (slave 1 at bb-1.example:10911)."],
    );
    assert!(is_counted());
    peers[1].ask(&registration("bb", 1, 1, &["t"]));
    scene.expect(0, &[]);
    assert!(!is_counted());

    let [_master, slave] = peers;
    drop(slave);
    scene.expect(1, &["BROKER_MISSING"]);
    assert!(is_counted());
    assert_output(&scene.run("forget bb-1.example:10911"), 0, &[]);
    assert!(!is_counted());
}

#[test]
fn remedy_names_broker_name_if_another_name_has_the_address() {
    for (is_stopped, exit_code, codes) in [
        (false, 1, &["BROKER_MISSING", "BROKER_MISSING"][..]),
        (true, 0, &["BROKER_STOPPED"]),
    ] {
        let scene = Scene::new();
        let remedies = || column(&scene.site.json("/status")["checks"], "remedy").concat();
        let mut old = scene.send(&registration("3f9a", 0, 1, &["t"]));
        if is_stopped {
            old.ask(&unregistration("3f9a", 0));
        }
        drop(old);
        scene.expect(exit_code, codes);
        assert!(!remedies().contains("brokerName"));
        let _new = scene
            .send(&registration("77c1", 0, 1, &["t"]).set("brokerAddr", "3f9a-0.example:10911"));
        scene.expect(exit_code, codes);
        assert!(remedies().contains("set its brokerName") && remedies().contains("forget 3f9a`"));
    }
}

/// DLedger's node `n` registers with the id `n + 1`, or with 0 as the leader.
#[test]
fn nobody_is_missing_from_a_group_that_has_returned_with_new_addresses_and_another_leader() {
    // Each step is a pod and its id. A pod may register as a follower before it wins the election.
    let returns: [&[(usize, i64)]; 4] = [
        &[(0, 0), (1, 2), (2, 3)],
        &[(1, 2), (0, 0), (2, 3)],
        &[(2, 3), (0, 0), (1, 2)],
        &[(1, 2), (0, 1), (0, 0), (2, 3)],
    ];
    let scene = Scene::new();
    for (steps, name) in returns.into_iter().zip(["g1", "g2", "g3", "g4"]) {
        let wait_for_missing = |count: usize| {
            scene.site.json_when("/status", |status| {
                status["lost"].as_array().unwrap().len() == count
            })
        };
        let mut pods = [(); 3].map(|()| scene.site.server.connect());
        drop([0, 1, 3].map(|id| scene.send(&registration(name, id, 1, &["t"]))));
        wait_for_missing(3);
        // The record has times in milliseconds.
        sleep(Duration::from_millis(2));
        for &(pod, id) in steps {
            assert_output(&scene.run("status"), 1, &["BROKER_MISSING"]);
            let address = format!("{name}-new-{pod}.example:10911");
            pods[pod].ask(&registration(name, id, 1, &["t"]).set("brokerAddr", &address));
        }
        scene.expect(0, &[]);

        // The newcomer does not cover a later loss.
        drop(pods);
        wait_for_missing(3);
        let back = [0, 2].map(|id| scene.send(&registration(name, id, 1, &["t"])));
        scene.expect(1, &["BROKER_MISSING"]);
        drop(back);
        wait_for_missing(3);
        assert_output(&scene.run(&format!("forget {name}")), 0, &[]);
    }
}

#[test]
fn why_allows_for_automatic_creation_of_an_absent_topic() {
    let scene = Scene::new();
    assert!(!scene.run("why new").stdout.contains("autoCreate"));
    let _broker = scene.send(&registration("bb", 0, 1, &["t", "TBW102"]));
    assert_output(
        &scene.run("why new"),
        1,
        &["first send creates the topic", ": bb."],
    );
    for topic in ["t", "%RETRY%g", "%LMQ%q"] {
        assert!(
            !scene
                .run(&format!("why {topic}"))
                .stdout
                .contains("autoCreate")
        );
    }
}

#[test]
#[ignore = "waits: a master must omit a topic for eight seconds"]
fn master_that_may_create_a_lacking_topic_is_still_a_problem() {
    let scene = Scene::new();
    let mut master = scene.send(&registration("bb", 0, 1, &["t", "own", "TBW102"]));
    let request = registration("bb", 0, 2, &["TBW102"]);
    master.ask(&request);
    sleep(Duration::from_millis(8100));
    master.ask(&request);
    scene.expect(1, &["MASTER_LACKS_TOPICS", "TOPIC_UNWRITABLE"]);
    assert_output(
        &scene.run("status"),
        1,
        &["clients can fail there", "Automatic creation", "of 5.3.3"],
    );
    for (topic, queues) in [("t", 16), ("own", 8)] {
        let summary = format!("sends to 8 of its {queues} queues may fail");
        assert_output(
            &scene.run(&format!("why {topic}")),
            1,
            &[&summary, "only 4 queues"],
        );
    }
}
