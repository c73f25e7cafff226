//! Which brokers are alive, and under which name and id they are listed.

use std::assert_matches;

use namesrv::route::command::{Event, RemovalReason};

use super::world::{World, addr, one, query, register, unregister, version, versioned};
use testkit::answer::Answer;
use testkit::request::Request;
use testkit::requests::route;
use testkit::stepped_connection::SteppedConnection;

const NOBODY: &str = r#"{"brokerAddrTable":{},"clusterAddrTable":{}}"#;
const OVERLOAD: &str = "[OVERLOAD]system busy, start flow control for a while";

#[test]
fn f20_refused_commands_are_never_answered_with_success() {
    let mut world = World::new(&[]);
    world.join(&register("b-1", 0, 1, &["t1", "t2"]));
    let mut hand = SteppedConnection::new(world.node.snapshot());
    let mut refuse = |request: &Request| {
        let origin = hand.submission(request).origin;
        hand.call(|connection, env| connection.command_refused(origin, env));
        hand.sent()
    };
    for request in [
        unregister("b-1", 0, 1),
        register("b-2", 0, 2, &["t1", "t2"]),
    ] {
        assert_eq!(one(&refuse(&request)), Answer::failure(2, OVERLOAD));
        let oneway = Request {
            oneway: true,
            ..request
        };
        assert!(refuse(&oneway).is_empty());
    }
    assert_eq!(world.brokers(), ["b-1 0 10.0.0.1:10911"]);
}

#[test]
fn f22_the_first_scan_takes_only_what_has_expired() {
    let mut world = World::new(&[]);
    world.now = 0;
    world.pass(5);
    assert!(world.node.events().is_empty());
    let short = register("b-1", 0, 1, &["t1", "t2"]).with("heartbeatTimeoutMillis", "1");
    world.join(&short);
    world.join(&register("b-2", 0, 2, &["t1", "t2"]));
    world.node.events();
    world.pass(1);
    assert!(world.node.events().is_empty());
    world.pass(1);
    assert_eq!(world.brokers(), ["b-2 0 10.0.0.2:10911"]);
    let left = world.node.events();
    let silent_ms = 2;
    assert_matches!(&left[..], [Event::BrokerLeft(_, RemovalReason::Expired { silent_ms: s })] if *s == silent_ms);
}

#[test]
fn f23_an_incremental_registration_does_not_hide_the_other_topics() {
    let mut world = World::new(&[]);
    let conn = world.node.connect();
    let first = versioned(register("b-1", 0, 1, &["t1"]), version(7));
    let refused = Answer::failure(1, "register broker failed").ext(&[]);
    assert_eq!(world.ask_on(conn, &first), refused);
    assert!(world.brokers().is_empty());
    let full = versioned(register("b-1", 0, 1, &["t1", "t2", "t3"]), version(7));
    world.join_on(conn, &full);
    for topic in ["t1", "t2", "t3"] {
        assert_eq!(world.queues(topic), ["b-1 6"]);
    }
    // A single topic is an update only under an id that is registered.
    world.join_on(conn, &first);
    assert_eq!(world.ask_on(conn, &first.set("brokerId", "1")), refused);
    assert_eq!(world.brokers(), ["b-1 0 10.0.0.1:10911"]);
}

#[test]
fn f24_a_renamed_broker_leaves_its_old_name() {
    for has_expired in [false, true] {
        let mut world = World::new(&[]);
        let conn = world.join(&register("b-old", 0, 1, &["t1", "t2"]));
        world.join_on(conn, &register("b-new", 0, 1, &["t1", "t3"]));
        assert_eq!(world.brokers(), ["b-new 0 10.0.0.1:10911"]);
        assert_eq!(world.queues("t1"), ["b-new 6"]);
        assert!(world.queues("t2").is_empty());
        if has_expired {
            world.pass(120_001);
        } else {
            world.close(conn);
        }
        assert_eq!(world.text(&Request::new(106)), NOBODY);
        assert_eq!(world.node.snapshot().counts(), (0, 0, 0));
    }
}

