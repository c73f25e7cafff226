//! Runs the health checks. The other modules of `rules` add a method for each.

use std::collections::BTreeSet;

use super::routes;
use crate::diagnosis::checks::finding::{Finding, Findings};
use crate::diagnosis::checks::lists::List;
use crate::diagnosis::checks::table::{self as check, Check};
use crate::diagnosis::conflicts;
use crate::diagnosis::present::{Present, Scope};
use crate::diagnosis::record::brokers::AbsentBroker;
use crate::route::Name;
use crate::route::read::inventory::Shortfall;
use crate::route::snapshot::group::Group;

/// The findings, and the facts behind them.
#[derive(Default)]
pub(crate) struct Assessment<'a> {
    pub(crate) findings: Findings,
    /// The names are borrowed, because an outage can have a million.
    pub(crate) lists: Vec<(&'static List, Vec<&'a str>)>,
    /// Newest first.
    pub(crate) missing_brokers: Vec<&'a AbsentBroker>,
    pub(crate) stopped_brokers: Vec<&'a AbsentBroker>,
    pub(crate) masterless: Vec<&'a Group>,
    pub(crate) shortfalls: Vec<Shortfall<'a>>,
    pub(crate) late_brokers: Vec<String>,
    pub(crate) outdated_masters: Vec<String>,
    pub(crate) overdue_masters: Vec<&'a Name>,
    /// The broker names whose master is in the routes, but may fail sends.
    pub(crate) doubtful_masters: BTreeSet<&'a Name>,
}

impl<'a> Assessment<'a> {
    /// Runs all checks on everything.
    pub(crate) async fn of(present: &'a Present) -> Self {
        let mut all = Self::within(present, Scope::All).await;
        let mut of_server = server_findings(present).0;
        let first = of_server.extract_if(.., |it| it.is(check::NOT_READY));
        all.findings.0.splice(..0, first);
        all.findings.0.extend(of_server);
        all
    }

    /// Runs the checks of brokers and topics, in the order in which users see their findings.
    pub(crate) async fn within(present: &'a Present, scope: Scope<'a>) -> Self {
        let (mut all, groups) = (Self::default(), scope.groups(&present.snapshot));
        all.findings.0 = present.rejected.findings(|name| scope.has(name));
        all.check_missing(present, scope);
        all.check_contents(present, scope, &groups).await;
        all.check_topics(present, scope).await;
        conflicts::check(&present.conflicts, |it| scope.has(it), &mut all.findings);
        routes::check_leases(&present.snapshot, scope, &mut all.findings);
        all.check_stopped(present, scope);
        all.check_doubts(present, scope, &groups);
        all
    }

    /// The number of broker names or topics that fail a check.
    pub(crate) fn count(&self, check: &Check) -> usize {
        let failed = self.lists.iter().filter(|it| it.0.check.code == check.code);
        failed.map(|(_, names)| names.len()).sum()
    }

    /// Adds a list of broker names, with its finding.
    pub(super) fn add_names(&mut self, list: &'static List, names: Vec<&'a str>) {
        let finding = list.finding(&names).map(|it| it.of_names(&names));
        (self.findings.0).extend(finding.map(|it| it.about("BROKER", names.iter().copied())));
        self.lists.push((list, names));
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
