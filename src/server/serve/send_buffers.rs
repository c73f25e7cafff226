//! Buffers that own responses while io_uring sends them.

use std::cell::{Cell, RefCell};
use std::io::{self, IoSlice};
use std::mem::{replace, take};
use std::rc::Rc;

use smallvec::SmallVec;

use super::link::{Link, Mail, ShortSend};
use crate::connection::Batch;
use crate::rt::Payload;
use crate::server::shared::SharedRef;

/// Reuses send buffers, so that a route read does not allocate.
pub(super) struct SendBufferPool {
    #[expect(clippy::vec_box, reason = "the ring takes a box")]
    spare: RefCell<Vec<Box<SendBuffer>>>,
    spare_bytes: Cell<usize>,
    limit_bytes: usize,
    shared: SharedRef,
    core: usize,
}

/// Keeps a batch of responses in memory until the kernel has finished sending it.
pub(super) struct SendBuffer {
    batch: Batch,
    /// With TLS, the encrypted batch. Otherwise empty.
    records: Vec<u8>,
    /// The pool to return this buffer to, and the sending connection. Set only while the send is in flight.
    sender: Option<(Rc<SendBufferPool>, Rc<Link>)>,
}

impl SendBufferPool {
    pub(super) fn new(shared: SharedRef, core: usize, limit_bytes: usize) -> Rc<Self> {
        Rc::new(Self {
            limit_bytes,
            spare: RefCell::default(),
            spare_bytes: Cell::new(0),
            shared,
            core,
        })
    }

    /// Moves `batch` into a send buffer. Also returns an empty batch for the caller to reuse.
    pub(super) fn pack(
        self: &Rc<Self>,
        link: &Rc<Link>,
        batch: Batch,
        records: Vec<u8>,
    ) -> (Box<SendBuffer>, Batch) {
        let mut buffer = self.take_spare().unwrap_or_else(|| {
            Box::new(SendBuffer {
                batch: Batch::empty(),
                records: Vec::new(),
                sender: None,
            })
        });
        buffer.records = records;
        buffer.sender = Some((Rc::clone(self), Rc::clone(link)));
        let empty = replace(&mut buffer.batch, batch);
        (buffer, empty)
    }

    fn take_spare(&self) -> Option<Box<SendBuffer>> {
        let buffer = self.spare.borrow_mut().pop()?;
        self.spare_bytes
            .update(|bytes| bytes - buffer.memory_bytes());
        Some(buffer)
    }

    fn recycle(&self, mut buffer: Box<SendBuffer>) {
        buffer.batch.clear();
        buffer.records = Vec::new();
        let bytes = self.spare_bytes.get() + buffer.memory_bytes();
        if bytes <= self.limit_bytes {
            self.spare_bytes.set(bytes);
            self.spare.borrow_mut().push(buffer);
        }
    }
}

impl SendBuffer {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.batch.capacity_bytes()
    }
}

impl Payload for SendBuffer {
    fn slices(&self) -> SmallVec<IoSlice<'_>, 8> {
        match self.records.is_empty() {
            true => self.batch.slices(),
            false => SmallVec::from([IoSlice::new(&self.records)]),
        }
    }

    fn finish(mut self: Box<Self>, sent: io::Result<usize>) {
        let Some((send_buffers, link)) = self.sender.take() else {
            return;
        };
        let sent_bytes = *sent.as_ref().unwrap_or(&0);
        let numbers = &send_buffers.shared.cores[send_buffers.core].numbers;
        numbers.sent_bytes.add(sent_bytes as u64);
        let all_bytes = match self.records.len() {
            0 => self.batch.unsent_bytes(),
            encrypted => encrypted,
        };
        if sent_bytes < all_bytes {
            link.send(Mail::SendFellShort(Box::new(ShortSend {
                batch: replace(&mut self.batch, Batch::empty()),
                records: take(&mut self.records),
                sent,
            })));
        }
        send_buffers.recycle(self);
    }
}