#[test]
fn f25_one_name_in_two_clusters_is_as_in_java_but_not_silent() {
    let mut world = World::new(&[]);
    world.join(&register("b-a", 0, 1, &["t1", "t2"]));
    assert!(!world.node.events().iter().any(is_conflict));
    let other = register("b-a", 0, 2, &["t1", "t2"]).set("clusterName", "c2");
    let conn = world.join(&other);
    let info = r#"{"brokerAddrTable":{"b-a":{"brokerAddrs":{0:"10.0.0.2:10911"},"brokerName":"b-a","cluster":"c1","enableActingMaster":false}},"clusterAddrTable":{"c1":["b-a"],"c2":["b-a"]}}"#;
    assert_eq!(world.text(&Request::new(106)), info);
    assert!(world.node.events().iter().any(is_conflict));
    world.close(conn);
    assert_eq!(world.text(&Request::new(106)), NOBODY);
}

#[test]
fn a_member_of_a_second_cluster_leaves_alone() {
    for reason in [
        RemovalReason::ConnectionClosed,
        RemovalReason::Expired { silent_ms: 1001 },
    ] {
        let mut world = World::new(&[]);
        world.join(&register("b-a", 0, 1, &["t1", "t2"]));
        let guest = register("b-a", 1, 2, &["t1", "t2"]).set("clusterName", "c2");
        let conn = world.join(&guest.with("heartbeatTimeoutMillis", "1000"));
        assert_eq!(
            world.node.events().into_iter().filter(is_conflict).count(),
            1
        );
        match reason {
            RemovalReason::Expired { silent_ms } => world.pass(silent_ms),
            _ => world.close(conn),
        }
        assert_eq!(world.brokers(), ["b-a 0 10.0.0.1:10911"]);
        let left = world.node.events();
        assert_matches!(&left[..], [Event::BrokerLeft(broker, why)]
            if &*broker.cluster == "c2" && *broker.addr == addr(2) && *why == reason);
    }
}

fn is_conflict(event: &Event) -> bool {
    matches!(event, Event::NameInTwoClusters { broker, group_cluster }
        if &*broker.cluster == "c2" && &**group_cluster == "c1")
}

#[test]
fn f26_the_last_of_equal_masters_counts() {
    let mut world = World::new(&[]);
    world.join(&register("b-1", 0, 1, &["t1", "t2"]).with_state(3));
    world.join(&register("b-1", 0, 2, &["t1", "t2"]).with_state(3));
    assert_eq!(world.brokers(), ["b-1 0 10.0.0.2:10911"]);
    world.join(&register("b-1", 0, 3, &["t1", "t2"]).with_state(4));
    assert_eq!(world.brokers(), ["b-1 0 10.0.0.3:10911"]);
    // The counter decides nothing.
    world.join(&versioned(register("b-1", 0, 4, &["t1", "t2"]), version(0)).with_state(4));
    assert_eq!(world.brokers(), ["b-1 0 10.0.0.4:10911"]);
}

