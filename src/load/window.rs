//! Sizes the receive buffers of sockets that carry large frames. This applies only under cgroup v2, which
//! charges socket buffers to the memory limit.
//!
//! The kernel's autotuning grows a buffer but never shrinks it. If all brokers filled their buffers at once,
//! the server could run out of memory. Autotuned buffers therefore share a budget. Once the budget is used
//! up, the server sizes further buffers manually, to fit the rest of each frame. Manual sizing costs a few
//! round trips, so connections with a high RTT keep autotuning.
//!
//! The server must shrink a buffer while the frame is still arriving. Any later, TCP would already have
//! advertised a large receive window. The peer's next packets would overflow the buffer and be dropped.

use std::sync::atomic::Ordering::Relaxed;

use super::tuning::{DISTANT_US, Ratio, SOCKET_BYTES};
use super::watermarks::Watermark;
use super::{Load, Meter, Socket};

/// Share of the memory limit that the kernel's autotuning may add to all receive buffers together.
const AUTOTUNING_BUDGET: Ratio = Ratio(1, 8);
/// Lets an autotuned buffer grow by another 50 % without a new charge to `AUTOTUNING_BUDGET`. A broker's
/// registration grows slightly with each new topic, and that should not disable autotuning.
const GROWTH_TOLERANCE: Ratio = Ratio(1, 2);
/// The server reserves heap memory for a frame in steps, as its bytes arrive. A manually sized socket buffer
/// may grow by at most this multiple of that reservation. The cap does not slow the sender, because TCP slow
/// start only doubles its rate per round trip.
const GROWTH_FACTOR: usize = 4;
/// Minimum relative change for resizing a receive buffer. Smaller changes are skipped to save system calls.
const MIN_RESIZE: Ratio = Ratio(1, 4);

#[derive(Clone, Copy, Debug)]
pub(super) enum Window {
    /// Autotuned by the kernel. The value is the expected growth of the buffer in bytes.
    Tuned(usize),
    Fixed,
}

impl Default for Window {
    fn default() -> Self {
        Self::Tuned(0)
    }
}

impl Load {
    /// Resizes the socket's receive buffer for an incoming frame of `total_bytes`. Memory for a frame is
    /// reserved in steps, and `granted_bytes` is the amount so far. Call this after each step.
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
            if more <= GROWTH_TOLERANCE.of(counted) || socket.round_trip_us() >= DISTANT_US {
                return;
            }
            let add =
                |all: usize| Some(all + more).filter(|all| *all <= AUTOTUNING_BUDGET.of(limit));
            if self.window_bytes.try_update(Relaxed, Relaxed, add).is_ok() {
                return meter.window.set(Window::Tuned(counted + more));
            }
            self.release_window(meter);
        }
        // Grow the receive buffer only as the frame arrives, so that a peer cannot get a large buffer just by
        // announcing a large frame.
        let rest = total_bytes - granted_bytes;
        let wanted = SOCKET_BYTES + rest.min(GROWTH_FACTOR * granted_bytes);
        let current = socket.receive_buffer_bytes();
        let has_capacity = wanted
            <= current + self.headroom_in_limit(Watermark::Frames).min(wanted)
            || self.budgets.frames.is_overdrawn_by(meter.id);
        let bytes = if has_capacity { wanted } else { current };
        if was_tuned || rest == 0 || bytes.abs_diff(current) > MIN_RESIZE.of(current) {
            socket.fix_receive_buffer(bytes);
        }
    }

    pub(super) fn release_window(&self, meter: &Meter) {
        if let Window::Tuned(counted @ 1..) = meter.window.replace(Window::Fixed) {
            self.window_bytes.fetch_sub(counted, Relaxed);
        }
    }
}
