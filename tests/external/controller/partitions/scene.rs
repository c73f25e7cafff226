//! Controllers, a real master and slave with a producer, and a packet filter between them.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use crate::controller::brokers::{Brokers, DEFAULT_TIMERS};
use crate::controller::failover::program;
use crate::controller::nodes::{CLAIM_ID, ELECT_MASTER, Nodes, Response, about, exchange};
use crate::controller::with_release;
use crate::interop::CLUSTER;
use crate::interop::broker::Broker;
use crate::interop::network::{enter_own_network, run_command};
use crate::interop::peers::Release;
use testkit::peer::Peer;
use testkit::process::say;
use testkit::request::Request;

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// Sets of controllers, with the bits in the order of [`Scene::controllers`].
pub(super) const LEADER: u8 = 1;
pub(super) const FOLLOWERS: u8 = !LEADER;

/// The first and the last port of a program. The packet filter recognises the program's own connections
/// by its group id, which equals the first port.
#[derive(Clone, Copy)]
pub(super) struct Host(u16, u16);

impl Host {
    pub(super) fn of(broker: &Broker) -> Self {
        Self(broker.address.port(), broker.address.port() + 1)
    }
}

fn filter(action: &str, Host(gid, _): Host, Host(first, last): Host) {
    run_command(&format!(
        "iptables {action} OUTPUT -p tcp --dport {first}:{last} -m owner --gid-owner {gid} -j CONNMARK --set-mark 1"
    ));
}

pub(super) fn cut(a: Host, b: Host) {
    filter("-A", a, b);
    filter("-A", b, a);
}

/// Only the connections that `from` opens fail, as behind a firewall.
pub(super) fn block(from: Host, to: Host) {
    filter("-A", from, to);
}

/// New connections work again. Those that have sent a packet during the cut stay half-open.
pub(super) fn repair(a: Host, b: Host) {
    filter("-D", a, b);
    filter("-D", b, a);
}

/// With `-A`, the connections that `from` opens are reset at its own end, so `to` sees only silence. Unlike
/// after a cut, `from` connects again soon after `-D`.
pub(super) fn reject(action: &str, Host(gid, _): Host, Host(first, last): Host) {
    run_command(&format!(
        "iptables {action} OUTPUT -p tcp --dport {first}:{last} -m owner --gid-owner {gid} -j REJECT --reject-with tcp-reset"
    ));
}

/// What a test may change of the usual scene.
#[derive(Clone, Copy)]
pub(super) struct Setup<'a> {
    pub(super) release: Release,
    pub(super) controllers: usize,
    pub(super) route_poll_ms: u32,
    pub(super) broker_settings: &'a [&'a str],
    /// The brokers restart before the first message, so they do not store their master's epoch.
    pub(super) restarts_early: bool,
}

impl Setup<'_> {
    pub(super) fn of(release: Release) -> Self {
        Self {
            release,
            controllers: 3,
            route_poll_ms: 1000,
            broker_settings: &[],
            restarts_early: false,
        }
    }

    /// The producer polls its route as rarely as by default.
    pub(super) fn with_default_poll(release: Release) -> Self {
        Self {
            route_poll_ms: 30_000,
            ..Self::of(release)
        }
    }
}

pub(super) struct Scene {
    pub(super) nodes: Nodes,
    pub(super) brokers: Brokers,
    pub(super) leader: usize,
    pub(super) master: usize,
}

