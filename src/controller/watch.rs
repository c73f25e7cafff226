//! The failure detector's records of one broker name, and their verdict on each broker.
//!
//! A silent broker passes these thresholds. The times are those of the default timeout, which is 10 seconds.
//!
//! | Silence | What ends | Which heartbeats count | Consequence |
//! |---|---|---|---|
//! | 3.3 s | [`Sender::is_punctual`] | any | An election waits for the broker only if it may have the longest log. |
//! | 3.3 s, or 1.5 intervals | [`Sender::has_fresh_direct_heartbeat`], [`Sender::needs_no_relay`] | direct | Followers begin to relay, and their heartbeats count. |
//! | 6.7 s | [`Watch::can_vouch_for`] | direct | The node tells its peers that it misses the broker. |
//! | 6.7 s | the opposite of [`Sender::is_missed_or_closed`] | any | The leader asks its peers about a master. |
//! | 10 s | [`Sender::is_within_timeout`], [`Sender::is_alive`] | any | A master can be replaced. |
//! | 10 s | the opposite of [`Watch::has_timed_out_directly`] | direct | A leader that hears nobody hands over. |
//!
//! The close of a broker's last connection ends `is_alive`, `is_punctual`, `needs_no_relay` and `can_vouch_for` at
//! once, and makes `is_missed_or_closed` true. Relayed heartbeats count again once a peer says that it still hears
//! the broker, or the last direct one is 3.3 to 4 seconds old ([`Sender::recent_close`]).

use std::cmp::Reverse;

use smallvec::SmallVec;

use super::clock::{BLACKOUT_MS, CONNECT_MS, Clock, Moment, PEER_CALL_MS};
use super::connection::Connection;
use super::event::BrokerId;
use super::groups::{FIRST_ID, Group};
use super::hold::{Holder, Sightings, is_unknown_epoch, may_be_member};
use super::lag::{History, Position};
use super::refusal::Refusal;
use super::request::Heartbeat;
use super::starts::Starts;

/// However short its timeout is, a broker is not overdue before it has missed a heartbeat.
const MIN_OVERDUE_MS: u64 = 1500;

/// A relayed heartbeat can wait this long in a follower's queue and in its call to the leader.
const RELAY_DELAY_MS: u64 = 2 * PEER_CALL_MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Alive,
    /// The broker sends no heartbeats, but this node has not heard enough of other brokers to rule
    /// out a fault of its own. Such a broker is neither elected nor replaced.
    Uncertain,
    Dead,
}

/// A broker that has sent a heartbeat.
#[derive(Clone, Debug)]
pub(super) struct Sender {
    pub(super) cluster: Box<str>,
    pub(super) id: BrokerId,
    pub(super) address: Box<str>,
    pub(super) epoch: i32,
    /// A lower offset on the same connection does not replace it, because heartbeats can overtake each other.
    pub(super) max_offset: i64,
    /// The offset in its last heartbeat, which is lower if the broker has cut its log to follow a new master.
    pub(super) last_offset: i64,
    pub(super) priority: i32,
    pub(super) timeout_ms: u64,
    pub(super) heard_at: u64,
    /// The time between its last two heartbeats on one direct connection. A restart or a reconnect is no interval.
    pub(super) interval_ms: u64,
    /// The time of the last heartbeat that a later one with a longer log has followed.
    pub(super) grew_after: Option<u64>,
    /// The same, but after a gap in the heartbeats, the log is taken to have grown at the end of that gap.
    pub(super) presumed_growth_at: Option<u64>,
    /// The position that it must have had before its log shrank, until it has reached that again.
    pub(super) lost_position: Option<Position>,
    /// The address of another broker that sends heartbeats with this id, and the time of its last one.
    pub(super) other_sender: Option<Box<(Box<str>, u64)>>,
    /// Its last heartbeat, and the first one since it was last silent for its timeout.
    pub(super) heard: Moment,
    pub(super) heard_since: Moment,
    /// This broker counts as dead once another one is heard after this moment.
    pub(super) deadline: Moment,
    /// The deadline was already extended once for a blackout of this node.
    pub(super) has_grace_period: bool,
    /// The cleaned holders that no longer count, because this master was heard after their clean.
    pub(super) refuted_holders: Box<[BrokerId]>,
    /// The epoch of the last reminder, and the number of reminders of that epoch.
    pub(super) reminders: (i32, u8),
    pub(super) contact: Contact,
    /// Open connections with the time of their last heartbeat, the most recent one last. Either all or none of them
    /// are relayed.
    pub(super) connections: SmallVec<(Connection, u64), 1>,
}

