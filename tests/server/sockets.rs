//! The kernel's table of TCP sockets.

use std::fs;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Socket {
    pub(crate) local_port: u16,
    pub(crate) remote_port: u16,
    pub(crate) unsent_bytes: usize,
    pub(crate) unread_bytes: usize,
}

/// All IPv4 sockets of the network namespace, closed ones included.
pub(crate) fn tcp_sockets() -> Vec<Socket> {
    let table = fs::read_to_string("/proc/net/tcp").unwrap();
    let parse = |line: &str| {
        let columns = Vec::from_iter(line.split_whitespace());
        let pair = |column: usize| {
            let (first, second) = columns[column].split_once(':').unwrap();
            [first, second].map(|hex| usize::from_str_radix(hex, 16).unwrap())
        };
        Socket {
            local_port: pair(1)[1] as u16,
            remote_port: pair(2)[1] as u16,
            unsent_bytes: pair(4)[0],
            unread_bytes: pair(4)[1],
        }
    };
    table.lines().skip(1).map(parse).collect()
}
