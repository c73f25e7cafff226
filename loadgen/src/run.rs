//! Controls one load test: finds or starts the server, starts the load threads, and finally removes the
//! simulated brokers from the server.

mod collect;
mod cpus;
mod memory;
mod progress;

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use namesrv::rt::{raise_descriptor_limit, usable_cpus};

use self::collect::Collector;
pub(crate) use self::cpus::choose_cpus;
pub(crate) use self::progress::Progress;
use crate::access::Access;
use crate::console;
use crate::drive::capacity::drivable_brokers;
use crate::drive::probe::{REMOVAL_TIMEOUT, remaining_brokers, unregister_all, wait_until_gone};
use crate::drive::server::{SERVER_OPTION, Server};
use crate::drive::{frame_limit, local_ports, real_brokers};
use crate::failover::{self, Failover};
use crate::host;
use crate::interrupt;
use crate::judge::run::Run;
use crate::judge::verdict::Machine;
use crate::options::Options;
use crate::overload;
use crate::plan::Plan;
use crate::report::hlog::HistogramLog;
use crate::report::result::RunResult;
use crate::stop::Stop;
use crate::units::{Nanos, Time};

/// Replaces [`REMOVAL_TIMEOUT`] after the brokers were unregistered. Java removes them in the background, and
/// thousands at a time, so its list can stay unchanged for many seconds.
const UNREGISTRATION_TIMEOUT: Duration = Duration::from_secs(30);
/// File descriptors reserved for general use, on top of those counted per connection, thread and CPU.
const OTHER_DESCRIPTORS: u64 = 64;
/// File descriptors that each load thread needs for its io_uring rings, timers and wakers.
const DESCRIPTORS_PER_CORE: u64 = 8;
/// File descriptors reserved per CPU for detecting machine stalls. On each CPU, the detector opens one file
/// per monitored thread.
const DESCRIPTORS_PER_CPU: u64 = 24;
const CLEAN_UP: &str = "clean-up: removing the simulated brokers";

/// The server under test, for one run or several.
#[derive(Debug)]
pub(crate) struct Target {
    /// The option with which the user has given the server.
    option: &'static str,
    pub(crate) server: Server,
    pub(crate) access: Access,
    pub(crate) tool_cpus: Vec<usize>,
    /// The most recent run. Its simulated brokers may still have to be unregistered from the server.
    last_run: Option<Arc<Run>>,
    /// Whether the most recent run has left the wait for the removal of its brokers to `drop`.
    has_deferred_removal: bool,
    /// Whether the most recent run showed no progress.
    is_quiet: bool,
}

/// Unregisters the simulated brokers, unless loadgen started the server itself.
///
/// This happens only after the last run, because the Java NameServer unregisters asynchronously. Between
/// runs, a delayed unregistration could remove a broker that the next run has just registered.
impl Drop for Target {
    fn drop(&mut self) {
        let Some(run) = self.last_run.as_deref().filter(|_| !self.server.is_ours()) else {
            return;
        };
        let progress = Progress::start(self.is_quiet, CLEAN_UP);
        let removed = self.has_deferred_removal.then(|| remove_brokers(run));
        let unregistered = removed.transpose().map(|_| unregister_all(run));
        drop(progress);
        if let Err(why) = &unregistered {
            console::log(why);
        } else if let Ok(Err(error)) = unregistered {
            console::log(format!(
                "the simulated brokers are gone, but could not be unregistered: {error}"
            ));
        }
    }
}

impl Target {
    /// Finds or starts the server.
    ///
    /// # Errors
    /// No run is possible with these options.
    pub(crate) fn new(options: &Options) -> Result<Self, Box<dyn Error>> {
        Self::named_by(SERVER_OPTION, options)
    }

    /// Like [`Self::new`], for a server that the user has given with another `option`, such as `--b`.
    pub(crate) fn named_by(
        option: &'static str,
        options: &Options,
    ) -> Result<Self, Box<dyn Error>> {
        check(options)?;
        let (tool_cpus, server_cpus) = choose_cpus(&usable_cpus()?, options)?;
        check_descriptors(options, tool_cpus.len(), server_cpus.len())?;
        let access = Access::new(options)?;
        let (target, has_controller) = (&options.server, options.has_controller());
        let server = Server::find(option, target, has_controller, &server_cpus, &access)?;
        local_ports::check(server.addr, options)?;
        if !options.restart.is_empty() && !server.is_ours() {
            return Err(format!("--restart needs a {option} that loadgen starts").into());
        }
        let target = Self {
            option,
            server,
            access,
            tool_cpus,
            last_run: None,
            has_deferred_removal: false,
            is_quiet: true,
        };
        warn_of_debug_build(target.server_pid(options.pid));
        Ok(target)
    }

