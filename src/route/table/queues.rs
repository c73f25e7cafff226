//! Queue entries: which queues a topic has at a broker name. They change a [`Row`] at a time.
//! Entries with equal queues share one shape.

use std::sync::Arc;

use smallvec::SmallVec;

use super::listing::{Listing, Run};
use super::row::Row;
use super::staged::PREFETCHED_PAGES;
use super::state::layout::Class;
use super::{CHANGE_UNITS, STEP_UNITS, Table};
use crate::route::snapshot::group::PermOverride;
use crate::route::snapshot::memory;
use crate::route::topics::records::{Mask, Record, bit_of, ids_of, page_of};
use crate::wire::model::{PERM_WRITE, QueueShape};
use crate::wire::pace::Pace;

/// How a request changes the entries that exist.
#[derive(Clone, Copy)]
pub(super) struct Update {
    /// Unconfirmed entries are always replaced.
    pub(super) replaces_confirmed: bool,
    /// Applies to the unconfirmed entries that the request replaces.
    pub(super) mark: Option<PermOverride>,
    /// The queues are stored without their write permission.
    pub(super) is_read_only: bool,
}

impl Update {
    pub(super) const ALL: Self = Self {
        replaces_confirmed: true,
        mark: None,
        is_read_only: false,
    };

    fn stored_form(self, queues: QueueShape) -> QueueShape {
        let removed = if self.is_read_only { PERM_WRITE } else { 0 };
        let perm = queues.perm & !removed;
        QueueShape { perm, ..queues }
    }
}

impl Table {
    /// Stores the queues of a request, creates missing topics, and confirms all that it lists.
    pub(super) async fn register_queues(
        &mut self,
        group: u32,
        listing: &mut Listing,
        update: Update,
        pace: &Pace,
    ) {
        // A master that returns to its slaves usually brings the topics that they have kept.
        let stored = self.memberships.get(&group).and_then(|m| m.stored_digest);
        let digest = listing.digest() ^ u64::from(update.is_read_only);
        let digest = Some((listing.len(), digest));
        if stored == digest && !self.next.has_unconfirmed_topics(group) {
            return;
        }
        listing.create_missing(group, self, pace).await;
        let mut position = 0;
        while let Some(runs) = listing.next_runs(&mut position, self, pace).await {
            self.store_runs(group, &runs, update, pace).await;
        }
        let is_exact = update.replaces_confirmed && update.mark.is_none();
        if is_exact && let Some(membership) = self.memberships.get_mut(&group) {
            membership.stored_digest = digest;
        }
    }

    async fn store_runs(&mut self, group: u32, runs: &[Run], update: Update, pace: &Pace) {
        let pages = runs.chunk_by(|a, b| a.page == b.page);
        let mut ahead = pages.clone().map(|runs| runs[0].page);
        for (done, runs) in pages.enumerate() {
            if done % PREFETCHED_PAGES == 0 {
                self.queues.prefetch(ahead.by_ref().take(PREFETCHED_PAGES));
            }
            let page = runs[0].page;
            let (mut listed, unconfirmed) = (0, self.next.unconfirmed_in_page(group, page));
            let edit = |row: &mut Row| {
                let confirmed = row.topics() & !unconfirmed;
                for run in runs {
                    let kept = if update.replaces_confirmed {
                        0
                    } else {
                        confirmed | listed
                    };
                    row.set(run.topics & !kept, update.stored_form(run.queues));
                    listed |= run.topics;
                }
                if let Some(mark) = update.mark {
                    row.change_perm(listed & unconfirmed, |perm| mark.apply(perm));
                }
            };
            self.edit_row(group, page, edit, pace).await;
            self.confirm_topics(group, page, listed);
        }
    }

    /// Edits each row of a group.
    pub(super) async fn edit_rows(
        &mut self,
        group: u32,
        mut edit: impl FnMut(&mut Row),
        pace: &Pace,
    ) {
        for pages in self.pages_of(group).chunks(PREFETCHED_PAGES) {
            self.queues.prefetch(pages.iter().copied());
            for page in pages {
                self.edit_row(group, *page, &mut edit, pace).await;
            }
        }
    }

    /// Removes a group's entry of a topic.
    pub(super) async fn remove_queues(&mut self, group: u32, topic: u32, pace: &Pace) {
        let remove = |row: &mut Row| row.remove(bit_of(topic));
        self.edit_row(group, page_of(topic), remove, pace).await;
    }

    /// The pages in which a group has entries.
    pub(super) fn pages_of(&self, group: u32) -> Vec<u32> {
        let membership = self.memberships.get(&group);
        membership.map_or_default(|it| it.rows.pages())
    }

    pub(super) fn topics_in_page(&self, group: u32, page: u32) -> Mask {
        let membership = self.memberships.get(&group).into_iter();
        let cells = membership.flat_map(|it| it.rows.get(page));
        cells.fold(0, |all, (_, topics)| all | topics)
    }

    pub(super) fn has_queues(&self, group: u32, topic: u32) -> bool {
        self.topics_in_page(group, page_of(topic)) & bit_of(topic) != 0
    }

