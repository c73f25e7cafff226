//! Responses that are sent together.

use std::io::IoSlice;

use bytes::Bytes;
use smallvec::SmallVec;

use crate::wire::reply::Output;

/// Buffers of about this size are not worth shrinking.
const SMALL_BUFFER_BYTES: usize = 4096;

/// Responses that a socket is sending. The socket owns them until it reports how many bytes it has
/// sent.
#[derive(Debug)]
pub struct Batch {
    pub(super) output: Output,
    sent: usize,
}

impl Batch {
    pub(super) fn new(output: Output) -> Self {
        Self { output, sent: 0 }
    }

    #[cfg(feature = "server")]
    pub(crate) fn empty() -> Self {
        Self::new(Output::default())
    }

    /// Drops the responses, but keeps the buffer.
    #[cfg(feature = "server")]
    pub(crate) fn clear(&mut self) {
        self.output.clear();
        self.sent = 0;
    }

    /// Memory of the batch after [`Batch::clear`].
    #[cfg(feature = "server")]
    pub(crate) fn capacity_bytes(&self) -> usize {
        self.output.buf.capacity() + self.output.shared.capacity() * size_of::<(usize, Bytes)>()
    }

    /// The unsent bytes, as slices for one call of the kernel, which takes at most 1,024 of them.
    pub fn slices(&self) -> SmallVec<IoSlice<'_>, 8> {
        self.output.io_slices(self.sent)
    }

    pub fn unsent_bytes(&self) -> usize {
        self.output.len() - self.sent
    }

    pub(super) fn advance(&mut self, bytes: usize) {
        self.sent += bytes;
    }

    /// Memory that the batch uses, without shared bodies.
    pub(super) fn own_bytes(&self) -> usize {
        self.output.buf.len()
    }

    pub(super) fn shared_bodies(&self) -> &[(usize, Bytes)] {
        &self.output.shared
    }

    /// Separates the unsent rest from the buffer. If the rest is much smaller than its buffer, it
    /// moves to a new one, so that a slow reader does not keep a large buffer.
    pub(super) fn split(mut self) -> (Option<Self>, Option<Output>) {
        let unsent = self.unsent_bytes();
        if unsent == 0 {
            self.output.clear();
            return (None, Some(self.output));
        }
        let needed = unsent.min(self.output.buf.len()).max(SMALL_BUFFER_BYTES);
        if self.output.buf.capacity() <= 2 * needed {
            return (Some(self), None);
        }
        // Do not slice a shared body: its whole allocation stays alive, and must be counted.
        let sent = self.sent_of_shared_body();
        let output = self.output.take_unsent(self.sent - sent);
        (Some(Self { output, sent }), Some(self.output))
    }

    /// If the next unsent byte lies in a shared body, its position there. Otherwise 0.
    fn sent_of_shared_body(&self) -> usize {
        let mut earlier_bytes = 0;
        for (at, body) in &self.output.shared {
            let start = at + earlier_bytes;
            if self.sent < start + body.len() {
                return self.sent.saturating_sub(start);
            }
            earlier_bytes += body.len();
        }
        0
    }
}
