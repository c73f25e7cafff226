//! A connection from a simulated broker or client to one of the compared servers, with or without TLS.

use std::borrow::Cow;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::time::Duration;

use namesrv::rt::recv_timestamped;
use rustls::ClientConnection;

use crate::access::Access;
use crate::drive::probe::connect;
use crate::host;
use crate::units::Nanos;

/// A connection whose sends block, and whose receives do not.
pub(super) struct Connection {
    pub(super) socket: TcpStream,
    tls: Option<Box<ClientConnection>>,
    plaintext: Vec<u8>,
}

impl Connection {
    pub(super) fn open(
        addr: SocketAddr,
        access: &Access,
        write_timeout: Duration,
    ) -> io::Result<Self> {
        let mut socket = connect(addr)?;
        socket.set_nodelay(true)?;
        socket.set_write_timeout(Some(write_timeout))?;
        let mut tls = access.begin_tls(addr)?;
        if let Some(tls) = &mut tls {
            tls.set_buffer_limit(None);
            tls.complete_io(&mut socket)?;
        }
        Ok(Self {
            socket,
            tls,
            plaintext: Vec::new(),
        })
    }

    pub(super) fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        let bytes = self.encrypt(frame)?;
        self.socket.write_all(&bytes)
    }

    /// Returns the bytes that must be written to the socket next, in order to send `frame`.
    pub(super) fn encrypt<'a>(&mut self, frame: &'a [u8]) -> io::Result<Cow<'a, [u8]>> {
        let Some(tls) = &mut self.tls else {
            return Ok(frame.into());
        };
        tls.writer().write_all(frame)?;
        let mut records = Vec::new();
        while tls.wants_write() {
            tls.write_tls(&mut records)?;
        }
        Ok(records.into())
    }

    /// Reads from the socket once, and returns the plaintext with the kernel's receive timestamp, if that is
    /// enabled. The plaintext is empty if only part of a TLS record has arrived.
    pub(super) fn receive<'a>(
        &'a mut self,
        buffer: &'a mut [u8],
    ) -> io::Result<(&'a [u8], Option<Nanos>)> {
        let read = recv_timestamped(self.socket.as_fd(), buffer)?;
        let at = read.at.and_then(host::from_wall_clock);
        let mut received = match read.bytes {
            0 => return Err(ErrorKind::UnexpectedEof.into()),
            bytes => &buffer[..bytes],
        };
        let Some(tls) = &mut self.tls else {
            return Ok((received, at));
        };
        self.plaintext.clear();
        while !received.is_empty() && tls.read_tls(&mut received)? > 0 {
            let state = tls.process_new_packets().map_err(io::Error::other)?;
            let start = self.plaintext.len();
            self.plaintext
                .resize(start + state.plaintext_bytes_to_read(), 0);
            tls.reader().read_exact(&mut self.plaintext[start..])?;
        }
        Ok((&self.plaintext, at))
    }
}
