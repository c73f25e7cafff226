//! Finds the brokers that were stopped, and the absent ones that may have returned under another name.

use crate::diagnosis::checks::finding::{Failing, Finding, Findings};
use crate::diagnosis::checks::table::{BROKER_MISSING, BROKER_STOPPED};
use crate::diagnosis::phrases::{count, few};
use crate::diagnosis::present::{Present, Scope};
use crate::diagnosis::record::brokers::AbsentBroker;

const RENAMED: &str = "A broker with another name now has the same address. If that is the same broker, set its \
                       brokerName and forget the old name: the default is the host name, which changes with each \
                       container. Otherwise: ";

pub(super) fn failing(present: &Present, broker: &AbsentBroker) -> Failing {
    let failing = Failing::name(broker.name.clone(), present.departure_phrase(broker));
    failing.at(&broker.addr, Some(broker.last_heard()))
}

/// Adds `BROKER_STOPPED` for the names in `scope`, and returns its brokers. `findings` must already have
/// `BROKER_MISSING` for the brokers in `missing`.
pub(crate) fn check<'a>(
    present: &'a Present,
    missing: &[&AbsentBroker],
    scope: Scope<'_>,
    findings: &mut Findings,
) -> Vec<&'a AbsentBroker> {
    let snapshot = &present.snapshot;
    let is_gone = |name: &str| snapshot.group_named(name).is_none();
    let stopped = Vec::from_iter(
        scope
            .absent_brokers(&present.open)
            .into_iter()
            .filter(|it| {
                let is_retiring = || is_gone(&it.name) && snapshot.kv.drain_of(&it.name).is_some();
                !it.is_missing() && !is_retiring()
            }),
    );
    if !stopped.is_empty() {
        let labels = Vec::from_iter(stopped.iter().map(|it| present.label(it)));
        let subject = count(labels.len(), "broker is", "brokers are");
        let finding = Finding::new(
            BROKER_STOPPED,
            format!("{subject} stopped: {}.", few(&labels)),
        );
        let finding = finding.of(stopped.iter().map(|it| failing(present, it)));
        let subjects = stopped.iter().map(|it| present.forget_argument(it));
        findings.0.push(finding.about("BROKER", subjects));
    }
    // Another pod may have inherited the address, so the broker still counts as absent.
    let may_be_renamed =
        |it: &&AbsentBroker| is_gone(&it.name) && snapshot.live(&it.cluster, &it.addr).is_some();
    for (check, brokers) in [(BROKER_MISSING, missing), (BROKER_STOPPED, &stopped)] {
        if brokers.iter().any(may_be_renamed) {
            for finding in findings.0.iter_mut().filter(|it| it.code == check.code) {
                finding.remedy.insert_str(0, RENAMED);
            }
        }
    }
    stopped
}
