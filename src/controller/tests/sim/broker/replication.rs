//! Masters write alone, as with the brokers' defaults, and slaves copy their logs.

use std::collections::BTreeSet;

use super::Broker;
use crate::controller::{BrokerId, TICK_MS};

impl Broker {
    /// Whether this broker runs, and takes itself for the master.
    pub(in crate::controller::tests::sim) fn acknowledges(&self, now: u64) -> bool {
        let is_master = self.memory.role.is_some_and(|(_, id)| Some(id) == self.id);
        is_master && now >= self.down_until
    }

    /// Whether the end of its log is from its own time as the master.
    pub(in crate::controller::tests::sim) fn has_led_last_epoch(&self) -> bool {
        self.led_epoch == Some(self.log.epoch())
    }

    pub(in crate::controller::tests::sim) fn copies_from(&self, master: &Self, now: u64) -> bool {
        self.copied == Some((master.index, now))
    }

    /// For how long this broker has not copied from that master.
    pub(in crate::controller::tests::sim) fn lag_behind(&self, master: &Self, now: u64) -> u64 {
        let copied = self.copied.filter(|(source, _)| *source == master.index);
        now - copied.map_or(0, |(_, at)| at)
    }

    /// The set that this broker wants as the master, instead of `set`.
    pub(in crate::controller::tests::sim) fn wanted_set(
        &self,
        now: u64,
        set: &BTreeSet<BrokerId>,
        brokers: &[Self],
    ) -> BTreeSet<BrokerId> {
        let is_wanted = |slave: &&Self| {
            let is_member = slave.id.is_some_and(|id| set.contains(&id));
            slave.group == self.group
                && slave.lag_behind(self, now) <= if is_member { self.max_lag_ms } else { 0 }
        };
        let slaves = brokers.iter().filter(is_wanted);
        slaves.chain([self]).filter_map(|it| it.id).collect()
    }

    /// With `allAckInSyncStateSet=true`, each send to this master waits for these brokers.
    pub(in crate::controller::tests::sim) fn awaited_ids(&self) -> impl Iterator<Item = BrokerId> {
        self.memory.set.1.union(&self.memory.refused_set).copied()
    }

    /// Each master appends `length` to its log, and each slave that can copies from its master.
    pub(in crate::controller::tests::sim) fn replicate(
        brokers: &mut [Self],
        now: u64,
        length: i64,
    ) {
        for master in 0..brokers.len() {
            let role = brokers[master].memory.role;
            let Some((epoch, _)) = role.filter(|_| brokers[master].acknowledges(now)) else {
                continue;
            };
            brokers[master].log.append(epoch, length);
            brokers[master].led_epoch = Some(epoch);
            brokers[master].has_producers = length > 0;
            if length > 0 {
                let (since, until) = brokers[master].writing;
                let began_at = now - TICK_MS;
                brokers[master].writing = (if until == began_at { since } else { began_at }, now);
            }
            for slave in 0..brokers.len() {
                if let Ok([master, slave]) = brokers.get_disjoint_mut([master, slave])
                    && (slave.group, slave.memory.role) == (master.group, role)
                    && now >= slave.down_until.max(slave.lags_until)
                {
                    if !slave.copies_from(master, now - TICK_MS) {
                        slave.copies_since = now;
                    }
                    slave.log.copy_from(&master.log, slave.index % 2 == 1);
                    (slave.copied, slave.writing) = (Some((master.index, now)), master.writing);
                }
            }
        }
    }
}
