//! How much memory the tables need, and how full they are.
//!
//! The figures are upper estimates that depend only on the content of the tables. So a broker that
//! leaves frees exactly the memory that it needs to return. Each figure includes the copy that an old
//! snapshot may keep, and the memory for saving the tables and for listing them.

use super::change_log;
use super::group::Group;
use crate::route::topics::rows::CHUNK_PAGES;

/// A record of 10 bytes that shares nothing, its place in the writer's set of pages, and the file.
pub(in crate::route) const ENTRY_BYTES: usize = 40;
/// One unit of [`mapping_entries`](crate::route::topics::entry::mapping_entries).
pub(in crate::route) const MAPPING_ENTRY_BYTES: usize = 120;
pub(in crate::route) const SHAPE_BYTES: usize = 400;
/// The tree of the key-value tables, their text, and both again during a write.
pub(in crate::route) const KV_BYTES_PER_ENCODED_BYTE: usize = 8;
/// A bucket, and a share of a page of names and of the nodes above both.
pub(in crate::route) const DISCARDED_BY_NAME: u64 = 400;
/// A chunk of the broker list in two formats, one of the change log, and nodes of the indices.
pub(in crate::route) const DISCARDED_BY_GROUP: u64 = 64 * 1024 + change_log::CHUNK_BYTES as u64;
/// The entries of a broker in the indices, the change log and the writer's maps, and its HA address.
const BROKER_BYTES: usize = 4096 + 256;
/// The text of a broker is in its fragments and in the broker list, each in two formats, and in the
/// change log.
const COPIES_OF_BROKER_TEXT: usize = 18;

/// The size of the tables, and its limit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    pub(in crate::route) entries: usize,
    /// All static mappings, measured in queue entries.
    pub(in crate::route) mapping_entries: usize,
    pub(in crate::route) topic_bytes: usize,
    pub(in crate::route) broker_bytes: usize,
    /// Memory of everything in the tables, at the end of the last command.
    pub(crate) bytes: usize,
    pub(crate) limit_bytes: Option<usize>,
    /// All memory that changes have replaced since the start. Old snapshots may still keep it.
    pub(in crate::route) discarded_bytes: u64,
}

impl Size {
    /// An upper estimate for a list of all topics and brokers.
    pub(crate) fn list_bytes(&self) -> usize {
        self.topic_bytes / 4 + self.broker_bytes / COPIES_OF_BROKER_TEXT
    }

    /// The number that the limit of queue entries applies to.
    pub(crate) fn all_entries(&self) -> usize {
        self.entries + self.mapping_entries
    }
}

pub(in crate::route) fn of_topic(name: &str) -> usize {
    100 + 3 * name.len() + 2 * escaped_bytes(name)
}

/// Estimated bytes for one occurrence of a broker name, cluster name, zone or address.
pub(in crate::route) fn of_broker_text(text: &str) -> usize {
    COPIES_OF_BROKER_TEXT * escaped_bytes(text)
}

pub(in crate::route) fn of_member(addr: &str, filter_bytes: usize) -> usize {
    BROKER_BYTES + of_broker_text(addr) + 3 * filter_bytes
}

/// Estimated bytes for listing one broker name in a cluster.
pub(in crate::route) fn of_cluster_entry(cluster: &str) -> usize {
    512 + of_broker_text(cluster)
}

pub(in crate::route) fn of_group(group: &Group) -> usize {
    if group.members.is_empty() {
        return 0;
    }
    let members = group.members.iter();
    let members = members.map(|member| of_member(&member.addr, member.filter_bytes));
    let zone = group.zone_name.as_deref().unwrap_or_default();
    of_broker_text(&group.name) + of_broker_text(zone) + members.sum::<usize>()
}

/// Estimated bytes for the copy of a group in one view. `names` are those of the group, its cluster and its zone.
pub(in crate::route) fn of_mapped_group(
    names: [&str; 3],
    addrs: impl Iterator<Item = impl AsRef<str>>,
) -> usize {
    let addrs = addrs.map(|addr| 512 + of_broker_text(addr.as_ref()));
    2048 + addrs.chain(names.map(of_broker_text)).sum::<usize>()
}

/// Bytes that only old snapshots keep after an edit: a list of this many records, and a node of the
/// tree.
pub(in crate::route) fn discarded_by_edit(records: usize) -> u64 {
    (10 * records + 512 * records.min(1)) as u64
}

/// Bytes that only old snapshots keep after an edit of a group with this many entries: a chunk of its
/// rows, and the nodes above it.
pub(in crate::route) fn discarded_by_rows(entries: usize) -> u64 {
    (512 + 8 * entries.min(CHUNK_PAGES as usize)) as u64
}

/// Memory that old snapshots keep, the oldest of which is first. Half of [`Size::bytes`] is set
/// aside for them.
pub(in crate::route) fn of_old_snapshots(
    old: impl DoubleEndedIterator<Item = Size>,
    newest: Size,
) -> usize {
    let mut next = newest;
    let kept = old.rev().map(|size| {
        let discarded = next.discarded_bytes - size.discarded_bytes;
        next = size;
        discarded.min(size.bytes as u64 / 2) as usize
    });
    kept.sum()
}

/// Upper limit for the length of a text in JSON, where an escape has six bytes.
fn escaped_bytes(text: &str) -> usize {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.:%|".contains(byte);
    6 * text.len() - 5 * text.bytes().filter(is_plain).count()
}
