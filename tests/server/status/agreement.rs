//! `status`, `why` and the metrics give one verdict on states in which clients fail, and on their healthy twins.

use super::assert_output;
use super::checks::Scene;
use crate::observe::cluster::registration_with;
use crate::observe::site::column;
use crate::recovery::ready_site;
use testkit::requests::put_kv;

#[track_caller]
fn assert_why_has(scene: &Scene, topic: &str, codes: &[&str]) {
    let why = scene.site.json(&format!("/why?topic={topic}"));
    assert_eq!(column(&why["checks"], "code"), codes);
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
        &["bb (0 read, 8 write)", "QUEUES_UNREAD: Run"],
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