/// The last times at which a broker's heartbeats have taken each way.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Contact {
    pub(super) heard_directly_at: Option<u64>,
    /// The broker's last connection has closed.
    pub(super) closed_at: Option<u64>,
    /// This node has passed a heartbeat on to the leader.
    #[cfg(feature = "controller")]
    pub(super) relayed_at: Option<u64>,
    /// The leader has confirmed that it needed that heartbeat.
    #[cfg(feature = "controller")]
    pub(super) missed_by_leader_at: Option<u64>,
}

impl Sender {
    pub(super) fn has_sent(&self, beat: &Heartbeat<'_>) -> bool {
        self.id == beat.id && *self.cluster == *beat.cluster
    }

    /// Completes the record of a heartbeat on `connection` with the broker's previous record, and those of the
    /// other brokers of its name.
    pub(super) fn continue_from(
        &mut self,
        before: Self,
        others: &[Self],
        connection: Connection,
        clock: &Clock,
    ) {
        if before.is_within_timeout(clock) {
            // A heartbeat on any other connection may be from a restarted broker with a shorter log.
            // A longer log with an earlier epoch is that of a slave which has cut off what its master lacks.
            if before.last_connection() == Some(connection) && self.max_offset <= before.max_offset
            {
                let position = (before.epoch, before.max_offset);
                (self.epoch, self.max_offset) = position.max((self.epoch, self.max_offset));
            }
            (self.grew_after, self.presumed_growth_at) =
                (before.grew_after, before.presumed_growth_at);
            if self.max_offset > before.max_offset {
                // While another broker is heard, its heartbeats show better than a gap whether the master runs.
                let is_only_witness = !others.iter().any(|it| it.is_punctual(clock));
                self.grew_after = Some(before.heard_at);
                self.presumed_growth_at = match is_only_witness {
                    true => Some(before.presumed_position_at(clock)),
                    false => self.presumed_growth_at.max(self.grew_after),
                };
            }
            if before.uses(connection) {
                self.reminders = before.reminders;
            }
            self.interval_ms = match connection.is_relayed() || !before.uses(connection) {
                true => before.interval_ms,
                false => clock.now - before.heard_at,
            };
            self.heard_since = before.heard_since;
        }
        let highest = before.lost_position.unwrap_or_else(|| before.position());
        self.lost_position = Some(highest).filter(|it| it.is_ahead_of(self.position()));
        // A broker that has moved never returns to its earlier connection.
        let is_alternating = before.address != self.address
            && before.uses(connection)
            && before.last_connection() != Some(connection);
        self.other_sender = match is_alternating {
            true => Some(Box::new((before.address, before.heard_at))),
            false => before.other_sender,
        };
        (self.contact, self.connections) = (before.contact, before.connections);
    }

    pub(super) fn has_shrunk(&self) -> bool {
        self.lost_position.is_some()
    }

    /// The address of a second living broker with this id.
    pub(super) fn twin(&self, clock: &Clock) -> Option<&str> {
        let (address, heard_at) = self.other_sender.as_deref()?;
        (clock.is_within(self.timeout_ms, Some(*heard_at))).then_some(address)
    }

    pub(super) fn position(&self) -> Position {
        Position {
            epoch: self.epoch,
            offset: self.max_offset,
        }
    }

    fn last_position(&self) -> Position {
        Position {
            epoch: self.epoch,
            offset: self.last_offset,
        }
    }

    pub(super) fn is_within_timeout(&self, clock: &Clock) -> bool {
        clock.is_within(self.timeout_ms, Some(self.heard_at))
    }

    pub(super) fn is_alive(&self, clock: &Clock) -> bool {
        self.is_within_timeout(clock) && !self.connections.is_empty()
    }

    /// Whether the broker is alive, and has not missed several heartbeats.
    pub(super) fn is_punctual(&self, clock: &Clock) -> bool {
        self.is_alive(clock) && clock.is_within(self.overdue_ms(), Some(self.heard_at))
    }

