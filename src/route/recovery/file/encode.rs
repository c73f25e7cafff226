//! Writes the difference between two snapshots as a frame. The parts that they share are not read.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::item::{
    BrokerItem, Clock, FRAME_HEAD_BYTES, GroupItem, Item, MAGIC, Time, Toggle, UNUSED_TIME,
};
use crate::route::collections::index::Index;
use crate::route::recovery::saved::saved_group;
use crate::route::snapshot::group::Group;
use crate::route::snapshot::unconfirmed::GracePeriod;
use crate::route::snapshot::{Cluster, LiveEntry, Snapshot, WALK_UNITS};
use crate::route::topics::entry::Mappings;
use crate::route::topics::page::EMPTY_PAGE;
use crate::route::topics::records::{Iter, Record};
use crate::route::{Name, Now};
use crate::wire::pace::Pace;

/// [`Pace`] units for the item of a group.
const GROUP_UNITS: usize = 16 * WALK_UNITS;

/// The whole tables: a file with one frame.
pub async fn encode(snapshot: &Snapshot, now: Now, pace: &Pace) -> Vec<u8> {
    // Memory that is reserved and not written costs nothing; a buffer that grows is copied.
    let mut bytes = Vec::with_capacity(snapshot.size.bytes / 4);
    bytes.extend_from_slice(MAGIC);
    let (settings, kv) = (Arc::clone(&snapshot.settings), Arc::clone(&snapshot.kv));
    let empty = Snapshot::new(snapshot.hasher.clone(), settings, kv);
    let mut frame = Frame::open(bytes, snapshot, now);
    frame.add_changes(&empty, pace).await;
    for group in frame.changed_grace_periods(&empty) {
        frame.add_grace_periods(group, periods_of(snapshot, group));
        pace.step(GROUP_UNITS).await;
    }
    frame.close()
}

/// See [`Clock::grace_since_ms`].
pub(super) fn grace_of(entry: &LiveEntry) -> Option<u64> {
    entry
        .is_unconfirmed()
        .then(|| entry.live.last_seen_ms().unwrap_or(0))
}

pub(super) struct Frame<'a> {
    bytes: Vec<u8>,
    /// Where the frame begins in `bytes`.
    start: usize,
    /// Where the items behind the time begin.
    changes_start: usize,
    new: &'a Snapshot,
    now: Now,
}

impl<'a> Frame<'a> {
    pub(super) fn open(mut bytes: Vec<u8>, new: &'a Snapshot, now: Now) -> Self {
        let start = bytes.len();
        bytes.extend_from_slice(&[0; FRAME_HEAD_BYTES]);
        let mut frame = Self {
            bytes,
            start,
            changes_start: 0,
            new,
            now,
        };
        frame.add(&Item::Time(Time {
            mono_ms: now.mono_ms,
            wall_ms: now.wall_ms,
            readiness: new.readiness,
        }));
        frame.changes_start = frame.bytes.len();
        frame
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.len() == self.changes_start
    }

    pub(super) fn close(mut self) -> Vec<u8> {
        let (head, items) = self.bytes[self.start..].split_at_mut(FRAME_HEAD_BYTES);
        head[..4].copy_from_slice(&(items.len() as u32).to_le_bytes());
        head[4..].copy_from_slice(&crc32fast::hash(items).to_le_bytes());
        self.bytes
    }

    fn add(&mut self, item: &Item<'_>) {
        postcard::to_extend(item, &mut self.bytes).expect("memory takes every byte");
    }

    pub(super) fn add_clock(&mut self, entry: &LiveEntry) {
        self.add(&Item::Clock(entry.group, entry.broker_id, clock_of(entry)));
    }

    /// Adds all changes but those of grace periods.
    pub(super) async fn add_changes(&mut self, old: &Snapshot, pace: &Pace) {
        let new = self.new;
        self.add_groups(old, pace).await;
        self.add_clusters(old, pace).await;
        for id in new.shapes.changed_ids(&old.shapes) {
            self.add(&Item::Shape(
                id,
                new.shapes.get(id).map(|shape| shape.queues),
            ));
            pace.step(WALK_UNITS).await;
        }
        for (id, name) in new.topics.names.changes(&old.topics.names) {
            self.add(&Item::Topic(id, name));
            pace.step(WALK_UNITS).await;
        }
        for (page, before, after) in new.topics.pages.changes(&old.topics.pages) {
            let [before, after] = [before, after].map(|page| page.unwrap_or(&EMPTY_PAGE));
            for lists in after.changed_lists(before) {
                let records = lists[0].remaining() + lists[1].remaining();
                self.add_toggles(page, lists, old);
                pace.step(WALK_UNITS * records).await;
            }
        }
        self.add_mappings(old, pace).await;
    }

    /// The groups whose grace periods may differ from those in `old`.
    pub(super) fn changed_grace_periods(&self, old: &Snapshot) -> Vec<u32> {
        let changed = self
            .new
            .unconfirmed_topics
            .changed_ids(&old.unconfirmed_topics);
        changed
            .filter(|group| {
                !periods_of(old, *group).is_empty() || !periods_of(self.new, *group).is_empty()
            })
            .collect()
    }

