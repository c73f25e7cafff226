//! Conflicts over ids and addresses, how members leave, and which brokers are notified.

use super::tests::{World, acting, addr, body, pair, register, unregister};
use crate::answer::Answer;
use crate::request::Request;
use crate::requests::route;

fn live(world: &mut World, n: u8) -> bool {
    let ask = Request::new(322)
        .with("clusterName", "C1")
        .with("brokerAddr", &addr(n));
    world.ask(&ask).body.is_some()
}

#[test]
fn role_switch_compares_with_its_own_live_entry() {
    let mut world = pair();
    world.ask(&Request::new(205).with("brokerName", "ba"));
    // the id was registered before with an equal version, so nothing is overwritten, as in Java
    world.ask(&register("ba", 0, 2, body(&["T1", "T2"])));
    assert_eq!(world.perm("T1"), Some(4));
    // a new id always overwrites
    world.ask(&register("ba", 1, 2, body(&["T1", "T2"])));
    assert_eq!(world.perm("T1"), Some(6));
}

#[test]
fn a_renamed_master_leaves_an_acting_group_read_only() {
    let mut world = World::new(&[]);
    world.ask(&acting("ba", 0, 1, body(&["T1", "T2"])));
    world.ask(&acting("ba", 1, 2, body(&["T1", "T2"])));
    world.ask(&acting("bb", 0, 1, body(&["T8", "T9"])));
    assert_eq!(world.perm("T1"), Some(4));
}