    fn overdue_ms(&self) -> u64 {
        (self.timeout_ms / 3).max(MIN_OVERDUE_MS)
    }

    /// After this silence, a node says that it misses the broker. That precedes the broker's timeout at the
    /// leader, so it delays no failover, and a dead master causes no handover.
    fn missed_ms(&self) -> u64 {
        self.timeout_ms / 3 * 2
    }

    pub(super) fn is_missed_or_closed(&self, clock: &Clock) -> bool {
        self.connections.is_empty() || !clock.is_within(self.missed_ms(), Some(self.heard_at))
    }

    pub(super) fn last_connection(&self) -> Option<Connection> {
        self.connections.last().map(|(connection, _)| *connection)
    }

    pub(super) fn uses(&self, connection: Connection) -> bool {
        self.connections.iter().any(|(open, _)| *open == connection)
    }

    /// Whether the broker has an open connection to this node itself.
    pub(super) fn has_direct_connection(&self) -> bool {
        self.last_connection().is_some_and(|it| !it.is_relayed())
    }

    /// Whether this node has itself seen the broker close its last connection.
    pub(super) fn has_closed_here(&self) -> bool {
        self.connections.is_empty() && self.contact.heard_directly_at == Some(self.heard_at)
    }

    /// Whether this node hears the broker itself, and needs no relay for it.
    pub(super) fn needs_no_relay(&self, clock: &Clock) -> bool {
        self.has_direct_connection() && self.has_fresh_direct_heartbeat(clock)
    }

    /// When the broker's last connection closed, if copies of its direct heartbeats may still be on their way
    /// through a follower.
    pub(super) fn recent_close(&self, clock: &Clock) -> Option<u64> {
        let may_get_copies = self.has_fresh_direct_heartbeat(clock)
            && clock.is_within(RELAY_DELAY_MS, self.contact.heard_directly_at);
        let closed_at = self.contact.closed_at;
        closed_at.filter(|_| self.connections.is_empty() && may_get_copies)
    }

    /// Unlike [`Self::is_punctual`], this allows for a long interval between heartbeats.
    pub(super) fn has_fresh_direct_heartbeat(&self, clock: &Clock) -> bool {
        clock.is_within(self.fresh_ms(), self.contact.heard_directly_at)
    }

    fn fresh_ms(&self) -> u64 {
        let usual_ms = (self.interval_ms * 3 / 2).min(self.missed_ms());
        self.overdue_ms().max(usual_ms).min(self.timeout_ms)
    }

    /// Whether a direct heartbeat would now end a silence in which the broker may have given up on its connection.
    pub(super) fn is_in_long_silence(&self, clock: &Clock) -> bool {
        let usual_ms = BLACKOUT_MS.max(self.interval_ms * 3 / 2);
        let heard_at = self.contact.heard_directly_at;
        !self.connections.is_empty() && heard_at.is_some_and(|at| clock.now - at > usual_ms)
    }

    /// The last time at which the broker's log is taken to have ended at its position. While its heartbeat is late,
    /// the broker may be paused, so that time moves on.
    pub(super) fn presumed_position_at(&self, clock: &Clock) -> u64 {
        let usual_ms = MIN_OVERDUE_MS.max(self.interval_ms * 3 / 2);
        self.heard_at.max(clock.now.saturating_sub(usual_ms))
    }

    pub(super) fn is_growing(&self, clock: &Clock) -> bool {
        clock.is_within(BLACKOUT_MS, self.grew_after)
    }

    /// Whether this slave's log shows that its silent master still ran within its timeout. Growth just after the
    /// master's last heartbeat proves nothing, because the master may have hung before the next one.
    pub(super) fn has_grown_in_silence_of(&self, master: Option<&Self>, clock: &Clock) -> bool {
        let (silent_since, timeout_ms) = master.map_or((0, CONNECT_MS), |it| {
            (it.heard_at + it.fresh_ms(), it.timeout_ms)
        });
        let grew_at = self.presumed_growth_at.filter(|at| *at > silent_since);
        clock.is_within(timeout_ms, grew_at)
    }

    pub(super) fn has_outlived(&self, death: Death) -> bool {
        self.heard > death.at
    }

