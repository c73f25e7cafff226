//! Brokers that fall silent, leave, or return as another one.

use super::scene::{Broker, Scene, master, member};

#[test]
fn frozen_broker_is_a_problem_once_it_is_late() {
    let mut scene = Scene::healthy();
    let [master, slave] = [0, 1].map(|id| member("bb", id, &["own"]));
    scene.register(&master);
    scene.register(&slave);
    // A late master also has a finding about the topic that only it can serve.
    for (broker, codes) in [(master, &["BROKER_LATE"; 2][..]), (slave, &["BROKER_LATE"])] {
        scene.freeze(&broker);
        scene.wait(76);
        scene.status(codes);
        scene.why("own", "ok");
        scene.why("t", "ok");
        scene.register(&broker);
        scene.status(&[]);
    }
    scene.log();
    scene.assert_transcript("late_brokers");
}

#[test]
fn master_that_registers_once_a_minute_is_no_problem() {
    let (mut scene, broker) = (Scene::healthy(), master("ba", &["t", "u"]));
    scene.freeze(&broker);
    scene.wait(35);
    scene.status(&[]);
    scene.wait(1);
    scene.status(&["MASTER_OVERDUE"]);
    scene.why("t", "ok");
    scene.register(&broker);
    scene.status(&[]);
    scene.assert_transcript("overdue_master");
}

#[test]
fn former_master_is_named_by_its_address() {
    let mut scene = Scene::healthy();
    scene.register(&master("bb", &["t"]));
    scene.register(&member("bb", 2, &["t"]));
    scene.register(&master("bb", &["t"]).at("bb-2:10911"));
    scene.status(&["BROKER_MISSING"]);
    scene.assert_transcript("former_master");
}

#[test]
fn remedy_names_broker_name_if_another_name_has_the_address() {
    let mut scene = Scene::healthy();
    let (killed, stopped) = (master("3f9a", &["t"]), master("5e2b", &["t"]));
    let codes = ["BROKER_MISSING", "BROKER_MISSING", "BROKER_STOPPED"];
    scene.register(&killed);
    scene.register(&stopped);
    scene.kill(&killed);
    scene.unregister(&stopped);
    scene.status(&codes);
    scene.register(&master("77c1", &["t"]).at(&killed.addr));
    scene.register(&master("90d4", &["t"]).at(&stopped.addr));
    scene.status(&codes);
    scene.assert_transcript("inherited_address");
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
    let mut scene = Scene::healthy();
    for (steps, name) in returns.into_iter().zip(["g1", "g2", "g3", "g4"]) {
        let old = |id| member(name, id, &["t"]);
        let pod = |number: usize, id| old(id).at(&format!("{name}-new-{number}:10911"));
        [0, 1, 3]
            .into_iter()
            .for_each(|id| scene.register(&old(id)));
        [0, 1, 3].into_iter().for_each(|id| scene.kill(&old(id)));
        let (&(last_pod, last_id), earlier) = steps.split_last().unwrap();
        for &(number, id) in earlier {
            scene.register(&pod(number, id));
        }
        scene.status(&["BROKER_MISSING"]);
        scene.register(&pod(last_pod, last_id));
        scene.status(&[]);

        // The newcomer does not cover a later loss.
        for (number, id) in [(0, 0), (1, 2), (2, 3)] {
            scene.kill(&pod(number, id));
        }
        [0, 2].into_iter().for_each(|id| scene.register(&old(id)));
        scene.status(&["BROKER_MISSING"]);
        [0, 2].into_iter().for_each(|id| scene.kill(&old(id)));
        scene.forget(name);
    }
    scene.assert_transcript("new_addresses");
}

#[test]
fn second_dead_slave_stays_missing_after_a_replacement_and_a_restart_of_the_master() {
    let mut scene = Scene::healthy();
    let broker = |id| member("bb", id, &["t"]);
    (0..3).for_each(|id| scene.register(&broker(id)));
    (1..3).for_each(|id| scene.kill(&broker(id)));
    scene.register(&broker(3));
    scene.forget(&broker(1).addr);
    scene.unregister(&broker(0));
    scene.register(&broker(0));
    scene.status(&["BROKER_MISSING"]);
    scene.register(&broker(4));
    scene.status(&[]);
    scene.assert_transcript("replaced_slaves");
}

#[test]
fn zone_is_named_after_a_restart_and_only_if_all_missing_brokers_have_it() {
    let mut scene = Scene::healthy();
    let codes = ["BROKER_MISSING"; 2];
    let lose = |scene: &mut Scene, broker: Broker| {
        scene.register(&broker);
        scene.kill(&broker);
    };
    lose(&mut scene, master("b0", &["t"]).in_zone("rack-7"));
    scene.status(&codes);
    lose(&mut scene, master("b1", &["t"]).in_zone("rack-7"));
    scene.restart();
    scene.register(&master("ba", &["t", "u"]));
    scene.status(&codes);
    for other in [master("b2", &["t"]).in_zone("rack-8"), master("b2", &["t"])] {
        lose(&mut scene, other);
        scene.status(&codes);
    }
    scene.assert_transcript("missing_in_zone");
}

#[test]
fn broker_that_returns_in_another_cluster_is_not_missing_but_a_namesake_hides_none() {
    let mut scene = Scene::new();
    let [moved, dead] = ["moved", "dead"].map(|name| master(name, &["t"]));
    for broker in [&moved, &dead] {
        scene.register(broker);
        scene.kill(broker);
    }
    for broker in [moved, dead.at("namesake:1")] {
        scene.register(&Broker {
            cluster: "other",
            ..broker
        });
    }
    scene.status(&["BROKER_MISSING"]);
    scene.restart();
    scene.status(&["BROKER_MISSING", "BROKER_UNCONFIRMED"]);
    scene.assert_transcript("other_cluster");
}
