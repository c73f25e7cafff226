//! A safe interface to the io_uring of a core. This module and [`buffers`] are the only code that
//! gives memory to the kernel beyond the end of a system call.
//!
//! Invariants:
//! - A [`Payload`] belongs to this module from [`Uring::send`] until its completion. Nothing can
//!   change or drop it meanwhile. If the ring is dropped first, the payload is leaked.
//! - A send has exactly one completion, and never waits for buffer space (`MSG_DONTWAIT`). So a peer that
//!   does not read cannot keep a payload here.
//! - Receive buffers have one owner at a time: see [`buffers`].
//! - Only this module writes `user_data`, so it knows which results are descriptors or buffers.
//!
//! The kernel looks up a descriptor when the request is submitted. The caller must not close the
//! descriptor before that, or the request could reach the next socket with the same number.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::ptr::NonNull;
use std::rc::Rc;
use std::time::{Duration, Instant};

use io_uring::opcode::{AcceptMulti, AsyncCancel, PollAdd, RecvMulti, Send, SendMsg, Timeout};
use io_uring::types::{Fd, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, cqueue, squeue};
use rustix::event::epoll::EventFlags;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use slab::Slab;
use smallvec::SmallVec;

use super::{MAX_SLICES, Reading, SEND_FLAGS};
use buffers::{Buffer, Pool};

pub(in crate::rt) mod buffers;

/// Events that a poll for reading waits for. Errors are always reported.
const READ: EventFlags = EventFlags::IN.union(EventFlags::RDHUP);

/// A shorter wait ends too few sleeps to be worth a request.
const SHORTEST_ALARM: Duration = Duration::from_millis(10);

/// The low bits of `user_data` are the kind of the request. The bits above them are the slot of the
/// socket, or the key of a send.
const KIND_BITS: u32 = 3;
const POLL: u64 = 0;
const RECEIVE: u64 = 1;
const ACCEPT: u64 = 2;
const WRITABLE: u64 = 3;
const SEND: u64 = 4;
const CANCEL: u64 = 5;
const ALARM: u64 = 6;

/// Bytes that the ring owns while the kernel sends them.
pub(crate) trait Payload {
    fn slices(&self) -> SmallVec<IoSlice<'_>, 8>;

    /// Reports how many bytes the kernel has taken: fewer than all, or 0, if the socket was full.
    /// This runs while the core polls, so it may wake tasks, but must not use a socket.
    fn finish(self: Box<Self>, sent: io::Result<usize>);
}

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

/// A request without a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Request {
    Read(Reading),
    /// Completes when the socket can be written again.
    Writable,
}

pub(super) struct Completion {
    pub(super) slot: usize,
    /// Whether the request stays in the kernel.
    pub(super) has_more: bool,
    pub(super) event: Event,
}

pub(super) enum Event {
    Readable(Result<EventFlags, Errno>),
    /// `None` is the end of the stream.
    Received(Result<Option<Buffer>, Errno>),
    /// `None` after an error. A plain `accept` then shows whether the error lasts.
    Accepted(Option<OwnedFd>),
    Writable,
    Sent(Box<dyn Payload>, io::Result<usize>),
}

pub(super) struct Uring {
    uring: IoUring,
    mode: Mode,
    /// Requests for the next submission, oldest first.
    queued: VecDeque<squeue::Entry>,
    sends: Slab<Sending>,
    pool: Option<Rc<Pool>>,
    /// Whether the kernel may have the free buffers back.
    may_refill: fn() -> bool,
    /// When the alarm in flight is due.
    alarm: Option<Instant>,
    /// The kernel reads this when the alarm is submitted.
    alarm_delay: Box<Timespec>,
}

/// A send in flight. It has raw pointers, because the kernel has pointers into the same memory.
struct Sending {
    slot: usize,
    payload: NonNull<dyn Payload>,
    /// Only for several slices.
    message: Option<NonNull<Message>>,
    /// In debug builds, the [`fingerprint`] of the bytes.
    fingerprint: u64,
}

struct Message {
    header: libc::msghdr,
    vectors: SmallVec<libc::iovec, 8>,
}

