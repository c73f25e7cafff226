//! Who becomes the master of a group.

use super::clock::Clock;
use super::event::BrokerId;
use super::groups::Group;
use super::liveness::{Health, Watch};

/// A change of a group's master, for the log and the metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Election {
    pub group: String,
    pub previous: Option<BrokerId>,
    /// `None` if the master is dead and nobody can take over.
    pub master: Option<BrokerId>,
    pub master_epoch: i32,
    /// The winner was outside the sync-state set, and may lack messages.
    pub is_unclean: bool,
}

/// One group as an election sees it.
pub(super) struct Ballot<'a> {
    pub(super) group: &'a Group,
    pub(super) watch: &'a Watch,
    pub(super) clock: &'a Clock,
    pub(super) allows_unclean: bool,
}

impl Ballot<'_> {
    pub(super) fn health(&self, id: BrokerId) -> Health {
        self.watch.health(self.group, id, self.clock)
    }

    pub(super) fn master_health(&self) -> Option<Health> {
        self.group.master.map(|id| self.health(id))
    }

    pub(super) fn is_eligible(&self, id: BrokerId) -> bool {
        self.health(id) == Health::Alive
            && (self.allows_unclean || self.group.sync_state_set.contains(&id))
    }

    /// The best broker to take over from the master. Any member of the sync-state set comes before
    /// all others.
    pub(super) fn successor(&self) -> Option<BrokerId> {
        let others = self.group.members.keys().copied();
        let others = others.filter(|id| Some(*id) != self.group.master && self.is_eligible(*id));
        let senders = others.filter_map(|id| self.watch.living(self.group, id, self.clock));
        let set = &self.group.sync_state_set;
        let best = senders.max_by_key(|sender| (set.contains(&sender.id), sender.rank()));
        best.map(|sender| sender.id)
    }

    /// Whether the controller must hold an election by itself. A group of which this node has heard
    /// nothing is left alone, and the brokers of a group without a master ask for an election.
    pub(super) fn is_due(&self) -> bool {
        let Some(master) = self.group.master else {
            return false;
        };
        let is_alive = |id: &BrokerId| self.health(*id) == Health::Alive;
        self.health(master) == Health::Dead
            && (self.watch.sender(self.group, master).is_some()
                || self.group.members.keys().any(is_alive))
            && self.unknown_epoch().is_none()
    }

    pub(super) fn unknown_epoch(&self) -> Option<i32> {
        self.watch.unknown_epoch(Some(self.group), self.clock)
    }
}
