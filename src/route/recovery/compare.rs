//! Compares this server's unconfirmed entries with the tables of another NameServer. The result is
//! small, and the writer applies it (`route/table/follow.rs`).
//!
//! Newer and more direct knowledge wins. So the other server's data is used only for brokers that have
//! registered with it, unless these tables began as a copy of its own.

use std::collections::{HashMap, HashSet};

use super::import::{ImportedBroker, ImportedTables, Report};
use super::saved::{SavedGroup, SavedMember};
use crate::route::Name;
use crate::route::liveness::{MAX_UNCONFIRMED_TIMEOUT_MS, Source, deadline_ms};
use crate::route::snapshot::group::Group;
use crate::route::snapshot::{LiveEntry, Snapshot};
use crate::wire::model::QueueShape;
use crate::wire::register::TopicQueueMappingInfo;

/// Another NameServer, for as long as one connection to it lasts.
#[derive(Debug, Default)]
pub struct Peer {
    /// Whether this server's tables were copied over this connection.
    is_origin: bool,
    /// Hashes of the brokers that it listed last time.
    listed: HashSet<u64>,
}

#[derive(Debug, Default)]
pub struct Corrections {
    /// Set if the other server is ready, and these corrections leave out nothing that it has.
    pub(in crate::route) complete_at_ms: Option<u64>,
    pub(in crate::route) groups: Vec<GroupCorrection>,
}

pub(in crate::route) type ClusterAndAddr = (Name, Name);

#[derive(Debug)]
pub(in crate::route) struct GroupCorrection {
    pub(in crate::route) name: Name,
    /// Brokers that have left the other server.
    pub(in crate::route) gone: Vec<ClusterAndAddr>,
    pub(in crate::route) content: Option<Content>,
}

/// A group as the other server has it. Topics and mappings are those that differ.
#[derive(Debug)]
pub(in crate::route) struct Content {
    pub(in crate::route) cluster: Name,
    pub(in crate::route) enable_acting_master: bool,
    pub(in crate::route) zone_name: Option<Name>,
    pub(in crate::route) brokers: Vec<ImportedBroker>,
    pub(in crate::route) topics: Vec<(Name, QueueShape)>,
    pub(in crate::route) deleted_topics: Vec<Name>,
    pub(in crate::route) mappings: Vec<(Name, TopicQueueMappingInfo)>,
}

/// A group of the other server that may be copied.
struct Candidate {
    has_other_members: bool,
    /// A restored group with the same data version keeps what administrators did to it here.
    keeps_topics: bool,
    content: Content,
}

impl Peer {
    /// The server from which `local` was just filled.
    pub fn origin(local: &Snapshot) -> Self {
        let listed = local
            .live
            .iter()
            .filter_map(|entry| hash_of_entry(local, entry));
        Self {
            is_origin: true,
            listed: listed.collect(),
        }
    }

    /// Returns the corrections for `local`, and renews the clocks of the brokers that the other
    /// server has heard.
    pub fn compare(
        &mut self,
        theirs: &ImportedTables<'_>,
        local: &Snapshot,
        now_ms: u64,
    ) -> Corrections {
        let listed = refresh_heartbeats_from_peer(theirs, local);
        let mut gone = HashMap::<Name, Vec<ClusterAndAddr>>::new();
        // Groups with a broker that the other server lacks, possibly through a fault of that server.
        let mut disputed = HashSet::<u32>::new();
        for entry in local.live.iter().filter(|entry| entry.is_imported()) {
            let Some(hash) = hash_of_entry(local, entry).filter(|hash| !listed.contains(hash))
            else {
                continue;
            };
            // A ready server may still lack a broker that appeared while it was down.
            let complete_at_ms = theirs.ages.complete_at_ms;
            let would_know = complete_at_ms.is_some() && complete_at_ms >= entry.live.heard_ms();
            let has_left = would_know || self.listed.contains(&hash);
            match local.group(entry.group) {
                Some(group) if has_left && !entry.live.is_heard_here() => {
                    let key = (entry.cluster.clone(), entry.addr.clone());
                    gone.entry(group.name.clone()).or_default().push(key);
                }
                _ => drop(disputed.insert(entry.group)),
            }
        }
        self.listed = listed;
        let groups = theirs.tables.groups.iter().zip(&theirs.ages.brokers);
        let candidates = groups.map(|(group, reports)| {
            let id = local.group_id(group.name);
            if id.is_some_and(|id| disputed.contains(&id)) {
                return None;
            }
            let loses_member = gone.contains_key(group.name);
            self.candidate(group, reports, loses_member, local, now_ms)
        });
        let mut candidates: Vec<Option<Candidate>> = candidates.collect();
        let has_all_moves = keep_moved_brokers(theirs, &candidates, &mut gone);
        let has_all_topics = compare_topics(theirs, local, &mut candidates);
        if !theirs.is_ready() && !self.is_origin {
            // It may have received only a part of a registration.
            let all = candidates.iter_mut().flatten();
            all.for_each(|candidate| candidate.content.deleted_topics.clear());
        }
        compare_mappings(theirs, local, &mut candidates);
        let mut reports = theirs.ages.brokers.iter().flatten();
        let mut is_complete = has_all_moves
            && has_all_topics
            && disputed.is_empty()
            && reports.all(|report| report.is_registered);
        let mut corrections = Vec::new();
        for (group, candidate) in theirs.tables.groups.iter().zip(candidates) {
            let is_known =
                |member: &SavedMember<'_>| local.live(member.cluster, member.addr).is_some();
            is_complete &= candidate.is_some() || group.members.iter().all(is_known);
            if let Some(candidate) = candidate.filter(Candidate::differs) {
                corrections.push(GroupCorrection {
                    name: group.name.into(),
                    gone: gone.remove(group.name).unwrap_or_default(),
                    content: Some(candidate.content),
                });
            }
        }
        corrections.extend(gone.into_iter().map(|(name, gone)| GroupCorrection {
            name,
            gone,
            content: None,
        }));
        corrections.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Corrections {
            complete_at_ms: theirs.ages.complete_at_ms.filter(|_| is_complete),
            groups: corrections,
        }
    }

