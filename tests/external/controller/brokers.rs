//! A master and a slave in controller mode, and a producer that sends to them all the time.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use super::nodes::{GroupState, LIMIT, Nodes, wait_slowly};
use crate::interop::CLUSTER;
use crate::interop::broker::Broker;
use crate::interop::peers::Peers;
use crate::interop::shell::Shell;
use testkit::ports::free_ports;
use testkit::process::{poll, say};

/// Every broker has this topic from its start, so no slave has to copy it first.
const TOPIC: &str = CLUSTER;
/// A new master needs a moment to make its last messages readable.
const READ_LIMIT: Duration = Duration::from_secs(20);
/// A starting broker that has found no controller, or got no role, tries again after this time.
pub(super) const START_RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Controller mode, short timers, and no features that only slow down a start.
const SETTINGS: [&str; 15] = [
    "brokerId=-1",
    "brokerRole=SLAVE",
    "enableControllerMode=true",
    "allAckInSyncStateSet=true",
    "controllerHeartBeatTimeoutMills=6000",
    "syncBrokerMetadataPeriod=1000",
    "syncControllerMetadataPeriod=1000",
    "checkSyncStateSetPeriod=1000",
    "haSendHeartbeatInterval=1000",
    "haMaxTimeSlaveNotCatchup=6000",
    "syncFlushTimeout=2000",
    "slaveTimeout=2000",
    "timerWheelEnable=false",
    "messageIndexEnable=false",
    "reviveQueueNum=1",
];
/// These undo the short timers.
pub(super) const DEFAULT_TIMERS: [&str; 8] = [
    "controllerHeartBeatTimeoutMills=10000",
    "syncBrokerMetadataPeriod=5000",
    "syncControllerMetadataPeriod=10000",
    "checkSyncStateSetPeriod=5000",
    "haSendHeartbeatInterval=5000",
    "haMaxTimeSlaveNotCatchup=15000",
    "syncFlushTimeout=5000",
    "slaveTimeout=3000",
];

pub(super) struct Brokers {
    peers: Peers,
    pub(super) all: [Broker; 2],
    client: Shell,
    name_servers: String,
    directory: PathBuf,
    /// The settings that all brokers of the group have.
    settings: Vec<String>,
    /// The last state that a controller has reported.
    seen: RefCell<Option<GroupState>>,
    /// The number of producers so far. Each has its own message bodies.
    producers: usize,
    /// The last report of the producer, once it has stopped.
    final_report: Option<Vec<String>>,
}

impl Brokers {
    /// Starts both brokers and the producer, and waits until messages flow.
    pub(super) fn start(peers: &Peers, directory: &Path, nodes: &Nodes) -> Self {
        let servers = nodes.list(|node| node.name_server);
        Self::start_with(peers, directory, nodes, &servers, &[])
    }

    /// The same with other NameServers, and more settings for the brokers.
    pub(super) fn start_with(
        peers: &Peers,
        directory: &Path,
        nodes: &Nodes,
        servers: &str,
        more: &[&str],
    ) -> Self {
        let mut brokers = Self::start_idle(peers, directory, nodes, servers, more);
        brokers.start_producer();
        brokers
    }

    /// The same without a producer.
    pub(super) fn start_idle(
        peers: &Peers,
        directory: &Path,
        nodes: &Nodes,
        servers: &str,
        more: &[&str],
    ) -> Self {
        let controllers = format!("controllerAddr={}", nodes.list(|node| node.controller));
        let settings = SETTINGS.iter().chain(more).map(ToString::to_string);
        let settings: Vec<_> = settings
            .chain([controllers, format!("namesrvAddr={servers}")])
            .collect();
        let mut all =
            free_ports::<2>().map(|port| configured(peers, directory, port, nodes, &settings));
        thread::scope(|scope| {
            for broker in &mut all {
                scope.spawn(|| broker.start(peers));
            }
        });
        let flags = ["-Dsend.retries=0"];
        let brokers = Self {
            peers: peers.clone(),
            all,
            client: Shell::start(peers, "producer", &directory.join("client"), &flags),
            name_servers: servers.to_owned(),
            directory: directory.to_owned(),
            settings,
            seen: RefCell::default(),
            producers: 0,
            final_report: None,
        };
        brokers.wait_for_sync(nodes);
        brokers
    }