impl Uring {
    /// Uses what the kernel supports: completions without interrupts since Linux 5.19, a single
    /// submitting thread since 6.0, and [`Mode::Deferred`] since 6.15 if it is `wanted`.
    pub(super) fn open(submissions: u32, completions: u32, wanted: Mode) -> io::Result<Self> {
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
        // came with Linux 5.13, as multishot polls did
        if !uring.params().is_feature_resource_tagging() {
            return Err(io::ErrorKind::Unsupported.into());
        }
        Ok(Self {
            uring,
            mode,
            queued: VecDeque::new(),
            sends: Slab::new(),
            pool: None,
            may_refill: || true,
            alarm: None,
            alarm_delay: Box::default(),
        })
    }

    /// Gives the kernel `count` receive buffers. `count` must be a power of two.
    pub(super) fn provide_buffers(
        &mut self,
        count: u16,
        may_refill: fn() -> bool,
    ) -> io::Result<()> {
        // came with Linux 6.0, as multishot receives did
        if !self.uring.params().is_setup_single_issuer() {
            return Err(io::Error::other("Linux 6.0 is needed"));
        }
        self.may_refill = may_refill;
        self.pool = Some(Pool::register(&self.uring, count)?);
        Ok(())
    }

    /// Receive buffers that no task holds. `None` without [`Uring::provide_buffers`].
    pub(super) fn free_buffers(&self) -> Option<usize> {
        self.pool.as_ref().map(|pool| pool.free())
    }

    pub(super) fn mode(&self) -> Mode {
        self.mode
    }

    pub(super) fn fd(&self) -> RawFd {
        self.uring.as_raw_fd()
    }

    pub(super) fn request(&mut self, request: Request, fd: RawFd, slot: usize) {
        let entry = match request {
            Request::Read(Reading::Poll) => PollAdd::new(Fd(fd), READ.bits()).multi(true).build(),
            Request::Read(Reading::PollOnce) => PollAdd::new(Fd(fd), READ.bits()).build(),
            Request::Read(Reading::Receive) => RecvMulti::new(Fd(fd), buffers::GROUP).build(),
            Request::Read(Reading::Accept) => AcceptMulti::new(Fd(fd))
                .flags(libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC)
                .build(),
            Request::Writable => PollAdd::new(Fd(fd), EventFlags::OUT.bits()).build(),
        };
        self.queued
            .push_back(entry.user_data(request.user_data(slot)));
    }

    /// Ends a request early. Its last completion still comes.
    pub(super) fn cancel(&mut self, request: Request, slot: usize) {
        let entry = AsyncCancel::new(request.user_data(slot)).build();
        self.queued.push_back(entry.user_data(CANCEL));
    }

    /// Makes sure that a completion ends the sleep at `due` at the latest, unless this returns false.
    /// The alarm outlasts any number of sleeps, while a timeout starts and cancels a timer of the
    /// kernel for each.
    pub(super) fn set_alarm(&mut self, due: Instant) -> bool {
        if let Some(alarm) = self.alarm {
            return alarm <= due;
        }
        let delay = due.saturating_duration_since(Instant::now());
        if delay < SHORTEST_ALARM {
            return false;
        }
        *self.alarm_delay = delay.into();
        let entry = Timeout::new(&raw const *self.alarm_delay).build();
        self.queued.push_back(entry.user_data(ALARM));
        self.alarm = Some(due);
        true
    }

    /// Queues a send. Returns the number of its bytes.
    pub(super) fn send(&mut self, fd: RawFd, slot: usize, payload: Box<dyn Payload>) -> usize {
        let payload = NonNull::from(Box::leak(payload));
        // SAFETY: the payload was just leaked, and only `finish_send` takes it back. Until then this
        // shared borrow lasts, so the slices stay valid and unchanged.
        let slices = unsafe { payload.as_ref() }.slices();
        let (entry, message) = match &slices[..] {
            [slice] => {
                let length = u32::try_from(slice.len()).unwrap_or(u32::MAX);
                let send = Send::new(Fd(fd), slice.as_ptr(), length);
                (send.flags(SEND_FLAGS).build(), None)
            }
            slices => {
                let message = Message::leak(slices);
                // SAFETY: the message is alive, and no reference is made.
                let header = unsafe { &raw const (*message.as_ptr()).header };
                let send = SendMsg::new(Fd(fd), header).flags(SEND_FLAGS.cast_unsigned());
                (send.build(), Some(message))
            }
        };
        let key = self.sends.insert(Sending {
            slot,
            payload,
            message,
            fingerprint: cfg!(debug_assertions)
                .then(|| fingerprint(&slices))
                .unwrap_or(0),
        });
        self.queued.push_back(entry.user_data(user_data(key, SEND)));
        slices.iter().map(|slice| slice.len()).sum()
    }

