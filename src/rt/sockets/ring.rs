//! Watches sockets with an io_uring of the core's own.
//!
//! Each socket has one poll request that stays (multishot). Requests are submitted together when the
//! core looks for events, and completions do not interrupt the thread; see [`Mode`].
//!
//! Invariants:
//! - The kernel gets no buffers, so a request may outlive its socket without harm.
//! - A slot is used again only after the kernel has ended all of its requests.

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::rc::Rc;
use std::time::Duration;

use io_uring::opcode::{AsyncCancel, PollAdd};
use io_uring::types::{Fd, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, cqueue, squeue};
use rustix::event::epoll::EventFlags;
use rustix::event::{PollFd, PollFlags, poll};
use slab::Slab;

use super::State;

/// Requests that one call can submit.
const SUBMISSIONS: u32 = 64;

/// Events that may wait to be read. More wait in the kernel, and cost an allocation each.
const COMPLETIONS: u32 = 1024;

/// Events after which a busy core stops asking the kernel for more, as with epoll.
const EVENTS_PER_POLL: usize = 256;

/// Events that a read request waits for. Errors are always reported.
const READ: EventFlags = EventFlags::IN.union(EventFlags::RDHUP);

/// The low bits of `user_data`: the kind of the request. The bits above them are the socket's key
/// in the slab.
const KIND_BITS: u32 = 2;
const KIND_READ: u64 = 0;
const KIND_WRITE: u64 = 1;
const KIND_CANCEL: u64 = 2;

/// When the kernel adds completions, and where the core sleeps.
///
/// The kernel counts a thread that sleeps in `io_uring_enter` as waiting for a disk (iowait), unless it
/// passes a flag that exists since Linux 6.15.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::rt) enum Mode {
    /// Completions are added only when the core asks for them (`DEFER_TASKRUN`), which is cheapest. The
    /// core must then sleep in `io_uring_enter`, so this needs the flag.
    Deferred,
    /// Completions are added at the end of any system call. The core sleeps in `ppoll`.
    Polled,
}

pub(in crate::rt) struct Ring {
    uring: IoUring,
    mode: Mode,
    /// Requests that are not submitted yet, oldest first.
    waiting: VecDeque<squeue::Entry>,
    slots: Slab<Rc<State>>,
}

impl Ring {
    /// # Errors
    /// Those of `io_uring_setup`, and `Unsupported` before Linux 5.13.
    pub(in crate::rt) fn open() -> io::Result<Self> {
        Self::open_with(SUBMISSIONS, COMPLETIONS, Mode::Deferred)
    }

    /// Uses what the kernel supports: completions without interrupts since Linux 5.19, a single
    /// submitting thread since 6.0, and [`Mode::Deferred`] since 6.15 if it is `wanted`.
    pub(in crate::rt) fn open_with(
        submissions: u32,
        completions: u32,
        wanted: Mode,
    ) -> io::Result<Self> {
        let mut builder = IoUring::builder();
        builder.setup_cqsize(completions);
        let plain = builder.clone();
        builder.setup_coop_taskrun().setup_taskrun_flag();
        let quiet = builder.clone();
        builder.setup_single_issuer();
        let single = builder.clone();
        builder.setup_defer_taskrun();
        let deferred = (wanted == Mode::Deferred)
            .then(|| builder.build(submissions).ok())
            .flatten()
            .filter(|uring: &IoUring| uring.params().is_feature_no_iowait());
        let (mode, mut made) = match deferred {
            Some(uring) => (Mode::Deferred, Ok(uring)),
            None => (Mode::Polled, single.build(submissions)),
        };
        let refused = |error: &io::Error| error.kind() == io::ErrorKind::InvalidInput;
        for older in [quiet, plain] {
            if made.as_ref().is_err_and(refused) {
                made = older.build(submissions);
            }
        }
        let uring = made?;
        // This submits nothing, but shows whether the system call is allowed.
        uring.submit()?;
        // came with Linux 5.13, as poll requests that stay did
        if !uring.params().is_feature_resource_tagging() {
            return Err(io::ErrorKind::Unsupported.into());
        }
        Ok(Self {
            uring,
            mode,
            waiting: VecDeque::new(),
            slots: Slab::new(),
        })
    }

    pub(super) fn add(&mut self, fd: BorrowedFd<'_>) -> Rc<State> {
        let slot = self.slots.vacant_entry();
        let state = State::new(fd, slot.key());
        slot.insert(Rc::clone(&state));
        self.ask_for_read(&state);
        state
    }

    pub(super) fn ask_for_read(&mut self, state: &State) {
        state.is_read_asked.set(true);
        let poll = PollAdd::new(Fd(state.fd), READ.bits()).multi(true);
        self.ask(state, poll, KIND_READ);
    }

    pub(super) fn ask_for_room(&mut self, state: &State) {
        let poll = PollAdd::new(Fd(state.fd), EventFlags::OUT.bits());
        self.ask(state, poll, KIND_WRITE);
    }

    fn ask(&mut self, state: &State, poll: PollAdd, kind: u64) {
        state.requests.set(state.requests.get() + 1);
        let entry = poll.build().user_data(user_data(state.slot, kind));
        self.waiting.push_back(entry);
    }

