//! How the other tasks of a core reach a connection.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::IpAddr;
use std::task::Waker;

use super::handshake_step::HandshakeStep;
use super::unsent::HeldBodies;
use crate::connection::{Batch, EndReason};
use crate::server::shared::AddressedOutcome;
use crate::session::jobs::Done;
use crate::session::upstream::UpstreamReply;

/// Position of a job in its queue.
pub(crate) type Ticket = u64;

/// A message to the task of a connection.
pub(crate) enum Mail {
    /// The writer has applied a command of this connection.
    CommandDone(AddressedOutcome),
    /// The production environment has replied.
    UpstreamReplied(UpstreamReply),
    JobDone(Done),
    SendFellShort(Box<ShortSend>),
    /// The waiting poll may get its response.
    PollTurn,
    HandshakeStepDone(Box<HandshakeStep>),
    /// The connection's large frame may use this many more bytes of memory.
    Granted(usize),
    BrokerExpired,
    Stop,
    Close(EndReason),
}

/// A batch of which the ring has sent only a part.
pub(crate) struct ShortSend {
    pub(super) batch: Batch,
    /// With TLS, the encrypted batch.
    pub(super) records: Vec<u8>,
    /// Bytes that the kernel has taken: of the records, if there are any.
    pub(super) sent: io::Result<usize>,
}

/// The part of a connection that other tasks of its core can use.
pub(crate) struct Link {
    pub(crate) id: u64,
    waker: RefCell<Option<Waker>>,
    mail: RefCell<Vec<Mail>>,
    /// Ticket of the connection's waiting job.
    pub(crate) ticket: Cell<Option<Ticket>>,
    /// Ticket of the waiting poll, which keeps its position if it must wait for another turn.
    pub(crate) poll_ticket: Cell<Option<Ticket>>,
    /// Time at which the task must be woken even if nothing happens.
    pub(crate) deadline_ms: Cell<u64>,
    /// Time of the next check whether the deadline has passed.
    pub(crate) next_check_ms: Cell<u64>,
    /// Unsent bytes of this connection, as counted in the backlog.
    pub(crate) bytes_under_way: Cell<usize>,
    /// Since when the connection has buffered bytes between turns, and how many.
    pub(crate) kept: Cell<Option<(u64, usize)>>,
    /// The peer's address, if it is known.
    pub(crate) address: Cell<Option<IpAddr>>,
    /// See [`Connection::evictable_since_ms`](crate::connection::Connection::evictable_since_ms).
    pub(crate) evictable_since_ms: Cell<Option<u64>>,
    /// Shared response bodies that are not completely sent.
    pub(crate) bodies: HeldBodies,
}

impl Link {
    pub(crate) fn new(id: u64) -> Self {
        Self {
            id,
            waker: RefCell::default(),
            mail: RefCell::default(),
            ticket: Cell::default(),
            poll_ticket: Cell::default(),
            deadline_ms: Cell::new(u64::MAX),
            next_check_ms: Cell::new(u64::MAX),
            bytes_under_way: Cell::default(),
            kept: Cell::default(),
            address: Cell::default(),
            evictable_since_ms: Cell::default(),
            bodies: HeldBodies::default(),
        }
    }

    pub(crate) fn send(&self, mail: Mail) {
        self.mail.borrow_mut().push(mail);
        self.wake();
    }

    pub(crate) fn has_mail(&self) -> bool {
        !self.mail.borrow().is_empty()
    }

    /// Takes all mail, and the memory that it uses.
    pub(crate) fn take_mail(&self) -> Vec<Mail> {
        self.mail.take()
    }

    pub(crate) fn wake(&self) {
        if let Some(waker) = self.waker.borrow().as_ref() {
            waker.wake_by_ref();
        }
    }

    pub(crate) fn register(&self, waker: &Waker) {
        let mut known = self.waker.borrow_mut();
        if !known.as_ref().is_some_and(|known| known.will_wake(waker)) {
            *known = Some(waker.clone());
        }
    }
}
