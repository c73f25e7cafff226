//! Chooses the master of a group. A master stays while there is any sign of it, and the longest log wins.
//!
//! An election waits for each member of the sync-state set that may have the longest log:
//! - One whose heartbeat is overdue, if it has reported more than the others, or if they lack something that the
//!   master has reported. The wait ends with its next heartbeat or its timeout.
//! - One that only a follower hears, until that follower relays its heartbeat or misses it too.
//! - One that has just asked to register, even in vain, or asks for the election, until its first heartbeat.

use std::collections::BTreeSet;

mod holds;

use super::clock::{CONNECT_MS, Clock};
use super::event::BrokerId;
use super::groups::{Group, Groups};
use super::hold::StoredHold;
use super::inquiry::Replies;
use super::lag::{History, MAX_DESIGNATED_LAG_MS, MAX_LAG_MS, Witness};
use super::liveness::Liveness;
use super::options::Options;
use super::wait::Wait;
use super::watch::{Health, Sender, Watch};

/// A change of a group's master, for the log and the metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Election {
    pub group: String,
    pub previous: Option<BrokerId>,
    /// `None` if the master is dead and nobody can take over.
    pub master: Option<BrokerId>,
    pub master_epoch: i32,
    /// The winner was outside the sync-state set or lagged, and may lack messages.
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
            Health::Dead if is_master && self.missing_evidence(id).is_some() => Health::Uncertain,
            Health::Dead if !is_master && self.is_heard_elsewhere(id) => Health::Uncertain,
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

    /// Why the other controllers' replies do not confirm that this master, which this node misses, is gone.
    pub(super) fn doubt_of_peers(&self, master: BrokerId) -> Option<Wait> {
        let replies = self.replies(master);
        let sender = self.watch.sender(self.group, master);
        let has_closed = sender.is_some_and(Sender::has_closed_here);
        if replies.is_heard(master) {
            Some(Wait::MasterAtPeer)
        } else if !replies.are_complete(has_closed, self.clock.now) {
            Some(Wait::Replies)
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
    pub(super) fn missing_evidence(&self, master: BrokerId) -> Option<Wait> {
        let death = self.watch.death(self.group, master);
        let death = death.filter(|_| self.group.members.contains_key(&master))?;
        if let Some(wait) = self.lasting_wait().or_else(|| self.doubt_of_peers(master)) {
            return Some(wait);
        } else if self.awaits_return_to_earlier_leader(master) {
            return Some(Wait::MasterAtEarlierLeader);
        } else if !self.clock.hears_returns() {
            return Some(Wait::OwnReception);
        } else if self.watch.starts.is_awaited(master, self.clock) {
            return Some(Wait::MasterStarts);
        }
        // The next heartbeat of each healthy slave reports its final offset, with which it may no longer lag.
        let slaves = || {
            self.living_slaves()
                .filter(|it| self.takes_any() || self.is_in_set(it))
        };
        let punctual = || slaves().filter(|it| it.is_punctual(self.clock));
        let is_decided = punctual().any(|slave| slave.has_witnessed(death))
            && punctual().all(|slave| slave.has_outlived(death));
        let must_wait = slaves().next().is_some() && !is_decided;
        must_wait.then_some(Wait::FinalOffsets)
    }

    /// The part of [`Self::missing_evidence`] that depends on the brokers, and can last long enough for an operator to see.
    fn lasting_wait(&self) -> Option<Wait> {
        self.sign_of_master().or_else(|| {
            let member = self.awaited_member(None)?;
            // A starting broker is overdue at all controllers between its heartbeats, and none misses it.
            let sender = self.watch.sender(self.group, member);
            let is_missed = sender.is_none_or(|it| it.is_missed_or_closed(self.clock));
            Some(match is_missed && self.is_heard_elsewhere(member) {
                true => Wait::MemberAtPeer { member },
                false => Wait::MemberOverdue { member },
            })
        })
    }

    /// What shows that the master runs, although this node misses it.
    fn sign_of_master(&self) -> Option<Wait> {
        if self.is_heard_elsewhere(self.group.master?) {
            return Some(Wait::MasterAtPeer);
        }
        self.growing_slave().map(|slave| Wait::LogGrows { slave })
    }

    /// Whether anything shows that a broker with this id runs. Unlike [`Self::health`], this does not need other
    /// brokers to prove a death, so it ends within a timeout.
    pub(super) fn shows_life(&self, id: BrokerId) -> bool {
        let may_be_connecting =
            self.watch.sender(self.group, id).is_none() && self.clock.awaits_connections();
        self.watch.living(self.group, id, self.clock).is_some()
            || self.is_heard_elsewhere(id)
            || self.group.master == Some(id) && self.sign_of_master().is_some()
            || may_be_connecting
                && self.group.has_had_master()
                && self.watch.first_election.is_none()
    }

    /// Whether the master is a member that has not closed its connection. If it is silent, it may only be cut off.
    pub(super) fn may_master_run(&self) -> bool {
        self.group.master.is_some_and(|id| {
            let sender = self.watch.sender(self.group, id);
            self.group.members.contains_key(&id)
                && sender.is_none_or(|it| !it.connections.is_empty())
        })
    }

    /// A slave that still copies from the silent master. After a close, late heartbeats of a slave must not delay the
    /// failover. Brokers do not store every epoch, so the group's epoch says nothing about a slave.
    fn growing_slave(&self) -> Option<BrokerId> {
        let master = self.group.master.filter(|_| self.may_master_run())?;
        let master = self.watch.sender(self.group, master);
        let grows = |slave: &&Sender| {
            // Any other broker may be a replaced master that still writes by itself.
            let follows = self.is_in_set(slave) || master.is_none_or(|it| it.epoch <= slave.epoch);
            slave.is_member_of(self.group)
                && follows
                && slave.has_grown_in_silence_of(master, self.clock)
        };
        self.watch.senders.iter().find(grows).map(|it| it.id)
    }

    /// A broker that may have a longer log than any punctual candidate, and has not timed out. The request of `asker`
    /// shows that it lives, although a starting broker sends a heartbeat only every five seconds.
    fn awaited_member(&self, asker: Option<BrokerId>) -> Option<BrokerId> {
        let is_punctual = |it: &&Sender| self.is_punctual(it, asker);
        let in_set = self.living_slaves().filter(|it| self.is_in_set(it));
        let longest = in_set.filter(is_punctual).map(Sender::position).max();
        let is_awaited = |id: &BrokerId| {
            let sender = self.watch.sender(self.group, *id);
            let is_late = match self.health(*id) {
                Health::Alive => !sender.iter().any(is_punctual),
                Health::Uncertain => true,
                Health::Dead => false,
            };
            let may_be_longer = longest.is_none_or(|longest| {
                sender.is_some_and(|it| it.position() > longest)
                    || self.witnesses().any(|it| it.history.is_ahead_of(longest))
            });
            self.watch.starts.is_awaited(*id, self.clock)
                || is_late && (may_be_longer || self.is_heard_elsewhere(*id))
        };
        let mut slaves = self
            .members_of_set()
            .filter(|id| Some(*id) != self.group.master);
        let overdue_winner = || self.best(asker).filter(|it| !is_punctual(it));
        slaves
            .find(is_awaited)
            .or_else(|| Some(overdue_winner()?.id))
    }

    fn is_punctual(&self, sender: &Sender, asker: Option<BrokerId>) -> bool {
        sender.is_punctual(self.clock) || asker == Some(sender.id)
    }

    /// The set can also have a cleaned id, until the master has dropped that slave.
    fn members_of_set(&self) -> impl Iterator<Item = BrokerId> {
        let set = self.group.sync_state_set.iter().copied();
        set.filter(|id| self.group.members.contains_key(id))
    }

    fn senders_of_set(&self) -> impl Iterator<Item = &Sender> {
        (self.members_of_set()).filter_map(|id| self.watch.sender(self.group, id))
    }

    fn is_in_set(&self, sender: &Sender) -> bool {
        self.group.sync_state_set.contains(&sender.id)
    }

    /// The offsets of the master, or of the last one if the group has none. A broker that has left the sync-state set
    /// was followed by a master that this node has not heard.
    fn history(&self) -> Option<&History> {
        let history = self.watch.history.as_ref();
        history.filter(|it| match self.group.master {
            Some(master) => master == it.master,
            None => self.group.sync_state_set.contains(&it.master),
        })
    }

    /// This node's history, and those that the other controllers have reported.
    fn witnesses(&self) -> impl Iterator<Item = Witness<'_>> {
        let own = self.history().map(|history| Witness {
            history,
            clock_lead_ms: 0,
        });
        let inquiry = &self.liveness.inquiry;
        own.into_iter()
            .chain(inquiry.witnesses(self.name, self.group.master))
    }

    fn lag_ms(&self, slave: &Sender, at: u64) -> u64 {
        let witnesses = self.witnesses().filter(|it| it.history.master != slave.id);
        let lags = witnesses.map(|it| it.lag_ms(slave.position(), at));
        lags.max().unwrap_or(0)
    }

    fn lags(&self, slave: &Sender) -> bool {
        self.lag_ms(slave, slave.heard_at) >= MAX_LAG_MS
    }

    /// The members of the sync-state set that are no candidates because of their lag.
    pub(super) fn lagging_members(&self) -> impl Iterator<Item = &Sender> {
        self.senders_of_set().filter(|it| self.lags(it))
    }

    /// The sync-state set without its lagging members, if it has both kinds.
    pub(super) fn set_without_lag(&self) -> Option<BTreeSet<BrokerId>> {
        self.lagging_members().next()?;
        let mut set = self.group.sync_state_set.clone();
        for member in self.lagging_members() {
            set.remove(&member.id);
        }
        (!set.is_empty()).then_some(set)
    }

    /// The wait for a member of the set that has reported more than this one, whose log has shrunk. The logs of
    /// a set are all copies of one master's, so their offsets can be compared.
    pub(super) fn loss_of(&self, id: BrokerId) -> Option<Wait> {
        let shrunk = (self.senders_of_set()).find(|it| it.id == id && it.has_shrunk())?;
        let longest = self.senders_of_set().max_by_key(|it| it.last_offset)?;
        let has_master = (self.group.master)
            .is_some_and(|it| it != id && self.watch.living(self.group, it, self.clock).is_some());
        (longest.last_offset > shrunk.max_offset).then_some(match has_master {
            true => Wait::SlaveHasShrunk { slave: id },
            false => Wait::LogHasShrunk {
                member: id,
                longer: longest.id,
            },
        })
    }

    /// Whether this broker must not win, because its log has shrunk. Nor may a still shorter log win in its place.
    fn is_passed_over(&self, sender: &Sender) -> bool {
        self.living_slaves().any(|it| {
            (it.id == sender.id || it.max_offset > sender.max_offset)
                && self.loss_of(it.id).is_some()
        })
    }

    /// Whether the election of this broker is clean.
    pub(super) fn is_in_sync(&self, id: BrokerId) -> bool {
        let sender = self.watch.sender(self.group, id);
        self.group.sync_state_set.contains(&id)
            && sender.is_none_or(|it| !self.lags(it) && !self.is_passed_over(it))
    }

    fn living_slaves(&self) -> impl Iterator<Item = &Sender> {
        let group = self.group;
        let slaves = group.members.keys().filter(|id| Some(**id) != group.master);
        let living = slaves.filter_map(|id| self.watch.living(group, *id, self.clock));
        // Both brokers with one id would take the role.
        living.filter(|it| it.twin(self.clock).is_none())
    }

    /// Whether the election is unclean, because no living slave is in sync.
    fn takes_any(&self) -> bool {
        self.allows_unclean && !self.living_slaves().any(|it| self.is_in_sync(it.id))
    }

    fn best(&self, asker: Option<BrokerId>) -> Option<&Sender> {
        let takes_any = self.takes_any();
        let candidates = self
            .living_slaves()
            .filter(|it| takes_any || self.is_in_sync(it.id));
        // If logs grow in a group without a master, its last master still writes, and their heartbeats differ by chance.
        let do_logs_grow = || self.living_slaves().any(|it| it.is_growing(self.clock));
        candidates.max_by_key(|it| {
            let was_master = self
                .history()
                .is_some_and(|history| history.master == it.id);
            let is_punctual = self.is_punctual(it, asker);
            (
                was_master && do_logs_grow(),
                it.position(),
                is_punctual,
                was_master,
                it.preference(),
            )
        })
    }

    pub(super) fn master_health(&self) -> Option<Health> {
        self.group.master.map(|id| self.health(id))
    }

    /// Whether an operator may make this broker the master.
    pub(super) fn is_eligible(&self, id: BrokerId) -> bool {
        self.health(id) == Health::Alive
            && (self.allows_unclean
                || self.group.sync_state_set.contains(&id)
                    && self.designated_lag_ms(id).is_none()
                    && self.loss_of(id).is_none())
    }

    /// The lag of a living member of the sync-state set, if it is too great for an operator's election.
    pub(super) fn designated_lag_ms(&self, id: BrokerId) -> Option<u64> {
        let slave = self.watch.living(self.group, id, self.clock);
        let slave = slave.filter(|it| self.is_in_set(it))?;
        let lag_ms = self.lag_ms(slave, slave.presumed_position_at(self.clock));
        (lag_ms >= MAX_DESIGNATED_LAG_MS).then_some(lag_ms)
    }

    /// The best broker to take over from the master.
    pub(super) fn successor(&self) -> Option<BrokerId> {
        self.best(None).map(|sender| sender.id)
    }

    /// The winner in a group without a master, or `None` if the asker must ask again. A request can overtake the
    /// asker's first heartbeat, and the asker may have the longest log.
    pub(super) fn successor_asked_by(&self, asker: Option<BrokerId>) -> Option<BrokerId> {
        let is_unheard = asker.is_some_and(|id| {
            (self.takes_any() || self.group.sync_state_set.contains(&id))
                && self.watch.living(self.group, id, self.clock).is_none()
        });
        let must_wait = is_unheard || self.awaited_member(asker).is_some();
        self.best(asker).filter(|_| !must_wait).map(|it| it.id)
    }

    /// The wait that an operator should know of. A follower lacks the replies of the inquiry, and may not see it.
    #[cfg(feature = "controller")]
    pub(super) fn wait(&self) -> Option<Wait> {
        let has_successor = self.successor().is_some();
        let unfit_slave = || self.unfit_slave().filter(|_| !has_successor);
        let master = self.group.master;
        if let Some(master) = master.and_then(|id| self.watch.living(self.group, id, self.clock)) {
            return self.missed_role(master).or_else(unfit_slave);
        }
        match self.lasting_wait() {
            // The reports of the peers show that, also on a follower.
            Some(Wait::MasterAtPeer) => None,
            Some(wait) if has_successor || !matches!(wait, Wait::MemberOverdue { .. }) => {
                Some(wait)
            }
            _ => unfit_slave().or_else(|| {
                let has_timed_out =
                    |id| self.watch.health(self.group, id, self.clock) == Health::Dead;
                let is_silent = self.may_master_run() && master.is_some_and(has_timed_out);
                (is_silent && !has_successor).then_some(Wait::NoSuccessor)
            }),
        }
    }

    /// Why a living member of the set is no candidate.
    #[cfg(feature = "controller")]
    fn unfit_slave(&self) -> Option<Wait> {
        let loss = self.living_slaves().find_map(|it| self.loss_of(it.id));
        loss.or_else(|| {
            let slave = self.lagging_members().find(|it| it.is_alive(self.clock))?;
            Some(Wait::SlaveLags {
                slave: slave.id,
                lag_ms: self.lag_ms(slave, slave.heard_at),
            })
        })
    }

    /// A broker that has taken its role can report an earlier epoch too, but it adds slaves to its set, or writes.
    #[cfg(feature = "controller")]
    fn missed_role(&self, master: &Sender) -> Option<Wait> {
        let has_acted = self.group.sync_state_set.len() > 1
            || self.clock.is_within(master.timeout_ms, master.grew_after);
        let may_lack_role =
            (1..self.group.master_epoch).contains(&master.epoch) && !master.has_direct_connection();
        (may_lack_role && !has_acted).then_some(Wait::MasterLacksRole { master: master.id })
    }

    pub(super) fn needs_inquiry(&self) -> bool {
        (self.group.master).is_some_and(|id| self.watch.needs_inquiry(self.group, id, self.clock))
    }

    /// Whether the controller must act on a dead master by itself. The brokers of a group without a master ask for an
    /// election. So a master that may run stays until it has a successor: otherwise a slave that returns first would win.
    pub(super) fn is_due(&self) -> bool {
        self.master_health() == Some(Health::Dead)
            && self.unknown_epoch().is_none()
            && (!self.may_master_run()
                || self.successor().is_some()
                || self.set_without_lag().is_some())
    }
}
