//! Topics without a route.

use super::scene::{Scene, master, member};

#[test]
fn lost_topic_names_its_last_broker_and_the_time() {
    let mut scene = Scene::new();
    let [first, last] = ["first", "last"].map(|name| master(name, &["t"]));
    scene.register(&first);
    scene.register(&last);
    scene.kill(&first);
    scene.why("t", "ok");
    scene.kill(&last);
    scene.why("t", "lost");
    scene.status(&["BROKER_MISSING", "BROKER_MISSING", "TOPIC_LOST"]);
    scene.register(&master("last", &[]));
    scene.why("t", "lost");
    scene.assert_transcript("lost_topic");
}

#[test]
fn removed_topics_say_how() {
    let mut scene = Scene::new();
    scene.configure(|it| it.delete_topic_with_broker_registration = true);
    scene.register(&master("b", &["t", "u"]));
    scene.register(&master("b", &["u"]));
    scene.why("t", "removed");
    scene.unregister(&master("b", &[]));
    scene.why("u", "removed");
    scene.assert_transcript("removed_topics");
}

#[test]
fn unregistered_broker_is_no_problem_but_the_loss_of_its_topic_is() {
    let mut scene = Scene::healthy();
    let (polite, slow) = (master("polite", &["t"]), master("slow", &["v", "w"]));
    scene.register(&polite);
    scene.unregister(&polite);
    scene.status(&["BROKER_STOPPED"]);
    scene.register(&slow);
    scene.kill(&slow);
    scene.delete("w");
    scene.status(&[
        "BROKER_MISSING",
        "BROKER_MISSING",
        "TOPIC_LOST",
        "BROKER_STOPPED",
    ]);
    scene.why("w", "deleted");
    scene.unregister(&slow);
    scene.status(&["TOPIC_LOST", "BROKER_STOPPED"]);
    scene.assert_transcript("unregistered_broker");
}

#[test]
fn only_topics_of_applications_count_as_lost() {
    let mut scene = Scene::new();
    let topics = [
        "t",
        "%RETRY%group_t",
        "%RETRY%group+t",
        "TBW102",
        "c",
        "c_REPLY_TOPIC",
    ];
    scene.register(&master("b", &topics));
    scene.kill(&master("b", &[]));
    scene.status(&["BROKER_MISSING", "BROKER_MISSING", "TOPIC_LOST"]);
    scene.register(&master("b", &["t"]));
    scene.status(&[]);
    scene.assert_transcript("lost_system_topics");
}

#[test]
fn topics_of_a_renamed_broker_are_forgotten_by_its_old_name() {
    let mut scene = Scene::healthy();
    scene.register(&master("new", &["t"]).at("ba-0:10911"));
    scene.status(&["TOPIC_LOST"]);
    scene.forget("ba");
    scene.status(&[]);
    scene.assert_transcript("renamed_broker");
}

#[test]
fn copied_topics_of_a_retired_broker_belong_to_no_application() {
    let mut scene = Scene::healthy();
    let copy = master("bb", &["t", "old"]).with("rmq_sys_SYNC_BROKER_MEMBER_old", (8, 8, 1));
    scene.register(&copy);
    scene.status(&[]);
    scene.drain("bb");
    scene.status(&["BROKER_DRAINED"]);
    scene.unregister(&copy);
    scene.status(&["BROKER_DRAINED"]);
    scene.assert_transcript("copied_topics");
}

#[test]
fn why_names_both_causes_of_a_read_only_topic_and_remembers_a_forgotten_one() {
    let mut scene = Scene::new();
    let [master, slave] = [0, 1].map(|id| member("b", id, &[]).with("archive", (8, 8, 4)));
    scene.register(&master);
    scene.register(&slave);
    scene.kill(&master);
    scene.why("archive", "unwritable");
    scene.kill(&slave);
    scene.why("archive", "lost");
    scene.forget("b");
    scene.why("archive", "removed");
    scene.assert_transcript("lost_read_only_topic");
}

#[test]
fn nobody_is_told_to_create_a_system_topic() {
    let mut scene = Scene::new();
    scene.register(&master("b", &["t", "TBW102"]));
    for topic in [
        "RMQ_SYS_TRACE_TOPIC",
        "rmq_sys_wheel_timer",
        "SCHEDULE_TOPIC_XXXX",
        "%DLQ%group",
        "%LMQ%device-7",
    ] {
        scene.why(topic, "never_seen");
    }
    scene.assert_transcript("unknown_system_topics");
}

#[test]
fn same_name_in_another_namespace_is_the_first_advice() {
    let mut scene = Scene::new();
    let topics = [
        "orders_eu",
        "orders_us",
        "orders_cn",
        "orders_jp",
        "orders_in",
        "online-shop%orders",
    ];
    scene.register(&master("shop", &topics));
    scene.why("orders", "never_seen");
    scene.assert_transcript("other_namespace");
}

#[test]
fn why_allows_for_automatic_creation_of_an_absent_topic() {
    let mut scene = Scene::healthy();
    scene.why("new", "never_seen");
    scene.register(&master("bb", &["t", "TBW102"]));
    for topic in ["new", "%RETRY%g", "%LMQ%q"] {
        scene.why(topic, "never_seen");
    }
    scene.why("t", "ok");
    scene.assert_transcript("automatic_creation");
}

#[test]
fn silent_master_is_overdue_then_late_then_missing_since_its_last_sign_of_life() {
    let mut scene = Scene::new();
    let broker = master("b", &["orders"]);
    scene.register(&broker);
    scene.freeze(&broker);
    scene.wait(149);
    scene.why("orders", "lost");
    scene.register(&broker);
    scene.log();
    scene.assert_transcript("outage_by_silence");
}
