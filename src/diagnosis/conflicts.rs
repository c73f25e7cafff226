//! Describes conflicts between live brokers, for the status page, `why` and the metrics.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::slice::from_ref;

use super::checks::finding::{Failing, Finding, Findings};
use super::checks::table::{BROKER_CONFLICT, MASTER_DEPOSED};
use crate::route::snapshot::collisions::{Claim, Conflict, ConflictKind};
use crate::settings::host::ip_address;

/// Further conflicts are only counted, which bounds a page and the series of a metric.
const MAX_NAMED: usize = 10;

/// A conflict, with the hosts from which its brokers connect.
pub(crate) struct LocatedConflict {
    pub(crate) claims: [Claim; 2],
    kind: ConflictKind,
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

    /// The successor of a deposed master is not at fault.
    fn subjects(&self) -> impl Iterator<Item = Failing> {
        let claims = self
            .deposed_master()
            .map_or(&self.claims[..], from_ref)
            .iter();
        claims.map(|it| Failing::name(it.broker_name.clone(), "").at(&it.addr, None))
    }

    fn peers(&self) -> [String; 2] {
        [0, 1].map(|index| {
            let (claim, host) = (&self.claims[index], self.hosts[index]);
            let (name, id, addr) = (&claim.broker_name, claim.broker_id, &claim.addr);
            let origin = host.map_or_default(|host| format!(", connected from {host}"));
            format!("{name} (id {id} at {addr}{origin})")
        })
    }

    fn finding(&self) -> Finding {
        let ([a, b], [first, second]) = (&self.claims, self.peers());
        if self.kind == ConflictKind::DeposedMaster {
            let text = format!(
                "The deposed master {first} still registers as master, so it cannot reach the controllers. \
                 Its successor is {second}."
            );
            return Finding::new(MASTER_DEPOSED, text);
        }
        let problem = if (&a.broker_name, a.broker_id) == (&b.broker_name, b.broker_id) {
            "have the same name and id, so routes show only one of them at a time. Give each its own \
             brokerName or brokerId"
        } else {
            "announce the same address, so clients may reach the wrong one. Give each its own brokerIP1 \
             or listenPort"
        };
        let mut finding = Finding::new(
            BROKER_CONFLICT,
            format!("The live brokers {first} and {second} {problem}."),
        );
        if self.kind == ConflictKind::Mirrored {
            finding.remedy += " If they are one broker on two networks, name this server only once in its namesrvAddr.";
        }
        finding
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

/// Adds the conflicts of the broker names that `is_wanted` accepts.
pub(super) fn check(
    conflicts: &[LocatedConflict],
    is_wanted: impl Fn(&str) -> bool,
    findings: &mut Findings,
) {
    let mut conflicts = Vec::from_iter(conflicts);
    conflicts.retain(|it| it.claims.iter().any(|claim| is_wanted(&claim.broker_name)));
    let (named, others) = conflicts.split_at(conflicts.len().min(MAX_NAMED));
    (findings.0).extend(named.iter().map(|it| it.finding().of(it.subjects())));
    if !others.is_empty() {
        let text = format!("{} pairs of brokers conflict in all.", conflicts.len());
        let subjects = others.iter().flat_map(|it| it.subjects());
        findings.add_of(BROKER_CONFLICT, Some(text), subjects);
    }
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

    #[test]
    fn deposed_master_is_not_advised_to_change_its_name() {
        let Finding { code, text, .. } = conflict(ConflictKind::DeposedMaster, ["", ""]).finding();
        assert_eq!(code, "MASTER_DEPOSED");
        assert!(text.contains("cannot reach the controllers") && !text.contains("brokerName"));
    }
}