    /// The messages of earlier producers no longer count.
    pub(super) fn start_producer(&mut self) {
        self.final_report = None;
        wait_slowly("the producer has a route", || {
            // A producer that finds no route keeps its group's name, so each try needs another.
            self.producers += 1;
            let (servers, prefix) = (&self.name_servers, self.body_prefix());
            let stream = format!("stream {servers} {TOPIC} producer-{prefix} {prefix}");
            self.client.try_ask(&stream, LIMIT).ok()
        });
        self.wait_for_messages();
    }

    fn body_prefix(&self) -> String {
        format!("m{}-", self.producers)
    }

    /// A broker at another address with an empty store. It does not run yet.
    pub(super) fn new_host(&self, nodes: &Nodes) -> Broker {
        let [port] = free_ports();
        configured(&self.peers, &self.directory, port, nodes, &self.settings)
    }

    /// A broker at another address with a copy of this one's store. It does not run yet.
    pub(super) fn copy_of(&self, index: usize, nodes: &Nodes) -> Broker {
        let copy = self.new_host(nodes);
        copy.copy_store_of(&self.all[index]);
        copy
    }

    /// Gives a stopped broker a new address, as a pod gets one when it restarts.
    pub(super) fn move_to_new_address(&mut self, index: usize, nodes: &Nodes) {
        self.all[index] = self.copy_of(index, nodes);
    }

    /// Kills both brokers before either can notice the other's death.
    pub(super) fn kill_both(&mut self) {
        self.all.iter().for_each(|it| it.signal("STOP"));
        self.all.iter_mut().for_each(Broker::kill);
    }

    /// Call this after a clean, because the next state need not follow from the last one.
    pub(super) fn forget_state(&self) {
        self.seen.take();
    }

    /// Starts a third broker with these further settings, and waits until it is in sync.
    pub(super) fn add_slave(&self, nodes: &Nodes, more: &[&str]) -> Broker {
        let mut broker = self.new_host(nodes);
        broker.configure(more);
        broker.start(&self.peers);
        self.wait_for_state(nodes, "three brokers are in sync", |it| {
            it.in_sync.len() == 3
        });
        broker
    }

    pub(super) fn name(&self) -> &str {
        &self.all[0].name
    }

    pub(super) fn restart(&mut self, index: usize) {
        self.all[index].start(&self.peers);
    }

    /// Starts both brokers while no controller runs, and freezes them. After `CONT`, a broker registers within about
    /// a second, however long its JVM has needed to start.
    pub(super) fn restart_frozen(&mut self) {
        thread::scope(|scope| {
            for broker in &mut self.all {
                scope.spawn(|| {
                    broker.start(&self.peers);
                    broker.signal("STOP");
                });
            }
        });
        thread::sleep(START_RETRY_PAUSE);
    }

    /// The group's state, which must follow from the last one: epochs never fall, and each epoch has
    /// one master.
    pub(super) fn state(&self, nodes: &Nodes) -> Option<GroupState> {
        let state = nodes.states(&[self.name()])?.remove(self.name());
        if let Some(old) = self.seen.replace(state.clone()) {
            let new = state.as_ref().expect("the controller has lost the group");
            let follows = (new.master_epoch > old.master_epoch
                || (new.master_epoch, new.master) == (old.master_epoch, old.master))
                && (new.set_epoch > old.set_epoch
                    || (new.set_epoch, &new.in_sync) == (old.set_epoch, &old.in_sync));
            assert!(follows, "{new:?} after {old:?}");
        }
        state
    }

    pub(super) fn wait_for_state(
        &self,
        nodes: &Nodes,
        what: &str,
        is_reached: impl Fn(&GroupState) -> bool,
    ) -> GroupState {
        wait_slowly(what, || self.state(nodes).filter(&is_reached))
    }

    /// The index of the master in [`Brokers::all`].
    pub(super) fn master(&self, state: &GroupState) -> Option<usize> {
        let address = &state.members[&state.master?];
        let mut brokers = self.all.iter();
        brokers.position(|broker| broker.address.to_string() == *address)
    }