#[test]
fn f27_a_master_of_an_older_epoch_is_ignored() {
    let mut world = World::new(&[]);
    world.join(&register("b-1", 0, 1, &["t1", "t2"]).with_state(2));
    world.node.events();
    let old = register("b-1", 0, 2, &["t1", "t2", "t3"]).with_state(1);
    let conn = world.node.connect();
    assert_eq!(world.ask_on(conn, &old), Answer::success().ext(&[]));
    assert_eq!(world.brokers(), ["b-1 0 10.0.0.1:10911"]);
    assert!(world.queues("t3").is_empty());
    // Without a live entry the broker has no version here
    let unknown = Answer::success().ext(&[("changed", "true")]);
    assert_eq!(world.ask(&query("b-1", 0, 2, version(1))), unknown);
    let told = world.node.events();
    assert!(told.iter().any(|event| matches!(event,
        Event::StateVersionConflict { broker, holder, state_versions: (2, 1) }
            if **holder == addr(1) && *broker.addr == addr(2))));

    // A slave that loses the conflict is no longer a slave, either. As in Java, its zone is stored.
    world.join_on(conn, &old.clone().set("brokerId", "1"));
    world.now += 120_000;
    world.join_on(conn, &old.clone().with("__ZONE_NAME", "z"));
    assert_eq!(world.brokers(), ["b-1 0 10.0.0.1:10911"]);
    assert_eq!(world.node.snapshot().counts(), (2, 1, 1));
    assert!(world.text(&route("t1")).contains(r#""zoneName":"z""#));

    // The current master has expired, but no tick has removed it yet.
    world.now += 1;
    world.join_on(conn, &old);
    assert_eq!(world.brokers(), ["b-1 0 10.0.0.2:10911"]);
    assert_eq!(world.node.snapshot().counts(), (3, 1, 1));
}

#[test]
fn f28_a_new_role_counts_under_an_equal_version() {
    let mut world = World::new(&[]);
    let conn = world.join(&register("b-1", 1, 1, &["t1", "t2"]));
    world.join_on(conn, &register("b-1", 0, 1, &["t1", "t2"]));
    assert_eq!(world.brokers(), ["b-1 0 10.0.0.1:10911"]);
    world.join_on(conn, &register("b-1", 2, 1, &["t1", "t2"]));
    assert_eq!(world.brokers(), ["b-1 2 10.0.0.1:10911"]);
}

#[test]
fn f29_a_broker_that_moved_is_not_taken_along_by_its_old_address() {
    for id in [0, 1] {
        let mut world = World::new(&[]);
        let old = world.join(&register("b-1", id, 1, &["t1", "t2"]));
        world.pass(1000);
        let new = world.join(&register("b-1", id, 2, &["t1", "t2"]));
        let moved = [format!("b-1 {id} 10.0.0.2:10911")];
        assert_eq!(world.brokers(), moved);
        assert_eq!(world.route_members("t1"), moved);
        let unknown = Answer::success().ext(&[("changed", "true")]);
        assert_eq!(world.ask(&query("b-1", id, 1, version(1))), unknown);
        world.node.events();
        world.pass(119_000);
        let alive = query("b-1", id, 2, version(1));
        assert_eq!(world.ask_on(new, &alive).code, 0);
        world.pass(60_000);
        // The old address has left no entry that expires.
        assert_eq!(world.node.events(), []);
        assert!(world.node.is_open(old));
        world.close(old);
        assert_eq!(world.brokers(), moved);
        assert_eq!(world.queues("t1"), ["b-1 6"]);
    }
}

#[test]
fn f30_an_address_has_one_id() {
    let mut world = World::new(&[]);
    world.join(&register("b-1", 1, 1, &["t1", "t2"]));
    world.join(&register("b-1", 2, 2, &["t1", "t2"]));
    world.join(&register("b-1", 0, 1, &["t1", "t2"]));
    assert_eq!(
        world.brokers(),
        ["b-1 0 10.0.0.1:10911", "b-1 2 10.0.0.2:10911"]
    );
    world.join(&register("b-1", 0, 2, &["t1", "t2"]));
    assert_eq!(world.brokers(), ["b-1 0 10.0.0.2:10911"]);
}

#[test]
fn f31_a_route_without_its_master_says_so_or_waits() {
    let mut world = World::new(&[]);
    world.join(&register("b-1", 1, 1, &["t1", "t2"]));
    assert_eq!(world.route_members("t1"), ["b-1 1 10.0.0.1:10911"]);
    let mut world = World::new(&[("needWaitForService", "true")]);
    world.join(&register("b-1", 1, 1, &["t1", "t2"]));
    let waits = Answer::failure(1, "name server not ready");
    assert_eq!(world.ask(&route("t1")), waits);
    world.join(&register("b-1", 0, 2, &["t1", "t2"]));
    world.now = 45_000;
    assert_eq!(
        world.route_members("t1"),
        ["b-1 0 10.0.0.2:10911", "b-1 1 10.0.0.1:10911"]
    );
}

#[test]
fn f33_a_server_without_brokers_knows_it() {
    let mut world = World::new(&[]);
    assert_eq!(world.ask(&route("t1")).code, 17);
    assert_eq!(world.node.snapshot().counts(), (0, 0, 0));
    let conn = world.join(&register("b-1", 0, 1, &["t1", "t2"]));
    assert_eq!(world.node.snapshot().counts(), (2, 1, 1));
    world.close(conn);
    assert_eq!(world.node.snapshot().counts(), (0, 0, 0));
}

#[test]
fn f36_a_closed_connection_takes_its_broker_at_once() {
    let mut world = World::new(&[]);
    let conn = world.join(&register("b-1", 0, 1, &["t1", "t2"]));
    assert_eq!(world.queues("t1"), ["b-1 6"]);
    world.close(conn);
    assert_eq!(world.ask(&route("t1")).code, 17);
    assert!(world.brokers().is_empty());
}

#[test]
fn f37_a_closed_connection_takes_all_its_brokers() {
    let mut world = World::new(&[]);
    let shared = world.node.connect();
    for n in 1..=20 {
        world.join_on(shared, &register(&format!("b-{n}"), 0, n, &["t1", "t2"]));
    }
    // b-20 has registered over another connection in the meantime
    world.join(&register("b-20", 0, 20, &["t1", "t2"]));
    assert_eq!(world.queues("t1").len(), 20);
    world.close(shared);
    assert_eq!(world.brokers(), ["b-20 0 10.0.0.20:10911"]);
    assert_eq!(world.queues("t1"), ["b-20 6"]);
    assert_eq!(world.node.snapshot().counts(), (2, 1, 1));
}

#[test]
fn f86_two_names_at_one_address_both_stay_and_leave_separately() {
    let [a, b] = ["b-a", "b-b"].map(|name| register(name, 0, 1, &["t1", "t2"]));
    let with_code = |code, request: &Request| Request {
        ext: request.ext.clone(),
        ..Request::new(code)
    };
    for way in ["close", "unregistration", "timeout"] {
        let mut world = World::new(&[]);
        world.join(&a);
        world.join(&b);
        world.restart();
        assert_eq!(world.queues("t1"), ["b-a 6", "b-b 6"]);
        let conns = [world.join(&a), world.join(&b)];
        for (conn, request) in conns.into_iter().zip([&a, &b]) {
            world.join_on(conn, request);
            assert_eq!(world.queues("t1"), ["b-a 6", "b-b 6"]);
        }
        for _ in 0..2 {
            match way {
                "close" if world.node.is_open(conns[0]) => world.close(conns[0]),
                "unregistration" => world.join_on(conns[0], &with_code(104, &a)),
                "timeout" => world.pass(70_000),
                _ => {}
            }
            world.ask(&with_code(904, &b));
        }
        assert_eq!(world.queues("t1"), ["b-b 6"], "{way}");
    }
}

#[test]
fn repeated_registration_of_a_slave_names_the_current_ha_address() {
    let mut world = World::new(&[]);
    let [master, slave] = [world.node.connect(), world.node.connect()];
    for address in ["first:1", "second:1"] {
        let registration = register("b", 0, 1, &["t1", "t2"]);
        world.join_on(master, &registration.set("haServerAddr", address));
        for _ in 0..2 {
            let response = world.ask_on(slave, &register("b", 1, 2, &["t1", "t2"]));
            assert!(response.to_string().contains(address), "{response}");
        }
    }
}
