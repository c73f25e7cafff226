//! Measures each connection's lag: the scheduling delay caused by loadgen itself. Lag starts when the socket
//! becomes ready, and ends when the connection's task has handled it.
//!
//! The connection's waker starts the clock when the runtime finds the socket ready. But the socket may have
//! become ready earlier, while the thread was busy and not polling. That busy time counts as lag too, so the
//! lag is an upper estimate.
//!
//! A latency ends with the kernel's receive timestamp, so it needs this estimate only if lag can have delayed that
//! timestamp: an exchange took several writes or reads, or the kernel merged queued responses.
//!
//! Each clock is used by only one thread. Its fields are atomics only because a waker must be `Sync`.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};

use crate::host;
use crate::judge::lag::LagTracker;
use crate::units::Nanos;

/// Tracks how long a load thread has worked without polling its sockets. The work comes in steps: a
/// step is one uninterrupted run of a task.
#[derive(Debug, Default)]
pub(super) struct WorkClock {
    /// Time that the thread has spent running tasks since it last polled its sockets. Updated whenever a task
    /// yields.
    worked: AtomicU64,
    step_ended_at: AtomicU64,
    is_in_step: AtomicBool,
    has_polled: AtomicBool,
}

impl WorkClock {
    /// Runs `work`, and counts its duration as time in which the thread did not poll its sockets.
    pub(super) fn step<T>(&self, work: impl FnOnce() -> T) -> T {
        let since = self.begin_step(host::now());
        let result = work();
        self.end_step(since, host::now());
        result
    }

    /// Notes that a task begins to run. Returns the estimated time at which the thread last polled
    /// its sockets.
    fn begin_step(&self, now: Nanos) -> Nanos {
        self.is_in_step.store(true, Relaxed);
        match self.has_polled.swap(false, Relaxed) {
            true => now,
            false => self.unpolled_since(now),
        }
    }

    fn end_step(&self, since: Nanos, now: Nanos) {
        self.is_in_step.store(false, Relaxed);
        self.worked.store(now - since, Relaxed);
        self.step_ended_at.store(now, Relaxed);
    }

    /// Estimates when the thread last polled its sockets: `now` minus the time spent running tasks since.
    ///
    /// An idle thread polls too, but we only notice polls that wake a connection. So idle time cancels out
    /// busy time. For example, after 5 ms busy and 2 ms idle, the estimate is 3 ms ago.
    fn unpolled_since(&self, now: Nanos) -> Nanos {
        let pause = now - self.step_ended_at.load(Relaxed);
        now - self.worked.load(Relaxed).saturating_sub(pause)
    }

    /// Records a wake-up, and returns the earliest time at which the woken task may have become ready.
    ///
    /// If a running task caused the wake-up, returns `now`. Otherwise returns the time of the previous socket
    /// poll, because the socket may have been ready ever since.
    fn note_wake(&self, now: Nanos) -> Nanos {
        if self.is_in_step.load(Relaxed) {
            return now;
        }
        self.has_polled.store(true, Relaxed);
        self.unpolled_since(now)
    }
}

/// Measures one connection's total scheduling delay inside loadgen.
#[derive(Debug)]
pub(super) struct LagClock {
    work: Arc<WorkClock>,
    task: OnceLock<Waker>,
    /// Accumulated lag as of `stopped_at`, the end of the task's last poll.
    total: AtomicU64,
    stopped_at: AtomicU64,
    /// When the connection's task became ready to run, or 0 while it waits for its socket.
    ready_since: AtomicU64,
    is_woken: AtomicBool,
}

impl LagClock {
    /// Creates the clock for a task that is spawned at `now`. The clock runs at once, because a new
    /// task is ready to run.
    pub(super) fn new(work: &Arc<WorkClock>, now: Nanos) -> Self {
        Self {
            work: Arc::clone(work),
            task: OnceLock::new(),
            total: AtomicU64::new(0),
            stopped_at: AtomicU64::new(0),
            ready_since: AtomicU64::new(now),
            is_woken: AtomicBool::new(false),
        }
    }

