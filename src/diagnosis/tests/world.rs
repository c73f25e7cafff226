//! A cluster in which brokers die, freeze, lose their disks and are reconfigured at random.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use testkit::rng::Rng;

use super::server::{HOUR_MS, Server, registration};
use crate::route::command::Command;
use crate::route::kv::{ORDER_TOPIC_CONFIG, drain};

pub(super) const STEP_MS: u64 = 250;
const REGISTRATION_MS: u64 = 30_000;
/// In a world of a few more groups than this, the groups of a topic are so far apart.
const APART: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Process {
    Running,
    /// Since its last heartbeat.
    Frozen,
    Dead,
}

struct Group {
    /// The master, and perhaps a slave.
    processes: Vec<Process>,
    /// The topics on the master's disk, with their permissions.
    disk: BTreeMap<usize, i32>,
    counter: i64,
    is_drained: bool,
    /// Whether anything has ever happened to it.
    is_disturbed: bool,
}

pub(super) struct World {
    pub(super) server: Server,
    rng: Rng,
    groups: Vec<Group>,
    pub(super) topics: Vec<String>,
    /// By topic: the groups that have or had it.
    pub(super) holders: Vec<Vec<usize>>,
    /// By group.
    held: Vec<Vec<usize>>,
    /// The ordered topics, each with the group in its `orderTopicConf`.
    orders: BTreeMap<usize, usize>,
    /// The topics that an action has concerned.
    pub(super) disturbed: BTreeSet<usize>,
    /// The times in which the server did not run.
    pub(super) downtimes: Vec<(i64, i64)>,
    /// The times in which it stalled.
    pub(super) stalls: Vec<(i64, i64)>,
    /// How far the server's wall clock is ahead. All times of the world are true ones.
    clock_error_ms: i64,
    /// So many groups fail together.
    rack: usize,
    steps: u64,
}

impl World {
    pub(super) fn new(seed: u64, groups: usize, rack: usize) -> Self {
        let mut rng = Rng::new(seed, 0);
        let topics = Vec::from_iter((0..2 * groups).map(|number| format!("t{number}")));
        let holders = Vec::from_iter(topics.iter().map(|_| {
            let first = rng.below(groups as u64) as usize;
            // The groups of a large cluster are 100 apart.
            let stride = [100, APART, 1].into_iter().find(|it| *it < groups).unwrap();
            let others =
                (0..rng.between(1, 3) as usize).map(|index| (first + stride * index) % groups);
            Vec::from_iter(BTreeSet::from_iter(others))
        }));
        let mut held = vec![Vec::new(); groups];
        for (topic, groups) in holders.iter().enumerate() {
            groups.iter().for_each(|group| held[*group].push(topic));
        }
        let groups = Vec::from_iter(held.iter().map(|topics| Group {
            processes: vec![
                Process::Running;
                if rack > 1 {
                    2
                } else {
                    rng.between(1, 2) as usize
                }
            ],
            disk: topics.iter().map(|topic| (*topic, 6)).collect(),
            counter: 1,
            is_drained: false,
            is_disturbed: false,
        }));
        let mut world = Self {
            server: Server::new(48 << 20),
            rng,
            groups,
            topics,
            holders,
            held,
            orders: BTreeMap::new(),
            disturbed: BTreeSet::new(),
            downtimes: Vec::new(),
            stalls: Vec::new(),
            clock_error_ms: 0,
            rack,
            steps: 0,
        };
        (0..world.groups.len()).for_each(|group| world.register_running(group));
        world
    }

    pub(super) fn time(&self) -> i64 {
        self.server.now.wall_ms - self.clock_error_ms
    }

    /// As NTP does. Also corrects the lines that the log has with the wrong time.
    pub(super) fn correct_clock(&mut self) {
        let error_ms = take(&mut self.clock_error_ms);
        self.server.step_clock(-error_ms);
        let now = self.time();
        for line in &mut self.server.log {
            line.time -= error_ms * i64::from(line.time.abs_diff(now) > HOUR_MS / 2);
        }
    }

    /// Whether a send to this group would be stored, and a producer that knew everything would choose it.
    pub(super) fn serves(&self, number: usize, topic: usize) -> bool {
        let group = &self.groups[number];
        let is_chosen = |perm: &i32| match self.orders.get(&topic) {
            Some(ordered) => *ordered == number,
            None => *perm == 6 && !group.is_drained,
        };
        group.processes[0] == Process::Running && group.disk.get(&topic).is_some_and(is_chosen)
    }

    fn register(&mut self, number: usize, id: usize) {
        let group = &self.groups[number];
        let topics = group
            .disk
            .iter()
            .map(|(topic, perm)| (&*self.topics[*topic], *perm));
        let registration = registration(number, id as i64, group.counter, topics);
        (self.server).apply(
            (number, id as i64),
            Command::Register(Box::new(registration)),
        );
    }

    fn register_running(&mut self, group: usize) {
        for id in 0..self.groups[group].processes.len() {
            if self.groups[group].processes[id] == Process::Running {
                self.register(group, id);
            }
        }
    }

