//! Describes the broker names that fail a check of the controller.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::groups::GroupCause;
use super::report::{Detour, NodeReport};
use crate::collect::CollectTree as _;
use crate::controller::{GroupReport, Trouble, Wait};
use crate::diagnosis::checks::finding::Finding;
use crate::diagnosis::phrases::{count, few, quoted};

/// The way out for a master that only other controllers hear.
pub(crate) const KEPT_MASTER: &str = "Such a master keeps its role. If its clients suffer, repair its network, \
    or move the role with `mqadmin electMaster`, which can lose messages.";

/// One finding for each run of like causes.
pub(super) fn findings(node: &NodeReport, failing: &[(&str, GroupCause<'_>)]) -> Vec<Finding> {
    let runs = failing.chunk_by(|a, b| a.1.is_like(b.1));
    Vec::from_iter(runs.map(|run| {
        let (names, cause) = (Vec::from_iter(run.iter().map(|it| it.0)), run[0].1);
        Finding::new(cause.check(), sentence(node, &names, cause))
    }))
}

/// `cause` is that of the first of the `names`.
pub(crate) fn sentence(node: &NodeReport, names: &[&str], cause: GroupCause<'_>) -> String {
    let subject = count(names.len(), "broker name", "broker names");
    let (id, list) = (
        &node.id,
        few(&Vec::from_iter(names.iter().map(|it| quoted(it)))),
    );
    let state = match cause {
        GroupCause::Unheard => {
            let (role, detours) = (
                if node.is_leader {
                    "leader"
                } else {
                    "controller"
                },
                detours(node),
            );
            return format!(
                "The {role} {id} cannot hear the master of {subject}, although other controllers do: {list} ({detours}). \
                 Check the network between these brokers and {id}, and that their controllerAddr lists every controller. \
                 {KEPT_MASTER}"
            );
        }
        GroupCause::HeardOnlyHere => {
            return format!(
                "Only the leader {id} hears the master of {subject}: {list}. Do not stop {id}, because the next leader would \
                 replace such a master. Check the network between it and the other controllers, and that its \
                 controllerAddr lists every controller."
            );
        }
        GroupCause::NoFailover => {
            return format!(
                "No failover is possible for {subject}, because no living slave is in sync: {list}."
            );
        }
        GroupCause::UnknownEpoch(_) => "The controller's store is missing or outdated for",
        GroupCause::Wait(Wait::LogGrows { .. }) => "The controller cannot hear the master of",
        GroupCause::Wait(Wait::SlaveLags { .. } | Wait::SlaveHasShrunk { .. }) => {
            "No failover is possible for"
        }
        GroupCause::Wait(Wait::MasterLacksRole { .. }) => "No broker acts as the master of",
        GroupCause::NoMaster(_) | GroupCause::Wait(_) => "The controller has no living master for",
        GroupCause::ForeignId(_) => "A broker has an id that is not its own in",
    };
    let end = explanation(cause).map_or_default(|explanation| match names.len() {
        1 => format!(" {explanation}"),
        _ => format!(" About the first: {explanation}"),
    });
    format!("{state} {subject}: {list}.{end}")
}

/// The cause in the incident of one broker name.
pub(crate) fn phrase(cause: GroupCause<'_>) -> Cow<'static, str> {
    match cause {
        GroupCause::Unheard => "only other controllers hear the master".into(),
        GroupCause::HeardOnlyHere => "only the leader hears the master".into(),
        GroupCause::Wait(_) | GroupCause::ForeignId(_) => {
            explanation(cause).unwrap_or_default().into()
        }
        _ => cause.check().condition.into(),
    }
}

fn explanation(cause: GroupCause<'_>) -> Option<String> {
    let is_vacant = |group: &GroupReport| matches!(group.trouble, Some(Trouble::NoMaster { .. }));
    match cause {
        GroupCause::UnknownEpoch(group) => group.explanation(),
        GroupCause::NoMaster(group) if is_vacant(group) => group.explanation(),
        GroupCause::Wait(wait) => Some(wait.to_string()),
        GroupCause::ForeignId(group) => group.id_conflict.as_ref().map(ToString::to_string),
        _ => None,
    }
}

fn detours(node: &NodeReport) -> String {
    let detours = node.unheard_masters.values().map(|detour| match detour {
        Detour::HeardBy(peer) => format!("heard by {peer}"),
        Detour::ServedBy(peer) => format!("served by {peer}"),
    });
    let detours: BTreeSet<_> = detours.collect_tree();
    Vec::from_iter(detours).join(", ")
}

/// For the log: the groups for which the store is missing or outdated.
#[cfg(feature = "controller")]
pub(crate) fn store_problem(node: &NodeReport, groups: &[GroupReport]) -> Option<String> {
    let is_held = |it: &&GroupReport| it.trouble.as_ref().is_some_and(Trouble::is_held);
    let held = groups.iter().filter(is_held);
    let cause = GroupCause::UnknownEpoch(held.clone().next()?);
    Some(sentence(
        node,
        &Vec::from_iter(held.map(|it| &*it.name)),
        cause,
    ))
}

/// For the log: the masters that only other controllers hear.
#[cfg(feature = "controller")]
pub(crate) fn unheard_problem(node: &NodeReport) -> Option<String> {
    let names = Vec::from_iter(node.unheard_masters.keys().map(String::as_str));
    (!names.is_empty()).then(|| sentence(node, &names, GroupCause::Unheard))
}
