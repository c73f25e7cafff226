//! Chooses the master of a group.

use super::clock::{CONNECT_MS, Clock};
use super::event::BrokerId;
use super::groups::{Group, Groups};
use super::hold::{Holder, StoredHold, is_unknown_epoch};
use super::inquiry::Replies;
use super::liveness::Liveness;
use super::options::Options;
use super::watch::{Health, Sender, Unserved, Watch};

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
    pub(super) hold: StoredHold<'a>,
    pub(super) watch: &'a Watch,
    pub(super) clock: &'a Clock,
    pub(super) allows_unclean: bool,
    name: &'a str,
    liveness: &'a Liveness,
}

impl<'a> Ballot<'a> {
    pub(super) fn new(
        name: &'a str,
        group: &'a Group,
        groups: &'a Groups,
        liveness: &'a Liveness,
        clock: &'a Clock,
        options: &Options,
    ) -> Self {
        Self {
            group,
            hold: StoredHold(groups.hold(name)),
            watch: liveness.watch(name),
            clock,
            allows_unclean: options.elect_unclean_master,
            name,
            liveness,
        }
    }

    pub(super) fn health(&self, id: BrokerId) -> Health {
        let is_master = self.group.master == Some(id);
        match self.watch.health(self.group, id, self.clock) {
            Health::Alive if is_master && self.must_yield(id) => Health::Dead,
            Health::Dead if is_master && self.missing_evidence(id).is_some() => Health::Uncertain,
            Health::Dead if !is_master && self.awaits_relay_for(id) => Health::Uncertain,
            health => health,
        }
    }

