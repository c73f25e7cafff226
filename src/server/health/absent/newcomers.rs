//! Slaves that have joined a group with absent brokers, under an id and an address that none of those had.
//!
//! A master registers with id 0, which hides its own id. So if all brokers of a DLedger or controller group return
//! with new addresses and another one leads, the old master appears as a new slave, and the new master's old id stays
//! vacant. Only the number of brokers shows that the group is complete.

use std::collections::VecDeque;

use super::ledger::Entry;
use crate::route::Name;
use crate::wire::model::MASTER_ID;

/// Beyond this, the oldest newcomer is dropped, and its group needs `namesrv forget`.
const MAX_NEWCOMERS: usize = 1024;

/// The broker name, cluster and id of an absent broker.
type Key = (Name, Name, i64);

/// The key and the time of each newcomer, oldest first.
#[derive(Clone, Default)]
pub(super) struct Newcomers(VecDeque<(Key, i64)>);

impl Newcomers {
    /// Notes that a broker has joined a group, in which `absent` are still absent. Returns the keys of those if
    /// the group has a master and its old size again.
    pub(super) fn complete(
        &mut self,
        (key, time): (Key, i64),
        is_new: bool,
        absent: &[impl Entry<Key = Key>],
    ) -> Vec<Key> {
        let keys = Vec::from_iter(absent.iter().map(Entry::key));
        let Some(since) = absent.iter().map(Entry::time).min() else {
            return Vec::new();
        };
        let is_of_group = |(other, _): &(Key, i64)| (&other.0, &other.1) == (&key.0, &key.1);
        if is_new && key.2 != MASTER_ID {
            self.0
                .drain(..(self.0.len() + 1).saturating_sub(MAX_NEWCOMERS));
            self.0.push_back((key.clone(), time));
        }
        let newcomers = self.0.iter().filter(|it| it.1 > since && is_of_group(it));
        if newcomers.count() < keys.len() || keys.iter().any(|key| key.2 == MASTER_ID) {
            return Vec::new();
        }
        self.0.retain(|it| !is_of_group(it));
        keys
    }
}
