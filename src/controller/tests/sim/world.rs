//! Moves the clock, and carries messages between nodes and brokers.

mod faults;

use std::collections::BTreeSet;

use crate::controller::{Call, Notice, Options, TICK_MS};
use crate::wire::codes::controller::response::BROKER_NEED_TO_BE_REGISTERED;
use testkit::rng::Rng;

use super::broker::{Broker, HEARTBEAT_MS};
use super::calls::Message;
use super::checks::{Calm, Checks, Totals};
use super::news::News;
use super::node::{Log, Node, Output, SLOW_ROUND_TRIP_MS};
use super::operator::{self, Operator};
use super::partitions::Partitions;
use super::plants::Plant;
use super::polls;
use super::restarts::{self, Restarts};
use super::scenes::{self, Cast, Scene, Stage};

pub(super) const GROUPS: [(&str, usize); 3] = [("a", 3), ("b", 2), ("c", 3)];
const FAULTS_END_MS: u64 = 240_000;
const END_MS: u64 = FAULTS_END_MS + 120_000;
/// No pause or outage is longer.
const MAX_FAULT_MS: u64 = 25_000;
/// The default of `haMaxTimeSlaveNotCatchup`.
const MAX_LAG_MS: u64 = 15_000;

/// The faults of a run. Brokers fail, and groups lose power, at random in the first four.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Faults {
    Controllers,
    /// Lasting cuts of single links, slow nodes, and a few faults of the controllers.
    Links,
    /// Many brokers fail within seconds. Some runs have long heartbeat intervals, or a stopped minority of nodes.
    OnlyBrokers,
    /// Disks are replaced, addresses change hands, and groups are created anew. The limits are low.
    Operator,
    /// All controllers and brokers restart, and nothing else fails.
    Restarts,
    /// Only the faults of this scene.
    Scene(Scene),
}

pub(super) struct World {
    faults: Faults,
    has_deadlines: bool,
    max_report_delay_ms: u64,
    /// Producers send all the time. Otherwise they pause for every other half minute.
    is_busy: bool,
    cast: Option<Cast>,
    operator: Operator,
    restarts: Restarts,
    rng: Rng,
    now: u64,
    log: Log,
    nodes: Vec<Node>,
    brokers: Vec<Broker>,
    checks: Checks,
    /// Faults of the controllers in 1,000 steps. Some runs are calm, so that deadlines apply.
    fault_rate: u64,
    next_leader_at: u64,
    /// The end of the last fault of a controller or of the log.
    calm_since: u64,
}