    pub(super) fn total(&self, now: Nanos) -> Nanos {
        let waiting = match self.ready_since.load(Relaxed) {
            0 => 0,
            since => now.saturating_sub(since),
        };
        self.total.load(Relaxed) + waiting
    }

    /// Runs the connection's `task`. Each time the task is polled, reports its scheduling delay to `lag`.
    pub(super) async fn measure(
        self: Arc<Self>,
        lag: Arc<LagTracker>,
        task: impl Future<Output = ()>,
    ) {
        let (mut task, waker) = (pin!(task), Waker::from(Arc::clone(&self)));
        poll_fn(|cx| {
            self.task.get_or_init(|| cx.waker().clone());
            let now = host::now();
            lag.note(self.begin_step(now), now);
            let since = self.work.begin_step(now);
            let result = task.as_mut().poll(&mut Context::from_waker(&waker));
            let now = host::now();
            self.work.end_step(since, now);
            self.end_step(now);
            result
        })
        .await;
    }

    /// Notes that the connection's task begins to run. Returns the time at which the task became ready.
    fn begin_step(&self, now: Nanos) -> Nanos {
        self.is_woken.store(false, Relaxed);
        self.start(now)
    }

    fn end_step(&self, now: Nanos) {
        self.total.store(self.total(now), Relaxed);
        self.stopped_at.store(now, Relaxed);
        let should_continue = self.is_woken.load(Relaxed);
        self.ready_since
            .store(if should_continue { now } else { 0 }, Relaxed);
    }

    fn note_wake(&self, now: Nanos) {
        self.is_woken.store(true, Relaxed);
        self.start(self.work.note_wake(now).max(self.stopped_at.load(Relaxed)));
    }

    /// Starts the clock at the time `at`, unless it is already running. Returns the clock's start time.
    fn start(&self, at: Nanos) -> Nanos {
        if self.ready_since.load(Relaxed) == 0 {
            self.ready_since.store(at, Relaxed);
        }
        self.ready_since.load(Relaxed)
    }
}

impl Wake for LagClock {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.note_wake(host::now());
        self.task.get().into_iter().for_each(Waker::wake_by_ref);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the clock of an idle connection, which has been waiting for its socket since time 1.
    fn waiting(work: &Arc<WorkClock>) -> LagClock {
        let clock = LagClock::new(work, 1);
        clock.end_step(1);
        clock
    }

    fn work_between(work: &WorkClock, from: Nanos, until: Nanos) {
        work.end_step(work.begin_step(from), until);
    }

    #[test]
    fn only_the_wait_for_loadgen_counts_and_not_that_for_the_server() {
        let clock = waiting(&Arc::default());
        assert_eq!(clock.total(900), 0);
        clock.note_wake(1000);
        clock.note_wake(1020);
        assert_eq!((clock.total(1030), clock.begin_step(1050)), (30, 1000));
        clock.end_step(1060);
        assert_eq!(clock.total(5000), 60);
    }

    #[test]
    fn a_task_that_yields_goes_on_waiting_for_loadgen() {
        let clock = waiting(&Arc::default());
        clock.begin_step(1000);
        clock.note_wake(1005);
        clock.end_step(1010);
        assert_eq!(clock.total(1100), 100);
    }

    #[test]
    fn work_counts_for_the_sockets_that_the_next_poll_finds_ready() {
        let work = Arc::default();
        let [first, second, later, much_later] = [(); 4].map(|()| waiting(&work));
        work_between(&work, 1000, 1100);
        work_between(&work, 1100, 1200);
        first.note_wake(1200);
        second.note_wake(1200);
        work_between(&work, 1200, 1210);
        later.note_wake(1210);
        let lags = [&first, &second, &later].map(|clock| clock.total(1210));
        assert_eq!(lags, [210, 210, 10]);
        work_between(&work, 1210, 1300);
        much_later.note_wake(2000);
        assert_eq!(much_later.total(2000), 0, "the core has slept meanwhile");
    }
}
