//! The promises, checked against the log and against everything that brokers receive.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::controller::clock::BLACKOUT_MS;
use crate::controller::groups::{Group, REMOVED_GROUPS};
use crate::controller::{BrokerId, Event, Groups, Request};

use super::super::node::TIMEOUT_MS;
use super::broker::{Broker, Pending};
use super::incidents::COPY_ADDRESS;
use super::messages::Losses;
use super::news::News;
use super::node::{Log, Proposal, SLOW_ROUND_TRIP_MS, SLOW_SYNC_MS, apply};
use super::partitions::Partitions;
use super::plants::Plant;

/// The wait for a slave that may have died too, a scan, and a round.
const REACTION_MS: u64 = 5000;
/// Slowness adds two rounds, and the time that a master gets to connect again after a late response.
pub(super) const SLOWNESS_MS: u64 = TIMEOUT_MS + 2 * (2 * SLOW_ROUND_TRIP_MS + SLOW_SYNC_MS);
/// The brokers of a group without a master must notice that and ask, and may ask a follower first.
const ASKING_MS: u64 = 45_000;

/// Since when a majority of the controllers has worked, and has heard the brokers.
pub(super) struct Calm<'a> {
    pub(super) since: u64,
    pub(super) has_leader_since: u64,
    /// The times in which the leader heard no broker at all.
    pub(super) blackouts: &'a [Range<u64>],
    pub(super) slow_until: u64,
    /// Between two nodes, while they are not slow.
    pub(super) max_round_trip_ms: u64,
}

impl Calm<'_> {
    /// When the leader has heard brokers for a whole timeout. Its clock pauses in a blackout, and a starting broker
    /// that is the only one to run causes such a blackout with each pause between its heartbeats.
    fn timeout_after(&self, since: u64) -> u64 {
        (self.blackouts.iter()).fold(since + TIMEOUT_MS, |end, it| match it.start < end {
            true => end + it.end.saturating_sub(it.start.max(since)),
            false => end,
        })
    }
}

/// Shows that the runs have reached the interesting cases.
#[derive(Debug, Default)]
pub(super) struct Totals {
    pub(super) failovers: u64,
    pub(super) set_changes: u64,
    pub(super) outdated_batches: u64,
    pub(super) abandoned_requests: u64,
    pub(super) forwarded_requests: u64,
    /// Failovers in which the leader heard one slave itself, and another one only through the relay.
    pub(super) contested_elections: u64,
    /// Replaced masters that a reminder has made step down.
    pub(super) demotions: u64,
    pub(super) cleaned_ids: usize,
    pub(super) removed_groups: u64,
    pub(super) power_losses: u64,
    pub(super) copied_stores: u64,
    pub(super) retired_slaves: u64,
    pub(super) moved_brokers: u64,
    pub(super) refused_registrations: u64,
}

type Epoch = (String, i32);

#[derive(Default)]
pub(super) struct Checks {
    pub(super) allows_unclean: bool,
    pub(super) plant: Option<Plant>,
    pub(super) violations: Vec<String>,
    /// The state at the end of the log.
    pub(super) groups: Groups,
    pub(super) partitions: Partitions,
    /// Since when a node could have told a replaced master, by the indexes of the broker and the node.
    pub(super) could_tell_since: BTreeMap<(usize, usize), u64>,
    /// What the elections that await their commit would lose, by the time of the decision and the group.
    pub(super) losses: BTreeMap<(u64, String), Losses>,
    /// The last time at which each group had to wait because of a lost tail.
    pub(super) lacked_candidate_at: BTreeMap<&'static str, u64>,
    /// The last master epoch of each group that this release has removed.
    removed_epochs: BTreeMap<String, i32>,
    applied: usize,
    logged_masters: BTreeMap<Epoch, Option<BrokerId>>,
    /// As in Java, a clean takes its ids out of the set without a new epoch.
    logged_sets: BTreeMap<Epoch, Vec<BTreeSet<BrokerId>>>,
    announced_masters: BTreeMap<Epoch, Option<BrokerId>>,
    /// When a broker first received each master epoch and each epoch of the set.
    announced_at: [BTreeMap<Epoch, u64>; 2],
    /// When each group's master or sync-state set last changed.
    pub(super) changed_at: BTreeMap<String, u64>,
}

