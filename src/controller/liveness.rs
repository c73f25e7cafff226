//! The failure detector: this node's record of heartbeats. It is not replicated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use smallvec::SmallVec;

use super::clock::{BLACKOUT_MS, Blackout, CONNECT_MS, Clock, Moment};
use super::connection::Connection;
use super::event::BrokerId;
use super::groups::{Group, Groups};
use super::hold::{Sightings, StoredHold};
use super::inquiry::Inquiry;
use super::lag::History;
use super::options::Limits;
use super::refusal::Refusal;
use super::request::Heartbeat;
use super::starts::{Progress, Starts};
use super::watch::{Contact, Sender, Watch};

/// A broker that gives up on a request closes its connection within this time.
const REQUEST_TIMEOUT_MS: u64 = 3000;

/// The reminders of one epoch that a node sends to a broker, until the broker connects again.
#[cfg(feature = "controller")]
pub(crate) const REMINDERS: u8 = 3;

/// A heartbeat exceeds a limit, and was not recorded.
pub(super) struct OverLimit;

#[derive(Clone, Debug, Default)]
pub(super) struct Liveness {
    watches: BTreeMap<Arc<str>, Watch>,
    /// The names for which each connection has carried heartbeats.
    by_connection: BTreeSet<(Connection, Arc<str>)>,
    /// When each of those connections last had a request that was waiting for too long, or ended a silence.
    delayed_connections: BTreeMap<Connection, u64>,
    senders: usize,
    /// The records of dead members at the last scan.
    dead_members: usize,
    pub(super) inquiry: Inquiry,
}

static NO_RECORDS: Watch = Watch {
    senders: Vec::new(),
    first_election: None,
    sightings: None,
    history: None,
    starts: Starts::NONE,
    refusal: None,
};

impl Liveness {
    pub(super) fn watch(&self, name: &str) -> &Watch {
        self.watches.get(name).unwrap_or(&NO_RECORDS)
    }

    #[cfg(feature = "controller")]
    pub(super) fn watch_mut(&mut self, name: &str) -> Option<&mut Watch> {
        self.watches.get_mut(name)
    }

    /// The brokers that have sent heartbeats, each after its broker name.
    #[cfg(feature = "controller")]
    pub(super) fn senders(&self) -> impl Iterator<Item = (&str, &Sender)> {
        let watches = self.watches.iter();
        watches.flat_map(|(name, watch)| watch.senders.iter().map(|sender| (&**name, sender)))
    }

    #[cfg(feature = "controller")]
    pub(super) fn sender_mut(&mut self, beat: &Heartbeat<'_>) -> Option<&mut Sender> {
        let senders = &mut self.watch_mut(beat.group)?.senders;
        senders.iter_mut().find(|sender| sender.has_sent(beat))
    }

    #[cfg(feature = "controller")]
    pub(super) fn senders_on(&self, connection: Connection) -> impl Iterator<Item = &Sender> {
        let senders = self
            .names_on(connection)
            .flat_map(|name| &self.watch(name).senders);
        senders.filter(move |sender| sender.uses(connection))
    }

    /// The brokers whose last heartbeat came from this address.
    #[cfg(feature = "controller")]
    pub(super) fn senders_at(&self, source: std::net::IpAddr) -> impl Iterator<Item = &Sender> {
        let source = Some(source);
        let first = Connection {
            source,
            ..Connection::default()
        };
        let from_here = self.by_connection.range((first, Arc::default())..);
        let connections = from_here.take_while(move |(connection, _)| connection.source == source);
        connections.flat_map(|(connection, name)| {
            let senders = self.watch(name).senders.iter();
            senders.filter(|sender| sender.last_connection() == Some(*connection))
        })
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.watches.keys().map(|name| &**name)
    }

    /// The records that count towards the limit. Those of dead members are bounded by the state's limits.
    pub(super) fn recent_sender_count(&self) -> usize {
        self.senders.saturating_sub(self.dead_members)
    }

