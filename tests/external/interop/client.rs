//! A Java producer and consumer of one release and form of header, with topics of its own.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::interop::peers::Peers;
use crate::interop::shell::Shell;
use testkit::process::{say, wait_for};

const LIMIT: Duration = Duration::from_secs(90);
const CONSUME_LIMIT_MS: u32 = 60_000;
/// Consumers check their queues every second instead of every 20.
const REBALANCE: &str = "-Drocketmq.client.rebalance.waitInterval=1000";

/// How the client writes its headers, which the server's answers follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Headers {
    Json,
    Binary,
}

/// A producer and a consumer. Remembers all sent messages, because a new consumer group must
/// receive all of them.
pub(crate) struct Client {
    /// The topic of the messages that consumers read.
    pub(crate) topic: String,
    /// A topic that does not exist until the first message is sent to it.
    pub(crate) own_topic: String,
    shell: Shell,
    home: PathBuf,
    /// Addresses of the NameServers, separated by semicolons.
    servers: String,
    sent: BTreeSet<String>,
    /// Number of runs so far. Each has its own prefix and consumer groups.
    runs: u32,
}

/// A queue of a broker, as the producer chose it.
pub(crate) type Queue = (String, u64);

impl Client {
    /// Starts its JVM below `directory`.
    pub(crate) fn start(peers: &Peers, headers: Headers, directory: &Path, servers: &str) -> Self {
        let (form, serialize) = match headers {
            Headers::Json => ("json", "-Drocketmq.serialize.type=JSON"),
            Headers::Binary => ("binary", "-Drocketmq.serialize.type=ROCKETMQ"),
        };
        let flags = [serialize, REBALANCE];
        let name = format!("{form}-{}", peers.release.number.replace('.', "-"));
        let home = directory.join(&name);
        Self {
            topic: format!("orders-{name}"),
            own_topic: format!("own-{name}"),
            shell: Shell::start(peers, &name, &home, &flags),
            home,
            servers: servers.to_owned(),
            sent: BTreeSet::new(),
            runs: 0,
        }
    }

    /// The files of its JVM.
    pub(crate) fn home(&self) -> &Path {
        &self.home
    }

    /// Sends `count` messages, and returns the queues in which they were stored.
    pub(crate) fn send(&mut self, count: u32) -> BTreeSet<Queue> {
        let topic = self.topic.clone();
        let stored = self.send_to(&topic, count);
        let queues = stored.iter().map(|(queue, _)| queue.clone()).collect();
        for (_, body) in stored {
            assert!(self.sent.insert(body.clone()), "sent twice: {body}");
        }
        queues
    }

    /// Sends the first messages of a topic that does not exist yet. Returns the brokers that stored
    /// them.
    pub(crate) fn send_first(&mut self, count: u32) -> BTreeSet<String> {
        let topic = self.own_topic.clone();
        self.send_to(&topic, count)
            .into_iter()
            .map(|((broker, _), _)| broker)
            .collect()
    }

    /// Checks that a message cannot be sent, and returns the exception.
    pub(crate) fn failure_of_send(&mut self) -> String {
        let Self { topic, servers, .. } = self;
        let command = format!("send {servers} {topic} {topic}-failing 1 lost-");
        self.shell.try_ask(&command, LIMIT).unwrap_err().join("\n")
    }

    fn send_to(&mut self, topic: &str, count: u32) -> Vec<(Queue, String)> {
        let (run, servers) = (self.runs, &self.servers);
        self.runs += 1;
        let command = format!("send {servers} {topic} {topic}-p{run} {count} {topic}-{run}-");
        let stored = self.shell.ask(&command, LIMIT);
        assert_eq!(stored.len(), count as usize);
        stored.iter().map(|line| parse_stored(line)).collect()
    }