pub(super) fn find<'a>(brokers: &'a [Broker], group: &str, id: BrokerId) -> Option<&'a Broker> {
    brokers
        .iter()
        .find(|b| b.group == group && b.member_id() == Some(id))
}

/// The time until which an election may wait for a member that has fallen silent, and may have the longest log.
fn awaited_until(now: u64, calm: &Calm<'_>, name: &str, group: &Group, brokers: &[Broker]) -> u64 {
    let members = || (group.sync_state_set.iter()).filter_map(|id| find(brokers, name, *id));
    let slaves = || members().filter(|it| it.id != group.master);
    let lost_ids = || {
        let brokers = brokers.iter().filter(|it| it.group == name);
        (brokers.flat_map(|it| &it.lost_ids)).filter(|it| group.sync_state_set.contains(&it.id))
    };
    let heard = slaves().filter(|it| it.silent_since(now).is_none());
    let longest = heard.map(|it| it.reported.0).max();
    let reported = members().map(|it| it.reported.0);
    let is_any_longer = reported.chain(lost_ids().map(|it| it.reported)).max() > longest;
    // Otherwise the wait ends when the followers miss that slave too, after two thirds of its timeout. `REACTION_MS`
    // has one of them. The last reply that names the slave then travels, and the next query needs a round trip.
    let wait_ms = |was_starting: bool| match was_starting || is_any_longer {
        true => TIMEOUT_MS,
        false => TIMEOUT_MS / 3 + calm.max_round_trip_ms * 3 / 2,
    };
    let ends = slaves().filter_map(|slave| match slave.silent_since(now) {
        Some(since) => Some(since + wait_ms(slave.was_starting)),
        // The slave's return has ended the wait.
        None => (slave.beating_since).map(|since| since.min(slave.down_since + TIMEOUT_MS)),
    });
    let ends_of_lost = lost_ids().map(|it| it.down_since + wait_ms(it.was_starting));
    ends.chain(ends_of_lost).max().unwrap_or(0)
}

impl Checks {
    pub(super) fn fail(&mut self, now: u64, text: &str) {
        self.violations.push(format!("{now} ms: {text}"));
    }

    pub(super) fn follow_log(
        &mut self,
        now: u64,
        log: &Log,
        brokers: &[Broker],
        totals: &mut Totals,
    ) {
        for entry in &log.entries[self.applied..] {
            let Some(batch) = apply(&mut self.groups.clone(), entry, self.plant) else {
                totals.outdated_batches += 1;
                continue;
            };
            for (index, event) in batch.events.iter().enumerate() {
                self.check_set_is_new(now, event, &batch.events[..index]);
                self.check_election(event, entry, brokers, totals);
                totals.set_changes += u64::from(matches!(event, Event::SetChanged { .. }));
                let name = event.group().to_owned();
                if let Event::Cleaned { ids, .. } = event
                    && name != REMOVED_GROUPS
                {
                    self.check_clean(now, &name, ids, brokers, totals);
                    // The removal by an earlier release is a single event.
                    if ids.is_empty() && batch.events.len() > 1 {
                        let epoch = self.groups.get(&name).map_or(0, |it| it.master_epoch);
                        self.removed_epochs.insert(name.clone(), epoch);
                    }
                }
                if matches!(event, Event::AddressChanged { address, .. } if address == COPY_ADDRESS)
                {
                    self.fail(now, &format!("two brokers have one id after {event:?}"));
                }
                self.groups.apply(event);
                if name == REMOVED_GROUPS
                    || matches!(event, Event::Cleaned { ids, .. } if ids.is_empty())
                {
                    continue;
                }
                let Some(group) = self.groups.get(&name) else {
                    self.fail(now, &format!("{event:?} holds or removes a group"));
                    continue;
                };
                let set = group.sync_state_set.clone();
                let set_epoch = (name.clone(), group.sync_state_set_epoch);
                let master_epoch = (name.clone(), group.master_epoch);
                let sets = self.logged_sets.entry(set_epoch).or_default();
                if sets.is_empty() || matches!(event, Event::Cleaned { .. }) {
                    sets.push(set.clone());
                }
                let is_same = sets.last() == Some(&set)
                    && *self
                        .logged_masters
                        .entry(master_epoch)
                        .or_insert(group.master)
                        == group.master;
                if group.master.is_some_and(|master| !set.contains(&master)) {
                    self.fail(now, &format!("after {event:?} the set lacks the master"));
                }
                if !is_same {
                    self.fail(now, &format!("{event:?} uses an epoch again"));
                }
                self.changed_at.insert(name, now);
            }
        }
        self.applied = log.entries.len();
    }

