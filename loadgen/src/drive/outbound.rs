//! The bytes that a connection has yet to write.

use std::collections::VecDeque;
use std::io::{self, Write};

use rustls::ClientConnection;

/// The most bytes that are encrypted and written in one step, during which no other request can leave.
pub(crate) const WRITE_BYTES: usize = 128 << 10;

#[derive(Debug, Default)]
pub(super) struct Outbound {
    frames: VecDeque<u8>,
    /// TLS records, which go before the rest of `frames`.
    records: VecDeque<u8>,
}

impl Outbound {
    pub(super) fn push(&mut self, frame: Vec<u8>) {
        match self.frames.is_empty() {
            true => self.frames = frame.into(),
            false => self.frames.extend(&frame),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty() && self.records.is_empty()
    }

    /// Returns the bytes for the next write. During a TLS handshake, these are only its own records.
    pub(super) fn next_bytes(&mut self, tls: Option<&mut ClientConnection>) -> io::Result<&[u8]> {
        let length = self.frames.as_slices().0.len().min(WRITE_BYTES);
        let Some(tls) = tls else {
            return Ok(&self.frames.as_slices().0[..length]);
        };
        if self.records.is_empty() && !tls.is_handshaking() && length > 0 {
            tls.set_buffer_limit(None);
            tls.writer()
                .write_all(&self.frames.as_slices().0[..length])?;
            discard(&mut self.frames, length);
        }
        while tls.wants_write() {
            tls.write_tls(&mut self.records)?;
        }
        Ok(self.records.as_slices().0)
    }

    /// Removes the first `written` bytes of [`Self::next_bytes`].
    pub(super) fn consume(&mut self, written: usize) {
        match self.records.is_empty() {
            true => discard(&mut self.frames, written),
            false => discard(&mut self.records, written),
        }
    }
}

/// Frees an emptied buffer, because thousands of connections cannot each keep one.
fn discard(buffer: &mut VecDeque<u8>, bytes: usize) {
    buffer.drain(..bytes);
    if buffer.is_empty() {
        *buffer = VecDeque::new();
    }
}
