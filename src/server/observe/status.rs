//! The first part of the status page: whether the cluster is healthy, and if not, why.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use serde::Serialize;

use super::brokers::{self, AbsentRow};
use super::history::Report;
use super::outage::Outage;
use super::recorder::Present;
use super::{fullness, health};
use crate::route::overview::ClusterSize;
use crate::server::log_queue::LOG_QUEUE;
use crate::server::shared::Shared;
use crate::wire::pace::Pace;

/// From this share of a limit on, the page warns.
const NEARLY_FULL: f64 = 0.9;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Status<'a> {
    version: &'static str,
    address: String,
    uptime_seconds: u64,
    /// Problems that an operator should solve; empty if all is well.
    problems: Vec<String>,
    /// For a problem that has one: the part of the status page that lists what it concerns.
    problem_links: BTreeMap<String, &'static str>,
    /// Missing brokers, newest first.
    lost: Vec<AbsentRow<'a>>,
    lost_broker_names: usize,
    lost_topics: usize,
    unwritable_topics: usize,
    brokers: usize,
    broker_names: usize,
    topics: usize,
    clusters: usize,
    connections: usize,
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
    let mut linked = outage.problems();
    linked.extend(without_master(&sizes));
    let problems = problems(shared, &linked, &report);
    Status {
        version: env!("CARGO_PKG_VERSION"),
        address: format!("{}:{}", settings.bind_address, settings.listen_port),
        uptime_seconds: shared.clock.up_ms() / 1000,
        problems,
        problem_links: linked.into_iter().collect(),
        lost: outage
            .missing_brokers
            .iter()
            .map(|broker| brokers::absent_row(broker))
            .collect(),
        lost_broker_names: outage.lost_broker_names.len(),
        lost_topics: outage.lost_topics.len(),
        unwritable_topics: outage.unwritable_topics.len(),
        brokers,
        broker_names,
        topics,
        clusters: sizes.len(),
        connections: shared.connections.load(Ordering::Relaxed),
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

fn problems(shared: &Shared, linked: &[(String, &str)], report: &Report) -> Vec<String> {
    let mut problems = Vec::new();
    problems.extend(health::not_ready(shared).map(|reason| format!("Not ready: {reason}.")));
    problems.extend(linked.iter().map(|(text, _)| text.clone()));
    if report.busy > 0 {
        problems.push(format!(
            "{} requests were refused in the last minutes because the server was overloaded.",
            report.busy
        ));
    }
    let connections = shared.connections.load(Ordering::Relaxed);
    if connections as f64 > shared.max_connections as f64 * NEARLY_FULL {
        problems.push(format!(
            "{connections} of {} possible connections are in use: raise LimitNOFILE (ulimit -n).",
            shared.max_connections
        ));
    }
    problems.extend(fullness::all(shared).filter_map(|usage| usage.warning()));
    problems.extend(LOG_QUEUE.loss_warning());
    problems
}
