//! Conflicts between live brokers, with the hosts from which the brokers connect.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::route::snapshot::collisions::{Claim, Conflict, ConflictKind};
use crate::settings::host::ip_address;

/// Further conflicts are only counted, which bounds a page and the series of a metric.
pub(super) const MAX_NAMED: usize = 10;

/// A conflict, with the hosts from which its brokers connect.
pub(crate) struct LocatedConflict {
    pub(crate) claims: [Claim; 2],
    pub(super) kind: ConflictKind,
    hosts: [Option<IpAddr>; 2],
}

impl LocatedConflict {
    /// Whether one broker has two connections, because its `namesrvAddr` names this server twice. A broker on
    /// the server's host may connect from both the loopback address and the address that it announces.
    fn is_one_process(&self) -> bool {
        let announced = host_of(&self.claims[0].addr);
        let is_own = |host: Option<IpAddr>| host == announced || host.is_some_and(is_localhost);
        let [first, second] = self.hosts;
        self.kind == ConflictKind::Mirrored && (first == second || is_own(first) && is_own(second))
    }

    pub(super) fn deposed_master(&self) -> Option<&Claim> {
        (self.kind == ConflictKind::DeposedMaster).then_some(&self.claims[0])
    }

    pub(super) fn peers(&self) -> [String; 2] {
        [0, 1].map(|index| {
            let (claim, host) = (&self.claims[index], self.hosts[index]);
            let (name, id, addr) = (&claim.broker_name, claim.broker_id, &claim.addr);
            let origin = host.map_or_default(|host| format!(", connected from {host}"));
            format!("{name} (id {id} at {addr}{origin})")
        })
    }
}

/// The IP address in a broker's `HOST:PORT`.
pub(super) fn host_of(addr: &str) -> Option<IpAddr> {
    ip_address(addr.rsplit_once(':')?.0)
}

fn is_localhost(host: IpAddr) -> bool {
    host == Ipv4Addr::LOCALHOST || host == Ipv6Addr::LOCALHOST
}

/// `peer_of` returns the address of a connection's peer.
pub(super) fn locate(
    conflicts: Vec<Conflict>,
    mut peer_of: impl FnMut(u64) -> Option<IpAddr>,
) -> Vec<LocatedConflict> {
    let located = conflicts
        .into_iter()
        .map(|Conflict { claims, kind }| LocatedConflict {
            hosts: claims.each_ref().map(|claim| peer_of(claim.conn)),
            claims,
            kind,
        });
    located.filter(|it| !it.is_one_process()).collect()
}

/// Names both brokers of each of the first conflicts.
pub(crate) fn name_peers(conflicts: &[LocatedConflict]) -> Vec<[String; 2]> {
    conflicts
        .iter()
        .take(MAX_NAMED)
        .map(LocatedConflict::peers)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conflict(kind: ConflictKind, hosts: [&str; 2]) -> LocatedConflict {
        let claim = |conn| Claim {
            broker_name: "b".into(),
            broker_id: 0,
            addr: "10.0.0.1:1".into(),
            conn,
        };
        LocatedConflict {
            claims: [1, 2].map(claim),
            kind,
            hosts: hosts.map(|host| host.parse().ok()),
        }
    }

    #[test]
    fn mirrored_connections_from_one_host_are_one_broker() {
        for (kind, hosts, is_one) in [
            (ConflictKind::Mirrored, ["10.0.0.9", "10.0.0.9"], true),
            (ConflictKind::Mirrored, ["127.0.0.1", "10.0.0.1"], true),
            (ConflictKind::Mirrored, ["10.0.0.1", "10.0.0.2"], false),
            (ConflictKind::TwoBrokers, ["10.0.0.9", "10.0.0.9"], false),
        ] {
            assert_eq!(conflict(kind, hosts).is_one_process(), is_one, "{hosts:?}");
        }
    }
}
