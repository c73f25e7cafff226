//! The next id and the last master epoch of each removed group. A new group of that name goes on from both. So a host
//! that returns with its old store never has the id of a new broker, steps down if it is still the master, and does not
//! take its old log for a part of the new one.
//!
//! Like a hold, the list is a reserved group, and needs no format of its own. Each of its members is a note about a
//! removed group, and the oldest has the lowest id. The address is the broker name. The check code is the next id, or
//! [`EPOCH_PREFIX`] and the epoch.

use std::collections::BTreeSet;

use super::event::{BrokerId, Event};
use super::groups::{FIRST_ID, Group, Groups, Member, REMOVED_GROUPS};
use crate::collect::CollectTree as _;

const EPOCH_PREFIX: &str = "epoch ";

#[derive(Clone, Copy)]
pub(super) struct RemovedGroups<'a>(Option<&'a Group>);

impl<'a> RemovedGroups<'a> {
    pub(super) fn of(groups: &'a Groups) -> Self {
        Self(groups.removed_groups())
    }

    fn notes(self) -> impl Iterator<Item = (&'a BrokerId, &'a Member)> {
        self.0.into_iter().flat_map(|list| &list.members)
    }

    fn notes_of(self, name: &str) -> impl Iterator<Item = (&'a BrokerId, &'a Member)> {
        self.notes().filter(move |(_, note)| note.address == name)
    }

    pub(super) fn next_id(self, name: &str) -> Option<BrokerId> {
        let notes = self.notes_of(name);
        let ids = notes.flat_map(|(_, note)| note.check_code.parse());
        // A group that has used up all ids must begin again.
        ids.max().filter(|id| *id < BrokerId::MAX)
    }

    /// 0 if no removed group of this name is known to have had a master.
    pub(super) fn last_epoch(self, name: &str) -> i32 {
        let notes = self.notes_of(name);
        let epochs = notes.filter_map(|(_, note)| note.check_code.strip_prefix(EPOCH_PREFIX));
        epochs.flat_map(str::parse).max().unwrap_or(0)
    }

    /// The events that add a removed group, and forget the oldest ones beyond the limit. A name has several pairs of
    /// notes if its new group was removed before its first election.
    pub(super) fn kept(self, name: &str, group: &Group, limit: usize) -> Vec<Event> {
        let epoch = group.master_epoch.max(self.last_epoch(name));
        let notes = [
            format!("{EPOCH_PREFIX}{epoch}"),
            group.next_id().to_string(),
        ];
        let count = self.0.map_or(0, |list| list.members.len()) + notes.len();
        let excess = count.saturating_sub(limit * notes.len());
        let ids = self.0.map_or(FIRST_ID, Group::next_id)..;
        let added = ids.zip(notes).map(|(id, check_code)| Event::IdClaimed {
            group: REMOVED_GROUPS.to_owned(),
            cluster: String::new(),
            id,
            address: name.to_owned(),
            check_code,
        });
        let mut events = Vec::from_iter(added);
        if self.0.is_none() {
            // A clean of one note would remove a list whose sync-state set is empty. No note has the id 0.
            events.push(Event::SetChanged {
                group: REMOVED_GROUPS.to_owned(),
                sync_state_set: [0].into(),
            });
        }
        events.extend(Self::removal(self.notes().take(excess)));
        events
    }

    /// The event that removes a name, whose new group now keeps its next id and its epoch itself.
    pub(super) fn released(self, name: &str) -> Option<Event> {
        Self::removal(self.notes_of(name))
    }

    fn removal(notes: impl Iterator<Item = (&'a BrokerId, &'a Member)>) -> Option<Event> {
        let ids: BTreeSet<_> = notes.map(|(id, _)| *id).collect_tree();
        let group = REMOVED_GROUPS.to_owned();
        (!ids.is_empty()).then_some(Event::Cleaned { group, ids })
    }
}
