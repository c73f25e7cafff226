//! Years of maintenance within minutes: new disks, addresses that change hands, and a group that is created anew.

use testkit::rng::Rng;

use super::super::node::clean;
use super::broker::Broker;
use super::node::{Log, Node, Proposal};
use super::scenes::Stage;
use super::world::GROUPS;
use crate::controller::groups::FIRST_ID;
use crate::controller::{Batch, Event, Groups, Limits};

/// The groups get a new disk in turn. No broker is down while its group gets eight.
const DISK_INTERVAL_MS: u64 = 3000;
const NAME_CACHE_MS: u64 = 30_000;
const RECREATED: &str = GROUPS[1].0;
/// The brokers of that group stop at this time. They return with empty disks after the group was removed.
const STOP_MS: u64 = 170_000;
const CLEAN_MS: u64 = STOP_MS + 12_000;
const RETURN_MS: u64 = CLEAN_MS + 3000;

/// Dead ids reach these limits within a run.
pub(super) fn lower_limits(limits: &mut Limits) {
    (limits.members_of_group, limits.members) = (13, 36);
    limits.heartbeat_senders = 20;
}

pub(super) struct Operator {
    /// A leader of 0.12.0 removes the group, so its ids and epochs begin again.
    forgets_ids: bool,
    /// The index of a broker of the removed group. The host of that group's first broker boots again later.
    lost_host: Option<usize>,
}

impl Operator {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            forgets_ids: seed.is_multiple_of(2),
            lost_host: None,
        }
    }

    pub(super) fn step(&mut self, stage: &mut Stage<'_>, log: &mut Log, rng: &mut Rng) {
        let now = stage.now;
        if now == STOP_MS {
            for broker in stage.brokers.iter_mut().filter(|it| it.group == RECREATED) {
                broker.replace(now, RETURN_MS, stage.nodes);
                self.lost_host = Some(broker.index);
            }
            // This follower keeps the epochs of the old group, and hears the brokers of the new one.
            let follower = (stage.leader + 1) % stage.nodes.len();
            stage.nodes[follower].cut_off_until = RETURN_MS + 30_000;
        } else if now == CLEAN_MS && self.forgets_ids {
            self.lost_host = None;
            log.entries.push(removal_by_0_12_0(now, stage.groups));
        } else if let Some(broker) = self.lost_host.filter(|_| now == CLEAN_MS) {
            stage.send(broker, clean(RECREATED, &[], true));
        } else if now.is_multiple_of(DISK_INTERVAL_MS) {
            let name = GROUPS[(now / DISK_INTERVAL_MS) as usize % GROUPS.len()].0;
            replace_a_slave(now, name, stage.groups, stage.nodes, stage.brokers, rng);
        } else if let Some(broker) = self.lost_host
            && now > RETURN_MS
            && now.is_multiple_of(5000)
        {
            stage.register_copy(broker, FIRST_ID);
        } else if rng.below(1000) < 4 {
            swap_addresses(now, stage.nodes, stage.brokers, rng);
        }
    }
}

fn removal_by_0_12_0(now: u64, groups: &Groups) -> Proposal {
    let (group, ids) = (RECREATED.to_owned(), [].into());
    let batch = Batch {
        base_version: groups.version(),
        events: vec![Event::Cleaned { group, ids }],
    };
    Proposal {
        bytes: batch.to_bytes(),
        decided_at: now,
        was_deaf: false,
    }
}

/// Only a group with a steady master can spare a disk.
fn replace_a_slave(
    now: u64,
    name: &str,
    groups: &Groups,
    nodes: &mut [Node],
    brokers: &mut [Broker],
    rng: &mut Rng,
) {
    let master = groups.get(name).and_then(|group| group.master);
    let members = brokers.iter_mut().filter(|it| it.group == name);
    let (masters, mut slaves): (Vec<_>, Vec<_>) = members.partition(|it| it.id == master);
    let is_steady = |it: &&mut Broker| it.beating_since.is_some_and(|since| since + 3000 < now);
    if masters.iter().any(is_steady) {
        let index = rng.below(slaves.len() as u64) as usize;
        if now >= slaves[index].spared_until {
            slaves[index].replace(now, now + rng.below(2000), nodes);
        }
    }
}

/// Two pods are created again, and each gets the other's host. Either they also get each other's address, or they
/// keep their names, which lead to the old hosts for a while.
fn swap_addresses(now: u64, nodes: &mut [Node], brokers: &mut [Broker], rng: &mut Rng) {
    let pair = [(); 2].map(|()| rng.below(brokers.len() as u64) as usize);
    if let Ok([a, b]) = brokers.get_disjoint_mut(pair)
        && a.is_exposed(now)
        && b.is_exposed(now)
    {
        a.kill(now, now + rng.between(2000, 15_000), nodes);
        b.kill(now, now + rng.between(2000, 15_000), nodes);
        if rng.percent(50) {
            std::mem::swap(&mut a.address, &mut b.address);
            std::mem::swap(&mut a.stale_host, &mut b.stale_host);
        } else {
            (a.stale_host, b.stale_host) = (
                Some((a.host, now + NAME_CACHE_MS)),
                Some((b.host, now + NAME_CACHE_MS)),
            );
        }
        std::mem::swap(&mut a.host, &mut b.host);
    }
}