#[test]
fn one_name_in_two_clusters() {
    let mut world = pair();
    let guest = register("ba", 2, 1, body(&["T1", "T2"])).set("clusterName", "C2");
    // same address: the id moves, and with it the live entry to the other cluster
    assert_eq!(world.ask(&guest), Answer::success().ext(&[]));
    assert!(
        world
            .info()
            .ends_with(r#""clusterAddrTable":{"C1":["ba"],"C2":["ba"]}}"#)
    );
    assert!(!live(&mut world, 1));
    world.ask(&register("ba", 0, 1, body(&["T1", "T2"])));
    let slave = register("ba", 3, 3, body(&["T1", "T2"])).set("clusterName", "C2");
    assert_eq!(world.ask(&slave), Answer::success().ext(&[])); // no master in its cluster
    let conn = world.conn;
    world.oracle.close(conn, world.now);
    assert_eq!(
        world.info(),
        r#"{"brokerAddrTable":{},"clusterAddrTable":{}}"#
    );
}

#[test]
fn unregister_is_by_name_and_address() {
    for req in [
        unregister("ba", 7, 1),                     // wrong id
        unregister("ba", 0, 1).without("brokerId"), // no id
        unregister("ba", 0, 1).set("clusterName", "C9"),
        unregister("ba", 0, 1).without("clusterName"),
    ] {
        let mut world = pair();
        assert_eq!(world.ask(&req), Answer::success());
        assert!(
            world
                .info()
                .contains(r#"{"brokerAddrs":{1:"10.0.0.2:10911"},"#),
            "{req:?}"
        );
        assert!(!live(&mut world, 1));
    }
    for req in [
        unregister("ba", 0, 9), // unknown address
        unregister("ba", 0, 1).set("brokerName", "bx"),
        unregister("ba", 0, 1).without("brokerName"),
        unregister("ba", 0, 1).without("brokerAddr"),
        unregister("ba", 0, 1)
            .without("brokerName")
            .without("clusterName"),
    ] {
        let mut world = pair();
        let before = world.info();
        assert_eq!(world.ask(&req), Answer::success());
        assert_eq!(world.info(), before);
    }
}

#[test]
fn expiry_uses_each_entrys_timeout() {
    let mut world = World::new(&[]);
    let other = world.oracle.connect();
    let short = register("ba", 0, 1, body(&["T1", "T2"])).with("heartbeatTimeoutMillis", "500");
    world.ask(&short);
    world.ask_on(other, &register("bb", 0, 2, body(&["T1", "T2"])));
    assert!(world.oracle.tick(1500).is_empty());
    world.now = 1500;
    world.ask(
        &Request::new(904)
            .with("clusterName", "C1")
            .with("brokerAddr", &addr(1)),
    );
    assert!(world.oracle.tick(2000).is_empty());
    assert_eq!(world.oracle.tick(2001), [world.conn].into());
    assert!(!live(&mut world, 1));
    world.ask(&short); // refresh by 322 even when changed
    world.now = 1900;
    assert!(live(&mut world, 1));
    assert!(world.oracle.tick(2400).is_empty());
    assert!(world.oracle.tick(121_000).len() == 1);
    assert_eq!(world.oracle.tick(121_001), [other].into());
    assert_eq!(
        world.info(),
        r#"{"brokerAddrTable":{},"clusterAddrTable":{}}"#
    );
    // negative and huge timeouts
    let odd = |timeout| short.clone().set("heartbeatTimeoutMillis", timeout);
    world.ask(&odd("9223372036854775807"));
    assert!(world.oracle.tick(u64::MAX / 4).is_empty());
    world.ask(&odd("-1"));
    assert_eq!(world.oracle.tick(world.now), [world.conn].into());
}

#[test]
fn a_shared_connection_survives_one_expiry() {
    let mut world = World::new(&[]);
    let short = register("ba", 0, 1, body(&["T1", "T2"])).with("heartbeatTimeoutMillis", "500");
    world.ask(&short);
    world.ask(&register("bb", 0, 2, body(&["T1", "T2"])));
    assert!(world.oracle.tick(2000).is_empty());
    assert!(!live(&mut world, 1));
}

#[test]
fn acting_master_after_a_loss() {
    let mut world = World::new(&[("supportActingMaster", "true")]);
    world.ask(&acting("ba", 0, 1, body(&["T1", "T2"])));
    world.ask(&acting("ba", 1, 2, body(&["T1", "T2"])));
    world.ask(&unregister("ba", 0, 1));
    assert!(
        world
            .route("T1")
            .contains(r#""brokerAddrs":{"0":"10.0.0.2:10911"}"#)
    );
    assert_eq!(world.perm("T1"), Some(4));
    // acting false: nothing is translated or masked
    let mut world = World::new(&[("supportActingMaster", "true")]);
    world.ask(&register("ba", 0, 1, body(&["T1", "T2"])));
    world.ask(&register("ba", 1, 2, body(&["T1", "T2"])));
    world.ask(&unregister("ba", 0, 1));
    assert!(
        world
            .route("T1")
            .contains(r#""brokerAddrs":{"1":"10.0.0.2:10911"}"#)
    );
    assert_eq!(world.perm("T1"), Some(6));
}

#[test]
fn acting_master_of_another_zone_is_filtered() {
    let mut world = World::new(&[("supportActingMaster", "true")]);
    world.ask(&acting("ba", 1, 1, body(&["T1", "T2"])).with("__ZONE_NAME", "east"));
    let ask = route("T1").in_zone("west");
    assert!(world.text(&ask).starts_with(r#"{"brokerDatas":[],"#));
}

#[test]
fn notifications_of_the_lowest_id() {
    let mut world = World::new(&[("notifyMinBrokerIdChanged", "true")]);
    let told = |world: &mut World| -> Vec<(String, Vec<(&str, String)>)> {
        world
            .oracle
            .notifications()
            .into_iter()
            .map(|n| (n.to, n.ext))
            .collect()
    };
    world.ask(&acting("ba", 2, 2, body(&["T1", "T2"])));
    world.ask(&acting("ba", 3, 3, body(&["T1", "T2"])));
    assert_eq!(told(&mut world), []); // ids above 0 in an empty group are no change
    world.ask(&acting("ba", 1, 1, body(&["T1", "T2"])));
    let joined = vec![
        ("haBrokerAddr", "10.0.0.1:10912".to_owned()),
        ("minBrokerAddr", addr(1)),
        ("minBrokerId", "1".to_owned()),
    ];
    assert_eq!(
        told(&mut world),
        [(addr(2), joined.clone()), (addr(3), joined)]
    );
    world.ask(&unregister("ba", 1, 1));
    let left = vec![
        ("offlineBrokerAddr", addr(1)),
        ("minBrokerAddr", addr(2)),
        ("minBrokerId", "2".to_owned()),
    ];
    assert_eq!(told(&mut world), [(addr(2), left.clone()), (addr(3), left)]);
    world.ask(&unregister("ba", 3, 3));
    assert_eq!(told(&mut world), []);
    // a single member is notified itself; the acting flag matters only when a member is lost
    world.ask(&register("bb", -1, 9, body(&["T1", "T2"])));
    assert_eq!(told(&mut world)[0].0, addr(9));
    world.ask(&register("bb", 1, 8, body(&["T1", "T2"])));
    world.ask(&unregister("bb", -1, 9));
    assert_eq!(told(&mut world), []);
}
