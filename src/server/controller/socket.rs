//! An accepted socket. Under a memory limit its buffers in the kernel stay small, because cgroup v2
//! charges them to the server.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncWrite, Interest};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::limits::{PEER_SOCKET_BYTES, SMALL_FRAME_BYTES};
use crate::rt;

/// The sending half. TLS may own one clone, while the connection sizes the buffers through another.
#[derive(Clone)]
pub(super) struct Socket(Arc<Inner>);

struct Inner {
    stream: OwnedWriteHalf,
    has_memory_limit: bool,
    /// Set once the buffers have grown. They cannot shrink again without dropping packets.
    grown: OnceLock<OwnedSemaphorePermit>,
}

impl Socket {
    pub(super) fn split(stream: TcpStream, has_memory_limit: bool) -> (OwnedReadHalf, Self) {
        // This fails only if the peer has gone, which the first read notices.
        let _ = stream.set_nodelay(true);
        let (reader, stream) = stream.into_split();
        let inner = Inner {
            stream,
            has_memory_limit,
            grown: OnceLock::new(),
        };
        (reader, Self(Arc::new(inner)))
    }

    /// Enlarges the buffers if one of `slots` is free. With small ones, a message that holds the whole
    /// state takes thousands of round trips.
    pub(super) fn grow(&self, slots: &Arc<Semaphore>) {
        if self.0.has_memory_limit
            && let Ok(slot) = Arc::clone(slots).try_acquire_owned()
            && self.0.grown.set(slot).is_ok()
        {
            let socket = SockRef::from(self.0.stream.as_ref());
            rt::fix_receive_buffer(&socket, PEER_SOCKET_BYTES);
            // The kernel doubles this number. If it refuses, sending only takes longer.
            let _ = socket.set_send_buffer_size(PEER_SOCKET_BYTES / 2);
        }
    }

    /// Whether a close would discard responses that the peer has not received.
    pub(super) fn is_backed_up(&self) -> bool {
        self.0.is_backed_up()
    }
}

impl Inner {
    fn is_backed_up(&self) -> bool {
        self.has_memory_limit && rt::unacknowledged_bytes(&SockRef::from(self.stream.as_ref())) > 0
    }
}

impl Drop for Inner {
    /// After an ordinary close, the kernel would keep unsent bytes for minutes. A reset frees them.
    fn drop(&mut self) {
        if self.is_backed_up() {
            let _ = SockRef::from(self.stream.as_ref()).set_linger(Some(Duration::ZERO));
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        // The kernel checks the size of the send buffer only when it begins a packet, which can then
        // grow to 64 KiB. MSG_EOR ends the packet.
        let (bytes, flags) = match self.0.has_memory_limit {
            true => (&bytes[..bytes.len().min(SMALL_FRAME_BYTES)], libc::MSG_EOR),
            false => (bytes, 0),
        };
        let stream = self.0.stream.as_ref();
        let send = || SockRef::from(stream).send_with_flags(bytes, flags | libc::MSG_NOSIGNAL);
        loop {
            ready!(stream.poll_write_ready(cx))?;
            match stream.try_io(Interest::WRITABLE, send) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                result => return Poll::Ready(result),
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(SockRef::from(self.0.stream.as_ref()).shutdown(std::net::Shutdown::Write))
    }
}