    /// Returns false if the sender of this heartbeat has had its reminders of the epoch.
    #[cfg(feature = "controller")]
    pub(super) fn count_reminder(&mut self, beat: &Heartbeat<'_>, epoch: i32) -> bool {
        self.sender_mut(beat).is_some_and(|sender| {
            let (last_epoch, count) = sender.reminders;
            let count = if last_epoch == epoch { count } else { 0 };
            sender.reminders = (epoch, count.saturating_add(1));
            count < REMINDERS
        })
    }

    /// Gives every broker time to connect again. A short blackout extends each deadline only once, so
    /// repeated pauses cannot postpone a failover for ever.
    pub(super) fn grant_grace_period(&mut self, blackout: Blackout, clock: &Clock) {
        let senders = self
            .watches
            .values_mut()
            .flat_map(|watch| &mut watch.senders);
        for sender in senders.filter(|s| !s.has_grace_period || blackout.length_ms >= CONNECT_MS) {
            sender.deadline = sender.deadline.max(clock.grace_deadline());
            sender.has_grace_period = true;
        }
    }

    pub(super) fn note_waiting(&mut self, connection: Connection, clock: &Clock) {
        if self.names_on(connection).next().is_some() {
            self.delayed_connections.insert(connection, clock.now);
        }
    }

    pub(super) fn names_on(&self, connection: Connection) -> impl Iterator<Item = &Arc<str>> {
        let from_here = self.by_connection.range((connection, Arc::default())..);
        from_here.map_while(move |(id, name)| (*id == connection).then_some(name))
    }

    /// A relayed heartbeat counts only for a broker that this node misses. It must not undo a close either, because it
    /// may be a late copy. That danger ends when a peer that was asked after the close still hears the broker.
    fn ignores_relay(&self, name: &str, sender: &Sender, groups: &Groups, clock: &Clock) -> bool {
        let Some(closed_at) = sender.recent_close(clock) else {
            return sender.needs_no_relay(clock);
        };
        let master = groups.get(name).and_then(|group| group.master);
        let replies = master.map(|master| self.inquiry.about(name, master, closed_at));
        !replies.is_some_and(|replies| replies.is_heard(sender.id))
    }