    pub(super) fn remove(&mut self, state: &State) {
        if state.requests.get() == 0 {
            self.slots.remove(state.slot);
            return;
        }
        let mut kinds = vec![KIND_READ];
        if state.waits_for_room.get() {
            kinds.push(KIND_WRITE);
        }
        for kind in kinds {
            let cancel = AsyncCancel::new(user_data(state.slot, kind)).build();
            self.waiting.push_back(cancel.user_data(KIND_CANCEL));
        }
    }

    pub(in crate::rt) fn fd(&self) -> RawFd {
        self.uring.as_raw_fd()
    }

    #[cfg(test)]
    pub(in crate::rt) fn slots(&self) -> usize {
        self.slots.len()
    }

    /// Submits the waiting requests. Those that the kernel has no room for stay here until the next
    /// `poll_events`, which makes room.
    fn submit(&mut self) {
        loop {
            self.fill();
            let submitted = self.uring.submit();
            if self.waiting.is_empty() || submitted.is_err() {
                return;
            }
        }
    }

    fn fill(&mut self) {
        while let Some(entry) = self.waiting.front() {
            // SAFETY: no request has a buffer, and a descriptor that is closed by now is an error
            // of that request, or an event that nobody waits for. Its cancellation follows.
            if unsafe { self.uring.submission().push(entry) }.is_err() {
                break;
            }
            self.waiting.pop_front();
        }
    }

    /// Submits the waiting requests, and lets the kernel finish those that it can.
    pub(super) fn flush(&mut self) {
        self.submit();
        self.run_deferred();
    }

    /// Handles the completions. If there are none, waits for one, but no longer than `timeout`.
    pub(super) fn poll_events(&mut self, timeout: Option<Duration>) {
        let submissions = self.uring.submission();
        let in_kernel = submissions.taskrun() || submissions.cq_overflow();
        let unsent = !submissions.is_empty();
        drop(submissions);
        if in_kernel || unsent || !self.waiting.is_empty() {
            self.submit();
        }
        let may_sleep = timeout != Some(Duration::ZERO);
        if may_sleep && self.uring.completion().is_empty() {
            self.sleep(timeout);
        }
        let mut events = self.record_all();
        // One call adds only about 20 deferred completions, and no flag shows that more are left. An
        // idle core is back soon, but a busy one would leave them for a millisecond.
        while !may_sleep && self.mode == Mode::Deferred && events < EVENTS_PER_POLL {
            self.run_deferred();
            match self.record_all() {
                0 => return,
                more => events += more,
            }
        }
    }

    fn run_deferred(&self) {
        let flags = EnterFlags::GETEVENTS.bits();
        // SAFETY: the call has no argument, submits nothing and does not wait.
        let _ = unsafe { self.uring.submitter().enter::<()>(0, 0, flags, None) };
    }

    /// A signal or a full ring ends this early, and the caller polls again.
    fn sleep(&self, timeout: Option<Duration>) {
        match self.mode {
            Mode::Deferred => {
                let timeout = timeout.map(Timespec::from);
                let mut args = SubmitArgs::new();
                if let Some(timeout) = &timeout {
                    args = args.timespec(timeout);
                }
                let submitter = self.uring.submitter();
                let _ = submitter.submit_with_args_and_flags(1, &args, EnterFlags::NO_IOWAIT);
            }
            Mode::Polled => {
                // SAFETY: the ring keeps its descriptor open.
                let ring = unsafe { BorrowedFd::borrow_raw(self.fd()) };
                let timeout = timeout.and_then(|timeout| timeout.try_into().ok());
                let _ = poll(&mut [PollFd::new(&ring, PollFlags::IN)], timeout.as_ref());
            }
        }
    }

    /// Returns the number of completions.
    fn record_all(&mut self) -> usize {
        let mut events = 0;
        loop {
            let event = self.uring.completion().next();
            let Some(event) = event else {
                return events;
            };
            self.record(&event);
            events += 1;
        }
    }

    fn record(&mut self, event: &cqueue::Entry) {
        let kind = event.user_data() & ((1 << KIND_BITS) - 1);
        let slot = (event.user_data() >> KIND_BITS) as usize;
        if kind == KIND_CANCEL {
            return;
        }
        let Some(state) = self.slots.get(slot) else {
            return;
        };
        let has_more = cqueue::more(event.flags());
        if !has_more {
            state.requests.set(state.requests.get() - 1);
        }
        if state.is_closed.get() {
            if state.requests.get() == 0 {
                self.slots.remove(slot);
            }
            return;
        }
        if kind == KIND_WRITE {
            state.waits_for_room.set(false);
        } else {
            match u32::try_from(event.result()) {
                Ok(events) => state.record(EventFlags::from_bits_retain(events)),
                Err(_) => state.refuse(-event.result()),
            }
            state.is_read_asked.set(has_more);
        }
        state.wake();
    }
}

fn user_data(slot: usize, kind: u64) -> u64 {
    (slot as u64) << KIND_BITS | kind
}
