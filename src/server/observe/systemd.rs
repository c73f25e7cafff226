//! Tells systemd how the server is doing, for a service with `Type=notify`.

use std::env;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Accepts connections.
pub(crate) const READY: &str = "READY=1";
/// Finishes requests, and then ends.
pub(crate) const STOPPING: &str = "STOPPING=1";
/// Still runs. systemd kills a service that does not say so within `WatchdogSec`.
pub(crate) const ALIVE: &str = "WATCHDOG=1";

/// Does nothing if the server was not started by systemd. Errors are ignored: systemd then reports
/// that it heard nothing.
pub(crate) fn notify(state: &str) {
    if let Some(socket) = env::var_os("NOTIFY_SOCKET") {
        let _ = send(socket.as_bytes(), state);
    }
}

fn send(socket: &[u8], state: &str) -> io::Result<usize> {
    let address = match socket.strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name),
        None => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(socket)),
    }?;
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address)
}
