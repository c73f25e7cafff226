//! The promise that an election loses no message that the controllers could have known a living broker to have.
//!
//! Each master acknowledges alone, as with the brokers' defaults. The promise is checked against the brokers' logs
//! and against the frames that each node has read, and not against the records of the rules.

use std::collections::VecDeque;
use std::ops::Range;

use super::super::node::TIMEOUT_MS;
use super::broker::Broker;
use super::checks::{Checks, find};
use super::node::Node;
use crate::controller::groups::Group;
use crate::controller::{BrokerId, Connection, Event, Heartbeat};

/// A broker that is silent for this long may have given up on its connection.
const SILENCE_MS: u64 = 3400;
/// A follower hears a broker for this long after its last heartbeat, less the time of a reply.
const VOUCHED_MS: u64 = 4000;
/// The leader gets a relayed heartbeat at most this late.
const RELAY_DELAY_MS: i64 = 4000;
/// No election takes a slave that lags by this much, including the interval between two heartbeats.
const MAX_LAG_MS: u64 = 21_500;
const MAX_DESIGNATED_LAG_MS: u64 = 2500;
const REMEMBERED_HEARTBEATS: usize = 32;
const SHRUNK: &str = "elects a broker whose log has shrunk";

/// The frames of one broker that a node has read since its start. The times are on the node's clock, which pauses
/// with the node.
#[derive(Default)]
pub(super) struct Evidence {
    /// The time and the offset of the last heartbeats, the newest first.
    heartbeats: VecDeque<(u64, i64)>,
    /// When the last heartbeat was read, on the world's clock.
    read_at: u64,
    /// The same for the first heartbeat on its last connection.
    connected_at: u64,
    group: &'static str,
    id: BrokerId,
    /// The last reported epoch, and the highest offset that was reported with it.
    peak: (i32, i64),
    /// The node took the broker for the master at its last heartbeat in a group that had one.
    pub(super) was_master: bool,
    connection: Option<Connection>,
    /// When a heartbeat last ended a silence.
    returned_at: Option<u64>,
    /// The connection has closed, and no late heartbeat explains that.
    seems_killed: bool,
    /// The connection has closed at the end of a silence in which another log of the group has grown.
    has_fed_until_close: bool,
    /// When a heartbeat last followed a close that [showed a kill](Self::shows_kill), on the world's clock.
    reconnected_at: Option<u64>,
    /// The broker has asked to register at this time, and has sent no heartbeat since.
    registered_at: Option<u64>,
}

impl Evidence {
    pub(super) fn note_heartbeat(&mut self, at: Times, beat: &Heartbeat<'static>, on: Connection) {
        if self.connection == Some(on) && self.is_silent_for(SILENCE_MS, at.node) {
            self.returned_at = Some(at.node);
        }
        if self.connection != Some(on) {
            self.connected_at = at.world;
        }
        if self.shows_kill() {
            self.reconnected_at = Some(at.world);
        }
        // Offsets above the end of a new or truncated log are void.
        self.heartbeats
            .retain(|(_, offset)| *offset <= beat.max_offset);
        self.group = beat.group;
        self.heartbeats.truncate(REMEMBERED_HEARTBEATS - 1);
        self.heartbeats.push_front((at.node, beat.max_offset));
        if (self.id, self.peak.0) != (beat.id, beat.epoch) || self.peak.1 < beat.max_offset {
            self.peak = (beat.epoch, beat.max_offset);
        }
        (self.read_at, self.id, self.connection) = (at.world, beat.id, Some(on));
        (self.seems_killed, self.registered_at) = (false, None);
    }

    pub(super) fn note_close(&mut self, at: Times, connection: Connection, has_fed: bool) {
        if self.connection.take_if(|it| *it == connection).is_some() {
            let has_just_returned = self
                .returned_at
                .is_some_and(|it| at.node < it + SILENCE_MS / 2);
            (self.seems_killed, self.has_fed_until_close) = (!has_just_returned, has_fed);
        }
    }

    pub(super) fn has_grown_in_silence_of(&self, master: &Self, at: Times) -> bool {
        let grew_after = self.growth().map(|it| it.start);
        let grew_after = grew_after.filter(|it| at.node < it + SILENCE_MS);
        self.group == master.group
            && grew_after.is_some_and(|it| master.is_silent_for(SILENCE_MS, it))
    }