    fn replies(&self, master: BrokerId) -> Replies<'a> {
        let heard_at = self
            .watch
            .sender(self.group, master)
            .map_or(0, |it| it.heard_at);
        self.liveness.inquiry.about(self.name, master, heard_at)
    }

    /// Whether another controller has said that it hears this broker, while this one misses the master.
    fn is_heard_elsewhere(&self, id: BrokerId) -> bool {
        (self.group.master).is_some_and(|master| self.replies(master).is_heard(id))
    }

    fn unserved(&self, id: BrokerId) -> Unserved {
        let since = self.clock.leading_since.unwrap_or(self.clock.now);
        let since = since.max(self.liveness.relay_overloaded_at);
        self.watch.unserved(self.group, id, since, self.clock)
    }

    fn is_unserved(&self, id: BrokerId) -> bool {
        let Unserved { for_ms, limit_ms } = self.unserved(id);
        for_ms > limit_ms
    }

    /// Whether the leader can serve this slave of the sync-state set. Beside an unserved master, a slave has only half
    /// of the time, because it may have lost the leader a moment after that master.
    fn is_served_in_sync(&self, slave: BrokerId) -> bool {
        let Unserved { for_ms, limit_ms } = self.unserved(slave);
        let limit_ms = match self.group.master {
            Some(master) if self.is_unserved(master) => limit_ms / 2,
            _ => limit_ms,
        };
        self.group.sync_state_set.contains(&slave) && for_ms <= limit_ms
    }

    /// A master that cannot use the relay cannot change its sync-state set. So it yields to a slave of that set,
    /// unless the slave is no better off.
    fn must_yield(&self, master: BrokerId) -> bool {
        let can_take_over =
            |slave: &Sender| slave.is_punctual(self.clock) && self.is_served_in_sync(slave.id);
        self.is_unserved(master)
            && self.clock.hears_returns()
            && self.candidates().any(can_take_over)
    }

    /// Whether a follower hears this slave, and may be about to relay its heartbeats.
    fn awaits_relay_for(&self, slave: BrokerId) -> bool {
        self.is_heard_elsewhere(slave) && self.group.master.is_some_and(|id| !self.is_unserved(id))
    }

    /// Why the other controllers' replies do not confirm that this master, which this node misses, is gone.
    pub(super) fn doubt_of_peers(&self, master: BrokerId) -> Option<&'static str> {
        let replies = self.replies(master);
        let sender = self.watch.sender(self.group, master);
        let has_closed = sender.is_some_and(Sender::has_closed_here);
        if replies.is_heard(master) && !self.must_yield(master) {
            Some("another controller hears the master")
        } else if !replies.are_complete(has_closed, self.clock.now) {
            Some("other controllers have yet to say whether they hear the master")
        } else {
            None
        }
    }

    /// A master that reached only the previous leader keeps its timeout, in which that node can restart.
    fn awaits_return_to_earlier_leader(&self, master: BrokerId) -> bool {
        let sender = self.watch.sender(self.group, master);
        let timeout_ms = sender.map_or(CONNECT_MS, |it| it.timeout_ms);
        let heard_at = self.liveness.inquiry.heard_by_leader_at(self.name, master);
        self.clock.is_within(timeout_ms, heard_at)
    }

    /// Why the election must wait. It needs a heartbeat that a successor sends after the master's death: a
    /// slave that has died with the master still counts as alive for a while, and must not win.
    pub(super) fn missing_evidence(&self, master: BrokerId) -> Option<&'static str> {
        let death = self.watch.death(self.group, master);
        let death = death.filter(|_| self.group.members.contains_key(&master))?;
        if let Some(doubt) = self.doubt_of_peers(master) {
            return Some(doubt);
        } else if self.awaits_return_to_earlier_leader(master) {
            return Some("the previous leader has just heard the master");
        } else if !self.clock.hears_returns() {
            return Some("this node may have missed heartbeats");
        } else if self.has_slave_in_sync(Health::Uncertain)
            && !self.has_slave_in_sync(Health::Alive)
        {
            return Some("a slave of the sync-state set may still connect");
        }
        // The next heartbeat of each healthy slave reports its final offset.
        let punctual = || self.candidates().filter(|s| s.is_punctual(self.clock));
        let is_decided = punctual().any(|slave| slave.has_witnessed(death))
            && punctual().all(|slave| slave.has_outlived(death));
        let must_wait = self.candidates().next().is_some() && !is_decided;
        must_wait.then_some("the slaves have yet to send their final offsets")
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

    /// The best broker to take over from the master. An unserved slave might never learn that it has won, so it loses
    /// even with a longer log. An unclean election ignores that, because its logs can differ by much more.
    pub(super) fn successor(&self) -> Option<BrokerId> {
        let merit = |slave: &&Sender| {
            (
                slave.is_punctual(self.clock),
                self.is_served_in_sync(slave.id),
                slave.rank(),
            )
        };
        self.candidates().max_by_key(merit).map(|sender| sender.id)
    }

    /// The winner if `asker` requests the election of a group without a master. A request can overtake
    /// the asker's first heartbeat. An overdue candidate may be dead, so the asker must then ask again.
    pub(super) fn successor_asked_by(&self, asker: BrokerId) -> Option<BrokerId> {
        let is_any_punctual = self.candidates().any(|it| it.is_punctual(self.clock));
        let may_win = self.group.sync_state_set.contains(&asker);
        self.successor()
            .filter(|id| is_any_punctual || *id == asker || !may_win)
    }

    pub(super) fn needs_inquiry(&self) -> bool {
        (self.group.master).is_some_and(|id| self.watch.needs_inquiry(self.group, id, self.clock))
    }

    /// Whether the controller must hold an election by itself. The brokers of a group without a
    /// master ask for one.
    pub(super) fn is_due(&self) -> bool {
        self.master_health() == Some(Health::Dead) && self.unknown_epoch().is_none()
    }

    fn stored_holders(&self) -> impl Iterator<Item = Holder<'_>> {
        let master = self
            .group
            .master
            .and_then(|id| self.watch.sender(self.group, id));
        self.hold.holders().filter(move |holder| {
            let is_refuted = master.is_some_and(|it| it.refuted_holders.contains(&holder.id));
            // A leader of 0.2.0 ignores stored holds, and may have raised the epoch since.
            !is_refuted && is_unknown_epoch(self.group, holder.epoch)
        })
    }

    /// The brokers for which the group is held. An id may occur more than once.
    pub(super) fn holders(&self) -> impl Iterator<Item = Holder<'_>> {
        self.stored_holders()
            .chain(self.watch.holders(self.group, self.clock))
    }

    pub(super) fn unstored_holder(&self) -> Option<Holder<'_>> {
        let mut heard = self.watch.holders(self.group, self.clock);
        heard.find(|holder| !self.hold.contains(holder.id))
    }

    /// Whether the state still has a hold that has ended.
    pub(super) fn has_stale_hold(&self) -> bool {
        self.hold.exists() && self.stored_holders().next().is_none()
    }

    pub(super) fn are_holders_cleaned(&self) -> bool {
        self.holders().all(|holder| holder.is_cleaned(self.group))
    }

    /// Unlike [`Self::unknown_epoch`], this includes a stored hold whose end is not committed yet.
    pub(super) fn is_held(&self) -> bool {
        self.hold.exists() || self.unknown_epoch().is_some()
    }

    /// The highest epoch for which the group is held.
    pub(super) fn unknown_epoch(&self) -> Option<i32> {
        self.holders().map(|holder| holder.epoch).max()
    }
}
