//! Accepts the connections of a core's listeners, and spreads them over the cores.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::task::{Poll, Waker};
use std::time::Duration;

use rustix::io::ioctl_fionread;
use socket2::SockRef;

use super::core::{Core, LimitedLine};
use super::tuning::{
    ACCEPT_BATCH_WEIGHT, BALANCE_SLACK, HEAVY_BYTES, HEAVY_WEIGHT, SOCKET_CHECK_MS,
};
use crate::connection::EndReason;
use crate::load::Pressure;
use crate::route::table::stall::STALL_MS;
use crate::rt::{self, ACCEPTED_AHEAD, Acceptor, Queue};
use crate::server::log::events;
use crate::server::process::threads;
use crate::server::shared::{CoreShared, count};

/// Returns how much a new connection counts towards [`ACCEPT_BATCH_WEIGHT`].
///
/// A connection with a lot of unread data probably carries a registration. Its higher weight makes the
/// listener yield sooner. This keeps a burst of registrations from delaying established connections.
fn weight(connection: &OwnedFd) -> u32 {
    match ioctl_fionread(connection) {
        Ok(HEAVY_BYTES..) => HEAVY_WEIGHT,
        _ => 1,
    }
}

impl Core {
    pub(super) fn start_accepting(self: &Rc<Self>, listeners: Vec<OwnedFd>) {
        for (index, listener) in listeners.into_iter().enumerate() {
            let acceptor = Acceptor::from_fd(listener).unwrap_or_else(|error| {
                threads::fail(&format!("a listening socket cannot be used: {error}"))
            });
            self.shared.lifecycle.add_acceptor();
            let task = Rc::clone(self).accept(index, acceptor);
            rt::spawn(Queue::Default, task, |panic| {
                threads::die("the task that accepts connections", &panic)
            });
        }
    }

    /// Wakes each listener's task, so that it rechecks whether to keep accepting, and whether to use
    /// multishot.
    pub(super) fn wake_acceptors(&self) {
        self.acceptors.take().into_values().for_each(Waker::wake);
    }

    /// Whether io_uring may use multishot accept. False near the connection limit and under memory pressure,
    /// because a burst of accepts could exhaust file descriptors or memory.
    pub(super) fn may_accept_ahead(&self) -> bool {
        let shared = &self.shared;
        let ahead = shared.lifecycle.acceptors() * ACCEPTED_AHEAD;
        shared.load.connections.load(Ordering::Relaxed) + ahead <= shared.connection_limit()
            && shared.load.pressure() == Pressure::None
    }

    async fn accept(self: Rc<Self>, index: usize, acceptor: Acceptor) {
        let (mut batch_weight, mut busy_since_ms) = (0, None);
        let (load, pause) = (&self.shared.load, Duration::from_millis(SOCKET_CHECK_MS));
        loop {
            let accepted = poll_fn(|cx| {
                if !self.shared.lifecycle.is_accepting() {
                    return Poll::Ready(None);
                }
                let waker = cx.waker().clone();
                self.acceptors.borrow_mut().insert(index, waker);
                let may_run_ahead = self.may_accept_ahead();
                let accepted = acceptor.poll_accept(cx, may_run_ahead);
                if accepted.is_pending() {
                    (batch_weight, busy_since_ms) = (0, None);
                }
                accepted.map(Some)
            })
            .await;
            match accepted {
                None => break,
                Some(Ok(fd)) => {
                    let weight = weight(&fd);
                    batch_weight += weight;
                    self.admit_connection(fd);
                    while weight == HEAVY_WEIGHT
                        && load.is_full_of_frames()
                        && self.shared.lifecycle.is_accepting()
                    {
                        rt::sleep(pause).await;
                    }
                }
                Some(Err(error)) => {
                    events::accept_failed(&error);
                    rt::sleep(pause).await;
                }
            }
            if self.shared.load.connections.load(Ordering::Relaxed) > self.shared.connection_limit()
            {
                // We are over the connection limit until an evicted client has closed. Yield to let it close.
                rt::yield_to_io().await;
            }
            if batch_weight >= ACCEPT_BATCH_WEIGHT {
                batch_weight = 0;
                let now_ms = self.shared.clock.mono_ms();
                let since_ms = *busy_since_ms.get_or_insert(now_ms);
                if now_ms > since_ms + STALL_MS {
                    // The accept queue has been backed up for a long time. Reconnecting brokers may be stuck
                    // in it with their heartbeats. Report overload, to postpone their expiry.
                    load.overload.note_accept_backlog(since_ms, now_ms);
                }
                rt::yield_now().await;
            }
        }
        // Serve the connections that io_uring has already accepted. In a hot restart, the new
        // process would never see them, because they have left the kernel's accept queue.
        for fd in acceptor.finish().await {
            self.admit_connection(fd);
        }
        self.shared.lifecycle.remove_acceptor();
    }

    /// Assigns a new connection to a core. Prefers this core, unless it has too many connections
    /// compared with the others.
    ///
    /// At the connection limit, evicts a client first. If no client can be evicted, refuses the connection.
    fn admit_connection(self: &Rc<Self>, fd: OwnedFd) {
        count(&self.shared.counters.accepted);
        let total = self.shared.load.connections.fetch_add(1, Ordering::SeqCst);
        if total >= self.shared.connection_limit() {
            let peer = SockRef::from(&fd)
                .peer_addr()
                .ok()
                .and_then(|peer| peer.as_socket());
            let peer = peer.map(|peer| SocketAddr::new(peer.ip().to_canonical(), peer.port()));
            if !self.evict_for(peer) {
                self.shared.load.connections.fetch_sub(1, Ordering::SeqCst);
                return self.report_refusal(peer);
            }
        }
        let cores = &self.shared.cores;
        let own = self.own_shared().connections.load(Ordering::Relaxed);
        let crowded = own > total / cores.len() + BALANCE_SLACK;
        // Do not hand connections over during shutdown, because the receiving core may exit at any moment
        // (see `Shared::is_over`).
        if crowded && !self.shared.lifecycle.is_stopping() {
            let load = |core: &&CoreShared| core.connections.load(Ordering::Relaxed);
            if let Some(other) = cores.iter().min_by_key(load) {
                match other.incoming.push(fd) {
                    Ok(()) => {
                        other.connections.fetch_add(1, Ordering::Relaxed);
                        count(&self.shared.counters.handed_over);
                        return other.waker.wake();
                    }
                    Err(fd) => return self.adopt(fd),
                }
            }
        }
        self.adopt(fd);
    }

    pub(super) fn report_refusal(&self, peer: Option<SocketAddr>) {
        let shared = &self.shared;
        shared.counters.refused.add("connection");
        if self.may_log(LimitedLine::Connection, 0, shared.clock.mono_ms()) {
            events::connection_refused(
                peer,
                shared.connection_limit(),
                shared.connection_limit_source(),
            );
        }
    }

    /// Evicts a client to admit a new connection. Returns false if no client can be evicted.
    pub(super) fn evict_for(&self, newcomer: Option<SocketAddr>) -> bool {
        let (links, now_ms) = (self.links.borrow(), self.shared.clock.mono_ms());
        let address = newcomer.map(|peer| peer.ip());
        let Some((conn, is_idle)) = self.admission.make_room(&links, address, now_ms) else {
            return false;
        };
        if is_idle {
            self.shared.counters.refused.add("idle_connection");
        }
        links[&conn].close(EndReason::Idle);
        true
    }

    fn adopt(self: &Rc<Self>, fd: OwnedFd) {
        self.own_shared()
            .connections
            .fetch_add(1, Ordering::Relaxed);
        self.start(fd);
    }
}
