//! PROXY headers and TLS around the frames of the controller's connections.

use std::io::{self, Cursor};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use rustls::server::Acceptor;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;

use super::replica::Security;
use super::socket::Socket;
use super::tls_mismatch::refuse_plain;
use crate::connection::EndReason;
use crate::server::brokers::dial::dial;
use crate::server::outgoing::{ClientTls, name_tls};
use crate::server::shared::{Shared, SharedRef};
use crate::settings::Tls;
use crate::settings::values::{ClientAuth, TlsMode};
use crate::transport::{Failure, Opening, Protocol, ServerConfigs};

pub(super) type Reader = Box<dyn AsyncRead + Send + Unpin>;
pub(super) type Writer = Box<dyn AsyncWrite + Send + Unpin>;

pub(super) struct Accepted {
    pub(super) reader: Reader,
    pub(super) writer: Writer,
    pub(super) socket: Socket,
    /// The socket's peer, unless a trusted proxy has named another.
    pub(super) client: SocketAddr,
    pub(super) security: Security,
    pub(super) tls_slot: Option<TlsSlot>,
}

/// One of the TLS connections that the whole process may have.
pub(super) struct TlsSlot(SharedRef);

impl Drop for TlsSlot {
    fn drop(&mut self) {
        self.0.load.budgets.release_tls_connection();
    }
}

pub(super) struct Refused {
    pub(super) reason: EndReason,
    pub(super) tls_error: Option<rustls::Error>,
}

impl From<Failure> for Refused {
    fn from(failure: Failure) -> Self {
        EndReason::Transport(failure).into()
    }
}

impl From<EndReason> for Refused {
    fn from(reason: EndReason) -> Self {
        let tls_error = None;
        Self { reason, tls_error }
    }
}

/// Reads the PROXY header and completes the TLS handshake, if the connection begins with them.
pub(super) async fn accept(
    mut stream: TcpStream,
    socket_peer: SocketAddr,
    shared: &SharedRef,
    is_peer: impl Fn(IpAddr) -> bool,
) -> Result<Accepted, Refused> {
    let (protocol, named_client, received) = read_opening(&mut stream, shared).await?;
    let settings = shared.settings();
    let is_trusted = settings.trusted_proxies.contains(socket_peer.ip());
    let client = named_client.filter(|_| is_trusted).unwrap_or(socket_peer);
    let (reader, socket) = Socket::split(stream, shared.first_limit_bytes.is_some());
    let writer = socket.clone();
    let reader = Cursor::new(received).chain(reader);
    let mut security = Security::Plain;
    let (reader, writer, tls_slot): (Reader, Writer, _) = match (protocol, &shared.tls) {
        (Protocol::Frames, _) if settings.tls.mode == TlsMode::Enforcing => {
            if is_peer(client.ip()) {
                refuse_plain(reader, writer).await;
            }
            return Err(Failure::TlsRequired.into());
        }
        (Protocol::Frames, _) => (Box::new(reader), Box::new(writer), None),
        (Protocol::Tls, None) => return Err(Failure::TlsDisabled.into()),
        (Protocol::Tls, Some(configs)) => {
            if !shared.load.budgets.try_reserve_tls_connection() {
                return Err(Failure::TooManyTls.into());
            }
            let slot = TlsSlot(Arc::clone(shared));
            let handshake = shake_hands(tokio::io::join(reader, writer), configs.load_full());
            let handshake = timeout(handshake_time(shared), handshake).await;
            let (reader, writer, has_certificate) = handshake
                .map_err(|_| Failure::TooSlow)?
                .map_err(|error| tls_failed(&error))?;
            security = tls_security(has_certificate, &settings.tls);
            (reader, writer, Some(slot))
        }
    };
    Ok(Accepted {
        reader,
        writer,
        socket,
        client,
        security,
        tls_slot,
    })
}

fn tls_security(has_certificate: bool, tls: &Tls) -> Security {
    match (has_certificate, tls.auth_client) {
        (false, _) => Security::Tls,
        (true, false) => Security::AnyCertificate,
        (true, true) => Security::TrustedCertificate,
    }
}

/// Checks that this node would have accepted a connection that a follower has accepted.
pub(super) fn check_security(security: Security, tls: &Tls) -> Result<(), &'static str> {
    let needs_certificate = tls.need_client_auth == ClientAuth::Require && !tls.test_mode;
    match (security, tls.mode) {
        (Security::Plain, TlsMode::Enforcing) => Err("the leader of the controllers requires TLS"),
        (Security::Plain, _) | (_, TlsMode::Disabled) => Ok(()),
        _ if security < tls_security(needs_certificate, tls) => Err(
            "the leader of the controllers requires a certificate that the relaying follower has not checked",
        ),
        _ => Ok(()),
    }
}

