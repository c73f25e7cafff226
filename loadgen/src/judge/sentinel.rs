//! Detects stalls: periods in which the hypervisor or another program kept the server or loadgen from
//! running. One detector thread runs on each of their CPUs, and looks for two signs:
//!
//! - A late timer. If the detector wakes up late, it assumes that the hypervisor paused the CPU.
//!   It assumes the same if, for a long time during a sample, it neither ran nor waited for a CPU.
//! - Unexplained run-queue time. When a request-handling thread waits for the CPU, the detector
//!   subtracts the CPU time that the server and loadgen used meanwhile. It attributes the rest to
//!   another program.
//!
//! Each thread's run time and run-queue time come from the kernel's `schedstat` files. On a kernel
//! without them, no stalls are detected.

use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use nix::libc::SCHED_IDLE;
use procfs::process::Process;

use crate::host;
use crate::judge::stalls::{Stall, Stalls, TICK, Watched};
use crate::units::{MILLISECOND, Nanos, SECOND};

/// Shortest scheduling delay that counts as a stall. Shorter delays also occur on an idle machine.
const MIN_STALL: Nanos = MILLISECOND / 2;
/// Shortest gap within a sample that counts as a stall. A shorter one may be the detector's own wait for a lock.
const MIN_GAP_IN_SAMPLE: Nanos = 100 * MILLISECOND;
/// Retention time for CPU time samples. This is also the longest run-queue wait that can count as a stall,
/// because finding the cause of a wait needs a sample from before it began.
const HISTORY: Nanos = 2 * SECOND;
const LIST_THREADS_EVERY: Nanos = SECOND / 2;
const READ_ATTEMPTS: usize = 3;
/// CPU budget of a stall detector: 1/50 of a CPU. The detector lowers its sampling rate to stay within it.
const COST_ONE_IN: Nanos = 50;
/// Excludes mostly idle threads from stall detection. A thread is excluded if it uses less than 1/10 as much
/// CPU time as the busiest request handler in its process.
const BACKGROUND_ONE_IN: Nanos = 10;

impl Stalls {
    /// Spawns a stall detector thread on each of `cpus`. The threads exit when this `Stalls` is dropped.
    pub(crate) fn watch_cpus(self: &Arc<Self>, cpus: &[usize]) {
        for cpu in cpus.iter().copied() {
            let stalls = Arc::downgrade(self);
            thread::spawn(move || watch(&stalls, cpu));
        }
    }
}

