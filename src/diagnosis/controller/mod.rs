//! Whether the controller can replace a master, and if not, why. The status page, the metrics, `why` and
//! `namesrv controller status` all use this verdict.

pub(crate) mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::mem::discriminant;

use serde::{Deserialize, Serialize};

use super::checks::finding::{Failing, Finding, Findings};
use super::checks::table::{self as check, Severity};
use crate::collect::CollectTree as _;
use crate::controller::{GroupReport, Trouble, Wait};
use crate::diagnosis::phrases::{count, few, quoted};
use report::{Detour, NodeReport, PeerRole, Report};

/// The way out for a master that only other controllers hear.
pub(crate) const KEPT_MASTER: &str = "Such a master keeps its role. If its clients suffer, repair its network, \
    or move the role with `mqadmin electMaster`, which can lose messages.";
const NO_LIVING_MASTER: &str = "The controller has no living master for";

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
        let of_health = |health| {
            groups
                .iter()
                .filter(move |it| GroupHealth::of(it) == health)
        };
        let counts = GroupHealth::ALL.map(|health| (health, of_health(health).count()));
        let of_groups = GroupHealth::ALL.into_iter().filter_map(|health| {
            // The groups that it spares have findings of their own, with better advice.
            group_problem(
                health,
                of_health(health).filter(|it| !node.spares(&it.name)),
            )
        });
        let of_node = node_problem(&node).map(unhealthy).into_iter();
        let checks = Findings(
            of_node
                .chain(own_problems(&node))
                .chain(unheard_problem(&node))
                .chain(only_leader_problem(&node))
                .chain(of_groups)
                .chain(wait_problems(&node))
                .chain(id_problem(groups))
                .collect(),
        );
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

/// The problem of the groups for which the store is missing or outdated.
#[cfg(feature = "controller")]
pub(crate) fn store_problem(groups: &[GroupReport]) -> Option<String> {
    let health = GroupHealth::UnknownEpoch;
    let held = groups.iter().filter(|it| GroupHealth::of(it) == health);
    group_problem(health, held).map(|finding| finding.text)
}

pub(crate) fn unheard_problem(node: &NodeReport) -> Option<Finding> {
    let (subject, names) = count_and_list(node.unheard_masters.keys())?;
    let detours = node.unheard_masters.values().map(|detour| match detour {
        Detour::HeardBy(peer) => format!("heard by {peer}"),
        Detour::ServedBy(peer) => format!("served by {peer}"),
    });
    let detours: BTreeSet<_> = detours.collect_tree();
    let detours = Vec::from_iter(detours).join(", ");
    let role = if node.is_leader {
        "leader"
    } else {
        "controller"
    };
    let text = format!(
        "The {role} {id} cannot hear the master of {subject}, although other controllers do: {names} ({detours}). \
         Check the network between these brokers and {id}, and that their controllerAddr lists every controller. \
         {KEPT_MASTER}",
        id = node.id
    );
    Some(Finding::new(check::MASTER_UNHEARD, text).of_names(node.unheard_masters.keys()))
}

/// One problem for each kind of wait.
fn wait_problems(node: &NodeReport) -> Vec<Finding> {
    let mut waits = Vec::from_iter(&node.waits);
    waits.retain(|(name, _)| node.peer_that_hears(name).is_none());
    waits.sort_by_key(|(_, wait)| **wait);
    let kinds = waits.chunk_by(|(_, a), (_, b)| discriminant(*a) == discriminant(*b));
    let problem = |waits: &[(&String, &Wait)]| {
        let (_, first) = waits[0];
        let (check, state) = match first {
            Wait::LogGrows { .. } => (
                check::MASTER_UNHEARD,
                "The controller cannot hear the master of",
            ),
            Wait::SlaveLags { .. } | Wait::SlaveHasShrunk { .. } => {
                (check::NO_FAILOVER, "No failover is possible for")
            }
            Wait::MasterLacksRole { .. } => {
                (check::NO_ELECTED_MASTER, "No broker acts as the master of")
            }
            _ => (check::NO_ELECTED_MASTER, NO_LIVING_MASTER),
        };
        let text = sentence(state, waits.iter().map(|it| it.0), Some(first))?;
        let subjects =
            (waits.iter()).map(|(name, wait)| Failing::name(name.as_str(), wait.to_string()));
        Some(Finding::new(check, text).of(subjects))
    };
    kinds.filter_map(problem).collect()
}

fn id_problem(groups: &[GroupReport]) -> Option<Finding> {
    let first = groups.iter().find_map(|it| it.id_conflict.as_ref());
    let groups = groups.iter().filter(|it| it.id_conflict.is_some());
    let names = groups.map(|group| &group.name);
    let state = "A broker has an id that is not its own in";
    let text = sentence(state, names.clone(), first)?;
    Some(Finding::new(check::BROKER_CONFLICT, text).of_names(names))
}

fn only_leader_problem(node: &NodeReport) -> Option<Finding> {
    let (subject, names) = count_and_list(node.masters_only_here.iter())?;
    let text = format!(
        "Only the leader {id} hears the master of {subject}: {names}. Do not stop {id}, because the next leader would \
         replace such a master. Check the network between it and the other controllers, and that its \
         controllerAddr lists every controller.",
        id = node.id
    );
    Some(Finding::new(check::MASTER_UNHEARD, text).of_names(&node.masters_only_here))
}

fn group_problem<'a>(
    health: GroupHealth,
    groups: impl Iterator<Item = &'a GroupReport> + Clone,
) -> Option<Finding> {
    let (first, names) = (groups.clone().next()?, groups.map(|group| &group.name));
    let (check, text) = match health {
        GroupHealth::UnknownEpoch => {
            let state = "The controller's store is missing or outdated for";
            let text = sentence(state, names.clone(), first.explanation())?;
            (check::CONTROLLER_STORE_OUTDATED, text)
        }
        GroupHealth::NoMaster => {
            let is_vacant = matches!(first.trouble, Some(Trouble::NoMaster { .. }));
            let explanation = first.explanation().filter(|_| is_vacant);
            let text = sentence(NO_LIVING_MASTER, names.clone(), explanation)?;
            (check::NO_ELECTED_MASTER, text)
        }
        GroupHealth::NoFailover => {
            let (subject, names) = count_and_list(names.clone())?;
            let text = format!(
                "No failover is possible for {subject}, because no living slave is in sync: {names}."
            );
            (check::NO_FAILOVER, text)
        }
        GroupHealth::NoSlave | GroupHealth::Ok => return None,
    };
    let subjects = names.map(|name| Failing::name(name.as_str(), check.condition));
    Some(Finding::new(check, text).of(subjects))
}

/// `STATE 2 broker names: a, b. About the first: EXPLANATION`, unless there are no `names`.
fn sentence<'a>(
    state: &str,
    names: impl Iterator<Item = &'a String> + Clone,
    explanation: Option<impl Display>,
) -> Option<String> {
    let (subject, list) = count_and_list(names.clone())?;
    let end = explanation.map_or_default(|explanation| match names.count() {
        1 => format!(" {explanation}"),
        _ => format!(" About the first: {explanation}"),
    });
    Some(format!("{state} {subject}: {list}.{end}"))
}

/// `None` if there are no `names`.
fn count_and_list<'a>(names: impl Iterator<Item = &'a String>) -> Option<(String, String)> {
    let names: Vec<_> = names.map(|name| quoted(name)).collect();
    let subject = count(names.len(), "broker name", "broker names");
    (!names.is_empty()).then(|| (subject, few(&names)))
}
