//! Brokers with their default `allAckInSyncStateSet=false`, whose master acknowledges each message alone.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::scene::{SECOND, Scene, Setup, block, cut, reject, repair};
use crate::controller::nodes::Response;
use crate::interop::peers::{Release, V5_3_3, V5_5_1};

fn setup(release: Release) -> Setup<'static> {
    Setup {
        broker_settings: &["allAckInSyncStateSet=false"],
        ..Setup::of(release)
    }
}

fn run(release: Release, script: impl FnOnce(&mut Scene)) {
    Scene::run(setup(release), script);
}

fn cut_slave(scene: &Scene) {
    cut(scene.broker(0), scene.broker(1));
}

fn assert_refused_for_lag(response: &Response) {
    let remark = response.header["remark"].as_str().unwrap_or_default();
    assert!(remark.contains("lags by at least"), "{response:?}");
}

fn keep_master_behind_firewall(scene: &mut Scene) {
    let (master, controllers) = (scene.broker(scene.master), scene.controllers());
    block(controllers[1], controllers[0]);
    cut(master, controllers[0]);
    cut(master, controllers[2]);
    cut_slave(scene);
    scene.longest_outage(55 * SECOND);
    scene.assert_no_loss();
    scene.nodes.wait_for_problem("cannot connect to the leader");
    scene.nodes.wait_for_problem("Such a master keeps its role");
    // Only the follower has seen the master's offsets.
    assert_refused_for_lag(&scene.designate_slave());
    scene.brokers.all[scene.master].kill();
    sleep(15 * SECOND);
    let status = scene.nodes.run("status");
    assert!(
        status.stdout.contains("no slave is both alive and in sync"),
        "{status:?}"
    );
}

fn wait_for_paused_slave(scene: &mut Scene) {
    let paused = scene.brokers.add_slave(&scene.nodes, &[]);
    cut_slave(scene);
    sleep(5 * SECOND);
    // No controller can save the last message of a master that is killed before a slave has copied it.
    scene.brokers.stop_producer();
    sleep(2 * SECOND);
    paused.signal("STOP");
    scene.brokers.all[scene.master].kill();
    sleep(5 * SECOND);
    paused.signal("CONT");
    assert_eq!(scene.brokers.lost_messages().len(), 0);
}

fn keep_master_without_controllers(scene: &mut Scene) {
    for controller in scene.controllers() {
        cut(scene.broker(scene.master), controller);
    }
    scene.longest_outage(30 * SECOND);
    let status = scene.nodes.run("status");
    for controller in scene.controllers() {
        repair(scene.broker(scene.master), controller);
    }
    scene.longest_outage(20 * SECOND);
    scene.assert_no_loss();
    assert!(status.stdout.contains("still grows"), "{status:?}");
}

fn keep_master_of_lost_group(scene: &mut Scene) {
    // The leader deposes nobody while it hears no broker at all.
    let _other = scene.simulate("other", "1");
    let slave_first = [1 - scene.master, scene.master].map(|index| scene.broker(index));
    for controller in scene.controllers() {
        slave_first.iter().for_each(|it| cut(*it, controller));
    }
    scene.longest_outage(25 * SECOND);
    for broker in slave_first {
        (scene.controllers().iter()).for_each(|it| repair(broker, *it));
        scene.longest_outage(15 * SECOND);
    }
    scene.assert_no_loss();
}

/// The slave must return between the master's timeout and its own. A broker looks for controllers only every three
/// seconds, so this takes several tries.
fn keep_master_whose_slave_has_a_gap(scene: &mut Scene) {
    let _other = scene.simulate("other", "1");
    let [master, slave] = [scene.master, 1 - scene.master].map(|index| scene.broker(index));
    for gap_ms in [6000, 6500, 7000, 6000, 6500] {
        for (action, broker, pause_ms) in [
            ("-A", master, 2000),
            ("-A", slave, gap_ms),
            ("-D", slave, 7000),
            ("-D", master, 8000),
        ] {
            (scene.controllers().iter()).for_each(|it| reject(action, broker, *it));
            sleep(Duration::from_millis(pause_ms));
        }
        let state = scene.brokers.state(&scene.nodes).unwrap();
        assert_eq!(state.master_epoch, 1, "after a gap of {gap_ms} ms");
    }
    scene.assert_no_loss();
}

