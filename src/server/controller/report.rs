//! Publishes what the status page, the metrics and `why` show of the controller.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::node::Node;
use super::replica::{ELECTING, Replica, State, Status, Voting};
use crate::collect::CollectTree as _;
use crate::controller::{GroupReport, Trouble, Wait};
use crate::diagnosis::controller::report::{Detour, NodeReport, PeerReport, Report};
use crate::diagnosis::controller::words::{store_problem, unheard_problem};
use crate::diagnosis::phrases::few;
use crate::server::tls::controller_isolation;

const INTERVAL: Duration = Duration::from_secs(1);

/// Selects the problems to log. Followers and their reports lag for a moment after each death or
/// election, so a problem must show twice in a row.
#[derive(Default)]
struct Debounce {
    previous: Option<String>,
    logged: Option<String>,
}

impl Debounce {
    /// Returns whether `logged` has changed.
    fn confirm(&mut self, problem: Option<String>) -> bool {
        let is_new = problem == self.previous && problem != self.logged;
        self.previous = problem;
        if is_new {
            self.logged.clone_from(&self.previous);
        }
        is_new
    }
}

pub(super) async fn publish(node: &Node) {
    let (mut of_store, mut of_network) = (Debounce::default(), Debounce::default());
    loop {
        let status = node.status();
        let groups = groups(node, &status);
        let report = describe(node, status, &groups);
        if of_store.confirm(store_problem(&report, &groups))
            && let Some(problem) = &of_store.logged
        {
            tracing::error!("{problem}");
        }
        let unheard = unheard_problem(&report).filter(|_| report.is_leader);
        if of_network.confirm(unheard) {
            if let Some(problem) = &of_network.logged {
                tracing::warn!("{problem}");
            } else if report.is_leader {
                tracing::info!("The leader no longer misses a master that other controllers hear.");
            }
        }
        node.state.report.store(Arc::new(Report {
            made_ms: node.now_ms(),
            node: report,
            groups,
        }));
        match node.replica.get().map(|replica| replica.status()) {
            Some(mut status) => {
                status.mark_unchanged();
                if let Ok(Err(_)) = timeout(INTERVAL, status.changed()).await {
                    sleep(INTERVAL).await;
                }
            }
            None => sleep(INTERVAL / 10).await,
        }
    }
}

pub(super) fn groups(node: &Node, status: &Status) -> Vec<GroupReport> {
    if status.state != State::Running {
        return Vec::new();
    }
    let mut groups = node.rules.borrow().report(&node.groups());
    // A node that is cut off or catching up cannot tell a missing store from its own lag, and the advice
    // for a missing store would do harm.
    if status.voting != Voting::Yes {
        groups.retain(|group| !is_held(group));
    }
    groups
}

/// Java would start from an export without these groups, and say nothing.
pub(super) fn export_refusal(node: &Node) -> Option<String> {
    let is_running = node.status().state == State::Running;
    let groups = node.rules.borrow().report(&node.groups());
    let held = groups.iter().filter(|group| is_running && is_held(group));
    let names: Vec<_> = held.map(|group| &group.name).collect();
    (!names.is_empty()).then(|| {
        format!(
            "Nothing was exported. The controller's store is missing or outdated for {}, so Java \
             could not replace their masters either. Stop namesrv, and start a controller with the \
             store that these brokers used last. If they do not belong here, stop and clean them first.",
            few(&names)
        )
    })
}

fn is_held(group: &GroupReport) -> bool {
    group.trouble.as_ref().is_some_and(Trouble::is_held)
}

/// The groups whose master only other controllers hear.
fn unheard_masters(node: &Node, groups: &[GroupReport]) -> BTreeMap<String, Detour> {
    let mut unheard = BTreeMap::new();
    let reports = node.replica.get().map_or_default(Replica::peer_reports);
    let is_silent =
        |group: &&GroupReport| matches!(group.trouble, Some(Trouble::MasterSilent { .. }));
    for group in groups.iter().filter(is_silent) {
        if let Some((peer, _)) = reports
            .iter()
            .find(|(_, it)| it.hears_master_of(&group.name))
        {
            unheard.insert(group.name.clone(), Detour::HeardBy(peer.clone()));
        }
    }
    let (driver, rules) = (node.driver.borrow(), node.rules.borrow());
    for (name, peer) in driver.relayed_masters(&rules, &node.groups()) {
        unheard.insert(name, Detour::ServedBy(peer));
    }
    unheard
}

fn waits(node: &Node, groups: &[GroupReport]) -> BTreeMap<String, Wait> {
    let (rules, state) = (node.rules.borrow(), node.groups());
    let troubled = groups.iter().filter(|group| group.trouble.is_some());
    troubled
        .filter_map(|group| Some((group.name.clone(), rules.wait_of(&state, &group.name)?)))
        .collect_tree()
}

/// The groups whose master this leader hears, and every follower that responds misses.
fn masters_only_here(node: &Node, status: &Status) -> Option<Vec<String>> {
    let reports = node
        .replica
        .get()
        .filter(|_| status.is_leader)?
        .peer_reports();
    let own_id = &node.state.members.own.id;
    let followers = status
        .peers
        .iter()
        .filter(|peer| peer.is_reachable && peer.id != *own_id);
    let reports: Option<Vec<_>> = followers
        .map(|peer| reports.get(&peer.id).map(Arc::as_ref))
        .collect();
    let rules = node.rules.borrow();
    Some(rules.masters_heard_only_here(&node.groups(), &reports?))
}

pub(super) fn describe(node: &Node, status: Status, groups: &[GroupReport]) -> NodeReport {
    let members = &node.state.members;
    let mut report = NodeReport::starting(members);
    report.unheard_masters = unheard_masters(node, groups);
    report.masters_only_here = masters_only_here(node, &status).unwrap_or_default();
    report.waits = waits(node, groups);
    if !status.peers.is_empty() {
        let peers = status.peers.into_iter().map(|peer| PeerReport {
            address: members.find(&peer.id).map(|peer| peer.address.clone()),
            role: peer.role,
            is_reachable: peer.is_reachable,
            id: peer.id,
        });
        report.peers = peers.collect();
    }
    let is_stopping = node.shared.lifecycle.is_leaving();
    let stopping = is_stopping.then(|| {
        format!(
            "{} is shutting down, so stop no other controller.",
            report.id
        )
    });
    let isolation = status
        .leader
        .is_none()
        .then(|| controller_isolation(&node.shared.settings()))
        .flatten();
    let advice = match &isolation {
        Some(cause) if status.state != State::Failed => {
            Some(format!("Correct the TLS settings, because {cause}."))
        }
        // This node may reach the others, while their leader cannot reach it.
        None if status.leader.is_none()
            && let Some(rejection) = node.rejected_peer.advice(&report.id, node.now_ms()) =>
        {
            // The connection may have been a broker's, so specific advice stays.
            Some(match status.advice.filter(|advice| advice != ELECTING) {
                Some(advice) => format!("{rejection} {advice}"),
                None => rejection,
            })
        }
        _ => status.advice,
    };
    NodeReport {
        state: status.state,
        advice: stopping.or(advice),
        leader: status.leader,
        is_leader: status.is_leader,
        is_voting: match status.voting {
            _ if is_stopping || isolation.is_some() => false,
            Voting::No => false,
            // Brokers that have had a master show that the group is not new.
            Voting::InNewGroup => node.rules.borrow().report(&node.groups()).is_empty(),
            Voting::AwaitsPeers | Voting::Yes => true,
        },
        are_elections_paused: node.shared.settings().controller.are_elections_paused(),
        term: status.term,
        ..report
    }
}