/// Returns the protocol, the client that a PROXY header names, and the bytes after that header.
async fn read_opening(
    stream: &mut TcpStream,
    shared: &Shared,
) -> Result<(Protocol, Option<SocketAddr>, Vec<u8>), Refused> {
    let mut opening = Opening::default();
    let mut header_deadline = None;
    loop {
        let mut bytes = Vec::with_capacity(256);
        let read = stream.read_buf(&mut bytes);
        let read = if opening.kept_bytes() == 0 {
            timeout(idle_time(shared), read)
                .await
                .map_err(|_| EndReason::Idle)?
        } else {
            let start = || tokio::time::Instant::now() + handshake_time(shared);
            let deadline = *header_deadline.get_or_insert_with(start);
            let read = tokio::time::timeout_at(deadline, read).await;
            read.map_err(|_| Failure::TooSlow)?
        };
        if read.map_err(|_| EndReason::Broken)? == 0 {
            return Err(EndReason::Closed.into());
        }
        let mut rest = &bytes[..];
        if let Some(protocol) = opening.receive(&mut rest)? {
            return Ok((protocol, opening.client(), rest.to_vec()));
        }
    }
}

/// Also returns whether the peer has shown a certificate.
async fn shake_hands(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    configs: Arc<ServerConfigs>,
) -> io::Result<(Reader, Writer, bool)> {
    let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
    let preferred = &configs.preferred.crypto_provider().kx_groups;
    let is_preferred = |offered: &_| preferred.iter().any(|group| group.name() == *offered);
    let hello = start.client_hello();
    let offered = hello.named_groups();
    let config = match offered.is_none_or(|offered| offered.iter().any(is_preferred)) {
        true => &configs.preferred,
        false => &configs.fallback,
    };
    let stream = start.into_stream(Arc::clone(config)).await?;
    let has_certificate = stream.get_ref().1.peer_certificates().is_some();
    let (reader, writer) = split(stream);
    Ok((reader, writer, has_certificate))
}

fn tls_failed(error: &io::Error) -> Refused {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(cause) => Refused {
            reason: EndReason::Transport(Failure::Tls),
            tls_error: Some(rustls::Error::clone(cause)),
        },
        None => EndReason::Broken.into(),
    }
}

fn split(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> (Reader, Writer) {
    let (reader, writer) = tokio::io::split(stream);
    (Box::new(reader), Box::new(writer))
}

fn handshake_time(shared: &Shared) -> Duration {
    Duration::from_millis(shared.limits.handshake_ms)
}

pub(super) fn idle_time(shared: &Shared) -> Duration {
    let seconds = shared.settings().server_channel_max_idle_time_seconds;
    Duration::from_secs(seconds.into())
}

/// Connects to the first of `targets` that accepts. The connection comes from one of `sources` if this
/// host has it. The caller limits the time.
pub(super) async fn connect(
    targets: impl IntoIterator<Item = SocketAddr>,
    sources: &[IpAddr],
    tls: Option<&ClientTls>,
) -> io::Result<(Reader, Writer)> {
    let connect = |target| connect_to(target, sources);
    let stream = dial(targets, connect, tls, Duration::MAX).await;
    stream.map(split).map_err(name_tls)
}

async fn connect_to(target: SocketAddr, sources: &[IpAddr]) -> io::Result<TcpStream> {
    let socket = match target {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    let can_reach = |source: &&IpAddr| !source.is_loopback() || target.ip().is_loopback();
    let mut sources = sources.iter().filter(can_reach);
    // Behind a NAT, the host has none of them, and the kernel chooses.
    sources.any(|source| socket.bind(SocketAddr::new(*source, 0)).is_ok());
    socket.connect(target).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Settings;

    #[test]
    fn relayed_connection_needs_the_protection_that_the_leader_requires() {
        use Security::{AnyCertificate, Plain, Tls, TrustedCertificate};
        for (mode, need_client_auth, auth_client, expected) in [
            (
                TlsMode::Permissive,
                ClientAuth::None,
                false,
                [true, true, true, true],
            ),
            (
                TlsMode::Enforcing,
                ClientAuth::Optional,
                true,
                [false, true, true, true],
            ),
            (
                TlsMode::Enforcing,
                ClientAuth::Require,
                false,
                [false, false, true, true],
            ),
            (
                TlsMode::Enforcing,
                ClientAuth::Require,
                true,
                [false, false, false, true],
            ),
            (
                TlsMode::Permissive,
                ClientAuth::Require,
                true,
                [true, false, false, true],
            ),
        ] {
            let mut tls = Settings::default().tls;
            (tls.mode, tls.test_mode) = (mode, false);
            (tls.need_client_auth, tls.auth_client) = (need_client_auth, auth_client);
            let levels = [Plain, Tls, AnyCertificate, TrustedCertificate];
            let found = levels.map(|level| check_security(level, &tls).is_ok());
            assert_eq!(found, expected, "{mode:?}, {need_client_auth:?}");
        }
    }
}
