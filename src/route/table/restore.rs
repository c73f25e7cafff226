//! How tables are restored, and how registrations confirm them.
//!
//! After a restart, brokers need up to a minute to register again. Until then clients get the
//! routes that were saved or copied. Such a broker, topic or static mapping is *unconfirmed*, or
//! unconfirmed, until a registration repeats it. Unconfirmed entries count like all others, but
//! they leave the tables after one grace period: [`Report`] has that of a broker, [`GracePeriod`]
//! that of a topic.
//!
//! The marks are [`LiveEntry::conn`], [`Group::remembered_topics`] and [`Mapping::is_remembered`].
//!
//! [`Group::remembered_topics`]: crate::route::snapshot::group::Group::remembered_topics
//! [`GracePeriod`]: crate::route::snapshot::group::GracePeriod

use std::collections::BTreeMap;
use std::sync::Arc;

use smallvec::SmallVec;

use super::grace_period::REPEAT_MS;
use super::{STEP_UNITS, Table};
use crate::route::liveness::Source;
use crate::route::recovery::footprint::TOO_LARGE;
use crate::route::recovery::import::{Ages, ImportedBroker, ImportedTables, Report};
use crate::route::recovery::saved::{Saved, SavedGroup};
use crate::route::snapshot::LiveEntry;
use crate::route::snapshot::group::names_bytes;
use crate::route::topics::entry::{Mapping, mapping_entries};
use crate::route::topics::page::Page;
use crate::route::topics::records::{Mask, PAGE_TOPICS, Record, bit_of, ids_of, page_of};
use crate::route::{Name, Now};
use crate::wire::pace::Pace;

impl Table {
    /// As [`Self::import`], for tables in format 1.
    pub fn restore(&mut self, saved: &Saved<'_>, now: Now) -> Result<(), &'static str> {
        let ages = Ages::of_format_1(saved, now, 0);
        self.fill(saved, &ages, Source::Restored, now)
    }

    /// Fills empty tables from a file or another server, without notices to brokers. If that exceeds
    /// a limit, it fails and the tables stay empty.
    pub fn import(
        &mut self,
        tables: &ImportedTables<'_>,
        source: Source,
        now: Now,
    ) -> Result<(), &'static str> {
        self.fill(&tables.tables, &tables.ages, source, now)
    }

