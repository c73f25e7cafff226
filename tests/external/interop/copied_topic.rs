//! Follows "Create a topic on another broker" of `docs/brokers.md`.
//!
//! Goal: the copy serves the topic's clients as the original did. Method: `drain` refuses because
//! only one broker has the topic. The test follows the recipe, drains that broker, and then passes
//! messages through the other.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use serde_json::json;

use crate::interop::masters::{Masters, SOURCE, TARGET};
use crate::interop::peers::Peers;
use crate::interop::proxy::Proxy;
use crate::interop::recipe::{self, LIMIT};
use testkit::harness::{Ended, Home};
use testkit::process::poll;

const RECIPE: &str = "Create a topic on another broker";
/// The topic and the consumer group of the page's example.
const TOPIC: &str = "invoices";
const GROUP: &str = "billing";
const MESSAGES: usize = 40;

impl Masters {
    /// Only the source has the topic, which is for delayed messages.
    fn with_topic(peers: &Peers, directory: &Path, settings: &[&str]) -> Self {
        let mut masters = Self::start(peers, directory, settings);
        masters.create_at_source(TOPIC, "-a +message.type=DELAY");
        masters
    }

    fn create_at_source(&mut self, topic: &str, options: &str) {
        let source = self.source.address;
        self.terminal.run(&format!(
            "mqadmin updateTopic -b {source} -t {topic} {options}"
        ));
        self.wait_for_route(topic, SOURCE);
    }

    /// The recipe's commands for these brokers, with `more` of its examples replaced.
    fn recipe(&self, more: &[(&str, &str)]) -> Vec<String> {
        let [source, target] = [&self.source, &self.target].map(|it| it.address.to_string());
        let addresses = [("10.0.0.11:10911", &*source), ("10.0.0.12:10911", &*target)];
        recipe::commands(RECIPE, &[&addresses, more].concat())
    }

    fn drain_source(&self, options: &[&str]) -> Ended {
        let server = self.server.address().to_string();
        Home::new().run(&[&["drain", SOURCE, &server], options].concat())
    }

    /// Follows the recipe after the refusal that names it, and returns what its commands print.
    fn copy_topic_and_drain_source(&mut self, options: &[&str]) -> String {
        let refusal = self.drain_source(options);
        assert!(
            refusal.code == Some(1) && refusal.stderr.contains(TOPIC),
            "{refusal:?}"
        );
        let output = self.terminal.run_all(&self.recipe(&[]));
        let wait = ["--wait", "--client-poll", "5s", "--timeout", "90s"];
        let drained = self.drain_source(&[&wait, options].concat());
        assert_eq!(drained.code, Some(0), "{drained:?}");
        output
    }

    /// Checks that the target has the settings that the recipe has saved from the source.
    fn assert_copy_is_exact(&mut self, topic: &str) {
        let target = self.target.address;
        self.terminal
            .run(&format!("mqadmin exportMetadata -b {target} -t -f copy"));
        let [saved, copy] = ["saved", "copy"].map(|folder| self.exported_topic(folder, topic));
        assert_eq!(saved["topicName"], topic);
        assert_eq!(copy, saved);
    }

    /// Sends messages, and checks that the running consumer receives them. Returns the brokers
    /// that have stored them.
    fn pass_messages(&mut self, prefix: &str) -> BTreeSet<String> {
        let (server, shell) = (self.server.address(), &mut self.terminal.shell);
        let send = format!("send {server} {TOPIC} producer {MESSAGES} {prefix}");
        let stored = shell.ask(&send, LIMIT);
        let mut unread = MESSAGES;
        poll(LIMIT, || {
            let mut bodies = BTreeSet::from_iter(shell.ask("consumed", LIMIT));
            bodies.retain(|body| body.starts_with(prefix));
            unread = MESSAGES - bodies.len();
            (unread == 0).then_some(())
        });
        assert_eq!(unread, 0, "of {MESSAGES} messages stay unread");
        let broker_of = |line: &String| line.split(' ').next().unwrap().to_owned();
        stored.iter().map(broker_of).collect()
    }
}

pub(crate) fn run_without_automatic_groups(peers: &Peers, directory: &Path) {
    let settings = [
        "autoCreateSubscriptionGroup=false",
        "timerWheelEnable=false",
    ];
    let mut cluster = Masters::with_topic(peers, directory, &settings);
    let (server, source) = (cluster.server.address(), cluster.source.address);
    let terminal = &mut cluster.terminal;
    terminal.run(&format!("mqadmin updateSubGroup -b {source} -g {GROUP}"));
    let listen = format!("listen {server} {TOPIC} {GROUP}");
    terminal.shell.ask(&listen, LIMIT);
    assert_eq!(cluster.pass_messages("before-"), [SOURCE.to_owned()].into());

    let output = cluster.copy_topic_and_drain_source(&[]);
    assert_eq!(cluster.pass_messages("after-"), [TARGET.to_owned()].into());
    let lists_group = |line: &str| line.split_whitespace().take(2).eq([TOPIC, GROUP]);
    assert!(output.lines().any(lists_group), "{output}");
}

pub(crate) fn run_behind_a_proxy(peers: &Peers, directory: &Path) {
    const ORDERED: &str = "ledger";
    let mut cluster = Masters::with_topic(peers, directory, &[]);
    // Without this key, `updateTopic -o true` succeeds, but prints an exception.
    cluster.terminal.run(&format!(
        "mqadmin updateKvConfig -s ORDER_TOPIC_CONFIG -k {ORDERED} -v {SOURCE}:8"
    ));
    cluster.create_at_source(ORDERED, "-o true -a +message.type=FIFO");
    let ordered = [(TOPIC, ORDERED), ("-o false", "-o true"), ("DELAY", "FIFO")];
    let mut commands = cluster.recipe(&ordered);
    // No consumer has to find the queues of this topic.
    commands.retain(|line| !line.starts_with("sleep"));
    cluster.terminal.run_all(&commands);
    cluster.copy_topic_and_drain_source(&["--accept", ORDERED]);

    // A proxy asks only one broker for a topic's type. Without the source, it must ask the target.
    cluster.source.kill();
    let server = cluster.server.address().to_string();
    let proxy = Proxy::start_with(peers.release, directory, &server, &json!({}));
    proxy.pass_messages(directory, TOPIC, Duration::from_secs(2));
    cluster.assert_copy_is_exact(TOPIC);
    cluster.assert_copy_is_exact(ORDERED);
}