    pub(super) fn note_registration(&mut self, at: Times) {
        self.registered_at = Some(at.node);
    }

    fn shows_kill(&self) -> bool {
        self.connection.is_none() && !self.heartbeats.is_empty() && !self.has_fed_until_close
    }

    fn has_last_reported_more_than(&self, end: i64) -> bool {
        (self.heartbeats.front()).is_some_and(|(_, offset)| end < *offset)
    }

    fn is_silent_for(&self, duration_ms: u64, now: u64) -> bool {
        (self.heartbeats.front()).is_none_or(|(at, _)| at + duration_ms <= now)
    }

    /// The last reported offset, if the broker has shown within this time that it lives.
    fn recent_offset(&self, broker: &Broker, duration_ms: u64, now: u64) -> Option<i64> {
        let is_living = broker.killed_at < self.read_at && !self.seems_killed;
        let (_, offset) = self.heartbeats.front()?;
        (is_living && !self.is_silent_for(duration_ms, now)).then_some(*offset)
    }

    /// The times of the last two heartbeats between which the broker's log has grown.
    fn growth(&self) -> Option<Range<u64>> {
        let mut pairs = self.heartbeats.iter().zip(self.heartbeats.iter().skip(1));
        let (later, earlier) = pairs.find(|((_, later), (_, earlier))| later > earlier)?;
        Some(earlier.0..later.0)
    }
}

impl Node {
    /// Whether heartbeats have shown that the broker has lost its tail, and it has yet to catch up. A master has had
    /// everything that its slaves have reported.
    fn sees_lost_tail(&self, broker: &Broker, brokers: &[Broker]) -> bool {
        let (own, end) = (self.evidence_of(broker), broker.log.end());
        let is_in_last_epoch = |it: &Evidence| it.peak.0 == broker.log.reported_epoch();
        let has_slave_had_more = || {
            let set = self.groups.get(broker.group).into_iter();
            let set = set.flat_map(|group| &group.sync_state_set);
            let slaves = set.filter_map(|id| find(brokers, broker.group, *id));
            (slaves.map(|it| self.evidence_of(it)))
                .any(|it| is_in_last_epoch(it) && it.has_last_reported_more_than(end))
        };
        (broker.tail_lost_at).is_some_and(|at| at < own.read_at)
            && is_in_last_epoch(own)
            && (own.peak.1 > end
                || own.was_master && broker.has_led_last_epoch() && has_slave_had_more())
    }
}

#[derive(Clone, Copy)]
pub(super) struct Times {
    pub(super) world: u64,
    pub(super) node: u64,
}

/// The members whose messages an election loses, each with the words for that.
pub(super) type Losses = Vec<(BrokerId, &'static str)>;

/// An election at the moment of its decision.
struct Choice<'a> {
    now: u64,
    leader: &'a Node,
    /// The followers that the leader has been able to ask for a while.
    followers: Vec<&'a Node>,
    nodes: &'a [Node],
    brokers: &'a [Broker],
    group: &'a Group,
    winner: &'a Broker,
    is_designated: bool,
}

