//! Explains from the embedded controller's report why a broker name has no master, or keeps a silent one.

use std::collections::BTreeSet;

use crate::controller::GroupReport;
use crate::diagnosis::controller::report::Report;
use crate::diagnosis::controller::words::KEPT_MASTER;
use crate::diagnosis::controller::{GroupHealth, unknown_names};
use crate::diagnosis::phrases::count;
use crate::diagnosis::present::Present;

/// This many broker names are explained one by one. The others are only counted.
const EXPLAINED: usize = 3;

/// `holders` are all broker names of the topic, also the last one of a topic that `is_lost`.
pub(super) fn reasons(present: &Present, holders: &BTreeSet<&str>, is_lost: bool) -> Vec<String> {
    let Some((summary, report)) = &present.facts.controller else {
        return Vec::new();
    };
    let lacks_master = |name: &&str| {
        let group = present.snapshot.group_named(name);
        group.map_or(is_lost, |it| !it.has_master())
    };
    let (without_master, mut waiting): (Vec<_>, Vec<_>) =
        holders.iter().copied().partition(lacks_master);
    // The routes keep a silent master for minutes.
    waiting.retain(|name| report.node.spares(name));
    if without_master.is_empty() && waiting.is_empty() {
        return Vec::new();
    }
    let names = without_master.iter().chain(&waiting);
    let groups = Vec::from_iter(names.filter_map(|name| report.group(name)));
    let mut reasons = Vec::from_iter(summary.no_leader());
    reasons.extend(unknown_names(report, &without_master));
    let explained = groups.iter().take(EXPLAINED);
    reasons.extend(explained.filter_map(|group| explain(group, report)));
    if let others @ 1.. = groups.len().saturating_sub(EXPLAINED) {
        let others = count(others, "more broker name", "more broker names");
        reasons.push(format!(
            "The controller's part of the status page explains {others}."
        ));
    }
    reasons
}

fn explain(group: &GroupReport, report: &Report) -> Option<String> {
    let name = &group.name;
    if let Some(peer) = report.node.peer_that_hears(name) {
        return Some(format!(
            "The controller about {name}: It cannot hear the master, but {peer} does. {KEPT_MASTER}"
        ));
    }
    if GroupHealth::of(group) <= GroupHealth::NoMaster || report.node.waits.contains_key(name) {
        let explanation = report.explanation(group)?;
        return Some(format!("The controller about {name}: {explanation}"));
    }
    let master = group.members.iter().find(|m| Some(m.id) == group.master)?;
    Some(format!(
        "The controller has made broker {} at {} the master of {name} (epoch {}), but it has not \
         registered here as master. Brokers register every 30 s; check its namesrvAddr.",
        master.id, master.address, group.master_epoch
    ))
}
