//! Asks the kernel about the state of a TCP connection.

use std::mem::offset_of;
use std::os::fd::{AsRawFd, BorrowedFd};

/// `TCP_ESTABLISHED` of `tcp_states.h`.
const ESTABLISHED: u8 = 1;

/// A round trip that takes this much longer than twice the shortest one has waited in a queue.
const QUEUED_US: u64 = 50_000;

pub(crate) struct Accepted {
    /// How long the socket has waited in its listener's queue.
    pub(crate) age_ms: u64,
    pub(crate) is_closed_by_peer: bool,
}

/// The age is right only as long as nothing has been sent.
pub(crate) fn inspect_accepted(socket: BorrowedFd<'_>) -> Option<Accepted> {
    let (info, _) = read(socket)?;
    Some(Accepted {
        age_ms: u64::from(info.tcpi_last_data_sent),
        is_closed_by_peer: info.tcpi_state != ESTABLISHED,
    })
}

/// Whether the unsent bytes of a full socket wait for the peer to read, and not for the network.
pub(super) fn waits_for_reader(socket: BorrowedFd<'_>) -> bool {
    let Some((info, length)) = read(socket) else {
        return false;
    };
    let segments = u64::from(info.tcpi_unacked);
    // Linux before 5.4 does not report the peer's window.
    if segments == 0 || length <= offset_of!(libc::tcp_info, tcpi_snd_wnd) {
        return segments == 0;
    }
    let fills_window = (segments + 1) * u64::from(info.tcpi_snd_mss) > info.tcpi_snd_wnd.into();
    // The long queue of a full link can also hold a whole window.
    fills_window && u64::from(info.tcpi_rtt) <= 2 * u64::from(info.tcpi_min_rtt) + QUEUED_US
}

pub(super) fn round_trip_us(socket: BorrowedFd<'_>) -> u64 {
    read(socket).map_or(0, |(info, _)| info.tcpi_min_rtt.into())
}

/// Also returns the number of bytes that the kernel has filled in.
fn read(socket: BorrowedFd<'_>) -> Option<(libc::tcp_info, usize)> {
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
    (result == 0).then_some((info, length as usize))
}