    /// The process that listens now, unless the user has named one. It can change between runs.
    pub(crate) fn server_pid(&self, given: Option<i32>) -> Option<i32> {
        given.or_else(|| host::listener(self.server.addr))
    }

    /// Refuses a plan whose registrations are too large for this server.
    pub(crate) fn check_frames(&self, plan: &Plan) -> Result<(), Stop> {
        frame_limit::check(self.server.addr, &self.access, plan)
            .map_err(|why| Stop::usage(format!("{}: {why}", self.option)))
    }

    /// Returns a reduced broker count if this machine cannot simulate `options.brokers`. Applies only to the
    /// `overload` scenario, and returns `None` for all others.
    pub(crate) fn fewer_brokers(&self, options: &Options) -> Option<u32> {
        let drivable = options
            .has_overload()
            .then(|| drivable_brokers(options, &self.tool_cpus))??;
        (drivable < options.brokers).then_some(drivable)
    }

    /// Runs one load test. If `hlog` is given, writes each second's latency histograms to that file.
    ///
    /// # Errors
    /// The run could not take place, or was aborted.
    pub(crate) fn run(
        &mut self,
        options: Options,
        is_quiet: bool,
        hlog: Option<&Path>,
    ) -> Result<RunResult, Box<dyn Error>> {
        if options.overload.is_some() && !options.has_overload() {
            return Err("--overload needs --scenario=overload".into());
        }
        if options.should_throttle() && !self.server.is_ours() {
            return Err(format!(
                "overload throttles only a {} that loadgen starts. For another one, give --overload=0 \
                 and limit its CPU time yourself",
                self.option
            )
            .into());
        }
        let addr = self.server.addr;
        self.is_quiet = is_quiet;
        let progress = Progress::start(is_quiet, "setup: preparing the cluster");
        if let Some(last_run) = self.last_run.as_deref().filter(|_| self.server.is_ours()) {
            remove_brokers(last_run)?;
        }
        wait_until_gone(addr, &self.access)?;
        let hlog = hlog.map(HistogramLog::create).transpose()?;
        let server_pid = self.server_pid(options.pid);
        let machine = Machine {
            tool_cpus: self.tool_cpus.clone(),
            server_pid,
            server_cpus: server_pid.map_or_default(host::cpus_of),
            ..Machine::default()
        };
        let plan = Plan::new(options);
        self.check_frames(&plan)?;
        let mut run = Run::new(plan, addr);
        run.access = self.access.clone();
        let run = &Arc::new(run);
        let failover = self.start_failover(run, &progress)?;
        let collector = Collector::new(run, &mut self.server, machine, hlog, &progress);
        let result = thread::scope(|scope| {
            let (_running, stop) = channel();
            scope.spawn(move || real_brokers::watch(run, &stop));
            collector
                .measure()
                .inspect_err(|error| run.abort(error.to_string()))
        });
        self.last_run = Some(Arc::clone(run));
        // An interrupted run may soon be killed, so it writes its result first.
        self.has_deferred_removal = interrupt::is_received();
        drop(progress);
        let progress = Progress::start(is_quiet, CLEAN_UP);
        if !self.server.is_ours()
            && !self.has_deferred_removal
            && let Err(why) = remove_brokers(run)
        {
            console::log(why);
            self.last_run = None;
        }
        let mut result = run.abort_reason().map_or(result, |why| Err(why.into()))?;
        result.engine.clone_from(&self.server.engine);
        result.server_version.clone_from(&self.server.version);
        if let Some(failover) = failover {
            progress.step("checking the controller's groups");
            failover.finish(&mut result)?;
        }
        drop(progress);
        // The lines of the progress have moved the first warning out of sight.
        if !is_quiet {
            warn_of_debug_build(server_pid);
        }
        Ok(result)
    }

    fn start_failover(
        &self,
        run: &Arc<Run>,
        progress: &Progress,
    ) -> Result<Option<Failover>, Box<dyn Error>> {
        let controller = self.server.controller;
        let Some(addr) = controller.filter(|_| run.plan.options.has_controller()) else {
            return Ok(None);
        };
        progress.show(format!(
            "setup: the brokers get their ids and roles from the controller at {addr}\n"
        ));
        Failover::start(run, addr, self.tool_cpus.last().copied()).map(Some)
    }
}

