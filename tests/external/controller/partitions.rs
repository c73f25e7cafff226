//! Real brokers with their default timers, while the network drops the packets of single links.
//!
//! The controllers keep their links, and all programs reach the NameServers. Each test prints its figures
//! before it checks them, so `INTEROP_SERVER=java` shows those of Java's controller.

use std::fs;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use super::brokers::Brokers;
use super::failover::program;
use super::nodes::{CLAIM_ID, ELECT_MASTER, Nodes, about, exchange};
use super::with_release;
use crate::interop::network::{enter_own_network, run_command};
use crate::interop::peers::{Release, V5_3_3, V5_5_0};
use testkit::peer::Peer;
use testkit::process::say;

const DEFAULT_TIMERS: [&str; 8] = [
    "controllerHeartBeatTimeoutMills=10000",
    "syncBrokerMetadataPeriod=5000",
    "syncControllerMetadataPeriod=10000",
    "checkSyncStateSetPeriod=5000",
    "haSendHeartbeatInterval=5000",
    "haMaxTimeSlaveNotCatchup=15000",
    "syncFlushTimeout=5000",
    "slaveTimeout=3000",
];
const SECOND: Duration = Duration::from_secs(1);

/// The first and the last port of a program. The packet filter recognises the program's own connections
/// by its group id, which equals the first port.
#[derive(Clone, Copy)]
struct Host(u16, u16);

fn cut(a: Host, b: Host) {
    for (Host(gid, _), Host(first, last)) in [(a, b), (b, a)] {
        run_command(&format!(
            "iptables -A OUTPUT -p tcp --dport {first}:{last} -m owner --gid-owner {gid} -j CONNMARK --set-mark 1"
        ));
    }
}

struct Scene {
    nodes: Nodes,
    brokers: Brokers,
    leader: usize,
    master: usize,
}

impl Scene {
    fn run(release: Release, script: impl FnOnce(&mut Self)) {
        with_release(release, |peers, directory| {
            enter_own_network();
            run_command("iptables -A INPUT -m connmark --mark 1 -j DROP");
            let flags = ["-Dtls.server.mode=disabled", "-Dstream.pause=100"];
            let peers = &peers.with_flags(flags.map(str::to_owned).into());
            let mut nodes = Nodes::new(peers, directory, 3);
            nodes.uses_ports_as_gids = true;
            nodes.start_all(program());
            let servers = nodes.list(|node| node.name_server);
            let brokers = Brokers::start_with(peers, directory, &nodes, &servers, &DEFAULT_TIMERS);
            let (leader, master) = (nodes.wait_for_leader(), brokers.wait_for_sync(&nodes));
            script(&mut Self {
                nodes,
                brokers,
                leader,
                master,
            });
        });
    }

    /// The leader at the start, and its followers.
    fn controllers(&self) -> [Host; 3] {
        let ports =
            [0, 1, 2].map(|offset| self.nodes.all[(self.leader + offset) % 3].controller.port());
        ports.map(|port| Host(port, port))
    }

    fn broker(&self, index: usize) -> Host {
        let port = self.brokers.all[index].address.port();
        Host(port, port + 1)
    }

    /// One site has the leader and the slave, and the other has the followers and the master.
    fn split_sites(&self) {
        let [leader, first, second] = self.controllers();
        let (master, slave) = (self.broker(self.master), self.broker(1 - self.master));
        cut(master, leader);
        for host in [master, first, second] {
            cut(slave, host);
        }
    }

    /// Waits, and returns the longest time in which no send has succeeded.
    fn longest_outage(&mut self, duration: Duration) -> Duration {
        let start = Instant::now();
        let (mut acknowledged, mut since, mut longest) = (0, start, Duration::ZERO);
        while start.elapsed() < duration {
            let (sent, failed) = self.brokers.sends();
            longest = longest.max(since.elapsed());
            if sent > acknowledged + failed {
                (acknowledged, since) = (sent - failed, Instant::now());
            }
            sleep(SECOND / 10);
        }
        let test = thread::current();
        say(&format!(
            "{}: no send succeeded for {longest:.1?}",
            test.name().unwrap()
        ));
        longest
    }

    fn logged(&self, words: &str) -> usize {
        let logs = self
            .nodes
            .all
            .iter()
            .flat_map(|node| fs::read_to_string(node.log()));
        logs.map(|log| log.matches(words).count()).sum()
    }

    fn assert_no_loss(&mut self, handovers: usize) {
        assert_eq!(self.brokers.lost_messages().len(), 0);
        assert_eq!(self.logged("handing the leadership over"), handovers);
    }
}

#[test]
#[ignore = "manual: needs Java, root, iptables and minutes"]
fn master_that_loses_only_the_leader_loses_no_message() {
    Scene::run(V5_5_0, |scene| {
        cut(scene.broker(scene.master), scene.controllers()[0]);
        scene.longest_outage(60 * SECOND);
        scene.assert_no_loss(1);
    });
}

#[test]
#[ignore = "manual: needs Java, root, iptables and minutes"]
fn sends_resume_after_a_split_into_two_sites() {
    Scene::run(V5_3_3, |scene| {
        scene.split_sites();
        assert!(scene.longest_outage(120 * SECOND) <= 45 * SECOND);
        scene.assert_no_loss(1);
    });
}

#[test]
#[ignore = "manual: needs Java, root, iptables and minutes"]
fn pause_of_the_master_in_two_sites_loses_no_message() {
    Scene::run(V5_5_0, |scene| {
        scene.split_sites();
        scene.longest_outage(120 * SECOND);
        scene.brokers.all[scene.master].signal("STOP");
        sleep(5 * SECOND);
        scene.brokers.all[scene.master].signal("CONT");
        scene.longest_outage(20 * SECOND);
        scene.assert_no_loss(1);
    });
}

#[test]
#[ignore = "manual: needs Java, root, iptables and minutes"]
fn deaths_of_other_masters_do_not_delay_a_change_of_the_set() {
    Scene::run(V5_3_3, |scene| {
        thread::scope(|scope| {
            for number in 0..30 {
                let (nodes, leader) = (&scene.nodes, scene.leader);
                scope.spawn(move || simulate_master(nodes, leader, number));
            }
        });
        scene.brokers.all[1 - scene.master].kill();
        // After a change of the leader, the master would need up to 10 seconds just to find it.
        assert!(scene.longest_outage(30 * SECOND) < 10 * SECOND);
        scene.assert_no_loss(0);
    });
}

/// Sends heartbeats for 3 seconds, and for 0.3 seconds longer than the previous master.
fn simulate_master(nodes: &Nodes, leader: usize, number: usize) {
    let mut peers: Vec<_> = nodes
        .all
        .iter()
        .map(|node| Peer::connect(node.controller))
        .collect();
    let request = |code| about(code, "others", &format!("g{number}")).with("brokerId", "1");
    let claim = request(CLAIM_ID)
        .with("appliedBrokerId", "1")
        .with("registerCheckCode", "127.0.0.1:1;1");
    for step in [claim, request(ELECT_MASTER)] {
        assert_eq!(exchange(&mut peers[leader], &step).unwrap().code, 0);
    }
    let heartbeat = request(904).with("brokerAddr", "127.0.0.1:1");
    for _ in 0..10 + number {
        for peer in &mut peers {
            assert_eq!(exchange(peer, &heartbeat).unwrap().code, 0);
        }
        sleep(3 * SECOND / 10);
    }
}