    fn candidate(
        &self,
        group: &SavedGroup<'_>,
        reports: &[Report],
        loses_member: bool,
        local: &Snapshot,
        now_ms: u64,
    ) -> Option<Candidate> {
        let counts = |(member, report): &(&SavedMember<'_>, &Report)| {
            let timeout_ms = member.timeout_ms.min(MAX_UNCONFIRMED_TIMEOUT_MS);
            (report.is_registered || self.is_origin)
                && deadline_ms(report.without_grace().timeout_since_ms, timeout_ms) >= now_ms
        };
        // The topics come from the lowest broker id.
        group.members.iter().zip(reports).next().filter(counts)?;
        let brokers = group.members.iter().zip(reports).filter(counts);
        let brokers = brokers.map(|(member, report)| {
            ImportedBroker::new(member, member.cluster.into(), report.without_grace())
        });
        let content = Content {
            cluster: group.cluster.into(),
            enable_acting_master: group.enable_acting_master,
            zone_name: group.zone_name.map(Name::from),
            brokers: brokers.collect(),
            topics: Vec::new(),
            deleted_topics: Vec::new(),
            mappings: Vec::new(),
        };
        let own = local.group_named(group.name);
        let lowest = own.and_then(|own| local.live_members(own).next());
        let first = &content.brokers[0];
        if lowest.is_some_and(|entry| !entry.is_imported() && entry.broker_id <= first.member.id) {
            return None;
        }
        let keeps_topics = lowest.is_some_and(|entry| {
            entry.live.source() == Source::Restored
                && first.report.data_version.is_some()
                && is_same_broker(entry, first)
        });
        Some(Candidate {
            has_other_members: loses_member
                || own.is_none_or(|own| !has_members(local, own, &content)),
            keeps_topics,
            content,
        })
    }
}

impl Candidate {
    /// A group whose members change gets all its entries, because a removal may delete them or take
    /// their write permission.
    fn compare_entry(&mut self, topic: &Name, own: Option<QueueShape>, theirs: QueueShape) {
        if own != Some(theirs) || self.has_other_members {
            self.content.topics.push((topic.clone(), theirs));
        }
    }

    fn differs(&self) -> bool {
        let content = &self.content;
        self.has_other_members
            || !content.topics.is_empty()
            || !content.deleted_topics.is_empty()
            || !content.mappings.is_empty()
    }
}

impl Snapshot {
    /// Whether another server can still correct these tables.
    pub fn should_follow(&self, now_ms: u64) -> bool {
        !self.is_ready(now_ms)
            || self.has_unconfirmed_brokers() && self.live.iter().any(|entry| entry.is_imported())
    }
}

/// Takes over the heartbeats that the other server has received. Returns the hashes of all its brokers.
fn refresh_heartbeats_from_peer(theirs: &ImportedTables<'_>, local: &Snapshot) -> HashSet<u64> {
    let mut listed = HashSet::new();
    for (group, reports) in theirs.tables.groups.iter().zip(&theirs.ages.brokers) {
        for (member, report) in group.members.iter().zip(reports) {
            let hash = local
                .hasher
                .hash_one((group.name, member.id, member.cluster, member.addr));
            listed.insert(hash);
            if let Some(entry) = local.live_named(group.name, member.cluster, member.addr)
                && entry.is_imported()
                && hash_of_entry(local, entry) == Some(hash)
            {
                entry
                    .live
                    .learn(report.heard_ms, report.without_grace().timeout_since_ms);
            }
        }
    }
    listed
}

fn hash_of_entry(local: &Snapshot, entry: &LiveEntry) -> Option<u64> {
    let name: &str = &local.group(entry.group)?.name;
    Some(
        local
            .hasher
            .hash_one((name, entry.broker_id, &*entry.cluster, &*entry.addr)),
    )
}

/// Java does not tell the data version, so a missing one is no difference.
fn is_same_broker(entry: &LiveEntry, broker: &ImportedBroker) -> bool {
    let (member, version) = (&broker.member, broker.report.data_version);
    (entry.broker_id, &entry.addr) == (member.id, &member.addr)
        && (version.is_none() || version == entry.data_version)
}

