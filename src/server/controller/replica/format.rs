//! Raft's values as they are stored and sent. They do not depend on openraft's own types, so a
//! later openraft can read them. postcard encodes fields and variants by position: a change of
//! their order needs a new [`FORMAT`].

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use openraft::type_config::alias::{LeaderIdOf, StoredMembershipOf};
use openraft::{EntryPayload, Membership};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::types::{Applied, Command, Entry, LogId, Types, Vote, invalid};
use crate::collect::CollectTree as _;
use crate::controller::Groups;

/// The first byte of each stored value and of each message.
const FORMAT: u8 = 1;

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(&(FORMAT, value)).expect("these types always have an encoding")
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    decode_first(bytes).map(|(value, _)| value)
}

/// Also returns the bytes behind the value. Every release ignores those that it does not expect.
pub(super) fn decode_first<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<(T, &[u8])> {
    match bytes {
        [FORMAT, rest @ ..] => postcard::take_from_bytes(rest).map_err(invalid),
        [other, ..] => Err(io::Error::new(
            io::ErrorKind::Unsupported,
            format!("the data has format {other}, and this release of namesrv reads {FORMAT}"),
        )),
        [] => Err(invalid("the data is empty")),
    }
}

/// A log id. Later entries compare as greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) term: u64,
    pub(super) leader: u64,
    pub(super) index: u64,
}

impl Position {
    /// Whether no log can have both entries. Within a log, the leaders rise with the index.
    pub(super) fn excludes(self, other: Self) -> bool {
        self.cmp(&other) != self.index.cmp(&other.index)
    }
}

impl From<LogId> for Position {
    fn from(id: LogId) -> Self {
        Self {
            term: id.leader_id.term,
            leader: id.leader_id.node_id,
            index: id.index,
        }
    }
}

impl From<Position> for LogId {
    fn from(position: Position) -> Self {
        let leader = LeaderIdOf::<Types> {
            term: position.term,
            node_id: position.leader,
        };
        Self::new(leader, position.index)
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct PlainVote {
    term: u64,
    candidate: u64,
    is_granted_by_majority: bool,
}

impl From<Vote> for PlainVote {
    fn from(vote: Vote) -> Self {
        Self {
            term: vote.leader_id.term,
            candidate: vote.leader_id.node_id,
            is_granted_by_majority: vote.committed,
        }
    }
}

impl From<PlainVote> for Vote {
    fn from(plain: PlainVote) -> Self {
        let mut vote = Self::new(plain.term, plain.candidate);
        vote.committed = plain.is_granted_by_majority;
        vote
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct PlainMembership {
    /// Two sets while the voters change, else one.
    voters: Vec<BTreeSet<u64>>,
    nodes: BTreeMap<u64, String>,
}

impl PlainMembership {
    fn new(membership: &Membership<u64, String>) -> Self {
        let nodes = membership.nodes().map(|(id, name)| (*id, name.clone()));
        Self {
            voters: membership.get_joint_config().clone(),
            nodes: nodes.collect_tree(),
        }
    }

    fn restore(self) -> io::Result<Membership<u64, String>> {
        Membership::new(self.voters, self.nodes).map_err(invalid)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PlainEntry {
    pub(super) position: Position,
    payload: Payload,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Payload {
    Blank,
    Membership(PlainMembership),
    Batch(Vec<u8>),
    Export,
}

impl PlainEntry {
    pub(super) fn new(entry: Entry) -> Self {
        let payload = match entry.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Membership(new) => Payload::Membership(PlainMembership::new(&new)),
            EntryPayload::Normal(Command::Batch(bytes)) => Payload::Batch(bytes),
            EntryPayload::Normal(Command::Export) => Payload::Export,
        };
        Self {
            position: entry.log_id.into(),
            payload,
        }
    }

    pub(super) fn restore(self) -> io::Result<Entry> {
        let payload = match self.payload {
            Payload::Blank => EntryPayload::Blank,
            Payload::Membership(new) => EntryPayload::Membership(new.restore()?),
            Payload::Batch(bytes) => EntryPayload::Normal(Command::Batch(bytes)),
            Payload::Export => EntryPayload::Normal(Command::Export),
        };
        Ok(Entry {
            log_id: self.position.into(),
            payload,
        })
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PlainSnapshot {
    pub(super) position: Option<Position>,
    membership_position: Option<Position>,
    membership: PlainMembership,
    is_exported: bool,
    groups: Vec<u8>,
}

impl PlainSnapshot {
    pub(super) fn new(applied: &Applied) -> Self {
        Self {
            position: applied.log_id.map(Into::into),
            membership_position: applied.membership.log_id().map(Into::into),
            membership: PlainMembership::new(applied.membership.membership()),
            is_exported: applied.is_exported,
            groups: applied.groups.to_bytes(),
        }
    }

    pub(super) fn restore(self) -> io::Result<Applied> {
        Ok(Applied {
            log_id: self.position.map(Into::into),
            membership: StoredMembershipOf::<Types>::new(
                self.membership_position.map(Into::into),
                self.membership.restore()?,
            ),
            is_exported: self.is_exported,
            groups: Groups::from_bytes(&self.groups).map_err(invalid)?,
        })
    }
}
