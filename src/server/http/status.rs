//! The first part of the status page: whether the cluster is healthy, and if not, why.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::atomic::Ordering;

use serde::Serialize;

use super::brokers::{self, AbsentRow};
use super::history::Report;
use crate::collect::CollectTree as _;
use crate::load::overload::Resource;
use crate::route::kv::drain::Drain;
use crate::route::read::overview::ClusterSize;
use crate::route::silence::Findings;
use crate::route::snapshot::Snapshot;
use crate::route::snapshot::group::Group;
use crate::server::health::controller::Summary;
use crate::server::health::lockdown::PeersAtRisk;
use crate::server::health::outage::Outage;
use crate::server::health::recorder::Present;
use crate::server::health::writable::{erlang_warning, expired_leases, fallback_warning};
use crate::server::health::{conflicts, readiness, shedding, usage};
use crate::server::log::phrases::{count, few};
use crate::server::process::log_queue::LOG_QUEUE;
use crate::server::shared::Shared;
use crate::server::tls::validity;
use crate::session::client_stats::OldClients;
use crate::settings::keys::broker_lists::BrokerLists;
use crate::wire::pace::Pace;

/// From this share of a limit on, the page warns.
const NEARLY_FULL: f64 = 0.9;
/// From this bandwidth of full broker lists on, the page names the setting that saves it.
const COSTLY_LISTS_MBIT_PER_SECOND: u64 = 100;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Status<'a> {
    version: &'static str,
    /// How the cores move their bytes, as values of `namesrv.io`. They differ if locked memory ran out.
    io: BTreeSet<&'static str>,
    address: String,
    uptime_seconds: u64,
    /// Problems that an operator should solve; empty if all is well.
    problems: Vec<String>,
    /// Unconfirmed brokers, drains, gaps in views and costly broker lists. They may be intended,
    /// so they are no problems.
    notices: Vec<String>,
    /// For a problem or notice that has one: the part of the status page that lists what it concerns.
    links: BTreeMap<String, &'static str>,
    /// Missing brokers, newest first.
    lost: Vec<AbsentRow<'a>>,
    lost_broker_names: usize,
    lost_topics: usize,
    unwritable_topics: usize,
    /// Why the tables are not being saved; also among the problems.
    saving_problem: Option<String>,
    unconfirmed_brokers: usize,
    rejected_brokers: usize,
    peers_at_risk: PeersAtRisk,
    brokers: usize,
    broker_names: usize,
    topics: usize,
    clusters: usize,
    connections: usize,
    /// The memory that counts against the limit, and that limit if there is one.
    memory_bytes: usize,
    memory_limit_bytes: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    controller: Option<Summary>,
    /// Whether the process is `namesrv controller`, which has no routes.
    is_controller_alone: bool,
    #[serde(flatten)]
    report: Report,
}

