//! Several groups in one command, and `--to-host`.

use super::scene::Scene;
use crate::controller::ask_all;

#[test]
#[ignore = "waits: a new controller needs a second to lead"]
fn named_groups_move_to_a_host_once_their_brokers_there_are_in_sync() {
    let scene = Scene::new();
    let (of_c, of_d) = (["t", "pair"], ["u", "pair"]);
    let (c, d) = (scene.add_group("bc", &of_c), scene.add_group("bd", &of_d));
    let args = "bc bd bc --to-host 127.0.0.2";
    let groups = [(c.each_ref(), &of_c[..]), (d.each_ref(), &of_d)];
    let plan = ["drain 1 of 2: bc\n", "drain 2 of 2: bd\n"];
    scene.while_following(&groups, || scene.start(args).ends(0, &plan));
    scene
        .start(args)
        .ends(0, &["already the master of bc", "already the master of bd"]);

    let (mut peer, master) = (scene.node.connect(), &scene.master.member);
    ask_all(&mut peer, &[master.change_set(1, &[1], 2)]);
    let mut run = scene.start(&format!("ba {args}"));
    run.wait_for("is down, or not in the sync-state set");
    scene.assert_state(1, ["", ""]);
    ask_all(&mut peer, &[master.change_set(1, &[1, 2], 3)]);
    scene.promote(&mut run);
    run.ends(0, &["drain 1 of 1: ba\n"]);
    assert_eq!(
        ["ba", "bc", "bd"].map(|it| scene.node.master_of(it)),
        [(Some(2), 2); 3]
    );
}

#[test]
#[ignore = "waits: a new controller needs a second to lead"]
fn a_wrong_group_or_target_switches_nothing() {
    let scene = Scene::new();
    scene.assert_refuses(
        "ba bb --to-host 127.0.0.2",
        "bb: the controller does not know bb",
    );
    scene.assert_refuses(
        "--away-from 127.0.0.1 --to-host 127.0.0.3",
        "has no broker on 127.0.0.3",
    );
    scene
        .start("--away-from 127.0.0.1 --to-host localhost")
        .ends(255, &["the same host"]);
    scene.start("--to-host 127.0.0.2").ends(2, &["BROKER_NAME"]);
    scene
        .start("ba --to 2 --to-host 127.0.0.2")
        .ends(2, &["cannot be used with"]);
    scene
        .start("ba --to-host 127.0.0.2:1")
        .ends(2, &["without a port"]);
    scene.assert_switches(
        "--away-from 127.0.0.1 --to-host 127.0.0.2",
        &[&format!(
            "run: namesrv controller switch ba --to-host 127.0.0.1 --client-poll=0ms {} -c namesrv.properties",
            scene.addresses().replace(';', " ")
        )],
    );
}
