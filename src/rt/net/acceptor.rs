//! A listener whose connections the ring accepts. On a core without completions, it accepts with
//! system calls.

use std::future::poll_fn;
use std::io;
use std::os::fd::OwnedFd;
use std::task::{Context, Poll};

use super::Listener;
use crate::rt::kernel::has_reliable_accepts;
use crate::rt::sockets::Reading;
use crate::rt::sockets::ring::Ring;

/// Dropping it closes the connections that the ring has accepted ahead. [`Acceptor::finish`] returns
/// them.
pub(crate) struct Acceptor {
    listener: Listener,
    /// Whether the kernel's multishot accept can be trusted. If not, the ring only reports readiness.
    pub(in crate::rt) has_multishot: bool,
}

impl Acceptor {
    /// Takes a socket made by [`listen`](super::listen) into this core.
    pub(crate) fn from_fd(fd: OwnedFd) -> io::Result<Self> {
        Ok(Self {
            listener: Listener::with_reading(fd, Reading::PollOnce)?,
            has_multishot: has_reliable_accepts(),
        })
    }

    /// Polls as [`Listener::accept`] waits. With `may_run_ahead`, the ring may open up to
    /// [`ACCEPTED_AHEAD`](crate::rt::sockets::ring::ACCEPTED_AHEAD) descriptors before the next call.
    pub(crate) fn poll_accept(
        &self,
        cx: &Context<'_>,
        may_run_ahead: bool,
    ) -> Poll<io::Result<OwnedFd>> {
        let watch = &self.listener.watch;
        self.let_run_ahead(may_run_ahead && self.has_multishot);
        if let Some(socket) = watch.state().inbox.borrow_mut().pop_socket() {
            return Poll::Ready(Ok(socket));
        }
        if watch.is_readable() {
            if let Some(socket) = self.listener.try_accept()? {
                return Poll::Ready(Ok(socket));
            }
            if let Some(error) = watch.refused() {
                return Poll::Ready(Err(error));
            }
            watch.emptied();
        }
        watch.wait(cx);
        Poll::Pending
    }

    fn let_run_ahead(&self, may_run_ahead: bool) {
        self.listener.watch.with_ring(|ring: &mut Ring, state| {
            if may_run_ahead {
                return state.next_reading.set(Reading::Accept);
            }
            state.next_reading.set(Reading::PollOnce);
            if state.reading.get() == Some(Reading::Accept) {
                ring.cancel_reading(state);
            }
        });
    }

    /// Stops accepting, and returns the connections that the ring has already accepted. Later ones
    /// stay in the queue of the socket, for another process that has it open.
    pub(crate) async fn finish(self) -> Vec<OwnedFd> {
        self.let_run_ahead(false);
        let state = self.listener.watch.state();
        poll_fn(|cx| {
            if state.reading.get() != Some(Reading::Accept) {
                return Poll::Ready(());
            }
            state.wait(cx);
            Poll::Pending
        })
        .await;
        std::iter::from_fn(|| state.inbox.borrow_mut().pop_socket()).collect()
    }
}

impl Drop for Acceptor {
    fn drop(&mut self) {
        self.listener.watch.submit_requests();
    }
}
