//! Connections that this server opens itself, on threads that may block.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use crate::settings::host::ip_address;

/// Certificates and rules for outgoing connections. They can be replaced at any time.
pub(crate) type ClientTls = Arc<ArcSwap<ClientConfig>>;

/// Respells a `host:port` of Java, so that [`SocketAddr`] or the system's resolver reads it as Java does.
///
/// Java adds the zone of its own interface to any IPv6 address, but only a link-local one needs it.
pub(crate) fn normalize_address(address: &str) -> String {
    let literal = || {
        let (host, port) = address.rsplit_once(':')?;
        let zone = host.trim_end_matches(']').split_once('%');
        Some(match (ip_address(host)?, zone) {
            // The resolver knows the names of interfaces, but accepts no brackets.
            (IpAddr::V6(ip), Some((_, zone))) if ip.is_unicast_link_local() => {
                format!("{ip}%{zone}:{port}")
            }
            (ip, _) => SocketAddr::new(ip, port.parse().ok()?).to_string(),
        })
    };
    literal().unwrap_or_else(|| address.to_owned())
}

/// A connection, with or without TLS.
pub(crate) enum Outgoing {
    Plain(Socket),
    Tls(Box<StreamOwned<ClientConnection, Socket>>),
}

impl Outgoing {
    /// Connects to one of these addresses. Each has this time to accept, and the connection is then
    /// usable for the same time.
    pub(crate) fn connect(
        to: impl ToSocketAddrs,
        limit: Duration,
        tls: Option<&ClientTls>,
    ) -> io::Result<Self> {
        let mut result = Err(io::Error::other("the host name has no address"));
        for addr in to.to_socket_addrs()? {
            result = TcpStream::connect_timeout(&addr, limit);
            if result.is_ok() {
                break;
            }
        }
        let stream = result?;
        stream.set_nodelay(true)?;
        let name = ServerName::from(stream.peer_addr()?.ip());
        let until = Instant::now() + limit;
        let socket = Socket { stream, until };
        let Some(tls) = tls else {
            return Ok(Self::Plain(socket));
        };
        let client = ClientConnection::new(tls.load_full(), name).map_err(io::Error::other)?;
        Ok(Self::Tls(Box::new(StreamOwned::new(client, socket))))
    }

    /// After `until`, reading and writing fail.
    pub(crate) fn set_deadline(&mut self, until: Instant) {
        match self {
            Self::Plain(socket) => socket.until = until,
            Self::Tls(stream) => stream.sock.until = until,
        }
    }
}

impl Read for Outgoing {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.read(into),
            Self::Tls(stream) => stream.read(into).map_err(name_tls),
        }
    }
}

impl Write for Outgoing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.write(bytes),
            Self::Tls(stream) => stream.write(bytes).map_err(name_tls),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}

/// A socket with a deadline. A time limit for each single read would not be enough, because TLS may
/// need any number of them.
pub(crate) struct Socket {
    stream: TcpStream,
    until: Instant,
}

impl Read for Socket {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(Some(left(self.until)?))?;
        self.stream.read(into).map_err(name_timeout)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(Some(left(self.until)?))?;
        self.stream.write(bytes).map_err(name_timeout)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

/// The system reports a timeout as [`io::ErrorKind::WouldBlock`].
fn name_timeout(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::WouldBlock => late(),
        _ => error,
    }
}

/// The time until a deadline, or an error if it has passed.
pub(crate) fn left(until: Instant) -> io::Result<Duration> {
    let left = until.saturating_duration_since(Instant::now());
    if left.is_zero() {
        Err(late())
    } else {
        Ok(left)
    }
}

pub(crate) fn late() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "no answer in time")
}

#[derive(Debug, thiserror::Error)]
#[error("TLS failed: {0}")]
struct TlsError(String);

pub(crate) fn tls_error(cause: &impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, TlsError(cause.to_string()))
}

/// Says that an error comes from TLS, which the messages of rustls do not.
pub(crate) fn name_tls(error: io::Error) -> io::Error {
    match error.downcast::<rustls::Error>() {
        Ok(cause) => tls_error(&cause),
        Err(other) => other,
    }
}

/// Whether this is a [`tls_error`].
#[cfg(feature = "controller")]
pub(crate) fn is_tls_error(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<TlsError>())
}
