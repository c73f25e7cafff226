//! Tracks which sockets of a core can be read or written, by io_uring or by epoll.
//!
//! Events are edge-triggered. A task that has read a socket until it is empty calls
//! [`Sockets::emptied`]; the next event marks the socket as readable again. An ended stream stays
//! readable.
//!
//! A ring with buffers also moves the bytes: see [`ring`].

use std::cell::{Cell, RefCell};
use std::fmt;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::rc::Rc;
use std::task::Context;
use std::time::{Duration, Instant};

use rustix::event::epoll::EventFlags;
use rustix::io::Errno;

use epoll::Epoll;
use inbox::Inbox;
use ring::Ring;
use waiter::{Owner, Waiter};

pub(super) mod epoll;
pub(super) mod inbox;
pub(super) mod ring;
pub(super) mod uring;
pub(super) mod waiter;

/// `sendmsg` fails with more slices than this; a shorter send is always legal.
pub(super) const MAX_SLICES: usize = 1024;

/// A send never waits, and never raises SIGPIPE.
pub(super) const SEND_FLAGS: i32 = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;

/// After one of these events the stream has ended, so a read never waits again. poll(2) and
/// epoll(7) use the same bits.
const ENDED: EventFlags = EventFlags::RDHUP
    .union(EventFlags::HUP)
    .union(EventFlags::ERR);

pub(super) enum Sockets {
    IoUring(Box<Ring>),
    Epoll(Epoll),
}

impl Sockets {
    /// Wakes the tasks whose sockets had events. If there are none, waits for one, but no longer
    /// than `timeout`.
    pub(super) fn poll_events(&mut self, timeout: Option<Duration>) {
        match self {
            Self::IoUring(ring) => ring.poll_events(timeout),
            Self::Epoll(epoll) => epoll.poll_events(timeout),
        }
    }

    /// Whether [`Sockets::poll_events`] could find new events. Only io_uring shows that without a system call.
    pub(super) fn may_have_events(&mut self) -> bool {
        match self {
            Self::IoUring(ring) => ring.has_events(),
            Self::Epoll(_) => true,
        }
    }

    /// The timeout with which the next [`Sockets::poll_events`] returns at `due` at the latest. It is
    /// `None` if the ring's alarm ends the sleep in time.
    pub(super) fn timeout_until(&mut self, due: Instant) -> Option<Duration> {
        if let Self::IoUring(ring) = self
            && ring.set_alarm(due)
        {
            return None;
        }
        Some(due.saturating_duration_since(Instant::now()))
    }

    /// Starts to watch a socket for reading. Without buffers, that is always [`Reading::Poll`].
    pub(super) fn add(&mut self, fd: BorrowedFd<'_>, reading: Reading) -> Rc<State> {
        match self {
            Self::IoUring(ring) => ring.add(fd, reading),
            Self::Epoll(epoll) => epoll.add(fd),
        }
    }

    pub(super) fn remove(&mut self, state: &State) {
        state.is_closed.set(true);
        state.waiter.clear();
        state.inbox.take();
        match self {
            Self::IoUring(ring) => ring.remove(state),
            Self::Epoll(epoll) => epoll.remove(state),
        }
    }

    /// Makes the kernel release removed sockets now. io_uring would keep them open until the next
    /// [`Sockets::poll_events`].
    pub(super) fn release_removed(&mut self) {
        if let Self::IoUring(ring) = self {
            ring.flush();
        }
    }

    /// Submits the queued sends now. Otherwise they wait for the next [`Sockets::poll_events`].
    pub(super) fn submit_sends(&mut self) {
        if let Self::IoUring(ring) = self {
            ring.submit_sends();
        }
    }

    pub(super) fn has_queued_sends(&self) -> bool {
        matches!(self, Self::IoUring(ring) if ring.has_queued_sends())
    }

    /// Marks a socket as empty, after a read that returned less than its buffer holds.
    pub(super) fn emptied(&mut self, state: &State) {
        if state.has_ended.get() {
            return;
        }
        state.is_readable.set(false);
        // Not earlier: while bytes are waiting, each new request would complete at once and fill
        // the ring.
        if let Self::IoUring(ring) = self
            && state.reading.get().is_none()
        {
            ring.start_reading(state);
        }
    }

