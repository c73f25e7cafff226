//! Fills empty tables from a saved file or from another NameServer.
//!
//! After a restart, brokers need up to a minute to register again. Until then clients get the
//! imported routes. An imported broker, topic or static mapping is unconfirmed until a registration
//! repeats it. Unconfirmed entries are in the routes like all others, and leave after one grace period.
//!
//! The effect of `wipeWritePerm` or `addWritePerm` is imported with the queues, and ends when a registration
//! replaces them. The broker may have restarted meanwhile, which no request shows, and that ends it in Java too.

use std::collections::BTreeMap;
use std::sync::Arc;

use smallvec::SmallVec;

use super::Table;
use super::row::Row;
use super::state::layout::Class;
use crate::route::liveness::Source;
use crate::route::recovery::import::{ImportedBroker, ImportedTables, Report};
use crate::route::recovery::saved::{Saved, SavedGroup};
use crate::route::snapshot::LiveEntry;
use crate::route::snapshot::group::names_bytes;
use crate::route::topics::entry::{Mapping, mapping_entries};
use crate::route::topics::records::{bit_of, page_of};
use crate::route::topics::set::TopicSet;
use crate::route::{Name, Now};
use crate::wire::pace::{Pace, run_to_end};

impl Table {
    /// Fills empty tables from a file or another server, without notices to brokers. If that exceeds
    /// a limit, it fails and the tables stay empty.
    pub fn import(
        &mut self,
        tables: &ImportedTables<'_>,
        source: Source,
        now: Now,
    ) -> Result<(), &'static str> {
        let (saved, ages) = (&tables.tables, &tables.ages);
        self.next.waiting_since_ms = Some(now.mono_ms);
        if !self.has_capacity_for(saved) {
            return Err("there are more brokers or topics than this server allows");
        }
        saved.check_fit(&self.next.settings.views, self.restoring_bytes())?;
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
        let pace = Pace::new(usize::MAX / 2);
        run_to_end(self.restore_topics(saved, &groups, &pace));
        for period in &ages.grace_periods {
            let names = period
                .topics
                .iter()
                .map(|topic| saved.topics[*topic as usize].0);
            let topics: TopicSet = names.filter_map(|name| self.next.topic_id(name)).collect();
            self.edit_unconfirmed(groups[period.group as usize], |all| {
                all.resume_period(period.until_ms, &topics)
            });
        }
        for (topic, owner, info) in &saved.mappings {
            if let Some(bname) = &info.bname
                && self.next.group_id(owner).is_some()
            {
                let mut mapping = Mapping::new(Name::from(*owner), info.clone());
                mapping.is_unconfirmed = true;
                self.insert_mapping(topic, &Name::from(&**bname), mapping);
            }
        }
        self.settle();
        run_to_end(self.commit(&pace));
        Ok(())
    }

    /// From now on brokers can register. Tables that are still empty wait for them.
    pub fn begin_service(&mut self, now: Now) {
        self.expire_leases(now);
        self.next.readiness.listen_from(now.mono_ms);
        if let Some(since_ms) = &mut self.next.waiting_since_ms {
            *since_ms = now.mono_ms;
        }
    }

    /// The memory that restoring may use.
    pub(crate) fn restoring_bytes(&self) -> usize {
        self.recovery.limit_bytes()
    }

    /// Fails if [`Self::import`] would lack the memory for these tables.
    pub(crate) fn check_fit(&self, imported: &ImportedTables<'_>) -> Result<(), &'static str> {
        (imported.tables).check_fit(&self.next.settings.views, self.restoring_bytes())
    }

    fn has_capacity_for(&self, saved: &Saved<'_>) -> bool {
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
        let before = self.next.live_in(group, &member.addr).cloned();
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

    /// Adds the entries a row at a time, because there may be millions.
    async fn restore_topics(&mut self, saved: &Saved<'_>, groups: &[u32], pace: &Pace) {
        let mut topics_of = vec![TopicSet::default(); groups.len()];
        let topics = self.insert_saved_topics(saved, groups);
        let mut entries = Vec::new();
        for of_page in topics.chunk_by(|a, b| page_of(a.0) == page_of(b.0)) {
            let page = page_of(of_page[0].0);
            for &(id, position) in of_page {
                let pairs = saved.topics[position as usize].1.iter();
                entries.extend(pairs.map(|it| (it.group as usize, bit_of(id), it.shape)));
            }
            entries.sort_by_key(|(group, ..)| *group);
            for of_row in entries.chunk_by(|a, b| a.0 == b.0) {
                let group = of_row[0].0;
                let edit = |row: &mut Row| {
                    for (_, topic, shape) in of_row {
                        row.set(*topic, saved.shapes[*shape as usize]);
                    }
                    topics_of[group].insert(page, row.topics());
                };
                self.edit_row(groups[group], page, edit, pace).await;
            }
            entries.clear();
        }
        for (group, waiting) in groups.iter().zip(topics_of) {
            self.edit_unconfirmed(*group, |all| all.waiting = waiting);
        }
    }

    /// Creates the topics class by class, whatever ids their writer gave them. Returns their ascending ids, each
    /// with its position in `saved`.
    fn insert_saved_topics(&mut self, saved: &Saved<'_>, groups: &[u32]) -> Vec<(u32, u32)> {
        let mut classes = Vec::with_capacity(saved.topics.len());
        for ((_, pairs), position) in saved.topics.iter().zip(0_u32..) {
            if let Some(first) = pairs.first() {
                let queues = saved.shapes[first.shape as usize];
                classes.push((
                    self.class_of(groups[first.group as usize], queues),
                    position,
                ));
            }
        }
        classes.sort_unstable();
        let insert = |(class, position): (Class, u32)| {
            let name = saved.topics[position as usize].0;
            (
                self.insert_topic(self.next.hash(name), name, class),
                position,
            )
        };
        let mut topics: Vec<_> = classes.into_iter().map(insert).collect();
        topics.sort_unstable();
        topics
    }
}
