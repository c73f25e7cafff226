//! Ports for servers, and ports at which no server answers.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::sync::atomic::{AtomicU16, Ordering};
use std::{io, thread};

use socket2::{Domain, Socket, Type};

/// Ports that each server reserves, because it also uses a few neighbours of its port.
const BLOCK: u16 = 16;
/// Below the ports of outgoing connections, so that a server which restarts finds its port free.
const PORTS: Range<u16> = 20_000..32_000;
/// A prime number, larger than the number of blocks in one run.
const STRIDE: u64 = 151;
/// Position of the port in its block. A broker also uses the ports two below and one above, and our
/// server the one ten above.
const PLACE: u16 = 2;

/// Number of port blocks that this process has tried. So two tests in it never get the same port,
/// even before a server listens there.
static LOOKED_AT: AtomicU16 = AtomicU16::new(0);

/// A port for each of `N` servers, with free neighbours.
pub fn free_ports<const N: usize>() -> [u16; N] {
    // Another process begins at another place, even if its id is the next one. So it rarely meets our blocks.
    let blocks = (PORTS.end - PORTS.start) / BLOCK;
    let first = u64::from(std::process::id()) * STRIDE % u64::from(blocks);
    let first = u16::try_from(first).unwrap();
    let mut free = std::iter::repeat_with(|| LOOKED_AT.fetch_add(1, Ordering::Relaxed))
        .take_while(|offset| *offset < blocks)
        .map(|offset| PORTS.start + (first + offset) % blocks * BLOCK)
        .filter(|block| is_free(*block) && claim(*block));
    std::array::from_fn(|_| free.next().unwrap_or_else(|| panic!("no free ports")) + PLACE)
}

/// Checks all addresses, because brokers listen on all.
fn is_free(block: u16) -> bool {
    (block..block + BLOCK).all(|port| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).is_ok())
}

/// Binds the last port of the block until this process ends. Other test processes then skip the block, even
/// while its server is starting or stopped.
fn claim(block: u16) -> bool {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    let last = SocketAddr::from((Ipv4Addr::UNSPECIFIED, block + BLOCK - 1));
    let is_claimed = socket.bind(&last.into()).is_ok();
    if is_claimed {
        std::mem::forget(socket);
    }
    is_claimed
}

/// An address that refuses connections. So do its neighbours, because `why` also tries the port of the status page.
pub fn refusing_address() -> SocketAddr {
    let [port] = free_ports();
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// A listener whose queue is full, so the kernel ignores new connections, which try again.
pub struct Unreachable {
    pub listener: TcpListener,
    _queued: TcpStream,
}

impl Unreachable {
    pub fn new() -> Self {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        socket.bind(&any_port.into()).unwrap();
        socket.listen(0).unwrap();
        let listener = TcpListener::from(socket);
        let _queued = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        Self { listener, _queued }
    }
}

/// Returns an address that forwards its connections to the targets in turn.
pub fn load_balancer(targets: [SocketAddr; 2]) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let balancer = listener.local_addr().unwrap();
    thread::spawn(move || {
        for (client, target) in listener.incoming().flatten().zip(targets.iter().cycle()) {
            let server = TcpStream::connect(target).unwrap();
            for ends in [[&client, &server], [&server, &client]] {
                let [mut from, mut to] = ends.map(|end| end.try_clone().unwrap());
                thread::spawn(move || io::copy(&mut from, &mut to));
            }
        }
    });
    balancer
}
