//! Our server, two masters of different groups, and a terminal for `mqadmin`.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

use serde_json::Value;

use crate::interop::broker::{Broker, REGISTER_LIMIT};
use crate::interop::peers::Peers;
use crate::interop::probe::STANDARD;
use crate::interop::recipe::Terminal;
use crate::interop::server::Server;
use testkit::ports::free_ports;
use testkit::process::wait_for;

pub(super) const SOURCE: &str = "source";
pub(super) const TARGET: &str = "target";

pub(super) struct Masters {
    pub(super) source: Broker,
    pub(super) target: Broker,
    pub(super) terminal: Terminal,
    terminal_home: PathBuf,
    pub(super) server: Server,
}

impl Masters {
    pub(super) fn start(peers: &Peers, directory: &Path, settings: &[&str]) -> Self {
        let [port, source_port, target_port] = free_ports();
        let server = Server::start_with(&[], &directory.join("server"), port, "");
        let mut brokers = [(SOURCE, source_port), (TARGET, target_port)].map(|(name, port)| {
            let mut broker = Broker::new(peers, &directory.join(name), port, server.address());
            name.clone_into(&mut broker.name);
            broker.configure(&[&format!("brokerName={name}")]);
            broker.configure(&["messageIndexEnable=false", "reviveQueueNum=1"]);
            broker.configure(settings);
            broker
        });
        thread::scope(|scope| {
            for broker in &mut brokers {
                scope.spawn(|| broker.start(peers));
            }
        });
        let [source, target] = brokers;
        let terminal_home = directory.join("terminal");
        let terminal = Terminal::start(peers, &terminal_home, &server.address().to_string());
        let masters = Self {
            source,
            target,
            terminal,
            terminal_home,
            server,
        };
        for name in [SOURCE, TARGET] {
            masters.wait_for_route(name, name);
        }
        masters
    }

    pub(super) fn wait_for_route(&self, topic: &str, broker: &str) {
        wait_for(&format!("{broker} has {topic}"), REGISTER_LIMIT, || {
            let route = self.server.probe().route(topic, STANDARD).body;
            route.contains(broker).then_some(())
        });
    }

    /// A topic's configuration, as `mqadmin exportMetadata -t` has written it into `folder`.
    pub(super) fn exported_topic(&self, folder: &str, topic: &str) -> Value {
        let file = self.terminal_home.join(folder).join("topic.json");
        let topics: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
        topics["topicConfigTable"][topic].clone()
    }
}
