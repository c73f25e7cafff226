//! A broker name with its members (`BrokerData`), and fragments of JSON for responses.
//!
//! Fragments are rendered when members, zone or acting-master flag change, so reading a route only
//! copies them. The epoch shows whether anything has changed that matters to a repeated
//! registration.

use std::sync::Arc;

use smallvec::SmallVec;

use crate::route::command::BrokerRef;

use crate::route::{JsonFormat, Name, PerFormat};
use crate::wire::fastjson;
use crate::wire::model::{MASTER_ID, PERM_READ, PERM_WRITE};
use crate::wire::register::FilterServers;

/// A member of a group: one broker process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: i64,
    pub addr: Name,
    /// The cluster that it registered with; not always the group's.
    pub cluster: Name,
    /// The zone that it registered with; not always the group's. `None` if it was only restored or copied.
    pub zone_name: Option<Name>,
    /// Its filter servers (`filterServerTable`). Only brokers before 5.0 have any.
    pub filter_servers: Option<Arc<[Name]>>,
    /// Memory that `filter_servers` takes.
    pub filter_bytes: usize,
}

/// A broker name with its members.
#[derive(Clone, Debug)]
pub struct Group {
    pub name: Name,
    /// The cluster of the first registration.
    pub cluster: Name,
    /// `enableActingMaster` of the last registration of any member.
    pub enable_acting_master: bool,
    /// `zoneName` of the last registration of any member.
    pub zone_name: Option<Name>,
    /// By ascending id.
    pub members: SmallVec<Member, 2>,
    /// Changes whenever a repeated registration may have an effect. No value is used twice.
    pub epoch: u64,
    pub fragments: Fragments,
}

/// An administrator's change of the permissions of all topics of a group. It lasts until the broker's
/// data version changes, and is neither saved nor copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::route) enum PermOverride {
    /// `wipeWritePerm` (205)
    Wiped,
    /// `addWritePerm` (327)
    Added,
}

impl PermOverride {
    pub(in crate::route) fn apply(self, perm: i32) -> i32 {
        match self {
            Self::Wiped => perm & !PERM_WRITE,
            Self::Added => PERM_READ | PERM_WRITE,
        }
    }
}

/// Fragments of JSON for this group. Each begins with the comma that separates it from the previous
/// one.
#[derive(Clone, Debug, Default)]
pub struct Fragments {
    /// `,{…}`: the `BrokerData` object.
    pub broker: PerFormat<Arc<[u8]>>,
    /// The same, with the address of the lowest id under key 0. Only for a group without a master
    /// that allows an acting one.
    pub acting: Option<PerFormat<Arc<[u8]>>>,
    /// `,{"brokerName":"…"`, the start of a `QueueData`.
    pub queue_head: PerFormat<Arc<[u8]>>,
    /// Whether a member in the group's own cluster has filter servers.
    pub has_filter_servers: bool,
}

impl Group {
    pub(in crate::route) fn broker_ref(&self, member: &Member) -> BrokerRef {
        BrokerRef {
            cluster: member.cluster.clone(),
            broker_name: self.name.clone(),
            broker_id: member.id,
            addr: member.addr.clone(),
            zone_name: member.zone_name.clone(),
        }
    }

    /// A group without members. It must get one before the next snapshot is published.
    pub(crate) fn new(name: &str, cluster: Name) -> Self {
        Self {
            name: Name::from(name),
            cluster,
            enable_acting_master: false,
            zone_name: None,
            members: SmallVec::new(),
            epoch: 0,
            fragments: Fragments::default(),
        }
    }

    pub fn member(&self, id: i64) -> Option<&Member> {
        self.members.iter().find(|m| m.id == id)
    }

    /// The member with this address. A group has each address at most once.
    pub(crate) fn member_at(&self, addr: &str) -> Option<&Member> {
        self.members.iter().find(|m| *m.addr == *addr)
    }

    /// The smallest id (`Collections.min(brokerAddrs.keySet())`).
    pub(crate) fn min_id(&self) -> Option<i64> {
        self.members.first().map(|m| m.id)
    }

    pub(crate) fn has_master(&self) -> bool {
        self.member(MASTER_ID).is_some()
    }

    /// Filter servers by address, of the members in the group's own cluster.
    pub(crate) fn filter_servers(&self) -> impl Iterator<Item = (&Name, &Arc<[Name]>)> {
        let own = self.members.iter().filter(|m| m.cluster == self.cluster);
        own.filter_map(|m| m.filter_servers.as_ref().map(|list| (&m.addr, list)))
    }

    /// Memory that the filter servers of all members take.
    pub(in crate::route) fn filter_bytes(&self) -> usize {
        self.members.iter().map(|m| m.filter_bytes).sum()
    }

    /// Adds a member, and returns the previous one with the same id.
    pub(in crate::route) fn put(&mut self, member: Member) -> Option<Member> {
        match self.members.binary_search_by_key(&member.id, |m| m.id) {
            Ok(at) => Some(std::mem::replace(&mut self.members[at], member)),
            Err(at) => {
                self.members.insert(at, member);
                None
            }
        }
    }

    /// Renders the fragments again after a change.
    pub(in crate::route) fn render(&mut self) {
        let mut addrs: SmallVec<(i64, &str), 4> =
            self.members.iter().map(|m| (m.id, &*m.addr)).collect();
        let broker = PerFormat::new(|format| self.broker_data(format, &addrs));
        let acting =
            (self.enable_acting_master && !self.has_master() && !addrs.is_empty()).then(|| {
                addrs[0].0 = MASTER_ID;
                addrs.sort_unstable();
                PerFormat::new(|format| self.broker_data(format, &addrs))
            });
        let queue_head = PerFormat::new(|format| queue_head(&self.name, format).into());
        let has_filter_servers = self.filter_servers().next().is_some();
        self.fragments = Fragments {
            broker,
            acting,
            queue_head,
            has_filter_servers,
        };
    }

    fn broker_data(&self, format: JsonFormat, addrs: &[(i64, &str)]) -> Arc<[u8]> {
        let mut out = b",{\"brokerAddrs\":{".to_vec();
        fastjson::write_joined(&mut out, addrs.iter(), |out, (id, addr)| {
            format.write_key(out, *id);
            format.write_string(out, addr);
        });
        out.extend_from_slice(b"},\"brokerName\":");
        format.write_string(&mut out, &self.name);
        out.extend_from_slice(b",\"cluster\":");
        format.write_string(&mut out, &self.cluster);
        out.extend_from_slice(b",\"enableActingMaster\":");
        out.extend_from_slice(if self.enable_acting_master {
            b"true"
        } else {
            b"false"
        });
        if let Some(zone) = &self.zone_name {
            out.extend_from_slice(b",\"zoneName\":");
            format.write_string(&mut out, zone);
        }
        out.push(b'}');
        out.into()
    }
}

/// See [`Fragments::queue_head`].
pub(super) fn queue_head(name: &str, format: JsonFormat) -> Vec<u8> {
    let mut out = b",{\"brokerName\":".to_vec();
    format.write_string(&mut out, name);
    out
}

/// Memory that a [`Name`] takes beside its text: two reference counts, a pointer and a length.
const NAME_BYTES: usize = 32;

pub(in crate::route) fn filter_bytes(servers: &FilterServers) -> usize {
    match servers {
        FilterServers::Unchanged => 0,
        FilterServers::List(list) => names_bytes(list.iter().map(|name| &**name)),
    }
}

pub(in crate::route) fn names_bytes<'a>(names: impl Iterator<Item = &'a str>) -> usize {
    names.map(|name| name.len() + NAME_BYTES).sum()
}
