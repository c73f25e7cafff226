//! Puts the load's thread on the CPU of both servers. Each request then finds the same warm CPU, no other CPU has to
//! wake up for it, and a server's CPU clock is exact whenever that thread reads it.

use std::collections::BTreeSet;

use rustix::thread::sched_getcpu;
use thread_priority::ThreadPriority;
use thread_priority::unix::{
    NormalThreadSchedulePolicy, ThreadSchedulePolicy, set_thread_priority_and_policy,
    thread_native_id,
};

use super::driver::Endpoint;
use super::meter::CpuMeter;
use crate::compare::{CompareArgs, Stop};
use crate::host::{self, CpuTimes};
use crate::judge::verdict::Machine;
use crate::units::{Nanos, round};

/// This value of the crate thread-priority stands for a niceness of 0.
const USUAL_PRIORITY: u8 = 48;

/// The CPUs of the servers that loadgen starts. By default, that is the one which the kernel has found free for loadgen.
/// Beside a server that already runs, the list is empty, and a server gets the CPUs of a single run.
pub(super) fn choose(args: &CompareArgs) -> Vec<usize> {
    let is_running = |server: &String| matches!(host::resolve(server), Ok(Some(_)));
    let is_free =
        args.options.server_cpus.is_empty() && !args.a.iter().chain(&args.b).any(is_running);
    match is_free {
        true => vec![sched_getcpu()],
        false => args.options.server_cpus.clone(),
    }
}

/// Says whether a server that has responded keeps the CPU until it sleeps, or the calling thread preempts it. The former
/// spares the server a context switch in the middle of its work. A refusal only adds noise.
pub(super) fn let_servers_finish(may_finish: bool) {
    let policy = ThreadSchedulePolicy::Normal(match may_finish {
        true => NormalThreadSchedulePolicy::Batch,
        false => NormalThreadSchedulePolicy::Other,
    });
    if let Ok(priority) = ThreadPriority::try_from(USUAL_PRIORITY) {
        let _ = set_thread_priority_and_policy(thread_native_id(), priority, policy);
    }
}

/// Measures what the host and other programs take from the CPUs of a pair.
pub(super) struct HostWatch {
    own_cpu: usize,
    cpus: Vec<usize>,
    began: (Nanos, CpuTimes),
    /// Of both servers, and of loadgen.
    meters: Vec<CpuMeter>,
}

impl HostWatch {
    /// Pins the calling thread to a CPU that both servers may use, if there is one.
    pub(super) fn join_cpu_of([a, b]: &[Endpoint; 2]) -> Result<Self, Stop> {
        let usable = host::cpus_of(host::own_pid());
        let is_shared = |cpu: &usize| a.cpus.contains(cpu) && b.cpus.contains(cpu);
        let own_cpu = usable
            .into_iter()
            .find(is_shared)
            .unwrap_or_else(sched_getcpu);
        host::pin(&[own_cpu]).map_err(Stop::other)?;
        let cpus = BTreeSet::from_iter(a.cpus.iter().chain(&b.cpus).copied().chain([own_cpu]));
        let (cpus, pids) = (
            Vec::from_iter(cpus),
            BTreeSet::from([a.pid, b.pid, host::own_pid()]),
        );
        Ok(Self {
            own_cpu,
            began: (host::now(), CpuTimes::take(&cpus)),
            meters: pids.into_iter().map(CpuMeter::new).collect(),
            cpus,
        })
    }

    pub(super) fn finish(mut self) -> Machine {
        let ((began_at, before), after) = (self.began, CpuTimes::take(&self.cpus));
        let capacity = (host::now() - began_at) * self.cpus.len() as Nanos;
        let share = |time: Nanos| round((time as f64 / capacity as f64).min(1.0));
        let own: Nanos = self.meters.iter_mut().map(CpuMeter::take).sum();
        Machine {
            tool_cpus: vec![self.own_cpu],
            stolen_share: share(after.stolen.saturating_sub(before.stolen)),
            other_programs_share: Some(share(after.busy.saturating_sub(before.busy + own))),
            ..Machine::default()
        }
    }
}
