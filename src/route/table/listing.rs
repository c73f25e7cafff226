//! The topics of one request, as the rules of the tables see them.
//!
//! A broker lists thousands of topics, and a walk through their names costs more than any rule. So a [`Listing`]
//! keeps the names to itself, turns them into ids at most once, and gives the rules masks of pages.

mod hints;
#[cfg(test)]
mod tests;

use std::hash::{BuildHasher, Hasher};
use std::mem::take;

use super::{CHANGE_UNITS, STEP_UNITS, Table};
use crate::route::topics::records::{Mask, bit_of, page_of};
use crate::route::topics::set::TopicSet;
use crate::wire::model::QueueShape;
use crate::wire::pace::Pace;
use crate::wire::register::TopicList;
pub(super) use hints::Hints;
use hints::Walk;

/// Runs that are sorted together, without a pause. The largest registration fits if its pages are full.
const MAX_RUNS: usize = 16 * 1024;
/// Entries that one tight loop handles between two pauses.
const ENTRIES_PER_STEP: usize = 32;
/// [`Pace`] units for sorting one run.
const SORTED_UNITS: usize = 4;
/// In place of the id of a topic that the tables lack.
const MISSING: u32 = u32::MAX;

/// Topics of a page that a request lists with the same queues, and with no other topic of the page between them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) page: u32,
    pub(super) topics: Mask,
    pub(super) queues: QueueShape,
}

/// Between two calls of its methods, the tables may lose topics. But only the listing itself may create any,
/// because a new topic can get the id of a removed one.
pub(super) struct Listing {
    topics: TopicList,
    digest: u64,
    has_own_topic: bool,
    /// The id of each entry, or [`MISSING`]. It is empty until a rule needs an id.
    ids: Vec<u32>,
    /// The number of topics in the tables when `ids` was last right.
    topics_in_tables: usize,
    /// The same ids by page, once a rule has needed them.
    id_set: Option<TopicSet>,
}

impl Listing {
    pub(super) async fn new(
        topics: TopicList,
        broker_name: &str,
        table: &Table,
        pace: &Pace,
    ) -> Self {
        let (mut hasher, mut has_own_topic) = (table.next.hasher.build_hasher(), false);
        for entries in topics.entries().chunks(ENTRIES_PER_STEP) {
            hasher.write(topics.joined_names(entries).as_bytes());
            for entry in entries {
                hasher.write_usize(entry.name_bytes());
                hasher.write_u128(bits_of(entry.shape));
                has_own_topic |=
                    entry.name_bytes() == broker_name.len() && topics.name(entry) == broker_name;
            }
            pace.step(STEP_UNITS).await;
        }
        Self {
            topics,
            digest: hasher.finish(),
            has_own_topic,
            ids: Vec::new(),
            topics_in_tables: 0,
            id_set: None,
        }
    }

    /// The listing of topics that no broker has sent.
    pub(super) async fn from_entries<'a>(
        entries: impl Iterator<Item = (&'a str, QueueShape)>,
        broker_name: &str,
        table: &Table,
        pace: &Pace,
    ) -> Self {
        let mut topics = TopicList::default();
        for (name, queues) in entries {
            topics.push(name, queues, false);
            pace.step(STEP_UNITS / 16).await;
        }
        Self::new(topics, broker_name, table, pace).await
    }

    /// The number of entries. A topic that is listed twice counts twice.
    pub(super) fn len(&self) -> usize {
        self.topics.len()
    }

    /// A hash of the names and queues, in their order. Peers do not know the hasher's keys, so they cannot construct two
    /// lists with the same digest.
    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    /// Whether the topic that is named after the broker is listed.
    pub(super) fn has_own_topic(&self) -> bool {
        self.has_own_topic
    }

    pub(super) fn has_ordered_topics(&self) -> bool {
        !self.topics.ordered().is_empty()
    }

    pub(super) fn has_differing_keys(&self) -> bool {
        self.topics.has_differing_keys()
    }

    /// The length of all names together.
    pub(super) fn name_bytes(&self) -> usize {
        self.topics.joined_names(self.topics.entries()).len()
    }

    /// The name, if exactly one topic is listed.
    pub(super) fn single_name(&self) -> Option<&str> {
        match self.topics.entries() {
            [entry] => Some(self.topics.name(entry)),
            _ => None,
        }
    }

    /// The listed topics that the tables have.
    pub(super) async fn ids(&mut self, table: &mut Table, pace: &Pace) -> &TopicSet {
        self.look_up(table, pace).await;
        if self.id_set.is_none() {
            let (mut ids, mut position) = (TopicSet::default(), 0);
            while let Some(runs) = self.next_runs(&mut position, table, pace).await {
                for run in runs {
                    ids.insert(run.page, run.topics);
                    pace.step(STEP_UNITS / 8).await;
                }
            }
            self.id_set = Some(ids);
        }
        self.id_set.get_or_insert_default()
    }

    /// The ordered ones of those topics. If a topic is listed twice, one ordered entry is enough.
    pub(super) async fn ordered_ids(&mut self, table: &mut Table, pace: &Pace) -> TopicSet {
        self.look_up(table, pace).await;
        let mut ordered = TopicSet::default();
        let ids = self.topics.ordered().iter().map(|index| self.ids[*index]);
        for id in ids.filter(|id| *id != MISSING) {
            ordered.insert(page_of(id), bit_of(id));
            pace.step(STEP_UNITS / 4).await;
        }
        ordered
    }