    pub(super) fn record(
        &mut self,
        beat: &Heartbeat<'_>,
        connection: Connection,
        groups: &Groups,
        clock: &mut Clock,
        limits: &Limits,
    ) -> Result<(), OverLimit> {
        let (group, hold) = (groups.get(beat.group), StoredHold(groups.hold(beat.group)));
        let senders = &self.watch(beat.group).senders;
        let index = senders.iter().position(|sender| sender.has_sent(beat));
        let is_relayed = connection.is_relayed();
        let is_ignored =
            |index: usize| self.ignores_relay(beat.group, &senders[index], groups, clock);
        if is_relayed && index.is_some_and(is_ignored) {
            return Ok(());
        }
        // No limit may make a member look dead.
        let is_member =
            group.is_some_and(|g| g.cluster == beat.cluster && g.members.contains_key(&beat.id));
        let has_capacity = self.recent_sender_count() < limits.heartbeat_senders
            && senders.len() < limits.members_of_group + group.map_or(0, |g| g.members.len())
            && beat.cluster.len().max(beat.group.len()) <= limits.name_bytes;
        if index.is_none() && !is_member && !has_capacity {
            return Err(OverLimit);
        }
        let timeout_ms = beat.timeout_ms.min(limits.heartbeat_timeout_ms);
        let interval_ms = index.map_or(0, |index| senders[index].interval_ms);
        let usual_gap_ms = BLACKOUT_MS.min(timeout_ms / 2).max(interval_ms * 3 / 2);
        let ends_silence =
            !is_relayed && index.is_some_and(|index| senders[index].is_in_long_silence(clock));
        let may_have_restarted =
            !is_relayed && index.is_none_or(|index| !senders[index].uses(connection));
        if is_relayed {
            clock.order_relayed();
        } else if let Some(blackout) = clock.hear(usual_gap_ms) {
            self.grant_grace_period(blackout, clock);
        }
        let address = &beat.address[..beat.address.floor_char_boundary(limits.name_bytes)];
        self.edit(beat.group, |watch| {
            let mut sender = Sender {
                cluster: beat.cluster.into(),
                id: beat.id,
                address: address.into(),
                epoch: beat.epoch,
                max_offset: beat.max_offset,
                last_offset: beat.max_offset,
                priority: beat.priority,
                timeout_ms,
                heard_at: clock.now,
                interval_ms: 0,
                grew_after: None,
                presumed_growth_at: None,
                lost_position: None,
                other_sender: None,
                heard: clock.heard,
                heard_since: clock.heard,
                deadline: clock.heard.plus(timeout_ms),
                has_grace_period: false,
                refuted_holders: group.map_or_default(|group| hold.refuted_by(beat, group)),
                reminders: (0, 0),
                contact: Contact::default(),
                connections: SmallVec::new(),
            };
            if let Some(before) = index.map(|index| watch.senders.swap_remove(index)) {
                sender.continue_from(before, &watch.senders, connection, clock);
            }
            if !is_relayed {
                sender.contact.heard_directly_at = Some(clock.now);
            }
            let connections = &mut sender.connections;
            connections.retain(|(other, at)| {
                *other != connection
                    && other.is_relayed() == is_relayed
                    && clock.now - *at <= timeout_ms
            });
            connections.push((connection, clock.now));
            if connections.len() > limits.connections_of_broker {
                connections.remove(0);
            }
            watch.senders.reserve_exact(1);
            watch.senders.push(sender);
            if let Some(group) = group {
                Sightings::record(&mut watch.sightings, group, &Heartbeat { address, ..*beat });
            }
            if let Some(group) = group.filter(|_| is_member) {
                watch.starts.note_heartbeat(beat.id);
                // A master goes on writing while its group has none.
                let last_master = watch.history.as_ref().map(|history| history.master);
                if group.master.or(last_master) == Some(beat.id) {
                    History::record(&mut watch.history, beat, clock.now);
                    if may_have_restarted {
                        watch.compare_with_slaves(group, beat.id);
                    }
                }
            }
        });
        // After a cut, TCP delivers the old heartbeats, and then the close of a broker that has given up meanwhile.
        if ends_silence {
            self.note_waiting(connection, clock);
        }
        Ok(())
    }

    /// Whether a slave has copied from a master of this connection since that master fell silent. Such a master was cut
    /// off, and has given up on the connection. Silence alone shows nothing, because a broker of 5.5.1 that shuts down
    /// ends its heartbeats some seconds before it closes.
    fn has_master_written_in_silence(&self, connection: Connection, clock: &Clock) -> bool {
        self.names_on(connection).any(|name| {
            let Watch {
                senders, history, ..
            } = self.watch(name);
            let id = history.as_ref().map(|history| history.master);
            let master = senders
                .iter()
                .find(|it| Some(it.id) == id && it.uses(connection));
            master.is_some()
                && senders
                    .iter()
                    .any(|it| it.has_grown_in_silence_of(master, clock))
        })
    }

    /// Returns whether the close proves the death of the connection's brokers, without a grace period.
    ///
    /// A relayed close ends all relayed connections of a broker, because another follower's close may never arrive.
    /// If that follower still hears the broker, the inquiry shows it.
    pub(super) fn close(&mut self, connection: Connection, clock: &Clock) -> bool {
        let has_waited = clock.is_within(
            REQUEST_TIMEOUT_MS,
            self.delayed_connections.remove(&connection),
        );
        if !connection.is_relayed() && self.has_master_written_in_silence(connection, clock) {
            return false;
        }
        let deadline = match has_waited {
            true => clock.heard.plus(CONNECT_MS),
            false => clock.heard.max(clock.grace_deadline()),
        };
        let names: Vec<_> = self.names_on(connection).cloned().collect();
        for name in &names {
            self.edit(name, |watch| {
                for sender in watch.senders.iter_mut().filter(|s| s.uses(connection)) {
                    sender
                        .connections
                        .retain(|(other, _)| *other != connection && !other.is_relayed());
                    if sender.connections.is_empty() {
                        (sender.deadline, sender.has_grace_period) = (deadline, false);
                        sender.contact.closed_at = Some(clock.now);
                    }
                }
            });
        }
        if self.inquiry.has_peers() {
            self.inquiry.groups.extend(names);
        }
        deadline == clock.heard
    }