fn watch(stalls: &Weak<Stalls>, cpu: usize) -> Option<()> {
    host::pin(&[cpu]).ok()?;
    let own = File::open("/proc/thread-self/schedstat").ok()?;
    let own_wait = || Some(Counters::read(&own)?.waited);
    let mut sentinel = Sentinel::default();
    let (mut pause, mut listed_at) = (TICK, 0);
    let (mut waited_before, mut sampled_at) = (own_wait()?, host::now());
    loop {
        thread::sleep(Duration::from_nanos(pause));
        let (woke_at, waited_at_wake) = (host::now(), own_wait()?);
        let (due, queued) = (sampled_at + pause, waited_at_wake - waited_before);
        let (accounted, cpu_before) = (sentinel.accounted, host::thread_cpu());
        let read_at = sentinel.read_counters_at_once(&own, waited_at_wake);
        let now = read_at.unwrap_or(woke_at);
        let cost = host::thread_cpu() - cpu_before;
        let stalls = stalls.upgrade()?;

        // The timer was late, and neither the run queue nor the monitored threads explain that.
        let ran = (sentinel.accounted - accounted).saturating_sub(pause);
        let frozen = woke_at.saturating_sub(due + queued.max(ran));
        if frozen >= MIN_STALL {
            sentinel.add_freeze(&stalls, frozen, woke_at);
        }

        // Other programs have kept a monitored thread waiting.
        let waited_for_others = read_at.map_or(0, |now| sentinel.attribute_waits(now));
        if waited_for_others > 0 {
            let overlap = if frozen >= MIN_STALL { frozen } else { 0 };
            let from = now - waited_for_others - overlap;
            stalls.add(Stall { from, until: now });
        }

        if now > listed_at + LIST_THREADS_EVERY {
            let watched = stalls.watched().clone();
            sentinel = sentinel.list_threads(&watched, cpu).unwrap_or_default();
            listed_at = now;
        }

        // The CPU was paused during this sample.
        (waited_before, sampled_at) = (own_wait()?, host::now());
        let ran_or_queued = (host::thread_cpu() - cpu_before) + (waited_before - waited_at_wake);
        let gap = (sampled_at - woke_at).saturating_sub(ran_or_queued);
        if gap >= MIN_GAP_IN_SAMPLE {
            sentinel.add_freeze(&stalls, gap, sampled_at);
        }

        // Sleep longer when sampling costs more CPU time. Use a moving average, so that one
        // expensive sample does not cause a long gap before the next.
        pause = ((7 * pause + cost * COST_ONE_IN) / 8).max(TICK);
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Counters {
    ran: Nanos,
    /// Time spent in the run queue. The kernel updates it only when a wait ends.
    waited: Nanos,
}

impl Counters {
    fn read(schedstat: &File) -> Option<Self> {
        let mut buffer = [0; 64];
        let length = schedstat.read_at(&mut buffer, 0).ok()?;
        let mut numbers = str::from_utf8(&buffer[..length]).ok()?.split(' ');
        let mut next = || numbers.next()?.parse().ok();
        let (ran, waited) = (next()?, next()?);
        Some(Self { ran, waited })
    }
}

#[derive(Default)]
struct Sentinel {
    /// Cumulative CPU time of the server and loadgen, plus the duration of all detected stalls.
    accounted: Nanos,
    /// The threads of the server and loadgen that compete for this detector's CPU, by thread id.
    threads: HashMap<i32, Thread>,
    /// Last sampled CPU time of each process, by pid. Unlike `threads`, this covers newly spawned threads.
    /// Omits processes with any thread that does not compete for this detector's CPU.
    processes: HashMap<i32, Nanos>,
}

struct Thread {
    pid: i32,
    schedstat: File,
    counters: Counters,
    ran_when_listed: Nanos,
    /// Tracks this thread's waits for a CPU. `None` unless the thread handles requests.
    waits: Option<Waits>,
}

/// A thread as listed in `/proc`.
struct Listed {
    pid: i32,
    id: i32,
    cpus: Vec<usize>,
    may_serve: bool,
}

impl Sentinel {
    /// Records a period in which this detector's CPU was paused.
    fn add_freeze(&mut self, stalls: &Stalls, length: Nanos, until: Nanos) {
        let from = until - length;
        stalls.add(Stall { from, until });
        stalls.frozen.fetch_add(length, Relaxed);
        self.accounted += length;
    }

    /// Reads the counters of all monitored threads, and returns the time if they are from one moment.
    ///
    /// `own` is the detector's `schedstat` file. If its run-queue time has grown beyond `waited`, the detector was
    /// preempted meanwhile, so it tries again.
    fn read_counters_at_once(&mut self, own: &File, mut waited: Nanos) -> Option<Nanos> {
        for _ in 0..READ_ATTEMPTS {
            self.read_counters();
            let now = host::now();
            let waited_now = Counters::read(own)?.waited;
            if waited_now == waited {
                return Some(now);
            }
            waited = waited_now;
        }
        None
    }

    fn read_counters(&mut self) {
        for thread in self.threads.values_mut() {
            // Keep the previous values if the read fails, which happens once the thread has exited.
            let counters = Counters::read(&thread.schedstat).unwrap_or(thread.counters);
            if !self.processes.contains_key(&thread.pid) {
                self.accounted += counters.ran.saturating_sub(thread.counters.ran);
            }
            thread.counters = counters;
        }
        for (pid, before) in &mut self.processes {
            let ran = host::process_cpu(*pid).unwrap_or(*before);
            self.accounted += ran.saturating_sub(std::mem::replace(before, ran));
        }
    }

    /// Returns how long other programs have kept the monitored threads waiting for a CPU since the last call.
    fn attribute_waits(&mut self, now: Nanos) -> Nanos {
        let before = self.accounted;
        for thread in self.threads.values_mut() {
            if let Some(waits) = &mut thread.waits {
                self.accounted += waits.prove(now, thread.counters, self.accounted);
            }
        }
        self.accounted - before
    }

    /// Rebuilds the list of monitored threads from `/proc`. Returns `None` if a process cannot be read.
    fn list_threads(mut self, watched: &[Watched], cpu: usize) -> Option<Self> {
        let mut all = Vec::new();
        for process in watched {
            all.extend(threads_of(*process, cpu)?);
        }
        let serving = all.iter().filter(|listed| listed.may_serve);
        let mut cpus: Vec<usize> = serving.flat_map(|listed| listed.cpus.clone()).collect();
        cpus.push(cpu);
        let competes = |listed: &Listed| listed.cpus.iter().any(|cpu| cpus.contains(cpu));
        let mut next = Self {
            accounted: self.accounted,
            ..Self::default()
        };
        for (pid, _) in watched {
            let of_process = || all.iter().filter(|listed| listed.pid == *pid);
            if of_process().all(competes) {
                let ran = self
                    .processes
                    .remove(pid)
                    .or_else(|| host::process_cpu(*pid));
                next.processes.insert(*pid, ran?);
            }
            let mut threads = Vec::new();
            for listed in of_process().filter(|listed| competes(listed)) {
                let known = self.threads.remove(&listed.id);
                let thread = known.or_else(|| Thread::open(listed))?;
                let used = thread.counters.ran - thread.ran_when_listed;
                threads.push((listed.id, thread, listed.may_serve.then_some(used)));
            }
            let busiest = threads.iter().filter_map(|(.., used)| *used).max();
            for (id, mut thread, used) in threads {
                let serves = used.is_some_and(|used| Some(used * BACKGROUND_ONE_IN) >= busiest);
                thread.waits = serves.then(|| thread.waits.take().unwrap_or_default());
                thread.ran_when_listed = thread.counters.ran;
                next.threads.insert(id, thread);
            }
        }
        Some(next)
    }
}

impl Thread {
    fn open(Listed { pid, id, .. }: &Listed) -> Option<Self> {
        let schedstat = File::open(format!("/proc/{pid}/task/{id}/schedstat")).ok()?;
        Some(Self {
            pid: *pid,
            counters: Counters::read(&schedstat)?,
            schedstat,
            ran_when_listed: 0,
            waits: None,
        })
    }
}

fn threads_of((pid, name): Watched, cpu: usize) -> Option<Vec<Listed>> {
    let process = Process::new(pid).ok()?;
    let nice = process.stat().ok()?.nice;
    let tasks = process.tasks().ok()?.flatten();
    let listed = tasks.filter_map(|task| {
        let (stat, cpus) = (task.stat().ok()?, host::cpus_of(task.tid));
        let is_background = stat.nice > nice || stat.policy == Some(SCHED_IDLE as u32);
        // Each CPU has its own stall detector. If a thread may run on several CPUs, only the
        // detector on the first of them tracks its waits, to avoid double counting.
        let may_serve = !is_background && stat.comm.starts_with(name) && cpus.first() == Some(&cpu);
        Some(Listed {
            pid,
            id: task.tid,
            cpus,
            may_serve,
        })
    });
    Some(listed.collect())
}

/// Determines how much of one thread's run-queue time other programs have caused.
#[derive(Debug, Default)]
struct Waits {
    /// Samples of `(timestamp, cumulative time used by other threads)`. The time covers the other threads of
    /// the server and loadgen, including their stalls. Waiting for these threads is not a stall.
    samples: VecDeque<(Nanos, i64)>,
    waited: Nanos,
    proven: Nanos,
}

impl Waits {
    /// Returns how long other programs have kept this thread waiting for a CPU since the last call.
    ///
    /// `accounted` is the cumulative CPU time of the server and loadgen, plus known stalls. For example, if
    /// other threads add 3 ms to it during a 5 ms wait, the result is 2 ms.
    ///
    /// The caller must add the result to `accounted`, so that no other thread counts the same stall.
    fn prove(&mut self, now: Nanos, counters: Counters, accounted: Nanos) -> Nanos {
        let wait = counters.waited.saturating_sub(self.waited);
        self.waited = counters.waited;
        let others = accounted as i64 - (counters.ran + self.proven) as i64;
        let last = self.samples.back().map_or(0, |(at, _)| *at);
        // Find the newest sample taken before the wait began. The kernel reports a wait only when it ends. So
        // the wait ended after the previous sample (`last`), and began no earlier than `last - wait`.
        let before_wait = self.samples.iter().rev().find(|(at, _)| at + wait <= last);
        let others_ran = before_wait.map_or(wait, |(_, before)| (others - before).max(0) as Nanos);
        self.samples.push_back((now, others));
        self.samples.pop_front_if(|(at, _)| *at + HISTORY < now);
        let unexplained = Some(wait.saturating_sub(others_ran));
        let proven = unexplained.filter(|time| *time >= MIN_STALL).unwrap_or(0);
        self.proven += proven;
        proven
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the stall time detected when `threads` threads wait for a CPU from 100 to 200 ms.
    /// For `own_ms` of that time, the CPU runs other threads of the server.
    fn proven_ms(threads: usize, own_ms: Nanos) -> Nanos {
        let mut all = Vec::from_fn(threads, |_| Waits::default());
        let mut proven = 0;
        for now_ms in 1..300_u64 {
            let own = now_ms.saturating_sub(100).min(own_ms) * MILLISECOND;
            let waited = if now_ms < 200 { 0 } else { 100 * MILLISECOND };
            for waits in &mut all {
                proven += waits.prove(
                    now_ms * MILLISECOND,
                    Counters { ran: 0, waited },
                    own + proven,
                );
            }
        }
        proven / MILLISECOND
    }

    #[test]
    fn waiting_behind_own_threads_is_no_stall() {
        assert_eq!([100, 97, 0].map(|own_ms| proven_ms(1, own_ms)), [0, 3, 100]);
    }

    #[test]
    fn time_that_many_threads_waited_for_counts_once() {
        assert_eq!(proven_ms(32, 97), 3);
    }

    #[test]
    fn a_wait_from_before_the_first_sample_proves_nothing() {
        let counters = Counters {
            ran: 0,
            waited: SECOND,
        };
        assert_eq!(Waits::default().prove(5 * SECOND, counters, 0), 0);
    }
}
