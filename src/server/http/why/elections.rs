//! Explains from the embedded controller's report why a broker name has no master.

use crate::controller::GroupReport;
use crate::server::health::controller::{GroupHealth, Summary};
use crate::server::log::phrases::count;
use crate::server::shared::controller::Report;

/// This many broker names are explained one by one. The others are only counted.
const EXPLAINED: usize = 3;

pub(super) fn reasons(names: &[&str], summary: &Summary, report: &Report) -> Vec<String> {
    if names.is_empty() {
        return Vec::new();
    }
    let groups: Vec<_> = names.iter().filter_map(|name| report.group(name)).collect();
    let mut reasons = Vec::from_iter(summary.no_leader());
    reasons.extend(
        groups
            .iter()
            .take(EXPLAINED)
            .filter_map(|group| explain(group)),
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

fn explain(group: &GroupReport) -> Option<String> {
    let name = &group.name;
    if GroupHealth::of(group) <= GroupHealth::NoMaster {
        return Some(format!(
            "The controller about {name}: {}",
            group.explanation()?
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