    /// Number of requests that the kernel has not seen yet.
    pub(super) fn unsubmitted(&mut self) -> usize {
        self.queued.len() + self.uring.submission().len()
    }

    /// Whether the kernel may not have seen a request of this socket yet.
    pub(super) fn has_unsubmitted(&mut self, slot: usize) -> bool {
        let is_of_slot = |entry: &squeue::Entry| match split(entry.get_user_data()) {
            (_, CANCEL | ALARM) => false,
            (key, SEND) => self.sends[key].slot == slot,
            (key, _) => key == slot,
        };
        self.queued.iter().any(is_of_slot) || !self.uring.submission().is_empty()
    }

    /// Submits the queued requests. If there is no completion, waits for one, but no longer than
    /// `timeout`. Makes no system call if there is nothing to do.
    ///
    /// A signal or a full completion queue ends this early. The caller then takes the completions,
    /// and calls this again.
    pub(super) fn enter(&mut self, timeout: Option<Duration>) {
        while !self.fill() {
            if self.uring.submit().is_err() {
                return;
            }
        }
        let may_sleep = timeout != Some(Duration::ZERO) && self.uring.completion().is_empty();
        if may_sleep && self.mode == Mode::Deferred {
            let timeout = timeout.map(Timespec::from);
            let mut args = SubmitArgs::new();
            if let Some(timeout) = &timeout {
                args = args.timespec(timeout);
            }
            let submitter = self.uring.submitter();
            let _ = submitter.submit_with_args_and_flags(1, &args, EnterFlags::NO_IOWAIT);
            return;
        }
        if !self.uring.submission().is_empty() || self.announces_completions() {
            let _ = self.uring.submit();
        }
        if may_sleep && self.uring.completion().is_empty() && self.unsubmitted() == 0 {
            // SAFETY: the ring keeps its descriptor open.
            let ring = unsafe { BorrowedFd::borrow_raw(self.fd()) };
            let timeout = timeout.and_then(|timeout| timeout.try_into().ok());
            let _ = poll(&mut [PollFd::new(&ring, PollFlags::IN)], timeout.as_ref());
        }
    }

    /// Whether the kernel has completions, or announces some. Needs no system call.
    pub(super) fn has_events(&mut self) -> bool {
        self.announces_completions() || !self.uring.completion().is_empty()
    }

    /// Whether the ring's flags show completions that only a system call adds to the queue.
    fn announces_completions(&mut self) -> bool {
        let flags = self.uring.submission();
        flags.taskrun() || flags.cq_overflow()
    }

    /// Submits what fits into one call, and lets the kernel add the completions that it has deferred.
    pub(super) fn run_deferred(&mut self) {
        self.fill();
        let count = self.uring.submission().len() as u32;
        let flags = EnterFlags::GETEVENTS.bits();
        // SAFETY: the call has no argument and does not wait.
        let _ = unsafe { self.uring.submitter().enter::<()>(count, 0, flags, None) };
    }

    /// Moves queued requests to the submission queue. Returns whether all have fitted.
    fn fill(&mut self) -> bool {
        let mut submissions = self.uring.submission();
        while let Some(entry) = self.queued.front() {
            // SAFETY: only sends and the alarm point to memory, which `self` keeps unchanged until their
            // completion.
            if unsafe { submissions.push(entry) }.is_err() {
                return false;
            }
            self.queued.pop_front();
        }
        // Not earlier: a receive that is about to be cancelled would fill the buffers again.
        if let Some(pool) = &self.pool
            && (self.may_refill)()
        {
            pool.publish();
        }
        true
    }

