//! Explains from the embedded controller's report why a broker name has no master, or keeps a silent one.

use std::collections::BTreeSet;

use crate::controller::GroupReport;
use crate::diagnosis::controller::report::{Detour, Report};
use crate::diagnosis::controller::{GroupHealth, KEPT_MASTER, Summary, unknown_names};
use crate::diagnosis::phrases::count;

/// This many broker names are explained one by one. The others are only counted.
const EXPLAINED: usize = 3;

/// `holders` are all broker names of the topic. The routes keep a silent master for minutes.
pub(super) fn reasons(
    without_master: &[&str],
    holders: &BTreeSet<&str>,
    summary: &Summary,
    report: &Report,
) -> Vec<String> {
    let node = &report.node;
    let waits = |name: &&str| {
        let is_unheard = matches!(node.unheard_masters.get(*name), Some(Detour::HeardBy(_)));
        (is_unheard || node.waits.contains_key(*name)) && !without_master.contains(name)
    };
    let waiting = holders.iter().copied().filter(waits);
    let names: Vec<_> = without_master.iter().copied().chain(waiting).collect();
    if names.is_empty() {
        return Vec::new();
    }
    let groups: Vec<_> = names.iter().filter_map(|name| report.group(name)).collect();
    let mut reasons = Vec::from_iter(summary.no_leader());
    reasons.extend(unknown_names(report, without_master));
    reasons.extend(
        groups
            .iter()
            .take(EXPLAINED)
            .filter_map(|group| explain(group, report)),
    );
    if groups.len() > EXPLAINED {
        let others = count(
            groups.len() - EXPLAINED,
            "more broker name",
            "more broker names",
        );
        reasons.push(format!(
            "The controller's part of the status page explains {others}."
        ));
    }
    reasons
}

fn explain(group: &GroupReport, report: &Report) -> Option<String> {
    let name = &group.name;
    if let Some(Detour::HeardBy(peer)) = report.node.unheard_masters.get(name) {
        return Some(format!(
            "The controller about {name}: It cannot hear the master, but {peer} does. {KEPT_MASTER}"
        ));
    }
    if GroupHealth::of(group) <= GroupHealth::NoMaster || report.node.waits.contains_key(name) {
        return Some(format!(
            "The controller about {name}: {}",
            report.explanation(group)?
        ));
    }
    let master = group
        .members
        .iter()
        .find(|member| Some(member.id) == group.master)?;
    Some(format!(
        "The controller has made broker {} at {} the master of {name} (epoch {}), but it has not \
         registered here as master. Brokers register every 30 s; check its namesrvAddr.",
        master.id, master.address, group.master_epoch
    ))
}
