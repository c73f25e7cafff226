//! The steps of "Replace a host" in `docs/controller-repair.md`, and those that `controller status` gives.

use std::fs;
use std::net::SocketAddr;

use super::{Member, Node, ask_all, free_addresses, get_group, home_of, leader_of};
use testkit::harness::{Ended, TEST_TIMEOUT, wait_until};
use testkit::process::wait_for;

/// Each node has a host of its own, so that the others reject the new one. The last address is the spare.
fn addresses() -> [SocketAddr; 4] {
    let mut addresses = free_addresses();
    for (host, address) in (11..).zip(&mut addresses) {
        address.set_ip([127, 0, 0, host].into());
    }
    addresses
}

fn wait_for_status(node: &Node, what: &str, is_met: impl Fn(&Ended) -> bool) -> Ended {
    wait_for(what, TEST_TIMEOUT, || {
        Some(node.command(&["status"])).filter(&is_met)
    })
}

fn restart_with_address(node: Node, old: SocketAddr, new: SocketAddr) -> Node {
    let mut server = node.server;
    let settings = server.home.read("namesrv.properties");
    let settings = settings.replace(&old.to_string(), &new.to_string());
    fs::write(server.home.path("namesrv.properties"), settings).unwrap();
    server.signal("TERM");
    assert!(server.wait_for_end(TEST_TIMEOUT).success());
    Node::in_home(server.kill())
}

#[test]
#[ignore = "waits: for elections"]
fn status_leads_through_the_replacement_of_a_host() {
    let [first, second, old, new] = addresses();
    let start = |index, third| Node::in_home(home_of(index, &[first, second, third], &[]));
    let [n0, n1, n2] = [0, 1, 2].map(|index| start(index, old));
    wait_for_status(&n0, "a group", |status| status.code == Some(0));
    let nodes = [&n0, &n1, &n2];
    let master = Member::new("a", 1);
    let mut broker = nodes[leader_of(&nodes)].connect();
    ask_all(&mut broker, &[master.claim_id(), master.heartbeat(-1)]);
    ask_all(&mut broker, &[master.elect()]);

    drop(n2);
    let (leader, follower) = match leader_of(&[&n0, &n1]) {
        0 => (n0, n1),
        _ => (n1, n0),
    };
    let n2 = start(2, new);
    leader
        .server
        .wait_for_log(&["restart the others with the new list"]);
    let moved =
        format!("n2 runs at {new}, but not all controllers know that it has moved from {old}.");
    let both = "on n0 and n1, and restart them one at a time, the leader last.";
    let status = wait_for_status(&n2, "the steps", |status| status.stdout.contains(both));
    assert!(status.code == Some(1) && status.stdout.contains(&moved));
    for misleading in ["stop no other controller", "controllerAllow", "drop-peer"] {
        assert!(!status.stdout.contains(misleading), "{status:?}");
    }

    // Whoever leads now, the command fails until the last node has the new address too.
    let follower = restart_with_address(follower, old, new);
    let last = format!(
        "on n{}, and restart it.",
        u8::from(leader.address == second)
    );
    let status = wait_for_status(&n2, "a leader and the last step", |status| {
        status.stdout.contains(": leader;") && status.stdout.contains(&last)
    });
    assert_eq!(status.code, Some(1));

    let leader = restart_with_address(leader, old, new);
    wait_for_status(&n2, "three voters with the state", |status| {
        status.stdout.matches("3 of 3; broker names: 1").count() == 3
    });
    let nodes = [&leader, &follower, &n2];
    let _heartbeats = nodes.map(|node| {
        let mut peer = node.connect();
        ask_all(&mut peer, &[master.heartbeat(1)]);
        peer
    });
    wait_for_status(&n2, "all is well", |status| status.code == Some(0));

    // The new node votes, so the group outlasts the loss of an old one.
    drop(leader);
    wait_until("the state", TEST_TIMEOUT, || {
        [&follower, &n2]
            .iter()
            .any(|node| node.ask(&get_group("a")).code == 0)
    });
}