impl World {
    pub(super) fn new(seed: u64, faults: Faults, plant: Option<Plant>) -> Self {
        let is_scene = matches!(faults, Faults::Scene(_));
        let mut options = Options {
            elect_unclean_master: seed % 4 == 3 && !is_scene,
            ..Options::default()
        };
        if faults == Faults::Operator {
            operator::lower_limits(&mut options.limits);
        }
        let start_faults_ms = u64::from(faults == Faults::Controllers) * (seed % 2) * MAX_FAULT_MS;
        let mut rng = Rng::new(seed, 0);
        let voters = if rng.percent(60) { 3 } else { 5 };
        let lacks_voters = faults == Faults::OnlyBrokers && seed % 2 == 1;
        let nodes = match faults {
            // A single controller has no peer whose reply could make up for its own faults.
            Faults::Controllers if seed % 11 == 10 => 1,
            Faults::Restarts if seed % 3 == 2 => 1,
            _ if lacks_voters => voters / 2 + 1,
            _ => voters,
        };
        let heartbeat_ms = if faults == Faults::OnlyBrokers && rng.percent(40) {
            5000
        } else {
            HEARTBEAT_MS
        };
        let mut checks = Checks::default();
        (checks.allows_unclean, checks.plant) = (options.elect_unclean_master, plant);
        let names = GROUPS.iter().flat_map(|(name, size)| vec![*name; *size]);
        let brokers = names.enumerate();
        let mut brokers: Vec<_> = brokers
            .map(|(index, name)| Broker::new(index, name, heartbeat_ms, nodes, &mut rng))
            .collect();
        if is_scene || rng.percent(50) {
            brokers.iter_mut().for_each(|it| it.max_lag_ms = MAX_LAG_MS);
        }
        if is_scene || faults == Faults::Restarts {
            brokers
                .iter_mut()
                .for_each(|it| it.repeats_sets = seed % 2 == 1);
        }
        let has_firewall = faults == Faults::Links && seed % 5 == 4;
        checks.partitions = Partitions::new(nodes, brokers.len(), has_firewall);
        let mut nodes: Vec<_> = (0..nodes)
            .map(|index| Node::new(index, nodes, index as u64, options.clone(), plant))
            .collect();
        if has_firewall {
            nodes[0].cannot_connect_until = FAULTS_END_MS + MAX_FAULT_MS;
        }
        Self {
            faults,
            has_deadlines: !has_firewall && heartbeat_ms == HEARTBEAT_MS,
            max_report_delay_ms: if rng.percent(50) { 0 } else { 1500 },
            is_busy: is_scene || rng.percent(50),
            cast: None,
            operator: Operator::new(seed),
            restarts: Restarts::default(),
            rng,
            now: 0,
            log: Log {
                faulty_until: start_faults_ms,
                lacks_voters,
                ..Log::default()
            },
            nodes,
            brokers,
            checks,
            fault_rate: match faults {
                Faults::Controllers => [3, 9, 20][(seed % 3) as usize],
                Faults::Links => seed % 3,
                _ => 0,
            },
            next_leader_at: 0,
            calm_since: match faults {
                Faults::Scene(scene) => scene.calm_since(),
                _ => start_faults_ms + 10_000,
            },
        }
    }

    /// Returns the first violations.
    pub(super) fn run(mut self, totals: &mut Totals) -> Result<(), Vec<String>> {
        let end_ms = match self.faults {
            Faults::Scene(_) => scenes::REPAIR_MS + 60_000,
            Faults::Restarts => restarts::END_MS,
            _ => END_MS,
        };
        while self.now < end_ms && self.checks.violations.len() < 20 {
            self.now += TICK_MS;
            if self.faults == Faults::Restarts {
                self.restart_everything(totals);
            } else if self.now < FAULTS_END_MS {
                if !matches!(self.faults, Faults::Scene(_)) {
                    self.disturb_controllers();
                    self.disturb_a_link();
                    self.disturb_a_broker();
                }
                self.play(totals);
            }
            self.stop_cleaned_slaves();
            self.step_log();
            self.step_brokers();
            self.step_nodes(totals);
            self.step_polls();
            let calm = Calm {
                since: self.calm_since.max(self.log.cut_until),
                has_leader_since: self.next_leader_at,
                blackouts: (self.log.leader).map_or(&[], |it| &self.nodes[it].blackouts),
                slow_until: self.log.slow_until,
                max_round_trip_ms: self.max_report_delay_ms,
            };
            self.checks
                .note_lost_tails(self.now, &self.nodes, &self.brokers);
            if self.has_deadlines {
                self.checks.check_progress(self.now, &calm, &self.brokers);
                self.checks.check_sets(self.now, &calm, &self.brokers);
            }
            self.checks
                .check_partitions(self.now, &calm, &self.log, &self.nodes, &self.brokers);
            self.checks
                .check_replaced_masters(self.now, &self.nodes, &self.brokers);
            // This interval meets each phase of the heartbeats.
            if self.now.is_multiple_of(7 * TICK_MS) {
                self.checks.check_lags(self.now, &self.nodes, &self.brokers);
            }
        }
        self.checks.check_recovered(self.now, &self.brokers);
        totals.abandoned_requests += self
            .brokers
            .iter()
            .map(|b| b.abandoned_requests)
            .sum::<u64>();
        for node in &mut self.nodes {
            node.catch_up(&self.log);
            assert_eq!(node.groups, self.checks.groups);
        }
        match self.checks.violations.is_empty() {
            true => Ok(()),
            false => Err(self.checks.violations),
        }
    }