impl Choice<'_> {
    fn losses(&self) -> Losses {
        let others = self.brokers.iter();
        let others =
            others.filter(|it| it.group == self.winner.group && it.index != self.winner.index);
        others
            .filter_map(|other| Some((other.member_id()?, self.loss_of(other)?)))
            .collect()
    }

    fn loss_of(&self, other: &Broker) -> Option<&'static str> {
        let kept = self.winner.log.common_end(&other.log);
        if self.has_shrunk_below(other) {
            return Some(SHRUNK);
        } else if self.is_designated {
            let lags = self.has_lagged_behind(other, kept, MAX_DESIGNATED_LAG_MS);
            return lags.then_some("designates a slave that lags");
        }
        let known = self.known_offset(other);
        if known.is_some_and(|offset| kept < offset.min(other.log.end())) {
            Some("loses messages that a living broker has reported")
        } else if other.acknowledges(self.now)
            && other.has_producers
            && (known.is_some() || self.feeds_a_slave(other))
        {
            Some("loses the messages of a master that shows signs of life")
        } else if self.has_lagged_behind(other, kept, MAX_LAG_MS) {
            Some("elects a slave that has long lagged")
        } else {
            None
        }
    }

    /// Whether the leader has heard that the winner has lost its tail, and that the other broker had more.
    fn has_shrunk_below(&self, other: &Broker) -> bool {
        let [of_winner, of_other] = [self.winner, other].map(|it| self.leader.evidence_of(it));
        let end = self.winner.log.end();
        // A later report of a slave could also come from a master that still writes.
        let is_proven = of_winner.peak.1 > end || of_other.read_at < of_winner.connected_at;
        is_proven
            && self.leader.sees_lost_tail(self.winner, self.brokers)
            && of_other.has_last_reported_more_than(end)
            && end < other.log.end()
    }

    /// The end of a living broker's log, as far as the leader could know it.
    fn known_offset(&self, broker: &Broker) -> Option<i64> {
        let (own, now) = (self.leader.evidence_of(broker), self.leader.rules.clock.now);
        // A broker that has just asked to register sends a heartbeat next, or asks again.
        let is_starting = (own.registered_at).is_some_and(|at| now < at + TIMEOUT_MS - 1000);
        if is_starting && self.now >= broker.down_until {
            return Some(broker.log.end());
        }
        let of_followers = self.asked_followers().filter_map(|node| {
            let heard_since = broker.links[node.index].heard_since?;
            let evidence = node.evidence_of(broker);
            let offset = evidence.recent_offset(broker, VOUCHED_MS, node.rules.clock.now)?;
            (heard_since + VOUCHED_MS < self.now).then_some(offset - RELAY_DELAY_MS)
        });
        of_followers
            .chain(own.recent_offset(broker, TIMEOUT_MS - 1000, now))
            .max()
    }

    /// Whether the leader sees the log grow that a slave copies from a master whose connections show no kill.
    fn feeds_a_slave(&self, master: &Broker) -> bool {
        let now = self.leader.rules.clock.now;
        let mut slaves = self
            .brokers
            .iter()
            .filter(|it| it.copies_from(master, self.now));
        let has_closed = |node: &Node| {
            let evidence = node.evidence_of(master);
            // The leader learns of a return to a follower only with a delay.
            let is_recent = |at: u64| self.now < at + RELAY_DELAY_MS.unsigned_abs();
            evidence.shows_kill()
                || node.index != self.leader.index && evidence.reconnected_at.is_some_and(is_recent)
        };
        !self.nodes.iter().any(has_closed)
            && slaves.any(|slave| {
                let growth = self.leader.evidence_of(slave).growth();
                // Growth from before the slave began to copy says nothing about this master.
                growth
                    .is_some_and(|it| now - it.end < SILENCE_MS.min(self.now - slave.copies_since))
            })
    }

    /// Whether both brokers' heartbeats have shown a node that the winner lacks an old offset of this master.
    fn has_lagged_behind(&self, master: &Broker, kept: i64, lag_ms: u64) -> bool {
        let has_seen = |node: &Node, lag_ms: u64| {
            let [of_master, of_winner] =
                [master, self.winner].map(|it| &node.evidence_of(it).heartbeats);
            let Some((last, winners_last)) = of_master.front().zip(of_winner.front()) else {
                return false;
            };
            of_master.iter().any(|(at, offset)| {
                at + lag_ms <= last.0.min(winners_last.0) && kept < master.log.end().min(*offset)
            })
        };
        let mut followers = self.asked_followers();
        master.has_led_last_epoch()
            && (has_seen(self.leader, lag_ms)
                || followers.any(|node| has_seen(node, lag_ms + RELAY_DELAY_MS.unsigned_abs())))
    }

    /// The leader asks the followers only about a group that has a master.
    fn asked_followers(&self) -> impl Iterator<Item = &Node> {
        let followers = self.followers.iter().copied();
        followers.filter(|_| self.group.master.is_some())
    }
}

