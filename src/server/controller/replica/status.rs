//! What a replica reports: its status, and why a read or a change failed.

pub(crate) use crate::diagnosis::controller::report::{NodeState as State, PeerRole as Role};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) state: State,
    /// Why this controller has no leader or needs attention, and what the operator can do.
    pub(crate) advice: Option<String>,
    /// The id of the leader, while it is known to have a majority.
    pub(crate) leader: Option<String>,
    /// This node leads, a majority has responded recently, and it has applied all earlier changes.
    pub(crate) is_leader: bool,
    /// Raft's term. It starts again at 0 when a group is formed anew.
    pub(crate) term: u64,
    /// The listed peers including this node, then the voters that are no longer listed.
    pub(crate) peers: Vec<PeerStatus>,
    pub(crate) voting: Voting,
}

/// Whether a rollout may go on to the next node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Voting {
    /// The node is starting, joining a group or catching up, has no leader, or cannot use its store.
    #[default]
    No,
    /// The node has no state, and has found no peer with any.
    InNewGroup,
    /// The node waits with Java's store for the import, or its new group is electing the first leader.
    AwaitsPeers,
    Yes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerStatus {
    pub(crate) id: String,
    pub(crate) role: Role,
    /// The peer responded to this node's last poll.
    pub(crate) is_reachable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this controller is not the leader")]
pub(crate) struct NotLeader;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CommitError {
    /// The batch has no effect.
    #[error("this controller is not the leader")]
    NotLeader,
    /// The batch has no effect.
    #[error("the state has changed since the decision")]
    Outdated,
    /// The batch may still take effect.
    #[error("no majority of the controllers has stored the change in time")]
    Unknown,
}
