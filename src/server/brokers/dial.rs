//! Opens connections to brokers, and to other controllers.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::server::outgoing::{ClientTls, late, normalize_address};
use crate::settings::Settings;

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// With or without TLS.
pub(crate) type Stream = Box<dyn Duplex>;

pub(crate) struct Dialer {
    pub(super) tls: Option<ClientTls>,
    /// `connectTimeoutMillis`
    pub(super) timeout: Duration,
    lookups: Arc<Semaphore>,
}

impl Dialer {
    pub(crate) fn new(settings: &Settings, tls: Option<ClientTls>, max_lookups: usize) -> Self {
        Self {
            tls,
            timeout: Duration::from_millis(settings.connect_timeout_millis.into()),
            lookups: Arc::new(Semaphore::new(max_lookups)),
        }
    }

    /// Connects to `host:port`. The lookup, each of its addresses and the handshake get the whole timeout.
    pub(super) async fn connect(&self, address: &str) -> io::Result<Stream> {
        self.connect_unless(address, |_| false).await
    }

    /// Like [`Self::connect`], but fails if `address` has a host name, and `is_stale` says so of its hosts.
    pub(super) async fn connect_unless(
        &self,
        address: &str,
        is_stale: impl FnOnce(&[IpAddr]) -> bool,
    ) -> io::Result<Stream> {
        let targets = within(self.timeout, self.resolve(address, is_stale)).await?;
        let connect = |target| async move {
            let stream = TcpStream::connect(target).await?;
            // If a firewall forgets the connection, it must fail soon enough for a new one to be tried.
            // Some sandboxes lack this option.
            let _ = SockRef::from(&stream).set_tcp_user_timeout(Some(self.timeout));
            Ok(stream)
        };
        dial(targets, connect, self.tls.as_ref(), self.timeout).await
    }

    async fn resolve(
        &self,
        address: &str,
        is_stale: impl FnOnce(&[IpAddr]) -> bool,
    ) -> io::Result<Vec<SocketAddr>> {
        let name = normalize_address(address);
        if let Ok(literal) = name.parse() {
            return Ok(vec![literal]);
        }
        let targets: Vec<_> =
            look_up(&self.lookups, move || Ok(name.to_socket_addrs()?.collect())).await?;
        let hosts: Vec<_> = targets.iter().map(|it| it.ip().to_canonical()).collect();
        match is_stale(&hosts) {
            true => Err(io::Error::other("its host name leads to another broker")),
            false => Ok(targets),
        }
    }
}

/// Connects to the first of `targets` that accepts. Each target and the handshake get the whole timeout.
pub(crate) async fn dial<F: Future<Output = io::Result<TcpStream>>>(
    targets: impl IntoIterator<Item = SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
    tls: Option<&ClientTls>,
    timeout: Duration,
) -> io::Result<Stream> {
    let mut result = Err(io::Error::other("its host name has no address"));
    for target in targets {
        result = within(timeout, connect(target)).await;
        if result.is_ok() {
            break;
        }
    }
    let stream = result?;
    stream.set_nodelay(true)?;
    let Some(tls) = tls else {
        return Ok(Box::new(stream));
    };
    let name = ServerName::from(stream.peer_addr()?.ip());
    let handshake = TlsConnector::from(tls.load_full()).connect(name, stream);
    Ok(Box::new(within(timeout, Box::pin(handshake)).await?))
}

pub(super) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    timeout(limit, work).await.unwrap_or_else(|_| Err(late()))
}

/// A lookup cannot be cancelled, so it keeps its slot until its thread is free.
async fn look_up<T: Send + 'static>(
    slots: &Arc<Semaphore>,
    resolve: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let slot = Arc::clone(slots)
        .acquire_owned()
        .await
        .map_err(io::Error::other)?;
    let lookup = spawn_blocking(move || {
        let _slot = slot;
        resolve()
    });
    lookup.await?
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn lookup_that_hangs_keeps_its_slot_after_its_notice_was_given_up() {
        let slots = Arc::new(Semaphore::new(1));
        let (resolver, hanging) = std::sync::mpsc::channel::<()>();
        let given_up = look_up(&slots, move || Ok(hanging.recv())).now_or_never();
        assert!(given_up.is_none());
        assert_eq!(slots.available_permits(), 0);
        drop(resolver);
        assert!(look_up(&slots, || Ok(())).await.is_ok());
    }
}