impl Checks {
    /// Records what these events would lose. Only their commit makes that a violation.
    pub(super) fn note_decision(
        &mut self,
        (now, leader): (u64, usize),
        (events, is_designated): (&[Event], bool),
        nodes: &[Node],
        brokers: &[Broker],
    ) {
        let is_steady = |node: usize| self.partitions.is_steady(now, node);
        let is_asked = |it: &&Node| it.index != leader && is_steady(it.index) && is_steady(leader);
        for event in events {
            if let Event::Elected {
                group: name,
                master: Some(id),
            } = event
                && let Some((group, winner)) = self.groups.get(name).zip(find(brokers, name, *id))
            {
                let choice = Choice {
                    now,
                    leader: &nodes[leader],
                    followers: nodes.iter().filter(is_asked).collect(),
                    nodes,
                    brokers,
                    group,
                    winner,
                    is_designated,
                };
                self.losses.insert((now, name.clone()), choice.losses());
            }
        }
    }

    /// Notes the groups in which any election would break the promise about lost tails: the longest log of the members
    /// that are heard has shrunk, and a silent member has reported more.
    pub(super) fn note_lost_tails(&mut self, now: u64, nodes: &[Node], brokers: &[Broker]) {
        let is_heard = |it: &&Broker| it.heard_anywhere_since(now, 0).is_some();
        let has_shrunk = |it: &Broker| (nodes.iter()).any(|node| node.sees_lost_tail(it, brokers));
        let shrunk = brokers.iter().filter(|it| has_shrunk(it));
        for name in shrunk.map(|it| it.group).filter(|_| !self.allows_unclean) {
            let set = self.groups.get(name).into_iter();
            let set = set.flat_map(|group| &group.sync_state_set);
            let (heard, silent): (Vec<_>, Vec<_>) =
                (set.filter_map(|id| find(brokers, name, *id))).partition(is_heard);
            let longest = heard
                .iter()
                .max_by_key(|it| (it.log.end(), !has_shrunk(it)));
            let Some(end) = longest.filter(|it| has_shrunk(it)).map(|it| it.log.end()) else {
                continue;
            };
            let mut evidence = (silent.iter())
                .flat_map(|broker| nodes.iter().map(|node| node.evidence_of(broker)));
            if evidence.any(|it| it.has_last_reported_more_than(end)) {
                self.lacked_candidate_at.insert(name, now);
            }
        }
    }

    /// No node counts a slave as lagging that keeps up with its master, not even for an operator's election.
    pub(super) fn check_lags(&mut self, now: u64, nodes: &[Node], brokers: &[Broker]) {
        let is_running = |it: &&Node| it.keeps_up(now) && self.partitions.is_steady(now, it.index);
        let mut wronged = Vec::new();
        for node in nodes.iter().filter(is_running) {
            for (name, group) in node.groups.iter() {
                let Some(master) = group.master.and_then(|id| find(brokers, name, id)) else {
                    continue;
                };
                // A node keeps the offsets that a master has lost, until it hears that master again.
                if master.tail_lost_at >= Some(node.evidence_of(master).read_at) {
                    continue;
                }
                let is_healthy = |slave: &&Broker| {
                    let heard_since = slave.links[node.index].heard_since.unwrap_or(now);
                    slave.copies_from(master, now)
                        && heard_since.max(slave.copies_since) + slave.heartbeat_ms < now
                };
                let ballot = node.rules.ballot(&node.groups, name, group);
                let ids = brokers.iter().filter(is_healthy).filter_map(|it| it.id);
                let lagging = ids.filter(|id| ballot.designated_lag_ms(*id).is_some());
                wronged.extend(lagging.map(|id| format!("{name} {id} counts as lagging")));
            }
        }
        wronged.iter().for_each(|text| self.fail(now, text));
    }

    /// Only the members of the sync-state set count. An unclean election may take one that lags or has shrunk.
    pub(super) fn check_messages(
        &mut self,
        at: u64,
        (name, group): (&str, &Group),
        winner: BrokerId,
        losses: &Losses,
    ) {
        for (id, loss) in losses
            .iter()
            .filter(|(id, _)| group.sync_state_set.contains(id))
        {
            if !(self.allows_unclean && (loss.contains("lag") || *loss == SHRUNK)) {
                self.fail(at, &format!("{name} {loss}: {winner} instead of {id}"));
            }
        }
    }
}
