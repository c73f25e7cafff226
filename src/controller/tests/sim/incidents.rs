//! Incidents that involve several processes: a power loss, a copied store, and the clean of a running slave.

use testkit::rng::Rng;

use super::super::node::{clean, register};
use super::broker::Broker;
use super::checks::Totals;
use super::scenes::Stage;
use crate::controller::BrokerId;

/// The address of a broker that has started with the store of another one.
pub(super) const COPY_ADDRESS: &str = "copy:0";
/// A leader without faults decides a request within this time.
const DECISION_MS: u64 = 1000;

fn is_steady(broker: &Broker, now: u64) -> bool {
    let has_beaten = broker.beating_since.is_some_and(|since| since + 3000 < now);
    has_beaten && broker.is_exposed(now) && broker.retires_at.is_none() && !broker.is_cut(now)
}

impl Stage<'_> {
    /// All brokers of a group lose power, some with their last messages, and boot within 12 seconds of each other.
    pub(super) fn cut_power_at_random(&mut self, rng: &mut Rng, totals: &mut Totals) {
        let Some(members) = self.steady_group(rng) else {
            return;
        };
        let (now, restored_at) = (self.now, self.now + rng.between(4000, 20_000));
        for index in members {
            let unflushed_ms = if rng.percent(60) { rng.below(4000) } else { 0 };
            self.brokers[index].lose_power(now, restored_at + rng.below(12_000), unflushed_ms);
        }
        totals.power_losses += 1;
    }

    /// An operator copies the store of a running broker, or cleans a running slave.
    pub(super) fn operate_at_random(&mut self, rng: &mut Rng, totals: &mut Totals) {
        let Some(members) = self.steady_group(rng) else {
            return;
        };
        let index = members[rng.below(members.len() as u64) as usize];
        let (name, id) = (self.brokers[index].group, self.brokers[index].id);
        let master = self.groups.get(name).and_then(|group| group.master);
        if master.is_none_or(|master| Some(master) == id) || rng.percent(50) {
            self.register_copy(index, id.unwrap());
            totals.copied_stores += 1;
        } else {
            self.clean_slave(index, self.now + rng.between(DECISION_MS, 8000));
            totals.retired_slaves += 1;
        }
        for index in members {
            self.brokers[index].spared_until = self.now + DECISION_MS;
        }
    }

    /// The indexes of the brokers of a random group, if all of them run and reach the controllers.
    fn steady_group(&self, rng: &mut Rng) -> Option<Vec<usize>> {
        let name = self.brokers[rng.below(self.brokers.len() as u64) as usize].group;
        let members = self.brokers.iter().filter(|it| it.group == name);
        let steady = members.map(|it| is_steady(it, self.now).then_some(it.index));
        steady.collect()
    }

    /// Another host starts with a store that has this id of the broker's group.
    pub(super) fn register_copy(&mut self, broker: usize, id: BrokerId) {
        let request = register(self.brokers[broker].group, id, COPY_ADDRESS);
        self.send(broker, request);
    }

    pub(super) fn clean_slave(&mut self, slave: usize, stops_at: u64) {
        let broker = &mut self.brokers[slave];
        broker.retires_at = Some(stops_at);
        let request = clean(broker.group, &[broker.id.unwrap()], true);
        self.send(slave, request);
    }
}
