//! The brokers that this server's own access rules, TLS settings or limits keep out, or will at their next request.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use super::conflicts::host_of;
use super::incident::Departure;
use super::record::open::Open;
use crate::collect::CollectTree as _;
use crate::route::snapshot::Snapshot;
use crate::session::client_stats::Report;
use crate::session::tally::{ClaimedBroker, Ground};
use crate::settings::accounts::Role;

/// A request without the broker's address cannot be matched with a later success. Brokers repeat such
/// requests to the controller every five seconds.
const ANONYMOUS_RETENTION_MS: u64 = 15_000;

#[derive(Clone)]
pub(crate) struct Rejection {
    pub(crate) mono_ms: u64,
    pub(crate) reason: String,
    pub(crate) ground: Ground,
}

/// The last rejection of each sender, and the result of [`predict`].
#[derive(Default)]
pub(crate) struct Rejections {
    pub(crate) requests: BTreeMap<(ClaimedBroker, IpAddr), Rejection>,
    pub(crate) handshakes: BTreeMap<IpAddr, Rejection>,
    pub(crate) predicted: Arc<RejectedBrokers>,
}

/// For each broker, the host that it connects from, and the reason.
#[derive(Default)]
pub(crate) struct RejectedBrokers(BTreeMap<ClaimedBroker, (IpAddr, String)>);

fn broker_at(name: &str, addr: &str) -> ClaimedBroker {
    let (name, addr) = (name.to_owned(), Some(addr.to_owned()));
    ClaimedBroker { name, addr }
}

/// Tests the connected brokers against the access rules, so that a wrong rule shows right after its reload.
pub(crate) fn predict<'a>(
    clients: impl FnOnce() -> Report<'a>,
    snapshot: &Snapshot,
) -> RejectedBrokers {
    let settings = &snapshot.settings;
    if settings.broker_allow.0.is_empty() && !settings.require_signature.include(Role::Broker) {
        return RejectedBrokers::default();
    }
    let denials = clients().denied_brokers(snapshot);
    let denied = snapshot.live_entries().filter_map(|entry| {
        let (source, reason) = denials.get(&entry.conn?)?.clone();
        let broker = broker_at(snapshot.name_of(entry), &entry.addr);
        Some((broker, (source.to_canonical(), reason)))
    });
    RejectedBrokers(denied.collect_tree())
}

impl RejectedBrokers {
    pub(super) fn find(
        rejections: &Rejections,
        snapshot: &Snapshot,
        open: &Open,
        now_ms: u64,
    ) -> Self {
        let mut found = rejections.predicted.0.clone();
        // A failed handshake names no broker, so it counts for those of its host that have no connection.
        let handshakes = &rejections.handshakes;
        if !handshakes.is_empty() {
            let unconfirmed = snapshot
                .unconfirmed_entries()
                .map(|it| (snapshot.name_of(it), &*it.addr));
            let missing = open.brokers.ledger.iter().filter(|it| it.is_missing());
            for (name, addr) in unconfirmed.chain(missing.map(|it| (&*it.name, &*it.addr))) {
                if let Some(host) = host_of(addr)
                    && let Some(Rejection { reason, .. }) = handshakes.get(&host)
                {
                    let reason =
                        format!("a connection from the broker's host was closed because {reason}");
                    found.insert(broker_at(name, addr), (host, reason));
                }
            }
        }
        // In reverse, so that a broker's entry with an address comes before the one without.
        for ((broker, source), rejection) in rejections.requests.iter().rev() {
            let age_ms = now_ms.saturating_sub(rejection.mono_ms);
            let is_obsolete = match &broker.addr {
                // The broker's other requests prove nothing, not even the other parts of a split registration.
                _ if rejection.ground == Ground::Registration => false,
                Some(addr) => snapshot.live_at(addr).any(|entry| {
                    snapshot.name_of(entry) == broker.name
                        && !entry.is_unconfirmed()
                        && entry.live.silent_ms(now_ms) < age_ms
                }),
                None => {
                    age_ms > ANONYMOUS_RETENTION_MS || found.keys().any(|it| it.name == broker.name)
                }
            };
            if !is_obsolete {
                found.insert(broker.clone(), (*source, rejection.reason.clone()));
            }
        }
        Self(found)
    }

    /// For each broker: its name, the host that it connects from, and the reason.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, IpAddr, &str)> {
        (self.0.iter()).map(|(broker, (host, reason))| (&*broker.name, *host, &**reason))
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn contains(&self, name: &str, addr: Option<&str>) -> bool {
        let is_same =
            |it: &ClaimedBroker| it.name == name && (addr.is_none() || it.addr.as_deref() == addr);
        self.0.keys().any(is_same)
    }

    /// Why a broker was removed. One that is rejected has sent its heartbeats, and has not closed its connection.
    pub(crate) fn departure_phrase(
        &self,
        name: &str,
        addr: Option<&str>,
        departure: Departure,
    ) -> &'static str {
        let is_failure = matches!(departure, Departure::Expired | Departure::ConnectionClosed);
        match is_failure && self.contains(name, addr) {
            true => "this server rejects it",
            false => departure.phrase(),
        }
    }
}
