//! Topics with a route, and the reasons why producers do not use some of its queues.

use super::scene::{Scene, master, member};

#[test]
fn unwritable_topic_has_a_reason_for_each_broker() {
    let mut scene = Scene::new();
    let headless = master("headless", &["t"]);
    scene.register(&member("headless", 1, &[]));
    scene.register(&master("wiped", &["t"]));
    scene.register(&master("empty", &[]).with("t", (8, 0, 6)));
    scene.wipe_write_perm("wiped");
    scene.register(&headless);
    scene.kill(&headless);
    scene.why("t", "unwritable");
    scene.order("t", "wiped:4");
    scene.why("t", "ok");
    scene.status(&["BROKER_MISSING", "NO_MASTER"]);
    scene.assert_transcript("obstacles");
}

#[test]
fn zone_can_hide_a_topic() {
    let mut scene = Scene::new();
    scene.register(&master("e", &["t", "u"]).in_zone("east"));
    scene.register(&master("w", &["u"]).in_zone("west"));
    scene.why_in_zone("t", Some("west"), "hidden_by_zone");
    scene.why_in_zone("u", Some("WEST"), "ok");
    scene.why("t", "ok");
    scene.assert_transcript("zones");
}

#[test]
fn drained_and_hidden_brokers_are_named_with_the_sender() {
    let mut scene = Scene::new();
    let topics = ["both", "only-a", "%RETRY%g", "RMQ_SYS_TRANS_HALF_TOPIC"];
    scene.register(&master("a", &topics));
    scene.register(&master("b", &["both", "only-b"]));
    scene.drain("a");
    scene.why("only-a", "unwritable");
    scene.why("both", "ok");
    scene.status(&["TOPIC_UNWRITABLE", "BROKER_DRAINED"]);
    scene.hide("b");
    scene.why("only-b", "hidden_by_drain");
    scene.why_in_zone("only-b", Some("east"), "hidden_by_drain");
    scene.why("both", "unwritable");
    scene.assert_transcript("drains");
}

#[test]
fn drain_is_not_the_only_reason_if_the_other_broker_has_died() {
    let mut scene = Scene::new();
    scene.register(&master("a", &["t"]));
    scene.register(&master("b", &["t"]));
    scene.drain("a");
    scene.kill(&master("b", &[]));
    scene.why("t", "unwritable");
    scene.wipe_write_perm("a");
    scene.why("t", "unwritable");
    scene.assert_transcript("drain_and_death");
}

#[test]
fn ordered_topic_is_judged_by_the_brokers_that_its_configuration_names() {
    let mut scene = Scene::new();
    scene.register(&master("alive", &["t"]));
    scene.register(&master("dead", &["t"]));
    scene.kill(&master("dead", &[]));
    for (conf, verdict, code) in [
        ("dead:8", "unwritable", "TOPIC_UNWRITABLE"),
        ("alive", "unwritable", "TOPIC_UNWRITABLE"),
        ("alive:8;dead:8", "partly_writable", "TOPIC_PARTLY_WRITABLE"),
        ("alive:10", "partly_writable", "TOPIC_PARTLY_WRITABLE"),
    ] {
        scene.order("t", conf);
        scene.why("t", verdict);
        scene.status(&["BROKER_MISSING", "BROKER_MISSING", code]);
    }
    scene.assert_transcript("ordered_topic");
}

#[test]
fn group_without_a_master_does_not_make_a_shared_topic_read_only() {
    let mut scene = Scene::healthy();
    scene.register(&master("bb", &["t"]));
    scene.register(&member("bb", 1, &["t"]));
    scene.kill(&master("bb", &[]));
    scene.status(&["BROKER_MISSING", "NO_MASTER"]);
    scene.why("t", "ok");
    scene.why("u", "ok");
    scene.assert_transcript("no_master");
}

#[test]
fn broker_name_whose_slave_has_brought_the_topic_back_is_not_gone() {
    let mut scene = Scene::new();
    scene.register(&master("b", &["orders"]));
    scene.kill(&master("b", &[]));
    let mut slave = member("b", 1, &["orders"]);
    slave.can_act_as_master = Some(false);
    scene.register(&slave);
    scene.why("orders", "unwritable");
    scene.assert_transcript("topic_of_a_slave");
}
