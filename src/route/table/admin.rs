//! Changes of topics that come from administrators and from single-topic registration, and the
//! mappings of static topics.

use std::collections::HashMap;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;

use super::row::Row;
use super::{CHANGE_UNITS, Table};
use crate::route::Name;
use crate::route::command::Outcome;
use crate::route::topics::entry::{Mapping, Mappings, mapping_entries};
use crate::wire::codes::response::SYSTEM_ERROR;
use crate::wire::model::{PERM_READ, PERM_WRITE, QueueShape};
use crate::wire::pace::Pace;
use crate::wire::register::TopicQueueMappingInfo;

impl Table {
    /// 216: deletes a topic, or only its queues at the brokers of `cluster`. An unknown topic or
    /// cluster is no error.
    pub(super) async fn delete_topic(
        &mut self,
        topic: &str,
        cluster: Option<&str>,
        pace: &Pace,
    ) -> Outcome {
        let Some(id) = self.next.topic_id(topic) else {
            if cluster.is_none() {
                self.remove_mappings(topic, |_, _| true);
            }
            return Outcome::Done;
        };
        let cluster = match cluster {
            None => None,
            Some(name) => match self.next.cluster(name) {
                Some(cluster) => Some(Arc::clone(cluster)),
                None => return Outcome::Done,
            },
        };
        for entry in self.next.entries(id).collect::<Vec<_>>() {
            let Some(name) = self.next.group(entry.group).map(|g| g.name.clone()) else {
                continue;
            };
            let hash = self.next.hash(&name);
            if cluster
                .as_ref()
                .is_none_or(|c| c.brokers.get(hash, |n| *n == name).is_some())
            {
                self.stop_following_group(entry.group);
                self.remove_queues(entry.group, id);
            }
            pace.step(CHANGE_UNITS).await;
        }
        Outcome::Done
    }

    /// 217 (`RouteInfoManager.registerTopic`): a new topic is only added if all its brokers are
    /// known. An existing topic gets the entries before the first unknown broker. Unknown brokers
    /// are no error.
    pub(super) async fn register_topic(
        &mut self,
        topic: &str,
        queues: &[(String, QueueShape)],
        pace: &Pace,
    ) -> Outcome {
        let known = |table: &Self, name: &str| table.next.group_id(name).is_some();
        if self.next.topic_id(topic).is_none() && !queues.iter().all(|(name, _)| known(self, name))
        {
            return Outcome::Done;
        }
        if let Some(limit) = self.exceeded_by_topic(topic, queues, pace).await {
            return Outcome::Failed(SYSTEM_ERROR, limit.into());
        }
        for (name, shape) in queues {
            let Some(group) = self.next.group_id(name) else {
                break;
            };
            self.stop_following_group(group);
            self.register_queues(group, &[(topic, *shape)], |entry| *entry, true, pace)
                .await;
        }
        Outcome::Done
    }

    /// 205 removes the write permission from all topics of a broker name; 327 gives them read and
    /// write permission. The next registration with another data version overwrites it. The answer
    /// has the number of topics, changed or not.
    pub(super) async fn set_write_perm(&mut self, name: &str, add: bool, pace: &Pace) -> Outcome {
        let key = if add {
            "addTopicCount"
        } else {
            "wipeTopicCount"
        };
        let Some(group) = self.next.group_id(name) else {
            return Outcome::Count(key, 0);
        };
        let mut count = 0;
        let change = |perm: i32| match add {
            true => PERM_READ | PERM_WRITE,
            false => perm & !PERM_WRITE,
        };
        let edit = |_: &Self, _: u32, row: &mut Row| {
            count += row.topics().count_ones() as usize;
            row.change_perm(row.topics(), change);
        };
        self.stop_following_group(group);
        self.note_write_perm(group, add);
        self.edit_rows(group, edit, pace).await;
        Outcome::Count(key, count)
    }

    /// Stores a static mapping if `overwrite` is set, because the registration has a new version,
    /// or if the mapping is missing, for example because its topic was deleted.
    pub(super) fn put_mapping(
        &mut self,
        owner: u32,
        topic: &str,
        info: &TopicQueueMappingInfo,
        overwrite: bool,
    ) {
        let Some(owner) = self.next.group(owner).map(|g| g.name.clone()) else {
            return;
        };
        let Some(bname) = info.bname.as_deref() else {
            return;
        };
        let old = self.next.mappings(topic);
        let old = old.and_then(|mappings| mappings.by_broker.get(bname));
        let registered = old.filter(|old| !old.is_remembered);
        let same = |old: &Mapping| *old.info == *info && old.owner == owner;
        if !registered.is_some_and(|old| !overwrite || same(old)) {
            self.insert_mapping(topic, &bname.into(), Mapping::new(owner, info.clone()));
        }
    }

