//! Limits the CPU time of a process group: it runs for a part of every period, and is stopped for the
//! rest.
//!
//! Busy threads would not do. The scheduler shares a CPU among threads, so a server with more threads
//! would get more of it, and each of them would wait for the time slices of a hundred rivals. Signals
//! need no privileges, and work across cgroups and autogroups.

use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use thread_priority::ThreadPriority;
use thread_priority::unix::{
    RealtimeThreadSchedulePolicy, ThreadSchedulePolicy, set_thread_priority_and_policy,
    thread_native_id,
};

use crate::host;
use crate::units::{MILLISECOND, Nanos};

/// Each pause wakes all threads of the process twice, at its cost. So the period is as long as the limit
/// on latency allows, which two of them must stay below.
const PERIOD: Nanos = 40 * MILLISECOND;
/// If this thread wakes late, the process runs for too long. It repays at most the grants of so many
/// periods, because a long pause would count as its latency.
const MOST_OWED_PERIODS: f64 = 1.5;

/// A process that the tool has started.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Started {
    pub(crate) group: i32,
    /// The member of the group whose CPU time counts.
    pub(crate) pid: i32,
}

#[derive(Debug, Default)]
pub(super) struct Throttled {
    pub(super) wall: Nanos,
    /// The time in which the process could run, or its CPU time where several CPUs made that more.
    pub(super) granted: Nanos,
    pub(super) used: Nanos,
    pub(super) longest_pause: Nanos,
}

/// The group continues when this is dropped.
struct Pause(Pid);

impl Pause {
    fn begin(group: i32) -> Option<Self> {
        let group = Pid::from_raw(group);
        killpg(group, Signal::SIGSTOP).ok().map(|()| Self(group))
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        // An error means that the group has ended.
        let _ = killpg(self.0, Signal::SIGCONT);
    }
}

/// Leaves the process `share` of one CPU while `goes_on` is true. `None` if the process has ended.
pub(super) fn throttle(
    process: Started,
    share: f64,
    goes_on: impl Fn() -> bool,
) -> Option<Throttled> {
    // Without the right to this priority, the thread wakes less punctually and the pauses vary more.
    let first = ThreadSchedulePolicy::Realtime(RealtimeThreadSchedulePolicy::Fifo);
    let _ = set_thread_priority_and_policy(thread_native_id(), ThreadPriority::Min, first);
    let sleep = |nanos: f64| thread::sleep(Duration::from_nanos(nanos as Nanos));
    let grant = share * PERIOD as f64;
    let mut total = Throttled::default();
    let (mut owed, mut busy_cpus) = (0.0_f64, 1.0);
    let (mut began, mut cpu) = (host::now(), host::process_cpu(process.pid)?);
    while goes_on() {
        sleep((grant - owed).max(grant / 4.0) / busy_cpus);
        let pause = Pause::begin(process.group)?;
        let open = host::now() - began;
        let extension = if owed > grant { PERIOD } else { 0 };
        sleep((PERIOD + extension).saturating_sub(open) as f64);
        // The kernel's sum is exact only while no thread of the process runs.
        let used = host::process_cpu(process.pid)?.saturating_sub(cpu);
        let (wall, granted) = (host::now() - began, open.max(used));
        drop(pause);
        owed =
            (owed + granted as f64 - share * wall as f64).clamp(-grant, MOST_OWED_PERIODS * grant);
        busy_cpus = (7.0 * busy_cpus + granted as f64 / open as f64) / 8.0;
        (began, cpu) = (began + wall, cpu + used);
        total.wall += wall;
        total.granted += granted;
        total.used += used;
        total.longest_pause = total.longest_pause.max(wall - open);
    }
    Some(total)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use std::os::unix::process::CommandExt;
    use std::process::{Command, Stdio};

    use super::*;
    use crate::units::SECOND;

    #[test]
    fn a_busy_process_gets_only_its_share_and_then_continues() {
        let mut command = Command::new("yes");
        let mut child = command
            .stdout(Stdio::null())
            .process_group(0)
            .spawn()
            .unwrap();
        let (pid, until) = (child.id() as i32, host::now() + SECOND);
        let total = throttle(Started { group: pid, pid }, 0.1, || host::now() < until);
        let stat = procfs::process::Process::new(pid).and_then(|process| process.stat());
        child.kill().unwrap();
        child.wait().unwrap();
        let total = total.unwrap();
        assert!((1..total.wall / 3).contains(&total.used), "{total:?}");
        assert!(total.granted > total.wall / 20, "{total:?}");
        assert_ne!(stat.unwrap().state, 'T');
    }
}
