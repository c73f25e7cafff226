//! The kernel's buffers of a stream, which count against the memory limit of a container.

use std::os::fd::AsRawFd;
use std::time::Duration;

use socket2::Socket;

use super::Stream;

impl Stream {
    /// Bytes that the kernel has taken, and keeps until the peer acknowledges them.
    pub(crate) fn unacknowledged_bytes(&self) -> usize {
        unacknowledged_bytes(&self.socket)
    }

    /// Makes the close a reset, which frees these bytes. Otherwise they outlive the socket by minutes.
    pub(crate) fn discard_on_close(&self) {
        // This fails only if the connection is gone, and its bytes with it.
        let _ = self.socket.set_linger(Some(Duration::ZERO));
    }

    /// Lets received bytes take `memory_bytes` in the kernel. If it refuses, the peer only sends slower.
    pub(crate) fn grow_receive_buffer(&self, memory_bytes: usize) {
        grow_receive_buffer(&self.socket, memory_bytes);
    }
}

/// [`Stream::unacknowledged_bytes`] for any socket.
pub(crate) fn unacknowledged_bytes(socket: &Socket) -> usize {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the descriptor is open, and the kernel writes one integer.
    unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    bytes as usize
}

/// [`Stream::grow_receive_buffer`] for any socket.
pub(crate) fn grow_receive_buffer(socket: &Socket, memory_bytes: usize) {
    // The kernel doubles this number.
    let _ = socket.set_recv_buffer_size(memory_bytes / 2);
    // The window keeps the limit that it got from the listener's buffer, unless that is raised too.
    let window = memory_bytes as libc::c_int;
    // SAFETY: the descriptor is open, and the kernel reads one integer.
    unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_WINDOW_CLAMP,
            (&raw const window).cast(),
            size_of_val(&window) as libc::socklen_t,
        )
    };
}
