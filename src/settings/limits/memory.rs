//! Divides a memory limit among the tables, the program, the connections and the budgets of
//! [`Limits`]. The shares add up to the limit, so all of them can be full at the same time.

use super::{KIB, Limits, MAX_SHARED_ROUTE_BYTES, MIB, TableMemory};

/// The program with its threads, its queues and its log.
const PROGRAM_BYTES: usize = 8 * MIB;
/// The heap, the ring, the buffers and the counters of one core.
const CORE_BYTES: usize = 2 * MIB;
/// `namesrv.cores=auto` starts one core for each so many bytes of the limit.
const LIMIT_BYTES_PER_CORE: usize = 16 * MIB;
/// A socket, its task, and the few buffered bytes that no budget counts. Its receive buffer is extra.
const CONNECTION_BYTES: usize = 10 * KIB;
/// The additional memory of a connection with TLS, during its handshake.
pub(crate) const TLS_BYTES: usize = 10 * KIB;
/// The smallest receive buffer holds two packets of an Ethernet. The largest is the kernel's default.
const RECEIVE_BYTES: std::ops::RangeInclusive<usize> = 8 * KIB..=128 * KIB;
/// Receive buffers are larger than the smallest only if this many connections fit then.
const AMPLE_CONNECTIONS: usize = 256 * KIB;
const MIN_CONNECTIONS: usize = 256;
/// A connection to the controller counts as this many. No budget covers its send buffer and its small
/// frames, and the controller's budgets have no share of their own.
pub(crate) const CONTROLLER_CONNECTION_WEIGHT: usize = 3;
/// A parsed topic with a name of the usual length.
const PARSED_TOPIC_BYTES: usize = 128;

/// The shares of a memory limit that are not among the [`Limits`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryPlan {
    pub(crate) limit_bytes: usize,
    pub(crate) tables: TableMemory,
    /// For all connections, without what the tables lend them.
    sockets_bytes: usize,
    /// The kernel's memory for the unread bytes of a new connection.
    pub(crate) receive_bytes: usize,
}

/// The number of cores that leaves most of a memory limit for the work.
pub(crate) fn affordable_cores(limit_bytes: Option<u64>) -> usize {
    limit_bytes.map_or(usize::MAX, |bytes| {
        (bytes as usize / LIMIT_BYTES_PER_CORE).max(1)
    })
}

/// Connections may use half of the memory that the tables leave free. Tables that grow fit into the other
/// half until idle connections are closed, because half of their size is only a reserve.
fn lent_bytes(free_bytes: usize) -> usize {
    free_bytes.saturating_sub(MAX_SHARED_ROUTE_BYTES) / 2
}

impl MemoryPlan {
    /// Reduces `limits` to their shares. Returns `None` if the memory has no limit.
    pub(crate) fn divide(
        limit_bytes: Option<u64>,
        cores: usize,
        limits: &mut Limits,
    ) -> Option<Self> {
        // Version 1 of control groups writes a number near 2^63 for "no limit".
        let limit_bytes = limit_bytes.filter(|bytes| *bytes < 1 << 60)? as usize;
        let reduce = |limit: &mut usize, share: usize| *limit = share.min(*limit);
        reduce(&mut limits.frame.frame_bytes, limit_bytes / 16);
        reduce(&mut limits.inflated_bytes, limit_bytes / 16);
        reduce(
            &mut limits.topics_in_registration,
            limit_bytes / 16 / PARSED_TOPIC_BYTES,
        );
        // One frame and one parsed registration at a time may exceed their budgets.
        let frame_bytes = limits.frame.frame_bytes;
        let overdraft_bytes = frame_bytes + frame_bytes.max(limits.inflated_bytes);
        let free = limit_bytes.saturating_sub(PROGRAM_BYTES + cores * CORE_BYTES + overdraft_bytes);
        // Saved tables must fit again, so these two shares do not depend on the other settings.
        let restoring_bytes = limit_bytes - (16 * MIB).min(limit_bytes / 8);
        let wanted_by_tables = restoring_bytes - limit_bytes / 2;

        let buffers = free.saturating_sub(wanted_by_tables).max(limit_bytes / 4);
        reduce(&mut limits.kept_total_bytes, buffers * 3 / 16);
        reduce(&mut limits.large_frames_total_bytes, buffers / 16);
        reduce(&mut limits.commands_total_bytes, buffers * 3 / 64);
        reduce(&mut limits.changes_waiting_bytes, buffers / 64);
        let sockets_bytes =
            (buffers * 11 / 16).max(MIN_CONNECTIONS * (CONNECTION_BYTES + RECEIVE_BYTES.start()));
        let receive_bytes = (sockets_bytes / AMPLE_CONNECTIONS)
            .saturating_sub(CONNECTION_BYTES)
            .clamp(*RECEIVE_BYTES.start(), *RECEIVE_BYTES.end());
        let serving_bytes = free.saturating_sub(buffers).max(limit_bytes / 8);
        let sockets = sockets_bytes + lent_bytes(serving_bytes);
        let each = CONNECTION_BYTES + receive_bytes;
        reduce(&mut limits.connections, sockets / each);
        // Strangers with TLS leave some room for plain connections.
        reduce(
            &mut limits.tls_connections,
            sockets * 7 / 8 / (each + TLS_BYTES),
        );
        Some(Self {
            limit_bytes,
            sockets_bytes,
            tables: TableMemory {
                serving_bytes,
                restoring_bytes,
            },
            receive_bytes,
        })
    }

