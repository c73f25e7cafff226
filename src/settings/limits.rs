//! The main limits on the memory and time that a peer can make the server spend.
//!
//! These are fields, not constants, so that tests can lower them. `docs/reference/limits.md` is
//! generated from their comments and defaults. Limits that only one module needs are constants of
//! that module.

pub(crate) mod memory;

pub use memory::min_memory_limit;

use super::Settings;
use crate::wire::frame::FrameLimits;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Upper limit for `com.rocketmq.remoting.frameMaxLength`. It is three quarters of the memory for large
/// frames, so that the largest frame leaves headroom for others.
pub(crate) const MAX_FRAME_BYTES: usize = 192 * MIB;

/// Memory of the shared bodies of all wide routes.
pub(crate) const MAX_SHARED_ROUTE_BYTES: usize = 32 * MIB;

#[derive(Clone, Debug)]
pub struct Limits {
    /// Open connections. The number of file descriptors and the free memory may reduce this.
    pub connections: usize,
    /// Sizes of frame and header. A larger one closes the connection. 16 MiB is Java's default for
    /// `com.rocketmq.remoting.frameMaxLength`; real headers have less than 1 KiB. A frame size above
    /// the default also applies to responses.
    pub frame: FrameLimits,
    /// Size of a decompressed registration. Java has no limit here, so a small request can exhaust
    /// its memory.
    pub inflated_bytes: usize,
    /// Length of any name or address. Real ones have less than 255 bytes.
    pub name_bytes: usize,
    /// Topics in one request (103). Ten times as many as on the largest broker that we know of. A
    /// broker with `enableSplitRegistration=true` can have more.
    pub topics_in_registration: usize,
    /// Queues of one static mapping, and filter servers of one broker. They are written without
    /// yielding. Real mappings have hundreds of queues; brokers since 5.0 have no filter servers.
    pub list_entries: usize,
    /// Memory for filter servers of all brokers. Only brokers before 5.0 have any, and only a few.
    pub filter_servers_bytes: usize,
    /// Topics of all clusters.
    pub topics: usize,
    /// Queue entries of all topics, including the queues of static topics.
    pub pairs: usize,
    /// How much of [`Self::pairs`] the static mappings of one topic may take. Each route response
    /// contains all of them, and they are removed without yielding.
    pub mapping_entries_of_topic: usize,
    /// Brokers of all clusters, slaves included.
    pub brokers: usize,
    /// Brokers with the same name: a master and its slaves. Each change renders all of them.
    pub brokers_of_a_name: usize,
    /// Clusters that list a broker name. It is in a second one only by mistake, but Java accepts it,
    /// and forgets none of them as long as the name has a broker.
    pub clusters_of_a_name: usize,
    /// Size of one KV value. The largest header can hold two.
    pub kv_value_bytes: usize,
    /// Size of one KV namespace as JSON, because it must fit into a response.
    pub kv_namespace_bytes: usize,
    /// Size of all KV namespaces, because each change writes all of them.
    pub kv_total_bytes: usize,
    /// Memory of the changes that wait while a file is written.
    pub changes_waiting_bytes: usize,
    /// Body of a request that needs only a few bytes, such as a data version query (322). Java
    /// accepts any size.
    pub small_body_bytes: usize,
    /// Accepted registrations that are cached for one connection. A broker container has a few.
    pub accepted_per_connection: usize,
    /// Changes and long responses of one connection that may wait. With more, the server stops
    /// reading from it.
    pub outstanding_commands: usize,
    /// Bytes of responses after which a connection yields to others.
    pub turn_bytes: usize,
    /// Larger frames get a buffer of their own, whose memory is granted in steps.
    pub large_frame_bytes: usize,
    /// A large frame gets its memory in steps of this size, so a sender cannot use up memory just by
    /// announcing a long frame.
    pub large_frame_step_bytes: usize,
    /// Time in which a large frame must fill its step while others wait for memory. 128 KiB in 10 s
    /// is much slower than any link that brokers use. The time for which the frame itself has waited is added.
    pub stalled_frame_ms: u64,
    /// If memory is short, one large frame may exceed the total. If it does not fill its step in
    /// this time, another large frame may exceed the total, too, and faster frames go first from then on.
    pub overdraft_ms: u64,
    /// Extra time for a connection or large frame that seems silent. If the machine was paused,
    /// its bytes may have arrived without being received yet.
    pub grace_ms: u64,
    /// Memory of large frames that are arriving or being parsed, in the whole process. If it is
    /// used up, further connections with large frames are not read. With more than 4 GiB of memory,
    /// it grows to a sixteenth of that, and to 1 GiB at most.
    pub large_frames_total_bytes: usize,
    /// Memory of commands that wait for the writer. Registrations get three quarters of it, and are not
    /// parsed while these are used up. Other changes get `SYSTEM_BUSY` when the remaining quarter is used up.
    pub commands_total_bytes: usize,
    /// Queries to a production environment that may wait (`clusterTest`). Further requests are
    /// refused with "no route" (17) at once.
    pub upstream_queries: usize,
    /// Timeout of a `clusterTest` query. Clients wait 3 s for a route and then close the connection, so
    /// the 5 s of Java's admin client would be too long.
    pub upstream_timeout_ms: u64,
    /// Memory that all connections buffer while they wait: incomplete requests, requests that must wait,
    /// registrations that wait to be parsed, unsent responses.
    pub kept_total_bytes: usize,
    /// Unsent bytes of responses at which the server stops reading from the connection.
    pub unsent_bytes: usize,
    /// Connections with TLS.
    pub tls_connections: usize,
    /// TLS handshakes in progress in the whole process. The limit is high, so that thousands of silent
    /// peers cannot keep others out. It is never more than half of the limit on connections.
    pub handshakes: usize,
    /// How long a PROXY header or a TLS handshake may take: Netty's limit for handshakes.
    pub handshake_ms: u64,
    /// Size of one handshake message with its records. The largest real one is a client's certificate
    /// chain, which has a few KiB.
    pub handshake_bytes: usize,
    /// Bytes of responses that are encrypted ahead of the socket. The remainder stays unencrypted until it
    /// is needed, so that connections can share it.
    pub encrypted_bytes: usize,
    /// Bytes in the log about requests that were refused or changed nothing, and as many about closed
    /// connections, for each core: a peer must not push all other lines out of its files.
    pub logged_bytes_per_second: usize,
}

