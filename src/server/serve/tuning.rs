//! The numbers that tune a serving core. Each group names the scenario of loadgen, or the tests, by which
//! to judge a change.

use std::time::Duration;

// Turns of long responses: `overload`, `tests/server/net`.

/// A long response that has waited this long for its turn gets code 2. Java's peers wait three seconds.
pub(super) const TURN_PATIENCE_MS: u64 = 1000;
/// The wait before code 2 while refusals go on. A lasting queue does not drain, so waiting gains nothing.
pub(super) const SHEDDING_PATIENCE_MS: u64 = 100;
/// While refusals go on, this many responses may wait even if none has had a turn lately.
pub(super) const SHEDDING_QUEUE: usize = 8;
/// A long queue is refused in parts, with a check of the sockets in between, so that reads overtake that too.
pub(super) const REFUSALS_PER_CHECK: u32 = 16;
/// A busy core gives up to this many turns at once, while nothing is refused. See also `cold-start`.
pub(super) const TURNS_PER_ROUND: usize = 16;
/// A core that never runs out of more important work gives a turn after this many checks of its sockets.
pub(super) const CHECKS_PER_TURN: u32 = 8;
/// The same while refusals go on, and reads need nearly all of the time.
pub(super) const SHEDDING_CHECKS_PER_TURN: u32 = 64;
/// If a core waits this long for its CPU, all cores give no turn for twice as long.
pub(super) const STARVED_MS: u64 = 15;
/// Pause between two checks whether the network, the memory or the writer has room again.
pub(super) const ROOM_CHECK: Duration = Duration::from_millis(1);

// Late responses: `tests/server/overload/late.rs`.

/// A change that takes this long may cost the connection. Brokers of 4.x wait six seconds.
pub(super) const LATE_CHANGE_MS: u64 = 5000;

// Buffers: `tests/server/overload/memory.rs`.

/// A connection may buffer this much without counting against the budget.
pub(super) const UNCOUNTED_BYTES: usize = 2048;
/// While others wait for memory, a peer may keep its buffers for this long. Java's have given up by then.
pub(super) const HOARDING_MS: u64 = 3000;
/// The shortest time between two checks of a socket that has unsent bytes.
pub(super) const SOCKET_CHECK_MS: u64 = 20;
/// How long the socket of a finished connection may go on sending under a memory limit.
pub(super) const LINGER_MS: u64 = 10_000;
/// Under a memory limit, the receive buffer of a connection that sends large requests.
pub(super) const GROWN_RECEIVE_BYTES: usize = 64 * 1024;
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
/// an old snapshot in memory.
pub(super) const IDLE_SWEEP_MS: u64 = 2000;
/// Overdue connections that are woken without a pause.
pub(super) const WAKES_PER_SLICE: usize = 256;
/// Pause before another attempt to tell the writer about closed connections, when its queue was
/// full.
pub(super) const RETRY_MS: u64 = 2;
/// How often a core returns its free memory to the kernel.
pub(super) const RETURN_MEMORY_MS: u64 = 2000;

// Accepting: `nameserver-restart`, `flapping`, `tests/server/bursts.rs`.

/// A core passes a new connection to another core if it has more than `mean * BALANCE_RATIO +
/// BALANCE_SLACK` connections.
pub(super) const BALANCE_RATIO: f64 = 1.1;
pub(super) const BALANCE_SLACK: f64 = 8.0;
/// Pause after a failed accept, because the next one would fail in the same way.
pub(super) const ACCEPT_PAUSE: Duration = Duration::from_millis(20);
/// A listener's turn ends when the weights of its new connections add up to this.
pub(super) const TURN_WEIGHT: u32 = 32;
/// The weight of a connection that brings [`HEAVY_BYTES`] or more. Any other weighs 1.
pub(super) const HEAVY_WEIGHT: u32 = 8;
/// More than a read has, and less than a broker's usual registration.
pub(super) const HEAVY_BYTES: u64 = 1024;

// Evicting idle connections: `leaking_client_makes_room_for_a_new_broker`.

/// A connection without a request for this long is idle.
pub(super) const IDLE_MS: u64 = 1000;
/// A search visits all connections of the core, so it picks several to evict: one in this many.
pub(super) const CONNECTIONS_PER_CHOSEN: usize = 64;
/// After a search, the next one waits one millisecond per this many connections.
pub(super) const CONNECTIONS_PER_PAUSE_MS: usize = 1000;

// Closing sockets: `zone-loss`, `tests/server/bursts.rs`.

/// Limit of sockets that wait to be closed on one core. Further ones are closed at once.
pub(super) const WAITING_CLOSES: usize = 2048;
/// Sockets that are closed between two checks for requests.
pub(super) const CLOSES_PER_SLICE: usize = 2;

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