    /// Wakes the task with the next event, and also when the socket can be written again.
    pub(super) fn wait_writable(&mut self, state: &State, cx: &Context<'_>) {
        state.wait(cx);
        if !state.awaits_writable.replace(true)
            && let Self::IoUring(ring) = self
        {
            ring.wait_writable(state);
        }
    }
}

/// How the core learns of a socket's input. All but the first need a ring with buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// Each event marks the socket as readable.
    Poll,
    /// The next event does. The socket can then change to one of the following.
    PollOnce,
    /// The ring receives bytes into the [`Inbox`] (multishot).
    Receive,
    /// The ring accepts connections into the [`Inbox`] (multishot).
    Accept,
}

/// The state of one watched socket.
pub(super) struct State {
    fd: RawFd,
    /// Its key in the slab of the engine.
    slot: u32,
    /// An event came since the socket was last found empty.
    is_readable: Cell<bool>,
    has_ended: Cell<bool>,
    is_closed: Cell<bool>,
    /// The kernel refused to watch it, with this error.
    refused: Cell<Option<Errno>>,
    awaits_writable: Cell<bool>,
    waiter: Waiter,
    /// The request for reading that the ring has now.
    pub(super) reading: Cell<Option<Reading>>,
    /// Whether that request was cancelled.
    is_cancelled: Cell<bool>,
    pub(super) next_reading: Cell<Reading>,
    pub(super) inbox: RefCell<Inbox>,
    /// Comes after the bytes of the inbox.
    pub(super) receive_error: Cell<Option<Errno>>,
    /// The ring has received bytes since the last send: see `Stream::check_for_reset`.
    pub(super) may_hide_reset: Cell<bool>,
    pub(super) is_sending: Cell<bool>,
    pub(super) waits_for_send: Cell<bool>,
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut state = f.debug_struct("State");
        state.field("fd", &self.fd).finish_non_exhaustive()
    }
}

impl State {
    fn new(fd: BorrowedFd<'_>, slot: usize) -> Rc<Self> {
        Rc::new(Self {
            fd: fd.as_raw_fd(),
            slot: slot as u32,
            is_readable: Cell::new(false),
            has_ended: Cell::new(false),
            is_closed: Cell::new(false),
            refused: Cell::new(None),
            awaits_writable: Cell::new(false),
            waiter: Waiter::default(),
            reading: Cell::new(None),
            is_cancelled: Cell::new(false),
            next_reading: Cell::new(Reading::Poll),
            inbox: RefCell::default(),
            receive_error: Cell::new(None),
            may_hide_reset: Cell::new(false),
            is_sending: Cell::new(false),
            waits_for_send: Cell::new(false),
        })
    }

    fn slot(&self) -> usize {
        self.slot as usize
    }

    /// Whether the ring has a request of this socket that has not ended.
    fn has_requests(&self) -> bool {
        self.reading.get().is_some() || self.awaits_writable.get() || self.is_sending.get()
    }

    /// Whether the ring can receive, accept and send for this socket.
    pub(super) fn has_completions(&self) -> bool {
        self.next_reading.get() != Reading::Poll
    }

    /// Records that there is something to read, or that the stream has ended.
    fn record(&self, events: EventFlags) {
        self.is_readable.set(true);
        if events.intersects(ENDED) {
            self.has_ended.set(true);
        }
    }

    fn refuse(&self, errno: Errno) {
        self.is_readable.set(true);
        self.refused.set(Some(errno));
    }

    fn wake(&self) {
        self.waiter.wake();
    }

    pub(super) fn set_owner(&self, owner: Owner) {
        self.waiter.set_owner(owner);
    }

    /// Whether a system call may find something to read.
    pub(super) fn is_readable(&self) -> bool {
        self.is_readable.get()
    }

    /// The error, if the kernel refused to watch this socket.
    pub(super) fn refused(&self) -> Option<io::Error> {
        self.refused.get().map(Into::into)
    }

    /// Wakes the task with the next event.
    pub(super) fn wait(&self, cx: &Context<'_>) {
        self.waiter.wait(cx.waker());
    }
}
