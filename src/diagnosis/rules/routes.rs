//! The health checks of what operators have done to the routes: restores, drains and views.

use std::sync::Arc;

use crate::diagnosis::checks::finding::{Failing, Finding, Findings};
use crate::diagnosis::checks::table as check;
use crate::diagnosis::phrases::{count, few};
use crate::diagnosis::writable::{erlang_warning, fallback_warning};
use crate::route::kv::drain::Drain;
use crate::route::snapshot::Snapshot;
use crate::route::snapshot::group::Group;
use crate::session::client_stats::{ClientStats, OldClients};
use crate::wire::pace::Pace;

/// Finds unconfirmed brokers and drains.
pub(super) fn check_routes(snapshot: &Snapshot, findings: &mut Findings) {
    let unconfirmed = snapshot.unconfirmed_brokers;
    if unconfirmed > 0 {
        let subject = count(unconfirmed, "broker is", "brokers are");
        let text = format!("{subject} in the routes, but unconfirmed until the next registration.");
        findings.add(check::BROKER_UNCONFIRMED, [text]);
    }
    for (drain, state) in [
        (Drain::ReadOnly, "drained"),
        (Drain::Hidden, "drained and hidden from consumers"),
    ] {
        let drained = snapshot.kv.drained_brokers();
        let names: Vec<_> = drained
            .filter_map(|(name, own)| (own == drain).then_some(name))
            .collect();
        if !names.is_empty() {
            let subject = count(names.len(), "broker name is", "broker names are");
            let text = format!("{subject} {state}: {}.", few(&names));
            let subjects = names.iter().map(|name| Failing::name(*name, state));
            findings
                .0
                .push(Finding::new(check::BROKER_DRAINED, text).of(subjects));
        }
    }
    if (snapshot.kv.drained_brokers()).any(|(_, drain)| drain == Drain::Hidden) {
        let text = "A hidden broker can lose its open transactions, and mqadmin consumerProgress \
                    leaves out its backlog. namesrv drain --wait empties a broker safely.";
        findings.add(check::BROKER_DRAINED, [text.to_owned()]);
    }
}

/// Reads all brokers.
pub(crate) fn check_views(snapshot: &Snapshot, findings: &mut Findings) {
    for view in snapshot.views() {
        let unmapped = snapshot.unmapped_brokers(view);
        let addrs: Vec<_> = unmapped.iter().map(|(_, member)| &member.addr).collect();
        if !addrs.is_empty() {
            let text = format!(
                "View {} does not map {}, so its clients get the registered address: {}.",
                view.name,
                count(addrs.len(), "broker", "brokers"),
                few(&addrs)
            );
            findings.add(check::VIEW_INCOMPLETE, [text]);
        }
    }
}

/// The texts of `CLIENTS_IGNORE_DRAIN`. Reads the statistics of all clients.
pub(crate) async fn old_clients(
    stats_by_core: &[Arc<ClientStats>],
    snapshot: &Snapshot,
    now_ms: u64,
) -> Vec<String> {
    if snapshot.kv.drained_brokers().next().is_none() {
        return Vec::new();
    }
    let is_drained = |group: &Group| snapshot.kv.drain_of(&group.name) == Some(Drain::ReadOnly);
    let old = OldClients::reading(
        is_drained,
        stats_by_core,
        snapshot,
        now_ms,
        &Pace::default(),
    )
    .await;
    let java = fallback_warning("a drained broker", &old.hosts_by_release());
    let erlang = erlang_warning("a drained broker", old.erlang_hosts());
    java.into_iter().chain(erlang).collect()
}
