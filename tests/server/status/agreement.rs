//! `status`, `why` and the metrics give one verdict on states in which clients fail, and on their healthy twins.

use super::assert_output;
use super::checks::Scene;
use crate::observe::cluster::{registration, unregistration};
use crate::observe::site::{column, without_lag};

#[track_caller]
fn assert_why_has(scene: &Scene, topic: &str, codes: &[&str]) {
    let why = scene.site.json(&format!("/why?topic={topic}"));
    assert_eq!(column(&without_lag(&why["checks"]), "code"), codes);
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
