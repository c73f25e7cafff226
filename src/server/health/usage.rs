//! How full the tables, the memory and the connections are, for the metrics, the status page and the log.

use std::sync::atomic::Ordering;

use crate::server::shared::Shared;

/// From this share of a limit of the tables on, the server warns.
const NEARLY_FULL: f64 = 0.8;

/// From this share of the memory limit on, the server warns. Load shedding begins only above half of it.
const NEARLY_HALF: f64 = 0.45;
/// From this share on, the record evicts its past, which must cause no warning and cost no connection.
const NO_ROOM_FOR_PAST: f64 = 0.43;

/// From this share of the connection limit on, the server warns.
const NEARLY_ALL: f64 = 0.9;

/// One limit of the tables, the memory limit, or the connection limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) limit_name: &'static str,
    pub(crate) used: usize,
    pub(crate) limit: usize,
}

/// The memory of the tables, if it has a limit.
pub(crate) fn memory(shared: &Shared) -> Option<Usage> {
    let size = shared.published.load().size;
    let old_snapshots = shared.counters.old_snapshots_bytes.load(Ordering::Relaxed);
    Some(Usage {
        limit_name: "memory",
        used: size.bytes + old_snapshots,
        limit: size.limit_bytes?,
    })
}

/// The memory of the whole process, if it has a limit.
pub(crate) fn process(shared: &Shared) -> Option<Usage> {
    Some(Usage {
        limit_name: "process",
        used: shared.load.sampled_bytes(),
        limit: shared.load.limit_bytes()?,
    })
}

pub(crate) fn connections(shared: &Shared) -> Usage {
    Usage {
        limit_name: "connections",
        used: shared.load.connections.load(Ordering::Relaxed),
        limit: shared.connection_limit(),
    }
}

/// By how much the usage without requests in flight exceeds [`NO_ROOM_FOR_PAST`].
pub(crate) fn excess_bytes(shared: &Shared) -> usize {
    shared.load.limit_bytes().map_or(0, |limit| {
        (shared.load.baseline_bytes()).saturating_sub((limit as f64 * NO_ROOM_FOR_PAST) as usize)
    })
}

/// A warning for each limit of the tables or the memory that is nearly reached.
pub(crate) fn warnings(shared: &Shared) -> impl Iterator<Item = String> {
    let filling = process(shared).filter(Usage::is_near);
    let of_process = filling.map(|usage| {
        format!(
            "The server uses {} MiB of its memory limit of {} MiB. Above half of it, peers that do not \
             read are closed first, and then idle clients. Raise the memory limit.",
            usage.used >> 20,
            usage.limit >> 20
        )
    });
    all(shared)
        .filter_map(|usage| usage.warning())
        .chain(of_process)
}

/// The limits of the tables.
pub(crate) fn all(shared: &Shared) -> impl Iterator<Item = Usage> {
    let (snapshot, limits) = (shared.published.load(), &shared.limits);
    let (topics, _, brokers) = snapshot.counts();
    let counts = [
        ("topics", topics, limits.topics),
        ("queue_entries", snapshot.size.all_entries(), limits.pairs),
        ("brokers", brokers, limits.brokers),
    ];
    let counts = counts.map(|(limit_name, used, limit)| Usage {
        limit_name,
        used,
        limit,
    });
    memory(shared).into_iter().chain(counts)
}

impl Usage {
    pub(crate) fn share(&self) -> f64 {
        self.used as f64 / self.limit.max(1) as f64
    }

    /// Whether the usage fails the check `LIMIT_NEAR`.
    pub(crate) fn is_near(&self) -> bool {
        let threshold = match self.limit_name {
            "process" => NEARLY_HALF,
            "connections" => NEARLY_ALL,
            _ => NEARLY_FULL,
        };
        self.share() >= threshold
    }

    /// A warning for the operator, if the limit is nearly reached.
    pub(crate) fn warning(&self) -> Option<String> {
        if !self.is_near() {
            return None;
        }
        let (limit, remedy) = match self.limit_name {
            "memory" => (
                format!("{} MiB of memory", self.limit >> 20),
                "Raise the server's memory limit, or delete topics",
            ),
            name => (
                format!("{} {}", self.limit, name.replace('_', " ")),
                "Delete topics or brokers, or give some clusters NameServers of their own",
            ),
        };
        Some(format!(
            "The tables use {:.0} % of their {limit}. Registrations that would exceed this are \
             refused. {remedy}.",
            (self.share() * 100.0).floor()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_begins_at_80_percent() {
        let (limit_name, limit) = ("queue_entries", 1000);
        let warning = |used| {
            let usage = Usage {
                limit_name,
                used,
                limit,
            };
            usage.warning().unwrap_or_default()
        };
        assert_eq!(warning(799), "");
        assert!(warning(800).starts_with("The tables use 80 % of their 1000 queue entries."));
    }
}
