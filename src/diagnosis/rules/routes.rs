//! The health checks of what operators have done to the routes: restores, drains and views.

use std::sync::Arc;

use crate::diagnosis::checks::finding::{Failing, Finding, Findings};
use crate::diagnosis::checks::table as check;
use crate::diagnosis::phrases::{count, few, in_state, naming};
use crate::diagnosis::present::Scope;
use crate::diagnosis::writable::old_client_warnings;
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
        let names =
            Vec::from_iter(drained.filter_map(|(name, own)| (own == drain).then_some(name)));
        let text = in_state(&names, "broker name", state);
        let subjects = names.iter().map(|name| Failing::name(*name, state));
        findings.add_of(check::BROKER_DRAINED, text, subjects);
    }
    if (snapshot.kv.drained_brokers()).any(|(_, drain)| drain == Drain::Hidden) {
        let text = "A hidden broker can lose its open transactions, and mqadmin consumerProgress \
                    leaves out its backlog. namesrv drain --wait empties a broker safely.";
        findings.add(check::BROKER_DRAINED, [text.to_owned()]);
    }
}

/// Names the groups that interrupted switches have left drained.
pub(super) fn check_leases(snapshot: &Snapshot, scope: Scope<'_>, findings: &mut Findings) {
    let expired = snapshot.kv.expired_leases().iter();
    let names = Vec::from_iter(expired.filter(|name| scope.has(name)));
    if !names.is_empty() {
        let text = format!(
            "An interrupted switch has left {} drained. Its lease has expired, so consumers are served again, \
             but producers are not. Run the switch again with --to, or run namesrv undrain.",
            few(&names)
        );
        (findings.0).push(Finding::new(check::SWITCH_INTERRUPTED, text).of_names(names));
    }
}

/// Reads all brokers.
pub(crate) fn check_views(snapshot: &Snapshot, findings: &mut Findings) {
    for view in snapshot.views() {
        let unmapped = snapshot.unmapped_brokers(view);
        let statement = format!(
            "View {} does not map {}, so its clients get the registered address",
            view.name,
            count(unmapped.len(), "broker", "brokers")
        );
        let addrs = unmapped.iter().map(|(_, member)| &member.addr);
        findings.add(check::VIEW_INCOMPLETE, naming(&statement, addrs));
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
    let pace = Pace::default();
    let old = OldClients::reading(is_drained, stats_by_core, snapshot, now_ms, &pace).await;
    old_client_warnings("a drained broker", &old)
}
