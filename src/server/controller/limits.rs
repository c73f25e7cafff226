//! Resource limits of the controller's port. `docs/reference/limits.md` lists these limits.

use std::time::Duration;

use super::replica::MAX_PEER_MESSAGE_BYTES;
use crate::controller;
use crate::server::shared::Shared;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Connections that only other controllers may open when the port is full.
pub(super) const RESERVED_CONNECTIONS: usize = 64;
/// Frames and unsent responses up to this size need no memory from a budget, so no unknown peer can
/// block a broker's heartbeats and elections.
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
/// The names of the groups whose masters a controller reports as unheard.
pub(super) const REPORT_BYTES: usize = 64 * KIB;
/// Heartbeats that wait to be relayed. Requests have a queue of the same size.
const RELAY_QUEUE_BYTES: usize = 8 * MIB;
/// Notices that wait for one broker. A further one replaces the oldest, which it outdates.
pub(super) const NOTICES_TO_BROKER: usize = 16;
/// Time from a broker's heartbeat to the reminder of its master. Later, another broker may have the address.
pub(super) const REMINDER_TIME: Duration = Duration::from_secs(1);
/// Host names of brokers that are looked up at once. The lookups share their threads with the store.
pub(super) const NAME_LOOKUPS: usize = 32;
/// Pages of the store. redb's default is 1 GiB, but only the newest entries are read more than once.
const CACHE_BYTES: usize = 2 * MIB;

/// Under a memory limit, the size of each buffer in the kernel for a connection from another controller.
pub(super) const PEER_SOCKET_BYTES: usize = 128 * KIB;

/// The connections that get [`PEER_SOCKET_BYTES`]. They take up to 1/32 of the memory limit.
pub(super) fn peer_sockets(shared: &Shared) -> usize {
    shared.fit_to_memory(RESERVED_CONNECTIONS, 32 * 2 * PEER_SOCKET_BYTES)
}

/// The largest JSON body. Parsing takes up to about 32 times its size.
pub(super) fn parsed_body_bytes(shared: &Shared) -> usize {
    shared.fit_to_memory(REQUEST_BYTES, 512)
}

/// The limits of the rules, within the memory limit. In memory and in reports, the state takes several
/// times its stored size.
pub(super) fn of_rules(shared: &Shared) -> controller::Limits {
    let ample = controller::Limits::default();
    controller::Limits {
        state_bytes: shared.fit_to_memory(ample.state_bytes, 128),
        heartbeat_senders: shared.fit_to_memory(ample.heartbeat_senders, 32 * KIB),
        response_bytes: shared.fit_to_memory(ample.response_bytes, 64),
        ..ample
    }
}

const AMPLE_LIMIT_BYTES: usize = 5632 * MIB;

/// The limits in bytes, which shrink in proportion to a memory limit below [`AMPLE_LIMIT_BYTES`].
#[derive(Clone, Copy)]
pub(super) struct Budgets {
    pub(super) buffered_bytes: usize,
    pub(super) peer_buffered_bytes: usize,
    pub(super) queued_bytes: usize,
    pub(super) relay_queue_bytes: usize,
    pub(super) cache_bytes: usize,
}