/// Whether `own` has the flags and the brokers of `content`. A broker that has registered here is
/// right as it is.
fn has_members(local: &Snapshot, own: &Group, content: &Content) -> bool {
    let has = |broker: &ImportedBroker| {
        let entry = local.live_member(own, &broker.member);
        entry.is_some_and(|entry| !entry.is_imported() || is_same_broker(entry, broker))
    };
    (own.enable_acting_master, &own.zone_name) == (content.enable_acting_master, &content.zone_name)
        && content.brokers.iter().all(has)
}

/// A broker that the other server lists under another id or name is removed only if that entry is
/// copied. Returns false if one had to stay.
fn keep_moved_brokers(
    theirs: &ImportedTables<'_>,
    candidates: &[Option<Candidate>],
    gone: &mut HashMap<Name, Vec<ClusterAndAddr>>,
) -> bool {
    if gone.is_empty() {
        return true;
    }
    let mut uncopied = HashSet::new();
    for (group, candidate) in theirs.tables.groups.iter().zip(candidates) {
        let copied = || {
            candidate
                .iter()
                .flat_map(|candidate| &candidate.content.brokers)
        };
        let members = group
            .members
            .iter()
            .filter(|m| copied().all(|broker| broker.member.id != m.id));
        uncopied.extend(members.map(|member| (member.cluster, member.addr)));
    }
    let kept = gone.values_mut().map(|keys| {
        keys.extract_if(.., |key| uncopied.contains(&(&*key.0, &*key.1)))
            .count()
    });
    kept.sum::<usize>() == 0
}

/// Finds the queue entries to copy and to delete. Returns false if an entry of the other server differs
/// here and is not copied, because it is in a grace period there, or its broker has registered here.
fn compare_topics(
    theirs: &ImportedTables<'_>,
    local: &Snapshot,
    candidates: &mut [Option<Candidate>],
) -> bool {
    let mut has_all = true;
    let groups = theirs.tables.groups.iter().zip(0..);
    let positions: HashMap<u32, u32> = groups
        .filter_map(|(group, at)| Some((local.group_id(group.name)?, at)))
        .collect();
    // The entries of a topic here, by the position of their group in the other tables.
    let own_entries = |id: u32| {
        local.entries(id).filter_map(|entry| {
            let queues = local.shapes.get(entry.shape)?.queues;
            Some((*positions.get(&entry.group)?, queues))
        })
    };
    let grace_periods = theirs.ages.grace_periods.iter();
    let in_grace_period =
        grace_periods.flat_map(|period| period.topics.iter().map(|topic| (period.group, *topic)));
    let in_grace_period: HashSet<(u32, u32)> = in_grace_period.collect();
    let (mut own, mut compared) = (HashMap::new(), HashSet::new());
    for ((name, pairs), topic) in theirs.tables.topics.iter().zip(0..) {
        let (id, name) = (local.topic_id(name), Name::from(*name));
        compared.extend(id);
        own.extend(id.into_iter().flat_map(own_entries));
        for entry in pairs {
            let had = own.remove(&entry.group);
            let queues = theirs.tables.shapes[entry.shape as usize];
            match &mut candidates[entry.group as usize] {
                Some(candidate) if candidate.keeps_topics => has_all &= had.is_some(),
                Some(candidate) if !in_grace_period.contains(&(entry.group, topic)) => {
                    candidate.compare_entry(&name, had, queues)
                }
                _ => has_all &= had == Some(queues),
            }
        }
        note_deleted(&name, own.drain(), candidates);
    }
    for (id, name) in local.topics.names.iter() {
        if !compared.contains(&id) {
            note_deleted(&name.into(), own_entries(id), candidates);
        }
    }
    has_all
}

fn note_deleted(
    topic: &Name,
    entries: impl Iterator<Item = (u32, QueueShape)>,
    candidates: &mut [Option<Candidate>],
) {
    for (position, _) in entries {
        if let Some(candidate) = &mut candidates[position as usize]
            && !candidate.keeps_topics
        {
            candidate.content.deleted_topics.push(topic.clone());
        }
    }
}

fn compare_mappings(
    theirs: &ImportedTables<'_>,
    local: &Snapshot,
    candidates: &mut [Option<Candidate>],
) {
    let names = theirs.tables.groups.iter().map(|group| group.name);
    let positions: HashMap<&str, usize> = names.zip(0..).collect();
    for (topic, owner, info) in &theirs.tables.mappings {
        let Some(candidate) = positions.get(owner).and_then(|at| candidates[*at].as_mut()) else {
            continue;
        };
        let own = local.mappings(topic).zip(info.bname.as_deref());
        let own = own.and_then(|(all, bname)| all.by_broker.get(bname));
        let differs = own.is_none_or(|own| *own.info != *info) || candidate.has_other_members;
        if differs && !candidate.keeps_topics {
            candidate
                .content
                .mappings
                .push((Name::from(*topic), info.clone()));
        }
    }
}