pub(super) async fn status<'a>(
    shared: &Shared,
    present: &'a Present,
    report: Report,
) -> Status<'a> {
    let snapshot = &present.snapshot;
    let outage = Outage::of(present).await;
    let sizes = snapshot.cluster_sizes(&Pace::default()).await;
    let (topics, broker_names, brokers) = snapshot.counts();
    let settings = &snapshot.settings;
    let rejected = present.rejected.describe(|_| true).into_iter();
    let mut linked: Vec<_> = rejected.map(|text| (text, "#clients")).collect();
    linked.extend(outage.problems());
    linked.extend(without_master(&sizes));
    let conflicts = conflicts::describe(shared, &snapshot.conflicts());
    linked.extend(conflicts.into_iter().map(|text| (text, "#brokers")));
    linked.extend(expired_leases(snapshot, |_| true).map(|text| (text, "#brokers/drained")));
    let findings = shared.probes.findings.load_full();
    linked.extend(silent_masters(snapshot, &findings));
    let controller = Summary::of(shared).map(|(summary, _)| summary);
    let of_controller = controller.iter().flat_map(|summary| &summary.problems);
    linked.extend(of_controller.map(|text| (text.clone(), "#controller")));
    let is_controller_alone = snapshot.options.controller.is_alone;
    let address = match controller.as_ref().filter(|_| is_controller_alone) {
        Some(summary) => summary.node.address.clone(),
        None => format!("{}:{}", settings.bind_address, settings.listen_port),
    };
    let problems = problems(shared, &linked, &report);
    let mut notices = notices(snapshot);
    notices.extend(gaps_in_probes(&findings));
    notices.extend(
        shared
            .pending_restart
            .notice()
            .map(|text| (text, "#settings")),
    );
    notices.extend(old_clients(shared, snapshot).await);
    notices.extend(costly_lists(snapshot.options.broker_lists, &report));
    let peers_at_risk = PeersAtRisk::count(&shared.client_stats().clients().items, snapshot);
    notices.extend(
        peers_at_risk
            .notices(settings)
            .map(|text| (text, "#clients")),
    );
    let certificates = shared.certificates.load();
    let expiring = certificates.files.iter().flat_map(validity::expiring);
    let expiring = expiring.map(|text| format!("The certificate {text}."));
    Status {
        version: env!("CARGO_PKG_VERSION"),
        io: shared
            .cores
            .iter()
            .filter_map(|core| core.io.get().copied())
            .collect_tree(),
        address,
        uptime_seconds: shared.clock.up_ms() / 1000,
        problems,
        notices: notices
            .iter()
            .map(|(text, _)| text.clone())
            .chain(expiring)
            .collect(),
        links: linked.into_iter().chain(notices).collect_tree(),
        lost: outage
            .missing_brokers
            .iter()
            .map(|broker| brokers::absent_row(present, broker))
            .collect(),
        lost_broker_names: outage.lost_broker_names.len(),
        lost_topics: outage.lost_topics.len(),
        unwritable_topics: outage.unwritable_topics.len(),
        saving_problem: shared.saving.problem(shared.clock.mono_ms()),
        unconfirmed_brokers: snapshot.unconfirmed_brokers,
        rejected_brokers: present.rejected.count(),
        peers_at_risk,
        brokers,
        broker_names,
        topics,
        clusters: sizes.len(),
        connections: shared.load.connections.load(Ordering::Relaxed),
        memory_bytes: shared.load.sampled_bytes(),
        memory_limit_bytes: shared.load.limit_bytes(),
        controller,
        is_controller_alone,
        report,
    }
}

fn without_master(
    sizes: &BTreeMap<&str, ClusterSize>,
) -> impl Iterator<Item = (String, &'static str)> {
    let sizes = sizes.iter().filter(|(_, size)| size.without_master > 0);
    sizes.map(|(cluster, size)| {
        let text = format!(
            "{} of {} broker names in {cluster} have no master: their topics can only be read.",
            size.without_master, size.groups
        );
        (text, "#brokers/no_master")
    })
}

fn silent_masters(
    snapshot: &Snapshot,
    findings: &Findings,
) -> impl Iterator<Item = (String, &'static str)> {
    let suspects = "silent, so routes send producers elsewhere if they can";
    let spared =
        "silent but still writable, because this server was late or too many fell silent at once";
    let cut_off = "registering, but no longer responding to probes, so sends may fail there";
    let suspects = masters_are(&snapshot.silent_masters(), suspects, "#brokers/silent");
    suspects
        .into_iter()
        .chain(masters_are(&findings.spared, spared, "#brokers"))
        .chain(masters_are(&findings.cut_off, cut_off, "#brokers"))
}

fn gaps_in_probes(findings: &Findings) -> impl Iterator<Item = (String, &'static str)> {
    let unwatched = "not reached by probes, and will never be marked as silent (check firewalls and tls.enable)";
    let rare = "refusing probes, which delays detection by up to 30 s (with ACL 1.0, see globalWhiteRemoteAddresses)";
    let gaps = [
        (&findings.unwatched, unwatched),
        (&findings.rarely_probed, rare),
    ];
    gaps.into_iter()
        .filter_map(|(names, state)| masters_are(names, state, "#brokers"))
}

fn masters_are(
    names: &[impl Display],
    state: &str,
    link: &'static str,
) -> Option<(String, &'static str)> {
    let subject = count(names.len(), "master is", "masters are");
    (!names.is_empty()).then(|| (format!("{subject} {state}: {}.", few(names)), link))
}

