//! The owner of a store, and that node's phase in forming a group. The record is stored, so the
//! rules of `format` apply.
//!
//! ```text
//! Free -> Ready -> Member -> Exported -> Ready ...
//!           ^--------'  (the majority is gone for good)
//! ```

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::format::Position;

/// An export's term exceeds the imported one by this much. A node that missed the import may have
/// seen some later terms of Java, and its store must still lose against the export.
const EXPORT_TERM_STEP: u64 = 1000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) group: String,
    pub(super) self_id: String,
    /// Random, and replaced whenever the node gives up its log, because Raft requires that an id
    /// never loses a vote or an entry.
    pub(super) raft_id: u64,
    /// The ids of generations that were exported or replaced. Nobody may go on with them.
    pub(super) ended: BTreeSet<u64>,
    pub(super) phase: Phase,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Phase {
    /// Java's store, if there is one, is untouched and is this node's state.
    Free,
    /// The node has copied its state here, and fences Java's store before it tells anyone.
    Ready {
        offer: Offer,
        groups: Vec<u8>,
    },
    Member(Generation),
    /// The node writes this state for Java. From then on it counts as free.
    Exported(Export),
}

/// One life of the Raft group, from its forming to an export or the loss of its majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Generation {
    /// Random. Raft messages pass only between nodes of one generation.
    pub(super) id: u64,
    /// The end of Java's log from which the state descends.
    pub(super) java: Option<JavaEnd>,
}

impl Generation {
    pub(super) fn export_term(&self) -> u64 {
        let imported = self.java.map_or(0, |end| end.term);
        imported.saturating_add(EXPORT_TERM_STEP)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct JavaEnd {
    pub(super) term: u64,
    pub(super) index: u64,
}

/// The state that a node can give to a new generation. The greatest offer wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Offer {
    pub(super) java: Option<JavaEnd>,
    pub(super) salvaged: Option<Salvaged>,
    /// The node has no state, but its fence shows that it once had some.
    pub(super) is_lost: bool,
}

impl Offer {
    pub(super) fn has_state(&self) -> bool {
        self.java.is_some() || self.salvaged.is_some()
    }
}

/// The end of the log of a generation that has lost its majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Salvaged {
    pub(super) earlier_generations: u64,
    pub(super) position: Position,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Export {
    pub(super) generation: u64,
    pub(super) term: u64,
    pub(super) groups: Vec<u8>,
}
