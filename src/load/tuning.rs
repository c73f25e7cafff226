//! The numbers of the policy. Each group names the scenario of loadgen, or the tests, by which to judge a
//! change.

// Turns of long responses: `overload`, `cold-start`, `tests/server/net`.

/// A list that has waited this long for its turn gets code 2. Java's peers wait three seconds.
pub(super) const TURN_PATIENCE_MS: u64 = 1000;
/// The wait before code 2 while refusals go on. A lasting queue does not drain, so waiting gains nothing.
pub(super) const SHEDDING_PATIENCE_MS: u64 = 100;
/// So many long responses are begun or refused between two checks of the sockets.
pub(crate) const TURNS_PER_ROUND: usize = 16;
/// A core that never runs out of more important work gives a turn after this many checks of its sockets.
/// While refusals go on, it waits for the square of this number.
pub(super) const CHECKS_PER_TURN: usize = 8;
/// If a core waits this long for its CPU, all cores give no turn for twice as long.
pub(super) const STARVED_MS: u64 = 15;

// Late responses: `tests/server/overload/late.rs`.

/// Up to this many undelivered bytes may be a TLS close_notify instead of a response.
pub(super) const CLOSE_NOTIFY_BYTES: usize = 32;

// Memory: `tests/pure/policy`, `tests/server/overload`.

/// Buffered bytes of a connection up to this size count as a part of the connection itself.
pub(super) const UNCOUNTED_BYTES: usize = 2048;
/// How long a peer may keep memory that others want, and how long a frame waits for memory that does not
/// exist. Java's peers have given up on a read by then, but not on a registration.
pub(crate) const HOARDING_MS: u64 = 3000;
/// The receive buffer of a new socket, and the most that a slow reader keeps of a shared body.
pub(super) const SOCKET_BYTES: usize = 128 * 1024;
/// A peer with a longer round trip needs the window that the kernel finds for it.
pub(super) const DISTANT_US: u64 = 5000;
/// A connection without a request for this long is idle.
pub(crate) const IDLE_MS: u64 = 1000;
/// A search for idle connections visits all of a core, so it picks several: one in this many.
pub(super) const CONNECTIONS_PER_CHOSEN: usize = 64;
/// If none is idle, one of so many new connections gives way.
pub(super) const NEWEST_CONNECTIONS: usize = 16;