    /// Each commit costs a sync on each node. Only a clean needs a new epoch for the set that it has left.
    fn check_set_is_new(&mut self, now: u64, event: &Event, earlier: &[Event]) {
        if let Event::SetChanged {
            group,
            sync_state_set,
        } = event
            && (self.groups.get(group)).is_some_and(|it| it.sync_state_set == *sync_state_set)
            && !matches!(earlier.last(), Some(Event::Cleaned { .. }))
        {
            self.fail(now, &format!("{event:?} stores the present set"));
        }
    }

    /// Without ids, the group is removed, and the epochs of its set begin again.
    fn check_clean(
        &mut self,
        now: u64,
        name: &str,
        ids: &BTreeSet<BrokerId>,
        brokers: &[Broker],
        totals: &mut Totals,
    ) {
        totals.cleaned_ids += ids.len();
        if ids.iter().any(|id| find(brokers, name, *id).is_some()) {
            self.fail(now, &format!("{name} loses an id that is in use: {ids:?}"));
        }
        if ids.is_empty() {
            totals.removed_groups += 1;
            self.logged_masters.retain(|key, _| key.0 != name);
            self.logged_sets.retain(|key, _| key.0 != name);
            self.announced_masters.retain(|key, _| key.0 != name);
            for announced in &mut self.announced_at {
                announced.retain(|key, _| key.0 != name);
            }
        }
    }

    fn check_election(
        &mut self,
        event: &Event,
        entry: &Proposal,
        brokers: &[Broker],
        totals: &mut Totals,
    ) {
        let decided_at = entry.decided_at;
        let Event::Elected {
            group: name,
            master,
        } = event
        else {
            return;
        };
        let group = self.groups.get(name).unwrap().clone();
        if master.is_some() && Some(&group.master_epoch) < self.removed_epochs.get(name) {
            self.fail(
                decided_at,
                &format!("{event:?} uses an epoch of a removed group"),
            );
        }
        let is_free = self.allows_unclean || group.sync_state_set.is_empty();
        if master.is_some_and(|id| !is_free && !group.sync_state_set.contains(&id)) {
            self.fail(
                decided_at,
                &format!("{event:?} is outside the sync-state set"),
            );
        }
        // The set can have a cleaned id, which the other checks take for no broker.
        if master.is_some_and(|id| !group.members.contains_key(&id)) {
            self.fail(decided_at, &format!("{event:?} elects a cleaned id"));
        }
        if let Some((winner, losses)) = master.zip(self.losses.remove(&(decided_at, name.clone())))
        {
            self.check_messages(decided_at, (name, &group), winner, &losses);
        }
        let Some(previous) = group.master else {
            return;
        };
        totals.failovers += u64::from(master.is_some());
        let down_since = |id| {
            let broker = find(brokers, name, id).filter(|broker| decided_at < broker.down_until);
            broker
                .map(|broker| broker.down_since)
                .filter(|since| *since < decided_at)
        };
        if master.and_then(down_since).is_some_and(|since| {
            Some(since) == down_since(previous) && since + REACTION_MS < decided_at
        }) {
            self.fail(
                decided_at,
                &format!("{event:?} elects a broker that died with the master"),
            );
        }
        let Some(previous) = find(brokers, name, previous) else {
            return;
        };
        if let Some(winner) = master.and_then(|id| find(brokers, name, id)) {
            self.check_successor(decided_at, (&group, previous), winner, brokers, totals);
        }
        // A dead master may return before the leader can notice that it has become deaf.
        let unnoticed_ms = if entry.was_deaf { BLACKOUT_MS } else { 200 };
        let is_living = previous
            .beating_since
            .is_some_and(|since| since + unnoticed_ms < decided_at);
        if is_living
            && (!previous.is_cut(decided_at) || self.partitions.protects(decided_at, previous))
        {
            self.fail(decided_at, &format!("{event:?} replaces a living master"));
        }
    }