impl Budgets {
    pub(super) fn within(limit_bytes: Option<usize>) -> Self {
        let limit_bytes = limit_bytes.unwrap_or(usize::MAX).min(AMPLE_LIMIT_BYTES);
        let scale = |bytes: usize| bytes * limit_bytes / AMPLE_LIMIT_BYTES;
        Self {
            buffered_bytes: scale(BUFFERED_BYTES).max(REQUEST_BYTES),
            peer_buffered_bytes: scale(PEER_BUFFERED_BYTES)
                .max(MAX_PEER_MESSAGE_BYTES + SMALL_FRAME_BYTES),
            queued_bytes: scale(QUEUED_BYTES).max(REQUEST_BYTES),
            relay_queue_bytes: scale(RELAY_QUEUE_BYTES).max(controller::RELAY_BATCH_BYTES / 4),
            cache_bytes: scale(CACHE_BYTES).max(CACHE_BYTES / 8),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::link::PEER_FRAMES;
    use super::super::peers::MIN_LOOKUP_INTERVAL;
    use super::*;
    use crate::controller::{FORWARD_MS, FORWARDING_CALLS, PEER_CALL_MS, RELAY_BATCH_BYTES};
    use crate::manual::{assert_page_has_table, table, with_unit};
    use crate::server::shared::controller::{MAX_CONNECTIONS, MAX_NOTICE_CONNECTIONS};
    use crate::settings::Settings;
    use crate::settings::limits::memory::controller_connections;

    #[test]
    fn manual_lists_the_limits_of_the_controller() {
        const CLOSED: &str = "The connection is closed.";
        const BUSY: &str = "Further requests get `SYSTEM_BUSY`.";
        const NO_ID: &str = "A new id is refused. An imported state may have more.";
        const CLEANS: &str =
            "[Dead ids](controller.md#dead-ids) are cleaned. Without any, a new id is refused.";
        // Without `..`, a new limit does not compile until it has a row.
        let controller::Limits {
            groups,
            removed_groups,
            members,
            members_of_group,
            state_bytes,
            name_bytes,
            heartbeat_senders,
            connections_of_broker,
            heartbeat_timeout_ms,
            elections_in_batch,
            events_in_batch,
            response_bytes,
        } = controller::Limits::default();
        #[rustfmt::skip]
        let rows = [
            ("MAX_CONNECTIONS", MAX_CONNECTIONS, "connections",
                "The oldest connection that has sent no request of a broker, administrator or controller \
                 is closed. If there is no such connection, the new one is closed."),
            ("RESERVED_CONNECTIONS", RESERVED_CONNECTIONS, "more for other controllers", CLOSED),
            ("REQUEST_BYTES", REQUEST_BYTES, "for a request", CLOSED),
            ("MAX_PEER_MESSAGE_BYTES", MAX_PEER_MESSAGE_BYTES, "from another controller", CLOSED),
            ("header_bytes", PEER_FRAMES.header_bytes, "for a header", CLOSED),
            ("SMALL_FRAME_BYTES", SMALL_FRAME_BYTES, "of frames or unsent responses of a connection",
                "A larger frame or backlog of responses counts towards `BUFFERED_BYTES` or `PEER_BUFFERED_BYTES`. A follower \
                 relays no larger frame, but the heartbeats and requests of brokers are smaller."),
            ("BUFFERED_BYTES", BUFFERED_BYTES, "for all brokers and tools", CLOSED),
            ("PEER_BUFFERED_BYTES", PEER_BUFFERED_BYTES, "for other controllers", CLOSED),
            ("TRANSFER_TIME", TRANSFER_TIME.as_secs() as usize, "s to send a frame, or to read responses",
                CLOSED),
            ("IN_FLIGHT_REQUESTS", IN_FLIGHT_REQUESTS, "of one connection",
                "Further requests get `SYSTEM_BUSY`. Heartbeats still count."),
            ("controllerRequestThreadPoolQueueCapacity", Settings::default().controller.queue_capacity as usize,
                "requests that wait for the log", BUSY),
            ("QUEUED_BYTES", QUEUED_BYTES, "of requests that wait for the log", BUSY),
            ("BATCH_BYTES", BATCH_BYTES, "of requests in one decision", "The others wait for the next."),
            ("COMMANDS", COMMANDS, "settings updates, exports and removals of peers", BUSY),
            ("CALLS_TO_PEER", CALLS_TO_PEER, "connections to each other controller", "Messages wait."),
            ("REPORT_BYTES", REPORT_BYTES, "of names of groups whose master a controller misses",
                "It sends no report. A failover needs one only from a controller that refuses queries."),
            ("PEER_CALL_MS", PEER_CALL_MS as usize, "for a query about masters, or for a relayed heartbeat",
                "The silent controller counts as not hearing these masters, and the heartbeat is dropped."),
            ("RELAY_QUEUE_BYTES", RELAY_QUEUE_BYTES, "of heartbeats that wait to be relayed, and as much of requests",
                "Heartbeats are dropped, and requests get `SYSTEM_BUSY`. No master is replaced for that."),
            ("RELAY_BATCH_BYTES", RELAY_BATCH_BYTES, "of heartbeats or requests in one message to the leader",
                "The others wait for the next."),
            ("FORWARDING_CALLS", FORWARDING_CALLS, "messages with forwarded requests in flight", "Requests wait."),
            ("FORWARD_MS", FORWARD_MS as usize, "for the response to a forwarded request",
                "The request gets `CONTROLLER_NOT_LEADER` (2007), although it may take effect."),
            ("MAX_NOTICE_CONNECTIONS", MAX_NOTICE_CONNECTIONS,
                "connections; each step of one may take `connectTimeoutMillis`",
                "Notices wait. Reminders use only half of them."),
            ("REMINDERS", controller::REMINDERS.into(), "reminders for each connection of a broker and each epoch",
                "The broker must ask the leader."),
            ("REMINDER_TIME", REMINDER_TIME.as_secs() as usize, "s to send a reminder", "It is dropped."),
            ("NAME_LOOKUPS", NAME_LOOKUPS, "host names of brokers at once", "Notices to host names wait."),
            ("NOTICES_TO_BROKER", NOTICES_TO_BROKER, "that wait for one broker", "The oldest is dropped."),
            ("MIN_LOOKUP_INTERVAL", MIN_LOOKUP_INTERVAL.as_millis() as usize,
                "ms between two lookups of a peer", "The lookup waits."),
            ("groups", groups, "broker names", NO_ID),
            ("removed_groups", removed_groups, "cleaned broker names whose next id and epoch are kept",
                "The ids and epochs of the name that was cleaned first begin at 1 again."),
            ("members", members, "brokers", CLEANS),
            ("members_of_group", members_of_group, "brokers of one name", CLEANS),
            ("state_bytes", state_bytes, "of stored state",
                "Dead ids are cleaned. Without any, a new id or a longer address is refused. Holds may take an \
                 eighth more; further holds are kept only in memory."),
            ("name_bytes", name_bytes, "for a name, an address or a check code", "The request is refused."),
            ("heartbeat_senders", heartbeat_senders, "brokers that are not dead",
                "Only heartbeats of members count, and a new group is refused."),
            ("MISSED_IDS", controller::MISSED_IDS as usize, "ids above those that a group has given out",
                "A broker with a still higher id causes no hold, even if it reports a later epoch."),
            ("connections_of_broker", connections_of_broker, "on record",
                "The least recently used is forgotten."),
            ("heartbeat_timeout_ms", heartbeat_timeout_ms as usize, "of silence",
                "A longer timeout counts as this one."),
            ("elections_in_batch", elections_in_batch, "in one commit", "The others follow in the next."),
            ("events_in_batch", events_in_batch, "changes in one commit", "Further changes get `SYSTEM_BUSY`."),
            ("response_bytes", response_bytes, "of responses in one decision",
                "Requests for the details of groups (1006) get `SYSTEM_BUSY`."),
        ];
        let rows = rows.map(|(name, value, subject, beyond)| {
            let value = with_unit(&name.to_lowercase(), value as u64);
            let has_unit = |text: &str| {
                text.split(' ')
                    .any(|word| ["s", "ms", "bytes"].contains(&word))
            };
            assert!(
                !(value.contains(' ') && has_unit(subject)),
                "{name} has two units"
            );
            [
                format!("`{name}`"),
                format!("{value} {subject}"),
                beyond.to_owned(),
            ]
        });
        assert_page_has_table(
            "docs/reference/limits.md",
            &table(["limit", "value", "beyond it"], rows),
        );

        let rows = [64, 128, 512, 1024, 2048].map(|mib: usize| {
            let count = |is_alone| controller_connections(mib * MIB, is_alone);
            [
                format!("{mib} MiB"),
                count(false).to_string(),
                count(true).to_string(),
            ]
        });
        let columns = [
            "memory limit",
            "connections inside a NameServer",
            "connections alone",
        ];
        assert_page_has_table("docs/reference/limits.md", &table(columns, rows));
    }

    #[test]
    fn budgets_shrink_with_the_memory_but_fit_the_largest_frame() {
        let in_kib = |limit_mib: usize| {
            let it = Budgets::within(Some(limit_mib * MIB));
            [
                it.buffered_bytes,
                it.peer_buffered_bytes,
                it.queued_bytes,
                it.relay_queue_bytes,
                it.cache_bytes,
            ]
            .map(|bytes| bytes / KIB)
        };
        assert_eq!(in_kib(5632), [65_536, 262_144, 32_768, 8192, 2048]);
        assert_eq!(in_kib(20_000), in_kib(5632));
        assert_eq!(in_kib(1408), [16_384, 65_536, 8192, 2048, 512]);
        assert_eq!(in_kib(44), [1028, 15_364, 1028, 256, 256]);
    }
}