    /// Gives the winner of a group's first election time for its first heartbeat.
    pub(super) fn note_first_election(&mut self, name: &str, clock: &Clock) {
        self.forget_dead(name, clock);
        self.edit(name, |watch| watch.first_election = Some(clock.heard));
    }

    /// Makes an election wait for the first heartbeat of a member of the sync-state set that asks to register.
    pub(super) fn note_start(
        &mut self,
        name: &str,
        id: BrokerId,
        progress: Progress,
        clock: &Clock,
    ) {
        self.edit(name, |watch| watch.starts.note_request(id, progress, clock));
    }

    /// Remembers the last broker of the group whose registration was refused because of its id.
    pub(super) fn note_refusal(&mut self, name: &str, id: BrokerId, address: &str, clock: &Clock) {
        self.edit(name, |watch| {
            Refusal::record(&mut watch.refusal, id, address, clock)
        });
    }

    pub(super) fn forget_dead(&mut self, name: &str, clock: &Clock) {
        self.edit(name, |watch| {
            watch.senders.retain(|s| s.is_alive(clock));
            watch.history = None;
        });
    }

    /// Drops the records that no decision needs. Those of dead members stay, because an election
    /// is due until it is committed.
    pub(super) fn expire(&mut self, groups: &Groups, clock: &Clock) {
        self.delayed_connections
            .retain(|_, at| clock.is_within(REQUEST_TIMEOUT_MS, Some(*at)));
        let is_needed = |sender: &Sender, group: Option<&Group>| {
            sender.is_within_timeout(clock) || group.is_some_and(|group| sender.is_member_of(group))
        };
        let may_shrink = |watch: &Watch| {
            watch.has_notes()
                || !watch
                    .senders
                    .iter()
                    .all(|sender| sender.is_within_timeout(clock))
        };
        let watches = self.watches.iter().filter(|(_, watch)| may_shrink(watch));
        let names: Vec<_> = watches.map(|(name, _)| name.clone()).collect();
        let mut dead_members = 0;
        for name in names {
            let group = groups.get(&name);
            self.edit(&name, |watch| {
                watch.senders.retain(|sender| is_needed(sender, group));
                dead_members += watch
                    .senders
                    .iter()
                    .filter(|s| !s.is_within_timeout(clock))
                    .count();
                let is_over = |at: &mut Moment| {
                    group.is_none() && watch.senders.is_empty() || clock.heard > at.plus(CONNECT_MS)
                };
                watch.first_election.take_if(is_over);
                watch.starts.expire(clock);
                Sightings::expire(&mut watch.sightings, group);
                watch.refusal.take_if(|it| !it.is_recent(clock));
            });
        }
        self.dead_members = dead_members;
    }

    /// Changes the records of one name, and keeps the index and the count in step.
    fn edit(&mut self, name: &str, change: impl FnOnce(&mut Watch)) {
        let name = match self.watches.get_key_value(name) {
            Some((name, _)) => name.clone(),
            None => Arc::from(name),
        };
        let watch = self.watches.entry(name.clone()).or_default();
        let before: SmallVec<_, 8> = watch.connections().collect();
        self.senders -= watch.senders.len();
        change(watch);
        self.senders += watch.senders.len();
        let after: SmallVec<_, 8> = watch.connections().collect();
        for connection in before.iter().filter(|id| !after.contains(id)) {
            self.by_connection.remove(&(*connection, name.clone()));
        }
        for connection in after.iter().filter(|id| !before.contains(id)) {
            self.by_connection.insert((*connection, name.clone()));
        }
        if watch.senders.is_empty() && !watch.has_notes() {
            self.watches.remove(&name);
        }
    }
}