fn notices(snapshot: &Snapshot) -> Vec<(String, &'static str)> {
    let mut notices = Vec::new();
    let unconfirmed = snapshot.unconfirmed_brokers;
    if unconfirmed > 0 {
        let subject = count(unconfirmed, "broker is", "brokers are");
        let text = format!("{subject} in the routes, but unconfirmed until the next registration.");
        notices.push((text, "#brokers/unconfirmed"));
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
            notices.push((text, "#brokers/drained"));
        }
    }
    if (snapshot.kv.drained_brokers()).any(|(_, drain)| drain == Drain::Hidden) {
        let text = "A hidden broker can lose its open transactions, and mqadmin consumerProgress \
                    leaves out its backlog. namesrv drain --wait empties a broker safely.";
        notices.push((text.to_owned(), "#brokers/drained"));
    }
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
            notices.push((text, "#brokers/unmapped"));
        }
    }
    notices
}

fn costly_lists(lists: BrokerLists, report: &Report) -> Option<(String, &'static str)> {
    let mbit = report.full_list_mbit_per_second;
    let advice = match lists {
        BrokerLists::Auto | BrokerLists::Full => {
            "Set namesrv.brokerLists=changes to send brokers only what has changed."
        }
        BrokerLists::Changes => {
            "With namesrv.brokerLists=changes they go only to tools, to brokers that have not registered yet, or to releases that \
             namesrv.brokerListReleases would have to name."
        }
    };
    let text =
        format!("Full broker lists take {mbit} Mbit/s, on average over the last minute. {advice}");
    (mbit >= COSTLY_LISTS_MBIT_PER_SECOND).then_some((text, "#clients"))
}

async fn old_clients(shared: &Shared, snapshot: &Snapshot) -> Vec<(String, &'static str)> {
    if snapshot.kv.drained_brokers().next().is_none() {
        return Vec::new();
    }
    let is_drained = |group: &Group| snapshot.kv.drain_of(&group.name) == Some(Drain::ReadOnly);
    let (stats_by_core, now_ms) = (shared.stats_by_core(), shared.clock.mono_ms());
    let old = OldClients::reading(
        is_drained,
        &stats_by_core,
        snapshot,
        now_ms,
        &Pace::default(),
    )
    .await;
    let java = fallback_warning("a drained broker", &old.hosts_by_release());
    let erlang = erlang_warning("a drained broker", old.erlang_hosts());
    let texts = java.into_iter().chain(erlang);
    texts.map(|text| (text, "#clients")).collect()
}

fn problems(shared: &Shared, linked: &[(String, &str)], report: &Report) -> Vec<String> {
    let mut problems = Vec::new();
    problems.extend(readiness::not_ready(shared).map(|reason| format!("Not ready: {reason}.")));
    problems.extend(linked.iter().map(|(text, _)| text.clone()));
    let now_ms = shared.clock.mono_ms();
    let is_short = |resource: &Resource| shared.load.overload.is_short_of(*resource, now_ms);
    let shortages = Resource::ALL.into_iter().filter(is_short);
    problems.extend(shortages.map(|resource| shedding::warning(shared, resource)));
    if report.busy > 0 {
        problems.push(format!(
            "{} refused in the last minutes because the server was overloaded.",
            count(report.busy as usize, "request was", "requests were")
        ));
    }
    let connections = shared.load.connections.load(Ordering::Relaxed);
    let limit = shared.connection_limit();
    if connections as f64 > limit as f64 * NEARLY_FULL {
        problems.push(format!(
            "{connections} of {limit} possible connections are in use: raise {}.",
            shared.connection_limit_source()
        ));
    }
    problems.extend(usage::warnings(shared));
    let saving = shared.saving.problem(shared.clock.mono_ms());
    problems.extend(saving.map(|problem| format!("{problem}. A restart would lose changes.")));
    problems.extend(shared.refused_reload.load().as_deref().cloned());
    let certificates = shared.certificates.load();
    let invalid = certificates.files.iter().filter_map(validity::invalid);
    problems.extend(invalid.map(|text| format!("The certificate {text}. Replace it.")));
    problems.extend(certificates.problems.iter().cloned());
    problems.extend(LOG_QUEUE.loss_warning());
    problems
}