    pub(super) fn add_grace_periods(&mut self, group: u32, periods: &[GracePeriod]) {
        let item = |period: &GracePeriod| (period.until_ms, period.topics.pages().collect());
        self.add(&Item::GracePeriods(
            group,
            periods.iter().map(item).collect(),
        ));
    }

    async fn add_groups(&mut self, old: &Snapshot, pace: &Pace) {
        let new = self.new;
        let mut ids: BTreeSet<u32> = new.groups.changed_ids(&old.groups).collect();
        // A registration may change only the live entry, for example its data version.
        for (before, after) in new.live.changes(&old.live, Arc::ptr_eq) {
            ids.extend(after.filter(|_| before.is_none()).map(|entry| entry.group));
            pace.step(WALK_UNITS).await;
        }
        for id in ids {
            let item = new.group(id).map(|group| group_item(new, group, self.now));
            self.add(&Item::Group(id, item));
            pace.step(GROUP_UNITS).await;
        }
    }

    async fn add_clusters(&mut self, old: &Snapshot, pace: &Pace) {
        let (new, none) = (self.new, Index::<Name>::default());
        let has_same_name = |a: &Arc<Cluster>, b: &Arc<Cluster>| a.name == b.name;
        for (before, after) in new.clusters.changes(&old.clusters, has_same_name) {
            let Some(cluster) = after.or(before).map(|cluster| &*cluster.name) else {
                continue;
            };
            let [before, after] = [before, after].map(|found| found.map_or(&none, |c| &c.brokers));
            for (before, after) in after.changes(before, |a, b| a == b) {
                if let Some(broker_name) = before.xor(after) {
                    self.add(&Item::Cluster {
                        cluster,
                        broker_name,
                        is_listed: after.is_some(),
                    });
                }
                pace.step(WALK_UNITS).await;
            }
        }
    }

    /// Toggles the records that only one of two lists has. Both are sorted by broker name.
    fn add_toggles(
        &mut self,
        page: u32,
        [mut old_list, mut new_list]: [Iter<'_>; 2],
        old: &Snapshot,
    ) {
        let new = self.new;
        loop {
            old_list.skip_equal(&mut new_list);
            let (is_before, record) = match (old_list.peek(), new_list.peek()) {
                (None, None) => return,
                // Comparing names is slow, and needless for a group that has left or joined.
                (Some(a), Some(_)) if new.group(a.group).is_none() => (true, a),
                (Some(_), Some(b)) if old.group(b.group).is_none() => (false, b),
                (Some(a), Some(b)) if name_of(old, a) <= name_of(new, b) => (true, a),
                (Some(a), None) => (true, a),
                (_, Some(b)) => (false, b),
            };
            if is_before {
                old_list.next();
            } else {
                new_list.next();
            }
            self.add(&Item::Toggle(Toggle {
                page,
                group: record.group,
                shape: record.shape,
                topics: record.topics,
            }));
        }
    }

    async fn add_mappings(&mut self, old: &Snapshot, pace: &Pace) {
        let new = self.new;
        let has_same_topic = |a: &Arc<Mappings>, b: &Arc<Mappings>| a.topic == b.topic;
        for (before, after) in new.mappings.changes(&old.mappings, has_same_topic) {
            let Some(topic) = after.or(before).map(|all| &*all.topic) else {
                continue;
            };
            let both = before.into_iter().chain(after);
            let bnames: BTreeSet<&Name> = both.flat_map(|all| all.by_broker.keys()).collect();
            for bname in bnames {
                let [before, after] = [before, after].map(|all| all?.by_broker.get(bname));
                let [old_info, new_info] = [before, after].map(|m| m.map(|m| Arc::as_ptr(&m.info)));
                if old_info != new_info {
                    self.add(&Item::Mapping {
                        topic,
                        bname,
                        value: after.map(|mapping| (&*mapping.owner, (*mapping.info).clone())),
                    });
                }
                pace.step(GROUP_UNITS).await;
            }
        }
    }
}

pub(super) fn periods_of(snapshot: &Snapshot, group: u32) -> &[GracePeriod] {
    snapshot
        .unconfirmed_topics
        .get(group)
        .map_or(&[], |topics| &topics.periods)
}

fn name_of(snapshot: &Snapshot, record: Record) -> Option<&str> {
    snapshot.group(record.group).map(|group| &*group.name)
}

fn clock_of(entry: &LiveEntry) -> Clock {
    Clock {
        heard_ms: entry.live.heard_ms(),
        grace_since_ms: grace_of(entry),
    }
}

fn group_item<'a>(snapshot: &'a Snapshot, group: &'a Group, now: Now) -> GroupItem<'a> {
    let broker = |entry: &Arc<LiveEntry>| BrokerItem {
        data_version: entry
            .data_version
            .map(|version| [version.state_version, version.timestamp, version.counter]),
        is_registered: !entry.is_imported(),
        clock: clock_of(entry),
    };
    let mut saved = saved_group(snapshot, group, now);
    for member in &mut saved.members {
        member.unconfirmed_since_ms = UNUSED_TIME;
    }
    GroupItem {
        group: saved,
        brokers: snapshot.live_members(group).map(broker).collect(),
    }
}
