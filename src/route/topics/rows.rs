//! The queue entries of one group, by page. The writer reads and edits these instead of the pages' lists,
//! which it updates only once for each batch. Snapshots share them, so that a reader finds the topics of a group
//! without a search.

use std::collections::BTreeMap;
use std::ops::Range;

use triomphe::Arc;

use super::records::{Mask, Record};

/// An edit moves or copies the cells of at most this many pages.
pub(in crate::route) const CHUNK_PAGES: u32 = 512;

/// These topics of a page have queues of this shape.
#[derive(Clone, Copy, Debug)]
struct Cell {
    /// Counted from the first page of the chunk.
    page: u16,
    topics: Mask,
    shape: u32,
}

/// No chunk is empty. Each is sorted by page.
#[derive(Clone, Debug, Default)]
pub(in crate::route) struct GroupRows(BTreeMap<u32, Arc<Vec<Cell>>>);

impl GroupRows {
    /// The shape ids in a page, each with its topics.
    pub(in crate::route) fn get(&self, page: u32) -> impl Iterator<Item = (u32, Mask)> {
        let chunk = self.0.get(&(page / CHUNK_PAGES));
        let cells = chunk.map_or(&[][..], |cells| &cells[range_of(cells, page)]);
        cells.iter().map(|cell| (cell.shape, cell.topics))
    }

    pub(in crate::route) fn set(&mut self, page: u32, records: &[Record]) {
        let cells = Arc::make_mut(self.0.entry(page / CHUNK_PAGES).or_default());
        let new = records.iter().map(|record| Cell {
            page: (page % CHUNK_PAGES) as u16,
            topics: record.topics,
            shape: record.shape,
        });
        // Doubling would leave up to half of the memory unused.
        if cells.len() + records.len() > cells.capacity() {
            cells.reserve_exact(records.len() + 3 + cells.len() / 4);
        }
        cells.splice(range_of(cells, page), new);
        if cells.is_empty() {
            self.0.remove(&(page / CHUNK_PAGES));
        } else if cells.capacity() > 4 * cells.len() + 256 {
            cells.shrink_to_fit();
        }
    }

    /// The page, the topics and the shape id of each cell.
    pub(in crate::route) fn iter(&self) -> impl Iterator<Item = (u32, Mask, u32)> {
        self.0.iter().flat_map(|(chunk, cells)| {
            let page = move |cell: &Cell| chunk * CHUNK_PAGES + u32::from(cell.page);
            cells.iter().map(move |it| (page(it), it.topics, it.shape))
        })
    }

    /// The pages with entries. They descend, because removing the last row moves no other.
    pub(in crate::route) fn pages(&self) -> Vec<u32> {
        let mut pages = Vec::new();
        for (chunk, cells) in self.0.iter().rev() {
            let first = chunk * CHUNK_PAGES;
            pages.extend(cells.iter().rev().map(|cell| first + u32::from(cell.page)));
        }
        pages.dedup();
        pages
    }
}

fn range_of(cells: &[Cell], page: u32) -> Range<usize> {
    let page = (page % CHUNK_PAGES) as u16;
    // Groups grow and shrink at the end.
    let end = match cells.last() {
        Some(last) if last.page > page => cells.partition_point(|cell| cell.page <= page),
        _ => cells.len(),
    };
    let own = cells[..end].iter().rev();
    end - own.take_while(|cell| cell.page == page).count()..end
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn rows_are_a_map_across_chunks(
            edits in prop::collection::vec((0..3_u32, 0..4_u32, 0..4_u32), 1..60),
        ) {
            let (mut rows, mut model) = (GroupRows::default(), BTreeMap::new());
            for (chunk, offset, shapes) in edits {
                let page = (chunk + 1) * CHUNK_PAGES + offset - 2;
                let row = Vec::from_iter((0..shapes).map(|shape| (shape, 1 << shape)));
                let record = |&(shape, topics): &(u32, Mask)| Record { topics, group: 0, shape };
                rows.set(page, &Vec::from_iter(row.iter().map(record)));
                model.insert(page, row);
                prop_assert!(model.iter().all(|(page, row)| rows.get(*page).eq(row.clone())));
                model.retain(|_, row| !row.is_empty());
                prop_assert!(rows.pages().iter().eq(model.keys().rev()));
                prop_assert_eq!(rows.iter().count(), model.values().flatten().count());
                prop_assert!(rows.0.values().all(|cells| !cells.is_empty()));
            }
        }
    }
}
