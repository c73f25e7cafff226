//! The numbers that tune a serving core. Each group names the scenario of loadgen, or the tests, by which
//! to judge a change.

use std::time::Duration;

// Buffers: `reads`, `tests/server/overload/memory.rs`.

/// Pause between two checks whether the memory or the writer has room again, or whether the listeners have closed.
pub(super) const RETRY: Duration = Duration::from_millis(1);
/// The shortest time between two checks of a socket, and the pause of a listener that cannot accept.
pub(super) const SOCKET_CHECK_MS: u64 = 20;
/// A TLS record with its header and its tag.
pub(super) const RECORD_BYTES: usize = 17 * 1024;
/// Limits the memory of a core's spare parcels, and that of its spare output buffer.
pub(super) const SPARE_BYTES: usize = 1024 * 1024;
/// Size of one receive. Only parts of large frames are received into other buffers.
pub(super) const RECEIVE_BYTES: usize = 64 * 1024;

// Sweeps: `steady`.

/// Time between two checks of silent connections.
pub(super) const SWEEP_MS: u64 = 250;
/// Time between two sweeps of a core without connections. Also the longest time for which it keeps
/// an old snapshot or free memory.
pub(super) const IDLE_SWEEP_MS: u64 = 2000;

// Accepting: `nameserver-restart`, `flapping`, `tests/server/bursts.rs`.

/// A core passes a new connection to another core if it has so many more than the mean.
pub(super) const BALANCE_SLACK: usize = 8;
/// A listener's turn ends when the weights of its new connections add up to this.
pub(super) const TURN_WEIGHT: u32 = 32;
/// The weight of a connection that brings [`HEAVY_BYTES`] or more. Any other weighs 1.
pub(super) const HEAVY_WEIGHT: u32 = 8;
/// More than a read has, and less than a broker's usual registration.
pub(super) const HEAVY_BYTES: u64 = 1024;

// TLS handshakes: `nameserver-restart --tls`, `tests/server/floods.rs`.

/// So many steps within [`FLOOD_TIME`] are a flood. Fewer delay less than 1 % of the route reads.
pub(super) const FLOOD_STEPS: usize = 8;
pub(super) const FLOOD_TIME: Duration = Duration::from_secs(1);
/// If the thread has not finished a step within this time, the CPU has no idle time. Then the core
/// computes steps itself, so that clients can still connect.
pub(super) const THREAD_TIMEOUT: Duration = Duration::from_millis(10);
/// While the thread is late, the core computes for this long and then pauses for as long. Without
/// pauses a flood would leave no idle time, and the thread would stay late.
pub(super) const HANDSHAKE_PAUSE: Duration = Duration::from_millis(2);
