//! Three servers with controllers, two broker groups, and the operator's tools.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use super::firewall::Firewall;
use crate::controller::nodes::{GroupState, LIMIT, Nodes, Program, wait_slowly};
use crate::interop::broker::Broker;
use crate::interop::peers::Peers;
use crate::interop::shell::Shell;
use testkit::harness::{Ended, Home};
use testkit::ports::free_ports;
use testkit::process::wait_for;
use testkit::rng::Rng;

/// The name of the group in controller mode.
pub(super) const PAIR: &str = "pair";
/// An old master may need minutes to stop its services.
const SYNC_LIMIT: Duration = Duration::from_secs(300);
/// The timer wheel stays on, because a broker of 5.3.3 cannot delete topics without it.
const SETTINGS: [&str; 4] = [
    // By default, each broker needs half a CPU to flush that wheel, and three starve each other.
    "timerFlushIntervalMs=600000",
    "autoCreateTopicEnable=false",
    "messageIndexEnable=false",
    "reviveQueueNum=1",
];
const CONTROLLER_MODE: [&str; 8] = [
    "enableControllerMode=true",
    "brokerId=-1",
    "brokerRole=SLAVE",
    "syncBrokerMetadataPeriod=3000",
    "syncControllerMetadataPeriod=3000",
    "checkSyncStateSetPeriod=1000",
    "haSendHeartbeatInterval=1000",
    // Otherwise a change of roles can wait for the end of this interval.
    "transactionCheckInterval=3000",
];

pub(super) struct Cluster {
    pub(super) site: Site,
    pub(super) pair: [Member; 2],
    /// A master outside controller mode. No other broker has its topic `invoices`.
    pub(super) single: Broker,
    /// The topics to which applications send.
    pub(super) topics: BTreeSet<String>,
    pub(super) rng: Rng,
    operator: Shell,
}

pub(super) struct Member {
    pub(super) broker: Broker,
    pub(super) firewall: Firewall,
}

/// The servers, and all else that a new broker needs.
pub(super) struct Site {
    pub(super) peers: Peers,
    pub(super) nodes: Nodes,
    directory: PathBuf,
}

impl Site {
    pub(super) fn servers(&self) -> String {
        self.nodes.list(|node| node.name_server)
    }

    /// A master with an empty disk and a new address, which does not run yet.
    pub(super) fn new_broker(&self, name: &str) -> Broker {
        let [port] = free_ports();
        let home = self.directory.join(format!("{name}-{port}"));
        let mut broker = Broker::new(&self.peers, &home, port, self.nodes.all[0].name_server);
        name.clone_into(&mut broker.name);
        broker.configure(&SETTINGS);
        let servers = self.servers();
        broker.configure(&[&format!("brokerName={name}\nnamesrvAddr={servers}")]);
        broker
    }

    pub(super) fn new_member(&self) -> Member {
        let (broker, firewall) = (self.new_broker(PAIR), Firewall::start());
        let controllers = format!("controllerAddr={}", self.nodes.list(|node| node.controller));
        broker.configure(&CONTROLLER_MODE);
        broker.configure(&[&controllers, &firewall.setting()]);
        Member { broker, firewall }
    }

    /// Writes a launcher for the manual's script, because the jars come without one.
    fn install_mqadmin(&self) {
        let main = "org.apache.rocketmq.tools.command.MQAdminStartup";
        self.peers.make_home(&self.directory);
        let java = self.peers.java(main, 128, &self.directory, &[]);
        let args = java.get_args().map(|arg| format!("'{}'", arg.display()));
        let args = Vec::from_iter(args).join(" ");
        let path = self.directory.join("mqadmin");
        fs::write(&path, format!("#!/bin/sh\nexec java {args} \"$@\"\n")).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }
}

