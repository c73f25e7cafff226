//! Finds live brokers by their connection and by their deadline.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::route::liveness::{Live, Source, deadline_ms};
use crate::route::snapshot::{LiveEntry, LiveKey};

#[derive(Debug, Default)]
pub(crate) struct BrokerIndex {
    /// The serial of the newest heartbeat clock.
    serial: u64,
    /// By connection and serial.
    by_connection: BTreeMap<(u64, u64), LiveKey>,
    /// By deadline and serial. Heartbeats since the last check may have moved the real deadline.
    by_deadline: BTreeMap<(u64, u64), LiveKey>,
}

impl BrokerIndex {
    /// The clock of a broker that registers at `now_ms`.
    pub(crate) fn new_clock(&mut self, now_ms: u64) -> Arc<Live> {
        self.serial += 1;
        Arc::new(Live::new(self.serial, now_ms))
    }

    /// The clock of a restored or copied broker, whose timeout runs from `since_ms`.
    pub(crate) fn new_imported_clock(&mut self, source: Source, since_ms: u64) -> Arc<Live> {
        self.serial += 1;
        Arc::new(Live::unheard(self.serial, source, since_ms))
    }

    pub(crate) fn insert(&mut self, entry: &LiveEntry) {
        if let Some(conn) = entry.conn {
            self.by_connection
                .insert((conn, entry.live.serial), key_of(entry));
        }
        self.schedule(entry);
    }

    pub(crate) fn remove(&mut self, entry: &LiveEntry) {
        self.by_deadline
            .remove(&(entry.live.scheduled_ms(), entry.live.serial));
        if let Some(conn) = entry.conn {
            self.by_connection.remove(&(conn, entry.live.serial));
        }
    }

    /// Makes [`Self::pop_due`] return the broker after its present deadline.
    pub(crate) fn schedule(&mut self, entry: &LiveEntry) {
        let last_ms = entry.live.last_seen_ms().unwrap_or(0);
        let deadline = deadline_ms(last_ms, entry.timeout_ms);
        entry.live.set_scheduled_ms(deadline);
        self.by_deadline
            .insert((deadline, entry.live.serial), key_of(entry));
    }

    /// A broker that may have expired. The caller removes it or schedules it again.
    pub(crate) fn pop_due(&mut self, now_ms: u64) -> Option<LiveKey> {
        let first = self.by_deadline.first_entry()?;
        (first.key().0 < now_ms).then(|| first.remove())
    }

    /// The brokers that belong to a connection.
    pub(crate) fn owned_by(&self, conn: u64) -> impl Iterator<Item = &LiveKey> {
        let brokers = self.by_connection.range((conn, 0)..=(conn, u64::MAX));
        brokers.map(|(_, key)| key)
    }
}

fn key_of(entry: &LiveEntry) -> LiveKey {
    (entry.cluster.clone(), entry.addr.clone())
}
