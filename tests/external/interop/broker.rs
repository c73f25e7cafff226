//! A Java broker with a store of its own, which a restart finds again.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::interop::CLUSTER;
use crate::interop::disk::Disk;
use crate::interop::peers::{Peers, Release};
use crate::interop::route::Group;
use testkit::java::program_log;
use testkit::process::Process;

const MAIN: &str = "org.apache.rocketmq.broker.BrokerStartup";
const COMMIT_LOG: &str = "store/commitlog/00000000000000000000";
const HEAP_MIB: u32 = 256;
const START_LIMIT: Duration = Duration::from_secs(90);
const END_LIMIT: Duration = Duration::from_secs(60);
/// A 5.x broker may lose its first registration. It sends the next one after 10 s.
pub(crate) const REGISTER_LIMIT: Duration = Duration::from_secs(25);

/// A broker, running or not.
pub(crate) struct Broker {
    pub(crate) name: String,
    pub(crate) release: Release,
    /// The address that the broker registers.
    pub(crate) address: SocketAddr,
    /// The group id of its process, if that differs from the test's.
    pub(crate) gid: Option<u32>,
    home: PathBuf,
    has_small_disk: bool,
    process: Option<Process>,
    /// The old process, after SIGTERM.
    ending: Option<Process>,
}

impl Broker {
    /// Writes its configuration. `port` is the middle of the three that it listens on: two below
    /// is the fast port, one above is for slaves.
    pub(crate) fn new(peers: &Peers, home: &Path, port: u16, server: SocketAddr) -> Self {
        let name = format!("broker-{}", peers.release.number.replace('.', "-"));
        peers.make_home(home);
        let broker = Self {
            name,
            release: peers.release,
            address: SocketAddr::from(([127, 0, 0, 1], port)),
            gid: None,
            home: home.to_owned(),
            has_small_disk: false,
            process: None,
            ending: None,
        };
        fs::write(home.join("broker.properties"), broker.settings(server)).unwrap();
        broker
    }

    /// Adds lines to its configuration, which count from its next start; later ones win.
    pub(crate) fn configure(&self, lines: &[&str]) {
        let file = self.home.join("broker.properties");
        let mut settings = fs::read_to_string(&file).unwrap();
        for line in lines {
            settings.push('\n');
            settings.push_str(line);
        }
        fs::write(&file, settings).unwrap();
    }

    /// Settings for tests: small files, no deletion on a full disk, long time limits, and a
    /// registration every 10 s.
    fn settings(&self, server: SocketAddr) -> String {
        let port = self.address.port();
        let store = self.home.join("store");
        [
            format!("namesrvAddr={server}"),
            format!("brokerClusterName={CLUSTER}"),
            format!("brokerName={}", self.name),
            "brokerId=0".to_owned(),
            format!("listenPort={port}"),
            "bindAddress=127.0.0.1".to_owned(),
            "brokerIP1=127.0.0.1".to_owned(),
            "brokerIP2=127.0.0.1".to_owned(),
            format!("storePathRootDir={}", store.display()),
            "mappedFileSizeCommitLog=16777216".to_owned(),
            "mappedFileSizeConsumeQueue=600000".to_owned(),
            "diskMaxUsedSpaceRatio=99".to_owned(),
            "waitTimeMillsInSendQueue=5000".to_owned(),
            "osPageCacheBusyTimeOutMills=5000".to_owned(),
            "registerNameServerPeriod=10000".to_owned(),
        ]
        .join("\n")
    }

    /// Gives a broker that has no store yet a disk of its own, with the default limits for its usage.
    pub(crate) fn mount_small_disk(&mut self) -> Disk {
        self.has_small_disk = true;
        Disk::mount(&self.home.join("store"))
    }

    /// Starts the broker and waits until it serves. It may not be registered yet.
    pub(crate) fn start(&mut self, peers: &Peers) {
        let mut flags = vec![
            "-XX:MaxDirectMemorySize=512m",
            "--add-exports=java.base/jdk.internal.ref=ALL-UNNAMED",
            "--add-opens=java.base/java.nio=ALL-UNNAMED",
            "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
        ];
        if !self.has_small_disk {
            flags.push("-Drocketmq.broker.diskSpaceWarningLevelRatio=0.99");
        }
        let mut command = peers.java(MAIN, HEAP_MIB, &self.home, &flags);
        if let Some(gid) = self.gid {
            command.gid(gid);
        }
        command.arg("-c").arg(self.home.join("broker.properties"));
        let mut process = Process::start(&self.name, command, &self.home.join("output.log"));
        process.also_log(program_log(&self.home));
        let ready = format!("The broker[{}, {}] boot success.", self.name, self.address);
        process.wait_for_line(&ready, START_LIMIT);
        self.process = Some(process);
    }