    pub(super) fn next_completion(&mut self) -> Option<Completion> {
        let entry = self.uring.completion().find(|entry| {
            self.alarm.take_if(|_| entry.user_data() == ALARM);
            !matches!(entry.user_data(), CANCEL | ALARM)
        })?;
        let result =
            u32::try_from(entry.result()).map_err(|_| Errno::from_raw_os_error(-entry.result()));
        let (mut slot, kind) = split(entry.user_data());
        let event = match kind {
            POLL => Event::Readable(result.map(EventFlags::from_bits_retain)),
            RECEIVE => {
                let selected = cqueue::buffer_select(entry.flags()).zip(self.pool.as_ref());
                // SAFETY: the kernel has selected this buffer, and has written so many bytes.
                let buffer =
                    selected.map(|(id, pool)| unsafe { pool.lend(id, result.unwrap_or(0)) });
                Event::Received(result.map(|bytes| buffer.filter(|_| bytes > 0)))
            }
            // SAFETY: the result of an accept is a new descriptor, which nothing else owns.
            ACCEPT => Event::Accepted(
                result
                    .ok()
                    .map(|fd| unsafe { OwnedFd::from_raw_fd(fd as RawFd) }),
            ),
            WRITABLE => Event::Writable,
            _ => {
                let sending = self.sends.remove(slot);
                slot = sending.slot;
                let sent =
                    result.or_else(|errno| (errno == Errno::AGAIN).then_some(0).ok_or(errno));
                // SAFETY: this is the only completion of the send.
                let payload = unsafe { finish_send(&sending) };
                Event::Sent(
                    payload,
                    sent.map(|bytes| bytes as usize).map_err(Into::into),
                )
            }
        };
        Some(Completion {
            slot,
            has_more: cqueue::more(entry.flags()),
            event,
        })
    }
}

impl Drop for Uring {
    fn drop(&mut self) {
        // The kernel closes a ring in the background. Until then, receives could go on.
        if let Some(pool) = self.pool.take()
            && (self.uring.submitter().unregister_buf_ring(buffers::GROUP)).is_err()
        {
            std::mem::forget(pool);
        }
    }
}

/// Takes the memory of a send back.
///
/// # Safety
/// The kernel must have completed the send, and this must be called only once for it.
unsafe fn finish_send(sending: &Sending) -> Box<dyn Payload> {
    // SAFETY: both pointers come from `Box::leak`, and nothing uses them any more.
    let payload = unsafe {
        drop(
            sending
                .message
                .map(|message| Box::from_raw(message.as_ptr())),
        );
        Box::from_raw(sending.payload.as_ptr())
    };
    debug_assert!(
        fingerprint(&payload.slices()) == sending.fingerprint,
        "a payload has changed while the kernel owned it"
    );
    payload
}

/// Mixes the address, the length and both ends of each slice. A sanitizer does not see what the
/// kernel reads, so debug builds compare this before and after a send.
fn fingerprint(slices: &[IoSlice<'_>]) -> u64 {
    let words = slices.iter().flat_map(|slice| {
        let ends = slice.iter().take(16).chain(slice.iter().rev().take(16));
        let place = [slice.as_ptr().addr() as u64, slice.len() as u64];
        ends.map(|byte| u64::from(*byte)).chain(place)
    });
    words.fold(0, |mixed, word| mixed.wrapping_mul(31).wrapping_add(word))
}

impl Message {
    fn leak(slices: &[IoSlice<'_>]) -> NonNull<Self> {
        let vectors = slices.iter().take(MAX_SLICES).map(|slice| libc::iovec {
            iov_base: slice.as_ptr().cast_mut().cast(),
            iov_len: slice.len(),
        });
        let message = Box::leak(Box::new(Self {
            // SAFETY: a header of zeros is a valid message without address and content.
            header: unsafe { std::mem::zeroed() },
            vectors: vectors.collect(),
        }));
        message.header.msg_iov = message.vectors.as_mut_ptr();
        message.header.msg_iovlen = message.vectors.len() as _;
        message.into()
    }
}

impl Request {
    fn user_data(self, slot: usize) -> u64 {
        let kind = match self {
            Self::Read(Reading::Poll | Reading::PollOnce) => POLL,
            Self::Read(Reading::Receive) => RECEIVE,
            Self::Read(Reading::Accept) => ACCEPT,
            Self::Writable => WRITABLE,
        };
        user_data(slot, kind)
    }
}

fn user_data(key: usize, kind: u64) -> u64 {
    (key as u64) << KIND_BITS | kind
}

fn split(user_data: u64) -> (usize, u64) {
    let kind = user_data & ((1 << KIND_BITS) - 1);
    ((user_data >> KIND_BITS) as usize, kind)
}
