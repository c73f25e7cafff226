//! Whether the controller can replace a master, and if not, why. The status page, the metrics, `why` and
//! `namesrv controller status` all use this verdict.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::checks::finding::Finding;
use super::checks::table as check;
use crate::collect::CollectTree as _;
use crate::controller::{GroupReport, Trouble};
use crate::server::log::phrases::{count, few, quoted};
use crate::server::shared::Shared;
use crate::server::shared::controller::{NodeReport, NodeState, PeerRole, Report};

/// A report is made each second. An older one than this shows that its thread is stuck.
const STUCK_MS: u64 = 10_000;

// Controllers of all releases report their problems as sentences, whose beginnings identify the check.
const PAUSED: &str = "Elections are paused";
const OUTDATED: &str = "The controller's store is missing or outdated";
const NO_MASTER: &str = "The controller has no living master";
const NO_FAILOVER: &str = "No failover is possible";
const REJECTED: &str = "The access rules of the controller";

/// Assigns a problem of a controller to its health check.
pub(crate) fn finding(problem: &str) -> Finding {
    let checks = [
        (PAUSED, check::ELECTIONS_PAUSED),
        (OUTDATED, check::CONTROLLER_STORE_OUTDATED),
        (NO_MASTER, check::NO_ELECTED_MASTER),
        (NO_FAILOVER, check::NO_FAILOVER),
        (REJECTED, check::CONTROLLER_REJECTED),
    ];
    let found = checks.iter().find(|(start, _)| problem.starts_with(start));
    Finding::new(
        found.map_or(check::CONTROLLER_UNHEALTHY, |(_, check)| check),
        problem,
    )
}

/// The health of a group, from the worst to the best.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub(crate) enum GroupHealth {
    /// Brokers report an epoch that the state does not have, so the controller decides nothing.
    UnknownEpoch,
    /// The group has no master, or a silent one.
    NoMaster,
    /// The master is alive, but none of its slaves could take over.
    NoFailover,
    /// The master is the only member, which may be intended.
    NoSlave,
    Ok,
}

impl GroupHealth {
    pub(crate) const ALL: [Self; 5] = [
        Self::UnknownEpoch,
        Self::NoMaster,
        Self::NoFailover,
        Self::NoSlave,
        Self::Ok,
    ];

    pub(crate) fn of(group: &GroupReport) -> Self {
        match &group.trouble {
            None => Self::Ok,
            Some(trouble) if trouble.is_held() => Self::UnknownEpoch,
            Some(Trouble::NoSlave) => Self::NoSlave,
            Some(Trouble::NoSlaveInSync | Trouble::NoLivingSlaveInSync) => Self::NoFailover,
            Some(_) => Self::NoMaster,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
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
    pub(crate) problems: Vec<String>,
}

impl Summary {
    /// `None` if this process has no controller.
    pub(crate) fn of(shared: &Shared) -> Option<(Self, Arc<Report>)> {
        let report = shared.controller.as_ref()?.report.load_full();
        let mut node = report.node.clone();
        if shared.clock.mono_ms().saturating_sub(report.made_ms) > STUCK_MS {
            let advice = "The controller's thread is stuck. Restart this server.";
            (node.state, node.advice) = (NodeState::Failed, Some(advice.to_owned()));
            (node.leader, node.is_leader, node.is_voting) = (None, false, Some(false));
        }
        Some((Self::new(shared, node, &report.groups), report))
    }

    pub(crate) fn new(shared: &Shared, mut node: NodeReport, groups: &[GroupReport]) -> Self {
        if let Some(state) = &shared.controller {
            node.rejected_peers = state
                .peer_samples
                .rejections(&shared.options().controller, shared.clock.mono_ms());
        }
        let voters = || {
            node.peers
                .iter()
                .filter(|peer| peer.role == PeerRole::Voter)
        };
        let mut by_health = BTreeMap::from(GroupHealth::ALL.map(|health| (health, Vec::new())));
        for group in groups {
            by_health
                .entry(GroupHealth::of(group))
                .or_default()
                .push(group);
        }
        let of_groups = by_health
            .iter()
            .filter_map(|(health, groups)| group_problem(*health, groups));
        Self {
            voters: voters().count(),
            reachable_voters: voters().filter(|peer| peer.is_reachable).count(),
            quorum: voters().count() / 2 + 1,
            groups: by_health
                .iter()
                .map(|(health, groups)| (*health, groups.len()))
                .collect_tree(),
            problems: node_problem(&node)
                .into_iter()
                .chain(own_problems(&node))
                .chain(of_groups)
                .collect(),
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
        (self.node.is_voting == Some(false)).then(|| reason.to_owned())
    }

    /// The sentence for a controller that has no leader.
    pub(crate) fn no_leader(&self) -> Option<String> {
        node_problem(&self.node).filter(|_| self.node.leader.is_none())
    }
}

/// The problems that count on a follower too, because only the node itself is sure to know them.
pub(crate) fn own_problems(node: &NodeReport) -> Vec<String> {
    let mut problems = Vec::new();
    for peer in node
        .peers
        .iter()
        .filter(|peer| node.leader.is_some() && peer.is_reachable)
    {
        let id = &peer.id;
        if peer.role != PeerRole::Voter && (node.is_leader || *id == node.id) {
            problems.push(format!(
                "{id} does not vote yet, so stop no other controller."
            ));
        } else if *id == node.id
            && node.is_voting == Some(false)
            && node.advice.is_none()
            && !node.is_leader
        {
            problems.push(format!(
                "{id} lags behind the leader, so stop no other controller."
            ));
        }
    }
    for (address, reason) in &node.rejected_peers {
        problems.push(format!(
            "{REJECTED} {} reject its peer at {address}: {reason}.",
            node.id
        ));
    }
    if node.are_elections_paused {
        problems.push(format!(
            "{PAUSED} on {}: as the leader, it replaces no dead master. Set \
             electMasterMaxRetryCount to 3 to resume them.",
            node.id
        ));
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

/// The problem of the groups for which the store is missing or outdated.
#[cfg(feature = "controller")]
pub(crate) fn store_problem(groups: &[GroupReport]) -> Option<String> {
    let health = GroupHealth::UnknownEpoch;
    let held = groups
        .iter()
        .filter(|group| GroupHealth::of(group) == health);
    group_problem(health, &held.collect::<Vec<_>>())
}

fn group_problem(health: GroupHealth, groups: &[&GroupReport]) -> Option<String> {
    let first = groups.first()?;
    let names: Vec<_> = groups.iter().map(|group| quoted(&group.name)).collect();
    let (subject, names) = (
        count(names.len(), "broker name", "broker names"),
        few(&names),
    );
    Some(match health {
        GroupHealth::UnknownEpoch => format!(
            "{OUTDATED} for {subject}: {names}. {}{}",
            if groups.len() > 1 {
                "About the first: "
            } else {
                ""
            },
            first.explanation()?
        ),
        GroupHealth::NoMaster => {
            format!("{NO_MASTER} for {subject}: {names}.")
        }
        GroupHealth::NoFailover => {
            format!("{NO_FAILOVER} for {subject}, because no living slave is in sync: {names}.")
        }
        GroupHealth::NoSlave | GroupHealth::Ok => return None,
    })
}