impl Cluster {
    pub(super) fn start(peers: &Peers, directory: &Path, rng: Rng) -> Self {
        let mut site = Site {
            // Each probe scans the timer wheel, which takes half a second without the optimizing compiler.
            peers: peers.with_flags(vec!["-XX:TieredStopAtLevel=4".to_owned()]),
            nodes: Nodes::new(peers, directory, 3),
            directory: directory.to_owned(),
        };
        site.install_mqadmin();
        site.nodes.start_all(Program::Ours);
        let source = directory.join("Operator.java");
        fs::write(&source, include_str!("Operator.java")).unwrap();
        let (source, home) = (source.to_str().unwrap(), directory.join("operator"));
        let mut operator = Shell::start_program(peers, source, "operator", &home, &[]);
        // The producers start here, so that their start does not count as time to settle.
        for node in &site.nodes.all {
            operator.ask(&format!("send {} orders", node.name_server), LIMIT);
        }
        let mut pair = [site.new_member(), site.new_member()];
        for member in &mut pair {
            member.broker.store_topic("orders");
            member.broker.start(&site.peers);
        }
        let mut single = site.new_broker("single");
        single.store_topics(&["orders", "invoices"]);
        single.start(&site.peers);
        Self {
            site,
            pair,
            single,
            topics: ["orders", "invoices"].map(String::from).into(),
            rng,
            operator,
        }
    }

    pub(super) fn new_name(&mut self, prefix: &str) -> String {
        format!("{prefix}-{}", self.rng.below(1_000_000))
    }

    /// Sends to each writable queue in the routes of each server, and returns the failures.
    pub(super) fn failed_sends(&mut self) -> Vec<String> {
        let topics = Vec::from_iter(self.topics.iter().cloned()).join(" ");
        let servers = Vec::from_iter(self.site.nodes.all.iter().map(|node| node.name_server));
        let send = |server| self.failed_sends_at(server, &topics);
        servers.into_iter().flat_map(send).collect()
    }

    /// The same for one server. Spaces separate the topics.
    pub(super) fn failed_sends_at(&mut self, server: SocketAddr, topics: &str) -> Vec<String> {
        self.operator.ask(&format!("send {server} {topics}"), LIMIT)
    }

    /// Runs a subcommand of `namesrv` against all servers.
    pub(super) fn namesrv(&self, line: &str) -> Ended {
        let servers = self.site.servers();
        let args = Vec::from_iter(line.split(' ').chain(["-n", &servers]));
        Home::at(&self.site.directory).run(&args)
    }

    #[track_caller]
    pub(super) fn expect_exit(&self, line: &str, code: i32) {
        let ended = self.namesrv(line);
        assert_eq!(ended.code, Some(code), "{line}: {ended:?}");
    }

    #[track_caller]
    pub(super) fn mqadmin(&mut self, line: &str) {
        let command = format!("admin {line} -n {}", self.site.servers());
        let output = retry_timeouts(|| self.operator.ask(&command, LIMIT).join("\n"));
        let has_failed = output.contains("Exception") || output.contains("usage:");
        assert!(!has_failed, "{line}: {output}");
    }

    /// Runs `save` or `load` of the manual's script.
    pub(super) fn broker_metadata(&self, verb: &str, master: SocketAddr) {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut script = Command::new(root.join("tuning/broker-metadata"));
        script
            .args([verb, &master.to_string(), "saved"])
            .current_dir(&self.site.directory)
            .env("MQADMIN", "./mqadmin")
            .env("NAMESRV_ADDR", self.site.servers());
        let ended = retry_timeouts(|| Ended::from(script.output().unwrap()));
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    /// Waits until the pair can fail over.
    pub(super) fn wait_for_sync(&self) -> GroupState {
        wait_for("both brokers are in sync", SYNC_LIMIT, || {
            thread::sleep(Duration::from_millis(500));
            let state = self.site.nodes.states(&[PAIR])?.remove(PAIR);
            state.filter(|state| state.master.is_some() && state.in_sync.len() == 2)
        })
    }

    /// The index of the master in `pair`, once the pair can fail over.
    pub(super) fn master(&self) -> usize {
        let state = self.wait_for_sync();
        let address = &state.members[&state.master.unwrap()];
        let is_master = |member: &Member| member.broker.address.to_string() == *address;
        self.pair.iter().position(is_master).unwrap()
    }
}

/// On a busy machine, mqadmin can spend its whole timeout on loading classes.
fn retry_timeouts<T: Debug>(mut run: impl FnMut() -> T) -> T {
    wait_slowly("mqadmin has a response", || {
        Some(run()).filter(|output| !format!("{output:?}").contains("RemotingTimeoutException"))
    })
}