fn warn_of_debug_build(server_pid: Option<i32>) {
    if server_pid.is_some_and(host::is_debug_build) {
        console::log(
            "warning: the server is a debug build, which is many times slower. Measure the one of \
             `cargo build --release`",
        );
    }
}

/// Waits until the server has removed the simulated brokers of the finished `run`. If they stay, unregisters
/// them and waits again: after an overload, a server may keep disconnected brokers for minutes.
fn remove_brokers(run: &Run) -> Result<(), String> {
    let is_own = |name: &str| real_brokers::is_simulated(run, name);
    let wait = |timeout| remaining_brokers(run.addr, &run.access, is_own, timeout);
    if wait(REMOVAL_TIMEOUT).is_ok_and(|names| names.is_empty()) {
        return Ok(());
    }
    let addr = run.addr;
    unregister_all(run)
        .map_err(|error| format!("cannot unregister the simulated brokers at {addr}: {error}"))?;
    match wait(UNREGISTRATION_TIMEOUT)?.len() {
        0 => Ok(()),
        count => Err(format!(
            "the NameServer at {addr} still lists {count} broker groups of this run, although loadgen has \
             unregistered them. They expire within three minutes"
        )),
    }
}

fn check(options: &Options) -> Result<(), Box<dyn Error>> {
    if let Some(pid) = options.pid.filter(|pid| host::process_cpu(*pid).is_none()) {
        return Err(format!("there is no process {pid}").into());
    }
    if options.duration.0 == 0 {
        return Err("--duration must be more than 0".into());
    }
    if !options
        .rate
        .iter()
        .chain([&options.churn])
        .all(|rate| (0.0..=1e9).contains(rate))
    {
        return Err("--rate and --churn must be between 0 and 1e9".into());
    }
    // Check that the last restart is due before the run ends. Without --lose-after, the first restart comes
    // after a third of --duration, so the later ones must fit into the other two thirds.
    let between = options.restart.len().saturating_sub(1) as Nanos * options.restart_every.0;
    let last = options
        .lose_after
        .map_or(between * 3 / 2, |after| after.0 + between);
    if !options.restart.is_empty() && last >= options.duration.0 {
        let needed = Time(last + options.restart_every.0);
        return Err(
            format!("the run ends before the last --restart: use --duration={needed}").into(),
        );
    }
    let timeout = options.broker_timeout();
    let periods = [options.heartbeat.0, options.register.0];
    if options.warmup.0 + options.duration.0 > timeout
        && !periods.iter().any(|period| (1..timeout).contains(period))
    {
        let timeout = Time(timeout);
        return Err(format!("the brokers would expire after {timeout}: add --heartbeat=1s").into());
    }
    if options.has_controller() {
        failover::check(options)?;
    }
    if options.has_overload() {
        overload::check(options)?;
    }
    Ok(())
}

fn needed_descriptors(options: &Options, cores: u64, server_cpus: u64) -> u64 {
    let own = OTHER_DESCRIPTORS
        + cores * DESCRIPTORS_PER_CORE
        + (cores + server_cpus) * DESCRIPTORS_PER_CPU;
    let controller = options
        .has_controller()
        .then(|| failover::descriptors(options));
    own + options.connections() + controller.unwrap_or(0)
}

fn check_descriptors(
    options: &Options,
    cores: usize,
    server_cpus: usize,
) -> Result<(), Box<dyn Error>> {
    let needed = needed_descriptors(options, cores as u64, server_cpus as u64);
    let (allowed, _) = raise_descriptor_limit(u64::MAX);
    if allowed < needed {
        return Err(format!(
            "this run needs {needed} file descriptors, but only {allowed} are allowed. Use \
             `ulimit -n {needed}`, or fewer --brokers and --clients"
        )
        .into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;

    #[test]
    fn a_large_host_needs_more_descriptors() {
        let needed = |cores| needed_descriptors(&Options::default(), cores, cores);
        assert_eq!([1, 32].map(needed), [6120, 7856]);
    }

    #[test]
    fn a_run_that_is_too_short_for_its_restarts_names_the_duration() {
        for (words, needed) in [
            ("--restart=kill,stop", "--duration=150s"),
            ("--restart=kill --lose-after=60s", "--duration=120s"),
            ("--register=0 --duration=3m", "--heartbeat=1s"),
            ("--duration=0", "more than 0"),
            ("--churn=inf", "1e9"),
            ("--rate=nan", "1e9"),
        ] {
            let options = Options::parse(words.split(' ')).unwrap();
            let error = Target::new(&options).unwrap_err().to_string();
            assert!(error.ends_with(needed), "{error}");
        }
    }
}
