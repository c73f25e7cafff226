//! Finds live brokers by their connections and their deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::route::liveness::connections::{has_certain_order, order_of};

use crate::route::liveness::{Live, Source, deadline_ms};
use crate::route::snapshot::{LiveEntry, LiveKey};

/// A broker with more spare connections loses the one that was accepted first.
const MAX_SPARES: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct BrokerIndex {
    /// The serial of the newest heartbeat clock.
    serial: u64,
    /// By connection and serial.
    by_connection: BTreeMap<(u64, u64), LiveKey>,
    /// By deadline and serial. Heartbeats since the last check may have moved the real deadline.
    by_deadline: BTreeMap<(u64, u64), LiveKey>,
    /// Open connections on which a broker has registered, and which may be newer than the one that it
    /// belongs to. They are in the order in which they were accepted.
    spares: BTreeMap<LiveKey, Vec<u64>>,
    by_spare: BTreeSet<(u64, LiveKey)>,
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

    /// Called when a broker leaves the tables.
    pub(crate) fn leave(&mut self, entry: &LiveEntry) {
        while self.take_spare(entry).is_some() {}
    }

    /// Returns the connection that a broker belongs to after a registration on `conn`: the one that was
    /// accepted later. The other one becomes a spare, unless it is certainly older and was used earlier.
    pub(crate) fn choose_owner(&mut self, entry: &LiveEntry, conn: u64) -> u64 {
        match entry.conn {
            Some(owner) if order_of(owner) > order_of(conn) => {
                self.add_spare(entry, conn);
                return owner;
            }
            Some(owner) if owner != conn && !has_certain_order(conn) => {
                self.add_spare(entry, owner)
            }
            _ => {}
        }
        conn
    }

    fn add_spare(&mut self, entry: &LiveEntry, conn: u64) {
        if !self.by_spare.insert((conn, key_of(entry))) {
            return;
        }
        let spares = self.spares.entry(key_of(entry)).or_default();
        spares.push(conn);
        spares.sort_unstable_by_key(|conn| order_of(*conn));
        if spares.len() > MAX_SPARES {
            self.by_spare.remove(&(spares.remove(0), key_of(entry)));
        }
    }

    pub(crate) fn has_spare(&self, entry: &LiveEntry) -> bool {
        !self.spares.is_empty() && self.spares.contains_key(&key_of(entry))
    }

    /// Removes the spare connection of a broker that was accepted last.
    pub(crate) fn take_spare(&mut self, entry: &LiveEntry) -> Option<u64> {
        if !self.has_spare(entry) {
            return None;
        }
        let key = key_of(entry);
        let conn = *self.spares.get(&key)?.last()?;
        self.remove_spare(conn, &key);
        Some(conn)
    }

    /// Forgets a closed connection as a spare, and returns the brokers that had it.
    pub(crate) fn close_spare(&mut self, conn: u64) -> Vec<LiveKey> {
        if self.spares.is_empty() {
            return Vec::new();
        }
        let own = self
            .by_spare
            .range((conn, LiveKey::default())..)
            .take_while(|(spare, _)| *spare == conn);
        let brokers: Vec<LiveKey> = own.map(|(_, key)| key.clone()).collect();
        brokers.iter().for_each(|key| self.remove_spare(conn, key));
        brokers
    }

    pub(crate) fn remove_spare(&mut self, conn: u64, key: &LiveKey) {
        self.by_spare.remove(&(conn, key.clone()));
        if let Some(spares) = self.spares.get_mut(key) {
            spares.retain(|spare| *spare != conn);
            if spares.is_empty() {
                self.spares.remove(key);
            }
        }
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
        let deadline = deadline_ms(last_ms, entry.effective_timeout_ms());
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
    (entry.group, entry.addr.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_keeps_only_its_newest_spare_connections() {
        let mut index = BrokerIndex::default();
        let entry = LiveEntry {
            cluster: "c".into(),
            addr: "a".into(),
            group: 0,
            broker_id: 0,
            data_version: None,
            conn: Some(100),
            ha_server_addr: None,
            timeout_ms: 0,
            live: index.new_clock(0),
        };
        assert!((1..=20).all(|conn| index.choose_owner(&entry, conn) == 100));
        assert_eq!(
            (index.close_spare(12).len(), index.close_spare(13).len()),
            (0, 1)
        );
        assert_eq!(index.take_spare(&entry), Some(20));
        index.leave(&entry);
        assert!(index.spares.is_empty() && index.by_spare.is_empty());
    }
}
