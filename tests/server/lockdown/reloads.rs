//! A reload tests the connected peers against the new rules, without waiting for their next request.

use std::fs;

use super::{ACCOUNTS, assert_has, reload, replace_settings, site_with_accounts};
use testkit::requests::{BROKER, signed};

#[test]
fn rules_that_will_reject_a_connected_broker_are_a_problem_at_once() {
    let site = site_with_accounts(&[]);
    let (home, mut broker) = (&site.server.home, site.server.connect());
    assert_eq!(
        broker
            .ask(&signed(BROKER.register(1, &["t", "u"]), "mq", "key-b"))
            .code,
        0
    );
    for (allowed, accounts, reason) in [
        ("10.0.0.0/8", ACCOUNTS, Some("namesrv.brokerAllow")),
        (
            "127.0.0.0/8",
            "mq rotated broker",
            Some("the signature is wrong"),
        ),
        ("127.0.0.0/9", "mq key-b client", Some("the role broker")),
        ("127.0.0.0/10", "ops key-a admin", Some("no account")),
        ("127.0.0.0/11", ACCOUNTS, None),
    ] {
        fs::write(home.path("accounts"), accounts).unwrap();
        replace_settings(
            home,
            &format!("namesrv.brokerAllow={allowed}\nnamesrv.requireSignature=changes"),
        );
        reload(&site.server);
        site.json_when("/settings", |page| page.to_string().contains(allowed));
        let status = site.json("/status");
        assert_eq!(
            status["rejectedBrokers"],
            u8::from(reason.is_some()),
            "{allowed}"
        );
        if let Some(reason) = reason {
            assert_has(&status["checks"], &["BROKER_REJECTED", reason]);
        }
    }
}

#[cfg(feature = "controller")]
#[test]
fn secret_that_will_reject_a_connected_controller_is_a_problem() {
    use crate::controller::{Node, leader_of};
    use testkit::harness::{TEST_TIMEOUT, wait_until};

    let nodes = Node::group::<2>(&[super::PAGE]);
    leader_of(&nodes.each_ref());
    let is_reported = || nodes[0].page("/status").contains("CONTROLLER_REJECTED");
    assert!(!is_reported());
    // A stopped peer sends no message that could be rejected.
    nodes[1].server.signal("STOP");
    replace_settings(
        &nodes[0].server.home,
        "namesrv.controllerSecret=5f0c1d9be27a4c3386d1",
    );
    reload(&nodes[0].server);
    wait_until("the problem", TEST_TIMEOUT, is_reported);
}
