//! What this node has learned from heartbeats. None of it is replicated.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use smallvec::SmallVec;

use super::clock::Clock;
use super::event::BrokerId;
use super::groups::{Group, Groups};
use super::options::Limits;
use super::request::Heartbeat;

/// The time that a broker without a connection gets to send a heartbeat, when this node may be the
/// reason. Java's brokers look for reachable controllers every 3 seconds.
const CONNECT_MS: u64 = 10_000;

/// A number that the caller gives to one connection only.
pub type ConnectionId = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    Alive,
    /// The broker sends no heartbeats, but the reason may lie with this node: it has just become
    /// leader, or has paused. Such a broker is neither elected nor replaced.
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
    pub(super) max_offset: i64,
    priority: i32,
    timeout_ms: u64,
    heard_at: u64,
    /// Open connections with the time of their last heartbeat, the most recent one last.
    connections: SmallVec<[(ConnectionId, u64); 1]>,
    /// When the last open connection was closed.
    closed_at: Option<u64>,
}

impl Sender {
    fn is_recent(&self, clock: &Clock) -> bool {
        clock.is_within(self.timeout_ms, Some(self.heard_at))
    }

    pub(super) fn is_alive(&self, clock: &Clock) -> bool {
        self.is_recent(clock) && !self.connections.is_empty()
    }

    fn is_member_of(&self, group: &Group) -> bool {
        *self.cluster == group.cluster && group.members.contains_key(&self.id)
    }

    /// The highest rank wins an election.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        let preference = Reverse((self.priority, self.id));
        (self.epoch, self.max_offset, preference)
    }
}

/// The records for one broker name.
#[derive(Clone, Debug, Default)]
pub(super) struct Watch {
    pub(super) senders: Vec<Sender>,
    /// A broker may win the first election before its first heartbeat arrives.
    first_election_at: Option<u64>,
    /// A heartbeat's epoch above that of the group, and the group at that time. It outlasts the
    /// sender, whose death would otherwise start an election on the outdated state.
    higher_epoch: Option<Box<(i32, Group)>>,
}

impl Watch {
    pub(super) fn sender(&self, group: &Group, id: BrokerId) -> Option<&Sender> {
        let mut senders = self.senders.iter();
        senders.find(|sender| sender.id == id && *sender.cluster == group.cluster)
    }

    pub(super) fn living(&self, group: &Group, id: BrokerId, clock: &Clock) -> Option<&Sender> {
        self.sender(group, id)
            .filter(|sender| sender.is_alive(clock))
    }

    pub(super) fn health(&self, group: &Group, id: BrokerId, clock: &Clock) -> Health {
        let deaf_until = clock.leader_since.max(clock.paused_at);
        let is_uncertain = match self.sender(group, id) {
            _ if !group.members.contains_key(&id) => false,
            Some(sender) if sender.is_alive(clock) => return Health::Alive,
            Some(sender) => match sender.closed_at {
                None => clock.is_within(sender.timeout_ms, deaf_until),
                // A close that the leader has seen itself needs no second look.
                Some(at) if Some(at) >= clock.leader_since => {
                    clock.is_within(CONNECT_MS, clock.paused_at)
                }
                Some(_) => clock.is_within(CONNECT_MS, deaf_until),
            },
            None => clock.is_within(CONNECT_MS, deaf_until.max(self.first_election_at)),
        };
        if is_uncertain {
            Health::Uncertain
        } else {
            Health::Dead
        }
    }

    /// The highest epoch that brokers have shown, if the state has never reached it. Brokers learn
    /// only committed epochs, so the state is then not the one that elected their master.
    pub(super) fn unknown_epoch(&self, group: Option<&Group>, clock: &Clock) -> Option<i32> {
        let recent = self.senders.iter().filter(|sender| sender.is_recent(clock));
        let highest = recent.map(|sender| sender.epoch).max();
        let highest = highest.max(self.remembered_epoch(group));
        highest.filter(|epoch| *epoch > group.map_or(0, |group| group.master_epoch))
    }

    fn remembered_epoch(&self, group: Option<&Group>) -> Option<i32> {
        let ((epoch, then), group) = (self.higher_epoch.as_deref()?, group?);
        (*epoch > group.master_epoch && group.continues(then)).then_some(*epoch)
    }

    fn connections(&self) -> impl Iterator<Item = ConnectionId> {
        let senders = self.senders.iter();
        senders.flat_map(|sender| sender.connections.iter().map(|(id, _)| *id))
    }
}

/// A heartbeat exceeds a limit, and was not recorded.
pub(super) struct OverLimit;

#[derive(Clone, Debug, Default)]
pub(super) struct Liveness {
    watches: BTreeMap<Arc<str>, Watch>,
    /// The names for which each connection has carried heartbeats.
    by_connection: BTreeSet<(ConnectionId, Arc<str>)>,
    senders: usize,
}

static NO_RECORDS: Watch = Watch {
    senders: Vec::new(),
    first_election_at: None,
    higher_epoch: None,
};

impl Liveness {
    pub(super) fn watch(&self, name: &str) -> &Watch {
        self.watches.get(name).unwrap_or(&NO_RECORDS)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.watches.keys().map(|name| &**name)
    }

    pub(super) fn sender_count(&self) -> usize {
        self.senders
    }