    fn fill(
        &mut self,
        saved: &Saved<'_>,
        ages: &Ages,
        source: Source,
        now: Now,
    ) -> Result<(), &'static str> {
        self.next.waiting_since_ms = Some(now.mono_ms);
        if !self.has_room_for(saved) {
            return Err("there are more brokers or topics than this server allows");
        }
        if saved.footprint().bytes() > self.restoring_bytes() {
            return Err(TOO_LARGE);
        }
        if !saved.groups.is_empty() {
            self.next.waiting_since_ms = None;
        }
        let names = saved
            .clusters
            .iter()
            .map(|(name, _)| (*name, Name::from(*name)));
        let clusters = names.collect();
        self.next.readiness.import(ages.complete_at_ms);
        let groups = saved.groups.iter().zip(&ages.brokers);
        let groups =
            groups.map(|(group, reports)| self.restore_group(group, reports, &clusters, source));
        let groups: Vec<u32> = groups.collect();
        for (cluster, names) in &saved.clusters {
            for name in names {
                if let Some(group) = self.next.group_id(name) {
                    self.join_cluster(&clusters[cluster], group);
                }
            }
        }
        self.restore_topics(saved, &groups);
        for period in &ages.grace_periods {
            let names = period
                .topics
                .iter()
                .map(|topic| saved.topics[*topic as usize].0);
            let group = groups[period.group as usize];
            let ids = names.filter_map(|name| self.next.topic_id(name));
            let ids = ids.filter(|id| self.has_queues(group, *id)).collect();
            self.add_grace_period(group, period.until_ms, ids);
        }
        for (topic, owner, info) in &saved.mappings {
            if let Some(bname) = &info.bname
                && self.next.group_id(owner).is_some()
            {
                let mut mapping = Mapping::new(Name::from(*owner), info.clone());
                mapping.is_remembered = true;
                self.insert_mapping(topic, &Name::from(&**bname), mapping);
            }
        }
        self.settle();
        Ok(())
    }

    /// From now on brokers can register. Tables that are still empty wait for them.
    pub fn begin_service(&mut self, now: Now) {
        self.next.readiness.listen_from(now.mono_ms);
        if let Some(since_ms) = &mut self.next.waiting_since_ms {
            *since_ms = now.mono_ms;
        }
    }

    /// The memory that restoring may use.
    pub(crate) fn restoring_bytes(&self) -> usize {
        self.recovery.limit_bytes()
    }

    fn has_room_for(&self, saved: &Saved<'_>) -> bool {
        let members = || saved.groups.iter().flat_map(|group| &group.members);
        let servers = members().flat_map(|member| &member.filter_servers);
        let pairs: usize = saved.topics.iter().map(|(_, pairs)| pairs.len()).sum();
        let mappings = saved.mappings.iter();
        let mappings: usize = mappings.map(|(.., info)| mapping_entries(info)).sum();
        members().count() <= self.limits.brokers
            && saved.topics.len() <= self.limits.topics
            && pairs + mappings <= self.limits.pairs
            && names_bytes(servers.copied()) <= self.limits.filter_servers_bytes
    }

    fn restore_group(
        &mut self,
        saved: &SavedGroup<'_>,
        reports: &[Report],
        clusters: &BTreeMap<&str, Name>,
        source: Source,
    ) -> u32 {
        let cluster = |name: &str| clusters.get(name).cloned().unwrap_or_else(|| name.into());
        let id = self.group_or_new(saved.name, &cluster(saved.cluster));
        let mut members = SmallVec::new();
        for (member, report) in saved.members.iter().zip(reports) {
            let broker = ImportedBroker::new(member, cluster(member.cluster), *report);
            self.insert_imported(id, &broker, source);
            members.push(broker.member);
        }
        self.change_group(id, |group| {
            group.enable_acting_master = saved.enable_acting_master;
            group.zone_name = saved.zone_name.map(Name::from);
            group.members = members;
        });
        id
    }

    /// Stores the live entry of a broker that has not registered here. A broker that the tables have
    /// keeps its clock.
    pub(super) fn insert_imported(&mut self, group: u32, broker: &ImportedBroker, source: Source) {
        let (member, report) = (&broker.member, broker.report);
        let before = self.next.live(&member.cluster, &member.addr).cloned();
        let ha_before = before
            .as_ref()
            .and_then(|entry| entry.ha_server_addr.clone());
        let live = match before {
            Some(entry) => Arc::clone(&entry.live),
            None => self
                .brokers
                .new_imported_clock(source, report.timeout_since_ms),
        };
        live.set_source(source);
        live.learn(report.heard_ms, report.timeout_since_ms);
        self.insert_live_entry(LiveEntry {
            cluster: member.cluster.clone(),
            addr: member.addr.clone(),
            group,
            broker_id: member.id,
            data_version: report.data_version,
            conn: None,
            ha_server_addr: broker.ha_server_addr.clone().or(ha_before),
            timeout_ms: broker.timeout_ms,
            live,
        });
    }

    /// Adds the entries of each page of topics in one step, because there may be millions.
    fn restore_topics(&mut self, saved: &Saved<'_>, groups: &[u32]) {
        let mut topics_of = vec![Vec::new(); groups.len()];
        let (mut page, mut records) = (0, Vec::new());
        for (name, pairs) in saved.topics.iter().filter(|(_, pairs)| !pairs.is_empty()) {
            let id = self.insert_topic(self.next.hash(name), name);
            if page_of(id) != page {
                self.restore_page(page, std::mem::take(&mut records));
                page = page_of(id);
            }
            for entry in pairs {
                let (group, topics) = (groups[entry.group as usize], bit_of(id));
                let shape = self.queues.acquire_shape(
                    &mut self.next.shapes,
                    saved.shapes[entry.shape as usize],
                    1,
                );
                self.count_entries(group, page, 0, topics);
                topics_of[entry.group as usize].push(id);
                records.push(Record {
                    topics,
                    group,
                    shape,
                });
            }
        }
        self.restore_page(page, records);
        for (group, topics) in groups.iter().zip(topics_of) {
            if let Some(group) = self.next.groups.get_mut(*group) {
                // `collect` sorts the ids once; `extend` would search for the place of each.
                group.remembered_topics = topics.into_iter().collect();
            }
        }
        self.changed();
    }

    /// Adds `records` to a page.
    fn restore_page(&mut self, page: u32, mut records: Vec<Record>) {
        if records.is_empty() {
            return;
        }
        let earlier = self.next.topics.page(page).lists();
        records.extend(earlier.flat_map(|list| list.iter()));
        let widths = self.queues.widths_of_page(page);
        let restored = Page::new(records, widths, |group| self.queues.rank(group));
        self.next.topics.pages.set(page, restored);
    }

    /// The topics of a page whose entries at a group no registration has sent since the tables were
    /// restored.
    pub(super) fn unconfirmed_topics(&self, group: u32, page: u32) -> Mask {
        let Some(group) = self.next.group(group) else {
            return 0;
        };
        let first = page * PAGE_TOPICS;
        let ids = group.remembered_topics.range(first..first + PAGE_TOPICS);
        ids.fold(0, |all, id| all | bit_of(*id))
    }

    /// Marks a group's entries of these topics as no longer unconfirmed, because they were registered
    /// or removed.
    pub(super) fn mark_registered(&mut self, group: u32, page: u32, topics: Mask) {
        if topics != 0
            && topics & self.unconfirmed_topics(group, page) != 0
            && let Some(stored) = self.next.groups.get_mut(group)
        {
            for id in ids_of(page, topics) {
                stored.remembered_topics.remove(&id);
            }
            self.cancel_grace_periods(group, page, topics);
            self.changed();
        }
    }

    /// Called for 205 and 327. Without a data version to compare with, the first registration would
    /// count as a change of the broker and undo the wipe.
    pub(super) fn note_write_perm(&mut self, group: u32, is_writable: bool) {
        let lowest = self
            .next
            .group(group)
            .and_then(|group| self.next.live_members(group).next());
        let has_no_version =
            lowest.is_some_and(|entry| entry.is_imported() && entry.data_version.is_none());
        if has_no_version && !is_writable {
            self.recovery.note_wipe(group);
        } else {
            self.recovery.take_wipe(group);
        }
    }

    /// Called when a broker registers its topics. The group's other unconfirmed mappings and clusters
    /// are removed after [`REPEAT_MS`].
    pub(super) fn expect_mappings(&mut self, group: u32, now: Now) {
        if let Some(group) = self.next.group(group)
            && !group.remembered_topics.is_empty()
        {
            self.recovery
                .schedule_cleanup(&group.name, now.mono_ms + REPEAT_MS);
        }
    }

    /// Removes topics, mappings and clusters that no registration has repeated in time.
    pub(super) async fn forget_unrepeated(&mut self, now: Now, pace: &Pace) {
        self.remove_expired_topics(now, pace).await;
        for name in self.recovery.take_due_cleanups(now.mono_ms) {
            let Some(id) = self.next.group_id(&name) else {
                continue;
            };
            for topic in self.mappings.topics_of(&name) {
                let goes = |mapping: &Mapping| mapping.is_remembered && mapping.owner == name;
                self.remove_mappings(&topic, |_, mapping| goes(mapping));
                pace.step(STEP_UNITS).await;
            }
            self.leave_old_clusters(id);
        }
    }
}