    /// Waits until a failover is possible, and returns the index of the master.
    pub(super) fn wait_for_sync(&self, nodes: &Nodes) -> usize {
        let state = self.wait_for_state(nodes, "both brokers are in sync", |state| {
            state.master.is_some() && state.in_sync.len() == 2
        });
        self.master(&state).unwrap()
    }

    pub(super) fn wait_for_master(&self, nodes: &Nodes, index: usize) {
        self.wait_for_state(nodes, &format!("broker {index} is master"), |state| {
            self.master(state) == Some(index)
        });
    }

    /// Waits until 50 more messages are acknowledged.
    pub(super) fn wait_for_messages(&mut self) {
        self.wait_for_acknowledgements(50);
    }

    pub(super) fn wait_for_acknowledgements(&mut self, count: usize) {
        let wanted = self.acknowledged() + count;
        wait_slowly("messages are acknowledged", || {
            (self.acknowledged() >= wanted).then_some(())
        });
    }

    pub(super) fn acknowledged(&mut self) -> usize {
        let (sent, failed) = self.sends();
        sent.saturating_sub(failed)
    }

    /// The numbers of all sends so far, and of those that have failed.
    pub(super) fn sends(&mut self) -> (usize, usize) {
        match &self.final_report {
            Some(report) => counts(&report[0]),
            None => counts(&self.client.ask("progress", LIMIT)[0]),
        }
    }

    /// Freezes the master until the slave has taken over and accepts messages. No broker restarts.
    pub(super) fn fail_over_by_freeze(&mut self, nodes: &Nodes) {
        let master = self.wait_for_sync(nodes);
        self.all[master].signal("STOP");
        self.wait_for_master(nodes, 1 - master);
        self.wait_for_messages();
        self.all[master].signal("CONT");
        self.wait_for_sync(nodes);
    }

    /// Runs mqadmin with these arguments, and returns what it prints.
    pub(super) fn admin(&mut self, arguments: &str) -> String {
        let command = format!("admin {arguments}");
        self.client.ask(&command, LIMIT).join("\n")
    }

    pub(super) fn stop_producer(&mut self) {
        self.final_report = Some(self.client.ask("stop", LIMIT));
    }

    /// Stops the producer, and returns the acknowledged messages that the master does not have.
    pub(super) fn lost_messages(&mut self) -> BTreeSet<String> {
        let report = self.final_report.take();
        let report = report.unwrap_or_else(|| self.client.ask("stop", LIMIT));
        let (sent, failed) = counts(&report[0]);
        let prefix = self.body_prefix();
        let mut acknowledged: BTreeSet<_> = (0..sent).map(|it| format!("{prefix}{it}")).collect();
        for failure in &report[1..] {
            assert!(
                acknowledged.remove(failure.split(' ').next().unwrap()),
                "{failure}"
            );
        }
        let count = acknowledged.len();
        let read = format!("read {} {TOPIC}", self.name_servers);
        let mut missing = BTreeSet::new();
        poll(READ_LIMIT, || {
            let stored = wait_slowly("the topic is read", || {
                self.client.try_ask(&read, LIMIT).ok()
            });
            missing = &acknowledged - &stored.into_iter().collect();
            missing.is_empty().then_some(())
        });
        say(&format!(
            "   {count} messages were acknowledged, {} of them are lost; {failed} sends failed",
            missing.len()
        ));
        missing
    }
}

fn configured(
    peers: &Peers,
    directory: &Path,
    port: u16,
    nodes: &Nodes,
    settings: &[String],
) -> Broker {
    let home = directory.join(format!("broker-{port}"));
    let mut broker = Broker::new(peers, &home, port, nodes.all[0].name_server);
    broker.gid = nodes.uses_ports_as_gids.then_some(port.into());
    broker.configure(&Vec::from_iter(settings.iter().map(String::as_str)));
    broker
}

/// Parses "SENT FAILED".
fn counts(line: &str) -> (usize, usize) {
    let (sent, failed) = line.split_once(' ').unwrap();
    (sent.parse().unwrap(), failed.parse().unwrap())
}
