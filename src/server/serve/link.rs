//! How the other tasks of a core reach a connection.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::Waker;

use super::handshake_step::HandshakeStep;
use super::unsent::HeldBodies;
use crate::connection::{Batch, EndReason};
use crate::server::shared::{AddressedOutcome, Shared, SharedRef};
use crate::session::jobs::{BodyJob, Done};
use crate::session::upstream::UpstreamReply;

/// Position of a job in its queue.
pub(crate) type Ticket = u64;

/// A message to the task of a connection.
pub(crate) enum Mail {
    /// The writer has applied a command of this connection.
    CommandDone(AddressedOutcome),
    /// The production environment has replied.
    UpstreamReplied(UpstreamReply),
    /// The reservation covers the result until the connection has counted it.
    JobDone(Done, Option<Reservation>),
    JobRefused(BodyJob),
    SendFellShort(Box<ShortSend>),
    /// The oldest deferred read may get its response. Without memory, it is refused.
    Turn(Option<Reservation>),
    HandshakeStepDone(Box<HandshakeStep>),
    /// The connection's large frame may use this many more bytes of memory.
    Granted(usize),
    BrokerExpired,
    Stop,
    Close(EndReason),
}

/// Memory of a budget, which returns when this is dropped.
pub(crate) struct Reservation {
    shared: SharedRef,
    bytes: usize,
    release: fn(&Shared, usize),
}

impl Reservation {
    pub(super) fn for_response(shared: &SharedRef, own_bytes: usize, now_ms: u64) -> Option<Self> {
        Some(Self {
            bytes: shared.buffers.try_reserve(own_bytes, now_ms)?,
            shared: Arc::clone(shared),
            release: |shared, bytes| shared.buffers.update(bytes, 0),
        })
    }

    pub(super) fn for_registration(shared: &SharedRef, bytes: usize) -> Option<Self> {
        shared
            .budgets
            .try_reserve_registration(bytes)
            .then(|| Self {
                shared: Arc::clone(shared),
                bytes,
                release: |shared, bytes| shared.budgets.release_registration(bytes),
            })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        (self.release)(&self.shared, self.bytes);
    }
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
    /// When that job was queued.
    pub(crate) queued_ms: Cell<u64>,
    /// Set from the request for a turn until [`Mail::Turn`] is handled.
    pub(crate) turn_ticket: Cell<Option<Ticket>>,
    /// Time at which the task must be woken even if nothing happens.
    pub(crate) deadline_ms: Cell<u64>,
    /// Time of the next check whether the deadline has passed.
    pub(crate) next_check_ms: Cell<u64>,
    /// Unsent bytes of this connection, as counted in the backlog.
    pub(crate) bytes_under_way: Cell<usize>,
    /// Its bytes in the budget of buffers, without shared bodies.
    pub(crate) buffered_bytes: Cell<usize>,
    /// Since when it has buffered bytes that wait for the peer to read or to send.
    pub(crate) hoarding_since_ms: Cell<Option<u64>>,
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
            queued_ms: Cell::default(),
            turn_ticket: Cell::default(),
            deadline_ms: Cell::new(u64::MAX),
            next_check_ms: Cell::new(u64::MAX),
            bytes_under_way: Cell::default(),
            buffered_bytes: Cell::default(),
            hoarding_since_ms: Cell::default(),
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
