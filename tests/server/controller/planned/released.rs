//! The switch records of earlier releases keep their meaning.

use std::fs;

use super::scene::{OWNERS, Scene};
use testkit::harness::{Home, TEST_TIMEOUT, wait_until};

/// Both servers start with these KV tables and times, which they keep in the returned folders.
fn upgraded(tables: &[u8], times: &[u8]) -> ([Home; 2], Scene) {
    let homes = [Home::new(), Home::new()];
    let [first, second] = homes.each_ref().map(|home| {
        fs::write(home.path("kvConfig.json"), tables).unwrap();
        fs::write(home.path("kvConfig.json.times"), times).unwrap();
        home.path("kvConfig.json").display().to_string()
    });
    let scene = Scene::with(&[("kvConfigPath", &first)], &[("kvConfigPath", &second)]);
    (homes, scene)
}

fn assert_switch_restores_the_operators_drain(scene: &Scene) {
    scene
        .start("ba --to 1")
        .ends(0, &["ending the drain of ba"]);
    scene.assert_state(1, ["readonly"; 2]);
    assert_eq!(scene.values(OWNERS, "ba"), ["", ""]);
}

/// An operator had made `ba` read-only. A switch of 0.4.0 away from 127.0.0.1 then hid it, and was killed.
#[test]
#[ignore = "waits: a switch waits for the election of a killed one"]
fn a_switch_ends_the_drain_that_a_killed_switch_of_0_4_0_has_left() {
    let (_homes, scene) = upgraded(
        include_bytes!("../../observe/released/0.4.0/kvConfig.json"),
        include_bytes!("../../observe/released/0.4.0/kvConfig.json.times"),
    );
    assert_eq!(scene.values("n", "k"), ["väl"; 2]);
    scene
        .start("--away-from 127.0.0.2")
        .ends(1, &["a switch away from 127.0.0.1"]);
    // The record has no lease, so the group stays hidden.
    assert_eq!(scene.permissions(), [None; 2]);
    assert_switch_restores_the_operators_drain(&scene);
}

/// An operator had made `ba` read-only. A switch of 0.5.0 then hid it, and renewed its lease of 15 seconds once.
#[test]
#[ignore = "waits: a switch waits for the election of a killed one"]
fn a_lease_of_0_5_0_expires_and_a_switch_ends_its_drain() {
    let (_homes, scene) = upgraded(
        include_bytes!("../../observe/released/0.5.0/kvConfig.json"),
        include_bytes!("../../observe/released/0.5.0/kvConfig.json.times"),
    );
    wait_until("the expiry", TEST_TIMEOUT, || {
        scene.permissions() == [Some(4); 2]
    });
    scene.assert_state(1, ["hide"; 2]);
    assert_switch_restores_the_operators_drain(&scene);
}