    /// Whether this broker's heartbeats kept arriving while another broker timed out (`death`), and
    /// afterwards.
    pub(super) fn has_witnessed(&self, death: Death) -> bool {
        self.has_outlived(death) && self.heard >= self.heard_since.plus(death.silence_ms)
    }

    pub(super) fn is_member_of(&self, group: &Group) -> bool {
        *self.cluster == group.cluster && group.members.contains_key(&self.id)
    }

    /// Decides between equal logs. A slave that this node hears itself learns sooner that it has won.
    pub(super) fn preference(&self) -> impl Ord + use<> {
        (
            self.has_direct_connection(),
            Reverse((self.priority, self.id)),
        )
    }
}

/// The deadline at which a broker counts as dead, and the length of its silence by then.
#[derive(Clone, Copy)]
pub(super) struct Death {
    at: Moment,
    silence_ms: u64,
}

/// The records for one broker name.
#[derive(Clone, Debug, Default)]
pub(super) struct Watch {
    pub(super) senders: Vec<Sender>,
    /// A broker may win the first election before its first heartbeat arrives.
    pub(super) first_election: Option<Moment>,
    pub(super) sightings: Option<Box<Sightings>>,
    pub(super) history: Option<History>,
    pub(super) starts: Starts,
    pub(super) refusal: Option<Box<Refusal>>,
}

impl Watch {
    pub(super) fn sender(&self, group: &Group, id: BrokerId) -> Option<&Sender> {
        self.sender_in(&group.cluster, id)
    }

    pub(super) fn sender_in(&self, cluster: &str, id: BrokerId) -> Option<&Sender> {
        let mut senders = self.senders.iter();
        senders.find(|sender| sender.id == id && *sender.cluster == *cluster)
    }

    pub(super) fn living(&self, group: &Group, id: BrokerId, clock: &Clock) -> Option<&Sender> {
        self.sender(group, id)
            .filter(|sender| sender.is_alive(clock))
    }

