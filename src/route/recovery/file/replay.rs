//! Applies frames in their order, and turns the result into plain lists.

use std::collections::{BTreeMap, BTreeSet};

use super::item::{FRAME_HEAD_BYTES, GracePeriodItem, GroupItem, Item, MAGIC, Time, Toggle};
use crate::route::recovery::footprint::Footprint;
use crate::route::recovery::import::{Ages, ImportedGracePeriod, ImportedTables, Report, Unusable};
use crate::route::recovery::saved::{Saved, SavedError, SavedGroup};
use crate::route::topics::entry::QueueEntry;
use crate::route::topics::records::{PAGE_TOPICS, ids_of};
use crate::wire::model::{DataVersion, QueueShape};
use crate::wire::register::TopicQueueMappingInfo;

const DAMAGED: Unusable = Unusable::Unreadable(SavedError::Damaged);
/// Ids are reused, so no tables within the limits have a higher one.
const MAX_TOPIC_ID: u32 = 1 << 24;
/// Memory of a group, cluster entry, mapping or period during the replay, for each byte of its item.
const DECODED_BYTES_PER_BYTE: usize = 16;

/// The tables after the last intact frame, by the ids of their writer.
#[derive(Default)]
pub(super) struct Replay<'a> {
    pub(super) time: Time,
    /// Whether a frame was incomplete or damaged. It and all later ones are missing.
    pub(super) is_cut: bool,
    groups: BTreeMap<u32, GroupItem<'a>>,
    clusters: BTreeSet<(&'a str, &'a str)>,
    shapes: BTreeMap<u32, QueueShape>,
    topics: Vec<Option<&'a str>>,
    toggles: Vec<Toggle>,
    mappings: BTreeMap<(&'a str, &'a str), (&'a str, TopicQueueMappingInfo)>,
    grace_periods: BTreeMap<u32, Vec<GracePeriodItem>>,
    /// Memory of the file and of the first version of each other item.
    other_bytes: usize,
}

/// How the writer's monotonic clock relates to the reader's.
#[derive(Clone, Copy)]
pub(super) struct Shift {
    /// When the tables were last up to date, on the writer's clock.
    pub(super) end_ms: u64,
    /// How long ago that was.
    pub(super) age_ms: u64,
    /// The part of that time in which the writer may still have served.
    pub(super) served_ms: u64,
    /// The present, on the reader's clock.
    pub(super) now_ms: u64,
}

impl Shift {
    /// The time of an event.
    pub(super) fn event(self, time_ms: u64) -> u64 {
        let ago_ms = self.end_ms.saturating_sub(time_ms);
        self.now_ms
            .saturating_sub(ago_ms.saturating_add(self.age_ms))
    }

    /// The start or end of a grace period, which pauses while no server can hear the broker.
    fn grace(self, time_ms: u64) -> u64 {
        let shifted = self.now_ms.saturating_add(time_ms);
        shifted.saturating_sub(self.end_ms.saturating_add(self.served_ms))
    }
}

impl<'a> Replay<'a> {
    /// Fails before it needs more than `budget_bytes` of memory.
    pub(super) fn of(bytes: &'a [u8], budget_bytes: usize) -> Result<Self, Unusable> {
        if MAGIC.starts_with(bytes) {
            return Err(DAMAGED);
        }
        let frames = bytes.strip_prefix(MAGIC).ok_or(SavedError::Version)?;
        let mut replay = Self {
            other_bytes: bytes.len(),
            ..Self::default()
        };
        let mut next = Some(split_frame(frames).ok_or(DAMAGED)?);
        while let Some((mut items, rest)) = next {
            while !items.is_empty() {
                let (item, after) = postcard::take_from_bytes(items).map_err(|_| DAMAGED)?;
                let is_new = replay.apply(item, budget_bytes)?;
                let item_bytes = items.len() - after.len();
                replay.other_bytes += usize::from(is_new) * DECODED_BYTES_PER_BYTE * item_bytes;
                if replay.bytes(replay.topics.len()) > budget_bytes {
                    return Err(Unusable::TooLarge);
                }
                items = after;
            }
            next = split_frame(rest);
            replay.is_cut = !rest.is_empty();
        }
        Ok(replay)
    }

    /// The memory in use with this many topic ids. A vector that grows needs its size once more.
    fn bytes(&self, topics: usize) -> usize {
        let lists = topics * size_of::<Option<&str>>() + size_of_val(&self.toggles[..]);
        self.other_bytes + 2 * lists
    }

