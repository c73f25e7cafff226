//! Injects the random faults of a run.

use super::super::broker::Broker;
use super::super::checks::Totals;
use super::{FAULTS_END_MS, Faults, MAX_FAULT_MS, World};
use crate::controller::TICK_MS;

impl World {
    pub(super) fn restart_everything(&mut self, totals: &mut Totals) {
        let processes = (&mut self.nodes[..], &mut self.brokers[..]);
        (self.restarts).step(self.now, processes, &mut self.rng, totals);
        if self.restarts.is_under_way() {
            self.calm_since = self.now + 10_000;
            let possible = self.restarts.possible_leaders(self.now, self.nodes.len());
            let has_lost_leader = self.log.leader.take_if(|it| !possible.contains(it));
            if has_lost_leader.is_some() || possible.is_empty() {
                self.next_leader_at = self.now + TICK_MS + self.rng.below(3000);
            }
        }
    }

    fn fault_end(&mut self) -> u64 {
        let longest = if self.rng.percent(50) {
            4000
        } else {
            MAX_FAULT_MS
        };
        self.now + self.rng.below(longest)
    }

    fn any_node(&mut self) -> usize {
        self.rng.below(self.nodes.len() as u64) as usize
    }

    pub(super) fn disturb_a_link(&mut self) {
        if self.faults != Faults::Links || self.rng.below(1000) >= 6 {
            return;
        }
        let until = (self.now + self.rng.below(150_000)).min(FAULTS_END_MS + MAX_FAULT_MS);
        let (any, other) = (self.any_node(), self.any_node());
        let node = self
            .log
            .leader
            .filter(|_| self.rng.percent(50))
            .unwrap_or(any);
        let count = self.brokers.len();
        let broker = self.rng.below(count as u64) as usize;
        let mut cut = |broker: usize, node: usize, requests: bool, responses: bool| {
            let broker = &mut self.brokers[broker];
            let link = &mut broker.links[node];
            if requests {
                link.drops_requests_until = until;
            }
            if responses {
                link.drops_responses_until = until;
            }
            link.passes_notices_until = 0;
            broker.links_changed_at = self.now;
        };
        let nodes = 0..self.nodes.len();
        match self.rng.below(21) {
            0 => self.nodes[node].poller.slow_until = until,
            // With one such cut at a time, every node still reaches a majority.
            kind @ (1 | 2) if node != other => {
                self.log.cuts = [(node, other), (other, node)][..kind as usize].to_vec();
                self.log.cut_until = until;
            }
            3..=5 => cut(broker, node, true, false),
            6..=8 => cut(broker, node, false, true),
            // The broker reaches only one node.
            9..=11 => nodes
                .filter(|it| *it != node)
                .for_each(|other| cut(broker, other, true, true)),
            // The brokers of two sites lose the other site. `node` is the only controller of its site.
            12 => {
                for broker in 0..count {
                    let other_site = nodes
                        .clone()
                        .filter(|it| (*it == node) == (broker % 2 == 0));
                    other_site.for_each(|node| cut(broker, node, true, true));
                }
            }
            13 => self.restart_leader(),
            // A firewall keeps the zone of `other` from the port of `node`, whose own connections work.
            14 | 15 if node != other => {
                (self.log.cuts, self.log.cut_until) = (vec![(other, node)], until);
                // The zone has one or two brokers of a group of three.
                let zone = (0..count).filter(|it| it % 3 == broker % 3 || it.abs_diff(broker) == 1);
                let zone: Vec<_> = zone.collect();
                zone.iter().for_each(|it| cut(*it, node, true, true));
                for broker in zone {
                    self.brokers[broker].links[node].passes_notices_until = until;
                }
            }
            // The broker's own network fails for a short time.
            16 => {
                let (repair_at, reconnect_ms) = (self.fault_end(), self.rng.below(3000));
                self.brokers[broker].interrupt_links(self.now, repair_at, reconnect_ms);
            }
            _ => cut(broker, node, true, true),
        }
    }

    /// An operator restarts the leader, which takes a few seconds.
    fn restart_leader(&mut self) {
        let Some(index) = self.log.leader.take() else {
            return;
        };
        let until = self.now + self.rng.below(4000);
        self.restart(index);
        self.nodes[index].paused_until = until;
        self.next_leader_at = self.now + self.rng.below(3000);
        self.calm_since = self.calm_since.max(until + 10_000);
    }

    fn restart(&mut self, index: usize) {
        for broker in &mut self.brokers {
            broker.close(self.now, index, &mut self.nodes);
        }
        self.nodes[index].restart();
        self.checks.partitions.note_restart(self.now, index);
    }

    pub(super) fn disturb_controllers(&mut self) {
        if self.rng.below(1000) >= self.fault_rate {
            return;
        }
        let any = self.any_node();
        let index = self
            .log
            .leader
            .filter(|_| self.rng.percent(60))
            .unwrap_or(any);
        let until = self.fault_end();
        let kind = self.rng.below(12);
        let deposes = match kind {
            0 | 6 => true,
            7 => {
                self.log.slow_until = until + 2 * MAX_FAULT_MS;
                false
            }
            8 => {
                self.nodes[index].deaf_until = until + 3000;
                false
            }
            5 => {
                self.nodes[index].cut_off_until = until;
                true
            }
            1 => {
                self.restart(index);
                true
            }
            2 => {
                let node = &mut self.nodes[index];
                node.paused_until = node.paused_until.max(until);
                self.rng.percent(50)
            }
            _ => {
                self.log.faulty_until = self.log.faulty_until.max(until);
                false
            }
        };
        if deposes && self.log.leader == Some(index) {
            self.log.leader = None;
            self.next_leader_at = self.now + self.rng.below(3000);
        }
        // A majority works through a change of the leader and through slowness. After other faults, the
        // last round ends up to 10 seconds later.
        if !matches!(kind, 0 | 6 | 7) {
            self.calm_since = self.calm_since.max(until + 10_000);
        }
    }

    pub(super) fn disturb_a_broker(&mut self) {
        let rate = match self.faults {
            _ if self.now < self.log.faulty_until => 40,
            Faults::OnlyBrokers if self.now % 60_000 > 56_000 => 700,
            Faults::Links => 2,
            _ => 12,
        };
        if self.rng.below(1000) >= rate {
            return;
        }
        let (now, until) = (self.now, self.fault_end());
        let any = self.rng.below(self.brokers.len() as u64) as usize;
        let name = self.brokers[any].group;
        let group = self.checks.groups.get(name);
        // Most faults hit a master that has a successor.
        let master = group
            .filter(|group| group.sync_state_set.len() > 1)
            .and_then(|group| group.master);
        let is_master = |broker: &Broker| broker.group == name && broker.id == master;
        let index = match self.brokers.iter().position(is_master) {
            Some(index) if master.is_some() && self.rng.percent(70) => index,
            _ if self.rng.percent(50) => any,
            _ => return,
        };
        let broker = &mut self.brokers[index];
        match self.rng.below(5) {
            _ if !broker.is_exposed(now) => {}
            0 => broker.lags_until = until,
            1 => broker.freeze(now, until),
            // A rack with two brokers of the group loses power.
            2 => {
                broker.freeze(now, until + MAX_FAULT_MS);
                if self.brokers[any].is_exposed(now) {
                    self.brokers[any].freeze(now, until + MAX_FAULT_MS);
                }
            }
            _ => broker.kill(now, until, &mut self.nodes),
        }
    }
}
