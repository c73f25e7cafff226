//! Ports for a server that loadgen starts.
//!
//! While the server starts or restarts, nothing is bound to its ports. The kernel could give an ephemeral port to
//! another program meanwhile, and loadgen would then test that program.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr as LocalAddr, UnixDatagram};

use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with};

/// Above RocketMQ's usual ports, and below the kernel's default range of ephemeral ports.
const PORTS: Range<u16> = 12_000..19_000;
/// Offsets in a block: the NameServer, its controller, and namesrv's status page.
const OFFSETS: [u16; 3] = [0, 2, 10];
/// Outgoing connections prefer ports of one parity. A block has an odd number of ports, so every other block stays
/// free even if the ephemeral range was widened.
const BLOCK: usize = 11;

/// A block of free loopback ports. No other loadgen takes it until this value is dropped.
#[derive(Debug)]
pub(super) struct Ports {
    pub(super) name_server: SocketAddr,
    pub(super) controller: SocketAddr,
    /// Absent where Unix sockets are refused.
    _lock: Option<UnixDatagram>,
}

impl Ports {
    pub(super) fn reserve() -> Result<Self, String> {
        let mut blocks = Vec::from_iter(PORTS.step_by(BLOCK));
        fastrand::shuffle(&mut blocks);
        let mut reserved = Err(io::ErrorKind::AddrInUse.into());
        for first in blocks {
            reserved = reserved.or_else(|_| Self::reserve_at(first));
        }
        reserved.map_err(|error| format!("cannot reserve ports in {PORTS:?}: {error}"))
    }

    fn reserve_at(first: u16) -> io::Result<Self> {
        let addrs = OFFSETS.map(|offset| SocketAddr::from((Ipv4Addr::LOCALHOST, first + offset)));
        // Like a port, this name belongs to the network namespace.
        let name = LocalAddr::from_abstract_name(format!("loadgen {first}"))?;
        let lock = match UnixDatagram::bind_addr(&name) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            lock => lock.ok(),
        };
        for addr in &addrs {
            // Without SO_REUSEADDR, because the server may not set it either.
            let probe = socket_with(
                AddressFamily::INET,
                SocketType::STREAM,
                SocketFlags::CLOEXEC,
                None,
            )?;
            bind(probe, addr)?;
        }
        Ok(Self {
            name_server: addrs[0],
            controller: addrs[1],
            _lock: lock,
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use std::net::TcpListener;

    use super::*;

    fn is_taken(first: u16) -> bool {
        Ports::reserve_at(first).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
    }

    #[test]
    fn a_reserved_block_is_taken_while_nothing_listens() {
        let ports = Ports::reserve().unwrap();
        assert!(is_taken(ports.name_server.port()));
    }

    #[test]
    fn ports_are_found_without_unix_sockets() {
        let restricted = std::thread::spawn(|| {
            testkit::no_io_uring::refuse_unix_sockets();
            Ports::reserve().unwrap().name_server.port()
        });
        assert!(PORTS.contains(&restricted.join().unwrap()));
    }

    #[test]
    fn a_block_is_taken_if_the_port_of_its_status_page_is() {
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(is_taken(other.local_addr().unwrap().port() - 10));
    }
}
