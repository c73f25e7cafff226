//! Slaves that have joined a group with absent brokers, under an id and an address that none of those had.
//!
//! A master registers with id 0, which hides its own id. So if all brokers of a DLedger or controller group return
//! with new addresses and another one leads, the old master appears as a new slave, and the new master's old id stays
//! vacant. Only the number of brokers shows that the group is complete.
//!
//! Each newcomer stands for one broker. The replacement of a forgotten slave must not stand for another absent one,
//! whether it joins before or after `namesrv forget`.

use std::collections::{BTreeMap, VecDeque};

use super::clock::Step;
use crate::route::Name;

/// Beyond this, the oldest newcomer is dropped, and its group needs `namesrv forget`.
const MAX_NEWCOMERS: usize = 1024;

/// A broker name and its cluster.
pub(super) type Group = (Name, Name);

#[derive(Clone, Default)]
pub(super) struct Newcomers {
    /// The group and the time of each newcomer, oldest first.
    joined: VecDeque<(Group, i64)>,
    /// The number of forgotten slaves that have no replacement yet. Only groups with absent brokers have an entry.
    vacancies: BTreeMap<Group, usize>,
}

impl Newcomers {
    pub(super) fn add(&mut self, group: &Group, time: i64) {
        if let Some(vacancies) = self.vacancies.get_mut(group).filter(|it| **it > 0) {
            *vacancies -= 1;
            return;
        }
        if self.joined.len() == MAX_NEWCOMERS {
            self.joined.pop_front();
        }
        self.joined.push_back((group.clone(), time));
    }

    /// The indices of the newcomers that have joined a group since this time.
    pub(super) fn since(&self, group: &Group, time: i64) -> Vec<usize> {
        let all = self.joined.iter().enumerate();
        let own = all.filter(|(_, it)| it.1 >= time && it.0 == *group);
        own.map(|(index, _)| index).collect()
    }

    /// Notes that a slave was forgotten, in a group that has had absent brokers since this time.
    pub(super) fn retire(&mut self, group: Group, time: i64) {
        match self.since(&group, time).first() {
            Some(index) => drop(self.joined.remove(*index)),
            None => *self.vacancies.entry(group).or_default() += 1,
        }
    }

    pub(super) fn follow_step(&mut self, step: Step) {
        (self.joined.iter_mut()).for_each(|(_, time)| *time = step.apply(*time));
    }

    /// Called when a group has no absent broker any more.
    pub(super) fn clear(&mut self, group: &Group) {
        self.joined.retain(|it| it.0 != *group);
        self.vacancies.remove(group);
    }

    /// Drops the vacancies of groups that have no absent broker any more.
    pub(super) fn expire(&mut self, has_absent: impl Fn(&Group) -> bool) {
        self.vacancies.retain(|group, _| has_absent(group));
    }
}
