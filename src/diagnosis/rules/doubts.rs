//! The health checks of brokers that are in the routes, but may not serve their clients.

use super::departures::is_in_maintenance;
use super::fact::{Cause, Fact, ProbeState, Subject, sorted};
use crate::controller::{GroupReport, Health, Trouble};
use crate::diagnosis::checks::table::{self as check, Check};
use crate::diagnosis::present::{Present, Scope};
use crate::route::snapshot::LiveEntry;
use crate::route::snapshot::group::Group;
use crate::wire::model::MASTER_ID;

pub(super) fn check<'a>(
    present: &'a Present,
    scope: Scope<'_>,
    groups: &[(u32, &'a Group)],
) -> Vec<Fact<'a>> {
    let (mut late, mut overdue) = (Vec::new(), Vec::new());
    for &(_, group) in groups {
        for entry in present.snapshot.live_members(group) {
            let is_master = entry.broker_id == MASTER_ID;
            let fact = |check: &'static Check, cause| {
                let subject = Subject::Broker(&group.name, &entry.addr);
                Fact::new(check, subject, cause).since(Some(present.last_heard(entry)))
            };
            if present.is_late(entry) {
                late.push(fact(check::BROKER_LATE, Cause::Late { is_master }));
            } else if is_master && present.is_overdue(entry) {
                overdue.push(fact(check::MASTER_OVERDUE, Cause::Overdue));
            }
        }
    }
    let mut facts = masterless(present, groups);
    facts.extend(probed(present, scope));
    facts.extend(late);
    facts.extend(outdated(present, scope));
    // A master that has failed a worse check does not count as overdue too.
    let doubtful = doubtful_masters(&facts);
    overdue.retain(|it| {
        it.broker_name()
            .is_none_or(|name| doubtful.binary_search(&name).is_err())
    });
    facts.extend(overdue);
    facts
}

/// Sorted.
pub(super) fn doubtful_masters<'a>(facts: &[Fact<'a>]) -> Vec<&'a str> {
    let doubts = facts.iter().filter(|it| match it.cause {
        Cause::Probes(_) => it.check == check::MASTER_SILENT,
        Cause::Late { is_master } => is_master,
        _ => matches!(it.cause, Cause::Deposed | Cause::Overdue),
    });
    sorted(doubts.filter_map(Fact::broker_name))
}

/// Sorted by cluster.
fn masterless<'a>(present: &Present, groups: &[(u32, &'a Group)]) -> Vec<Fact<'a>> {
    let fails = |it: &&Group| !it.has_master() && !is_in_maintenance(present, &it.name);
    let mut groups = Vec::from_iter(groups.iter().map(|it| it.1).filter(fails));
    groups.sort_unstable_by_key(|it| (&it.cluster, &it.name));
    let fact = |group: &'a Group| {
        let (subject, cluster) = (Subject::BrokerName(&group.name), &*group.cluster);
        Fact::new(check::NO_MASTER, subject, Cause::OnlySlaves { cluster })
    };
    groups.into_iter().map(fact).collect()
}

fn probed<'a>(present: &'a Present, scope: Scope<'_>) -> Vec<Fact<'a>> {
    let (suspects, probes) = (present.snapshot.silent_masters(), &present.facts.probes);
    let (silent, unprobed) = (check::MASTER_SILENT, check::MASTER_UNPROBED);
    let mut facts = Vec::new();
    for (check, state, names) in [
        (silent, ProbeState::Suspect, suspects),
        (silent, ProbeState::Spared, Vec::from_iter(&probes.spared)),
        (silent, ProbeState::CutOff, Vec::from_iter(&probes.cut_off)),
        (
            unprobed,
            ProbeState::Unreached,
            Vec::from_iter(&probes.unwatched),
        ),
        (
            unprobed,
            ProbeState::Refusing,
            Vec::from_iter(&probes.rarely_probed),
        ),
    ] {
        let names = names.into_iter().filter(|name| scope.has(name));
        facts.extend(names.map(|it| Fact::new(check, Subject::Master(it), Cause::Probes(state))));
    }
    facts
}

fn outdated<'a>(present: &'a Present, scope: Scope<'_>) -> Vec<Fact<'a>> {
    let (snapshot, mut facts) = (&present.snapshot, Vec::new());
    for report in present.report().into_iter().flat_map(|it| &it.groups) {
        if scope.has(&report.name)
            && let Some(group) = snapshot.group_named(&report.name)
            && let Some(member) = group.member(MASTER_ID)
            && (snapshot.live_member(group, member)).is_some_and(|it| is_deposed(it, report))
        {
            let subject = Subject::Broker(&group.name, &member.addr);
            facts.push(Fact::new(check::MASTER_OUTDATED, subject, Cause::Deposed));
        }
    }
    facts
}

fn is_deposed(master: &LiveEntry, group: &GroupReport) -> bool {
    // Under a controller, a broker registers with the master epoch as its state version.
    let epoch = master
        .data_version
        .map_or(0, |version| version.state_version);
    let is_current = *master.cluster == group.cluster
        && epoch <= group.master_epoch.into()
        && !group.trouble.as_ref().is_some_and(Trouble::is_held);
    let elected = group.members.iter().find(|m| Some(m.id) == group.master);
    // The controller also remembers groups whose brokers have stopped using it.
    let is_in_use = epoch > 0 || elected.is_some_and(|m| m.health == Health::Alive);
    is_current && is_in_use && elected.is_none_or(|m| m.address != *master.addr)
}
