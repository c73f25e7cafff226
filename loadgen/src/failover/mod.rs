//! The scenario `controller-failover`: every broker also talks to the NameServer's embedded
//! controller, and some masters die at once.
//!
//! The controller traffic runs on its own thread, alongside the load on the NameServer. The thread
//! starts before that load, and its findings are added to the run's result at the end.

mod brokers;
mod elections;
mod link;

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use namesrv::rt::{Engine, spawn_core};

use self::elections::Outcome;
use crate::judge::Fault;
use crate::judge::run::Run;
use crate::judge::samples::Misses;
use crate::judge::verdict::Verdict;
use crate::judge::verdict::table::{ERROR_SHARE, correctness};
use crate::judge::verdict::threshold::Threshold;
use crate::options::{LoseHow, Options};
use crate::report::result::{Quantiles, RunResult};
use crate::units::latency_text;

/// Status update from the thread that talks to the controller. `Ok(None)` means that every group has a
/// master. `Ok(Some(outcome))` is the final result.
type Progress = Result<Option<Outcome>, String>;

pub(crate) struct Failover {
    progress: Receiver<Progress>,
    /// Shutdown signal for the controller traffic thread. Dropping it tells the thread to finish. A message
    /// before that tells it not to wait for elections.
    running: Sender<()>,
}

/// Returns an error if an option is set that the scenario `controller-failover` would ignore.
pub(crate) fn check(options: &Options) -> Result<(), String> {
    let unsupported = [
        ("--replicas=1", options.replicas.min(options.brokers) < 2),
        ("--tls", options.tls),
        ("--restart", !options.restart.is_empty()),
        ("--cold-start", options.cold_start),
        ("--return-after", options.return_after.0 > 0),
        ("--lose-spread", options.lose_spread.0 > 0),
        ("--lose-every", options.lose_every.0 > 0),
        (
            "a --lose-after beyond --duration",
            options
                .lose_after
                .is_some_and(|after| after.0 >= options.duration.0),
        ),
    ];
    match unsupported.iter().find(|(_, is_given)| *is_given) {
        Some((option, _)) => Err(format!("controller-failover does not work with {option}")),
        None => Ok(()),
    }
}

/// The number of extra file descriptors that `controller-failover` needs. Each broker needs one to connect to
/// the controller. Each slave whose master dies needs two more: a listener and an accepted connection.
pub(crate) fn descriptors(options: &Options) -> u64 {
    let brokers = f64::from(options.brokers);
    let slaves = brokers - brokers / f64::from(options.replicas);
    (brokers + 2.0 * options.lose * slaves) as u64
}

impl Failover {
    /// Starts the thread that simulates the brokers' traffic to the controller. Returns when every
    /// group has a master and all brokers are in their group's sync-state set.
    pub(crate) fn start(
        run: &Arc<Run>,
        controller: SocketAddr,
        cpu: Option<usize>,
    ) -> Result<Self, Box<dyn Error>> {
        let (report, progress) = channel();
        let (running, stop) = channel();
        let (run, on_panic) = (Arc::clone(run), report.clone());
        spawn_core(
            cpu,
            Engine::Auto,
            "failover",
            move || brokers::simulate(run, controller, report, stop),
            move |panicked| drop(on_panic.send(Err(panicked.to_string()))),
        )?;
        progress.recv()??;
        Ok(Self { progress, running })
    }

    /// Waits for pending elections, checks every group's master once more, and adds the findings
    /// and thresholds for the controller to `result`.
    pub(crate) fn finish(self, result: &mut RunResult) -> Result<(), Box<dyn Error>> {
        let is_partial = result.partial.is_some();
        if is_partial {
            let _ = self.running.send(());
        }
        drop(self.running);
        let outcome = match self.progress.recv()? {
            // The signal that interrupts loadgen often ends the server too.
            Err(_) if is_partial => return Ok(()),
            outcome => outcome?,
        };
        let outcome = outcome.ok_or("the controller's part has no outcome")?;
        result.add_thresholds(thresholds(&result.options, &outcome));
        amend(result, &outcome);
        Ok(())
    }
}

fn thresholds(options: &Options, outcome: &Outcome) -> Vec<Threshold> {
    let faults = &outcome.findings.faults;
    let count = |fault| faults.get(&fault).copied().unwrap_or(0);
    let errors = Misses::by_server(count(Fault::Late) + count(Fault::Overloaded));
    let limit = match options.lose_how {
        LoseHow::Silence => brokers::heartbeat_timeout(options) + options.expiry_window.0,
        LoseHow::Close | LoseHow::Unregister => options.visible_within.0,
    };
    vec![
        correctness(
            "controller: wrong roles and closed connections",
            faults,
            &BTreeMap::new(),
        ),
        Threshold::share(
            "controller: request refused or timed out",
            errors,
            outcome.responses,
            ERROR_SHARE,
            Verdict::Saturated,
        ),
        Threshold::never(
            "controller: new masters that never learned their role",
            count(Fault::Unanswered),
            Verdict::Saturated,
        ),
        Threshold::time(
            "controller: last new master learned its role",
            outcome.learned_after.0.max(),
            limit,
            Verdict::Slow,
        ),
    ]
}

fn amend(result: &mut RunResult, outcome: &Outcome) {
    for (fault, count) in &outcome.findings.faults {
        *result.faults.entry(*fault).or_default() += count;
    }
    let examples = outcome.findings.examples.iter().map(ToString::to_string);
    result.examples.splice(..0, examples);

    let times = Quantiles::of(&outcome.learned_after);
    let is_complete = times.count == outcome.lost_masters && times.count > 0;
    if let Some(disturbance) = &mut result.disturbance {
        disturbance.recovery_us = is_complete.then_some(times.max_us as f64);
    }
    if times.count == 0 {
        return;
    }
    let [median, last] = [times.p50_us, times.max_us].map(|us| latency_text(us as f64));
    result.reasons.push(format!(
        "{} of {} new masters learned their role after {median} (median), {last} (last); {} of them \
         from a notice (1008)",
        times.count, outcome.lost_masters, outcome.learned_by_notice
    ));
}
