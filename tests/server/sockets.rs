//! The kernel's table of TCP sockets.

use std::fs;

use testkit::harness::Server;

/// Values of [`Socket::state`].
pub(crate) const SYN_SENT: u8 = 0x02;
pub(crate) const LISTEN: u8 = 0x0A;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Socket {
    pub(crate) local_port: u16,
    pub(crate) remote_port: u16,
    pub(crate) state: u8,
    pub(crate) unsent_bytes: usize,
    pub(crate) unread_bytes: usize,
}

/// All IPv4 sockets in the server's network namespace, closed ones included. Empty once the server has ended.
pub(crate) fn tcp_sockets(server: &Server) -> Vec<Socket> {
    let table = fs::read_to_string(format!("/proc/{}/net/tcp", server.pid())).unwrap_or_default();
    let parse = |line: &str| {
        let columns = Vec::from_iter(line.split_whitespace());
        let pair = |column: usize| {
            let (first, second) = columns[column].split_once(':').unwrap();
            [first, second].map(|hex| usize::from_str_radix(hex, 16).unwrap())
        };
        Socket {
            local_port: pair(1)[1] as u16,
            remote_port: pair(2)[1] as u16,
            state: u8::from_str_radix(columns[3], 16).unwrap(),
            unsent_bytes: pair(4)[0],
            unread_bytes: pair(4)[1],
        }
    };
    table.lines().skip(1).map(parse).collect()
}
