//! Client statistics: clients, the topics that they read, and the absent topics that they ask for.
//!
//! Each core has a [`ClientStats`] of a fixed size, which only that core writes, through its [`Counter`].
//! Other threads read it with a [`Report`]. The core never waits for them, and allocates only for the
//! first request of a connection. A table that is full drops its rarest entries, and reports then
//! say that they are estimates.

mod clients;
mod fallback;
mod identity;
mod names;
mod report;
mod table;
#[cfg(test)]
mod tests;
mod zones;

use std::cell::RefCell;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

pub(super) use clients::Connected;
use clients::{Directory, Record, Records};
pub(crate) use fallback::OldClients;
pub(super) use fallback::OldClientsQuery;
pub(crate) use identity::release_name;
pub(super) use identity::{Identity, language};
use names::Names;
pub(crate) use report::{Client, Listed, Program, Reader, Report};
use table::Table;
pub(crate) use zones::ZoneReads;

/// How long a client, a reader or an absent topic is listed after its last request.
pub(crate) const RETENTION_MS: u64 = 600_000;

/// Sizes of the tables of one core.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    clients: usize,
    /// Pairs of an existing topic and a client.
    readers: usize,
    absent_topics: usize,
    /// Pairs of an absent topic and a client.
    askers: usize,
}

impl Capacity {
    /// The cores share one budget, as they share the connections.
    pub(crate) fn of_one_in(cores: usize) -> Self {
        let parts = cores.next_power_of_two().min(32);
        Self {
            clients: 32_768 / parts,
            readers: 131_072 / parts,
            absent_topics: 4096 / parts,
            askers: 32_768 / parts,
        }
    }
}

/// The counts of one core.
#[derive(Debug)]
pub(crate) struct ClientStats {
    clients: Arc<Records>,
    readers: Table,
    absent_topics: Table,
    /// By slot of `absent_topics`.
    absent_names: Names,
    /// Apart from `readers`, so that a flood of absent topics does not displace those.
    askers: Table,
    /// The time of the last route read in zone mode, or 0.
    last_zone_read_ms: AtomicU64,
}

impl ClientStats {
    /// Whether this client of the core may have read routes that the table of readers has dropped.
    fn may_lack_reads_of(&self, client: &Record, now_ms: u64) -> bool {
        client.identity.broker_conn.is_none() && self.readers.is_incomplete(now_ms)
    }
}

/// The writing side of a [`ClientStats`].
#[derive(Debug)]
pub(crate) struct Counter {
    stats: Arc<ClientStats>,
    directory: RefCell<Directory>,
    /// The statistics of all cores, including this one.
    all: Vec<SharedClientStats>,
}

/// A core's statistics, for other threads. Set when the core starts.
pub(crate) type SharedClientStats = Arc<OnceLock<Arc<ClientStats>>>;

impl Default for Counter {
    fn default() -> Self {
        Self::new(Capacity::of_one_in(32))
    }
}

impl Counter {
    pub(crate) fn new(capacity: Capacity) -> Self {
        let stats = ClientStats {
            clients: Arc::new(Records::new(capacity.clients)),
            readers: Table::new(capacity.readers),
            absent_topics: Table::new(capacity.absent_topics),
            absent_names: Names::new(capacity.absent_topics),
            askers: Table::new(capacity.askers),
            last_zone_read_ms: AtomicU64::new(0),
        };
        Self {
            stats: Arc::new(stats),
            directory: RefCell::default(),
            all: Vec::new(),
        }
    }

    /// Lets requests on this core read the client statistics of all cores.
    pub(crate) fn among(self, all: Vec<SharedClientStats>) -> Self {
        Self { all, ..self }
    }

    pub(super) fn stats_by_core(&self) -> Vec<Arc<ClientStats>> {
        self.all.iter().filter_map(|c| c.get().cloned()).collect()
    }

    pub(crate) fn stats(&self) -> &Arc<ClientStats> {
        &self.stats
    }

    /// Counts a connection of this client, until the result is dropped.
    pub(super) fn connect(&self, identity: Identity, now_ms: u64) -> Connected {
        let mut directory = self.directory.borrow_mut();
        directory.connect(&self.stats.clients, identity, now_ms)
    }

    /// Counts a route request for an existing topic.
    #[inline]
    pub(super) fn add_read(&self, topic_hash: u64, client: &Connected, now_ms: u64) {
        let key = pair_key(topic_hash, client.id());
        self.stats.readers.count(key, now_ms, |_| {});
    }

    #[inline]
    pub(super) fn add_zone_read(&self, now_ms: u64) {
        self.stats.last_zone_read_ms.store(now_ms, Relaxed);
    }

    /// Counts a route request for an absent topic.
    pub(super) fn add_miss(&self, topic: &str, topic_hash: u64, client: &Connected, now_ms: u64) {
        let stats = &*self.stats;
        let store_name = |slot| stats.absent_names.store(slot, topic);
        let topic_key = pair_key(topic_hash, u32::MAX);
        stats.absent_topics.count(topic_key, now_ms, store_name);
        let key = pair_key(topic_hash, client.id());
        stats.askers.count(key, now_ms, |_| {});
    }
}

/// The upper half names the topic. Ids are never 0, so no key is.
#[inline]
fn pair_key(topic_hash: u64, client_id: u32) -> u64 {
    topic_hash << 32 | u64::from(client_id)
}
