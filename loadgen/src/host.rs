//! Reads facts about this machine and its processes from the kernel.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::Path;
use std::time::{Duration, SystemTime};

use namesrv::settings::text::TextError;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::time::ClockId;
use nix::unistd::Pid;
use procfs::net::{TcpNetEntries, TcpNetEntry, TcpState};
use procfs::process::{FDTarget, Process, Task, all_processes};
use procfs::{CpuInfo, Current, CurrentSI, FromReadSI, KernelStats, current_system_info};

use crate::units::Nanos;

/// The unit of CPU times in `/proc/stat`.
const TICK: Nanos = 10_000_000;
/// Pid 0 means the calling thread.
const THIS_THREAD: Pid = Pid::from_raw(0);
/// Process names of port forwarders. One of them may listen on the server's port, and must not be mistaken
/// for the server.
const FORWARDERS: [&str; 6] = [
    "docker-proxy",
    "rootlessport",
    "conmon",
    "kubectl",
    "socat",
    "ssh",
];

/// Nanoseconds since the machine started, never 0.
pub(crate) fn now() -> Nanos {
    read_clock(ClockId::CLOCK_MONOTONIC)
}

pub(crate) fn unix_seconds() -> u64 {
    SystemTime::UNIX_EPOCH
        .elapsed()
        .map_or(0, |since| since.as_secs())
}

/// Converts a recent time of the wall clock to the clock of [`now`]. Returns `None` for a time in the future.
pub(crate) fn from_wall_clock(time: SystemTime) -> Option<Nanos> {
    // In this order, a pause between the two readings makes the result later, and never earlier.
    let age = time.elapsed().ok()?;
    now().checked_sub(age.as_nanos().try_into().ok()?)
}

/// CPU time of the calling thread.
pub(crate) fn thread_cpu() -> Nanos {
    read_clock(ClockId::CLOCK_THREAD_CPUTIME_ID)
}

/// CPU time of all threads of a process so far; `None` if there is no such process.
pub(crate) fn process_cpu(pid: i32) -> Option<Nanos> {
    let clock = ClockId::pid_cpu_clock_id(Pid::from_raw(pid));
    clock.ok().map(read_clock)
}

fn read_clock(clock: ClockId) -> Nanos {
    let time = clock.now().map_or(Duration::ZERO, Duration::from);
    time.as_nanos() as Nanos
}

/// Reads and decodes a text file. The error names the file.
pub(crate) fn read_text(
    path: &Path,
    decode: fn(&[u8]) -> Result<String, TextError>,
) -> Result<String, String> {
    let text = std::fs::read(path).and_then(|bytes| decode(&bytes).map_err(std::io::Error::other));
    text.map_err(|error| format!("{}: {error}", path.display()))
}

pub(crate) fn own_pid() -> i32 {
    Pid::this().as_raw()
}

/// Sets the CPU affinity of the calling thread. New threads and child processes inherit it.
///
/// # Errors
/// The kernel refused.
pub fn pin(cpus: &[usize]) -> nix::Result<()> {
    let mut set = CpuSet::new();
    cpus.iter().try_for_each(|cpu| set.set(*cpu))?;
    sched_setaffinity(THIS_THREAD, &set)
}

