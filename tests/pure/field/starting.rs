//! Start, restart, stop.

use super::world::{World, addr, query, register, version};
use testkit::answer::{Answer, read_notification};
use testkit::request::Request;
use testkit::requests::route;

#[test]
fn f43_routes_wait_for_brokers_if_so_configured() {
    let mut world = World::new(&[
        ("needWaitForService", "true"),
        ("waitSecondsForService", "45"),
    ]);
    let waits = Answer::failure(1, "name server not ready");
    assert_eq!(world.ask(&route("t1")), waits);
    world.join(&register("b-1", 0, 1, &["t1", "t2"]));
    world.now = 44_999;
    assert_eq!(world.ask(&route("t1")), waits);
    world.now = 45_000;
    assert_eq!(world.queues("t1"), ["b-1 6"]);
}

fn has(answer: &Answer, key: &str, value: &str) -> bool {
    let mut fields = answer.ext.iter().flatten();
    fields.any(|field| (&*field.0, &*field.1) == (key, value))
}

#[test]
fn f43_a_restart_changes_no_route() {
    let mut world = World::new(&[("needWaitForService", "true")]);
    world.now = 100_000;
    let acting = |request: Request| request.set("enableActingMaster", "true");
    let master = acting(register("b-1", 0, 1, &["t1", "t2"]));
    let slave = acting(register("b-1", 1, 2, &["t1", "t2"]));
    world.join(&master);
    world.join(&slave);
    let before = (world.text(&route("t1")), world.brokers());
    world.restart();
    assert_eq!((world.text(&route("t1")), world.brokers()), before);
    // A slave that comes first takes neither topics nor permissions from its master.
    let answer = world.ask(&slave);
    assert!(has(&answer, "masterAddr", &addr(1)), "{answer}");
    assert_eq!((world.text(&route("t1")), world.brokers()), before);
}

#[test]
fn f43_after_a_restart_every_broker_is_asked_to_register() {
    let mut world = World::new(&[]);
    let all = register("b-1", 0, 1, &["t1", "t2"]);
    world.join(&all);
    world.restart();
    let is_changed = |world: &mut World| {
        let answer = world.ask(&query("b-1", 0, 1, version(1)));
        has(&answer, "changed", "true")
    };
    assert!(is_changed(&mut world));
    // After a change, a broker registers only the changed topic. The other one is still not
    // confirmed.
    world.join(&register("b-1", 0, 1, &["t1"]));
    assert!(is_changed(&mut world));
    world.join(&all);
    assert!(!is_changed(&mut world));
}

#[test]
fn f43_what_no_broker_repeats_after_a_restart_is_forgotten() {
    let mut world = World::new(&[]);
    world.join(&register("b-1", 0, 1, &["t1", "t2", "deleted"]));
    world.join(&register("b-2", 0, 2, &["t1", "t3"]));
    world.restart();
    world.pass(55_000);
    world.join(&register("b-1", 0, 1, &["t1", "t2"]));
    world.pass(20_001);
    assert_eq!(world.brokers(), [format!("b-1 0 {}", addr(1))]);
    assert_eq!(world.queues("deleted"), ["b-1 6"]);
    world.join(&register("b-1", 0, 1, &["t1", "t2"]));
    world.pass(100_000);
    assert!(world.queues("deleted").is_empty());
    assert_eq!(world.queues("t2"), ["b-1 6"]);
}

#[test]
fn f44_readiness_comes_with_time_alone() {
    let mut world = World::new(&[("needWaitForService", "true")]);
    world.now = 46_000;
    assert_eq!(world.ask(&route("t1")).code, 17);
}

#[test]
fn f47_nobody_is_called_unless_notifications_are_on() {
    for (switch, calls) in [("false", 0), ("true", 1)] {
        let mut world = World::new(&[("notifyMinBrokerIdChanged", switch)]);
        let acting = |id, n| {
            let request = register("b-1", id, n, &["t1", "t2"]);
            request.set("enableActingMaster", "true")
        };
        let master = world.join(&acting(0, 1));
        world.join(&acting(1, 2));
        assert!(world.node.notifications().is_empty());
        world.close(master);
        let sent = world.node.notifications();
        assert_eq!(sent.len(), calls);
        for (to, frame) in sent {
            assert_eq!(to, "10.0.0.2:10911");
            let ext = [
                ("offlineBrokerAddr", "10.0.0.1:10911"),
                ("minBrokerAddr", "10.0.0.2:10911"),
                ("minBrokerId", "1"),
            ];
            assert_eq!(read_notification(&frame, &ext), Ok(0));
        }
    }
}
