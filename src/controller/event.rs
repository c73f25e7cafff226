//! The changes that the controllers replicate, and their stored form.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The first byte of a stored batch or state.
const FORMAT: u8 = 1;

/// The id of a broker within its group. Ids start at 1.
pub(crate) type BrokerId = i64;

/// One change to the group with the broker name `group`. Each has a counterpart in Java's log,
/// whose number is given in brackets.
///
/// The order of variants and fields is the stored format. Only append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Event {
    /// Replaces the sync-state set and raises its epoch (1).
    SetChanged {
        group: String,
        sync_state_set: BTreeSet<BrokerId>,
    },
    /// Creates the group if it is unknown, and adds the member if its id is free (2).
    IdClaimed {
        group: String,
        cluster: String,
        id: BrokerId,
        address: String,
        check_code: String,
    },
    /// Raises the master epoch. A new master also becomes the whole sync-state set (3).
    Elected {
        group: String,
        master: Option<BrokerId>,
    },
    /// Removes the members, or the whole group if `ids` is empty (5). A group that is left without
    /// members or with an empty sync-state set is removed too.
    Cleaned {
        group: String,
        ids: BTreeSet<BrokerId>,
    },
    /// Changes the address of a member (6).
    AddressChanged {
        group: String,
        cluster: String,
        id: BrokerId,
        address: String,
    },
}

impl Event {
    /// The broker name of the group that changes.
    pub(crate) fn group(&self) -> &str {
        match self {
            Self::SetChanged { group, .. }
            | Self::IdClaimed { group, .. }
            | Self::Elected { group, .. }
            | Self::Cleaned { group, .. }
            | Self::AddressChanged { group, .. } => group,
        }
    }
}

/// Events that take effect together, and only on the state on which they were decided.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Batch {
    pub base_version: u64,
    pub events: Vec<Event>,
}

impl Batch {
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        encode(self)
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, FormatError> {
        decode(bytes)
    }
}

/// Why stored bytes cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum FormatError {
    #[error("the controller's data has format {0}, which needs a later release of namesrv")]
    Unknown(u8),
    #[error("the controller's data is damaged")]
    Damaged,
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(&(FORMAT, value)).expect("all lengths are known, and a vector grows")
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FormatError> {
    match bytes.split_first() {
        Some((&FORMAT, rest)) => match postcard::take_from_bytes(rest) {
            Ok((value, [])) => Ok(value),
            _ => Err(FormatError::Damaged),
        },
        Some((&format, _)) if format > FORMAT => Err(FormatError::Unknown(format)),
        _ => Err(FormatError::Damaged),
    }
}
