//! The health checks of the server itself, and of its embedded controller.

use std::borrow::Cow;

use super::fact::{Cause, Fact, Subject};
use crate::diagnosis::checks::finding::Findings;
use crate::diagnosis::checks::table as check;
use crate::diagnosis::controller::{groups, node_findings};
use crate::diagnosis::present::{Present, Scope};

pub(super) fn not_ready(present: &Present) -> Option<Fact<'_>> {
    let cause = Cause::NotReady(present.facts.not_ready?);
    Some(Fact::new(check::NOT_READY, Subject::Server, cause))
}

pub(super) fn gaps_in_knowledge(present: &Present) -> Vec<Fact<'_>> {
    let mut facts = Vec::new();
    let mut add = |check, cause| facts.push(Fact::new(check, Subject::Server, cause));
    if present.open.coverage.brokers_dropped.is_some() {
        add(check::REPORT_INCOMPLETE, Cause::RecordFull);
    }
    if let brokers @ 1.. = present.snapshot.unconfirmed_brokers {
        add(check::BROKER_UNCONFIRMED, Cause::Unconfirmed { brokers });
    }
    facts
}

pub(super) fn controller<'a>(present: &'a Present, scope: Scope<'_>) -> Vec<Fact<'a>> {
    let Some((summary, report)) = &present.facts.controller else {
        return Vec::new();
    };
    let of_node = node_findings(&summary.node).into_iter();
    let of_node = of_node.filter_map(|it| reported_fact(&it.code, it.text.into(), true));
    let of_groups = groups::failing(&summary.node, &report.groups).into_iter();
    let of_groups = of_groups.filter(|it| scope.has(it.0)).map(|(name, cause)| {
        let subject = match cause.check() == check::MASTER_UNHEARD {
            true => Subject::Master(name),
            false => Subject::BrokerName(name),
        };
        Fact::new(cause.check(), subject, Cause::Controller(cause))
    });
    of_node.chain(of_groups).collect()
}

pub(super) fn reported(findings: &Findings) -> impl Iterator<Item = Fact<'_>> {
    let findings = findings.0.iter();
    findings.filter_map(|it| reported_fact(&it.code, Cow::Borrowed(&it.text), false))
}

fn reported_fact<'a>(code: &str, text: Cow<'a, str>, is_of_controller: bool) -> Option<Fact<'a>> {
    let cause = Cause::Reported {
        text,
        is_of_controller,
    };
    Some(Fact::new(check::find(code)?, Subject::Server, cause))
}
