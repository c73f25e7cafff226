//! A SOCKS5 proxy for one broker, which can cut it off from some ports without root.
//!
//! A relay in `controllerAddr` would not do, because brokers learn the leader's own address.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

const NO_AUTHENTICATION: [u8; 2] = [5, 0];
const CONNECTED: [u8; 10] = [5, 0, 0, 1, 0, 0, 0, 0, 0, 0];
const HOST_NAME: u8 = 3;

pub(super) struct Firewall {
    address: SocketAddr,
    blocked_ports: Arc<Mutex<Vec<u16>>>,
}

impl Firewall {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let firewall = Self {
            address: listener.local_addr().unwrap(),
            blocked_ports: Arc::default(),
        };
        let blocked = Arc::clone(&firewall.blocked_ports);
        thread::spawn(move || {
            for broker in listener.incoming().flatten() {
                let blocked = Arc::clone(&blocked);
                thread::spawn(move || serve(&broker, &blocked));
            }
        });
        firewall
    }

    /// The line for the broker's configuration.
    pub(super) fn setting(&self) -> String {
        let proxies = serde_json::json!({"0.0.0.0/0": {"addr": self.address.to_string()}});
        format!("socksProxyConfig={proxies}")
    }

    /// Connections to these ports are closed when they next carry data.
    pub(super) fn block_only(&self, ports: Vec<u16>) {
        *self.blocked_ports.lock().unwrap() = ports;
    }
}

fn serve(mut broker: &TcpStream, blocked: &Mutex<Vec<u16>>) -> io::Result<()> {
    let port = read_destination_port(broker)?;
    let server = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    broker.write_all(&CONNECTED)?;
    let forward = |mut from: &TcpStream, mut to: &TcpStream| {
        let mut buffer = [0; 16_384];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let is_blocked = blocked.lock().unwrap().contains(&port);
            if is_blocked || to.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        to.shutdown(Shutdown::Both)
    };
    thread::scope(|scope| {
        scope.spawn(|| forward(&server, broker));
        forward(broker, &server)
    })
}

/// The handshake of RFC 1928. The host is ignored, because all programs listen on 127.0.0.1.
fn read_destination_port(mut broker: &TcpStream) -> io::Result<u16> {
    let mut read = move |length: u8| {
        let mut bytes = vec![0; length.into()];
        broker.read_exact(&mut bytes).map(|()| bytes)
    };
    let methods = read(2)?[1];
    read(methods)?;
    broker.write_all(&NO_AUTHENTICATION)?;
    let host_bytes = match read(4)?[3] {
        HOST_NAME => read(1)?[0],
        _ => 4,
    };
    read(host_bytes)?;
    let port = read(2)?;
    Ok(u16::from_be_bytes([port[0], port[1]]))
}
