//! Lists and counts for the status page and the metrics, sorted by name.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::route::snapshot::collisions::{Conflict, ConflictKind};
use crate::route::snapshot::group::{Group, Member};
use crate::route::snapshot::{LiveEntry, Snapshot, WALK_UNITS};
use crate::route::topics::entry::{QueueEntry, Shape};
use crate::route::topics::records::Mask;
use crate::wire::model::QueueShape;
use crate::wire::pace::Pace;

/// Counts for one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClusterSize {
    /// Live brokers, slaves included.
    pub brokers: usize,
    /// Broker names: each stands for a master and its slaves.
    pub groups: usize,
    /// Broker names without a master. They take no sends.
    pub without_master: usize,
    /// Topics with queues in the cluster.
    pub topics: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct Broker<'a> {
    pub group: &'a Group,
    pub member: &'a Member,
    pub live: &'a LiveEntry,
}

impl<'a> Broker<'a> {
    /// Its own zone, or else that of its group, which is all that a restored broker has.
    pub(crate) fn zone(&self) -> Option<&'a str> {
        let own = self.member.zone_name.as_deref();
        own.or(self.group.zone_name.as_deref())
    }
}

impl LiveEntry {
    /// The broker is late after this much silence: 75 of the usual 120 seconds, in which it has missed two
    /// registrations.
    pub(crate) fn late_ms(&self) -> u64 {
        (self.timeout_ms as f64 * 0.625) as u64
    }
}

impl Snapshot {
    /// All clusters.
    pub(crate) async fn cluster_sizes(&self, pace: &Pace) -> BTreeMap<&str, ClusterSize> {
        let mut sizes = BTreeMap::<&str, ClusterSize>::new();
        for (_, group) in self.groups.iter() {
            let size = sizes.entry(&group.cluster).or_default();
            size.groups += 1;
            size.without_master += usize::from(!group.has_master());
            for member in &group.members {
                sizes.entry(&member.cluster).or_default().brokers += 1;
            }
            pace.step(WALK_UNITS).await;
        }
        // With a single cluster, which is usual, all topics belong to it, and no look-ups are
        // needed.
        if let [size] = &mut sizes.values_mut().collect::<Vec<_>>()[..] {
            size.topics = self.topics.len();
            return sizes;
        }
        let mut clusters = BTreeMap::<&str, Mask>::new();
        for page in self.topics.pages.iter() {
            for list in page.lists() {
                for record in list.iter() {
                    if let Some(group) = self.group(record.group) {
                        *clusters.entry(&group.cluster).or_default() |= record.topics;
                    }
                }
                pace.step(WALK_UNITS * list.len()).await;
            }
            while let Some((cluster, topics)) = clusters.pop_first() {
                sizes.entry(cluster).or_default().topics += topics.count_ones() as usize;
            }
        }
        sizes
    }

    /// Pairs of live brokers with the same address, or the same name and id, sorted by name. The former are
    /// searched only among `candidates`.
    pub(crate) fn conflicts<'a>(
        &'a self,
        candidates: impl Iterator<Item = &'a Arc<LiveEntry>>,
    ) -> Vec<Conflict> {
        // A restarted broker is not heard after its successor has appeared.
        let outlives_start =
            |a: &LiveEntry, b: &LiveEntry| a.live.heard_ms() > Some(b.live.created_ms);
        let sharing_an_address = candidates.filter_map(|entry| {
            let other = self.live_at(&entry.addr).find(|other| {
                other.conn != entry.conn
                    && outlives_start(entry, other)
                    && outlives_start(other, entry)
            })?;
            Some(Conflict {
                claims: [self.claim_of(entry)?, self.claim_of(other)?],
                kind: ConflictKind::TwoBrokers,
            })
        });
        let mut pairs: Vec<_> = sharing_an_address
            .chain(self.collisions.conflicts())
            .collect();
        for pair in pairs
            .iter_mut()
            .filter(|it| it.kind != ConflictKind::DeposedMaster)
        {
            pair.claims.sort_unstable();
        }
        pairs.sort_unstable();
        pairs.dedup_by(|a, b| a.claims == b.claims);
        pairs
    }

    /// All live brokers, by name and id.
    pub async fn brokers(&self, pace: &Pace) -> Vec<Broker<'_>> {
        let mut brokers = Vec::with_capacity(self.live.len());
        for (_, group) in self.sorted_groups(pace).await {
            for member in &group.members {
                if let Some(live) = self.live_member(group, member) {
                    brokers.push(Broker {
                        group,
                        member,
                        live,
                    });
                }
            }
            pace.step(WALK_UNITS).await;
        }
        brokers
    }

    /// The names and ids of all topics, in no order.
    pub(crate) fn topics_with_ids(&self) -> impl Iterator<Item = (&str, u32)> {
        self.topics.names.iter().map(|(id, name)| (name, id))
    }

    /// All groups with their ids.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (u32, &Group)> {
        self.groups.iter().map(|(id, group)| (id, &**group))
    }

    /// The queue entries of a group: for each page and shape, the topics.
    pub(crate) fn rows_of(&self, group: u32) -> impl Iterator<Item = (u32, Mask, QueueShape)> {
        let cells = self.rows.get(group).into_iter().flat_map(|it| it.iter());
        cells.filter_map(|(page, topics, shape)| {
            Some((page, topics, self.shapes.get(shape)?.queues))
        })
    }

    /// The queue entries of some topics of a page: for each group and shape, the topics.
    pub(crate) fn entries_in_page(
        &self,
        page: u32,
        wanted: Mask,
    ) -> impl Iterator<Item = (u32, Mask, QueueShape)> {
        let records = self.topics.page(page).records_of(wanted);
        records.filter_map(|it| Some((it.group, it.topics, self.shapes.get(it.shape)?.queues)))
    }

    pub(crate) fn has_cluster(&self, name: &str) -> bool {
        self.cluster(name).is_some()
    }

    /// The oldest last heartbeat of all brokers.
    pub(crate) fn oldest_heartbeat_ms(&self) -> Option<u64> {
        let live = self.live.iter();
        live.filter_map(|entry| entry.live.silent_since_ms()).min()
    }

    /// The numbers of unconfirmed brokers, in the order of
    /// [`Source::ALL`](crate::route::liveness::Source::ALL).
    pub(crate) fn unconfirmed_by_source(&self) -> [usize; 3] {
        let mut counts = [0; 3];
        let entries = self.live.iter().filter(|entry| entry.is_unconfirmed());
        for entry in entries.take(self.unconfirmed_brokers) {
            counts[entry.live.source() as usize] += 1;
        }
        counts
    }

    /// The groups that have queues of a topic, with the shape of these queues.
    pub fn queues_of(&self, topic: &str) -> impl Iterator<Item = (&Group, &Shape)> {
        let topic = self.topic_id(topic).into_iter();
        self.resolved(topic.flat_map(|id| self.entries(id)))
    }

    /// The group and the shape of each entry.
    pub(crate) fn resolved(
        &self,
        entries: impl Iterator<Item = QueueEntry>,
    ) -> impl Iterator<Item = (&Group, &Shape)> {
        entries.filter_map(|entry| {
            let group = self.group(entry.group)?;
            Some((&**group, &**self.shapes.get(entry.shape)?))
        })
    }
}
