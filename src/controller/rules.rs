//! The inputs of one controller node, and the elections that it starts by itself.

#[cfg(feature = "controller")]
mod peers;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::clock::{Clock, PAUSE_MS};
use super::connection::Connection;
use super::draft::{Cleans, Decision, Draft};
use super::election::Ballot;
use super::groups::{Group, Groups};
use super::liveness::{Liveness, OverLimit};
use super::options::Options;
use super::report::GroupReport;
use super::request::{Heartbeat, Request};
use super::response::Response;
#[cfg(feature = "controller")]
use super::{relay::Digest, response::Notice, wait::Wait, watch::Health};
#[cfg(feature = "controller")]
use crate::collect::CollectTree as _;
use crate::wire::codes::response::SYSTEM_ERROR;

/// How often all groups are checked for a master whose heartbeats have stopped.
pub(crate) const SCAN_MS: u64 = 500;

/// One node's knowledge of the brokers. Every `now_ms` is from the same monotonic clock.
#[derive(Clone, Debug)]
pub(crate) struct Rules {
    pub(super) options: Options,
    pub(super) clock: Clock,
    pub(super) liveness: Liveness,
    /// The brokers that this node heard itself at the last scan.
    #[cfg(feature = "controller")]
    pub(super) digest: Digest,
    /// Groups in which an election or a change of the hold may be due. A name stays until the state
    /// shows that nothing is due, so a failed commit loses nothing. Followers keep the list too, and can
    /// act as soon as they lead.
    suspects: BTreeSet<Arc<str>>,
    scanned_at: u64,
    are_elections_paused: bool,
    is_leader: bool,
}

impl Rules {
    pub(crate) fn new(options: Options, now_ms: u64) -> Self {
        Self {
            options,
            clock: Clock::new(now_ms),
            liveness: Liveness::default(),
            #[cfg(feature = "controller")]
            digest: Digest::default(),
            suspects: BTreeSet::new(),
            scanned_at: 0,
            are_elections_paused: false,
            is_leader: false,
        }
    }

    pub(crate) fn set_options(&mut self, options: Options) {
        self.options = options;
    }

    /// While elections are paused, only a request starts one.
    pub(crate) fn pause_elections(&mut self, are_paused: bool) {
        self.are_elections_paused = are_paused;
    }

    pub(super) fn advance(&mut self, now_ms: u64) {
        if let Some(pause) = self.clock.advance(now_ms) {
            self.liveness.grant_grace_period(pause, &self.clock);
        }
    }

    /// Records a heartbeat, on the leader and on followers. `groups` may lag behind the log.
    pub(super) fn heartbeat(
        &mut self,
        groups: &Groups,
        beat: &Heartbeat<'_>,
        connection: Connection,
        now_ms: u64,
    ) -> Response {
        self.advance(now_ms);
        let limits = &self.options.limits;
        match self
            .liveness
            .record(beat, connection, groups, &mut self.clock, limits)
        {
            Ok(()) => {
                if self.is_due(groups, beat.group) {
                    self.suspects.insert(beat.group.into());
                }
                Response::success()
            }
            Err(OverLimit) => Response::refusal(
                SYSTEM_ERROR,
                "the broker is not a member, and its heartbeat exceeds a limit of the controller",
            ),
        }
    }

    /// The notice for a recorded heartbeat that still reports an earlier epoch. Its broker may be a replaced master
    /// that cannot reach the leader. The notice must leave at once, because addresses change hands.
    ///
    /// A notice names no group, and a broker never returns to a lower epoch. So `may_send` must be false
    /// unless the node has all committed changes: the group may have been removed and created again.
    #[cfg(feature = "controller")]
    pub(super) fn reminder(
        &mut self,
        groups: &Groups,
        beat: &Heartbeat<'_>,
        may_send: impl FnOnce() -> bool,
    ) -> Option<Notice> {
        let group = groups.get(beat.group)?;
        let is_due = (1..group.master_epoch).contains(&beat.epoch)
            && self.options.notify_brokers
            && group.master != Some(beat.id)
            && (&*group.cluster, group.address(beat.id)) == (beat.cluster, Some(beat.address))
            && self.clock.is_hearing()
            && !self.ballot(groups, beat.group, group).is_held()
            && group.master_address().is_some()
            && may_send()
            && self.liveness.count_reminder(beat, group.master_epoch);
        is_due.then(|| Notice::new(beat.address, beat.group, group))?
    }

