//! The health checks of brokers that are in the routes, but may not serve their clients.

use std::collections::BTreeMap;

use super::assessment::Assessment;
use super::departures::is_in_maintenance;
use crate::controller::{GroupReport, Health, Trouble};
use crate::diagnosis::checks::finding::Failing;
use crate::diagnosis::checks::table as check;
use crate::diagnosis::controller::unknown_names;
use crate::diagnosis::phrases::{NAMES, count, few, in_state};
use crate::diagnosis::present::{Present, Scope};
use crate::route::Name;
use crate::route::snapshot::LiveEntry;
use crate::route::snapshot::group::Group;
use crate::wire::model::MASTER_ID;

impl<'a> Assessment<'a> {
    pub(super) fn check_doubts(
        &mut self,
        present: &'a Present,
        scope: Scope<'_>,
        groups: &[(u32, &'a Group)],
    ) {
        let mut brokers = Vec::new();
        for &(_, group) in groups {
            let members = present.snapshot.live_members(group);
            brokers.extend(members.map(|entry| (&group.name, &**entry)));
        }
        self.check_masterless(present, groups);
        self.check_probes(present, scope);
        self.check_late(present, &brokers);
        self.check_outdated(present, scope);
        self.check_overdue(present, &brokers);
    }

    fn check_masterless(&mut self, present: &Present, groups: &[(u32, &'a Group)]) {
        let fails = |it: &&Group| !it.has_master() && !is_in_maintenance(present, &it.name);
        self.masterless = groups.iter().map(|it| it.1).filter(fails).collect();
        let mut by_cluster = BTreeMap::<String, Vec<&str>>::new();
        for group in &self.masterless {
            let names = by_cluster.entry(group.cluster.to_string()).or_default();
            names.push(&group.name);
        }
        // A rack has brokers of many clusters, and their findings would hide all others.
        if by_cluster.len() > NAMES {
            let clusters = format!("{} clusters", by_cluster.len());
            by_cluster = BTreeMap::from([(clusters, by_cluster.into_values().flatten().collect())]);
        }
        for (cluster, mut names) in by_cluster {
            names.sort_unstable();
            let subject = count(names.len(), "broker name", "broker names");
            let verbs = match names.len() {
                1 => "has no master, and takes",
                _ => "have no master, and take",
            };
            let mut text = format!("{subject} in {cluster} {verbs} no sends: {}.", few(&names));
            if let Some(cause) = present.report().and_then(|it| unknown_names(it, &names)) {
                text = format!("{text} {cause}");
            }
            let failing = |name| Failing::name(name, "it has only slaves");
            (self.findings).add_of(check::NO_MASTER, Some(text), names.into_iter().map(failing));
        }
    }

    fn check_probes(&mut self, present: &'a Present, scope: Scope<'_>) {
        let (marked, probes) = (present.snapshot.silent_masters(), &present.facts.probes);
        let suspects = "silent, so routes send producers elsewhere if they can";
        let spared = "silent but still writable, because this server was late or too many fell silent at once";
        let cut_off = "registering, but no longer responding to probes, so sends may fail there";
        let unwatched = "not reached by probes, and will never be marked as silent (check firewalls and tls.enable)";
        let rare = "refusing probes, which delays detection by up to 30 s (with ACL 1.0, see globalWhiteRemoteAddresses)";
        let (silent, unprobed) = (check::MASTER_SILENT, check::MASTER_UNPROBED);
        for (check, mut names, state) in [
            (silent, marked, suspects),
            (silent, Vec::from_iter(&probes.spared), spared),
            (silent, Vec::from_iter(&probes.cut_off), cut_off),
            (unprobed, Vec::from_iter(&probes.unwatched), unwatched),
            (unprobed, Vec::from_iter(&probes.rarely_probed), rare),
        ] {
            names.retain(|name| scope.has(name));
            let subjects = names.iter().map(|&it| Failing::name(it.clone(), state));
            (self.findings).add_of(check, in_state(&names, "master", state), subjects);
            if check.code == silent.code {
                self.doubtful_masters.extend(names);
            }
        }
    }

    fn check_late(&mut self, present: &Present, brokers: &[(&'a Name, &LiveEntry)]) {
        let mut subjects = Vec::new();
        for &(name, entry) in brokers.iter().filter(|(_, it)| present.is_late(it)) {
            let label = format!("{name} ({} at {})", role_of(entry), entry.addr);
            self.late_brokers.push(label);
            subjects.push(silent(present, name, entry));
            if entry.broker_id == MASTER_ID {
                self.doubtful_masters.insert(name);
            }
        }
        self.late_brokers.sort_unstable();
        let text = in_state(&self.late_brokers, "broker", "overdue");
        let text = text.map(|it| it + " Clients may fail there.");
        self.findings.add_of(check::BROKER_LATE, text, subjects);
    }

    fn check_outdated(&mut self, present: &'a Present, scope: Scope<'_>) {
        let (snapshot, mut subjects) = (&present.snapshot, Vec::new());
        for report in present.report().into_iter().flat_map(|it| &it.groups) {
            if scope.has(&report.name)
                && let Some(group) = snapshot.group_named(&report.name)
                && let Some(member) = group.member(MASTER_ID)
                && (snapshot.live_member(group, member)).is_some_and(|it| is_deposed(it, report))
            {
                let (name, addr) = (&group.name, &member.addr);
                self.outdated_masters.push(format!("{name} ({addr})"));
                let why = "the controller has deposed the master";
                subjects.push(Failing::name(name.clone(), why).at(addr, None));
                self.doubtful_masters.insert(name);
            }
        }
        let state = "in the routes, although the controller has deposed the broker there";
        let text = in_state(&self.outdated_masters, "master", state);
        self.findings.add_of(check::MASTER_OUTDATED, text, subjects);
    }

    /// Leaves out the masters that have failed a worse check.
    fn check_overdue(&mut self, present: &Present, brokers: &[(&'a Name, &LiveEntry)]) {
        let mut subjects = Vec::new();
        for &(name, master) in brokers.iter().filter(|(_, it)| it.broker_id == MASTER_ID) {
            if present.is_overdue(master) && self.doubtful_masters.insert(name) {
                self.overdue_masters.push(name);
                subjects.push(silent(present, name, master));
            }
        }
        self.overdue_masters.sort_unstable();
        let state = "silent for longer than the usual period between registrations";
        let text = in_state(&self.overdue_masters, "master", state);
        self.findings.add_of(check::MASTER_OVERDUE, text, subjects);
    }
}

fn role_of(entry: &LiveEntry) -> &'static str {
    match entry.broker_id {
        MASTER_ID => "master",
        _ => "slave",
    }
}

fn silent(present: &Present, name: &Name, entry: &LiveEntry) -> Failing {
    let why = format!("the {} is silent", role_of(entry));
    Failing::name(name.clone(), why).at(&entry.addr, Some(present.last_heard(entry)))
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
