//! The health checks of what clients get: the addresses of views, and the routes of drained brokers.

use std::sync::Arc;

use crate::diagnosis::checks::finding::Findings;
use crate::diagnosis::checks::table as check;
use crate::diagnosis::phrases::{count, naming};
use crate::diagnosis::writable::old_client_warnings;
use crate::route::kv::drain::Drain;
use crate::route::snapshot::Snapshot;
use crate::route::snapshot::group::Group;
use crate::session::client_stats::{ClientStats, OldClients};
use crate::wire::pace::Pace;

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