    /// The connections that the controller's port may have. Inside a NameServer, they leave room for one
    /// connection of each broker to the other port, even when the tables are full.
    pub(crate) fn controller_connections(&self, is_alone: bool) -> usize {
        match is_alone {
            true => self.connections(0, 0) / CONTROLLER_CONNECTION_WEIGHT,
            false => self.connections(usize::MAX, 0) / (CONTROLLER_CONNECTION_WEIGHT + 1),
        }
    }

    /// The connections that fit beside tables of this size, if TLS and grown buffers take `extra_bytes`.
    pub(crate) fn connections(&self, tables_bytes: usize, extra_bytes: usize) -> usize {
        let lent = lent_bytes(self.tables.serving_bytes.saturating_sub(tables_bytes));
        (self.sockets_bytes + lent).saturating_sub(extra_bytes)
            / (CONNECTION_BYTES + self.receive_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manual::table;

    fn divide(mib: usize, cores: usize) -> (MemoryPlan, Limits) {
        let mut limits = Limits::default().grow_into((mib * MIB) as u64);
        let plan = MemoryPlan::divide(Some((mib * MIB) as u64), cores, &mut limits);
        (plan.expect("there is a limit"), limits)
    }

    #[test]
    fn all_shares_fit_at_once() {
        for mib in [48, 64, 128, 300, 512, 8192, 1 << 20] {
            for cores in [1, 7] {
                let (plan, limits) = divide(mib, cores);
                let shares = [
                    PROGRAM_BYTES + cores * CORE_BYTES,
                    plan.tables.serving_bytes,
                    plan.connections(usize::MAX, 0) * (CONNECTION_BYTES + plan.receive_bytes),
                    limits.kept_total_bytes + limits.changes_waiting_bytes,
                    limits.large_frames_total_bytes + limits.frame.frame_bytes,
                    limits.commands_total_bytes + limits.inflated_bytes,
                ];
                assert!(
                    shares.iter().sum::<usize>() <= mib * MIB,
                    "{mib} {shares:?}"
                );
            }
        }
    }

    #[test]
    fn more_cores_take_memory_from_the_buffers_before_the_tables() {
        let ((one, of_one), (seven, of_seven)) = (divide(128, 1), divide(128, 7));
        assert!(of_seven.connections < of_one.connections);
        for of in [one.tables, seven.tables] {
            assert_eq!(
                (of.serving_bytes / MIB, of.restoring_bytes / MIB),
                (48, 112)
            );
        }
    }

    #[test]
    fn no_limit_changes_nothing() {
        for bytes in [None, Some(9_223_372_036_854_771_712)] {
            assert!(MemoryPlan::divide(bytes, 7, &mut Limits::default()).is_none());
            assert!(affordable_cores(bytes) > 1024);
        }
        assert_eq!(affordable_cores(Some(48 << 20)), 3);
    }

    #[test]
    fn manual_shows_the_shares() {
        let row = |(mib, cores): (usize, usize)| {
            let (plan, limits) = divide(mib, cores);
            [
                format!("{mib} MiB"),
                cores.to_string(),
                format!("{} MiB", plan.tables.serving_bytes / MIB),
                limits.connections.to_string(),
                plan.connections(usize::MAX, 0).to_string(),
                limits.tls_connections.to_string(),
                format!("{} MiB", limits.frame.frame_bytes / MIB),
                format!("{} MiB", limits.kept_total_bytes / MIB),
            ]
        };
        let columns = [
            "memory limit",
            "cores",
            "tables",
            "connections",
            "with full tables",
            "with TLS",
            "largest request",
            "buffers",
        ];
        let sizes = [
            (64, 1),
            (128, 1),
            (128, 7),
            (512, 7),
            (1024, 7),
            (2048, 7),
            (4096, 7),
        ];
        crate::manual::assert_page_has("docs/overload.md", &table(columns, sizes.map(row)));
    }
}