fn refuse_lagging_slave(scene: &mut Scene) {
    cut_slave(scene);
    sleep(10 * SECOND);
    let response = scene.designate_slave();
    sleep(5 * SECOND);
    scene.assert_no_loss();
    assert_refused_for_lag(&response);
}

fn elect_healthy_slave(scene: &mut Scene) {
    for is_idle in [false, true] {
        if is_idle {
            scene.brokers.stop_producer();
        }
        sleep(22 * SECOND);
        let status = scene.nodes.run("status");
        assert_eq!(status.code, Some(0), "{status:?}");
        assert_eq!(scene.designate_slave().code, 0);
        scene.master = scene.brokers.wait_for_sync(&scene.nodes);
    }
    // A broker of 5.5.1 ends its heartbeats some seconds before it closes its connections. That close must count.
    let master = &mut scene.brokers.all[scene.master];
    master.terminate();
    master.wait_for_end();
    let ended_at = Instant::now();
    scene
        .brokers
        .wait_for_master(&scene.nodes, 1 - scene.master);
    assert!(ended_at.elapsed() < 4 * SECOND, "{:?}", ended_at.elapsed());
}

#[test]
#[ignore = "partitions: real brokers, for minutes"]
fn master_of_5_3_3_stays_behind_a_firewall() {
    run(V5_3_3, keep_master_behind_firewall);
}

#[test]
#[ignore = "partitions: real brokers, for minutes"]
fn master_of_5_5_1_stays_behind_a_firewall() {
    run(V5_5_1, keep_master_behind_firewall);
}

#[test]
#[ignore = "partitions: real brokers, for minutes"]
fn paused_slave_of_5_3_3_wins_with_the_longest_log() {
    run(V5_3_3, wait_for_paused_slave);
}

#[test]
#[ignore = "partitions: real brokers, for minutes"]
fn paused_slave_of_5_5_1_wins_with_the_longest_log() {
    run(V5_5_1, wait_for_paused_slave);
}

#[test]
#[ignore = "partitions: real brokers, for minutes"]
fn busy_master_of_5_3_3_stays_without_any_controller() {
    run(V5_3_3, keep_master_without_controllers);
}

#[test]
#[ignore = "partitions: real brokers, for minutes"]
fn busy_master_of_5_5_1_stays_without_any_controller() {
    run(V5_5_1, keep_master_without_controllers);
}

#[test]
#[ignore = "partitions: real brokers, for minutes"]
fn master_of_5_3_3_stays_when_its_slave_returns_first() {
    run(V5_3_3, keep_master_of_lost_group);
}

#[test]
#[ignore = "partitions: real brokers, for minutes"]
fn master_of_5_5_1_stays_when_its_slave_returns_first() {
    run(V5_5_1, keep_master_of_lost_group);
}

#[test]
#[ignore = "partitions: real brokers, for minutes"]
fn operator_cannot_elect_a_lagging_slave_of_5_3_3() {
    run(V5_3_3, refuse_lagging_slave);
}

#[test]
#[ignore = "partitions: real brokers, for minutes"]
fn operator_cannot_elect_a_lagging_slave_of_5_5_1() {
    run(V5_5_1, refuse_lagging_slave);
}

#[test]
#[ignore = "partitions: real brokers, for minutes"]
fn operator_can_elect_a_busy_or_idle_slave_of_5_3_3() {
    run(V5_3_3, elect_healthy_slave);
}

#[test]
#[ignore = "partitions: real brokers, for minutes"]
fn operator_can_elect_a_busy_or_idle_slave_of_5_5_1() {
    run(V5_5_1, elect_healthy_slave);
}

#[test]
#[ignore = "partitions, extra: real brokers, for minutes"]
fn busy_master_stays_although_its_brokers_report_an_earlier_epoch() {
    let setup = Setup {
        restarts_early: true,
        ..setup(V5_5_1)
    };
    Scene::run(setup, keep_master_without_controllers);
}

#[test]
#[ignore = "partitions, extra: real brokers, for minutes"]
fn busy_master_stays_when_its_slave_returns_just_after_its_timeout() {
    run(V5_3_3, keep_master_whose_slave_has_a_gap);
}
