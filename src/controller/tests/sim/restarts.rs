//! Restarts of the whole cluster. Controllers and brokers stop and start in any order, and brokers get new addresses.

use testkit::rng::Rng;

use super::broker::Broker;
use super::checks::Totals;
use super::node::Node;
use super::scenes::stop_node;
use crate::controller::TICK_MS;

const FIRST_STOP_MS: u64 = 35_000;
const PERIOD_MS: u64 = 110_000;
/// A run ends where a third restart would begin.
pub(super) const END_MS: u64 = FIRST_STOP_MS + 2 * PERIOD_MS - TICK_MS;

#[derive(Clone, Copy)]
enum Process {
    Node(usize),
    Broker(usize),
}

struct Restart {
    process: Process,
    stops_at: u64,
    starts_at: u64,
}

/// The restarts whose start is still to come.
#[derive(Default)]
pub(super) struct Restarts(Vec<Restart>);

impl Restarts {
    pub(super) fn step(
        &mut self,
        now: u64,
        (nodes, brokers): (&mut [Node], &mut [Broker]),
        rng: &mut Rng,
        totals: &mut Totals,
    ) {
        if now % PERIOD_MS == FIRST_STOP_MS {
            self.plan(now, nodes.len(), brokers.len(), rng);
        }
        self.0.retain(|it| now < it.starts_at);
        for restart in self.0.iter().filter(|it| it.stops_at == now) {
            match restart.process {
                Process::Node(index) => stop_node(index, now..restart.starts_at, nodes, brokers),
                Process::Broker(index) => {
                    let broker = &mut brokers[index];
                    match rng.percent(70) {
                        true => broker.kill(now, restart.starts_at, nodes),
                        false => broker.lose_power(now, restart.starts_at, 0),
                    }
                    if rng.percent(70) {
                        broker.move_to_other_host();
                        totals.moved_brokers += 1;
                    }
                }
            }
        }
    }

    /// In some restarts, a process starts before the last one has stopped.
    fn plan(&mut self, now: u64, nodes: usize, brokers: usize, rng: &mut Rng) {
        let mut seconds = |choices: [u64; 3]| 1000 * choices[rng.below(3) as usize];
        let (stops_ms, starts_ms) = (seconds([1, 5, 15]), seconds([3, 10, 25]));
        let first_start_at = now + seconds([3, 15, 25]);
        let processes = (0..nodes).map(Process::Node);
        for process in processes.chain((0..brokers).map(Process::Broker)) {
            let stops_at = now + rng.below(stops_ms / TICK_MS) * TICK_MS;
            let starts_at = (first_start_at + rng.below(starts_ms)).max(stops_at + 2000);
            self.0.push(Restart {
                process,
                stops_at,
                starts_at,
            });
        }
    }

    pub(super) fn is_under_way(&self) -> bool {
        !self.0.is_empty()
    }

    /// The nodes that can lead: those that run, if they are a majority.
    pub(super) fn possible_leaders(&self, now: u64, nodes: usize) -> Vec<usize> {
        let is_stopped = |node: usize| {
            let mut begun = self.0.iter().filter(|it| it.stops_at <= now);
            begun.any(|it| matches!(it.process, Process::Node(index) if index == node))
        };
        let running = Vec::from_iter((0..nodes).filter(|it| !is_stopped(*it)));
        match running.len() > nodes / 2 {
            true => running,
            false => Vec::new(),
        }
    }
}
