//! What peers can make the controller's port spend. `docs/limits.md` lists these limits.

use std::time::Duration;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Connections that only other controllers may open when the port is full.
pub(super) const RESERVED_CONNECTIONS: usize = 64;
/// Frames and unsent responses up to this size need no memory from a budget, so no stranger can keep a
/// broker from its heartbeats and elections.
pub(super) const SMALL_FRAME_BYTES: usize = 4 * KIB;
/// The largest request is a list of broker names (1006).
pub(super) const REQUEST_BYTES: usize = MIB + SMALL_FRAME_BYTES;
/// Larger frames and unsent responses of all brokers and tools.
pub(super) const BUFFERED_BYTES: usize = 64 * MIB;
/// The same for the addresses of other controllers.
pub(super) const PEER_BUFFERED_BYTES: usize = 256 * MIB;
/// Time in which a larger frame must arrive, and in which a peer must read its responses.
pub(super) const TRANSFER_TIME: Duration = Duration::from_secs(30);
/// Requests of one connection that wait for their responses.
pub(super) const IN_FLIGHT_REQUESTS: usize = 1024;
/// Frames of all requests that wait for the log.
pub(super) const QUEUED_BYTES: usize = 32 * MIB;
/// Frames of the requests that are decided at once. Heartbeats wait meanwhile.
pub(super) const BATCH_BYTES: usize = MIB;
/// Settings updates, exports and removals of peers that are in progress.
pub(super) const COMMANDS: usize = 8;
/// Connections to one other controller. Each carries one call at a time.
pub(super) const CALLS_TO_PEER: usize = 32;
/// Notices that wait for one broker. A further one replaces the oldest, which it outdates.
pub(super) const NOTICES_TO_BROKER: usize = 16;
/// Host names of brokers that are looked up at once. The lookups share their threads with the store.
pub(super) const NAME_LOOKUPS: usize = 32;