    /// Plays the scene, or the incidents and the operator's work of a random run.
    fn play(&mut self, totals: &mut Totals) {
        let (Some(leader), now, rng) = (self.log.leader, self.now, &mut self.rng) else {
            return;
        };
        let mut stage = Stage {
            now,
            leader,
            groups: &self.checks.groups,
            nodes: &mut self.nodes,
            brokers: &mut self.brokers,
        };
        if let Faults::Scene(scene) = self.faults {
            if now >= scenes::START_MS {
                let cast = self.cast.get_or_insert_with(|| scene.cast(&stage, rng));
                scene.step(cast, &mut stage);
            }
            return;
        }
        if self.faults == Faults::Operator {
            self.operator.step(&mut stage, &mut self.log, rng);
        }
        // A request that waits for long could meet a broker that has died or become the master meanwhile.
        let decides_at_once = matches!(self.faults, Faults::Operator | Faults::OnlyBrokers);
        match rng.below(2000) {
            0..2 => stage.cut_power_at_random(rng, totals),
            2..8 if decides_at_once => stage.operate_at_random(rng, totals),
            _ => {}
        }
    }

    /// The host of such a slave returns with an empty disk. In a scene, that takes longer than a change of the set may.
    fn stop_cleaned_slaves(&mut self) {
        let is_due = |it: &&mut Broker| it.retires_at.is_some_and(|at| at <= self.now);
        for broker in self.brokers.iter_mut().filter(is_due) {
            let down_ms = match self.faults {
                Faults::Scene(_) => 40_000,
                _ => self.rng.below(MAX_FAULT_MS),
            };
            broker.replace(self.now, self.now + down_ms, &mut self.nodes);
        }
    }

    fn step_log(&mut self) {
        let log = &mut self.log;
        if log.leader.is_none() && self.now >= self.next_leader_at {
            let possible = self.restarts.possible_leaders(self.now, self.nodes.len());
            log.leader = Some(possible[self.rng.below(possible.len() as u64) as usize]);
            log.term += 1;
        }
        let due = log.late.extract_if(.., |(at, _)| *at <= self.now);
        log.entries.extend(due.map(|(_, proposal)| proposal));
    }

    fn step_brokers(&mut self) {
        let now = self.now;
        let is_idle = match self.faults {
            Faults::Scene(scene) => now < scene.first_message_at(),
            _ => !self.is_busy && now % 60_000 >= 30_000,
        };
        let length = if is_idle { 0 } else { TICK_MS as i64 };
        Broker::replicate(&mut self.brokers, now, length);
        for index in 0..self.brokers.len() {
            let broker = &self.brokers[index];
            let wanted_set = match broker.may_send_request(now) {
                true => broker.wanted_set(now, broker.known_set(), &self.brokers),
                false => BTreeSet::new(),
            };
            self.brokers[index].step(now, wanted_set, &mut self.nodes, &mut self.rng);
        }
    }

    fn step_polls(&mut self) {
        let now = self.now;
        for index in 0..self.nodes.len() {
            let delay_ms = || self.rng.between(0, self.max_report_delay_ms);
            let choice = polls::step(index, &mut self.nodes, now, &self.log, delay_ms);
            let Some((to, reason)) = choice.filter(|_| self.log.leader == Some(index)) else {
                continue;
            };
            (self.log.leader, self.next_leader_at) = (Some(to), now);
            self.log.term += 1;
            if self.faults == Faults::OnlyBrokers {
                self.checks.fail(
                    now,
                    &format!("the leader changes without a fault: {reason:?}"),
                );
            }
        }
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        let now = self.now;
        let is_cut_off = [from, to]
            .iter()
            .any(|node| now < self.nodes[*node].cut_off_until);
        if is_cut_off || matches!(message, Message::Call(..)) && !self.log.reaches(now, from, to) {
            return;
        }
        let round_trip_ms = match now < self.log.slow_until {
            true => SLOW_ROUND_TRIP_MS,
            false => self.rng.between(0, self.max_report_delay_ms),
        };
        (self.nodes[to].calls.inbox).push((now + round_trip_ms / 2, from, message));
    }

