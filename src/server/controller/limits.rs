//! What peers can make the controller's port spend. `docs/limits.md` lists these limits.

use std::time::Duration;

use super::replica::MAX_PEER_MESSAGE_BYTES;
use crate::settings::limits::Limits;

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
const BUFFERED_BYTES: usize = 64 * MIB;
/// The same for the addresses of other controllers.
const PEER_BUFFERED_BYTES: usize = 256 * MIB;
/// Time in which a larger frame must arrive, and in which a peer must read its responses.
pub(super) const TRANSFER_TIME: Duration = Duration::from_secs(30);
/// Requests of one connection that wait for their responses.
pub(super) const IN_FLIGHT_REQUESTS: usize = 1024;
/// Frames of all requests that wait for the log.
const QUEUED_BYTES: usize = 32 * MIB;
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
/// Pages of the store. redb's default is 1 GiB, but only the newest entries are read more than once.
const CACHE_BYTES: usize = 2 * MIB;

/// The limits in bytes, which shrink with the NameServer's under a memory limit.
#[derive(Clone, Copy)]
pub(super) struct Budgets {
    pub(super) buffered_bytes: usize,
    pub(super) peer_buffered_bytes: usize,
    pub(super) queued_bytes: usize,
    pub(super) cache_bytes: usize,
}

impl Budgets {
    pub(super) fn within(limits: &Limits) -> Self {
        let full = Limits::default().kept_total_bytes;
        let scale = |bytes: usize| bytes * limits.kept_total_bytes.min(full) / full;
        Self {
            buffered_bytes: scale(BUFFERED_BYTES).max(REQUEST_BYTES),
            peer_buffered_bytes: scale(PEER_BUFFERED_BYTES)
                .max(MAX_PEER_MESSAGE_BYTES + SMALL_FRAME_BYTES),
            queued_bytes: scale(QUEUED_BYTES).max(REQUEST_BYTES),
            cache_bytes: scale(CACHE_BYTES).max(CACHE_BYTES / 8),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budgets_shrink_with_the_memory_but_keep_room_for_the_largest_frame() {
        let in_kib = |kept_mib| {
            let it = Budgets::within(&Limits {
                kept_total_bytes: kept_mib * MIB,
                ..Limits::default()
            });
            [
                it.buffered_bytes,
                it.peer_buffered_bytes,
                it.queued_bytes,
                it.cache_bytes,
            ]
            .map(|bytes| bytes / KIB)
        };
        assert_eq!(in_kib(512), [65_536, 262_144, 32_768, 2048]);
        assert_eq!(in_kib(2048), in_kib(512));
        assert_eq!(in_kib(128), [16_384, 65_536, 8192, 512]);
        assert_eq!(in_kib(4), [1028, 15_364, 1028, 256]);
    }
}
