//! The option `--probe` of `status` and `why`: asks the brokers for what their registrations cannot show.
//! It only reads, and sends no message.

mod reading;
pub(super) mod replicas;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use self::reading::{Failure, Reading, Settings, State, read_all};
use crate::diagnosis::checks::finding::{Finding, Findings};
use crate::diagnosis::checks::table as check;
use crate::diagnosis::phrases::count;
use crate::server::remote::client::Identity;
use crate::wire::model::MASTER_ID;

struct Timing {
    /// Timeouts for a broker's state, at the first and second attempt. A broker of 5.x scans its whole timer
    /// wheel for that, so a slow response does not show that sends fail.
    state_timeouts: [Duration; 2],
    /// The pauses before a slave that is behind is read again. A busy slave shows progress after the first.
    /// Together they exceed the 5 seconds after which a slave reconnects to its master.
    slave_pauses: [Duration; 3],
}

const TIMING: Timing = Timing {
    state_timeouts: [Duration::from_secs(10); 2],
    slave_pauses: [
        Duration::from_millis(200),
        Duration::from_millis(1800),
        Duration::from_secs(4),
    ],
};

/// The brokers to probe: the id of each, by broker name and address.
#[derive(Default)]
pub(super) struct Targets(BTreeMap<(String, String), i64>);

impl Targets {
    /// Several servers list the same broker, which is probed once.
    pub(super) fn add(&mut self, name: &str, addrs: &BTreeMap<i64, String>) {
        for (id, addr) in addrs {
            self.0.entry((name.to_owned(), addr.clone())).or_insert(*id);
        }
    }
}

/// The line that says whether brokers were asked.
pub(super) fn coverage(probe: Option<&Probe>) -> String {
    match probe {
        Some(probe) => format!(
            "{} probed.",
            count(probe.brokers, "broker was", "brokers were")
        ),
        None => "The brokers were not asked. --probe checks their addresses, disks and slaves."
            .to_owned(),
    }
}

pub(super) struct Probe {
    pub(super) brokers: usize,
    pub(super) findings: Findings,
    /// The broker names whose settings show DLedger.
    dledger_groups: BTreeSet<String>,
}

impl Probe {
    pub(super) fn run(targets: &Targets, identity: &Identity) -> Self {
        Self::run_with(targets, identity, &TIMING)
    }

    fn run_with(targets: &Targets, identity: &Identity, timing: &Timing) -> Self {
        let keys = Vec::from_iter(targets.0.keys().map(|(name, addr)| (&**name, &**addr)));
        let readings = read_all(&keys, identity, timing.state_timeouts).into_iter();
        let brokers = keys.into_iter().zip(targets.0.values()).zip(readings);
        let brokers = Vec::from_iter(brokers.map(|(((name, addr), id), reading)| Broker {
            name,
            addr,
            is_master: *id == MASTER_ID,
            reading,
        }));
        let mut findings = Vec::from_iter(brokers.iter().flat_map(Broker::findings));
        let stalled = check_slaves(&brokers, identity, timing, &mut findings);
        for group in brokers.chunk_by(|a, b| a.name == b.name) {
            let is_copying = |it: &&Broker<'_>| !it.is_master && !stalled.contains(it.addr);
            let copying = 1 + group.iter().filter(is_copying).count();
            let masters = group.iter().filter(|it| it.is_master);
            findings.extend(masters.filter_map(|it| it.check_replicas(copying)));
        }
        let is_dledger = |state: &State| state.settings.as_ref().is_ok_and(|it| it.is_dledger);
        let dledger = brokers
            .iter()
            .filter(|it| it.state().is_some_and(is_dledger));
        Self {
            brokers: brokers.len(),
            findings: Findings(findings),
            dledger_groups: dledger.map(|it| it.name.to_owned()).collect(),
        }
    }

    /// Takes the servers' notices about slaves that lack topics out of `reported`, and makes them problems,
    /// if the slaves are DLedger followers. A follower registers like a plain slave, but can be elected.
    pub(super) fn escalate_followers(&mut self, reported: &mut Findings) {
        let groups = &self.dledger_groups;
        let is_about_follower = |it: &mut Finding| {
            it.code == check::REPLICA_LACKS_TOPICS.code
                && it.broker_names.iter().any(|name| groups.contains(name))
        };
        for notice in reported.0.extract_if(.., is_about_follower) {
            let risk = "The brokers' settings show DLedger, so sends would fail after an election.";
            let text = format!("{} {risk}", notice.text);
            let problem = Finding::new(check::SLAVE_LACKS_TOPICS, text).at(&notice.broker_names);
            if !self.findings.0.contains(&problem) {
                self.findings.0.push(problem);
            }
        }
    }
}

struct Broker<'a> {
    name: &'a str,
    addr: &'a str,
    is_master: bool,
    reading: Reading,
}

