//! The content of the tables as plain lists, which is how files and copies are decoded.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::route::Now;
use crate::route::snapshot::Snapshot;
use crate::route::snapshot::group::{Group, Member};
use crate::route::topics::entry::{Mapping, QueueEntry};
use crate::wire::model::QueueShape;
use crate::wire::register::TopicQueueMappingInfo;

/// The first bytes of a file in format 1, which is released: the encoding of [`Saved`] must not change.
pub(super) const MAGIC: &[u8] = b"namesrv tables 1\n";
const CHECKSUM_BYTES: usize = size_of::<u32>();

/// The tables, without the parts that are computed from others.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Saved<'a> {
    /// [`QueueEntry::group`] is a position in this list.
    #[serde(borrow)]
    pub groups: Vec<SavedGroup<'a>>,
    /// Cluster names with the broker names in them.
    pub clusters: Vec<(&'a str, Vec<&'a str>)>,
    /// [`QueueEntry::shape`] is a position in this list.
    pub shapes: Vec<QueueShape>,
    /// Topics with their queue entries, by ascending broker name.
    pub topics: Vec<(&'a str, Vec<QueueEntry>)>,
    /// Static mappings: topic, broker name that registered it, mapping.
    pub mappings: Vec<(&'a str, &'a str, TopicQueueMappingInfo)>,
}

/// A broker name with its members.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct SavedGroup<'a> {
    pub name: &'a str,
    /// The group's own cluster.
    pub cluster: &'a str,
    pub enable_acting_master: bool,
    pub zone_name: Option<&'a str>,
    /// By ascending id.
    #[serde(borrow)]
    pub members: Vec<SavedMember<'a>>,
}

/// One broker.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct SavedMember<'a> {
    pub id: i64,
    pub addr: &'a str,
    /// The cluster that it registered with.
    pub cluster: &'a str,
    pub filter_servers: Vec<&'a str>,
    pub ha_server_addr: Option<&'a str>,
    /// `heartbeatTimeoutMillis`
    pub timeout_ms: i64,
    /// Set if the broker has not registered since an earlier restart: the time of its last
    /// heartbeat, in milliseconds since 1970. Its timeout continues from there. Otherwise each
    /// restart would renew it, and a dead broker would stay in the routes.
    pub unconfirmed_since_ms: Option<i64>,
}

/// Why a file cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SavedError {
    /// Another program's file, or another version's.
    #[error("it was not written by this version of namesrv")]
    Version,
    /// The checksum is wrong, or the content cannot be decoded.
    #[error("it is damaged")]
    Damaged,
}

impl<'a> Saved<'a> {
    /// Collects the content of a snapshot.
    pub fn of(snapshot: &'a Snapshot, now: Now) -> Self {
        let mut saved = Self {
            topics: saved_topics(snapshot),
            ..Self::default()
        };
        for (_, group) in snapshot.groups.iter() {
            saved.groups.push(saved_group(snapshot, group, now));
        }
        for (_, shape) in snapshot.shapes.iter() {
            saved.shapes.push(shape.queues);
        }
        for cluster in snapshot.clusters.iter() {
            let names = cluster.brokers.iter().map(|name| &**name).collect();
            saved.clusters.push((&cluster.name, names));
        }
        for mappings in snapshot.mappings.iter() {
            let entry = |m: &'a Mapping| (&*mappings.topic, &*m.owner, (*m.info).clone());
            saved
                .mappings
                .extend(mappings.by_broker.values().map(entry));
        }
        saved
    }

    /// The file's content.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = [MAGIC, &[0; CHECKSUM_BYTES]].concat();
        let start = bytes.len();
        bytes = postcard::to_extend(self, bytes).expect("memory takes every byte");
        let checksum = crc32fast::hash(&bytes[start..]);
        bytes[MAGIC.len()..start].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Reads a file's content.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, SavedError> {
        let content = checked_content(bytes)?;
        let saved: Self = postcard::from_bytes(content).map_err(|_| SavedError::Damaged)?;
        let (groups, shapes) = (saved.groups.len(), saved.shapes.len());
        let is_known = |p: &QueueEntry| (p.group as usize) < groups && (p.shape as usize) < shapes;
        let mut pairs = saved.topics.iter().flat_map(|(_, pairs)| pairs);
        pairs
            .all(is_known)
            .then_some(saved)
            .ok_or(SavedError::Damaged)
    }
}