    pub(super) fn record(
        &mut self,
        beat: &Heartbeat<'_>,
        connection: ConnectionId,
        group: Option<&Group>,
        clock: &Clock,
        limits: &Limits,
    ) -> Result<(), OverLimit> {
        let is_sender = |sender: &Sender| sender.id == beat.id && *sender.cluster == *beat.cluster;
        let senders = &self.watch(beat.group).senders;
        let index = senders.iter().position(is_sender);
        // No limit may make a member look dead.
        let is_member =
            group.is_some_and(|g| g.cluster == beat.cluster && g.members.contains_key(&beat.id));
        let has_room = self.senders < limits.heartbeat_senders
            && senders.len() < limits.members_of_group + group.map_or(0, |g| g.members.len())
            && beat.cluster.len().max(beat.group.len()) <= limits.name_bytes;
        if index.is_none() && !is_member && !has_room {
            return Err(OverLimit);
        }
        let address = &beat.address[..beat.address.floor_char_boundary(limits.name_bytes)];
        self.edit(beat.group, |watch| {
            let mut sender = Sender {
                cluster: beat.cluster.into(),
                id: beat.id,
                address: address.into(),
                epoch: beat.epoch,
                max_offset: beat.max_offset,
                priority: beat.priority,
                timeout_ms: beat.timeout_ms.min(limits.heartbeat_timeout_ms),
                heard_at: clock.now,
                connections: SmallVec::new(),
                closed_at: None,
            };
            if let Some(before) = index.map(|index| watch.senders.swap_remove(index)) {
                // Only on a new connection can this be a restarted broker with a shorter log.
                let is_same_run = before.connections.iter().any(|(id, _)| *id == connection);
                if is_same_run && before.is_recent(clock) {
                    let position = (before.epoch, before.max_offset);
                    (sender.epoch, sender.max_offset) = position.max((beat.epoch, beat.max_offset));
                }
                sender.connections = before.connections;
            }
            let timeout_ms = sender.timeout_ms;
            let connections = &mut sender.connections;
            connections.retain(|(id, at)| *id != connection && clock.now - *at <= timeout_ms);
            connections.push((connection, clock.now));
            if connections.len() > limits.connections_of_broker {
                connections.remove(0);
            }
            watch.senders.reserve_exact(1);
            watch.senders.push(sender);
            if let Some(group) = group
                && beat.epoch > group.master_epoch
                && Some(beat.epoch) > watch.remembered_epoch(Some(group))
            {
                watch.higher_epoch = Some(Box::new((beat.epoch, group.clone())));
            }
        });
        Ok(())
    }

    /// Returns the names of the groups whose brokers have used the connection.
    pub(super) fn close(&mut self, connection: ConnectionId, clock: &Clock) -> Vec<Arc<str>> {
        let from_here = self.by_connection.range((connection, Arc::from(""))..);
        let used = from_here.take_while(|(id, _)| *id == connection);
        let names: Vec<_> = used.map(|(_, name)| name.clone()).collect();
        for name in &names {
            self.edit(name, |watch| {
                for sender in &mut watch.senders {
                    sender.connections.retain(|(id, _)| *id != connection);
                    if sender.connections.is_empty() {
                        sender.closed_at.get_or_insert(clock.now);
                    }
                }
            });
        }
        names
    }

    /// Gives the winner of a group's first election time for its first heartbeat.
    pub(super) fn note_first_election(&mut self, name: &str, clock: &Clock) {
        self.forget_dead(name, clock);
        self.edit(name, |watch| watch.first_election_at = Some(clock.now));
    }

    pub(super) fn forget_dead(&mut self, name: &str, clock: &Clock) {
        self.edit(name, |watch| watch.senders.retain(|s| s.is_alive(clock)));
    }

    /// Drops the records that no decision needs. Those of dead members stay, because an election
    /// is due until it is committed.
    pub(super) fn expire(&mut self, groups: &Groups, clock: &Clock) {
        let is_needed = |sender: &Sender, group: Option<&Group>| {
            sender.is_recent(clock) || group.is_some_and(|group| sender.is_member_of(group))
        };
        let may_shrink = |watch: &Watch| {
            watch.first_election_at.is_some()
                || watch.higher_epoch.is_some()
                || !watch.senders.iter().all(|sender| sender.is_recent(clock))
        };
        let watches = self.watches.iter().filter(|(_, watch)| may_shrink(watch));
        let names: Vec<_> = watches.map(|(name, _)| name.clone()).collect();
        for name in names {
            let group = groups.get(&name);
            self.edit(&name, |watch| {
                watch.senders.retain(|sender| is_needed(sender, group));
                if !clock.is_within(CONNECT_MS, watch.first_election_at) {
                    watch.first_election_at = None;
                }
                if watch.remembered_epoch(group).is_none() {
                    watch.higher_epoch = None;
                }
            });
        }
    }

    /// Changes the records of one name, and keeps the index and the count in step.
    fn edit(&mut self, name: &str, change: impl FnOnce(&mut Watch)) {
        let name = match self.watches.get_key_value(name) {
            Some((name, _)) => name.clone(),
            None => Arc::from(name),
        };
        let watch = self.watches.entry(name.clone()).or_default();
        let before: SmallVec<[_; 8]> = watch.connections().collect();
        self.senders -= watch.senders.len();
        change(watch);
        self.senders += watch.senders.len();
        let after: SmallVec<[_; 8]> = watch.connections().collect();
        for connection in before.iter().filter(|id| !after.contains(id)) {
            self.by_connection.remove(&(*connection, name.clone()));
        }
        for connection in after.iter().filter(|id| !before.contains(id)) {
            self.by_connection.insert((*connection, name.clone()));
        }
        let has_notes = watch.first_election_at.is_some() || watch.higher_epoch.is_some();
        if watch.senders.is_empty() && !has_notes {
            self.watches.remove(&name);
        }
    }
}
