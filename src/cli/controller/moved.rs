//! Finds a controller that runs at a new address, while others still use its old one.
//!
//! A controller reads `controllerDLegerPeers` only at its start, and no single node can tell a moved peer from a
//! dead one and a stranger. That takes the reports of both sides.

use std::net::ToSocketAddrs as _;

use crate::diagnosis::controller::report::{NodeReport, PeerReport};

/// Says what to do if some of `nodes` have another address for `node` than the one at which it runs.
pub(super) fn steps(node: &NodeReport, nodes: &[&NodeReport]) -> Option<String> {
    let outdated = nodes
        .iter()
        .filter_map(|other| Some((other.id.as_str(), old_address(node, other)?)));
    let (ids, addresses): (Vec<_>, Vec<_>) = outdated.unzip();
    let (id, new, old) = (&node.id, &node.address, addresses.first()?);
    let restart = match ids[..] {
        [other] => format!("on {other}, and restart it"),
        _ => format!(
            "on {}, and restart them one at a time, the leader last",
            ids.join(" and ")
        ),
    };
    Some(format!(
        "{id} runs at {new}, but not all controllers know that it has moved from {old}. Make sure that no \
         controller runs there. Then correct controllerDLegerPeers {restart}. Failovers can pause during a restart."
    ))
}

/// Returns the address that `other` has for `node`, if it differs and keeps the two apart.
fn old_address<'a>(node: &NodeReport, other: &'a NodeReport) -> Option<&'a str> {
    let entry = entry_of(other, &node.id).filter(|_| other.id != node.id)?;
    let are_connected = entry.is_reachable && entry_of(node, &other.id)?.is_reachable;
    let address = entry.address.as_deref()?;
    (!are_connected && !is_same_socket(address, &node.address)).then_some(address)
}

fn entry_of<'a>(node: &'a NodeReport, id: &str) -> Option<&'a PeerReport> {
    node.peers.iter().find(|peer| peer.id == id)
}

/// A name and its IP address must not look like a move, because a restart during a partition can lose messages.
fn is_same_socket(a: &str, b: &str) -> bool {
    let resolve = |address: &str| Vec::from_iter(address.to_socket_addrs().into_iter().flatten());
    a == b || resolve(a).iter().any(|socket| resolve(b).contains(socket))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::controller::{Members, Peer};

    /// Node `own` of two, whose list has this address for `n1`.
    fn report(own: usize, address_of_n1: &str, reaches_peer: bool) -> NodeReport {
        let all = [("n0", "127.0.0.1:1"), ("n1", address_of_n1)].map(|(id, address)| Peer {
            id: id.to_owned(),
            address: address.to_owned(),
            host: String::new(),
            port: 0,
        });
        let mut report = NodeReport::starting(&Members {
            group: None,
            own: all[own].clone(),
            all: all.into(),
        });
        report.peers[1 - own].is_reachable = reaches_peer;
        report
    }

    #[test]
    fn only_another_address_that_keeps_two_nodes_apart_is_a_move() {
        for (listed, [n0_reaches, n1_reaches], has_moved) in [
            ("127.0.0.2:2", [false, false], true),
            // The old process still runs.
            ("127.0.0.2:2", [true, false], true),
            // `namesrv.controllerAllow` admits the new host.
            ("127.0.0.2:2", [false, true], true),
            // The host has two addresses.
            ("127.0.0.2:2", [true, true], false),
            // A partition.
            ("127.0.0.1:2", [false, false], false),
            ("localhost:2", [false, false], false),
        ] {
            let n0 = report(0, listed, n0_reaches);
            let n1 = report(1, "127.0.0.1:2", n1_reaches);
            let found = [&n0, &n1].map(|node| steps(node, &[&n0, &n1]).is_some());
            assert_eq!(
                found,
                [false, has_moved],
                "{listed}, {n0_reaches}, {n1_reaches}"
            );
        }
    }
}
