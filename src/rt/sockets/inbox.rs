//! What the ring has taken from a socket, and the socket's task has not taken from the ring.

use std::cell::Cell;
use std::collections::VecDeque;
use std::io::Read;
use std::mem::take;
use std::os::fd::OwnedFd;

use super::uring::buffers::Buffer;

thread_local! {
    /// Memory of all [`Copied`] bytes of this core.
    static COPIED_BYTES: Cell<usize> = const { Cell::new(0) };
    static COPIED_LIMIT_BYTES: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// While the inboxes of this core hold more than `bytes`, the kernel gets no buffers back. Its receives
/// then end, and further bytes stay in their sockets until a task asks for them.
pub(crate) fn limit_read_ahead(bytes: usize) {
    COPIED_LIMIT_BYTES.set(bytes);
}

pub(super) fn may_read_ahead() -> bool {
    COPIED_BYTES.get() <= COPIED_LIMIT_BYTES.get()
}

#[derive(Default)]
pub(in crate::rt) struct Copied(VecDeque<u8>);

impl Copied {
    fn extend(&mut self, bytes: &[u8]) {
        let before = self.0.capacity();
        self.0.extend(bytes);
        COPIED_BYTES.set(COPIED_BYTES.get() + self.0.capacity() - before);
    }
}

impl Drop for Copied {
    fn drop(&mut self) {
        COPIED_BYTES.set(COPIED_BYTES.get() - self.0.capacity());
    }
}

/// Holds at most one of the shared buffers, so that no peer can take those of the others.
#[derive(Default)]
#[expect(clippy::box_collection, reason = "each idle connection has an inbox")]
pub(in crate::rt) enum Inbox {
    #[default]
    Empty,
    /// The bytes of one receive.
    Shared(Buffer),
    /// The bytes of several receives, or bytes that had to wait.
    Copied(Box<Copied>),
    /// The new connections of a listener.
    Accepted(Box<VecDeque<OwnedFd>>),
}

impl Inbox {
    /// Number of bytes, or of connections.
    pub(in crate::rt) fn len(&self) -> usize {
        match self {
            Self::Empty => 0,
            Self::Shared(buffer) => buffer.len(),
            Self::Copied(bytes) => bytes.0.len(),
            Self::Accepted(sockets) => sockets.len(),
        }
    }

    pub(super) fn push_bytes(&mut self, buffer: Buffer) {
        self.release_buffer();
        match self {
            Self::Copied(bytes) => bytes.extend(&buffer),
            _ => *self = Self::Shared(buffer),
        }
    }

    /// Moves the bytes out of the shared buffer, and gives that back to the kernel.
    pub(in crate::rt) fn release_buffer(&mut self) {
        if let Self::Shared(buffer) = self {
            let mut copied = Box::<Copied>::default();
            copied.extend(buffer);
            *self = Self::Copied(copied);
        }
    }

    pub(in crate::rt) fn take_buffer(&mut self) -> Option<Buffer> {
        match take(self) {
            Self::Shared(buffer) => return Some(buffer),
            other => *self = other,
        }
        None
    }

    /// Moves bytes to the front of `buf`, and returns their number.
    pub(in crate::rt) fn read(&mut self, buf: &mut [u8]) -> usize {
        if self.len() > buf.len() {
            self.release_buffer();
        }
        let (read, is_all) = match self {
            Self::Empty | Self::Accepted(_) => return 0,
            Self::Shared(buffer) => ((&buffer[..]).read(buf), true),
            Self::Copied(bytes) => (bytes.0.read(buf), bytes.0.is_empty()),
        };
        if is_all {
            *self = Self::Empty;
        }
        read.unwrap_or(0)
    }

    pub(super) fn push_socket(&mut self, socket: OwnedFd) {
        match self {
            Self::Accepted(sockets) => sockets.push_back(socket),
            _ => *self = Self::Accepted(Box::new([socket].into())),
        }
    }

    pub(in crate::rt) fn pop_socket(&mut self) -> Option<OwnedFd> {
        match self {
            Self::Accepted(sockets) => sockets.pop_front(),
            _ => None,
        }
    }
}
