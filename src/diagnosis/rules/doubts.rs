//! The health checks of brokers that are in the routes, but may not serve their clients.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use crate::controller::{GroupReport, Health, Trouble};
use crate::diagnosis::checks::finding::{Failing, Finding, Findings};
use crate::diagnosis::checks::table as check;
use crate::diagnosis::controller::unknown_names;
use crate::diagnosis::phrases::{NAMES, count, few};
use crate::diagnosis::present::{Present, Scope};
use crate::route::Name;
use crate::route::snapshot::LiveEntry;
use crate::route::snapshot::group::Group;
use crate::wire::model::MASTER_ID;

#[derive(Default)]
pub(crate) struct Doubts {
    pub(crate) findings: Findings,
    /// The broker names whose master may fail sends.
    pub(crate) masters: BTreeSet<Name>,
    pub(crate) late_brokers: Vec<String>,
    pub(crate) outdated_masters: Vec<String>,
    pub(crate) overdue_masters: Vec<Name>,
}

impl Doubts {
    pub(crate) fn of(present: &Present, scope: Scope<'_>) -> Self {
        let (mut doubts, groups) = (Self::default(), scope.groups(&present.snapshot));
        doubts.check_groups(present, &groups);
        doubts.check_probes(present, scope);
        doubts.check_registrations(present, &groups);
        doubts
    }

    fn check_groups(&mut self, present: &Present, groups: &[(u32, &Group)]) {
        let report = present.facts.controller.as_ref().map(|(_, report)| report);
        let mut by_cluster = BTreeMap::<&str, Vec<&str>>::new();
        for (_, group) in groups.iter().filter(|(_, it)| !it.has_master()) {
            by_cluster
                .entry(&group.cluster)
                .or_default()
                .push(&group.name);
        }
        // A rack has brokers of many clusters, and their findings would hide all others.
        let many = format!("{} clusters", by_cluster.len());
        if by_cluster.len() > NAMES {
            let names = by_cluster.into_values().flatten().collect();
            by_cluster = BTreeMap::from([(&*many, names)]);
        }
        for (cluster, mut names) in by_cluster {
            names.sort_unstable();
            let subject = count(names.len(), "broker name", "broker names");
            let verbs = if names.len() == 1 {
                "has no master, and takes"
            } else {
                "have no master, and take"
            };
            let text = format!("{subject} in {cluster} {verbs} no sends: {}.", few(&names));
            let subjects = names
                .iter()
                .map(|it| Failing::name(*it, "it has only slaves"));
            let mut finding = Finding::new(check::NO_MASTER, text).of(subjects);
            if let Some(cause) = report.and_then(|it| unknown_names(it, &names)) {
                finding.text = format!("{} {cause}", finding.text);
            }
            self.findings.0.push(finding);
        }
    }

    fn check_probes(&mut self, present: &Present, scope: Scope<'_>) {
        let (snapshot, probes) = (&present.snapshot, &present.facts.probes);
        let marked = Vec::from_iter(snapshot.silent_masters().into_iter().cloned());
        let suspects = "silent, so routes send producers elsewhere if they can";
        let spared = "silent but still writable, because this server was late or too many fell silent at once";
        let cut_off = "registering, but no longer responding to probes, so sends may fail there";
        let unwatched = "not reached by probes, and will never be marked as silent (check firewalls and tls.enable)";
        let rare = "refusing probes, which delays detection by up to 30 s (with ACL 1.0, see globalWhiteRemoteAddresses)";
        for (check, names, state) in [
            (check::MASTER_SILENT, &marked, suspects),
            (check::MASTER_SILENT, &probes.spared, spared),
            (check::MASTER_SILENT, &probes.cut_off, cut_off),
            (check::MASTER_UNPROBED, &probes.unwatched, unwatched),
            (check::MASTER_UNPROBED, &probes.rarely_probed, rare),
        ] {
            let names = Vec::from_iter(names.iter().filter(|name| scope.has(name)).cloned());
            if let Some(text) = masters_are(&names, state) {
                let subjects = names.iter().map(|it| Failing::name(it.clone(), state));
                let mut finding = Finding::new(check, text).of(subjects);
                // The page lists only suspects as silent.
                if state != suspects {
                    finding.link = Some("#brokers");
                }
                self.findings.0.push(finding);
            }
            if check.code == check::MASTER_SILENT.code {
                self.masters.extend(names);
            }
        }
    }