    /// Kills the broker and waits until it has ended.
    pub(crate) fn kill(&mut self) {
        self.running().kill();
    }

    /// Sends a signal that does not end the broker, such as `STOP`.
    pub(crate) fn signal(&self, name: &str) {
        self.process.as_ref().unwrap().signal(name);
    }

    /// Sends SIGTERM. [`Broker::wait_for_end`] waits for the end.
    pub(crate) fn terminate(&mut self) {
        let process = self.running();
        process.terminate();
        self.ending = Some(process);
    }

    pub(crate) fn wait_for_end(&mut self) {
        let process = self.ending.take();
        let process = process.unwrap_or_else(|| panic!("{} was not told to end", self.name));
        process.wait_for_end(END_LIMIT);
    }

    /// Whether the broker was started, and neither killed nor stopped since.
    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Number of lines in the broker's log that contain `words`.
    pub(crate) fn logged(&self, words: &str) -> usize {
        let log = fs::read(program_log(&self.home)).unwrap();
        let log = String::from_utf8_lossy(&log);
        log.lines().filter(|line| line.contains(words)).count()
    }

    /// Gives a broker that has never run a topic with 4 queues. A slave would otherwise wait up to a
    /// minute for its master's topics.
    pub(crate) fn store_topic(&self, topic: &str) {
        self.store_topics(&[topic]);
    }

    pub(crate) fn store_topics(&self, topics: &[&str]) {
        let folder = self.home.join("store/config");
        fs::create_dir_all(&folder).unwrap();
        let configs = topics.iter().map(|topic| {
            let config = serde_json::json!({
                "topicName": topic, "readQueueNums": 4, "writeQueueNums": 4, "perm": 6,
            });
            ((*topic).to_owned(), config)
        });
        let topics = serde_json::json!({
            "dataVersion": {"counter": 1, "timestamp": 1},
            "topicConfigTable": serde_json::Map::from_iter(configs),
        });
        fs::write(folder.join("topics.json"), topics.to_string()).unwrap();
    }

    /// Copies the stored topics of another broker, before this one starts.
    pub(crate) fn copy_topics_of(&self, other: &Self) {
        let file = "store/config/topics.json";
        fs::create_dir_all(self.home.join("store/config")).unwrap();
        fs::copy(other.home.join(file), self.home.join(file)).unwrap();
    }

    /// Copies the whole store of another broker, before this one starts.
    pub(crate) fn copy_store_of(&self, other: &Self) {
        let mut copy = Command::new("cp");
        copy.arg("-a").arg(other.home.join("store")).arg(&self.home);
        assert!(copy.status().unwrap().success());
    }

    /// The offset of each message in its log, and then the end of the log.
    pub(crate) fn message_bounds(&self) -> Vec<usize> {
        let log = fs::read(self.home.join(COMMIT_LOG)).unwrap();
        // Each message begins with its size.
        let next = |at: &usize| {
            let size = u32::from_be_bytes(*log[*at..].first_chunk().unwrap());
            (size > 0).then_some(at + size as usize)
        };
        std::iter::successors(Some(0), next).collect()
    }

    /// Overwrites the last messages of a killed broker with zeros, as if they had never reached its disk.
    pub(crate) fn lose_last_messages(&self, count: usize) {
        let bounds = self.message_bounds();
        self.lose_messages_from(bounds[bounds.len() - 1 - count]);
    }

    /// The same for all messages from this offset of its log on.
    pub(crate) fn lose_messages_from(&self, offset: usize) {
        let file = self.home.join(COMMIT_LOG);
        let mut log = fs::read(&file).unwrap();
        log[offset..].fill(0);
        fs::write(file, log).unwrap();
    }

    /// Gives a stopped broker an empty disk.
    pub(crate) fn delete_store(&self) {
        fs::remove_dir_all(self.home.join("store")).unwrap();
    }

    /// Makes a stopped broker ask the controller for a new id.
    pub(crate) fn delete_identity(&self) {
        fs::remove_file(self.home.join("store/brokerIdentity")).unwrap();
    }

    /// The entry of the broker in the tables while it is registered.
    pub(crate) fn group(&self) -> Group {
        let addresses = [(0, self.address.to_string())].into();
        Group {
            cluster: CLUSTER.to_owned(),
            addresses,
        }
    }

    fn running(&mut self) -> Process {
        let process = self.process.take();
        process.unwrap_or_else(|| panic!("{} is not running", self.name))
    }
}
