//! Publishes what the status page, the metrics and `why` show of the controller.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::node::Node;
use super::replica::{Role, State, Status};
use crate::controller::GroupReport;
use crate::server::shared::controller::{NodeReport, NodeState, PeerReport, PeerRole, Report};

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn publish(node: &Node) {
    loop {
        let status = node.status();
        let groups = match node.shared.settings().has_http() {
            true => groups(node, &status),
            false => Vec::new(),
        };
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

/// A node that does not run has no state to compare heartbeats with.
pub(super) fn groups(node: &Node, status: &Status) -> Vec<GroupReport> {
    match status.state {
        State::Running => node.rules.borrow().report(&node.groups()),
        _ => Vec::new(),
    }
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
    NodeReport {
        state: match status.state {
            State::Waiting => NodeState::Waiting,
            State::Running => NodeState::Running,
            State::Exported => NodeState::Exported,
            State::Failed => NodeState::Failed,
        },
        advice: status.advice,
        leader: status.leader,
        is_leader: status.is_leader,
        term: status.term,
        ..report
    }
}