    /// The topics that the keys of the broker's map name. Java's brokers use each topic's name as its key.
    pub(super) async fn ids_of_keys(&mut self, table: &mut Table, pace: &Pace) -> TopicSet {
        if !self.has_differing_keys() {
            return self.ids(table, pace).await.clone();
        }
        let mut ids = TopicSet::default();
        for index in 0..self.len() {
            if let Some(id) = table.next.topic_id(self.topics.key(index)) {
                ids.insert(page_of(id), bit_of(id));
            }
            pace.step(STEP_UNITS).await;
        }
        ids
    }

    /// The entries whose topics the tables lack.
    pub(super) async fn missing(
        &mut self,
        table: &mut Table,
        pace: &Pace,
    ) -> impl Iterator<Item = (&str, QueueShape)> + use<'_> {
        self.look_up(table, pace).await;
        let entries = self.topics.entries().iter().zip(&self.ids);
        let missing = entries.filter(|(_, id)| **id == MISSING);
        missing.map(|(entry, _)| (self.topics.name(entry), entry.shape))
    }

    /// Creates those topics. They must get their entries at `group` before the command ends.
    pub(super) async fn create_missing(&mut self, group: u32, table: &mut Table, pace: &Pace) {
        self.look_up(table, pace).await;
        let mut previous = 0;
        for (entry, id) in self.topics.entries().iter().zip(&mut self.ids) {
            if *id == MISSING {
                let name = self.topics.name(entry);
                let hash = table.next.hash(name);
                // An earlier entry may have had the same name.
                *id = table.next.topics.names.id(hash, name).unwrap_or_else(|| {
                    let class = table.class_of(group, entry.shape);
                    table.insert_topic(hash, name, class)
                });
                table.hints.set_successor(previous, *id);
                self.id_set = None;
                pace.step(CHANGE_UNITS).await;
            }
            previous = *id;
        }
        self.topics_in_tables = table.next.topics.len();
    }

    /// The runs of the entries from `position` on, up to about [`MAX_RUNS`] of them, and sorted by page. They leave out
    /// the topics that the tables lack. Returns `None` after the last entry.
    pub(super) async fn next_runs(
        &mut self,
        position: &mut usize,
        table: &mut Table,
        pace: &Pace,
    ) -> Option<Vec<Run>> {
        if *position == self.len() {
            return None;
        }
        self.look_up(table, pace).await;
        let mut runs = Vec::new();
        while *position < self.len() && runs.len() < MAX_RUNS {
            let step = *position..self.len().min(*position + ENTRIES_PER_STEP);
            *position = step.end;
            let entries = self.topics.entries()[step.clone()].iter();
            for (entry, id) in entries.zip(&self.ids[step]) {
                if *id != MISSING {
                    table.hints.add_to_runs(&mut runs, *id, entry.shape);
                }
            }
            pace.step(STEP_UNITS / 2).await;
        }
        // Stable, because the order decides between two entries of one topic.
        runs.sort_by_key(|run| run.page);
        pace.step(SORTED_UNITS * runs.len()).await;
        Some(runs)
    }

    /// Keeps only the entries whose topics the tables have, and whose id and queues `should_keep` accepts.
    pub(super) async fn retain(
        &mut self,
        should_keep: impl Fn(&Table, u32, QueueShape) -> bool,
        broker_name: &str,
        table: &mut Table,
        pace: &Pace,
    ) {
        self.look_up(table, pace).await;
        let (mut topics, mut ids) = (take(&mut self.topics), take(&mut self.ids));
        for (entry, id) in topics.entries().iter().zip(&mut ids) {
            if *id != MISSING && !should_keep(table, *id, entry.shape) {
                *id = MISSING;
            }
            pace.step(STEP_UNITS).await;
        }
        topics.retain(|index| ids[index] != MISSING, pace).await;
        ids.retain(|id| *id != MISSING);
        *self = Self {
            ids,
            topics_in_tables: self.topics_in_tables,
            ..Self::new(topics, broker_name, table, pace).await
        };
    }

    /// Makes `ids` right. Only the first call reads the names.
    async fn look_up(&mut self, table: &mut Table, pace: &Pace) {
        if self.ids.is_empty() {
            let mut walk = Walk::default();
            self.ids.reserve_exact(self.len());
            for entries in self.topics.entries().chunks(ENTRIES_PER_STEP) {
                let names = entries.iter().map(|entry| self.topics.name(entry));
                table
                    .hints
                    .find_all(names, &mut walk, &table.next, &mut self.ids);
                pace.step(take(&mut walk.units)).await;
            }
        } else if self.topics_in_tables != table.next.topics.len() {
            self.forget_removed(table, pace).await;
        }
        self.topics_in_tables = table.next.topics.len();
    }

    async fn forget_removed(&mut self, table: &Table, pace: &Pace) {
        for ids in self.ids.chunks_mut(ENTRIES_PER_STEP) {
            for id in ids.iter_mut().filter(|id| **id != MISSING) {
                if table.queues.entries_of(*id).all == 0 {
                    (*id, self.id_set) = (MISSING, None);
                }
            }
            pace.step(STEP_UNITS).await;
        }
    }
}

/// One number is hashed faster than four.
fn bits_of(queues: QueueShape) -> u128 {
    let QueueShape {
        read_queues,
        write_queues,
        perm,
        topic_sys_flag,
    } = queues;
    let fields = [read_queues, write_queues, perm, topic_sys_flag].map(i32::cast_unsigned);
    fields
        .into_iter()
        .fold(0, |bits, field| bits << 32 | u128::from(field))
}