    /// Returns whether one of the maps has grown.
    fn apply(&mut self, item: Item<'a>, budget_bytes: usize) -> Result<bool, Unusable> {
        Ok(match item {
            Item::Time(time) => {
                self.time = time;
                false
            }
            Item::Group(id, group) => store(&mut self.groups, id, group),
            Item::Clock(group, broker_id, clock) => {
                let item = self.groups.get_mut(&group).ok_or(DAMAGED)?;
                let mut members = item.group.members.iter().zip(&mut item.brokers);
                let found = members.find(|(member, _)| member.id == broker_id);
                found.ok_or(DAMAGED)?.1.clock = clock;
                false
            }
            Item::Cluster {
                cluster,
                broker_name,
                is_listed,
            } => {
                let had = self.clusters.remove(&(cluster, broker_name));
                is_listed && self.clusters.insert((cluster, broker_name)) && !had
            }
            Item::Shape(id, shape) => store(&mut self.shapes, id, shape),
            Item::Topic(id, _) if id > MAX_TOPIC_ID => return Err(DAMAGED),
            Item::Topic(id, name) => {
                let len = self.topics.len().max(id as usize + 1);
                if self.bytes(len) > budget_bytes {
                    return Err(Unusable::TooLarge);
                }
                self.topics.resize(len, None);
                self.topics[id as usize] = name;
                false
            }
            Item::Toggle(toggle) => {
                self.toggles.push(toggle);
                false
            }
            Item::Mapping {
                topic,
                bname,
                value,
            } => store(&mut self.mappings, (topic, bname), value),
            Item::GracePeriods(group, grace_periods) => {
                store(&mut self.grace_periods, group, Some(grace_periods))
            }
        })
    }

    /// The tables as lists. `complete_at_ms` is on the writer's clock.
    pub(super) fn finish(
        mut self,
        shift: Shift,
        complete_at_ms: Option<u64>,
        budget_bytes: usize,
    ) -> Result<ImportedTables<'a>, Unusable> {
        self.merge_toggles();
        let widths = self.widths()?;
        if self.footprint(&widths).bytes() > budget_bytes {
            return Err(Unusable::TooLarge);
        }
        let (groups, shapes) = (positions(&self.groups), positions(&self.shapes));
        let mut tables = Saved::default();
        // From here on, the position of each topic that has entries.
        let mut topics = widths;
        for (name, slot) in self.topics.iter().zip(&mut topics) {
            let pairs = Vec::with_capacity(*slot as usize);
            *slot = u32::MAX;
            if let Some(name) = name {
                *slot = tables.topics.len() as u32;
                tables.topics.push((*name, pairs));
            }
        }
        let position = |id: u32| {
            topics
                .get(id as usize)
                .copied()
                .filter(|at| *at != u32::MAX)
        };
        for toggle in &self.toggles {
            let entry = QueueEntry {
                group: *groups.get(&toggle.group).ok_or(DAMAGED)?,
                shape: *shapes.get(&toggle.shape).ok_or(DAMAGED)?,
            };
            for id in ids_of(toggle.page, toggle.topics) {
                tables.topics[position(id).ok_or(DAMAGED)? as usize]
                    .1
                    .push(entry);
            }
        }
        let mut ages = Ages {
            complete_at_ms: complete_at_ms.map(|time_ms| shift.event(time_ms)),
            is_cut: self.is_cut,
            ..Ages::default()
        };
        for (group, grace_periods) in &self.grace_periods {
            for (until_ms, pages) in grace_periods {
                let pages = pages.iter().filter(|(page, _)| *page <= MAX_TOPIC_ID);
                let ids = pages.flat_map(|(page, topics)| ids_of(*page, *topics));
                ages.grace_periods.push(ImportedGracePeriod {
                    group: *groups.get(group).ok_or(DAMAGED)?,
                    until_ms: shift.grace(*until_ms),
                    topics: ids.filter_map(position).collect(),
                });
            }
        }
        for item in self.groups.into_values() {
            ages.brokers.push(reports(&item, shift)?);
            tables.groups.push(item.group);
        }
        for (cluster, name) in self.clusters {
            match tables.clusters.last_mut() {
                Some((last, names)) if *last == cluster => names.push(name),
                _ => tables.clusters.push((cluster, vec![name])),
            }
        }
        tables.shapes = self.shapes.into_values().collect();
        let mappings = self.mappings.into_iter();
        let mappings = mappings.map(|((topic, _), (owner, info))| (topic, owner, info));
        tables.mappings = mappings.collect();
        is_consistent(&tables).ok_or(DAMAGED)?;
        Ok(ImportedTables { tables, ages })
    }

    /// Leaves one toggle for each record that exists.
    fn merge_toggles(&mut self) {
        let key = |toggle: &Toggle| (toggle.page, toggle.group, toggle.shape);
        self.toggles.sort_unstable_by_key(key);
        self.toggles.dedup_by(|next, kept| {
            let is_same = key(next) == key(kept);
            if is_same {
                kept.topics ^= next.topics;
            }
            is_same
        });
        self.toggles.retain(|toggle| toggle.topics != 0);
        self.toggles.shrink_to_fit();
    }

    /// The number of entries of each topic id.
    fn widths(&self) -> Result<Vec<u32>, Unusable> {
        let mut widths = vec![0; self.topics.len()];
        for toggle in &self.toggles {
            if toggle.page > MAX_TOPIC_ID / PAGE_TOPICS {
                return Err(DAMAGED);
            }
            for id in ids_of(toggle.page, toggle.topics) {
                *widths.get_mut(id as usize).ok_or(DAMAGED)? += 1;
            }
        }
        Ok(widths)
    }

    fn footprint(&self, widths: &[u32]) -> Footprint {
        let mut sum = Footprint::default();
        sum.add_shapes(self.shapes.len());
        self.groups
            .values()
            .for_each(|item| sum.add_group(&item.group));
        self.mappings
            .values()
            .for_each(|(_, info)| sum.add_mapping(info));
        for (name, width) in self.topics.iter().zip(widths) {
            name.inspect(|name| sum.add_topic(name, *width as usize));
        }
        sum
    }
}

