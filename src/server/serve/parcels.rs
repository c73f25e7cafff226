//! Responses while the ring of a core sends them.

use std::cell::{Cell, RefCell};
use std::io::{self, IoSlice};
use std::mem::{replace, take};
use std::rc::Rc;

use smallvec::{SmallVec, smallvec};

use super::link::{Link, Mail, ShortSend};
use crate::connection::Batch;
use crate::rt::Payload;
use crate::server::shared::SharedRef;

/// Keeps sent parcels with their buffers, so that a route read does not allocate.
pub(super) struct Parcels {
    #[expect(clippy::vec_box, reason = "the ring takes a box")]
    spare: RefCell<Vec<Box<Parcel>>>,
    spare_bytes: Cell<usize>,
    limit_bytes: usize,
    shared: SharedRef,
    core: usize,
}

/// Owns a batch, and with it the shared bodies, until the kernel has completed the send.
pub(super) struct Parcel {
    batch: Batch,
    /// With TLS, the encrypted batch. Otherwise empty.
    records: Vec<u8>,
    /// Set while the ring has the parcel.
    sender: Option<(Rc<Parcels>, Rc<Link>)>,
}

impl Parcels {
    pub(super) fn new(shared: SharedRef, core: usize, limit_bytes: usize) -> Rc<Self> {
        Rc::new(Self {
            limit_bytes,
            spare: RefCell::default(),
            spare_bytes: Cell::new(0),
            shared,
            core,
        })
    }

    /// Returns a parcel with `batch`, and an empty batch with the buffer that the parcel had.
    pub(super) fn pack(
        self: &Rc<Self>,
        link: &Rc<Link>,
        batch: Batch,
        records: Vec<u8>,
    ) -> (Box<Parcel>, Batch) {
        let mut parcel = self.take_spare().unwrap_or_else(|| {
            Box::new(Parcel {
                batch: Batch::empty(),
                records: Vec::new(),
                sender: None,
            })
        });
        parcel.records = records;
        parcel.sender = Some((Rc::clone(self), Rc::clone(link)));
        let empty = replace(&mut parcel.batch, batch);
        (parcel, empty)
    }

    fn take_spare(&self) -> Option<Box<Parcel>> {
        let parcel = self.spare.borrow_mut().pop()?;
        self.spare_bytes
            .update(|bytes| bytes - parcel.memory_bytes());
        Some(parcel)
    }

    fn recycle(&self, mut parcel: Box<Parcel>) {
        parcel.batch.clear();
        parcel.records = Vec::new();
        let bytes = self.spare_bytes.get() + parcel.memory_bytes();
        if bytes <= self.limit_bytes {
            self.spare_bytes.set(bytes);
            self.spare.borrow_mut().push(parcel);
        }
    }
}

impl Parcel {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.batch.capacity_bytes()
    }
}

impl Payload for Parcel {
    fn slices(&self) -> SmallVec<[IoSlice<'_>; 8]> {
        match self.records.is_empty() {
            true => self.batch.slices(),
            false => smallvec![IoSlice::new(&self.records)],
        }
    }

    fn finish(mut self: Box<Self>, sent: io::Result<usize>) {
        let Some((parcels, link)) = self.sender.take() else {
            return;
        };
        let sent_bytes = *sent.as_ref().unwrap_or(&0);
        let numbers = &parcels.shared.cores[parcels.core].numbers;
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
        parcels.recycle(self);
    }
}
