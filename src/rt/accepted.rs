//! Asks the kernel about a socket that was just accepted.

use std::os::fd::{AsRawFd, BorrowedFd};

/// `TCP_ESTABLISHED` of `tcp_states.h`.
const ESTABLISHED: u8 = 1;

pub(crate) struct Accepted {
    /// How long the socket has waited in its listener's queue.
    pub(crate) age_ms: u64,
    pub(crate) is_closed_by_peer: bool,
}

/// The age is right only as long as nothing has been sent.
pub(crate) fn inspect_accepted(socket: BorrowedFd<'_>) -> Option<Accepted> {
    // SAFETY: `tcp_info` consists of integers, for which zero is a valid value.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let mut length = size_of_val(&info) as libc::socklen_t;
    // SAFETY: the descriptor is open, and the kernel writes at most `length` bytes to `info`.
    let result = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            (&raw mut info).cast(),
            &mut length,
        )
    };
    (result == 0).then_some(Accepted {
        age_ms: u64::from(info.tcpi_last_data_sent),
        is_closed_by_peer: info.tcpi_state != ESTABLISHED,
    })
}
