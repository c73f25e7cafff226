//! Tuning constants of admission control. Each section names the loadgen scenarios or the tests to run after
//! a change.

use crate::route::liveness::REGISTRATION_PERIOD_MS;

/// A numerator and a denominator.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ratio(pub(super) usize, pub(super) usize);

impl Ratio {
    #[inline]
    pub(super) const fn of(self, total: usize) -> usize {
        total.saturating_mul(self.0) / self.1
    }
}

// Admission of large responses. Test with the scenarios `overload` and `cold-start`, and `tests/server/net`.

/// Queue timeout for broker list and topic list requests. A request that waits longer gets `SYSTEM_BUSY`. A
/// Java peer gives up after three seconds, so the refusal must arrive well before that.
pub(super) const PERMIT_TIMEOUT_MS: u64 = 1000;
/// Shorter queue timeout, used instead of [`PERMIT_TIMEOUT_MS`] while shedding load. Under sustained overload
/// the queue never empties, so waiting longer gains nothing.
pub(super) const SHEDDING_TIMEOUT_MS: u64 = 100;
/// How long overload handling stays active after a refusal, an eviction or a denied allocation. For example,
/// after one refused request, a queue keeps shedding load for this long.
pub(super) const COOLDOWN_MS: u64 = 1000;
/// Batch size for requests that need a large response, such as a broker list. One event-loop iteration admits
/// or refuses at most this many.
pub(crate) const PERMITS_PER_BATCH: usize = 16;
/// Maximum number of times that a broker list or topic list request yields to other work. The limit prevents
/// starvation on a busy core.
pub(super) const MAX_YIELDS: usize = 8;
/// Higher yield limit, used instead of [`MAX_YIELDS`] while shedding load.
pub(super) const MAX_YIELDS_SHEDDING: usize = 64;
/// Threshold for detecting CPU starvation. If a yield takes this long, we assume that the kernel descheduled
/// the thread.
pub(super) const STARVED_MS: u64 = 15;
/// Backoff multiplier after CPU starvation. For example, if a thread was descheduled for 20 ms, broker list
/// and topic list requests pause for 40 ms.
pub(super) const STARVED_PAUSE_FACTOR: u64 = 2;
/// Maximum backoff after CPU starvation.
pub(super) const MAX_PAUSE_MS: u64 = 100;

// Late responses. Test with `tests/server/overload/late.rs`.

/// Threshold for detecting an undelivered response. If a closed connection has more unacknowledged bytes than
/// this, we assume that the peer missed a response. Fewer bytes may be just a TLS close_notify.
pub(super) const CLOSE_NOTIFY_BYTES: usize = 32;
/// Maximum grace period after a backlog in the accept queue. Every live broker registers within this time.
pub(super) const MAX_ACCEPT_GRACE_MS: u64 = REGISTRATION_PERIOD_MS;

// Memory. Test with `tests/pure/policy` and `tests/server/overload`.

/// Memory accounting ignores a connection's buffers up to this size. Each connection is already charged a
/// fixed amount, which covers them.
pub(super) const UNTRACKED_BYTES: usize = 2048;
/// Memory accounting ignores a socket's send queue up to this size. Applies only while memory is plentiful.
pub(super) const UNTRACKED_SEND_BYTES: usize = 16 * 1024;
/// Size limit for requests that never wait for memory, such as heartbeats and route reads. Under memory
/// pressure, the server must reserve memory before it reads a larger request.
pub(super) const SHORT_REQUEST_BYTES: usize = 1024;
/// Maximum time that an incoming frame waits for memory before it is refused. A registering broker waits
/// longer than this, so the broker still receives the refusal.
pub(super) const FRAME_TIMEOUT_MS: u64 = 3000;
/// Time that an incoming frame waits for memory before idle clients are evicted to make it fit. The delay
/// lets every core count its idle clients. Each core then evicts the same fraction of them.
pub(super) const EVICTION_DELAY_MS: u64 = 500;
/// Time limit for evicting clients to make one incoming frame fit into memory. Without a limit, evictions
/// might never end, because new clients can keep taking the freed memory.
pub(super) const EVICTION_TIMEOUT_MS: u64 = 6000;
/// Slow consumer timeout under memory pressure. A peer is evicted if it takes this long to read its responses
/// or to finish sending a request. The value matches a Java peer's timeout for read requests.
pub(crate) const SLOW_CONSUMER_MS: u64 = 3000;
/// Initial size of a socket's receive buffer. Also the minimum memory reserved for sending a large response.
pub(super) const SOCKET_BYTES: usize = 128 * 1024;
/// The server leaves a socket's receive buffer to the kernel's autotuning if the round-trip time is at least
/// this long. Sizing the buffer manually costs extra round trips, which is too slow for a distant peer.
pub(super) const DISTANT_US: u64 = 5000;
/// A connection without a request for this long is idle.
pub(crate) const IDLE_MS: u64 = 1000;
/// Sizes the cache of eviction candidates. For example, a core with 6,400 connections caches 100 candidates.
/// Without the cache, each eviction would scan all connections.
pub(super) const CONNECTIONS_PER_CANDIDATE: usize = 64;
/// Pause after a scan that found no eviction candidate.
pub(super) const SCAN_BACKOFF_MS: u64 = 10;
/// An IP address with more than this share of a core's clients is "dominant": its clients are evicted first.
pub(super) const DOMINANT_SHARE: Ratio = Ratio(1, 2);
/// Number of recently opened connections to consider for eviction when no client is idle.
pub(super) const NEWEST_CONNECTIONS: usize = 16;
