//! Tells systemd how the server is doing, for a service with `Type=notify`, and uses its descriptor
//! store.

use std::env;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::BorrowedFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};

/// The server accepts connections.
pub(crate) const READY: &str = "READY=1";
/// The server finishes its requests, and then ends.
pub(crate) const STOPPING: &str = "STOPPING=1";
/// The server still runs. systemd kills a service that does not say so within `WatchdogSec`.
pub(crate) const ALIVE: &str = "WATCHDOG=1";
/// Descriptors in one message (`SCM_MAX_FD`).
const MAX_FDS: usize = 253;

/// Does nothing if the server was not started by systemd. Errors are ignored: systemd then reports
/// that it heard nothing.
pub(crate) fn notify(state: &str) {
    let _ = send(state, &[]);
}

/// Asks systemd to keep copies of `fds` for the next process. Returns whether the request was sent.
pub(crate) fn store(name: &str, fds: &[BorrowedFd<'_>]) -> bool {
    let message = format!("FDSTORE=1\nFDNAME={name}");
    fds.chunks(MAX_FDS).all(|fds| send(&message, fds).is_ok())
}

/// Asks systemd to close its descriptors of this name.
pub(crate) fn unstore(name: &str) {
    notify(&format!("FDSTOREREMOVE=1\nFDNAME={name}"));
}

fn send(message: &str, fds: &[BorrowedFd<'_>]) -> io::Result<usize> {
    let path = env::var_os("NOTIFY_SOCKET").ok_or(io::ErrorKind::NotFound)?;
    let address = match path.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name),
        None => SocketAddr::from_pathname(&path),
    }?;
    let socket = UnixDatagram::unbound()?;
    socket.connect_addr(&address)?;
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_FDS))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !fds.is_empty() {
        control.push(SendAncillaryMessage::ScmRights(fds));
    }
    let bytes = [IoSlice::new(message.as_bytes())];
    Ok(sendmsg(&socket, &bytes, &mut control, SendFlags::NOSIGNAL)?)
}
