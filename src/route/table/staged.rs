//! The rows that were edited since the pages were last updated.
//!
//! An update copies a page's list and the nodes above it, however many of its rows have changed. So when
//! many brokers come or go, each page is rebuilt once for all of them.

#[cfg(test)]
mod tests;

use std::mem::{replace, take};
use std::ops::Range;
use std::sync::Arc;

use super::{CHANGE_UNITS, STEP_UNITS, Table};
use crate::route::Name;
use crate::route::snapshot::memory;
use crate::route::topics::page::EMPTY_PAGE;
use crate::route::topics::records::{NewRow, Record};
use crate::wire::pace::Pace;

/// With this many staged rows or pages, the pages are updated at once. That bounds the memory of the rows,
/// and the time that the last update adds to a batch.
const MAX_STAGED_ROWS: usize = 32 * 1024;
const MAX_STAGED_PAGES: usize = 4096;
/// [`Pace`] units for a page. They make the slices of an update several times as long as others, because a
/// busy core runs only about one slice a millisecond, and a whole batch waits for the update.
const PAGE_UNITS: usize = CHANGE_UNITS / 4;
const ROW_UNITS: usize = 8;
pub(super) const PREFETCHED_PAGES: usize = 16;
/// Capacity that remains after an update, so that small changes do not allocate.
const RETAINED_ROWS: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Staged {
    rows: Vec<StagedRow>,
    records: Vec<Record>,
    /// By page: the number of its newest row. Rows count from 1, and 0 means none.
    newest: Vec<u32>,
    /// The pages that have rows.
    pages: Vec<u32>,
    /// The groups that have rows. A group may occur several times.
    groups: Vec<u32>,
    /// The lists still have records of these groups, so their ids and ranks stay reserved.
    removed_groups: Vec<(Name, u32)>,
}

#[derive(Debug)]
struct StagedRow {
    group: u32,
    records: Range<u32>,
    /// The number of the previous row of the same page.
    previous: u32,
}

impl Staged {
    /// Replaces all records of a group in a page.
    pub(super) fn set_row(&mut self, group: u32, page: u32, records: &[Record]) {
        if self.newest.len() <= page as usize {
            self.newest.resize(page as usize + 1, 0);
        }
        let previous = replace(&mut self.newest[page as usize], self.rows.len() as u32 + 1);
        if previous == 0 {
            self.pages.push(page);
        }
        if self.groups.last() != Some(&group) {
            self.groups.push(group);
        }
        let start = self.records.len() as u32;
        self.records.extend_from_slice(records);
        self.rows.push(StagedRow {
            group,
            records: start..self.records.len() as u32,
            previous,
        });
    }

    pub(super) fn remove_group(&mut self, name: Name, id: u32) {
        self.removed_groups.push((name, id));
    }

    pub(super) fn is_full(&self) -> bool {
        self.rows.len() >= MAX_STAGED_ROWS || self.pages.len() >= MAX_STAGED_PAGES
    }
}

impl Table {
    /// Applies the staged rows. Only then do the pages of `next` show all earlier edits.
    pub(super) async fn update_pages(&mut self, pace: &Pace) {
        let (staged, queues) = (&mut self.staged, &self.queues);
        let rank = |group| queues.rank(group);
        let mut rows: Vec<NewRow<'_>> = Vec::new();
        staged.pages.sort_unstable();
        for (done, &page) in staged.pages.iter().enumerate() {
            if done % PREFETCHED_PAGES == 0 {
                let rest = &staged.pages[done..];
                (self.next.topics).prefetch(&rest[..rest.len().min(PREFETCHED_PAGES)]);
            }
            let mut number = take(&mut staged.newest[page as usize]);
            while let Some(index) = number.checked_sub(1) {
                let row = &staged.rows[index as usize];
                rows.push(NewRow {
                    rank: rank(row.group),
                    records: &staged.records[row.records.start as usize..row.records.end as usize],
                });
                number = row.previous;
            }
            // The sort is stable, so the newest row of each group remains.
            rows.sort_by_key(|row| row.rank);
            rows.dedup_by_key(|row| row.rank);
            let pages = &mut self.next.topics.pages;
            let edited = pages.get_or_insert(page, || EMPTY_PAGE.clone());
            let replaced = edited.edit(&rows, &queues.widths_of_page(page), rank);
            if edited.lists().next().is_none() {
                pages.remove(page);
            }
            self.next.size.discarded_bytes += memory::discarded_by_edit(replaced);
            pace.step(PAGE_UNITS + ROW_UNITS * rows.len()).await;
            rows.clear();
        }
        for group in staged.groups.drain(..) {
            if let Some(membership) = self.memberships.get(&group) {
                self.next.rows.set(group, Arc::new(membership.rows.clone()));
                self.next.size.discarded_bytes += memory::discarded_by_rows(membership.entries);
                pace.step(STEP_UNITS).await;
            }
        }
        staged.pages.clear();
        staged.rows.clear();
        staged.records.clear();
        staged.rows.shrink_to(RETAINED_ROWS);
        staged.records.shrink_to(RETAINED_ROWS);
        for (name, id) in take(&mut staged.removed_groups) {
            self.queues.remove_group(name, id);
            self.group_ids.give(id);
            pace.step(STEP_UNITS).await;
        }
    }
}
