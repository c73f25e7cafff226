//! The queue entries of 16 topics with adjacent ids.
//!
//! A route read scans a whole list of [`Records`] for the entries of its topic. So a topic on a few
//! brokers must not share a list with one on thousands: a page has one list for each of three
//! ranges of width, the number of a topic's entries.

use super::records::{Iter, Mask, NewRow, Record, Records, only};

/// A wider topic moves to the next list. It moves back below half of that.
const MAX_WIDTHS: [u32; TIERS] = [64, 1024, u32::MAX];
const TIERS: usize = 3;

#[derive(Clone, Debug)]
pub(in crate::route) struct Page {
    /// None is empty.
    lists: [Option<Records>; TIERS],
    /// The topics of each list. Unused ids belong to the first.
    topics: [Mask; TIERS],
}

pub(in crate::route) static EMPTY_PAGE: Page = Page {
    lists: [None, None, None],
    topics: [Mask::MAX, 0, 0],
};

impl Page {
    pub(in crate::route) fn lists(&self) -> impl Iterator<Item = &Records> {
        self.lists.iter().flatten()
    }

    /// The records, as far as they belong to these topics.
    pub(in crate::route) fn records_of(&self, wanted: Mask) -> impl Iterator<Item = Record> {
        let tiers = self.lists.iter().zip(self.topics);
        let lists = tiers.filter(move |(_, topics)| topics & wanted != 0);
        only(
            lists.flat_map(|(list, _)| list).flat_map(Records::iter),
            wanted,
        )
    }

    /// The old and the new version of each list that `old` does not share.
    pub(in crate::route) fn changed_lists<'a>(
        &'a self,
        old: &'a Self,
    ) -> impl Iterator<Item = [Iter<'a>; 2]> {
        let lists = old.lists.iter().zip(&self.lists);
        let lists =
            lists.filter(|lists| !matches!(lists, (Some(old), Some(new)) if old.ptr_eq(new)));
        lists.map(|(old, new)| [old, new].map(|list| list.as_ref().map_or_default(Records::iter)))
    }

    /// The list that has the entries of a topic.
    #[inline]
    pub(super) fn list_of(&self, topic: Mask) -> Option<&Records> {
        self.lists[self.tier_of(topic)].as_ref()
    }

    /// Replaces the records of some groups. `rows` must ascend by `rank`, which sorts groups by name. `widths`
    /// has those of this page after the change. Returns the length of the replaced lists that other
    /// snapshots keep.
    pub(in crate::route) fn edit(
        &mut self,
        rows: &[NewRow<'_>],
        widths: &[u32],
        rank: impl Fn(u32) -> u64,
    ) -> usize {
        let mut replaced = 0;
        let tiers = self.lists.iter_mut().zip(self.topics);
        for (list, topics) in tiers.filter(|(_, topics)| *topics != 0) {
            if let Some(edited) = Records::edited(list.as_ref(), rows, topics, &rank) {
                let old = std::mem::replace(list, (!edited.is_empty()).then_some(edited));
                replaced += old.filter(Records::is_shared).map_or(0, |old| old.len());
            }
        }
        self.rebalance(widths, rank);
        replaced
    }

    /// Moves each topic to another list if its width needs that.
    fn rebalance(&mut self, widths: &[u32], rank: impl Fn(u32) -> u64) {
        if self.topics[0] == Mask::MAX && widths.iter().max() <= Some(&MAX_WIDTHS[0]) {
            return;
        }
        let mut wanted = self.topics;
        for (slot, &width) in widths.iter().enumerate() {
            let topic = 1 << slot;
            let mut tier = self.tier_of(topic);
            wanted[tier] &= !topic;
            while width > MAX_WIDTHS[tier] {
                tier += 1;
            }
            while tier > 0 && width < MAX_WIDTHS[tier - 1] / 2 {
                tier -= 1;
            }
            wanted[tier] |= topic;
        }
        if wanted == self.topics {
            return;
        }
        self.lists = std::array::from_fn(|tier| {
            if wanted[tier] == self.topics[tier] {
                return self.lists[tier].clone();
            }
            sorted_list(self.records_of(wanted[tier]).collect(), &rank)
        });
        self.topics = wanted;
    }

    #[inline]
    fn tier_of(&self, topic: Mask) -> usize {
        let tier = self.topics.iter().position(|topics| topics & topic != 0);
        tier.unwrap_or(0)
    }
}

fn sorted_list(mut records: Vec<Record>, rank: impl Fn(u32) -> u64) -> Option<Records> {
    // The stable sort merges runs that are sorted already.
    records.sort_by_key(|record| (rank(record.group), record.shape));
    records.dedup_by(|next, kept| {
        let is_same = (next.group, next.shape) == (kept.group, kept.shape);
        if is_same {
            kept.topics |= next.topics;
        }
        is_same
    });
    (!records.is_empty()).then(|| Records::new(&records))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::topics::records::ids_of;

    /// Gives a group exactly these topics, as the writer does.
    fn set(page: &mut Page, widths: &mut [u32; 2], group: u32, topics: Mask) {
        let own = page.lists().flat_map(Records::iter);
        let own = own.filter(|record| { record.group } == group);
        let old = own.fold(0, |all, record| all | record.topics);
        ids_of(0, topics).for_each(|slot| widths[slot as usize] += 1);
        ids_of(0, old).for_each(|slot| widths[slot as usize] -= 1);
        let (rank, shape) = (u64::from(group), 0);
        let records = &[Record {
            topics,
            group,
            shape,
        }];
        page.edit(&[NewRow { rank, records }], widths, u64::from);
    }

    fn groups_of(page: &Page, topic: Mask) -> Vec<u32> {
        let records = page.list_of(topic).into_iter().flat_map(Records::iter);
        only(records, topic).map(|record| record.group).collect()
    }

    #[test]
    fn a_narrow_topic_is_read_without_the_entries_of_a_wide_one() {
        let (mut page, mut widths) = (EMPTY_PAGE.clone(), [0; 2]);
        for group in (0..2000).map(|n| n * 7 % 2000) {
            let topics = if group % 500 == 0 { 0b11 } else { 0b10 };
            set(&mut page, &mut widths, group, topics);
            assert!(page.list_of(0b01).is_some_and(|list| list.len() <= 64));
        }
        assert_eq!(groups_of(&page, 0b01), [0, 500, 1000, 1500]);
        assert_eq!(groups_of(&page, 0b10), Vec::from_iter(0..2000));
        for group in 3..2000 {
            set(&mut page, &mut widths, group, 0);
        }
        assert_eq!(groups_of(&page, 0b01), [0]);
        assert_eq!(groups_of(&page, 0b10), [0, 1, 2]);
        assert_eq!(page.lists().map(Records::len).collect::<Vec<_>>(), [3]);
    }
}
