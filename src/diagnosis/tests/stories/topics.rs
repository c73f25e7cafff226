//! Topics whose configuration fails clients, and brokers that lack topics.

use super::scene::{Broker, Scene, master, member};

#[test]
fn queues_without_readers_are_a_problem_unless_the_topic_is_write_only() {
    let mut scene = Scene::healthy();
    let cases: [(_, _, _, &[&str]); 7] = [
        ("own", (16, 8, 6), "ok", &[]),
        ("own", (8, 16, 6), "ok", &["QUEUES_UNREAD"]),
        ("own", (8, 8, 2), "ok", &["TOPIC_WRITE_ONLY"]),
        ("own", (8, 16, 4), "unwritable", &["TOPIC_READ_ONLY"]),
        ("own", (16, 16, 6), "ok", &[]),
        ("%RETRY%g", (1, 2, 6), "ok", &[]),
        // Consumers read this topic at the other broker.
        ("t", (8, 8, 2), "ok", &["QUEUES_UNREAD"]),
    ];
    for (topic, queues, verdict, codes) in cases {
        scene.register(&master("bb", &["u", "own"]).with(topic, queues));
        scene.status(codes);
        scene.why(topic, verdict);
    }
    scene.why("u", "ok");
    scene.assert_transcript("unread_queues");
}

#[test]
fn ordered_topic_has_unread_queues_only_where_its_producers_write() {
    let mut scene = Scene::new();
    scene.register(&master("bb", &[]).with("own", (8, 16, 6)));
    scene.order("own", "bb:8");
    scene.status(&[]);
    scene.order("own", "bb:9");
    scene.status(&["QUEUES_UNREAD"]);
    scene.assert_transcript("unread_ordered_queues");
}

#[test]
fn read_only_topic_is_a_problem_only_if_a_broker_is_the_cause() {
    let mut scene = Scene::healthy();
    scene.register(&master("bb", &[]).with("archive", (8, 8, 4)));
    scene.status(&["TOPIC_READ_ONLY"]);
    scene.register(&master("bc", &["archive"]));
    scene.unregister(&master("bc", &[]));
    scene.status(&["TOPIC_UNWRITABLE", "BROKER_STOPPED"]);
    scene.forget("bc");
    scene.status(&["TOPIC_READ_ONLY"]);
    scene.wipe_write_perm("ba");
    scene.status(&["TOPIC_UNWRITABLE", "TOPIC_READ_ONLY"]);
    scene.assert_transcript("read_only_topic");
}

#[test]
fn queues_count_only_where_the_broker_has_the_topic() {
    let mut scene = Scene::healthy();
    let register = |scene: &mut Scene, lists: [&[&str]; 2]| {
        for (topics, id) in lists.into_iter().zip(0..) {
            scene.register(&Broker {
                state_version: 1,
                ..member("bb", id, topics)
            });
        }
    };
    let all = ["t", "u", "only", "typed"];
    register(&mut scene, [&all, &all]);
    register(&mut scene, [&["u", "typed"], &["u"]]);
    scene.wait(25);
    // Silence proves nothing.
    scene.status(&[]);
    register(&mut scene, [&["u", "typed"], &["u"]]);
    scene.status(&[
        "MASTER_LACKS_TOPICS",
        "SLAVE_LACKS_TOPICS",
        "TOPIC_UNWRITABLE",
    ]);
    scene.why("only", "unwritable");
    scene.why("t", "partly_writable");
    scene.why("typed", "ok");
    scene.why("u", "ok");
    register(&mut scene, [&all, &all]);
    scene.status(&[]);
    scene.log();
    scene.assert_transcript("lacking_topics");
}

#[test]
fn slave_without_a_topic_is_a_problem_only_if_it_can_take_over() {
    let mut scene = Scene::new();
    let mut slaves = Vec::new();
    for (name, can_act) in [("plain", false), ("acting", true)] {
        let [master, slave] = [master(name, &["t"]), member(name, 1, &[])].map(|broker| Broker {
            can_act_as_master: Some(can_act),
            ..broker
        });
        scene.register(&master);
        scene.register(&slave);
        slaves.push(slave);
    }
    scene.wait(60);
    slaves.iter().for_each(|slave| scene.register(slave));
    scene.status(&[]);
    scene.wait(15);
    slaves.iter().for_each(|slave| scene.register(slave));
    scene.status(&["SLAVE_LACKS_TOPICS", "REPLICA_LACKS_TOPICS"]);
    scene.assert_transcript("lacking_slaves");
}

#[test]
fn master_that_may_create_a_lacking_topic_is_still_a_problem() {
    let mut scene = Scene::healthy();
    scene.register(&master("bb", &["t", "own", "TBW102"]));
    scene.register(&master("bb", &["TBW102"]));
    scene.wait(8);
    scene.register(&master("bb", &["TBW102"]));
    scene.status(&["MASTER_LACKS_TOPICS", "TOPIC_UNWRITABLE"]);
    scene.why("t", "partly_writable");
    scene.why("own", "unwritable");
    scene.assert_transcript("lacking_creator");
}

#[test]
fn last_line_names_the_master_that_has_returned_with_an_empty_disk() {
    let mut scene = Scene::new();
    scene.register(&member("b", 1, &["orders"]));
    scene.register(&master("b", &["orders"]));
    scene.kill(&master("b", &[]));
    scene.register(&master("b", &[]));
    scene.why("orders", "unwritable");
    scene.wait(8);
    scene.register(&master("b", &[]));
    scene.log();
    scene.assert_transcript("empty_disk");
}