/// The items of the first frame, and the bytes behind it. `None` unless the frame is intact.
fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (head, rest) = bytes.split_first_chunk::<FRAME_HEAD_BYTES>()?;
    let [length, checksum] =
        [0, 4].map(|at| u32::from_le_bytes(std::array::from_fn(|i| head[at + i])));
    let (items, rest) = rest.split_at_checked(length as usize)?;
    // After a power loss, a file may end in zeros.
    (!items.is_empty() && crc32fast::hash(items) == checksum).then_some((items, rest))
}

/// Whether no name and no entry occurs twice. The tables rely on that.
fn is_consistent(tables: &Saved<'_>) -> bool {
    let groups = || tables.groups.iter();
    let has_distinct_members = |group: &SavedGroup<'_>| {
        group.members.is_sorted_by(|a, b| a.id < b.id)
            && are_distinct(group.members.iter().map(|member| member.addr))
    };
    let mut entries = tables.topics.iter().map(|(_, pairs)| pairs);
    are_distinct(groups().map(|group| group.name))
        && groups().all(has_distinct_members)
        && are_distinct(tables.topics.iter().map(|(name, _)| *name))
        && entries.all(|pairs| pairs.is_sorted_by(|a, b| a.group < b.group))
}

fn are_distinct<T: Ord>(items: impl Iterator<Item = T>) -> bool {
    let mut items: Vec<T> = items.collect();
    items.sort_unstable();
    items.is_sorted_by(|a, b| a < b)
}

/// Returns whether the key is new.
fn store<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) -> bool {
    match value {
        Some(value) => map.insert(key, value).is_none(),
        None => {
            map.remove(&key);
            false
        }
    }
}

fn positions<V>(map: &BTreeMap<u32, V>) -> BTreeMap<u32, u32> {
    map.keys().copied().zip(0..).collect()
}

fn reports(item: &GroupItem<'_>, shift: Shift) -> Result<Vec<Report>, Unusable> {
    if item.brokers.is_empty() || item.brokers.len() != item.group.members.len() {
        return Err(DAMAGED);
    }
    let reports = item.brokers.iter().map(|broker| Report {
        data_version: broker
            .data_version
            .map(|[state_version, timestamp, counter]| DataVersion {
                state_version,
                timestamp,
                counter,
            }),
        heard_ms: broker.clock.heard_ms.map(|time_ms| shift.event(time_ms)),
        timeout_since_ms: (broker.clock.grace_since_ms).map_or(shift.now_ms, |time_ms| {
            shift.grace(time_ms).min(shift.now_ms)
        }),
        is_registered: broker.is_registered,
    });
    Ok(reports.collect())
}