    /// The punctual members that this node hears itself.
    pub(super) fn punctual_members<'a>(
        &'a self,
        group: &'a Group,
        clock: &'a Clock,
    ) -> impl Iterator<Item = BrokerId> {
        let senders = self.senders.iter();
        senders
            .filter(|s| s.has_direct_connection() && s.is_punctual(clock) && s.is_member_of(group))
            .map(|s| s.id)
    }

    /// `None` if this node has heard no member of the group.
    pub(super) fn death(&self, group: &Group, id: BrokerId) -> Option<Death> {
        if let Some(sender) = self.sender(group, id) {
            let has_closed = sender.connections.is_empty();
            return Some(Death {
                at: sender.deadline,
                silence_ms: if has_closed { 0 } else { sender.timeout_ms },
            });
        }
        let members = self.senders.iter().filter(|s| s.is_member_of(group));
        let since = members.map(|sender| sender.heard_since).min()?;
        Some(Death {
            at: since
                .max(self.first_election.unwrap_or_default())
                .plus(CONNECT_MS),
            silence_ms: CONNECT_MS,
        })
    }

    pub(super) fn health(&self, group: &Group, id: BrokerId, clock: &Clock) -> Health {
        if !group.members.contains_key(&id) {
            Health::Dead
        } else if self.living(group, id, clock).is_some() {
            Health::Alive
        } else if self
            .death(group, id)
            .is_some_and(|death| clock.heard > death.at)
        {
            Health::Dead
        } else {
            Health::Uncertain
        }
    }

    /// Whether this node can tell the others that it hears the broker itself.
    #[cfg(feature = "controller")]
    pub(super) fn can_vouch_for(&self, cluster: &str, id: BrokerId, clock: &Clock) -> bool {
        let sender = self.sender_in(cluster, id);
        sender.is_some_and(|sender| {
            sender.has_direct_connection() && !sender.is_missed_or_closed(clock)
        })
    }

    /// Whether the leader must ask the others about this master. A group of which it has never heard a member has
    /// probably been stopped for good, unless this node may be the cause.
    pub(super) fn needs_inquiry(&self, group: &Group, master: BrokerId, clock: &Clock) -> bool {
        match self.sender(group, master) {
            Some(sender) => sender.is_missed_or_closed(clock),
            None => {
                group.members.contains_key(&master)
                    && (self.death(group, master).is_some() || !clock.has_heard_everyone())
            }
        }
    }

    /// Whether this node itself has not heard the broker for its whole timeout, with or without a connection.
    pub(super) fn has_timed_out_directly(
        &self,
        group: &Group,
        id: BrokerId,
        clock: &Clock,
    ) -> bool {
        match self.sender(group, id) {
            Some(sender) => !clock.is_within(sender.timeout_ms, sender.contact.heard_directly_at),
            None => self.first_election.is_none() && clock.now > CONNECT_MS,
        }
    }

    /// A slave has nothing that its master has not had. So a master that returns with less than a slave of its set has
    /// reported has lost the end of its log, even if its own last heartbeat showed no more.
    pub(super) fn compare_with_slaves(&mut self, group: &Group, master: BrokerId) {
        let slaves = group.sync_state_set.iter().filter(|id| **id != master);
        let slaves = slaves.filter_map(|id| self.sender(group, *id));
        let reports = Vec::from_iter(slaves.map(Sender::last_position));
        let is_master = |it: &&mut Sender| it.id == master && it.is_member_of(group);
        if let Some(master) = self.senders.iter_mut().find(is_master) {
            let lost = reports.into_iter().chain(master.lost_position);
            let lost = lost.filter(|it| it.is_ahead_of(master.position()));
            master.lost_position = lost.max_by_key(|it| it.offset);
        }
    }

    /// Whether the whole group is silent, and this broker has timed out.
    pub(super) fn has_timed_out_with_whole_group(
        &self,
        group: &Group,
        id: BrokerId,
        clock: &Clock,
    ) -> bool {
        !clock.awaits_connections()
            && !self.senders.iter().any(|sender| sender.is_alive(clock))
            && self.has_timed_out(group, id, clock)
    }

    /// Whether the broker has been silent for its whole timeout, also in the relay.
    pub(super) fn has_timed_out(&self, group: &Group, id: BrokerId, clock: &Clock) -> bool {
        let sender = self.sender(group, id);
        self.has_timed_out_directly(group, id, clock)
            && sender.is_none_or(|sender| !sender.is_within_timeout(clock))
    }

    /// Whether a broker that registers has started anew. A running broker registers too after an error,
    /// but has sent heartbeats all the while. A group's first master has not sent any yet.
    pub(super) fn has_restarted(&self, group: &Group, id: BrokerId, clock: &Clock) -> bool {
        let sender = self.sender(group, id);
        sender.map_or_else(|| self.first_election.is_none(), |s| !s.is_punctual(clock))
    }

    /// The brokers that have shown this node an epoch which the state has never reached. Brokers learn
    /// only committed epochs, so this state has not elected their master. An id may occur twice.
    pub(super) fn holders<'a>(
        &'a self,
        group: &'a Group,
        clock: &'a Clock,
    ) -> impl Iterator<Item = Holder<'a>> {
        // These may have been heard before this node had the group.
        let recent = self.senders.iter().filter(|sender| {
            is_unknown_epoch(group, sender.epoch)
                && sender.is_within_timeout(clock)
                && may_be_member(group, &sender.cluster, sender.id)
        });
        let remembered = self.sightings.iter().flat_map(|it| it.holders(group));
        remembered.chain(recent.map(|sender| Holder {
            id: sender.id,
            epoch: sender.epoch,
            address: &sender.address,
        }))
    }

    /// The highest epoch that the brokers of a group report, although the state lacks that group.
    pub(super) fn epoch_of_unknown_group(&self, clock: &Clock) -> Option<i32> {
        let counts = |s: &&Sender| s.epoch > 0 && s.id >= FIRST_ID && s.is_within_timeout(clock);
        self.senders.iter().filter(counts).map(|s| s.epoch).max()
    }

    /// Whether there is anything on record besides the senders.
    pub(super) fn has_notes(&self) -> bool {
        self.first_election.is_some()
            || self.sightings.is_some()
            || !self.starts.is_empty()
            || self.refusal.is_some()
    }

    pub(super) fn connections(&self) -> impl Iterator<Item = Connection> {
        let senders = self.senders.iter();
        senders.flat_map(|sender| sender.connections.iter().map(|(id, _)| *id))
    }
}
