//! The grace period of remembered topics that their broker has not repeated. They were probably
//! deleted while no server ran. The deadline is saved and copied with the tables, so no restart
//! renews it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{STEP_UNITS, Table};
use crate::route::Now;
use crate::route::snapshot::group::Doubt;
use crate::route::topics::records::{Mask, bit_of, page_of};
use crate::wire::pace::Pace;

/// A registration may have only a part of the broker's topics. Brokers send all of them at least
/// once a minute.
pub(super) const REPEAT_MS: u64 = 120_000;

impl Table {
    /// Called after a broker has registered topics: starts the grace period of those that are still
    /// remembered, unless it is running.
    pub(super) async fn doubt_unrepeated(&mut self, group: u32, now: Now, pace: &Pace) {
        let Some(stored) = self.next.group(group) else {
            return;
        };
        if stored.remembered_topics.is_empty() {
            return;
        }
        let remembered = stored.remembered_topics.iter().copied();
        let new = remembered.filter(|id| self.doubted(group, page_of(*id)) & bit_of(*id) == 0);
        let new: Vec<u32> = new.collect();
        pace.step(stored.remembered_topics.len() * STEP_UNITS / 16)
            .await;
        self.add_doubt(group, now.mono_ms + REPEAT_MS, new);
    }

    pub(super) fn add_doubt(&mut self, group: u32, until_ms: u64, ids: Vec<u32>) {
        if ids.is_empty() {
            return;
        }
        let mut topics = BTreeMap::<u32, Mask>::new();
        for id in ids {
            *topics.entry(page_of(id)).or_default() |= bit_of(id);
        }
        let doubt = Doubt { until_ms, topics };
        match self.next.doubts.get_mut(group) {
            Some(doubts) => doubts.push(doubt),
            None => self.next.doubts.set(group, Arc::new(vec![doubt])),
        }
        self.changed();
    }

    fn doubted(&self, group: u32, page: u32) -> Mask {
        let doubts = self
            .next
            .doubts
            .get(group)
            .into_iter()
            .flat_map(|all| all.iter());
        doubts.fold(0, |all, doubt| all | doubt.topics.get(&page).unwrap_or(&0))
    }

    /// These entries were registered or removed.
    pub(super) fn clear_doubts(&mut self, group: u32, page: u32, topics: Mask) {
        if self.doubted(group, page) & topics == 0 {
            return;
        }
        let Some(doubts) = self.next.doubts.get_mut(group) else {
            return;
        };
        doubts.retain_mut(|doubt| {
            let left = doubt.topics.remove(&page).unwrap_or(0) & !topics;
            doubt.topics.extend((left != 0).then_some((page, left)));
            !doubt.topics.is_empty()
        });
        if doubts.is_empty() {
            self.next.doubts.clear(group);
        }
    }

    pub(super) fn postpone_doubts(&mut self, late_ms: u64) {
        let groups: Vec<u32> = self.next.doubts.iter().map(|(group, _)| group).collect();
        for group in groups {
            let doubts = self.next.doubts.get_mut(group).into_iter().flatten();
            doubts.for_each(|doubt| doubt.until_ms += late_ms);
            self.changed();
        }
    }

    /// Removes the entries whose grace period has ended.
    pub(super) async fn remove_doubted(&mut self, now: Now, pace: &Pace) {
        let all = self.next.doubts.clone();
        for (group, doubts) in all.iter() {
            let due = doubts.iter().filter(|doubt| doubt.until_ms < now.mono_ms);
            for topic in due.flat_map(Doubt::ids) {
                self.stop_following_group(group);
                pace.step(self.remove_queues(group, topic)).await;
            }
        }
    }
}