    /// Checks that a new consumer group receives all messages that were sent, and no others.
    pub(crate) fn consume_everything(&mut self) {
        let Self {
            topic,
            servers,
            sent,
            runs,
            ..
        } = self;
        let count = sent.len();
        let command =
            format!("consume {servers} {topic} {topic}-c{runs} {count} {CONSUME_LIMIT_MS}");
        *runs += 1;
        let bodies = self.shell.ask(&command, LIMIT);
        let received: BTreeSet<String> = bodies.iter().cloned().collect();
        let missing: Vec<&String> = sent.difference(&received).collect();
        let foreign: Vec<&String> = received.difference(sent).collect();
        assert!(
            missing.is_empty() && foreign.is_empty(),
            "missing {missing:?} foreign {foreign:?}"
        );
        // A client may get a message again that it has not confirmed. That is reported, but no
        // failure.
        if bodies.len() > received.len() {
            say(&format!(
                "      {} deliveries twice",
                bodies.len() - received.len()
            ));
        }
    }

    /// The bodies of all messages that were sent to [`Client::topic`].
    pub(crate) fn sent(&self) -> &BTreeSet<String> {
        &self.sent
    }

    /// Consumes as a member of `group` until `count` different messages have arrived. Returns the
    /// body of each delivery.
    pub(crate) fn consume_as(&mut self, group: &str, count: u32) -> Vec<String> {
        let Self { topic, servers, .. } = self;
        let command = format!("consume {servers} {topic} {group} {count} {CONSUME_LIMIT_MS}");
        self.shell.ask(&command, LIMIT)
    }

    /// Starts a producer that sends until [`Client::stop_stream`].
    pub(crate) fn start_stream(&mut self) {
        let Self { topic, servers, .. } = self;
        let run = self.runs;
        let command = format!("stream {servers} {topic} {topic}-p{run} {topic}-{run}-");
        self.shell.ask(&command, LIMIT);
    }

    /// Waits until the producer has sent this many more messages.
    pub(crate) fn wait_for_stream(&mut self, sends: u32) {
        let wanted = self.progress() + sends;
        let what = format!("{} got {sends} more sends", self.topic);
        wait_for(&what, LIMIT, || (self.progress() >= wanted).then_some(()));
    }

    /// Stops the producer, and checks that no send has failed.
    pub(crate) fn stop_stream(&mut self) {
        let report = self.shell.ask("stop", LIMIT);
        let sent = sent_of(&report[0]);
        assert_eq!(report.len(), 1, "failed sends: {report:?}");
        say(&format!(
            "      {sent} sends to {}, none failed",
            self.topic
        ));
        let bodies = (0..sent).map(|number| format!("{}-{}-{number}", self.topic, self.runs));
        self.sent.extend(bodies);
        self.runs += 1;
    }

    /// Starts a consumer that runs until the end.
    pub(crate) fn start_consumer(&mut self) {
        let Self { topic, servers, .. } = self;
        let command = format!("listen {servers} {topic} {topic}-running");
        self.shell.ask(&command, LIMIT);
    }

    /// The queues that the consumer has had, with one line for each change.
    pub(crate) fn consumer_queues(&mut self) -> Vec<String> {
        self.shell.ask("queues", LIMIT)
    }

    /// The body of each delivery to that consumer.
    pub(crate) fn consumed(&mut self) -> Vec<String> {
        self.shell.ask("consumed", LIMIT)
    }

    /// The numbers of the running stream's messages among them.
    pub(crate) fn consumed_of_stream(&mut self) -> BTreeSet<usize> {
        let prefix = format!("{}-{}-", self.topic, self.runs);
        let number = |body: String| body.strip_prefix(&prefix)?.parse().ok();
        self.consumed().into_iter().filter_map(number).collect()
    }

    /// The number of messages that the stream has sent.
    pub(crate) fn progress(&mut self) -> u32 {
        sent_of(&self.shell.ask("progress", LIMIT)[0])
    }
}

/// Parses "BROKER QUEUE BODY".
fn parse_stored(line: &str) -> (Queue, String) {
    let words: Vec<&str> = line.split(' ').collect();
    assert_eq!(words.len(), 3, "{line}");
    (
        (words[0].to_owned(), words[1].parse().unwrap()),
        words[2].to_owned(),
    )
}

/// Parses "SENT FAILED", and returns the first number.
fn sent_of(line: &str) -> u32 {
    line.split(' ').next().unwrap().parse().unwrap()
}