impl Broker<'_> {
    fn state(&self) -> Option<&State> {
        self.reading.as_ref().ok()
    }

    fn finding(&self, check: &check::Check, predicate: &str) -> Finding {
        let role = if self.is_master { "master" } else { "slave" };
        let text = format!("The {role} of {} at {} {predicate}.", self.name, self.addr);
        Finding::new(check, text)
    }

    fn failure(&self, failure: &Failure) -> Finding {
        let (check, predicate, cause) = match failure {
            Failure::Unreachable(cause) => (check::BROKER_UNREACHABLE, "cannot be reached", cause),
            Failure::Unresponsive(cause) => (check::BROKER_UNRESPONSIVE, "does not respond", cause),
            Failure::Denied(cause) => (check::PROBE_DENIED, "does not show its state", cause),
            Failure::Slow(cause) => (
                check::BROKER_STATE_UNKNOWN,
                "responds, but its state is unknown after two attempts",
                cause,
            ),
        };
        self.finding(
            check,
            &format!("{predicate}: {}", cause.trim_end_matches('.')),
        )
    }

    fn findings(&self) -> Vec<Finding> {
        match &self.reading {
            Ok(state) => {
                let slaves = state.ha_status.as_ref().and_then(|it| it.as_ref().err());
                let denials = [
                    ("settings", state.settings.as_ref().err()),
                    ("slaves", slaves),
                ];
                let denials = denials.into_iter().filter_map(|(what, cause)| {
                    let predicate = format!("does not show its {what}: {}", cause?);
                    Some(self.finding(check::PROBE_DENIED, &predicate))
                });
                self.check_disk(state).into_iter().chain(denials).collect()
            }
            Err(failure) => vec![self.failure(failure)],
        }
    }

    /// `copying` counts this master, and its registered slaves that are not stalled.
    fn check_replicas(&self, copying: usize) -> Option<Finding> {
        let state = self.state()?;
        let status = state.ha_status.iter().flatten().next();
        let lack = state
            .demands
            .iter()
            .find_map(|it| it.check(copying, status))?;
        let source = &state.settings.as_ref().ok()?.replication_addr;
        let predicate =
            format!("{lack}, so sends do not get SEND_OK. Slaves should copy from {source}");
        Some(self.finding(check::TOO_FEW_REPLICAS, &predicate))
    }

    fn check_disk(&self, state: &State) -> Option<Finding> {
        let settings = state.settings.as_ref().unwrap_or(Settings::DEFAULT);
        let (full, clean) = (settings.full_disk_percent, settings.clean_disk_percent);
        let (check, effect) = match state.disk_percent {
            used if used > full => (
                check::BROKER_DISK_FULL,
                format!("Above {full} %, a master refuses sends with code 14"),
            ),
            used if used > clean => (
                check::BROKER_DISK_HIGH,
                format!(
                    "Above {clean} %, it deletes messages early, and a broker of 5.x keeps refusing sends after a full disk"
                ),
            ),
            _ => return None,
        };
        let predicate = format!("uses {} % of its disk. {effect}", state.disk_percent);
        Some(self.finding(check, &predicate))
    }
}

/// A slave whose commit log was shorter than its master's at the first reading.
struct Lag<'a> {
    slave: &'a Broker<'a>,
    log_end: u64,
    master: &'a State,
}

/// Reports the slaves that are behind their masters, and whose commit logs do not change during the pauses.
/// Returns their addresses.
fn check_slaves<'a>(
    brokers: &'a [Broker<'a>],
    identity: &Identity,
    timing: &Timing,
    findings: &mut Vec<Finding>,
) -> BTreeSet<&'a str> {
    let mut lags = Vec::new();
    for group in brokers.chunk_by(|a, b| a.name == b.name) {
        let master = group
            .iter()
            .filter(|it| it.is_master)
            .find_map(Broker::state);
        lags.extend(group.iter().filter(|it| !it.is_master).filter_map(|slave| {
            let (log_end, master) = (slave.state()?.log_end, master?);
            (log_end < master.log_end).then_some(Lag {
                slave,
                log_end,
                master,
            })
        }));
    }
    let pauses = &timing.slave_pauses;
    for pause in pauses {
        if lags.is_empty() {
            break;
        }
        thread::sleep(*pause);
        let slaves = Vec::from_iter(lags.iter().map(|lag| (lag.slave.name, lag.slave.addr)));
        let readings = read_all(&slaves, identity, timing.state_timeouts);
        let rechecked = lags.into_iter().zip(readings);
        let unchanged = rechecked.filter_map(|(lag, reading)| match reading {
            Ok(state) => (state.log_end == lag.log_end).then_some(lag),
            Err(failure) => {
                findings.push(lag.slave.failure(&failure));
                None
            }
        });
        lags = unchanged.collect();
    }
    let seconds = pauses.iter().sum::<Duration>().as_secs();
    findings.extend(lags.iter().map(|lag| {
        let bytes = lag.master.log_end - lag.log_end;
        let mut predicate =
            format!("is {bytes} bytes behind, and has copied nothing for {seconds} s");
        if let Ok(settings) = &lag.master.settings
            && !settings.is_dledger
        {
            predicate += &format!(". It should copy from {}", settings.replication_addr);
        }
        lag.slave.finding(check::SLAVE_STALLED, &predicate)
    }));
    lags.iter().map(|lag| lag.slave.addr).collect()
}
