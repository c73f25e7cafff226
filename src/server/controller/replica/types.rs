//! The types that openraft is instantiated with, and the state that its log builds.

use std::{fmt, io};

use openraft::EntryPayload;
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotOf, StoredMembershipOf, VoteOf};

use crate::controller::{Batch, Groups};

openraft::declare_raft_types!(
    /// A node's Raft id is a random number for each new store. Its `Node` is its id in the peer
    /// list.
    pub(super) Types: D = Command, R = Outcome, NodeId = u64, Node = String
);

pub(super) type LogId = LogIdOf<Types>;
pub(super) type Vote = VoteOf<Types>;
pub(super) type Entry = EntryOf<Types>;
pub(super) type Membership = openraft::Membership<u64, String>;
pub(super) type Snapshot = SnapshotOf<Types, Applied>;

#[derive(Clone, Debug)]
pub(super) enum Command {
    /// An encoded [`Batch`].
    Batch(Vec<u8>),
    /// No later batch takes effect, and every node writes the state for Java.
    Export,
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Batch(bytes) => write!(f, "a batch of {} bytes", bytes.len()),
            Self::Export => f.write_str("an export"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    Outdated,
    Exported,
}

/// The state after a prefix of the log. A clone is cheap, so this is also the snapshot.
#[derive(Clone, Debug, Default)]
pub(super) struct Applied {
    pub(super) log_id: Option<LogId>,
    pub(super) membership: StoredMembershipOf<Types>,
    pub(super) is_exported: bool,
    pub(super) groups: Groups,
}

impl Applied {
    /// Fails if the entry cannot be decoded. Skipping it would make this node differ from others.
    pub(super) fn apply(&mut self, entry: Entry) -> io::Result<Outcome> {
        let mut outcome = Outcome::Done;
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembershipOf::<Types>::new(Some(entry.log_id), membership);
            }
            EntryPayload::Normal(Command::Export) => self.is_exported = true,
            EntryPayload::Normal(Command::Batch(_)) if self.is_exported => {
                outcome = Outcome::Exported;
            }
            EntryPayload::Normal(Command::Batch(bytes)) => {
                let batch = Batch::from_bytes(&bytes).map_err(invalid)?;
                if self.groups.apply_batch(&batch).is_err() {
                    outcome = Outcome::Outdated;
                }
            }
        }
        self.log_id = Some(entry.log_id);
        Ok(outcome)
    }

    pub(super) fn into_snapshot(self) -> Snapshot {
        Snapshot {
            meta: openraft::SnapshotMeta {
                last_log_id: self.log_id,
                last_membership: self.membership.clone(),
            },
            snapshot: self,
        }
    }
}

pub(super) fn invalid(error: impl fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
}
