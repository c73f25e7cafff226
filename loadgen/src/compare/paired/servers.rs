//! Starts or finds the two compared servers, measures them, and removes the simulated brokers afterwards.

use std::error::Error;
use std::panic::resume_unwind;
use std::thread;
use std::time::Duration;

use super::cluster::Cluster;
use super::driver::{Driver, Endpoint};
use super::large_broker::{self, LargeBroker};
use super::load;
use super::partial_lists::{PartialLists, SETTING, command_with_setting};
use super::samples::Measurement;
use super::shared_cpu::{self, HostWatch};
use crate::compare::paired_metrics::Phase;
use crate::compare::{SIDE_OPTIONS, Setup, Stop};
use crate::console;
use crate::drive::probe::{list_brokers, unregister_all, wait_until_gone};
use crate::drive::start_log::Engine;
use crate::host;
use crate::judge::pauses::Pauses;
use crate::judge::run::Run;
use crate::judge::verdict::Machine;
use crate::options::Options;
use crate::plan::Plan;
use crate::plan::topology::parse_group;
use crate::run::Target;
use crate::units::Nanos;

/// The connections of a crashed server can close before its process has ended.
const EXIT_TIMEOUT: Duration = Duration::from_millis(500);

/// The server's process cannot be found, for example because it runs in a container or as another
/// user.
#[derive(Debug, thiserror::Error)]
#[error("the process of a server is not visible")]
pub(in crate::compare) struct HiddenProcess;

/// One pair, and its servers A and B.
pub(super) type Measured = (Measurement, [Process; 2]);

pub(super) struct Process {
    pub(super) machine: Machine,
    pub(super) engine: Option<Engine>,
    pub(super) version: Option<String>,
}

pub(super) struct Servers<'a> {
    pub(super) setup: &'a Setup<'a>,
    large_broker: LargeBroker,
    partial_lists: PartialLists,
    plan: Plan,
    /// The CPUs of the servers that loadgen starts. Empty if it chooses them as for a single run.
    server_cpus: Vec<usize>,
    targets: [Option<Target>; 2],
}

impl<'a> Servers<'a> {
    pub(super) fn new(setup: &'a Setup<'a>) -> Self {
        Self {
            setup,
            large_broker: LargeBroker::default(),
            partial_lists: PartialLists::default(),
            plan: Plan::new(setup.args.options_of(0)),
            server_cpus: shared_cpu::choose(setup.args),
            targets: [None, None],
        }
    }

    /// Whether at least one server keeps running between measurements, instead of being started afresh.
    pub(super) fn has_kept_process(&self) -> bool {
        self.targets.iter().any(Option::is_some)
    }

    /// Returns the report's note if this phase is left out.
    pub(super) fn omission(&self, phase: Phase) -> Option<String> {
        match phase {
            Phase::DuringRegistration => self.large_broker.refusal.clone(),
            _ if phase.has_partial_lists() => {
                self.partial_lists.omission(phase, &self.plan.options)
            }
            _ => None,
        }
    }