    /// Stores a mapping. It replaces the one with the same `bname`.
    pub(super) fn insert_mapping(&mut self, topic: &str, bname: &Name, mapping: Mapping) {
        let owner = mapping.owner.clone();
        let mut mappings = match self.next.mappings(topic) {
            Some(found) => Mappings::clone(found),
            None => Mappings {
                topic: Name::from(topic),
                by_broker: RedBlackTreeMapSync::default(),
                entries: 0,
            },
        };
        let name = mappings.topic.clone();
        let old = mappings.by_broker.get(bname).cloned();
        let added = mapping_entries(&mapping.info);
        let removed = old.as_ref().map_or(0, |old| mapping_entries(&old.info));
        mappings.entries = mappings.entries + added - removed;
        let all = &mut self.next.size.mapping_entries;
        *all = *all + added - removed;
        mappings.by_broker.insert_mut(bname.clone(), mapping);
        let hash = self.next.hash(topic);
        self.next
            .mappings
            .insert(hash, |m| *m.topic == *topic, Arc::new(mappings));
        self.changed();
        for broker in [bname, &owner] {
            let hasher = self.next.hasher.clone();
            let topics = self.mapped.entry(broker.clone());
            let topics = topics.or_insert_with(|| HashMap::with_hasher(hasher));
            *topics.entry(name.clone()).or_default() += 1;
        }
        match old {
            None => {
                self.renew_epoch_of(bname);
                self.renew_epoch_of(&owner);
            }
            Some(old) => {
                self.remove_from_mapped([bname, &old.owner], &name);
                if old.owner != owner {
                    // The mapping no longer belongs to the old owner. Its next registration could
                    // take it back, so it must go to the writer even if it is unchanged.
                    self.renew_epoch_of(&old.owner);
                }
            }
        }
    }

    /// Removes the mappings of a topic for which `goes` returns true.
    pub(super) fn remove_mappings(&mut self, topic: &str, goes: impl Fn(&Name, &Mapping) -> bool) {
        let Some(found) = self.next.mappings(topic) else {
            return;
        };
        let mut left = Mappings::clone(found);
        let mut gone: Vec<[Name; 2]> = Vec::new();
        let removed = found.by_broker.iter().filter(|(name, m)| goes(name, m));
        for (bname, mapping) in removed {
            left.entries -= mapping_entries(&mapping.info);
            left.by_broker.remove_mut(bname);
            gone.push([bname.clone(), mapping.owner.clone()]);
        }
        if gone.is_empty() {
            return;
        }
        self.next.size.mapping_entries -= found.entries - left.entries;
        let (hash, name) = (self.next.hash(topic), left.topic.clone());
        if left.by_broker.is_empty() {
            self.next.mappings.remove(hash, |m| *m.topic == *topic);
        } else {
            self.next
                .mappings
                .insert(hash, |m| *m.topic == *topic, Arc::new(left));
        }
        self.changed();
        for [bname, owner] in gone {
            self.remove_from_mapped([&bname, &owner], &name);
            self.renew_epoch_of(&bname);
            self.renew_epoch_of(&owner);
        }
    }

    /// Topics with a static mapping that is for this broker name, or was registered under it.
    pub(super) fn mapped_topics_of(&self, broker: &Name) -> Vec<Name> {
        self.mapped
            .get(broker)
            .map(|topics| topics.keys().cloned().collect())
            .unwrap_or_default()
    }

    /// A mapping of this topic no longer refers to these two broker names.
    fn remove_from_mapped(&mut self, brokers: [&Name; 2], topic: &Name) {
        for broker in brokers {
            let Some(topics) = self.mapped.get_mut(broker) else {
                continue;
            };
            if let Some(count) = topics.get_mut(topic) {
                *count -= 1;
                if *count == 0 {
                    topics.remove(topic);
                }
            }
            if topics.is_empty() {
                self.mapped.remove(broker);
            }
        }
    }

    fn renew_epoch_of(&mut self, broker: &str) {
        if let Some(group) = self.next.group_id(broker) {
            self.renew_epoch(group);
        }
    }
}