    /// Whether a broker's host name, which now resolves to `hosts`, leads to another broker. That one would obey
    /// a notice, which names no group. Behind a NAT, a name leads to no source of heartbeats, and is trusted.
    #[cfg(feature = "controller")]
    pub(crate) fn is_name_stale(&self, address: &str, hosts: &[std::net::IpAddr]) -> bool {
        let senders = hosts.iter().flat_map(|it| self.liveness.senders_at(*it));
        // A dead id can keep a half-open connection from the host that its name used to have.
        let mut recent = senders
            .filter(|it| it.is_within_timeout(&self.clock))
            .peekable();
        recent.peek().is_some() && recent.all(|sender| *sender.address != *address)
    }

    /// The peer has closed a connection. The brokers that have no other one are dead once other brokers
    /// are heard again. Do not report a connection that this node has closed: its brokers then have
    /// their timeout to return.
    pub(super) fn closed(&mut self, connection: Connection, now_ms: u64) {
        self.advance(now_ms);
        self.liveness.close(connection, &self.clock);
    }

    /// Call this every [`TICK_MS`](super::TICK_MS), also while a commit is in flight.
    pub(crate) fn tick(&mut self, groups: &Groups, now_ms: u64) {
        self.advance(now_ms);
        if self.clock.now - self.scanned_at < SCAN_MS {
            return;
        }
        self.scanned_at = self.clock.now;
        self.liveness.expire(groups, &self.clock);
        let (mut suspects, mut missed) = (BTreeSet::new(), BTreeSet::new());
        for (name, group) in groups.iter() {
            let ballot = self.ballot(groups, name, group);
            if self.needs_decision(groups, &ballot) {
                suspects.insert(name.into());
            }
            if self.liveness.inquiry.has_peers() && ballot.needs_inquiry() {
                missed.insert(name.into());
            }
        }
        self.suspects = suspects;
        self.liveness.inquiry.set_groups(missed);
        #[cfg(feature = "controller")]
        self.update_digest();
    }

    /// Reports how long a request on this connection has been waiting. Call it with each tick, and with
    /// the response. A broker that gives up closes its connection, which must not count as its death.
    pub(crate) fn waited_on(&mut self, connection: Connection, waited_ms: u64, now_ms: u64) {
        self.advance(now_ms);
        if waited_ms >= PAUSE_MS {
            self.liveness.note_waiting(connection, &self.clock);
        }
    }

    /// The node goes on from the heartbeats that it has received as a follower.
    pub(crate) fn became_leader(&mut self, now_ms: u64) {
        self.advance(now_ms);
        self.is_leader = true;
        self.liveness.inquiry.forget_replies();
    }

    pub(crate) fn lost_leadership(&mut self, now_ms: u64) {
        self.advance(now_ms);
        self.is_leader = false;
        self.liveness.inquiry.forget_replies();
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.is_leader
    }

    /// The groups whose silent master this leader does not replace yet, each with the reason.
    #[cfg(feature = "controller")]
    pub(crate) fn waits(&self, groups: &Groups) -> BTreeSet<(String, Wait)> {
        if !self.is_leader() {
            return BTreeSet::new();
        }
        let waits = groups.iter().filter_map(|(name, group)| {
            let (ballot, master) = (self.ballot(groups, name, group), group.master?);
            let reason = match ballot.watch.health(group, master, &self.clock) {
                Health::Alive => None,
                _ if ballot.unknown_epoch().is_some() => Some(Wait::Held),
                _ if self.are_elections_paused => Some(Wait::Paused),
                Health::Uncertain => Some(Wait::OwnReception),
                Health::Dead => ballot.missing_evidence(master),
            };
            Some((name.to_owned(), reason?))
        });
        waits.collect_tree()
    }