    /// Returns the report's notes on the phases that not every server allows.
    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        let has_setting = |side| command_with_setting(&self.setup.args.options_of(side)).is_some();
        let setting = (0..2).any(has_setting).then(|| {
            format!("loadgen has added `{SETTING}`, so that `partial_list.*` measures the lists of a large cluster.")
        });
        let lists = self.omission(Phase::ChangedLists).or(setting);
        lists.into_iter().chain(self.large_broker.refusal.clone())
    }

    /// Measures a pair, and repeats it if a pause of the machine has spoiled it. `first` says which server
    /// starts first: 0 for A, 1 for B.
    pub(super) fn measure(&mut self, first: usize) -> Result<Measured, Box<dyn Error>> {
        loop {
            if let Some(measured) = self.measure_once(first)? {
                return Ok(measured);
            }
            self.setup.count_repeat()?;
        }
    }

    /// Returns the results of A and B, or `None` if a pause of the machine has spoiled them.
    pub(super) fn measure_once(
        &mut self,
        first: usize,
    ) -> Result<Option<Measured>, Box<dyn Error>> {
        let (pauses, refusal) = (Pauses::watch(), self.large_broker.refusal.clone());
        let mut found = [self.find(first)?, self.find(1 - first)?];
        found.rotate_left(first);
        let [(mut target_a, a), (mut target_b, b)] = found;
        let (endpoints, access) = ([a, b], &target_a.access);
        let mut connections = Vec::new();
        let drive = || {
            let cluster = Cluster::new(&self.plan);
            let mut driver = Driver::new(&cluster, &endpoints, access, &pauses)?;
            load::register(&mut driver)?;
            let host = HostWatch::join_cpu_of(&endpoints)?;
            shared_cpu::let_servers_finish(true);
            let mut measurement = load::measure(&mut driver, &mut self.partial_lists)?;
            shared_cpu::let_servers_finish(false);
            self.large_broker.measure(&mut driver, &mut measurement)?;
            connections = driver.into_connections();
            Ok((measurement, host.finish()))
        };
        // Generate the load on a new thread, because `drive` pins its thread. The calling thread must stay
        // unpinned: its affinity mask determines the CPUs of the next server processes.
        let measured = thread::scope(|scope| scope.spawn(drive).join());
        let measured = measured.unwrap_or_else(|panic| resume_unwind(panic));
        let timeout = self.plan.options.timeout.0;
        let is_spoiled = is_spoiled(
            measured.as_ref().err(),
            &pauses,
            timeout,
            [&target_a, &target_b],
        );
        let measured = measured.map_err(|error| with_exits(error, [&mut target_a, &mut target_b]));
        let [start_a, start_b] =
            [&target_a.server, &target_b.server].map(|it| (it.engine.clone(), it.version.clone()));
        // Closing thousands of connections takes as long as ending the servers, so both happen at once.
        self.targets = thread::scope(|scope| {
            scope.spawn(|| drop(connections));
            [(target_a, &endpoints[0]), (target_b, &endpoints[1])]
                .map(|(target, server)| server.is_kept.then_some(target))
        });
        if is_spoiled {
            self.large_broker.refusal = refusal;
            return Ok(None);
        }
        let (measurement, machine) =
            measured.map_err(|error| self.real_broker().unwrap_or(error))?;
        let [a, b] = endpoints;
        let processes = [(a, start_a), (b, start_b)].map(|(server, (engine, version))| Process {
            machine: Machine {
                server_pid: Some(server.pid),
                server_cpus: server.cpus,
                ..machine.clone()
            },
            engine,
            version,
        });
        Ok(Some((measurement, processes)))
    }

    /// Returns an error if a real, non-simulated broker has registered with either server. Such a broker
    /// makes correct responses fail verification.
    fn real_broker(&self) -> Option<Stop> {
        self.targets.iter().flatten().find_map(|target| {
            let addr = target.server.addr;
            let names = list_brokers(addr, &target.access).ok()?;
            let name = names.iter().find(|name| parse_group(name).is_none())?;
            Some(Stop::other(format!("the real broker {name:?} has registered at {addr}. Test a NameServer that no broker knows")))
        })
    }

    /// Starts or reuses server A (`side` 0) or server B (`side` 1), and waits until it lists no brokers.
    fn find(&mut self, side: usize) -> Result<(Target, Endpoint), Box<dyn Error>> {
        let given = self.setup.args.options_of(side);
        let options = &Options {
            server: command_with_setting(&given).unwrap_or_else(|| given.server.clone()),
            server_cpus: self.server_cpus.clone(),
            cores: None,
            ..given
        };
        let wait = |target: &Target| wait_until_gone(target.server.addr, &target.access);
        let target = match self.targets[side].take() {
            // Unregister any brokers left from the previous measurement. A server usually removes brokers
            // when they disconnect, but keeps them for a grace period if it has just stalled.
            Some(kept) => {
                if wait(&kept).is_err() {
                    unregister(&kept, options);
                }
                kept
            }
            None => Target::named_by(SIDE_OPTIONS[side], options)?,
        };
        wait(&target)?;
        target.check_frames(&self.plan)?;
        self.setup.inspect(side, &target);
        let addr = target.server.addr;
        let pid = target.server_pid(options.pid).ok_or(HiddenProcess)?;
        let endpoint = Endpoint {
            addr,
            pid,
            cpus: host::cpus_of(pid),
            is_kept: self.setup.args.keep_servers || !target.server.is_ours(),
        };
        Ok((target, endpoint))
    }
}

impl Drop for Servers<'_> {
    fn drop(&mut self) {
        for target in self
            .targets
            .iter()
            .flatten()
            .filter(|target| !target.server.is_ours())
        {
            unregister(target, &self.plan.options);
        }
    }
}

/// Whether a pause has spoiled a pair. A pair that has ended with an `error` counts as spoiled only if the error
/// has directly followed a pause, and both servers still respond. A server that hangs times out later than that.
fn is_spoiled(
    error: Option<&Stop>,
    pauses: &Pauses,
    timeout: Nanos,
    targets: [&Target; 2],
) -> bool {
    let responds = |target: &&Target| list_brokers(target.server.addr, &target.access).is_ok();
    match error {
        None => pauses.longest() >= timeout,
        Some(error) => {
            error.can_follow_pause
                && pauses.has_ended_within(timeout / 2)
                && targets.iter().all(responds)
        }
    }
}

/// Adds to the `error` of a pair how each of its servers has ended, such as by an OOM kill.
fn with_exits(mut error: Stop, targets: [&mut Target; 2]) -> Stop {
    for (name, target) in ["A", "B"].into_iter().zip(targets) {
        if let Some(status) = target.server.await_exit(EXIT_TIMEOUT) {
            let why = format!("{error}. Server {name} has ended ({status})");
            error = Stop::new(error.exit_code, why);
        }
    }
    error
}

fn unregister(target: &Target, options: &Options) {
    let with_large_broker = Options {
        brokers: large_broker::number(options) + 1,
        replicas: options.replicas.min(options.brokers),
        ..options.clone()
    };
    let mut run = Run::new(Plan::new(with_large_broker), target.server.addr);
    run.access = target.access.clone();
    if let Err(error) = unregister_all(&run) {
        console::log(format!(
            "the simulated brokers could not be unregistered: {error}"
        ));
    }
}
