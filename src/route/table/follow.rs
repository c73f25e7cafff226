//! Makes unconfirmed entries follow another NameServer, with the corrections of
//! [`compare`](crate::route::recovery::compare). Requests may have changed the tables since that
//! comparison, and they win.

use super::listing::Listing;
use super::queues::Update;
use super::{CHANGE_UNITS, Table};
use crate::route::Now;
use crate::route::command::{Effects, Event, RemovalReason};
use crate::route::liveness::Source;
use crate::route::recovery::compare::{ClusterAndAddr, Content, Corrections};
use crate::route::recovery::import::ImportedBroker;
use crate::route::snapshot::group::Member;
use crate::route::topics::entry::{Mapping, mapping_entries};
use crate::route::topics::records::{bit_of, page_of};
use crate::wire::pace::Pace;

impl Table {
    /// Prepares the tables for [`Self::correct`].
    pub fn begin_following(&mut self) {
        self.recovery
            .begin_following(self.next.hasher.clone(), self.limits.brokers);
    }

    /// From now on, another server can only remove unconfirmed brokers of this group.
    pub(super) fn stop_following_group(&mut self, group: u32) {
        if let Some(group) = self.next.group(group) {
            self.recovery.stop_following(&group.name);
        }
    }

    #[cfg(test)]
    pub(in crate::route) fn directly_known_names(&self) -> Option<usize> {
        self.recovery.exceptions()
    }

    pub(crate) async fn correct(
        &mut self,
        corrections: Corrections,
        now: Now,
        effects: &mut Effects,
        pace: &Pace,
    ) {
        let mut is_complete = true;
        for group in corrections.groups {
            let is_following = self.recovery.is_following(&group.name);
            // A broker with a new id keeps its old entry if the new one is not copied.
            let has_moved = |(cluster, addr): &ClusterAndAddr| {
                let mut brokers = group.content.iter().flat_map(|content| &content.brokers);
                brokers
                    .any(|broker| broker.member.cluster == *cluster && broker.member.addr == *addr)
            };
            for key in group
                .gone
                .iter()
                .filter(|key| is_following || !has_moved(key))
            {
                self.remove_imported(&group.name, key, now, effects, pace)
                    .await;
            }
            if let Some(content) = &group.content {
                is_complete &=
                    is_following && self.adopt(&group.name, content, effects, pace).await;
            }
            pace.step(CHANGE_UNITS).await;
        }
        if is_complete && corrections.complete_at_ms.is_some() && !self.next.is_ready(now.mono_ms) {
            self.next.readiness.import(corrections.complete_at_ms);
            self.next.waiting_since_ms = None;
            self.changed();
        }
        self.notify_offline(effects);
        self.settle();
        self.commit(pace).await;
    }

    async fn remove_imported(
        &mut self,
        name: &str,
        (cluster, addr): &ClusterAndAddr,
        now: Now,
        effects: &mut Effects,
        pace: &Pace,
    ) {
        let Some(entry) = self.next.live_named(name, cluster, addr).cloned() else {
            return;
        };
        if entry.live.is_heard_here() {
            return;
        }
        let silent_ms = entry.live.silent_ms(now.mono_ms);
        self.take_live(entry.group, &entry.addr, None);
        let reason = RemovalReason::Expired { silent_ms };
        self.detach(entry.group, &entry.addr, reason, effects, pace)
            .await;
    }

    /// Returns false if that would displace a broker or exceed a limit.
    async fn adopt(
        &mut self,
        name: &str,
        content: &Content,
        effects: &mut Effects,
        pace: &Pace,
    ) -> bool {
        let brokers = content.brokers.iter();
        let brokers: Vec<&ImportedBroker> = brokers
            .filter(|b| self.may_place(name, &b.member))
            .collect();
        // The topics belong to the data version of the lowest broker id.
        if brokers.first().map(|b| b.member.id) != content.brokers.first().map(|b| b.member.id) {
            return false;
        }
        let is_new = |member: &&Member| {
            self.next
                .live_named(name, &member.cluster, &member.addr)
                .is_none()
        };
        let new: Vec<&Member> = brokers.iter().map(|b| &b.member).filter(is_new).collect();
        let mapped = content
            .mappings
            .iter()
            .map(|(_, info)| mapping_entries(info))
            .sum();
        let topics = content.topics.iter();
        let entries = topics.map(|(topic, queues)| (&**topic, *queues));
        let listing = &mut Listing::from_entries(entries, name, self, pace).await;
        let exceeded = self.exceeded_by_copy(name, &new, listing, mapped, pace);
        if exceeded.await.is_some() {
            return false;
        }
        let group = self.group_or_new(name, &content.cluster);
        for broker in &brokers {
            self.join_cluster(&broker.member.cluster, group);
            self.insert_imported(group, broker, Source::Copied);
        }
        self.change_group(group, |stored| {
            stored.enable_acting_master = content.enable_acting_master;
            stored.zone_name.clone_from(&content.zone_name);
            for broker in &brokers {
                stored.put(broker.member.clone());
            }
        });
        if let Some(stored) = self.next.group(group).cloned() {
            for member in &new {
                self.announce(Event::BrokerJoined(stored.broker_ref(member)), effects);
            }
        }
        self.adopt_topics(group, name, content, listing, pace).await;
        brokers.len() == content.brokers.len()
    }

    /// Whether a copied broker displaces no other entry than its own imported one.
    fn may_place(&self, name: &str, member: &Member) -> bool {
        let group = self.next.group_named(name);
        match self.next.live_named(name, &member.cluster, &member.addr) {
            Some(entry) => entry.is_imported() && entry.broker_id == member.id,
            None => {
                group.is_none_or(|g| {
                    g.member(member.id).is_none() && g.member_at(&member.addr).is_none()
                }) && self
                    .next
                    .live_at(&member.addr)
                    .all(|other| other.is_unconfirmed())
            }
        }
    }

    async fn adopt_topics(
        &mut self,
        group: u32,
        name: &str,
        content: &Content,
        listing: &mut Listing,
        pace: &Pace,
    ) {
        for topic in &content.deleted_topics {
            if let Some(id) = self.next.topic_id(topic)
                && self.next.unconfirmed_in_page(group, page_of(id)) & bit_of(id) != 0
            {
                self.remove_queues(group, id, pace).await;
            }
        }
        self.register_queues(group, listing, Update::ALL, pace)
            .await;
        for (page, topics) in listing.ids(self, pace).await.pages() {
            self.edit_unconfirmed(group, |all| all.insert(page, topics));
            pace.step(CHANGE_UNITS / 4).await;
        }
        for (topic, info) in &content.mappings {
            if let Some(bname) = info.bname.as_deref() {
                let mut mapping = Mapping::new(name.into(), info.clone());
                mapping.is_unconfirmed = true;
                self.insert_mapping(topic, &bname.into(), mapping);
            }
            pace.step(CHANGE_UNITS).await;
        }
    }
}
