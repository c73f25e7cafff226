//! The grace period of unconfirmed topics that their broker has not repeated. They were probably
//! deleted while no server ran. The deadline is saved and copied with the tables, so no restart
//! renews it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{STEP_UNITS, Table};
use crate::route::Now;
use crate::route::snapshot::group::GracePeriod;
use crate::route::topics::records::{Mask, bit_of, page_of};
use crate::wire::pace::Pace;

/// A registration may have only a part of the broker's topics. Brokers send all of them at least
/// once a minute.
pub(super) const REPEAT_MS: u64 = 120_000;

impl Table {
    /// Called after a broker has registered topics: starts the grace period of those that are still
    /// unconfirmed, unless it is running.
    pub(super) async fn start_grace_period(&mut self, group: u32, now: Now, pace: &Pace) {
        let Some(stored) = self.next.group(group) else {
            return;
        };
        if stored.remembered_topics.is_empty() {
            return;
        }
        let unconfirmed = stored.remembered_topics.iter().copied();
        let new =
            unconfirmed.filter(|id| self.in_grace_period(group, page_of(*id)) & bit_of(*id) == 0);
        let new: Vec<u32> = new.collect();
        pace.step(stored.remembered_topics.len() * STEP_UNITS / 16)
            .await;
        self.add_grace_period(group, now.mono_ms + REPEAT_MS, new);
    }

    pub(super) fn add_grace_period(&mut self, group: u32, until_ms: u64, ids: Vec<u32>) {
        if ids.is_empty() {
            return;
        }
        let mut topics = BTreeMap::<u32, Mask>::new();
        for id in ids {
            *topics.entry(page_of(id)).or_default() |= bit_of(id);
        }
        let period = GracePeriod { until_ms, topics };
        match self.next.grace_periods.get_mut(group) {
            Some(grace_periods) => grace_periods.push(period),
            None => self.next.grace_periods.set(group, Arc::new(vec![period])),
        }
        self.changed();
    }

    fn in_grace_period(&self, group: u32, page: u32) -> Mask {
        let grace_periods = self
            .next
            .grace_periods
            .get(group)
            .into_iter()
            .flat_map(|all| all.iter());
        grace_periods.fold(0, |all, period| {
            all | period.topics.get(&page).unwrap_or(&0)
        })
    }

    /// These entries were registered or removed.
    pub(super) fn cancel_grace_periods(&mut self, group: u32, page: u32, topics: Mask) {
        if self.in_grace_period(group, page) & topics == 0 {
            return;
        }
        let Some(grace_periods) = self.next.grace_periods.get_mut(group) else {
            return;
        };
        grace_periods.retain_mut(|period| {
            let left = period.topics.remove(&page).unwrap_or(0) & !topics;
            period.topics.extend((left != 0).then_some((page, left)));
            !period.topics.is_empty()
        });
        if grace_periods.is_empty() {
            self.next.grace_periods.clear(group);
        }
    }

    pub(super) fn extend_grace_periods(&mut self, late_ms: u64) {
        let groups: Vec<u32> = self
            .next
            .grace_periods
            .iter()
            .map(|(group, _)| group)
            .collect();
        for group in groups {
            let grace_periods = self.next.grace_periods.get_mut(group).into_iter().flatten();
            grace_periods.for_each(|period| period.until_ms += late_ms);
            self.changed();
        }
    }

    /// Removes the entries whose grace period has ended.
    pub(super) async fn remove_expired_topics(&mut self, now: Now, pace: &Pace) {
        let all = self.next.grace_periods.clone();
        for (group, grace_periods) in all.iter() {
            let due = grace_periods
                .iter()
                .filter(|period| period.until_ms < now.mono_ms);
            for topic in due.flat_map(GracePeriod::ids) {
                self.stop_following_group(group);
                pace.step(self.remove_queues(group, topic)).await;
            }
        }
    }
}
