//! How a task is woken: directly on its own core, and through a queue from any other thread.
//!
//! No wake is lost. A thread that wakes a task first adds it to the queue, and then checks whether
//! the core sleeps. The core first announces that it sleeps, and then checks the queue. Both sides
//! have a full fence between their two steps, so at least one of them sees what the other did.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering, fence};

use crossbeam::queue::SegQueue;
use rustix::event::{EventfdFlags, eventfd};

/// The part of a core that other threads may touch.
#[derive(Debug)]
pub(super) struct Remote {
    /// Tasks woken by other threads, each at most once.
    woken: SegQueue<Arc<TaskWaker>>,
    is_asleep: AtomicBool,
    /// Becomes readable, which ends the sleep of the core.
    event: OwnedFd,
}

impl Remote {
    pub(super) fn new() -> std::io::Result<Self> {
        Ok(Self {
            woken: SegQueue::new(),
            is_asleep: AtomicBool::new(false),
            event: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
        })
    }

    pub(super) fn event(&self) -> BorrowedFd<'_> {
        self.event.as_fd()
    }

    /// Announces that the core is about to sleep. Returns false if tasks were woken meanwhile; then
    /// the core must not sleep.
    pub(super) fn may_sleep(&self) -> bool {
        self.is_asleep.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        self.woken.is_empty()
    }

    pub(super) fn set_awake(&self) {
        self.is_asleep.store(false, Ordering::Relaxed);
    }

    /// Takes the tasks that other threads have woken.
    pub(super) fn take_woken(&self) -> impl Iterator<Item = usize> {
        std::iter::from_fn(|| {
            let task = self.woken.pop()?;
            // A thread that finds the flag set queues nothing, and relies on the coming poll. This swap reads
            // that thread's write, so the poll sees its data. A release store would not, and would lose the wake.
            task.is_queued.swap(false, Ordering::AcqRel);
            Some(task.id)
        })
    }

    pub(super) fn wake(&self, task: &Arc<TaskWaker>) {
        if task.is_queued.swap(true, Ordering::AcqRel) {
            return;
        }
        self.woken.push(Arc::clone(task));
        fence(Ordering::SeqCst);
        if self.is_asleep.load(Ordering::Relaxed) && self.is_asleep.swap(false, Ordering::Relaxed) {
            // Cannot fail: the counter overflows only after 2^64 sleeps.
            let _ = rustix::io::write(&self.event, &1_u64.to_ne_bytes());
        }
    }
}

/// The waker of one task. Its `id` may already belong to a later task: that one is then polled
/// once without need, which every future allows.
#[derive(Debug)]
pub(super) struct TaskWaker {
    pub(super) core: Arc<Remote>,
    pub(super) id: usize,
    /// It is in the queue of its core.
    pub(super) is_queued: AtomicBool,
}
