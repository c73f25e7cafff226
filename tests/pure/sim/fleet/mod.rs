//! Two or three servers that are killed, frozen and replaced and have bad disks, beside one that never
//! stops. Each is production's writer with its saving, restoring and following.
//!
//! `FLEET_SEEDS=100000 cargo test --release --test pure fleet::seeds` runs longer.

mod broker;
mod check;
mod host;

use testkit::rng::Rng;

use super::{check_all, number};
use broker::Broker;
use host::{Disk, Host};

const STEP_MS: u64 = 1000;
const RUN_MS: u64 = 480_000;

/// A deliberate error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A restart counts as a heartbeat of every broker.
    RestartRenews,
    /// A copy does not tell how old its entries are.
    CopyWithoutAges,
    /// A file always looks as if it had just been written.
    FileLooksFresh,
    /// The writer does not hear that the server stood still.
    StallIgnored,
}

#[test]
fn seeds_keep_old_knowledge_apart() {
    check_fleets(8);
}

#[test]
#[ignore = "heavy: 100 fleets"]
fn many_seeds_keep_old_knowledge_apart() {
    check_fleets(100);
}

fn check_fleets(count: u64) {
    let first = number("FLEET_SEED", 1);
    check_all(first..first + number("FLEET_SEEDS", count), |seed| {
        let replay = format!("FLEET_SEED={seed} FLEET_SEEDS=1 cargo test --test pure fleet::seeds");
        run(seed, None).map_err(|why| format!("{why}\n\nreplay with: {replay}"))
    });
}

#[test]
fn planted_faults_of_a_fleet_are_found() {
    // Each with the seed that finds it first. If that no longer works, look for another seed.
    for (fault, symptom, first) in [
        (Fault::RestartRenews, "looks younger", 1),
        (Fault::CopyWithoutAges, "is still shown", 1233),
        (Fault::FileLooksFresh, "is ready without", 6),
        (Fault::StallIgnored, "is ready without", 1),
    ] {
        let is_found = |seed: &u64| run(*seed, Some(fault)).is_err_and(|why| why.contains(symptom));
        let seed = (first..first + 40).find(is_found);
        println!("{fault:?}: seed {seed:?}");
        assert!(seed.is_some(), "{fault:?} was not found");
    }
}

struct Fleet {
    now_ms: u64,
    /// The first one never stops.
    hosts: Vec<Host>,
    brokers: Vec<Broker>,
    rng: Rng,
    /// A server has trouble once in this many steps.
    calm_steps: u64,
    /// Time in which any server was down or frozen, or had a bad disk. Grace periods pause meanwhile.
    trouble_ms: u64,
    story: Vec<String>,
}

fn run(seed: u64, fault: Option<Fault>) -> Result<(), String> {
    let mut fleet = Fleet::new(seed, fault);
    while fleet.now_ms < RUN_MS {
        fleet.step();
        fleet
            .check()
            .map_err(|why| format!("{}\nat {} ms: {why}", fleet.story.join("\n"), fleet.now_ms))?;
    }
    Ok(())
}

impl Fleet {
    fn new(seed: u64, fault: Option<Fault>) -> Self {
        let mut rng = Rng::new(seed, 0);
        let count = rng.between(3, 4) as usize;
        // No copies, copies among the troubled servers, or also from the one that never stops.
        let first_source = [count, 1, 1, 0][rng.below(4) as usize];
        let host = |index| {
            let sources = (first_source..count).filter(|other| index > 0 && *other != index);
            Host::new(sources.collect(), fault, Rng::new(seed, 10 + index as u64))
        };
        let broker = |index| Broker::new(index, count, Rng::new(seed, 100 + index as u64));
        Self {
            now_ms: 0,
            hosts: (0..count).map(host).collect(),
            brokers: (0..6).map(broker).collect(),
            calm_steps: [25, 60, 150][rng.below(3) as usize],
            rng,
            trouble_ms: 0,
            story: Vec::new(),
        }
    }

    fn step(&mut self) {
        self.now_ms += STEP_MS;
        let now_ms = self.now_ms;
        for index in 0..self.hosts.len() {
            // The others are a host's peers while it takes its step.
            let mut host = self.hosts.remove(index);
            let others = &self.hosts;
            host.step(now_ms, |other| &others[other - usize::from(other > index)]);
            self.hosts.insert(index, host);
        }
        for broker in &mut self.brokers {
            if let Some(event) = broker.step(now_ms, self.trouble_ms, &mut self.hosts) {
                self.story
                    .push(format!("{now_ms}: {} {event}", broker.addr));
            }
        }
        for index in 1..self.hosts.len() {
            self.hosts[index].save(now_ms);
            if self.rng.below(self.calm_steps) == 0 {
                self.make_trouble(index);
            }
        }
        if self.hosts.iter().any(Host::has_trouble) {
            self.trouble_ms += STEP_MS;
        }
    }

    fn make_trouble(&mut self, index: usize) {
        let seconds = match self.rng.below(20) {
            0 => self.rng.between(30, 200),
            1..=4 => self.rng.between(4, 29),
            _ => self.rng.between(1, 3),
        };
        let (host, until_ms) = (&mut self.hosts[index], self.now_ms + seconds * STEP_MS);
        let what = match self.rng.below(10) {
            0..=3 => host.kill(until_ms).then_some("is killed"),
            4..=6 => host.replace(until_ms).then_some("is replaced"),
            7 => host.freeze(self.now_ms, until_ms).then_some("is frozen"),
            8 => host
                .break_disk(Disk::Full, until_ms + 20_000)
                .then_some("has a full disk"),
            _ => host
                .break_disk(Disk::Hanging, until_ms + 20_000)
                .then_some("has a hanging disk"),
        };
        let line = |what| format!("{}: server {index} {what} for {seconds} s", self.now_ms);
        self.story.extend(what.map(line));
    }
}
