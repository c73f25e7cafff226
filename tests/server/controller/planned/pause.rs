//! `--pause-consumers`.

use std::time::{Duration, Instant};

use super::scene::{MARKS, Scene};
use testkit::requests::put_kv;

#[test]
#[ignore = "waits: until consumers would have left"]
fn the_group_is_hidden_until_its_retries_have_stopped() {
    let scene = Scene::new();
    scene.master.state().retries = Some(5);
    scene.second.connect().ask(&put_kv(MARKS, "ba", "readonly"));
    let began = Instant::now();
    let mut run = scene.start("ba --pause-consumers --client-poll 6s");
    run.wait_for("it has retries of billing");
    assert!(began.elapsed() >= Duration::from_secs(36));
    scene.assert_state(1, ["hide"; 2]);
    scene.master.state().retries = Some(0);
    scene.promote(&mut run);
    run.ends(
        0,
        &[
            "again with --to 2, or run: namesrv drain ba",
            "has its earlier drain again",
        ],
    );
    scene.assert_state(2, ["", "readonly"]);
}

#[test]
#[ignore = "waits: a new controller needs a second to lead"]
fn settings_under_which_messages_are_lost_all_the_same_are_refused() {
    let scene = Scene::new();
    scene.master.state().config =
        "allAckInSyncStateSet=true\ntransactionCheckInterval=6000\ntransactionCheckMax=15\n";
    scene.assert_refuses("ba --pause-consumers", "an open transaction after 90 s");
    scene.start("ba --dry-run").ends(0, &["would switch ba"]);
    scene.master.state().config = "allAckInSyncStateSet=true\npopConsumerKVServiceEnable=true\n";
    scene.assert_refuses("ba --pause-consumers", "popConsumerKVServiceEnable");
}
