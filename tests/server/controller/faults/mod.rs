//! Three real controllers under kills, freezes, partitions, slow links and full or slow disks, while
//! brokers fail over. `history` has the promises that hold throughout, and `progress` the deadlines.

mod brokers;
mod disks;
mod history;
mod network;
mod progress;

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use super::{Member, Node, field, get_group, home_of, leader_of};
use crate::net::link::SetOnDrop;
use brokers::{Counts, GROUPS, Group, ask, controller_address};
use disks::{Disk, with_disks};
use network::{BROKERS, Network};
use testkit::harness::{Home, Server, TEST_TIMEOUT, binary, cores};
use testkit::process::wait_for;
use testkit::request::Request;
use testkit::requests::{no_route, route};
use testkit::rng::Rng;

const NODES: [usize; 3] = [0, 1, 2];

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill(usize),
    KillAll,
    Freeze(usize),
    FillDisk(usize),
    /// Brokers still reach the node.
    Isolate(usize),
    /// Drops the packets from the first host to the second.
    Cut(usize, usize),
    /// With the round trip in ms.
    SlowLink(usize, u64),
    /// With the time of a sync in ms.
    SlowDisk(usize, u64),
}

struct Trial<'a> {
    network: &'a Network,
    disks: &'a [Disk; 3],
    /// A killed server leaves its home.
    nodes: Vec<Result<Server, Home>>,
    /// The program with which a node starts.
    program: &'a str,
    groups: &'a [Group],
    claimed: &'a Mutex<Vec<String>>,
    done: &'a AtomicBool,
}

impl Trial<'_> {
    fn inject(&mut self, fault: Fault) {
        println!("{fault:?}");
        match fault {
            Fault::Kill(node) => {
                let home = self
                    .nodes
                    .remove(node)
                    .map_or_else(|home| home, Server::kill);
                self.nodes.insert(node, Err(home));
            }
            Fault::KillAll => {
                // They must die at the same moment of the protocol.
                self.nodes
                    .iter()
                    .flatten()
                    .for_each(|node| node.signal("STOP"));
                NODES
                    .into_iter()
                    .for_each(|node| self.inject(Fault::Kill(node)));
            }
            Fault::Freeze(node) => self.nodes[node].iter().for_each(|node| node.signal("STOP")),
            Fault::FillDisk(node) => self.disks[node].fill(),
            Fault::Isolate(node) => {
                for other in NODES {
                    self.network.cut(node, other);
                    self.network.cut(other, node);
                }
            }
            Fault::Cut(from, to) => self.network.cut(from, to),
            Fault::SlowLink(node, ms) => self.network.slow_down(node, Duration::from_millis(ms)),
            Fault::SlowDisk(node, ms) => self.disks[node].delay_syncs(ms),
        }
    }

    /// Thaws and starts the nodes. One that has ended by itself fails the test.
    fn revive(&mut self) {
        let revive = |(host, node): (usize, Result<Server, Home>)| {
            let start = |home: Home| {
                let mut command = home.command_in(r#"exec "$PROGRAM" "$@""#);
                command
                    .env("PROGRAM", self.program)
                    .envs(self.disks[host].environment());
                self.network.on(host, || Server::run(home, command))
            };
            let server = node.unwrap_or_else(start);
            server.signal("CONT");
            assert_eq!(server.connect().ask(&route("t")), no_route("t"));
            Ok(server)
        };
        let nodes = std::mem::take(&mut self.nodes);
        self.nodes = nodes.into_iter().enumerate().map(revive).collect();
    }

    fn heal(&mut self) {
        self.network.heal();
        self.disks.iter().for_each(Disk::free);
        self.disks.iter().for_each(|disk| disk.delay_syncs(0));
        self.revive();
    }

    fn wait_for<T>(&self, what: &str, mut look: impl FnMut() -> Option<T>) -> T {
        wait_for(what, 4 * TEST_TIMEOUT, || {
            assert!(!self.done.load(Relaxed), "a check has failed");
            sleep(Duration::from_millis(20));
            look()
        })
    }

    fn leader(&self, except: Option<usize>) -> usize {
        let leads = |node: &usize| {
            let answer = ask(*node, &Request::new(1005));
            answer.is_some_and(|answer| field(&answer, "isLeader") == Some("true"))
        };
        let candidates = NODES.into_iter().filter(|node| Some(*node) != except);
        self.wait_for("a leader", || candidates.clone().find(leads))
    }

    fn total(&self, counter: fn(&Counts) -> &AtomicU64) -> u64 {
        let counters = self.groups.iter().map(|group| counter(&group.counts));
        counters.map(|counter| counter.load(Relaxed)).sum()
    }

    /// Waits until every group was read and something was changed, and checks all claims.
    fn check_progress(&self) {
        let reads = || {
            self.groups
                .iter()
                .map(|group| group.counts.reads.load(Relaxed))
        };
        let old_reads: Vec<_> = reads().collect();
        let old_changes = self.total(|counts| &counts.set_changes);
        self.wait_for("progress", || {
            let has_read = reads().zip(&old_reads).all(|(new, old)| new > *old);
            (has_read && self.total(|counts| &counts.set_changes) > old_changes).then_some(())
        });
        let claimed = self.claimed.lock().unwrap().clone();
        self.wait_for("the claims", || {
            brokers::check_claims(self.leader(None), &claimed).then_some(())
        });
    }

    fn finish(&mut self) {
        self.unsettle();
        self.heal();
        self.check_progress();
        self.wait_for("failovers", || {
            let has_failed_over = self.total(|counts| &counts.new_masters) >= 3;
            (has_failed_over && self.total(|counts| &counts.notices) > 0).then_some(())
        });
        println!(
            "{} reads, {} set changes, {} new masters, {} notices, {} claims",
            self.total(|counts| &counts.reads),
            self.total(|counts| &counts.set_changes),
            self.total(|counts| &counts.new_masters),
            self.total(|counts| &counts.notices),
            self.claimed.lock().unwrap().len(),
        );
    }
}