    fn check_registrations(&mut self, present: &Present, groups: &[(u32, &Group)]) {
        let snapshot = &present.snapshot;
        let [mut late, mut outdated, mut overdue] = [const { Vec::new() }; 3];
        for (_, group) in groups {
            let name = &group.name;
            for entry in snapshot.live_members(group) {
                let (is_master, addr) = (entry.broker_id == MASTER_ID, &entry.addr);
                let failing = |why, since| Failing::name(name.clone(), why).at(addr, since);
                let (is_late, heard) = (present.is_late(entry), Some(present.last_heard(entry)));
                if is_late {
                    let (role, why) = match is_master {
                        true => ("master", "the master is silent"),
                        false => ("slave", "the slave is silent"),
                    };
                    self.late_brokers.push(format!("{name} ({role} at {addr})"));
                    late.push(failing(why, heard));
                }
                if !is_master {
                    continue;
                }
                if is_outdated(present, name, entry) {
                    self.outdated_masters.push(format!("{name} ({addr})"));
                    outdated.push(failing("the controller has deposed the master", None));
                } else if !is_late {
                    if !present.is_overdue(entry) || self.masters.contains(name) {
                        continue;
                    }
                    self.overdue_masters.push(name.clone());
                    overdue.push(failing("the master is silent", heard));
                }
                self.masters.insert(name.clone());
            }
        }
        self.late_brokers.sort_unstable();
        self.outdated_masters.sort_unstable();
        self.overdue_masters.sort_unstable();
        let late_text = (!late.is_empty()).then(|| {
            let subject = count(late.len(), "broker is", "brokers are");
            format!(
                "{subject} overdue: {}. Clients may fail there.",
                few(&self.late_brokers)
            )
        });
        let outdated_state = "in the routes, although the controller has deposed the broker there";
        let overdue_state = "silent for longer than the usual period between registrations";
        for (check, text, subjects) in [
            (check::BROKER_LATE, late_text, late),
            (
                check::MASTER_OUTDATED,
                masters_are(&self.outdated_masters, outdated_state),
                outdated,
            ),
            (
                check::MASTER_OVERDUE,
                masters_are(&self.overdue_masters, overdue_state),
                overdue,
            ),
        ] {
            (self.findings.0).extend(text.map(|text| Finding::new(check, text).of(subjects)));
        }
    }
}

/// The broker names whose registered master the embedded controller has deposed.
pub(crate) fn outdated_names(present: &Present) -> impl Iterator<Item = &Name> {
    let (snapshot, reports) = (&present.snapshot, present.facts.controller.iter());
    reports
        .flat_map(|(_, report)| &report.groups)
        .filter_map(|report| {
            let group = snapshot.group_named(&report.name)?;
            let master = snapshot.live_member(group, group.member(MASTER_ID)?)?;
            is_deposed(master, report).then_some(&group.name)
        })
}

fn is_outdated(present: &Present, name: &str, master: &LiveEntry) -> bool {
    let controlled = present
        .facts
        .controller
        .as_ref()
        .and_then(|(_, it)| it.group(name));
    controlled.is_some_and(|group| is_deposed(master, group))
}

fn masters_are(names: &[impl Display], state: &str) -> Option<String> {
    let subject = count(names.len(), "master is", "masters are");
    (!names.is_empty()).then(|| format!("{subject} {state}: {}.", few(names)))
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
