//! The mappings of static topics, which come with registrations.

use std::sync::Arc;

use rpds::RedBlackTreeMapSync;

use super::listing::Listing;
use super::{CHANGE_UNITS, STEP_UNITS, Table};
use crate::route::Name;
use crate::route::topics::entry::{Mapping, Mappings, mapping_entries};
use crate::route::topics::records::{bit_of, page_of};
use crate::wire::pace::Pace;
use crate::wire::register::TopicQueueMappingInfo;

impl Table {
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
        let registered = self.mapping(topic, bname).filter(|old| !old.is_unconfirmed);
        let same = |old: &Mapping| *old.info == *info && old.owner == owner;
        if !registered.is_some_and(|old| !overwrite || same(old)) {
            self.insert_mapping(topic, &bname.into(), Mapping::new(owner, info.clone()));
        }
    }

    /// Removes a group's unconfirmed mappings of these topics, which a registration has listed without
    /// them. A broker sends the mapping of each static topic that it lists.
    pub(super) async fn drop_unrepeated_mappings(
        &mut self,
        group: u32,
        listing: &mut Listing,
        pace: &Pace,
    ) {
        let name = self.next.group(group).map(|group| &group.name);
        let Some(name) = name.filter(|name| self.mappings.count(name) > 0).cloned() else {
            return;
        };
        let is_list_shorter = listing.len() < self.mappings.count(&name);
        let listed = listing.ids(self, pace).await;
        let candidates = if is_list_shorter {
            let names = listed
                .ids()
                .filter_map(|id| self.next.topics.names.name(id));
            let topics = names.filter_map(|topic| self.next.mappings(topic));
            let of_group = |all: &Arc<Mappings>| self.mappings.mappings_in_topic(&name, &all.topic);
            topics.flat_map(of_group).collect()
        } else {
            self.mappings.mappings_of(&name)
        };
        for (topic, bname) in candidates {
            let id = self.next.topic_id(&topic);
            if id.is_some_and(|id| listed.of_page(page_of(id)) & bit_of(id) != 0) {
                self.remove_unconfirmed_mapping(&topic, &bname, &name);
            }
            pace.step(STEP_UNITS).await;
        }
    }

    /// Marks the mappings that a group has registered as unconfirmed.
    pub(super) async fn unconfirm_mappings(&mut self, group: u32, pace: &Pace) {
        let Some(name) = self.next.group(group).map(|group| group.name.clone()) else {
            return;
        };
        for (topic, bname) in self.mappings.mappings_of(&name) {
            if let Some(mapping) = self.mapping(&topic, &bname).filter(|m| m.owner == name) {
                let unconfirmed = Mapping {
                    is_unconfirmed: true,
                    ..mapping.clone()
                };
                self.insert_mapping(&topic, &bname, unconfirmed);
            }
            pace.step(CHANGE_UNITS).await;
        }
    }

    fn mapping(&self, topic: &str, bname: &str) -> Option<&Mapping> {
        self.next.mappings(topic)?.by_broker.get(bname)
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
        self.journal.note_mapping(&name);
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
        match old {
            None => {
                self.renew_epoch_of(bname);
                self.renew_epoch_of(&owner);
            }
            Some(old) => {
                self.mappings.remove(&name, bname, &old.owner);
                if old.owner != owner {
                    // The mapping no longer belongs to the old owner. Its next registration could
                    // take it back, so it must go to the writer even if it is unchanged.
                    self.renew_epoch_of(&old.owner);
                }
            }
        }
        self.mappings.insert(&name, bname, &owner);
    }

    /// Removes a mapping if it is unconfirmed and belongs to `owner`.
    pub(super) fn remove_unconfirmed_mapping(&mut self, topic: &str, bname: &Name, owner: &Name) {
        let mapping = self.mapping(topic, bname);
        if mapping.is_some_and(|mapping| mapping.is_unconfirmed && mapping.owner == *owner) {
            self.remove_mapping(topic, bname);
        }
    }

    /// Removes the mappings of a topic that are for this broker name, or were registered under it.
    pub(super) fn remove_mappings_of_broker(&mut self, topic: &Name, broker: &str) {
        for (_, bname) in self.mappings.mappings_in_topic(broker, topic) {
            self.remove_mapping(topic, &bname);
        }
    }

    pub(super) fn remove_all_mappings(&mut self, topic: &str) {
        if let Some(all) = self.next.mappings(topic).cloned() {
            for bname in all.by_broker.keys() {
                self.remove_mapping(topic, bname);
            }
        }
    }

    pub(super) fn remove_mapping(&mut self, topic: &str, bname: &Name) {
        let Some((found, gone)) = self.next.mappings(topic).zip(self.mapping(topic, bname)) else {
            return;
        };
        let (mut left, gone) = (Mappings::clone(found), gone.clone());
        self.journal.note_mapping(&left.topic);
        let entries = mapping_entries(&gone.info);
        left.entries -= entries;
        left.by_broker.remove_mut(bname);
        self.next.size.mapping_entries -= entries;
        self.mappings.remove(&left.topic, bname, &gone.owner);
        let hash = self.next.hash(topic);
        if left.by_broker.is_empty() {
            self.next.mappings.remove(hash, |m| *m.topic == *topic);
        } else {
            self.next
                .mappings
                .insert(hash, |m| *m.topic == *topic, Arc::new(left));
        }
        self.changed();
        self.renew_epoch_of(bname);
        self.renew_epoch_of(&gone.owner);
    }

    fn renew_epoch_of(&mut self, broker: &str) {
        if let Some(group) = self.next.group_id(broker) {
            self.renew_epoch(group);
        }
    }
}