impl Limits {
    /// The limits of a server with these settings.
    pub fn with_settings(settings: &Settings) -> Self {
        let mut limits = Self::default();
        limits.frame.frame_bytes = settings.frame_max_length as usize;
        limits
    }

    /// Gives large frames a sixteenth of a large memory. In a mass start, a broker's next request can
    /// only be read once its registration has left the socket, so all registrations should fit.
    #[must_use]
    pub(crate) fn grow_into(mut self, usable_bytes: u64) -> Self {
        let share = (usable_bytes / 16).min(1024 * MIB as u64) as usize;
        self.large_frames_total_bytes = self.large_frames_total_bytes.max(share);
        self
    }
}

/// The share of a memory limit that the tables get, as
/// [`Snapshot::size`](crate::route::snapshot::Snapshot::size) counts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableMemory {
    /// While the server runs, however full the memory is.
    pub(crate) serving_bytes: usize,
    /// While tables are restored. No request is in memory then, so a file that was saved under
    /// other limits may use the budgets too.
    pub(crate) restoring_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 1_000_000,
            frame: FrameLimits::DEFAULT,
            inflated_bytes: 64 * MIB,
            name_bytes: KIB,
            topics_in_registration: 200_000,
            list_entries: 10_000,
            filter_servers_bytes: 256 * MIB,
            topics: 2_000_000,
            pairs: 20_000_000,
            mapping_entries_of_topic: 200_000,
            brokers: 50_000,
            brokers_of_a_name: 1000,
            clusters_of_a_name: 16,
            kv_value_bytes: 512 * KIB,
            kv_namespace_bytes: 8 * MIB,
            kv_total_bytes: 64 * MIB,
            changes_waiting_bytes: 64 * MIB,
            small_body_bytes: 64 * KIB,
            accepted_per_connection: 64,
            outstanding_commands: 64,
            turn_bytes: 256 * KIB,
            large_frame_bytes: 64 * KIB,
            large_frame_step_bytes: 128 * KIB,
            stalled_frame_ms: 10_000,
            overdraft_ms: 1000,
            grace_ms: 1000,
            large_frames_total_bytes: 256 * MIB,
            commands_total_bytes: 256 * MIB,
            upstream_queries: 1024,
            upstream_timeout_ms: 2_500,
            kept_total_bytes: 512 * MIB,
            unsent_bytes: 256 * KIB,
            tls_connections: 1_000_000,
            handshakes: 16 * KIB,
            handshake_ms: 10_000,
            handshake_bytes: 128 * KIB,
            encrypted_bytes: 64 * KIB,
            logged_bytes_per_second: 2 * KIB,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_frames_get_a_sixteenth_of_a_large_memory() {
        let grown = |gib: u64| Limits::default().grow_into(gib << 30);
        let mib = [0, 4, 8, 16, 512].map(|gib| grown(gib).large_frames_total_bytes / MIB);
        assert_eq!(mib, [256, 256, 512, 1024, 1024]);
    }
}
