//! The server's port and its listeners, which stay open across a restart below systemd.
//!
//! A Java client that starts while its NameServer refuses connections fails. So a running server
//! leaves its listeners in systemd's descriptor store, and new connections wait in their queues for
//! the next process.
//!
//! A listener that nobody serves is worse than a closed port: clients time out instead of trying
//! another server. So a starting process first removes the listeners from the store, and returns them
//! only when it serves. However a start fails, the end of the process closes the port.

use std::collections::BTreeSet;
use std::io;
use std::mem::take;
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use socket2::SockRef;

use crate::collect::CollectTree as _;
use crate::rt::{self, ListenOptions, PortProbe};
use crate::server::process::{systemd, threads};

/// Waiting connections of each listener; the kernel caps it at `net.core.somaxconn`.
const BACKLOG: u16 = 4096;
/// The start of a listener's name in the store.
const NAME_PREFIX: &str = "listener-";
/// How long connections wait for a start. A Java client waits no longer for its response.
const START_TIMEOUT: Duration = Duration::from_secs(3);

/// The buffer sizes that accepted sockets inherit. The kernel chooses those that are `None`.
#[derive(Clone, Copy)]
pub(super) struct SocketBuffers {
    pub(super) send_bytes: Option<usize>,
    pub(super) receive_bytes: Option<usize>,
}

/// The listeners of the previous process, with their names.
#[derive(Default)]
pub(crate) struct Inherited(Vec<(String, OwnedFd)>);

impl Inherited {
    /// Makes this process their only owner. Call it before anything can fail or open a file.
    pub(crate) fn take() -> Self {
        let listeners = rt::take_inherited(NAME_PREFIX);
        let names: BTreeSet<_> = listeners.iter().map(|(name, _)| name).collect_tree();
        names.into_iter().for_each(|name| systemd::unstore(name));
        Self(listeners)
    }

    /// Takes out the listeners that are as the settings ask for.
    pub(super) fn take_matching(&mut self, addr: SocketAddr, buffers: SocketBuffers) -> Self {
        let wanted = name(buffers);
        let matching = self.0.extract_if(.., |(name, listener)| {
            *name == wanted && listens_on(listener, addr)
        });
        Self(matching.collect())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }
}

/// Contains the buffer sizes, because a socket does not tell whether the kernel or a setting chose them.
fn name(buffers: SocketBuffers) -> String {
    let [send, receive] =
        [buffers.send_bytes, buffers.receive_bytes].map(Option::unwrap_or_default);
    format!("{NAME_PREFIX}{send}-{receive}")
}

fn listens_on(listener: &OwnedFd, addr: SocketAddr) -> bool {
    let socket = SockRef::from(listener);
    let bound = socket.local_addr().ok().and_then(|bound| bound.as_socket());
    let is_same = |bound: SocketAddr| {
        // `rt::listen` binds either wildcard as `::`.
        let are_wildcards =
            bound.is_ipv6() && bound.ip().is_unspecified() && addr.ip().is_unspecified();
        bound == addr || are_wildcards && bound.port() == addr.port()
    };
    bound.is_some_and(is_same) && socket.is_listener().unwrap_or(false)
}

/// A port that no other server can take.
pub(super) struct Port {
    /// The requested port, or the one that the kernel chose for port 0.
    pub(super) port: u16,
    /// The ports of the views, at the same address. They are opened and stored with this one.
    pub(super) of_views: Vec<Self>,
    /// The previous process's listeners, until the cores take them.
    inherited: Arc<Mutex<Vec<OwnedFd>>>,
    /// Copies of the cores' listeners, until they are stored.
    unstored: Mutex<Vec<OwnedFd>>,
    _probe: Option<PortProbe>,
    _lock: Option<UnixListener>,
}

impl Port {
    /// Reserves the port, and takes the listeners, which must match it.
    ///
    /// # Errors
    /// Those of [`rt::probe_bind`].
    pub(super) fn reserve(addr: SocketAddr, inherited: &mut Inherited) -> io::Result<Self> {
        let (probe, lock) = if inherited.0.is_empty() {
            (Some(rt::probe_bind(addr)?), None)
        } else {
            (None, rt::lock_port(addr)?)
        };
        let listeners = inherited.0.drain(..).map(|(_, listener)| listener);
        let port = Self {
            port: probe
                .as_ref()
                .map_or_else(|| addr.port(), |probe| probe.port),
            of_views: Vec::new(),
            inherited: Arc::new(Mutex::new(listeners.collect())),
            unstored: Mutex::default(),
            _probe: probe,
            _lock: lock,
        };
        port.close_if_start_is_slow()?;
        Ok(port)
    }

    fn close_if_start_is_slow(&self) -> io::Result<()> {
        if lock(&self.inherited).is_empty() {
            return Ok(());
        }
        let inherited = Arc::clone(&self.inherited);
        let close = move || {
            thread::sleep(START_TIMEOUT);
            // Closed under the lock, so that no new listener shares the port with them.
            if lock(&inherited).drain(..).count() > 0 {
                tracing::warn!("the start takes long: refusing connections until it has ended");
            }
        };
        threads::spawn("namesrv-port", close).map(drop)
    }

    /// The listeners of each core. If the previous process had more cores, some get several, because
    /// closing a listener would reset the connections in its queue.
    pub(super) fn listen(
        &self,
        addr: SocketAddr,
        buffers: SocketBuffers,
        cores: usize,
    ) -> io::Result<Vec<Vec<OwnedFd>>> {
        let options = ListenOptions {
            backlog: BACKLOG,
            send_buffer_bytes: buffers.send_bytes,
            recv_buffer_bytes: buffers.receive_bytes,
        };
        let mut listeners = take(&mut *lock(&self.inherited));
        while listeners.len() < cores {
            listeners.push(rt::listen(addr, &options)?);
        }
        let mut of_cores = Vec::from_fn(cores, |_| Vec::new());
        for (index, listener) in listeners.into_iter().enumerate() {
            lock(&self.unstored).push(listener.try_clone()?);
            of_cores[index % cores].push(listener);
        }
        for port in &self.of_views {
            let more = port.listen(SocketAddr::new(addr.ip(), port.port), buffers, cores)?;
            for (listeners, more) in of_cores.iter_mut().zip(more) {
                listeners.extend(more);
            }
        }
        Ok(of_cores)
    }

    /// Leaves the listeners with systemd, once the start has succeeded. Returns whether they were sent.
    pub(super) fn store(&self, buffers: SocketBuffers) -> bool {
        let ports = self.of_views.iter().chain([self]);
        let listeners = ports.flat_map(|port| take(&mut *lock(&port.unstored)));
        let listeners: Vec<_> = listeners.collect();
        let fds: Vec<_> = listeners.iter().map(AsFd::as_fd).collect();
        systemd::store(&name(buffers), &fds)
    }
}

fn lock(listeners: &Mutex<Vec<OwnedFd>>) -> MutexGuard<'_, Vec<OwnedFd>> {
    listeners.lock().unwrap_or_else(PoisonError::into_inner)
}
