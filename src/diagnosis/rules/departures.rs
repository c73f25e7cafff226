//! The health checks of brokers that have left the tables.

use std::cmp::Reverse;

use super::assessment::Assessment;
use crate::diagnosis::checks::finding::{Failing, Finding};
use crate::diagnosis::checks::lists::{DRAINED_LOST_NAMES, LOST_NAMES};
use crate::diagnosis::checks::table::{BROKER_MISSING, BROKER_STOPPED};
use crate::diagnosis::incident::Departure;
use crate::diagnosis::phrases::{in_state, quoted};
use crate::diagnosis::present::{Present, Scope};
use crate::diagnosis::record::brokers::AbsentBroker;
use crate::diagnosis::rejected::SEE_REJECTION;
use crate::wire::model::MASTER_ID;

const RENAMED: &str = "A broker with another name now has the same address. If that is the same broker, set its \
                       brokerName and forget the old name: the default is the host name, which changes with each \
                       container. Otherwise: ";

impl<'a> Assessment<'a> {
    pub(super) fn check_missing(&mut self, present: &'a Present, scope: Scope<'_>) {
        let mut missing = scope.absent_brokers(&present.open);
        missing.retain(|it| it.is_missing());
        let drained = names_of(missing.extract_if(.., |it| is_retiring(present, it)));
        let lost = names_of(missing.iter().copied().filter(|it| is_gone(present, it)));
        let conflicts = present.conflicts.iter();
        for deposed in conflicts.filter_map(|it| it.deposed_master()) {
            missing.retain(|it| (&it.name, &it.addr) != (&deposed.broker_name, &deposed.addr));
        }
        missing.sort_by_key(|it| Reverse(it.time));
        let is_incomplete = present.open.coverage.brokers_dropped.is_some();
        let of_brokers = missing_finding(present, &missing, is_incomplete);
        // This finding has no subjects, because each broker of a lost name is missing on its own.
        let of_names = LOST_NAMES
            .finding(&lost)
            .map(|it| it.at_least(is_incomplete));
        let of_names = of_names.map(|it| it.about("BROKER", lost.iter().copied()));
        let findings = of_brokers.into_iter().chain(of_names);
        (self.findings.0).extend(findings.map(|it| with_remedy(it, present, &missing)));
        self.missing_brokers = missing;
        self.lists.push((LOST_NAMES, lost));
        self.add_names(DRAINED_LOST_NAMES, drained);
    }

    pub(super) fn check_stopped(&mut self, present: &'a Present, scope: Scope<'_>) {
        let mut stopped = scope.absent_brokers(&present.open);
        stopped.retain(|it| !it.is_missing() && !is_retiring(present, it));
        let labels = Vec::from_iter(stopped.iter().map(|it| label(present, it)));
        if let Some(text) = in_state(&labels, "broker", "stopped") {
            let finding = with_subjects(Finding::new(BROKER_STOPPED, text), present, &stopped);
            self.findings
                .0
                .push(with_remedy(finding, present, &stopped));
        }
        self.stopped_brokers = stopped;
    }
}

/// Whether all brokers of its name have left.
fn is_gone(present: &Present, broker: &AbsentBroker) -> bool {
    present.snapshot.group_named(&broker.name).is_none()
}

fn is_retiring(present: &Present, broker: &AbsentBroker) -> bool {
    is_gone(present, broker) && present.snapshot.kv.drain_of(&broker.name).is_some()
}

/// Whether the name may lack its master: it is drained, and the master has not failed. This needs no record of the
/// stop, so it also holds on a server that has started since then.
pub(super) fn is_in_maintenance(present: &Present, name: &str) -> bool {
    let mut absent = present.open.brokers.named(name);
    present.snapshot.kv.drain_of(name).is_some()
        && !absent.any(|it| it.id == MASTER_ID && it.is_missing())
}

/// `brokers` must be sorted by name.
fn names_of<'a>(brokers: impl Iterator<Item = &'a AbsentBroker>) -> Vec<&'a str> {
    let mut names = Vec::from_iter(brokers.map(|it| &*it.name));
    names.dedup();
    names
}

fn label(present: &Present, broker: &AbsentBroker) -> String {
    let AbsentBroker { name, addr, .. } = broker;
    match (present.id_of(broker), broker.departure) {
        (MASTER_ID, Departure::Replaced) => format!("{name} (former master at {addr})"),
        (id, Departure::Replaced) => format!("{name} (former master, id {id} at {addr})"),
        (MASTER_ID, _) => format!("{name} (master)"),
        (id, _) => format!("{name} (slave {id} at {addr})"),
    }
}

fn missing_finding(
    present: &Present,
    missing: &[&AbsentBroker],
    is_incomplete: bool,
) -> Option<Finding> {
    let mut labels = Vec::from_iter(missing.iter().map(|it| label(present, it)));
    // Each server notices the losses in its own order, but all must write the same sentence.
    labels.sort_unstable();
    let zones = missing.iter().map(|it| it.zone.as_deref());
    let state = match zones.reduce(|a, b| a.filter(|_| a == b))? {
        Some(zone) if !is_incomplete && !zone.trim().is_empty() => {
            format!("missing in zone {}", quoted(zone))
        }
        _ => "missing".to_owned(),
    };
    let finding = if let [broker] = missing {
        let (label, why) = (&labels[0], present.departure_phrase(broker));
        Finding::new(BROKER_MISSING, format!("Broker {label} is {state}: {why}."))
    } else {
        Finding::new(BROKER_MISSING, in_state(&labels, "broker", &state)?).at_least(is_incomplete)
    };
    Some(with_subjects(finding, present, missing))
}

fn with_subjects(finding: Finding, present: &Present, brokers: &[&AbsentBroker]) -> Finding {
    let subjects = brokers.iter().map(|it| {
        let failing = Failing::name(it.name.clone(), present.departure_phrase(it));
        failing.at(&it.addr, Some(it.last_heard()))
    });
    // `namesrv forget` takes a name only if all its brokers are gone.
    let arguments = brokers.iter().map(|it| match is_gone(present, it) {
        true => &*it.name,
        false => &*it.addr,
    });
    finding.of(subjects).about("BROKER", arguments)
}

/// Corrects the remedy if the brokers may still run.
fn with_remedy(mut finding: Finding, present: &Present, brokers: &[&AbsentBroker]) -> Finding {
    let (rejected, snapshot) = (&present.rejected, &present.snapshot);
    if brokers
        .iter()
        .all(|it| it.is_missing() && rejected.contains(&it.name, Some(&it.addr)))
    {
        SEE_REJECTION.clone_into(&mut finding.remedy);
    }
    // Another pod may have inherited the address, so the broker still counts as absent.
    if brokers
        .iter()
        .any(|it| is_gone(present, it) && snapshot.live(&it.cluster, &it.addr).is_some())
    {
        finding.remedy.insert_str(0, RENAMED);
    }
    finding
}