impl Scene {
    pub(super) fn run(setup: Setup<'_>, script: impl FnOnce(&mut Self)) {
        with_release(setup.release, |peers, directory| {
            enter_own_network();
            run_command("iptables -A INPUT -m connmark --mark 1 -j DROP");
            let flags = [
                "-Dtls.server.mode=disabled",
                "-Dstream.pause=100",
                &format!("-Dpoll.ms={}", setup.route_poll_ms),
            ];
            let peers = &peers.with_flags(flags.map(str::to_owned).into());
            let mut nodes = Nodes::new(peers, directory, setup.controllers);
            nodes.uses_ports_as_gids = true;
            nodes.start_all(program());
            let servers = nodes.list(|node| node.name_server);
            let settings = [&DEFAULT_TIMERS, setup.broker_settings].concat();
            let mut brokers = Brokers::start_idle(peers, directory, &nodes, &servers, &settings);
            if setup.restarts_early {
                let master = brokers.wait_for_sync(&nodes);
                brokers.kill_both();
                brokers.restart(master);
                brokers.wait_for_state(&nodes, "a new epoch", |it| {
                    it.master.is_some() && it.master_epoch > 1
                });
                brokers.restart(1 - master);
                brokers.wait_for_sync(&nodes);
                assert!(brokers.all[master].logged("append failed") > 0);
            }
            brokers.start_producer();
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
    pub(super) fn node_indexes(&self) -> impl Iterator<Item = usize> {
        let count = self.nodes.all.len();
        (0..count).map(move |offset| (self.leader + offset) % count)
    }

    /// In the order of [`Self::node_indexes`].
    pub(super) fn controllers(&self) -> Vec<Host> {
        let ports = self
            .node_indexes()
            .map(|index| self.nodes.all[index].controller.port());
        ports.map(|port| Host(port, port)).collect()
    }

    pub(super) fn broker(&self, index: usize) -> Host {
        Host::of(&self.brokers.all[index])
    }

    /// One site has the leader and the broker with this index. The other has the followers and the other broker.
    pub(super) fn split_sites(&self, with_leader: usize) {
        let controllers = self.controllers();
        let (near, far) = (self.broker(with_leader), self.broker(1 - with_leader));
        cut(far, controllers[0]);
        for host in controllers[1..].iter().chain([&far]) {
            cut(near, *host);
        }
    }

    /// Starts a broker of another group, whose first broker is the master. Returns the set of controllers
    /// that get its heartbeats, which end when the set is dropped.
    pub(super) fn simulate(&self, group: &str, id: &str) -> Arc<AtomicU8> {
        let connect = |index: usize| Peer::connect(self.nodes.all[index].controller);
        let mut peers: Vec<_> = self.node_indexes().map(connect).collect();
        let heartbeat = join_group(&mut peers[0], group, id);
        let heard_by = Arc::new(AtomicU8::new(LEADER | FOLLOWERS));
        let weak = Arc::downgrade(&heard_by);
        thread::spawn(move || {
            while let Some(heard_by) = weak.upgrade().map(|it| it.load(Relaxed)) {
                for (index, peer) in peers.iter_mut().enumerate() {
                    if heard_by >> index & 1 == 1 {
                        exchange(peer, &heartbeat);
                    }
                }
                sleep(SECOND);
            }
        });
        heard_by
    }

    /// Adds simulated pairs, and lets the leadership grow old. Each master and its slave then reach only these
    /// controllers, so that no node hears all masters. The result keeps the pairs alive.
    pub(super) fn add_split_pairs(&self, pairs: usize, heard_by: [u8; 2]) -> Vec<Arc<AtomicU8>> {
        let groups = (0..pairs).map(|number| format!("other-{number}"));
        let brokers: Vec<_> = groups
            .flat_map(|group| ["1", "2"].map(|id| self.simulate(&group, id)))
            .collect();
        sleep(35 * SECOND);
        for (broker, controllers) in brokers.iter().zip(heard_by.into_iter().cycle()) {
            broker.store(controllers, Relaxed);
        }
        brokers
    }

    /// Waits, and returns the longest time in which no send has succeeded.
    pub(super) fn longest_outage(&mut self, duration: Duration) -> Duration {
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

    /// Sends the request of `mqadmin electMaster` for a slave of the sync-state set.
    pub(super) fn designate_slave(&self) -> Response {
        let state = self.brokers.state(&self.nodes).unwrap();
        let slave = state.in_sync.iter().find(|id| Some(**id) != state.master);
        let election = about(ELECT_MASTER, CLUSTER, self.brokers.name())
            .with("brokerId", &slave.unwrap().to_string())
            .with("designateElect", "true");
        self.nodes.all[self.leader].ask(&election).unwrap()
    }

    pub(super) fn logged(&self, words: &str) -> usize {
        let logs = self
            .nodes
            .all
            .iter()
            .flat_map(|node| fs::read_to_string(node.log()));
        logs.map(|log| log.matches(words).count()).sum()
    }

    /// No message is lost, and neither the leader nor the master has changed.
    pub(super) fn assert_no_loss(&mut self) {
        assert_eq!(self.brokers.lost_messages().len(), 0);
        assert_eq!(self.logged("handing the leadership over"), 0);
        let state = self.brokers.state(&self.nodes).unwrap();
        assert_eq!(self.brokers.master(&state), Some(self.master));
    }
}

/// Claims the id, makes the first broker the master, and returns the broker's heartbeat.
pub(super) fn join_group(leader: &mut Peer, group: &str, id: &str) -> Request {
    let request = |code| about(code, "others", group).with("brokerId", id);
    let claim = request(CLAIM_ID)
        .with("appliedBrokerId", id)
        .with("registerCheckCode", "127.0.0.1:1;1");
    for step in [claim]
        .into_iter()
        .chain((id == "1").then(|| request(ELECT_MASTER)))
    {
        assert_eq!(exchange(leader, &step).unwrap().code, 0);
    }
    request(904).with("brokerAddr", "127.0.0.1:1")
}
