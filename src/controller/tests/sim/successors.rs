//! The promises about which slave replaces a master.

use super::broker::Broker;
use super::checks::{Checks, Totals, find};
use super::partitions::UNSERVED_MS;
use crate::controller::Group;

/// The leader's records and the checks may differ by the time of a message and a round.
const MARGIN_MS: u64 = 3000;

impl Checks {
    /// Compares the winner with the slaves of the sync-state set that the leader hears itself.
    pub(super) fn check_successor(
        &mut self,
        at: u64,
        (group, previous): (&Group, &Broker),
        winner: &Broker,
        brokers: &[Broker],
        totals: &mut Totals,
    ) {
        let links = &self.partitions;
        let members = group.sync_state_set.iter();
        let direct_slaves: Vec<_> = members
            .filter_map(|id| find(brokers, winner.group, *id))
            .filter(|it| it.index != previous.index && links.is_heard_steadily(at, it))
            .collect();
        let is_relayed = |id: &_| {
            find(brokers, winner.group, *id).is_some_and(|it| {
                it.index != previous.index && it.beating_since.is_some() && links.is_relayed(at, it)
            })
        };
        totals.contested_elections +=
            u64::from(!direct_slaves.is_empty() && group.sync_state_set.iter().any(is_relayed));

        // If the master is replaced for being unserved, the rules allow its successor only half of that time.
        let has_yielded = links.unserved_ms(at, previous) >= UNSERVED_MS;
        let limit_ms = if has_yielded {
            UNSERVED_MS / 2
        } else {
            UNSERVED_MS
        };
        let is_as_good = |slave: &&Broker| {
            let (position, since) = slave.reported;
            since < at && position >= winner.reported.0
        };
        let is_master_down = (previous.down_since..previous.down_until).contains(&at);
        let violation =
            if !direct_slaves.is_empty() && links.unserved_ms(at, winner) > limit_ms + MARGIN_MS {
                "elects a slave that the leader cannot serve"
            } else if is_master_down
                && links.is_relayed(at, winner)
                && direct_slaves.iter().any(is_as_good)
            {
                "prefers a relayed slave to an equal one"
            } else {
                return;
            };
        self.fail(at, &format!("{} {violation}", winner.group));
    }
}