    /// Edits the queues of a group in one page. A topic is removed with its last entry, and a static
    /// mapping with its entry. If entries come or go, the group gets a new epoch.
    pub(super) async fn edit_row(
        &mut self,
        group: u32,
        page: u32,
        edit: impl FnOnce(&mut Row),
        pace: &Pace,
    ) {
        let units = self.stage_row(group, page, edit);
        pace.step(units).await;
        if self.staged.is_full() {
            self.update_pages(pace).await;
        }
    }

    /// Returns the work in units of a [`Pace`].
    fn stage_row(&mut self, group: u32, page: u32, edit: impl FnOnce(&mut Row)) -> usize {
        let mut old = Row::default();
        let membership = self.memberships.get(&group).into_iter();
        for (shape, topics) in membership.flat_map(|it| it.rows.get(page)) {
            if let Some(shape) = self.next.shapes.get(shape) {
                old.0.push((shape.queues, topics));
            }
        }
        let mut new = Row(SmallVec::from(&old.0[..]));
        edit(&mut new);
        match new == old {
            true => STEP_UNITS / 2,
            false => STEP_UNITS + self.replace_row(group, page, &old, &new),
        }
    }

    fn replace_row(&mut self, group: u32, page: u32, old: &Row, new: &Row) -> usize {
        let Some(membership) = self.memberships.get_mut(&group) else {
            return 0;
        };
        let (shapes, mut records) = (&mut self.next.shapes, SmallVec::<Record, 4>::new());
        for &(queues, topics) in &new.0 {
            let shape = self
                .queues
                .acquire_shape(shapes, queues, topics.count_ones());
            records.push(Record {
                topics,
                group,
                shape,
            });
        }
        for &(queues, topics) in &old.0 {
            self.queues
                .release_shape(shapes, queues, topics.count_ones());
        }
        membership.rows.set(page, &records);
        membership.stored_digest = None;
        self.staged.set_row(group, page, &records);
        let (had, has) = (old.topics(), new.topics());
        let (added, removed) = (has.count_ones() as usize, had.count_ones() as usize);
        membership.entries = membership.entries + added - removed;
        self.next.size.entries = self.next.size.entries + added - removed;
        self.journal
            .note_row(group, page, old, new, &self.next, &self.queues);
        self.queues.count_entries(page, old, new);
        if has != had {
            self.renew_epoch(group);
        }
        self.changed();
        match had & !has {
            0 => 0,
            gone => self.entries_removed(group, page, gone),
        }
    }

    /// Removes the static mappings of these removed entries, and the topics that have no entry
    /// left. Returns the work.
    fn entries_removed(&mut self, group: u32, page: u32, topics: Mask) -> usize {
        self.confirm_topics(group, page, topics);
        self.forget_order(group, page, topics);
        if self.omission_bytes > 0 {
            self.forget_omitted(group, page, topics);
        }
        let mut units = 0;
        for id in ids_of(page, topics) {
            let is_last = self.queues.entries_of(id).all == 0;
            if !self.next.mappings.is_empty()
                && let Some(topic) = self.next.topics.names.name(id)
                && let Some(topic) = self.next.mappings(topic).map(|m| m.topic.clone())
                && let Some(name) = self.next.group(group).map(|g| g.name.clone())
            {
                match is_last {
                    true => self.remove_all_mappings(&topic),
                    false => self.remove_mappings_of_broker(&topic, &name),
                }
                units += CHANGE_UNITS;
            }
            if is_last {
                self.remove_topic(id);
                units += CHANGE_UNITS;
            }
        }
        units
    }

    /// The class of a new topic that has these queues at a group.
    pub(super) fn class_of(&self, group: u32, queues: QueueShape) -> Class {
        let cluster = self.next.group(group).map_or("", |group| &group.cluster);
        Class::new(&self.next.hasher, cluster, queues)
    }

    /// Returns the id of the new topic. It must get an entry before the command ends.
    pub(super) fn insert_topic(&mut self, hash: u64, name: &str, class: Class) -> u32 {
        let id = self.queues.add_topic(class, self.memberships.len());
        self.hints.add_topic(id);
        self.next.topics.names.insert(hash, id, name);
        self.next.size.topic_bytes += memory::of_topic(name);
        self.topic_list_changed();
        id
    }

    fn remove_topic(&mut self, id: u32) {
        let Some(name) = self.next.topics.names.name(id) else {
            return;
        };
        let hash = self.next.hash(name);
        self.next.size.topic_bytes -= memory::of_topic(name);
        self.next.size.discarded_bytes += name.len() as u64;
        self.next.topics.names.remove(hash, id);
        self.queues.remove_topic(id);
        self.topic_list_changed();
    }

    fn topic_list_changed(&mut self) {
        self.next.size.discarded_bytes += memory::DISCARDED_BY_NAME;
        // An empty body that no snapshot shares can stay.
        if Arc::strong_count(&self.next.topic_list) > 1 || self.next.topic_list.get().is_some() {
            self.next.topic_list = Arc::default();
        }
        self.changed();
    }
}
