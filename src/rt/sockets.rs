//! Tracks which sockets of a core can be read or written, by io_uring or by epoll.
//!
//! Events are edge-triggered. A task that has read a socket until it is empty calls
//! [`Sockets::emptied`]; the next event marks the socket as readable again. An ended stream stays
//! readable.

use std::cell::{Cell, RefCell};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::rc::Rc;
use std::task::{Context, Waker};
use std::time::Duration;

use rustix::event::epoll::EventFlags;

use epoll::Epoll;
use ring::Ring;

pub(super) mod epoll;
pub(super) mod ring;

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

    /// Starts to watch a socket for reading.
    pub(super) fn add(&mut self, fd: BorrowedFd<'_>) -> Rc<State> {
        match self {
            Self::IoUring(ring) => ring.add(fd),
            Self::Epoll(epoll) => epoll.add(fd),
        }
    }

    pub(super) fn remove(&mut self, state: &State) {
        state.is_closed.set(true);
        state.waker.take();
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

    /// Marks a socket as empty, after a read that returned less than its buffer holds.
    pub(super) fn emptied(&mut self, state: &State) {
        if state.has_ended.get() {
            return;
        }
        state.is_readable.set(false);
        // Not earlier: while bytes are waiting, each new request would complete at once and fill
        // the ring.
        if let Self::IoUring(ring) = self
            && !state.is_read_asked.get()
        {
            ring.ask_for_read(state);
        }
    }

    /// Wakes the task with the next event, and also when the socket can be written again.
    pub(super) fn wait_for_room(&mut self, state: &State, cx: &Context<'_>) {
        state.wait(cx);
        if !state.waits_for_room.replace(true)
            && let Self::IoUring(ring) = self
        {
            ring.ask_for_room(state);
        }
    }
}

/// The state of one watched socket.
#[derive(Debug)]
pub(super) struct State {
    pub(super) fd: RawFd,
    /// Its key in the slab of the engine.
    pub(super) slot: usize,
    /// An event came since the socket was last found empty.
    is_readable: Cell<bool>,
    has_ended: Cell<bool>,
    /// The kernel refused to watch it, with this error number.
    refused: Cell<Option<i32>>,
    pub(super) waits_for_room: Cell<bool>,
    waker: RefCell<Option<Waker>>,
    /// Whether io_uring has a poll request for reading. The kernel ends that request when its queue
    /// of completions is full.
    pub(super) is_read_asked: Cell<bool>,
    /// Poll requests that the kernel has not ended.
    pub(super) requests: Cell<u32>,
    pub(super) is_closed: Cell<bool>,
}

impl State {
    pub(super) fn new(fd: BorrowedFd<'_>, slot: usize) -> Rc<Self> {
        Rc::new(Self {
            fd: fd.as_raw_fd(),
            slot,
            is_readable: Cell::new(false),
            has_ended: Cell::new(false),
            refused: Cell::new(None),
            waits_for_room: Cell::new(false),
            waker: RefCell::new(None),
            is_read_asked: Cell::new(false),
            requests: Cell::new(0),
            is_closed: Cell::new(false),
        })
    }

    /// Records that there is something to read, or that the stream has ended.
    pub(super) fn record(&self, events: EventFlags) {
        self.is_readable.set(true);
        if events.intersects(ENDED) {
            self.has_ended.set(true);
        }
    }

    pub(super) fn refuse(&self, errno: i32) {
        self.is_readable.set(true);
        self.refused.set(Some(errno));
    }

    pub(super) fn wake(&self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Whether there may be something to read.
    pub(super) fn is_readable(&self) -> bool {
        self.is_readable.get()
    }

    /// The error, if the kernel refused to watch this socket.
    pub(super) fn refused(&self) -> Option<io::Error> {
        self.refused.get().map(io::Error::from_raw_os_error)
    }

    /// Wakes the task with the next event.
    pub(super) fn wait(&self, cx: &Context<'_>) {
        let mut waker = self.waker.borrow_mut();
        match &mut *waker {
            Some(waker) => waker.clone_from(cx.waker()),
            none => *none = Some(cx.waker().clone()),
        }
    }
}
