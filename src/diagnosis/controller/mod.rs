//! Whether the controller can replace a master, and if not, why. The status page, the metrics, `why` and
//! `namesrv controller status` all use this verdict.

pub(crate) mod groups;
pub(crate) mod report;
pub(crate) mod words;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::checks::finding::{Finding, Findings};
use super::checks::table::{self as check, Severity};
use crate::controller::GroupReport;
use crate::diagnosis::phrases::{count, few, quoted};
pub(crate) use groups::GroupHealth;
use report::{NodeReport, PeerRole, Report};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Summary {
    #[serde(flatten)]
    pub(crate) node: NodeReport,
    pub(crate) voters: usize,
    pub(crate) reachable_voters: usize,
    /// Voters that a change needs.
    pub(crate) quorum: usize,
    /// The number of groups in each condition.
    pub(crate) groups: BTreeMap<GroupHealth, usize>,
    pub(crate) checks: Findings,
    /// The texts of the problems in `checks`.
    problems: Vec<String>,
}

/// Explains why the embedded controller elects no master for those of `names` that it does not know.
pub(crate) fn unknown_names(report: &Report, names: &[&str]) -> Option<String> {
    let unknown = names.iter().filter(|name| report.group(name).is_none());
    let unknown = Vec::from_iter(unknown.map(|name| quoted(name)));
    (report.node.is_current() && !unknown.is_empty()).then(|| {
        format!(
            "The controller does not know {}, so it elects no master there. Brokers use it only with \
             enableControllerMode=true and its address in controllerAddr.",
            few(&unknown)
        )
    })
}

impl Summary {
    pub(crate) fn new(node: NodeReport, groups: &[GroupReport]) -> Self {
        let voters = node.peers.iter().filter(|it| it.role == PeerRole::Voter);
        let counts = GroupHealth::ALL.map(|health| {
            let own = groups.iter().filter(|it| GroupHealth::of(it) == health);
            (health, own.count())
        });
        let mut checks = Findings(node_findings(&node));
        (checks.0).extend(words::findings(&node, &groups::failing(&node, groups)));
        Self {
            voters: voters.clone().count(),
            quorum: voters.clone().count() / 2 + 1,
            reachable_voters: voters.filter(|peer| peer.is_reachable).count(),
            groups: counts.into(),
            problems: checks.texts(Severity::Problem),
            checks,
            node,
        }
    }

    /// Why the next controller must not be stopped yet.
    pub(crate) fn not_voting(&self) -> Option<String> {
        let advice = self.node.advice.as_deref();
        let reason = advice.unwrap_or(match self.reachable_voters < self.quorum {
            true => "The controller does not reach a majority of the voters.",
            false => "The controller is catching up with its leader.",
        });
        (!self.node.is_voting).then(|| reason.to_owned())
    }

    /// The sentence for a controller that has no leader.
    pub(crate) fn no_leader(&self) -> Option<String> {
        node_problem(&self.node).filter(|_| self.node.leader.is_none())
    }
}

pub(crate) fn unhealthy(text: String) -> Finding {
    Finding::new(check::CONTROLLER_UNHEALTHY, text)
}

/// The problems that concern no single group.
pub(crate) fn node_findings(node: &NodeReport) -> Vec<Finding> {
    let first = node_problem(node).map(unhealthy);
    first.into_iter().chain(own_problems(node)).collect()
}

/// The problems that count on a follower too, because only the node itself is sure to know them.
pub(crate) fn own_problems(node: &NodeReport) -> Vec<Finding> {
    let (id, mut problems) = (&node.id, Vec::new());
    let lags = !node.is_voting && node.advice.is_none() && !node.is_leader;
    let peers = node.peers.iter();
    for peer in peers.filter(|peer| node.leader.is_some() && peer.is_reachable) {
        let state = match peer.role {
            PeerRole::Voter if peer.id == *id && lags => "lags behind the leader",
            PeerRole::Learner | PeerRole::Outside if peer.id == *id || node.is_leader => {
                "does not vote yet"
            }
            _ => continue,
        };
        let text = format!("{} {state}, so stop no other controller.", peer.id);
        problems.push(unhealthy(text));
    }
    if let Some(leader) = &node.leader
        && (node.peers.iter()).any(|it| it.id == *leader && !it.is_reachable)
    {
        problems.push(unhealthy(format!(
            "{id} cannot connect to the leader {leader}, so it relays for no broker, and a group that needs it can wait \
             without a master. Let each controller connect to every other one."
        )));
    }
    for (address, reason) in &node.rejected_peers {
        let text = format!(
            "The access rules of the controller {id} reject its peer at {address}: {reason}."
        );
        problems.push(Finding::new(check::CONTROLLER_REJECTED, text));
    }
    if node.are_elections_paused {
        let text = format!(
            "Elections are paused on {id}: as the leader, it replaces no dead master. Set \
             electMasterMaxRetryCount to 3 to resume them."
        );
        problems.push(Finding::new(check::ELECTIONS_PAUSED, text));
    }
    problems
}

fn node_problem(node: &NodeReport) -> Option<String> {
    let advice = node.advice.as_deref().unwrap_or_default();
    let unreachable = node.peers.iter().filter(|peer| !peer.is_reachable);
    let unreachable: Vec<_> = unreachable.map(|peer| &peer.id).collect();
    let text = if node.leader.is_none() {
        format!("The controller has no leader, so no master can be replaced. {advice}")
    } else if !advice.is_empty() || unreachable.is_empty() {
        advice.to_owned()
    } else {
        let subject = count(unreachable.len(), "controller does", "controllers do");
        format!("{subject} not respond: {}.", few(&unreachable))
    };
    (!text.is_empty()).then(|| text.trim_end().to_owned())
}