/// Returns the CPU affinity of a process, or an empty list if there is no such process.
pub(crate) fn cpus_of(pid: i32) -> Vec<usize> {
    let set = sched_getaffinity(Pid::from_raw(pid)).unwrap_or_default();
    let cpus = 0..CpuSet::count();
    cpus.filter(|cpu| set.is_set(*cpu) == Ok(true)).collect()
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProcessSample {
    /// CPU time that all threads of the process have used so far.
    pub(crate) cpu: Nanos,
    pub(crate) memory_bytes: u64,
}

impl ProcessSample {
    /// Reads the CPU time and the resident memory of a process. Returns `None` if there is no such process.
    pub(crate) fn take(pid: i32) -> Option<Self> {
        let cpu = process_cpu(pid)?;
        let stat = Process::new(pid).ok()?.stat().ok()?;
        Some(Self {
            cpu,
            memory_bytes: stat.rss * procfs::page_size(),
        })
    }
}

/// Whether none of the threads of a process runs or waits for a CPU. False if they cannot be read.
pub(crate) fn is_asleep(pid: i32) -> bool {
    let wants_to_run = |task: Task| task.stat().is_ok_and(|stat| stat.state == 'R');
    let tasks = Process::new(pid).and_then(|process| process.tasks());
    tasks.is_ok_and(|tasks| !tasks.flatten().any(wants_to_run))
}

/// Resolves `HOST:PORT`, and prefers IPv4. Returns `None` if the host has no address.
pub(crate) fn resolve(target: &str) -> std::io::Result<Option<SocketAddr>> {
    Ok(target.to_socket_addrs()?.min_by_key(SocketAddr::is_ipv6))
}

/// Whether the address belongs to this machine.
pub(crate) fn is_local(addr: SocketAddr) -> bool {
    UdpSocket::bind((addr.ip(), 0)).is_ok()
}

/// Reads the kernel's TCP sockets on demand. Listeners come first, and a hundred thousand connections may follow.
fn tcp_sockets() -> impl Iterator<Item = TcpNetEntry> {
    let files = ["/proc/net/tcp", "/proc/net/tcp6"]
        .into_iter()
        .flat_map(File::open);
    let lines = files.flat_map(|file| BufReader::new(file).lines().skip(1).map_while(Result::ok));
    // The parser skips the first line as a heading.
    let parse =
        |line| TcpNetEntries::from_read(format!("\n{line}").as_bytes(), current_system_info());
    lines.flat_map(parse).flat_map(|entries| entries.0)
}

/// The socket on this machine that accepts connections to `addr`.
pub(crate) fn listening_socket(addr: SocketAddr) -> Option<TcpNetEntry> {
    let is_listener = |socket: &TcpNetEntry| {
        let (ip, port) = (
            socket.local_address.ip().to_canonical(),
            socket.local_address.port(),
        );
        socket.state == TcpState::Listen
            && port == addr.port()
            && (ip.is_unspecified() || ip == addr.ip())
    };
    tcp_sockets().find(is_listener).filter(|_| is_local(addr))
}

/// Returns the pid of the local process that listens on `addr`. Returns `None` if no such process is visible,
/// or if it is a port forwarder such as `docker-proxy`.
pub(crate) fn listener(addr: SocketAddr) -> Option<i32> {
    let socket = listening_socket(addr)?;
    let is_socket = |target| matches!(target, FDTarget::Socket(inode) if inode == socket.inode);
    let mut processes = all_processes().ok()?.flatten();
    let owner = processes.find(|process| {
        let mut files = process.fd().into_iter().flatten().flatten();
        files.any(|file| is_socket(file.target))
    })?;
    let name = owner.stat().ok()?.comm;
    (!FORWARDERS.contains(&name.as_str())).then_some(owner.pid)
}

/// Whether the process runs a `namesrv` from the folder of cargo's debug builds.
pub(crate) fn is_debug_build(pid: i32) -> bool {
    let program = Process::new(pid).and_then(|process| process.exe());
    // The kernel appends " (deleted)" once cargo has replaced the file.
    program.is_ok_and(|path| path.to_string_lossy().contains("/debug/namesrv"))
}

pub(crate) fn name_of(pid: i32) -> Option<String> {
    Some(Process::new(pid).ok()?.stat().ok()?.comm)
}

/// Returns the pid of the process called `name` in the process group `group`. Returns `None` unless exactly
/// one process matches.
pub(crate) fn member_named(group: i32, name: &str) -> Option<i32> {
    let all = all_processes().ok()?.flatten();
    let stats = all.filter_map(|process| process.stat().ok());
    let mut members = stats.filter(|stat| stat.pgrp == group && stat.comm == name);
    members
        .next()
        .filter(|_| members.next().is_none())
        .map(|stat| stat.pid)
}

/// Time counters from `/proc/stat` since boot, summed over a set of CPUs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CpuTimes {
    /// Time spent running any process, in user or kernel mode.
    pub(crate) busy: Nanos,
    /// Steal time, during which the hypervisor ran something other than this virtual machine.
    pub(crate) stolen: Nanos,
}

impl CpuTimes {
    pub(crate) fn take(cpus: &[usize]) -> Self {
        let all = KernelStats::current().map_or_else(|_| Vec::new(), |stats| stats.cpu_time);
        let mut sum = Self::default();
        for of in cpus.iter().filter_map(|cpu| all.get(*cpu)) {
            sum.busy += (of.user + of.nice + of.system) * TICK;
            sum.stolen += of.steal.unwrap_or(0) * TICK;
        }
        sum
    }
}

/// Returns the CPU count, the CPU model and the kernel version as text. Result files record it, because the
/// same options give different results on different machines.
pub(crate) fn description() -> String {
    let cpus = CpuInfo::current().ok();
    let model = cpus.as_ref().and_then(|cpus| cpus.model_name(0));
    let count = cpus.as_ref().map_or(0, CpuInfo::num_cores);
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let (model, kernel) = (model.unwrap_or("unknown CPU"), kernel.trim());
    format!("{count} x {model}, Linux {kernel}")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use std::io::{Read, Write};
    use std::os::unix::process::CommandExt;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn the_cpu_time_of_this_process_is_seen() {
        let pid = own_pid();
        let before = ProcessSample::take(pid).unwrap();
        let begin = thread_cpu();
        while thread_cpu() < begin + 5 * TICK {
            std::hint::spin_loop();
        }
        let after = ProcessSample::take(pid).unwrap();
        assert!(after.cpu - before.cpu >= 5 * TICK);
        assert!(after.memory_bytes > 100_000);
        assert!(ProcessSample::take(i32::MAX).is_none());
        let cpus = namesrv::rt::usable_cpus().unwrap();
        assert!(CpuTimes::take(&cpus).busy > 0);
        assert_eq!(cpus_of(pid), cpus);
        assert!(description().contains("Linux "));
        let listener_socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener_socket.local_addr().unwrap();
        assert_eq!(listener(addr), Some(pid));
    }

    #[test]
    fn a_time_of_the_wall_clock_is_converted_unless_the_clock_was_set() {
        let (before, wall, second) = (now(), SystemTime::now(), Duration::from_secs(1));
        let converted = from_wall_clock(wall - second).unwrap() + second.as_nanos() as Nanos;
        assert!((before..=now()).contains(&converted));
        assert_eq!(from_wall_clock(wall + 3600 * second), None);
    }

    #[test]
    fn a_process_is_found_by_its_group_and_name() {
        let mut command = Command::new("cat");
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()
            .unwrap();
        // Wait until `cat` echoes a byte. This proves that `exec` has finished, so the child is named "cat".
        child.stdin.as_ref().unwrap().write_all(b"x").unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let pid = child.id() as i32;
        assert_eq!(name_of(pid).as_deref(), Some("cat"));
        assert_eq!(member_named(pid, "cat"), Some(pid));
        assert_eq!(member_named(pid, "java"), None);
        child.wait().unwrap();
    }
}
