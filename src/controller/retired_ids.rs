//! The next id of each removed group. A new group of that name goes on from there, so a host that returns with its
//! old store never has the id of a new broker.
//!
//! Like a hold, the list is a reserved group, and needs no format of its own. Each of its members stands for a removed
//! group: the address is the broker name, the check code is the next id, and the oldest has the lowest id.

use std::collections::BTreeSet;

use super::event::{BrokerId, Event};
use super::groups::{FIRST_ID, Group, Groups, Member, RETIRED_IDS};
use crate::collect::CollectTree as _;

#[derive(Clone, Copy)]
pub(super) struct RetiredIds<'a>(Option<&'a Group>);

impl<'a> RetiredIds<'a> {
    pub(super) fn of(groups: &'a Groups) -> Self {
        Self(groups.retired_ids())
    }

    fn entries(self) -> impl Iterator<Item = (&'a BrokerId, &'a Member)> {
        self.0.into_iter().flat_map(|list| &list.members)
    }

    fn entries_of(self, name: &str) -> impl Iterator<Item = (&'a BrokerId, &'a Member)> {
        self.entries()
            .filter(move |(_, entry)| entry.address == name)
    }

    /// A name has several entries if a leader of 0.12.0 has created its group again.
    pub(super) fn next_id(self, name: &str) -> Option<BrokerId> {
        let ids = self
            .entries_of(name)
            .flat_map(|(_, entry)| entry.check_code.parse());
        // A group that has used up all ids must begin again.
        ids.max().filter(|id| *id < BrokerId::MAX)
    }

    /// The events that add a removed group, and forget the oldest ones beyond the limit.
    pub(super) fn kept(self, name: &str, next_id: BrokerId, limit: usize) -> Vec<Event> {
        let added = Event::IdClaimed {
            group: RETIRED_IDS.to_owned(),
            cluster: String::new(),
            id: self.0.map_or(FIRST_ID, Group::next_id),
            address: name.to_owned(),
            check_code: next_id.to_string(),
        };
        let excess = (self.0.map_or(0, |list| list.members.len()) + 1).saturating_sub(limit);
        let mut events = vec![added];
        if self.0.is_none() {
            // A clean of one entry would remove a list whose sync-state set is empty. No entry has the id 0.
            events.push(Event::SetChanged {
                group: RETIRED_IDS.to_owned(),
                sync_state_set: [0].into(),
            });
        }
        events.extend(Self::removal(self.entries().take(excess)));
        events
    }

    /// The event that removes a name, whose new group now keeps the next id itself.
    pub(super) fn released(self, name: &str) -> Option<Event> {
        Self::removal(self.entries_of(name))
    }

    fn removal(entries: impl Iterator<Item = (&'a BrokerId, &'a Member)>) -> Option<Event> {
        let ids: BTreeSet<_> = entries.map(|(id, _)| *id).collect_tree();
        let group = RETIRED_IDS.to_owned();
        (!ids.is_empty()).then_some(Event::Cleaned { group, ids })
    }
}
