//! One TCP connection on a core.

use std::io::{self, IoSlice};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::task::{Context, Poll};

use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use socket2::{SockAddr, Socket};

use super::sockets::ring::BULK_BYTES;
use super::sockets::{MAX_SLICES, Reading, SEND_FLAGS};
use super::timestamps::{Received, enable_timestamps, recv_timestamped};
use super::watch::Watch;

#[cfg(feature = "server")]
pub(super) mod buffers;
mod completions;

/// A connected TCP socket, owned by one task of one core.
///
/// Reading and writing are independent and both may wait at once in one poll, on the same waker.
/// Dropping it closes both directions: FIN leaves at once, after the bytes that the kernel has
/// already taken.
#[derive(Debug)]
pub struct Stream {
    socket: Socket,
    watch: Watch,
}

impl Stream {
    /// Takes a connected socket into this core. Blocking or not makes no difference.
    ///
    /// # Panics
    /// When this thread is not a core.
    #[must_use]
    pub fn from_fd(fd: OwnedFd) -> Self {
        Self {
            watch: Watch::new(fd.as_fd()),
            socket: fd.into(),
        }
    }

    /// Receives into the front of `buf`, which must not be empty. `buf` changes only if this
    /// returns `Ready`, so many connections can share one buffer. `Ok(0)` is the end of the stream.
    ///
    /// A result shorter than `buf` means that the socket was empty, so the next call will not
    /// ask the kernel before new bytes are there.
    pub fn poll_recv(&mut self, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        debug_assert!(
            !buf.is_empty(),
            "an empty buffer would look like the end of the stream"
        );
        if let read @ 1.. = self.watch.state().inbox.borrow_mut().read(buf) {
            return Poll::Ready(Ok(read));
        }
        self.poll_socket(cx, buf.len(), || {
            Ok(recv(&self.socket, buf, RecvFlags::DONTWAIT)?.0)
        })
    }

    /// Asks for the timestamps of [`Self::poll_recv_timestamped`].
    ///
    /// # Errors
    /// The kernel has no such timestamps.
    pub fn enable_timestamps(&self) -> io::Result<()> {
        enable_timestamps(self.socket.as_fd())
    }