    fn step_nodes(&mut self, totals: &mut Totals) {
        let (now, mut outputs) = (self.now, Vec::new());
        for (index, node) in self.nodes.iter_mut().enumerate() {
            let mut sent = Vec::new();
            node.step(now, &mut self.log, &mut self.rng, &mut sent);
            outputs.extend(sent.into_iter().map(|output| (index, output)));
        }
        self.checks
            .follow_log(now, &self.log, &self.brokers, totals);
        for (node, output) in outputs {
            match output {
                Output::Peer(to, message) => {
                    totals.forwarded_requests +=
                        u64::from(matches!(message, Message::Call(_, Call::Requests(..))));
                    self.send(node, to, message);
                }
                Output::Response(ticket, response) => {
                    let broker = &mut self.brokers[ticket.broker];
                    let arrives = now >= broker.links[node].drops_responses_until;
                    let request = arrives
                        .then(|| broker.receive(ticket.number, &response, now))
                        .flatten();
                    let news = News::parse(&response.ext, &response.body);
                    self.checks
                        .check_news(now, broker.group, &news, request.as_ref());
                    let Some(pending) = request else { continue };
                    if response.code == 0 {
                        self.checks.check_acknowledged(now, &pending.request);
                    }
                    totals.refused_registrations +=
                        u64::from(response.code == BROKER_NEED_TO_BE_REGISTERED);
                    broker.learn(news);
                }
                Output::Leader(ticket, leader) => {
                    let broker = &mut self.brokers[ticket.broker];
                    broker.receive_leader(now, (node, ticket), leader, &mut self.nodes);
                }
                Output::Decided {
                    events,
                    has_designation,
                } => {
                    let (nodes, brokers) = (&self.nodes, &self.brokers);
                    (self.checks).note_decision(
                        (now, node),
                        (&events, has_designation),
                        nodes,
                        brokers,
                    );
                }
                Output::Notice(notice) => {
                    let news = News::parse(&notice.ext(), &notice.body());
                    self.checks.check_news(now, &notice.group, &news, None);
                    if let Some(broker) =
                        receiver(&mut self.brokers, &notice, &self.nodes[node], now)
                        && self.rng.percent(80)
                    {
                        self.checks.check_receiver(now, &notice, broker);
                        broker.learn(news);
                    }
                }
                Output::Reminder(notice) => {
                    let Some(broker) = receiver(&mut self.brokers, &notice, &self.nodes[node], now)
                    else {
                        continue;
                    };
                    let is_lost = &mut broker.links[node].has_lost_reminder;
                    *is_lost = !*is_lost && self.rng.percent(20);
                    if !*is_lost {
                        self.checks.check_reminder(now, &notice, broker, totals);
                        broker.learn(News::parse(&notice.ext(), &notice.body()));
                    }
                }
            }
        }
    }
}

/// The broker to which the notice's address leads now, if the node can reach it.
fn receiver<'a>(
    brokers: &'a mut [Broker],
    notice: &Notice,
    node: &Node,
    now: u64,
) -> Option<&'a mut Broker> {
    let host = brokers
        .iter()
        .find(|b| b.address == notice.address)?
        .resolved_host(now);
    if node.rules.is_name_stale(&notice.address, &[host]) && !node.has(Plant::TrustsNames) {
        return None;
    }
    let broker = brokers.iter_mut().find(|b| b.host == host)?;
    let link = broker.links[node.index];
    // A starting broker sends a heartbeat before it listens.
    let listens = broker.address == notice.address
        || link.heard_since.is_some_and(|since| since + TICK_MS < now);
    (listens && now >= broker.down_until && link.passes_notices(now)).then_some(broker)
}
