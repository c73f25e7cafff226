//! The live entries of brokers, and their expiry when heartbeats stop.

use std::sync::Arc;

use super::{STEP_UNITS, Table};
use crate::route::Now;
use crate::route::command::{Effects, RemovalReason};
use crate::route::liveness::Live;
use crate::route::snapshot::LiveEntry;
use crate::wire::pace::Pace;

impl Table {
    /// Removes expired brokers. `late_ms` is how late this tick comes. If the machine stalled,
    /// heartbeats could not arrive, so all deadlines move by that time.
    pub async fn tick(&mut self, now: Now, late_ms: u64, effects: &mut Effects, pace: &Pace) {
        self.note_stall(now, late_ms, effects);
        self.expire_leases(now);
        self.dirty |= self.next.collisions.expire(now.mono_ms);
        let mut in_grace = Vec::new();
        while let Some((group, addr)) = self.brokers.pop_due(now.mono_ms) {
            let Some(entry) = self.next.live_in(group, &addr).cloned() else {
                continue;
            };
            let silent_ms = entry.live.silent_ms(now.mono_ms);
            if self.stalls.may_explain_silence(&entry, now) {
                in_grace.push(entry);
            } else if entry
                .live
                .kill_if_expired(entry.effective_timeout_ms(), now.mono_ms)
            {
                self.remove_live(&entry, RemovalReason::Expired { silent_ms }, effects, pace)
                    .await;
                let is_unused = |conn: &u64| self.brokers.owned_by(*conn).next().is_none();
                effects.close.extend(entry.conn.filter(is_unused));
            } else {
                self.brokers.schedule(&entry);
            }
            pace.step(STEP_UNITS).await;
        }
        // Inside the loop they would be due again at once.
        for entry in in_grace {
            self.brokers.schedule(&entry);
            pace.step(STEP_UNITS).await;
        }
        self.end_grace_periods(now, pace).await;
        self.notify_offline(effects);
        self.settle();
        self.commit(pace).await;
    }

    /// Adds a live entry, and removes an older one with the same key.
    pub(super) fn insert_live_entry(&mut self, entry: LiveEntry) -> Arc<LiveEntry> {
        self.take_live(entry.group, &entry.addr, Some(&entry.live));
        self.brokers.insert(&entry);
        self.journal.note_heard(entry.group, &self.next);
        entry.live.set_connection(entry.conn);
        self.next.unconfirmed_brokers += usize::from(entry.is_unconfirmed());
        let hash = self.next.hash(&entry.addr);
        let entry = Arc::new(entry);
        self.next.live.insert(hash, |_| false, Arc::clone(&entry));
        self.dirty = true;
        entry
    }

    /// Removes a live entry. `successor` is the clock of the entry that replaces it, if there is one.
    /// The old clock stops, unless it is that one.
    pub(super) fn take_live(
        &mut self,
        group: u32,
        addr: &str,
        successor: Option<&Arc<Live>>,
    ) -> Option<Arc<LiveEntry>> {
        let hash = self.next.hash(addr);
        let entry = self
            .next
            .live
            .remove(hash, |e| e.group == group && *e.addr == *addr)?;
        if !successor.is_some_and(|live| Arc::ptr_eq(live, &entry.live)) {
            entry.live.kill();
        }
        self.brokers.remove(&entry);
        if successor.is_none() {
            self.brokers.leave(&entry);
            self.take_omissions(group, addr);
        }
        self.next.unconfirmed_brokers -= usize::from(entry.is_unconfirmed());
        self.dirty = true;
        Some(entry)
    }
}