/// The encoded [`Saved`] in a file's content.
pub(super) fn checked_content(bytes: &[u8]) -> Result<&[u8], SavedError> {
    let rest = bytes.strip_prefix(MAGIC).ok_or(SavedError::Version)?;
    let (checksum, content) = rest.split_first_chunk().ok_or(SavedError::Damaged)?;
    let is_intact = crc32fast::hash(content) == u32::from_le_bytes(*checksum);
    is_intact.then_some(content).ok_or(SavedError::Damaged)
}

/// [`Saved::topics`] of a snapshot.
fn saved_topics(snapshot: &Snapshot) -> Vec<(&str, Vec<QueueEntry>)> {
    let groups = positions(snapshot.groups.iter().map(|(id, _)| id));
    let shapes = positions(snapshot.shapes.iter().map(|(id, _)| id));
    let saved = |entry: QueueEntry| QueueEntry {
        group: groups[entry.group as usize],
        shape: shapes[entry.shape as usize],
    };
    let topics = snapshot.topics.names.iter();
    topics
        .map(|(id, name)| (name, snapshot.entries(id).map(saved).collect()))
        .collect()
}

/// For each id, its position in `ids`, which must ascend.
fn positions(ids: impl Iterator<Item = u32>) -> Vec<u32> {
    let mut positions = Vec::new();
    for (id, position) in ids.zip(0..) {
        positions.resize(id as usize, u32::MAX);
        positions.push(position);
    }
    positions
}

pub(super) fn saved_group<'a>(
    snapshot: &'a Snapshot,
    group: &'a Group,
    now: Now,
) -> SavedGroup<'a> {
    let member = |member: &'a Member| {
        let live = snapshot.live(&member.cluster, &member.addr);
        let filter_servers = member.filter_servers.as_deref().unwrap_or_default();
        SavedMember {
            id: member.id,
            addr: &member.addr,
            cluster: &member.cluster,
            filter_servers: filter_servers.iter().map(|name| &**name).collect(),
            ha_server_addr: live.and_then(|entry| entry.ha_server_addr.as_deref()),
            timeout_ms: live.map_or(0, |entry| entry.timeout_ms),
            unconfirmed_since_ms: live
                .filter(|entry| entry.is_unconfirmed())
                .and_then(|entry| entry.live.last_seen_ms())
                .map(|last_ms| now.wall_offset_ms().saturating_add_unsigned(last_ms)),
        }
    };
    SavedGroup {
        name: &group.name,
        cluster: &group.cluster,
        enable_acting_master: group.enable_acting_master,
        zone_name: group.zone_name.as_deref(),
        members: group.members.iter().map(member).collect(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    fn small() -> Saved<'static> {
        Saved {
            groups: vec![SavedGroup {
                name: "b",
                cluster: "c",
                enable_acting_master: true,
                zone_name: Some("z"),
                members: vec![SavedMember {
                    id: 1,
                    addr: "a:1",
                    cluster: "c",
                    filter_servers: vec!["f"],
                    ha_server_addr: Some("h"),
                    timeout_ms: 5,
                    unconfirmed_since_ms: Some(6),
                }],
            }],
            clusters: vec![("c", vec!["b"])],
            shapes: vec![QueueShape {
                read_queues: 8,
                write_queues: 4,
                perm: 6,
                topic_sys_flag: 1,
            }],
            topics: vec![("t", vec![QueueEntry { group: 0, shape: 0 }])],
            mappings: vec![(
                "t",
                "b",
                TopicQueueMappingInfo {
                    topic: None,
                    scope: None,
                    total_queues: 2,
                    bname: Some("b".into()),
                    epoch: 1,
                    dirty: false,
                    curr_id_map: Some(vec![(0, 1)]),
                },
            )],
        }
    }

    /// If this fails, released files can no longer be read.
    #[test]
    fn other_bytes_need_another_number() {
        let expected = b"namesrv tables 1\nYC\xd1>\
            \x01\x01b\x01c\x01\x01\x01z\x01\x02\x03a:1\x01c\x01\x01f\x01\x01h\n\x01\x0c\
            \x01\x01c\x01\x01b\x01\x10\x08\x0c\x02\x01\x01t\x01\x00\x00\
            \x01\x01t\x01b\x00\x00\x04\x01\x01b\x02\x00\x01\x01\x00\x02";
        assert_eq!(small().encode(), expected);
    }

    #[test]
    fn every_damage_is_found() {
        let bytes = small().encode();
        assert_eq!(Saved::decode(&bytes), Ok(small()));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(Saved::decode(&damaged).is_err(), "byte {at}");
            assert!(Saved::decode(&bytes[..at]).is_err(), "{at} bytes");
        }
    }
}
