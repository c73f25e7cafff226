//! Publishes what the status page, the metrics and `why` show of the controller.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::node::Node;
use super::replica::{ELECTING, Role, State, Status, Voting};
use crate::controller::{GroupReport, Trouble};
use crate::server::health::controller::store_problem;
use crate::server::log::phrases::few;
use crate::server::shared::controller::{NodeReport, NodeState, PeerReport, PeerRole, Report};
use crate::server::tls::controller_isolation;

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn publish(node: &Node) {
    let (mut previous, mut logged) = (None, None);
    loop {
        let status = node.status();
        let groups = groups(node, &status);
        // A follower lags for a moment after each election, so two reports must agree.
        let problem = store_problem(&groups);
        if problem == previous && problem != logged {
            problem
                .iter()
                .for_each(|problem| tracing::error!("{problem}"));
            logged.clone_from(&problem);
        }
        previous = problem;
        node.state.report.store(Arc::new(Report {
            made_ms: node.now_ms(),
            node: describe(node, status),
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

pub(super) fn describe(node: &Node, status: Status) -> NodeReport {
    let mut report = NodeReport::starting(&node.members);
    if !status.peers.is_empty() {
        let peers = status.peers.into_iter().map(|peer| PeerReport {
            address: node.members.find(&peer.id).map(|peer| peer.address.clone()),
            role: match peer.role {
                Role::Voter => PeerRole::Voter,
                Role::Learner => PeerRole::Learner,
                Role::Outside => PeerRole::Outside,
            },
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
        state: match status.state {
            State::Waiting => NodeState::Waiting,
            State::Running => NodeState::Running,
            State::Exported => NodeState::Exported,
            State::Failed => NodeState::Failed,
        },
        advice: stopping.or(advice),
        leader: status.leader,
        is_leader: status.is_leader,
        is_voting: Some(match status.voting {
            _ if is_stopping || isolation.is_some() => false,
            Voting::No => false,
            // Brokers that have had a master show that the group is not new.
            Voting::InNewGroup => node.rules.borrow().report(&node.groups()).is_empty(),
            Voting::AwaitsPeers | Voting::Yes => true,
        }),
        are_elections_paused: node.shared.options().controller.are_elections_paused,
        term: status.term,
        ..report
    }
}
