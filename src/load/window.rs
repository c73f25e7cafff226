//! Sizes the receive buffers of sockets that carry large frames, where the kernel charges them to the limit.
//!
//! The kernel grows such a buffer and never shrinks it, and all brokers may fill theirs at once, faster than
//! the server can react. So beyond an eighth of the limit, buffers follow the rest of their frame. That costs a
//! few round trips, so distant peers are exempt. Shrinking a buffer only after the frame would be too late: the
//! peer would still know the wide window, and its packets would be dropped.

use std::sync::atomic::Ordering::Relaxed;

use super::memory::Need;
use super::tuning::{DISTANT_US, SOCKET_BYTES};
use super::{Load, Meter, Socket};

#[derive(Clone, Copy, Debug)]
pub(super) enum Window {
    /// The kernel chooses the size. The frames so far can take this much more than a new socket holds.
    Tuned(usize),
    Fixed,
}

impl Default for Window {
    fn default() -> Self {
        Self::Tuned(0)
    }
}

impl Load {
    /// Call this after each grant, when a frame has memory for `granted_bytes` of its `total_bytes`.
    pub(super) fn size_window(
        &self,
        meter: &Meter,
        socket: &impl Socket,
        granted_bytes: usize,
        total_bytes: usize,
    ) {
        let Some(limit) = self.limit_bytes().filter(|_| self.charges_sockets()) else {
            return;
        };
        let was_tuned = matches!(meter.window.get(), Window::Tuned(_));
        if let Window::Tuned(counted) = meter.window.get() {
            let more = total_bytes.saturating_sub(SOCKET_BYTES + counted);
            // Registrations grow a little with each topic, and a tuned window cannot be taken back.
            if more <= counted / 2 || socket.round_trip_us() >= DISTANT_US {
                return;
            }
            let add = |all: usize| Some(all + more).filter(|all| *all <= limit / 8);
            if self
                .window_bytes
                .fetch_update(Relaxed, Relaxed, add)
                .is_ok()
            {
                return meter.window.set(Window::Tuned(counted + more));
            }
            self.release_window(meter);
        }
        // It grows faster than TCP's slow start, but not for a frame that is merely announced.
        let rest = total_bytes - granted_bytes;
        let wanted = SOCKET_BYTES + rest.min(4 * granted_bytes);
        let current = socket.receive_buffer_bytes();
        let has_room = wanted <= current + self.room_in_limit(Need::Frames).min(wanted)
            || self.budgets.frames.is_overdrawn_by(meter.id);
        let bytes = if has_room { wanted } else { current };
        if was_tuned || rest == 0 || bytes.abs_diff(current) > current / 4 {
            socket.fix_receive_buffer(bytes);
        }
    }

    pub(super) fn release_window(&self, meter: &Meter) {
        if let Window::Tuned(counted @ 1..) = meter.window.replace(Window::Fixed) {
            self.window_bytes.fetch_sub(counted, Relaxed);
        }
    }
}
