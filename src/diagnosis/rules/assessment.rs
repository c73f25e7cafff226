//! Runs the health checks.

use super::doubts::Doubts;
use super::outage::Outage;
use super::{departures, routes};
use crate::diagnosis::checks::finding::{Finding, Findings};
use crate::diagnosis::checks::table as check;
use crate::diagnosis::present::{Present, Scope};
use crate::diagnosis::record::brokers::AbsentBroker;

/// The findings, and the facts behind them.
pub(crate) struct Assessment<'a> {
    pub(crate) findings: Findings,
    pub(crate) outage: Outage<'a>,
    pub(crate) stopped_brokers: Vec<&'a AbsentBroker>,
    pub(crate) doubts: Doubts,
}

impl<'a> Assessment<'a> {
    /// Runs all checks on everything.
    pub(crate) async fn of(present: &'a Present) -> Self {
        let mut outage = Outage::of(present, Scope::All).await;
        outage.add_topics().await;
        let mut all = Self::with(present, outage, Scope::All);
        let of_server = server_findings(present).0.into_iter();
        let (first, others): (Vec<_>, Vec<_>) =
            of_server.partition(|it| it.code == check::NOT_READY.code);
        all.findings.0.splice(..0, first);
        all.findings.0.extend(others);
        all
    }

    /// Completes the checks of the broker names in `scope`.
    pub(crate) fn with(present: &'a Present, outage: Outage<'a>, scope: Scope<'_>) -> Self {
        let mut findings = outage.findings();
        let stopped_brokers =
            departures::check(present, &outage.missing_brokers, scope, &mut findings);
        let mut doubts = Doubts::of(present, scope);
        findings.0.append(&mut doubts.findings.0);
        Self {
            findings,
            outage,
            stopped_brokers,
            doubts,
        }
    }
}

/// The findings that do not depend on a scope.
pub(crate) fn server_findings(present: &Present) -> Findings {
    let (facts, mut findings) = (&present.facts, Findings::default());
    let not_ready = facts
        .not_ready
        .map(|reason| format!("Not ready: {reason}."));
    findings.add(check::NOT_READY, not_ready);
    if present.open.coverage.brokers_dropped.is_some() {
        let text =
            "The record of missing brokers was full within the last day, so it may lack some.";
        let mut finding = Finding::new(check::REPORT_INCOMPLETE, text);
        "Compare `mqadmin clusterList` with your list of brokers.".clone_into(&mut finding.remedy);
        findings.0.push(finding);
    }
    routes::check_routes(&present.snapshot, &mut findings);
    let of_controller = facts.controller.iter().flat_map(|(it, _)| &it.checks.0);
    findings
        .0
        .extend(of_controller.chain(&facts.own.0).cloned());
    findings
}
