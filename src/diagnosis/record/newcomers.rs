//! Slaves that have joined a group with absent brokers, under an id and an address that none of those had.
//!
//! A master registers with id 0, which hides its own id. So if all brokers of a DLedger or controller group return
//! with new addresses and another one leads, the old master appears as a new slave, and the new master's old id stays
//! vacant. Only the number of brokers shows that the group is complete.
//!
//! Each newcomer stands for one broker. The replacement of a forgotten slave must not stand for another absent one,
//! whether it joins before or after `namesrv forget`.

use std::collections::{BTreeMap, VecDeque};

use super::ledger::{Entry, Ledger};
use crate::route::Name;
use crate::wire::model::MASTER_ID;

/// Beyond this, the oldest newcomer is dropped, and its group needs `namesrv forget`.
const MAX_NEWCOMERS: usize = 1024;

/// The broker name, cluster and id of an absent broker.
type Key = (Name, Name, i64);

/// A broker name and its cluster.
type Group = (Name, Name);

#[derive(Clone, Default)]
pub(super) struct Newcomers {
    /// The group and the time of each newcomer, oldest first.
    joined: VecDeque<(Group, i64)>,
    /// The number of forgotten slaves that have no replacement yet. Only groups with absent brokers have an entry.
    vacancies: BTreeMap<Group, usize>,
}

impl Newcomers {
    /// Notes that a broker has joined a group, in which `absent` have been absent since their times. Returns the keys of those if
    /// the group has a master and its old size again.
    pub(super) fn complete(
        &mut self,
        ((name, cluster, id), time): (Key, i64),
        is_new: bool,
        absent: &[(Key, i64)],
    ) -> Vec<Key> {
        let (group, keys) = (
            (name, cluster),
            Vec::from_iter(absent.iter().map(|(key, _)| key.clone())),
        );
        if let Some(since) = absent.iter().map(|(_, time)| *time).min() {
            if is_new && id != MASTER_ID {
                self.add(&group, time);
            }
            let newcomers = self
                .joined
                .iter()
                .filter(|it| it.1 >= since && it.0 == group);
            if newcomers.count() < keys.len() || keys.iter().any(|key| key.2 == MASTER_ID) {
                return Vec::new();
            }
        }
        self.clear(&group);
        keys
    }

    /// Notes that a broker was forgotten. If others of its group are still absent, `since` is the time at which
    /// the first of them all left.
    pub(super) fn retire(&mut self, (name, cluster, id): Key, since: Option<i64>) {
        let group = (name, cluster);
        let Some(since) = since else {
            return self.clear(&group);
        };
        match self
            .joined
            .iter()
            .position(|it| it.1 >= since && it.0 == group)
        {
            // A master's replacement is no newcomer.
            _ if id == MASTER_ID => {}
            Some(index) => drop(self.joined.remove(index)),
            None => *self.vacancies.entry(group).or_default() += 1,
        }
    }

    /// Drops the vacancies of groups that have no absent broker any more.
    pub(super) fn expire(&mut self, absent: &Ledger<impl Entry<Key = Key>>) {
        self.vacancies.retain(|(name, cluster), _| {
            absent.named(name).iter().any(|it| it.key().1 == *cluster)
        });
    }

    fn add(&mut self, group: &Group, time: i64) {
        if let Some(vacancies) = self.vacancies.get_mut(group).filter(|it| **it > 0) {
            *vacancies -= 1;
            return;
        }
        if self.joined.len() == MAX_NEWCOMERS {
            self.joined.pop_front();
        }
        self.joined.push_back((group.clone(), time));
    }

    fn clear(&mut self, group: &Group) {
        self.joined.retain(|it| it.0 != *group);
        self.vacancies.remove(group);
    }
}