    /// `request` is `None` for a notice, which may be overtaken.
    pub(super) fn check_news(
        &mut self,
        now: u64,
        name: &str,
        news: &News,
        request: Option<&Pending>,
    ) {
        if let Some((epoch, master)) = news.master {
            let key = (name.to_owned(), epoch);
            if *self.announced_masters.entry(key.clone()).or_insert(master) != master {
                self.fail(now, &format!("two masters in {key:?}"));
            }
            if self.logged_masters.get(&key) != Some(&master) {
                self.fail(now, &format!("the master of {key:?} is not in the log"));
            }
        }
        if let Some((epoch, set)) = &news.set
            && (self.logged_sets.get(&(name.to_owned(), *epoch))).is_none_or(|it| !it.contains(set))
        {
            self.fail(now, &format!("set {epoch} of {name} is not in the log"));
        }
        let epochs = [news.master.map(|m| m.0), news.set.as_ref().map(|set| set.0)];
        for (kind, epoch) in epochs.into_iter().enumerate() {
            let Some(epoch) = epoch else { continue };
            let announced = &mut self.announced_at[kind];
            announced.entry((name.to_owned(), epoch)).or_insert(now);
            let mut later =
                announced.range((name.to_owned(), epoch + 1)..(name.to_owned(), i32::MAX));
            if request.is_some_and(|request| later.any(|(_, at)| *at < request.sent_at)) {
                self.fail(now, &format!("an epoch of {name} has fallen to {epoch}"));
            }
        }
    }

    pub(super) fn check_acknowledged(&mut self, now: u64, request: &Request) {
        if let Request::ClaimId {
            group,
            id,
            check_code,
            ..
        } = request
        {
            let member = self
                .groups
                .get(group)
                .and_then(|group| group.members.get(id));
            if member.is_none_or(|member| member.check_code != *check_code) {
                self.fail(now, &format!("{request:?} is not in the log"));
            }
        }
    }

    pub(super) fn has_candidate_since(&self, name: &str) -> u64 {
        self.lacked_candidate_at.get(name).copied().unwrap_or(0)
    }

    /// A group gets a living master in time if any node hears a member of its sync-state set that may win.
    pub(super) fn check_progress(&mut self, now: u64, calm: &Calm<'_>, brokers: &[Broker]) {
        let groups = self.groups.clone();
        for (name, group) in groups.iter() {
            let set = group.sync_state_set.iter();
            let living = set.filter_map(|id| {
                find(brokers, name, *id)?.heard_anywhere_since(now, calm.has_leader_since)
            });
            let Some(living_since) = living.min() else {
                continue;
            };
            // A master that only an earlier leader has heard keeps its timeout, even after a close there.
            let is_close_noticed = |master: &Broker| {
                master.has_closed && !self.partitions.has_leader_missed_death(calm, master)
            };
            let (noticed_at, limit_ms) = match group.master.and_then(|id| find(brokers, name, id)) {
                None => (0, ASKING_MS),
                Some(master) if now >= master.down_until => continue,
                Some(master) if is_close_noticed(master) => (master.down_since, REACTION_MS),
                Some(master) => {
                    // Late heartbeats of the master, or of a slave whose log was growing, are signs of life.
                    let members = brokers.iter().filter(|it| it.group == name);
                    let late = members.map(|it| it.retransmitted_at);
                    let silent_since = late.fold(master.down_since, u64::max);
                    (silent_since + TIMEOUT_MS, REACTION_MS)
                }
            };
            let candidate_since = living_since.max(self.has_candidate_since(name));
            let heard_at = calm.timeout_after(calm.since.max(candidate_since));
            let due_at = noticed_at
                .max(awaited_until(now, calm, name, group, brokers))
                .max(heard_at)
                .max(calm.has_leader_since)
                .max(calm.blackouts.last().map_or(0, |it| it.end))
                .max(self.changed_at[name]);
            let is_slow = due_at < calm.slow_until + SLOWNESS_MS;
            if now > due_at + limit_ms + if is_slow { SLOWNESS_MS } else { 0 } {
                self.fail(now, &format!("{name} still has a dead master, or none"));
            }
        }
    }

    /// After a long time without faults, every group can fail over again.
    pub(super) fn check_recovered(&mut self, now: u64, brokers: &[Broker]) {
        for broker in brokers {
            let group = self.groups.get(broker.group);
            let is_well = group.zip(broker.id).is_some_and(|(group, id)| {
                group.master.is_some()
                    && group.sync_state_set.contains(&id)
                    && group.address(id) == Some(broker.address)
            });
            if !is_well {
                self.fail(now, &format!("{} has not recovered", broker.address));
            }
        }
    }
}