    /// The wait of this group that an operator should know of.
    #[cfg(feature = "controller")]
    pub(crate) fn wait_of(&self, groups: &Groups, name: &str) -> Option<Wait> {
        let ballot = self.ballot(groups, name, groups.get(name)?);
        ballot.wait().filter(|_| !ballot.is_held())
    }

    /// Whether [`Self::decide`] would elect a master, or store or end a hold, even without a request.
    pub(crate) fn has_due_elections(&mut self, groups: &Groups, now_ms: u64) -> bool {
        self.advance(now_ms);
        while self.is_leader()
            && let Some(name) = self.suspects.first()
        {
            if self.is_due(groups, name) {
                return true;
            }
            self.suspects.pop_first();
        }
        false
    }

    /// Holds the elections that are due, and then decides the requests in their order. `groups`
    /// must have every batch that was committed before the requests arrived.
    /// It also returns the dead ids that the batch cleans to stay within the limits.
    pub(crate) fn decide<'a>(
        &mut self,
        groups: &Groups,
        requests: impl IntoIterator<Item = &'a Request>,
        now_ms: u64,
    ) -> (Decision, Cleans) {
        self.advance(now_ms);
        // A caller that decides is the leader, even if it has not said so yet.
        self.is_leader = true;
        let mut suspects = std::mem::take(&mut self.suspects);
        suspects.retain(|name| self.is_due(groups, name));
        self.suspects = suspects;
        let mut draft = Draft::new(groups, &mut self.liveness, &self.clock, &self.options);
        let requests = Vec::from_iter(requests);
        requests
            .iter()
            .for_each(|request| draft.note_start(request));
        for name in self
            .suspects
            .iter()
            .take(self.options.limits.elections_in_batch)
        {
            draft.update_hold(name);
            if !self.are_elections_paused {
                draft.elect_if_due(name);
            }
        }
        for request in requests {
            draft.respond(request);
        }
        (draft.decision, draft.cleans)
    }

    /// All groups in the order of their names, as of the last input. This includes the groups that
    /// only heartbeats show.
    pub(crate) fn report(&self, groups: &Groups) -> Vec<GroupReport> {
        let unknown = self
            .liveness
            .names()
            .filter(|name| groups.get(name).is_none());
        let names = groups.iter().map(|(name, _)| name).chain(unknown);
        let mut reports: Vec<_> = names
            .filter_map(|name| self.report_of(groups, name))
            .collect();
        reports.sort_by(|a, b| a.name.cmp(&b.name));
        reports
    }

    pub(crate) fn report_of(&self, groups: &Groups, name: &str) -> Option<GroupReport> {
        match groups.get(name) {
            Some(group) => Some(GroupReport::of_known(
                name,
                &self.ballot(groups, name, group),
            )),
            None => GroupReport::of_unknown(name, self.liveness.watch(name), &self.clock),
        }
    }

    fn is_due(&self, groups: &Groups, name: &str) -> bool {
        let group = groups.get(name);
        group.is_some_and(|group| self.needs_decision(groups, &self.ballot(groups, name, group)))
    }

    fn needs_decision(&self, groups: &Groups, ballot: &Ballot<'_>) -> bool {
        let has_capacity = self
            .options
            .limits
            .has_capacity_for_hold(groups.size_bytes());
        ballot.has_stale_hold()
            || has_capacity && ballot.unstored_holder().is_some()
            || !self.are_elections_paused && ballot.is_due()
    }

    pub(super) fn ballot<'a>(
        &'a self,
        groups: &'a Groups,
        name: &'a str,
        group: &'a Group,
    ) -> Ballot<'a> {
        Ballot::new(
            name,
            group,
            groups,
            &self.liveness,
            &self.clock,
            &self.options,
        )
    }
}