    /// Lets [`STEP_MS`] pass, in which something happens with this probability.
    pub(super) fn step(&mut self, permille: u64) {
        self.server.pass(STEP_MS);
        self.steps += 1;
        let period = (REGISTRATION_MS / STEP_MS) as usize;
        for group in (self.steps as usize % period..self.groups.len()).step_by(period) {
            match self.groups[group].is_disturbed {
                true => self.register_running(group),
                false => (0..2).for_each(|id| self.server.heartbeat(group, id)),
            }
        }
        if self.steps.is_multiple_of(5000 / STEP_MS) {
            self.server.expire_brokers();
        }
        if self.rng.below(1000) < permille {
            self.act();
        }
        if self.steps.is_multiple_of(1000 / STEP_MS) || self.rng.percent(5) {
            self.server.round();
        }
    }

    fn act(&mut self) {
        let (action, racks) = (self.rng.below(100), (self.groups.len() / self.rack).min(6));
        if self.rng.percent(20) {
            self.correct_clock();
        }
        if action < 3 {
            return self.restart_server();
        } else if self.rng.percent(5) {
            return self.stall_server();
        }
        let mut first = self.rack * self.rng.below(racks as u64) as usize;
        if self.rack == 1 && self.groups.len() > APART {
            first = first / 2 + first % 2 * APART;
        }
        let id = usize::from(self.rng.percent(20));
        for group in first..first + self.rack {
            self.groups[group].is_disturbed = true;
            self.disturbed.extend(&self.held[group]);
            let id = id % self.groups[group].processes.len();
            match action {
                3..15 => self.stop(group, id, Process::Dead),
                15..27 => self.stop(group, id, Process::Frozen),
                27..33 => (0..self.groups[group].processes.len())
                    .for_each(|id| self.stop(group, id, Process::Frozen)),
                33..66 => self.start(group, action < 39),
                66..78 => self.change_permission(group),
                78..90 => {
                    let is_drained = self.rng.percent(40);
                    self.groups[group].is_drained = is_drained;
                    (self.server).set_kv(
                        drain::NAMESPACE,
                        &format!("b{group}"),
                        is_drained.then_some("readonly"),
                    );
                }
                _ => self.change_order(group),
            }
        }
    }

    fn stop(&mut self, group: usize, id: usize, state: Process) {
        if self.groups[group].processes[id] == Process::Running {
            self.register(group, id);
        }
        if state == Process::Dead {
            self.server.kill(group, id as i64);
        }
        let process = &mut self.groups[group].processes[id];
        *process = if *process == Process::Dead {
            Process::Dead
        } else {
            state
        };
    }

    fn start(&mut self, number: usize, has_lost_disk: bool) {
        let group = &mut self.groups[number];
        if group.processes[0] == Process::Dead && has_lost_disk {
            group.disk.clear();
        } else if group.disk.is_empty() && group.processes[0] != Process::Frozen {
            group.disk = self.held[number].iter().map(|topic| (*topic, 6)).collect();
        }
        group.counter += 1;
        group.processes.fill(Process::Running);
        self.register_running(number);
    }

    fn change_permission(&mut self, number: usize) {
        let group = &mut self.groups[number];
        let index = self.rng.below(group.disk.len() as u64) as usize;
        if let Some(perm) = group
            .disk
            .values_mut()
            .nth(index)
            .filter(|_| group.processes[0] == Process::Running)
        {
            *perm ^= 2;
            group.counter += 1;
            self.register(number, 0);
        }
    }

    fn change_order(&mut self, group: usize) {
        let index = self.rng.below(self.held[group].len() as u64) as usize;
        let Some(&topic) = self.held[group].get(index) else {
            return;
        };
        let order = self
            .orders
            .remove(&topic)
            .is_none()
            .then(|| format!("b{group}:4"));
        self.orders.extend(order.as_ref().map(|_| (topic, group)));
        (self.server).set_kv(ORDER_TOPIC_CONFIG, &self.topics[topic], order.as_deref());
    }

    /// The running brokers' requests arrive after the stall.
    fn stall_server(&mut self) {
        let began = self.time();
        self.server.stall(STEP_MS * self.rng.between(8, 200));
        self.stalls.push((began, self.time()));
        (0..self.groups.len()).for_each(|group| self.register_running(group));
    }

    /// A master may die while the server is down, so that its connection never closes.
    fn restart_server(&mut self) {
        self.correct_clock();
        let (down, group) = (
            self.server.now.wall_ms,
            self.rng.below(6) as usize % self.groups.len(),
        );
        self.groups[group].is_disturbed = true;
        self.disturbed.extend(&self.held[group]);
        self.register_running(group);
        self.clock_error_ms = HOUR_MS as i64 * (self.rng.below(3) as i64 - 1);
        (self.server).restart_with_clock(STEP_MS * self.rng.between(1, 80), self.clock_error_ms);
        self.downtimes.push((down, self.time()));
        if self.rng.percent(50) && self.groups[group].processes[0] == Process::Running {
            self.groups[group].processes[0] = Process::Frozen;
        }
        self.server.round();
        (0..self.groups.len()).for_each(|group| self.register_running(group));
    }
}
