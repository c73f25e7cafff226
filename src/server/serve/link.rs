//! How the other tasks of a core reach a connection.

use std::cell::{Cell, RefCell};
use std::io;
use std::task::Waker;

use super::handshake_step::HandshakeStep;
use crate::connection::{Batch, EndReason};
use crate::load::{Meter, Order, Reservation};
use crate::server::shared::AddressedOutcome;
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
    BrokerExpired,
    Stop,
    Order(Order),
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
    pub(crate) meter: Meter,
}

impl AsRef<Meter> for Link {
    fn as_ref(&self) -> &Meter {
        &self.meter
    }
}

impl Link {
    pub(crate) fn new(id: u64, meter: Meter) -> Self {
        Self {
            id,
            waker: RefCell::default(),
            mail: RefCell::default(),
            ticket: Cell::default(),
            queued_ms: Cell::default(),
            turn_ticket: Cell::default(),
            deadline_ms: Cell::new(u64::MAX),
            next_check_ms: Cell::new(u64::MAX),
            meter,
        }
    }

    pub(crate) fn send(&self, mail: Mail) {
        self.mail.borrow_mut().push(mail);
        self.wake();
    }

    pub(crate) fn close(&self, reason: EndReason) {
        self.send(Mail::Order(Order::Close(reason)));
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
