//! What the embedded controller reports of itself and of its groups.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::controller::{GroupReport, MemberReport, Wait};
use crate::settings::controller::Members;

/// The controller's thread replaces it each second, and when its status changes.
pub(crate) struct Report {
    pub(crate) made_ms: u64,
    pub(crate) node: NodeReport,
    /// In the order of their names.
    pub(crate) groups: Vec<GroupReport>,
}

impl Report {
    /// Why the group has no master or cannot fail over, and what to do.
    pub(crate) fn explanation(&self, group: &GroupReport) -> Option<String> {
        let wait = self.node.waits.get(&group.name);
        wait.map(Wait::to_string).or_else(|| group.explanation())
    }

    /// Of several ids at one address, the newest is the broker that ran there last.
    pub(crate) fn member_at(&self, name: &str, addr: &str) -> Option<&MemberReport> {
        self.group(name)?
            .members
            .iter()
            .filter(|it| it.address == addr)
            .max_by_key(|it| it.id)
    }

    pub(crate) fn group(&self, name: &str) -> Option<&GroupReport> {
        let index = self
            .groups
            .binary_search_by(|group| (*group.name).cmp(name));
        index.ok().map(|index| &self.groups[index])
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct NodeReport {
    pub(crate) id: String,
    pub(crate) address: String,
    pub(crate) state: NodeState,
    /// Why this controller has no leader or needs attention, and what to do.
    pub(crate) advice: Option<String>,
    pub(crate) leader: Option<String>,
    pub(crate) is_leader: bool,
    pub(crate) term: u64,
    /// It votes and keeps up, or waits for its group to form.
    pub(crate) is_voting: bool,
    pub(crate) are_elections_paused: bool,
    /// The connected controllers that the access rules reject, with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) rejected_peers: BTreeMap<IpAddr, String>,
    /// The groups whose master only this controller's peers hear.
    #[serde(skip)]
    pub(crate) unheard_masters: BTreeMap<String, Detour>,
    /// The groups whose master only this controller hears, if it leads.
    #[serde(skip)]
    pub(crate) masters_only_here: Vec<String>,
    /// The groups for which this controller waits, so that no message is lost.
    #[serde(skip)]
    pub(crate) waits: BTreeMap<String, Wait>,
    /// Includes this controller.
    pub(crate) peers: Vec<PeerReport>,
}

/// The id of another controller that a master reaches.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(
    not(feature = "controller"),
    allow(dead_code, reason = "only the controller finds one")
)]
pub(crate) enum Detour {
    HeardBy(String),
    /// That follower relays for the master.
    ServedBy(String),
}

#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub(crate) enum NodeState {
    /// This node is not in a group yet, or must not use its state.
    #[default]
    Waiting,
    /// This node takes part in Raft. The group may still lack a leader.
    Running,
    /// An export has stopped this controller, and Java's store is written.
    Exported,
    /// The store cannot be read or written. The replica keeps trying. A failure of the port or the
    /// thread is reported so too.
    Failed,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PeerReport {
    pub(crate) id: String,
    /// `None` for a voter that is no longer listed.
    pub(crate) address: Option<String>,
    pub(crate) role: PeerRole,
    pub(crate) is_reachable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PeerRole {
    Voter,
    /// The peer is catching up, and votes afterwards.
    Learner,
    /// The peer is not in the group, or there is no group yet.
    Outside,
}

impl NodeReport {
    /// Whether the node has a leader and keeps up with it, so that its report has all groups.
    pub(crate) fn is_current(&self) -> bool {
        self.state == NodeState::Running && self.leader.is_some() && self.is_voting
    }

    /// The other controller that hears a master which this one does not hear, unless it relays for that master.
    pub(crate) fn peer_that_hears(&self, broker_name: &str) -> Option<&str> {
        match self.unheard_masters.get(broker_name)? {
            Detour::HeardBy(peer) => Some(peer),
            Detour::ServedBy(_) => None,
        }
    }

    /// Whether this controller puts off an election in the group.
    pub(crate) fn spares(&self, broker_name: &str) -> bool {
        self.waits.contains_key(broker_name) || self.peer_that_hears(broker_name).is_some()
    }

    pub(crate) fn starting(members: &Members) -> Self {
        let peers = members.all.iter().map(|peer| PeerReport {
            id: peer.id.clone(),
            address: Some(peer.address.clone()),
            role: PeerRole::Outside,
            is_reachable: *peer == members.own,
        });
        Self {
            id: members.own.id.clone(),
            address: members.own.address.clone(),
            advice: Some("The controller is starting.".to_owned()),
            peers: peers.collect(),
            ..Self::default()
        }
    }
}
