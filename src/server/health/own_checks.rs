//! The health checks that read the server's own counters: its load, its limits and its files.

use super::{costly_lists, shedding, usage};
use crate::diagnosis::checks::finding::Findings;
use crate::diagnosis::checks::table as check;
use crate::diagnosis::phrases::count;
use crate::load::overload::Resource;
use crate::server::process::log_queue::LOG_QUEUE;
use crate::server::shared::Shared;
use crate::server::shared::counters::RecentLoad;
use crate::server::tls::validity;

/// An event loop is late if its lag exceeds this.
pub(crate) const LATE_US: u64 = 10_000;
/// Above this share of late probes, the page says that routes are slow.
const SLOW_SHARE: f64 = 0.01;

pub(super) fn run(shared: &Shared, findings: &mut Findings) {
    let load = shared.recent_load.load_full();
    let lists = shared.settings().broker_lists;
    let notice = costly_lists::notice(lists, &load.full_lists);
    findings.add(check::BROKER_LISTS_COSTLY, notice);
    check_capacity(shared, &load, findings);
    check_files(shared, findings);
}

fn check_capacity(shared: &Shared, load: &RecentLoad, findings: &mut Findings) {
    let now_ms = shared.clock.mono_ms();
    let is_short = |resource: &Resource| shared.load.overload.is_short_of(*resource, now_ms);
    let shortages = Resource::ALL.into_iter().filter(is_short);
    findings.add(
        check::OVERLOAD,
        shortages.map(|resource| shedding::warning(shared, resource)),
    );
    if load.busy > 0 {
        let subject = count(load.busy as usize, "request was", "requests were");
        let text =
            format!("{subject} refused in the last minutes because the server was overloaded.");
        findings.add(check::OVERLOAD, [text]);
    }
    if let Some(share) = load.lasting_late_share.filter(|share| *share > SLOW_SHARE) {
        let text = format!(
            "Routes are slow: the event loop has recently been over {} ms late for {:.0} % of the time. The likely \
             causes are a used-up CPU limit, other processes on the server's CPUs, or too much load.",
            LATE_US / 1000,
            share * 100.0
        );
        findings.add(check::EVENT_LOOP_LAG, [text]);
    }
    let connections = usage::connections(shared);
    if connections.is_near() {
        let (used, limit) = (connections.used, connections.limit);
        let source = shared.connection_limit_source();
        let text = format!("{used} of {limit} possible connections are in use: raise {source}.");
        findings.add(check::LIMIT_NEAR, [text]);
    }
    findings.add(check::LIMIT_NEAR, usage::warnings(shared));
}

/// Checks the routing table file, the settings, the certificates and the log.
fn check_files(shared: &Shared, findings: &mut Findings) {
    let saving = shared.saving.problem(shared.clock.mono_ms());
    let saving = saving.map(|problem| format!("{problem}. A restart would lose changes."));
    findings.add(check::TABLES_NOT_SAVED, saving);
    findings.add(
        check::RELOAD_REFUSED,
        shared.refused_reload.load().as_deref().cloned(),
    );
    findings.add(check::RESTART_PENDING, shared.pending_restart.notice());
    let certificates = shared.certificates.load();
    let invalid = certificates.files.iter().filter_map(validity::invalid);
    let invalid = invalid.map(|text| format!("The certificate {text}. Replace it."));
    findings.add(
        check::CERTIFICATE_INVALID,
        invalid.chain(certificates.problems.iter().cloned()),
    );
    let expiring = certificates.files.iter().flat_map(validity::expiring);
    findings.add(
        check::CERTIFICATE_EXPIRING,
        expiring.map(|text| format!("The certificate {text}.")),
    );
    findings.add(check::LOG_LINES_DROPPED, LOG_QUEUE.loss_warning());
}