fn run_trial(seed: u64, script: impl FnOnce(&mut Trial<'_>) + Send) {
    run_trial_of(binary(), seed, script);
}

fn run_trial_of(program: &str, seed: u64, script: impl FnOnce(&mut Trial<'_>) + Send) {
    let network = Network::new();
    let groups: Vec<_> = network.on(BROKERS, || (0..GROUPS).map(Group::new).collect());
    let (claimed, done) = (Mutex::default(), AtomicBool::new(false));
    let (network, groups, claimed, done) = (&network, &groups[..], &claimed, &done);
    let run = |disks: [Disk; 3]| {
        let home = |node: usize| {
            let store = ("controllerStorePath", disks[node].path());
            let settings = [store, ("namesrv.cores", &cores(1))];
            Err(home_of(node, &NODES.map(controller_address), &settings))
        };
        let mut trial = Trial {
            network,
            disks: &disks,
            nodes: NODES.map(home).into(),
            program,
            groups,
            claimed,
            done,
        };
        let mut tasks: Vec<Box<dyn FnOnce() + Send + '_>> = Vec::new();
        for host in 0..=BROKERS {
            tasks.push(Box::new(move || network.forward(host, done)));
        }
        for node in NODES {
            tasks.push(Box::new(move || {
                brokers::send_heartbeats(node, groups, done)
            }));
        }
        for (purpose, group) in (2..).zip(groups) {
            tasks.push(Box::new(move || group.run(Rng::new(seed, purpose), done)));
            tasks.push(Box::new(move || group.listen(done)));
        }
        let claims = Rng::new(seed, 1);
        tasks.push(Box::new(move || {
            brokers::claim_groups(claims, claimed, done)
        }));
        thread::scope(|scope| {
            // The first thread that ends or panics ends the others.
            let _done = SetOnDrop(done);
            for task in tasks {
                scope.spawn(|| {
                    let _done = SetOnDrop(done);
                    task();
                });
            }
            trial.revive();
            trial.check_progress();
            script(&mut trial);
            trial.finish();
        });
    };
    network.on(BROKERS, || with_disks(run));
}

#[test]
#[ignore = "root: makes network namespaces and mounts small file systems"]
fn promises_hold_under_each_kind_of_fault() {
    run_trial(1, |trial| {
        let old = trial.leader(None);
        trial.inject(Fault::Isolate(old));
        let new = trial.leader(Some(old));
        trial.check_progress();
        // After the restart, one of the two nodes with the newest changes has a full disk.
        trial.inject(Fault::Freeze(new));
        trial.inject(Fault::FillDisk(new));
        trial.inject(Fault::KillAll);
        trial.network.heal();
        trial.revive();
        trial.check_progress();
    });
}

fn random_fault(victim: usize, rng: &mut Rng) -> Fault {
    let other = (victim + 1 + rng.below(3) as usize) % (BROKERS + 1);
    match rng.below(8) {
        0 => Fault::Kill(victim),
        1 => Fault::Freeze(victim),
        2 => Fault::FillDisk(victim),
        3 => Fault::Isolate(victim),
        4 => Fault::Cut(victim, other),
        5 => Fault::Cut(other, victim),
        6 => Fault::SlowLink(victim, rng.below(3000)),
        _ => Fault::SlowDisk(victim, rng.below(4000)),
    }
}

#[test]
#[ignore = "manual: takes minutes; needs root; FAULTS_SECONDS=600 runs longer, FAULTS_SEED=2 chooses other faults"]
fn promises_hold_under_random_faults() {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let (seed, seconds) = (setting("FAULTS_SEED", 1), setting("FAULTS_SECONDS", 300));
    let mut rng = Rng::new(seed, 0);
    run_trial(seed, |trial| {
        let end = Instant::now() + Duration::from_secs(seconds);
        while Instant::now() < end {
            // A majority outlasts any fault of one node.
            trial.settle();
            let victim = if rng.percent(70) {
                trial.leader(None)
            } else {
                rng.below(3) as usize
            };
            trial.inject(random_fault(victim, &mut rng));
            sleep(Duration::from_millis(rng.below(6000)));
            trial.fail_over(progress::ONE_SICK_NODE);
            trial.heal();
            trial.unsettle();

            let mut victim = trial.leader(None);
            for _ in 0..rng.between(1, 3) {
                trial.inject(if rng.percent(10) {
                    Fault::KillAll
                } else {
                    random_fault(victim, &mut rng)
                });
                sleep(Duration::from_millis(rng.below(6000)));
                victim = rng.below(3) as usize;
            }
            trial.heal();
            trial.check_progress();
        }
    });
}

#[test]
#[ignore = "root: mounts a small file system"]
fn full_disk_acknowledges_nothing_until_there_is_space() {
    with_disks(|[disk]| {
        let node = Node::start(&[("controllerStorePath", disk.path())]);
        disk.fill();
        // The store's file has some free pages.
        let claim = |number: &u32| node.ask(&Member::new(&format!("k{number}"), 1).claim_id());
        let refused = (0..10_000).find(|number| claim(number).code != 0).unwrap();
        node.server
            .wait_for_log(&["ERROR", "No space left", "Free some space"]);
        assert!(!node.is_leader());
        assert_ne!(claim(&refused).code, 0);
        assert_eq!(node.server.connect().ask(&route("t")), no_route("t"));
        disk.free();
        leader_of(&[&node]);
        assert_eq!(claim(&refused).code, 0);
        for number in 0..=refused {
            assert_eq!(node.ask(&get_group(&format!("k{number}"))).code, 0);
        }
    });
}
