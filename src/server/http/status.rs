//! The first part of the status page: whether the cluster is healthy, and if not, why.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use serde::Serialize;

use super::brokers::{self, AbsentRow};
use super::history::Report;
use super::subjects;
use crate::collect::CollectTree as _;
use crate::diagnosis::checks::finding::Findings;
use crate::diagnosis::checks::table::{BROKER_MISSING, Severity, TOPIC_LOST, TOPIC_UNWRITABLE};
use crate::diagnosis::controller::Summary;
use crate::diagnosis::present::Present;
use crate::diagnosis::rules::assessment::Assessment;
use crate::diagnosis::rules::lockdown::PeersAtRisk;
use crate::server::shared::Shared;
use crate::wire::pace::Pace;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Status<'a> {
    version: &'static str,
    /// How the cores move their bytes, as values of `namesrv.io`. They differ if locked memory ran out.
    io: BTreeSet<&'static str>,
    address: String,
    uptime_seconds: u64,
    checks: Findings,
    /// The texts of `checks`, by severity.
    problems: Vec<String>,
    notices: Vec<String>,
    /// For a problem or notice that has one: the part of the status page that lists what it concerns.
    links: BTreeMap<String, String>,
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
    controller: Option<&'a Summary>,
    /// Whether the process is `namesrv controller`, which has no routes.
    is_controller_alone: bool,
    #[serde(flatten)]
    report: Report,
}

pub(super) async fn status<'a>(
    shared: &Shared,
    present: &'a Present,
    assessment: &'a Assessment<'a>,
    peers_at_risk: PeersAtRisk,
    report: Report,
) -> Status<'a> {
    let snapshot = &present.snapshot;
    let statements = assessment.statements();
    let links = subjects::links(&statements);
    let findings = Findings(statements.into_iter().map(|it| it.finding).collect());
    let controller = present
        .facts
        .controller
        .as_ref()
        .map(|(summary, _)| summary);
    let sizes = snapshot.cluster_sizes(&Pace::default()).await;
    let (topics, broker_names, brokers) = snapshot.counts();
    let settings = &snapshot.settings;
    let is_controller_alone = snapshot.settings.controller.is_alone;
    let address = match controller.filter(|_| is_controller_alone) {
        Some(summary) => summary.node.address.clone(),
        None => format!("{}:{}", settings.bind_address, settings.listen_port),
    };
    Status {
        version: env!("CARGO_PKG_VERSION"),
        io: shared
            .cores
            .iter()
            .filter_map(|core| core.io.get().copied())
            .collect_tree(),
        address,
        uptime_seconds: shared.clock.up_ms() / 1000,
        problems: findings.texts(Severity::Problem),
        notices: findings.texts(Severity::Notice),
        checks: findings,
        links,
        lost: assessment
            .absent(BROKER_MISSING)
            .map(|broker| brokers::absent_row(present, broker))
            .collect(),
        lost_broker_names: assessment.lost_names().len(),
        lost_topics: assessment.topics(TOPIC_LOST).len(),
        unwritable_topics: assessment.topics(TOPIC_UNWRITABLE).len(),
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