    /// Like [`Self::poll_recv`], but also returns when the bytes arrived.
    pub fn poll_recv_timestamped(
        &mut self,
        cx: &mut Context<'_>,
        buf: &mut [u8],
    ) -> Poll<io::Result<Received>> {
        debug_assert!(!self.has_completions(), "this would overtake the ring");
        let mut at = None;
        let polled = self.poll_socket(cx, buf.len(), || {
            let received = recv_timestamped(self.socket.as_fd(), buf)
                .map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))?;
            at = received.at;
            Ok(received.bytes)
        });
        polled.map_ok(|bytes| Received { bytes, at })
    }

    /// Like [`Self::poll_recv`], but appends up to `max_bytes` to `buf`, which must have the capacity.
    /// That saves zeroing the memory first.
    pub(crate) fn poll_append(
        &mut self,
        cx: &mut Context<'_>,
        buf: &mut Vec<u8>,
        max_bytes: usize,
    ) -> Poll<io::Result<usize>> {
        let start = buf.len();
        if let buffered @ 1.. = self.buffered_bytes() {
            buf.resize(start + buffered.min(max_bytes), 0);
            let read = self
                .watch
                .state()
                .inbox
                .borrow_mut()
                .read(&mut buf[start..]);
            buf.truncate(start + read);
            return Poll::Ready(Ok(read));
        }
        self.poll_socket(cx, max_bytes, || {
            let spare = &mut buf.spare_capacity_mut()[..max_bytes];
            let ((initialized, _), _) = recv(&self.socket, spare, RecvFlags::DONTWAIT)?;
            let received = initialized.len();
            // SAFETY: `recv` has initialized this many bytes at the start of the spare capacity.
            unsafe { buf.set_len(start + received) };
            Ok(received)
        })
    }

    /// Calls `recv`, which takes up to `max_bytes`, unless the socket is known to be empty.
    fn poll_socket(
        &self,
        cx: &Context<'_>,
        max_bytes: usize,
        recv: impl FnOnce() -> Result<usize, Errno>,
    ) -> Poll<io::Result<usize>> {
        let state = self.watch.state();
        if let Some(errno) = state.receive_error.take() {
            return Poll::Ready(Err(errno.into()));
        }
        if self.watch.is_readable() {
            match recv() {
                Err(Errno::AGAIN) => {
                    if let Some(error) = self.watch.refused() {
                        return Poll::Ready(Err(error));
                    }
                    self.watch.emptied();
                }
                Err(error) => return Poll::Ready(Err(error.into())),
                Ok(received) => {
                    if (1..max_bytes).contains(&received) {
                        if state.has_completions() && received < BULK_BYTES {
                            // For bulk data one `recv` is cheaper than many small buffers.
                            state.next_reading.set(Reading::Receive);
                        }
                        self.watch.emptied();
                    }
                    return Poll::Ready(Ok(received));
                }
            }
        }
        self.watch.wait(cx);
        Poll::Pending
    }

    /// Sends as much of `slices` as the kernel takes, with one system call that does not wait.
    /// Returns how many bytes were taken: `Ok(0)` when the socket is full (or nothing was given).
    ///
    /// # Errors
    /// The connection is broken. SIGPIPE is never raised.
    pub fn try_send(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        debug_assert!(
            !self.watch.state().is_sending.get(),
            "this would overtake the queued send"
        );
        self.watch.state().may_hide_reset.set(false);
        let sent = match slices {
            [] => Ok(0),
            [slice] => self.socket.send_with_flags(slice, SEND_FLAGS),
            _ => {
                let some = &slices[..slices.len().min(MAX_SLICES)];
                self.socket.send_vectored_with_flags(some, SEND_FLAGS)
            }
        };
        match sent {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
            sent => sent,
        }
    }

    /// Sends like [`try_send`](Self::try_send). If the socket is full, this waits, and wakes the
    /// task when the socket can take bytes again. Call it in each poll while something is unsent.
    /// The slices may differ from call to call.
    pub fn poll_send(
        &mut self,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let sent = self.try_send(slices)?;
        if sent > 0 || slices.iter().all(|slice| slice.is_empty()) {
            return Poll::Ready(Ok(sent));
        }
        self.watch.wait_writable(cx);
        Poll::Pending
    }

    /// After a send has found the socket full: whether the peer is slow to read. Otherwise the network
    /// is slow.
    #[cfg(feature = "server")]
    pub(crate) fn waits_for_reader(&self) -> bool {
        super::tcp_info::waits_for_reader(self.socket.as_fd())
    }

    /// The shortest round trip so far.
    #[cfg(feature = "server")]
    pub(crate) fn round_trip_us(&self) -> u64 {
        super::tcp_info::round_trip_us(self.socket.as_fd())
    }

    /// Waits for the end of a connect that is under way.
    pub(super) fn poll_connected(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.socket.take_error()? {
            Some(error) => Poll::Ready(Err(error)),
            None if self.socket.peer_addr().is_ok() => Poll::Ready(Ok(())),
            None => {
                self.watch.wait_writable(cx);
                Poll::Pending
            }
        }
    }

    /// Ends both directions, but keeps the socket. The peer gets FIN after the bytes that the
    /// kernel has already taken. The next receive of the owner returns the bytes that had arrived,
    /// and the one after it `Ok(0)`. If the owner waits, it is woken.
    ///
    /// # Errors
    /// The connection is already gone, which can be ignored.
    pub fn shutdown_both(&self) -> io::Result<()> {
        self.socket.shutdown(Shutdown::Both)
    }

    /// Ends the sending direction only: the peer gets FIN, and can still send.
    ///
    /// # Errors
    /// The connection is already gone, which can be ignored.
    pub fn shutdown_send(&self) -> io::Result<()> {
        self.socket.shutdown(Shutdown::Write)
    }

    /// The other end. An IPv4 peer of a dual-stack listener is shown as IPv4, as Java does.
    ///
    /// # Errors
    /// The connection is already gone.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        canonical(&self.socket.peer_addr()?)
    }

    /// Our end, shown in the same way.
    ///
    /// # Errors
    /// The kernel does not report the address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        canonical(&self.socket.local_addr()?)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.watch.submit_requests();
        // A request in the ring keeps the socket open after `close`, which would delay FIN.
        // If the connection is already gone, an error does not matter.
        let _ = self.shutdown_both();
    }
}

/// An internet address, with IPv4 in its own form where it came wrapped in IPv6.
pub(super) fn canonical(addr: &SockAddr) -> io::Result<SocketAddr> {
    let addr = addr.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?;
    Ok(SocketAddr::new(addr.ip().to_canonical(), addr.port()))
}
