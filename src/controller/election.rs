//! Who becomes the master of a group.

use super::clock::Clock;
use super::event::BrokerId;
use super::groups::Group;
use super::hold::may_be_member;
use super::liveness::{Health, Sender, Watch};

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
        match self.watch.health(self.group, id, self.clock) {
            Health::Dead if self.group.master == Some(id) && self.awaits_evidence(id) => {
                Health::Uncertain
            }
            health => health,
        }
    }

    /// Other brokers have outlived the master. But its successor must be among them, because a slave
    /// that has died with the master counts as alive a little longer.
    fn awaits_evidence(&self, master: BrokerId) -> bool {
        let death = self.watch.death(self.group, master);
        let Some(death) = death.filter(|_| self.group.members.contains_key(&master)) else {
            return false;
        };
        let may_return = self.has_slave_in_sync(Health::Uncertain);
        if !self.clock.is_hearing() || may_return && !self.has_slave_in_sync(Health::Alive) {
            return true;
        }
        // The next heartbeat of each punctual slave brings the offset at which it has stopped.
        let punctual = || self.candidates().filter(|s| s.is_punctual(self.clock));
        let is_decided = punctual().any(|slave| slave.has_witnessed(death))
            && punctual().all(|slave| slave.has_outlived(death));
        self.candidates().next().is_some() && !is_decided
    }

    fn has_slave_in_sync(&self, health: Health) -> bool {
        let mut set = self.group.sync_state_set.iter();
        set.any(|id| Some(*id) != self.group.master && self.health(*id) == health)
    }

    /// The living slaves of the sync-state set. Without any, an unclean election takes the others.
    fn candidates(&self) -> impl Iterator<Item = &Sender> {
        let group = self.group;
        let takes_any = self.allows_unclean && !self.has_slave_in_sync(Health::Alive);
        let slaves = group.members.keys().filter(|id| Some(**id) != group.master);
        let allowed = slaves.filter(move |id| takes_any || group.sync_state_set.contains(id));
        allowed.filter_map(|id| self.watch.living(group, *id, self.clock))
    }

    pub(super) fn master_health(&self) -> Option<Health> {
        self.group.master.map(|id| self.health(id))
    }

    pub(super) fn is_eligible(&self, id: BrokerId) -> bool {
        self.health(id) == Health::Alive
            && (self.allows_unclean || self.group.sync_state_set.contains(&id))
    }

    /// The best broker to take over from the master.
    pub(super) fn successor(&self) -> Option<BrokerId> {
        let merit = |sender: &&Sender| (sender.is_punctual(self.clock), sender.rank());
        self.candidates().max_by_key(merit).map(|sender| sender.id)
    }

    /// Whether the controller must hold an election by itself. The brokers of a group without a
    /// master ask for one.
    pub(super) fn is_due(&self) -> bool {
        self.master_health() == Some(Health::Dead) && self.unknown_epoch().is_none()
    }

    /// Whether this is the recorded master, and every broker that has caused a hold was cleaned.
    pub(super) fn can_end_hold(&self, id: BrokerId) -> bool {
        let group = self.group;
        let mut holders = self.watch.holders(group, self.clock);
        group.master == Some(id)
            && !holders.any(|(id, ..)| may_be_member(group, &group.cluster, id))
    }

    pub(super) fn unknown_epoch(&self) -> Option<i32> {
        self.watch.unknown_epoch(Some(self.group), self.clock)
    }
}
