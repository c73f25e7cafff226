//! Finds the checks of `--fail-on` that nobody has run. Such a check has no finding, and would seem to pass.

use super::cluster::Cluster;
use super::server::Server;
use crate::diagnosis::checks::finding::Finding;
use crate::diagnosis::checks::table::{self as check, Check, Severity};

/// The command runs these itself, whatever the servers report.
const ALWAYS_RUN: &[&Check] = &[
    check::NO_MASTER,
    check::NOT_READY,
    check::REGISTRATION_PENDING,
    check::SERVERS_DISAGREE,
    check::REPORT_INCOMPLETE,
];
/// The checks of a probe that need no permission at the broker.
const OF_CONNECTIONS: &[&Check] = &[
    check::BROKER_UNREACHABLE,
    check::BROKER_UNRESPONSIVE,
    check::BROKER_STATE_UNKNOWN,
    check::PROBE_DENIED,
];
const OF_CONTROLLERS: &[&Check] = &[
    check::CONTROLLER_UNHEALTHY,
    check::CONTROLLER_REJECTED,
    check::CONTROLLER_STORE_OUTDATED,
    check::ELECTIONS_PAUSED,
    check::MASTER_UNHEARD,
    check::NO_ELECTED_MASTER,
    check::NO_FAILOVER,
];
const OF_OUTAGE_RECORD: &[&Check] = &[
    check::BROKER_MISSING,
    check::BROKER_STOPPED,
    check::DRAINED_BROKER_GONE,
    check::TOPIC_LOST,
];
const OF_MASTER_PROBES: &[&Check] = &[check::MASTER_SILENT, check::MASTER_UNPROBED];

pub(super) fn checks(fail_on: &[String], ignore: &[String]) -> Vec<&'static Check> {
    let has = |codes: &[String], code| codes.iter().any(|it| it.eq_ignore_ascii_case(code));
    let demanded = check::all().filter(|it| has(fail_on, it.code) && !has(ignore, it.code));
    demanded.filter(|it| !is_among(it, ALWAYS_RUN)).collect()
}

/// `check` must come from [`checks`].
pub(super) fn needs_probe(check: &Check) -> bool {
    !is_among(check, check::OF_SERVERS)
}

/// One problem for each of the `demanded` checks that has not run.
pub(super) fn skipped(demanded: &[&Check], cluster: &Cluster<'_>) -> Vec<Finding> {
    let problem = |demanded: &&Check| {
        let (code, reason) = (demanded.code, reason(demanded, cluster)?);
        let text = format!("--fail-on {code} cannot be checked. {reason}");
        let mut finding = Finding::new(check::REPORT_INCOMPLETE, text);
        finding.severity = Severity::Problem;
        finding.remedy = format!("Remove that cause, or take {code} out of --fail-on.");
        Some(finding)
    };
    demanded.iter().filter_map(problem).collect()
}

fn reason(demanded: &Check, cluster: &Cluster<'_>) -> Option<String> {
    if needs_probe(demanded) {
        let Some(probe) = &cluster.probe else {
            return Some("It needs --probe.".to_owned());
        };
        return text_of(check::PROBE_DENIED, &probe.findings.0)
            .or_else(|| text_of(check::BROKER_STATE_UNKNOWN, &probe.findings.0))
            .filter(|_| !is_among(demanded, OF_CONNECTIONS));
    }
    if is_among(demanded, OF_CONTROLLERS) {
        let reason = "No controller reports its state. Those that run alone need -c FILE.";
        let mut nodes = cluster.controllers.iter();
        return nodes
            .all(|it| it.summary.is_err())
            .then(|| reason.to_owned());
    }
    // Each broker registers with all servers, so one that runs the check is enough.
    let reasons = cluster.responses().map(|(address, server)| {
        reason_of_server(demanded, server).map(|reason| format!("{address}: {reason}"))
    });
    let reasons = reasons.collect::<Option<Vec<_>>>()?;
    (!reasons.is_empty()).then(|| reasons.join(" "))
}

fn reason_of_server(demanded: &Check, server: &Server) -> Option<String> {
    let version = server.status.version.as_deref().unwrap_or_default();
    if server.is_java() {
        Some(format!("Its release, {version}, lacks this check."))
    } else if is_among(demanded, OF_OUTAGE_RECORD) {
        text_of(check::REPORT_INCOMPLETE, &server.status.checks.0)
    } else if is_among(demanded, OF_MASTER_PROBES) {
        (!server.has_master_probes)
            .then(|| "Masters are not probed while namesrv.silentBrokerMillis is 0.".to_owned())
    } else {
        (demanded.code == check::MASTER_OUTDATED.code && !server.has_controller)
            .then(|| "It has no embedded controller.".to_owned())
    }
}

fn text_of(check: &Check, findings: &[Finding]) -> Option<String> {
    let finding = findings.iter().find(|it| it.code == check.code)?;
    Some(finding.text.clone())
}

fn is_among(check: &Check, checks: &[&Check]) -> bool {
    checks.iter().any(|it| it.code == check.code)
}
