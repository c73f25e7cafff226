//! `status --probe` and `why --probe` with real brokers: an unreachable address, a slave that copies
//! nothing, a full disk, a frozen master and a denied request. A real producer shows what is right.
//!
//! Everything runs on loopback in a network namespace, in which a route can block an address.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use nix::sched::{CloneFlags, unshare};
use serde_json::Value;

use crate::interop::CLUSTER;
use crate::interop::broker::Broker;
use crate::interop::disk::Disk;
use crate::interop::peers::{Peers, V4_9_4};
use crate::interop::server::{Kind, Server};
use crate::interop::shell::Shell;
use testkit::harness::Home;
use testkit::process::{say, wait_for};

pub(super) const SERVER: &str = "127.0.0.1:9876";
pub(super) const TOPIC: &str = "orders";
/// The master's `brokerIP1` and `brokerIP2`.
const CLIENT_IP: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
pub(super) const REPLICATION_IP: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);
/// A follower first copies topics within a minute, and may then omit one for 75 seconds.
pub(super) const LIMIT: Duration = Duration::from_secs(200);
const PAUSE: Duration = Duration::from_secs(1);
/// A broker checks its disk every ten seconds.
const DISK_CHECK_TIME: Duration = Duration::from_secs(14);

/// Moves the calling thread into a new network namespace.
fn start_server(directory: &Path) -> Server {
    unshare(CloneFlags::CLONE_NEWNET).expect("needs root");
    ip("link set lo up");
    Server::start(Kind::Ours, &[], &directory.join("server"), 9876)
}

pub(crate) fn run(peers: &Peers, directory: &Path) {
    let server = start_server(directory);
    let new_broker = |home: &str, port| {
        let broker = Broker::new(peers, &directory.join(home), port, server.address());
        broker.configure(&["timerWheelEnable=false", "messageIndexEnable=false"]);
        broker
    };
    let mut master = new_broker("master", 10_911);
    let disk = master.mount_small_disk();
    master.address = SocketAddr::from((CLIENT_IP, 10_911));
    master.configure(&[&format!(
        "bindAddress=0.0.0.0\nbrokerIP1={CLIENT_IP}\nbrokerIP2={REPLICATION_IP}"
    )]);
    master.store_topic(TOPIC);
    route("add", CLIENT_IP);
    route("add", REPLICATION_IP);
    master.start(peers);
    let mut producer = Producer::start(peers, directory);
    let operator = Operator(Home::at(&directory.join("operator")));

    operator.wait_for("status", 0, &[]);
    producer.wait_for_failure("connect to");
    operator.expect(1, &["BROKER_UNREACHABLE"]);
    route("del", CLIENT_IP);
    producer.wait_for_success();
    operator.expect(0, &[]);

    let mut slave = new_broker("slave", 11_911);
    slave.configure(&["brokerId=1", "brokerRole=SLAVE"]);
    slave.store_topic(TOPIC);
    slave.start(peers);
    operator.wait_for("status --probe", 1, &["SLAVE_STALLED"]);
    let text = operator.expect(1, &["SLAVE_STALLED"]);
    assert!(text.contains(&format!("{REPLICATION_IP}:10912")), "{text}");
    route("del", REPLICATION_IP);
    operator.wait_for("status --probe", 0, &[]);
    operator.expect(0, &[]);
    probe_under_load(&mut producer, &operator);

    fill_disk(&disk, peers, &mut producer, &operator);

    master.signal("STOP");
    producer.wait_for_failure("imeout");
    operator.expect(1, &["BROKER_UNRESPONSIVE"]);
    master.signal("CONT");
    producer.wait_for_success();
    operator.wait_for("status --probe", 0, &[]);

    slave.kill();
    require_accounts(&slave, peers, &directory.join("slave"));
    slave.start(peers);
    operator.wait_for("status --probe", 0, &["PROBE_DENIED"]);
    operator.expect(0, &["PROBE_DENIED"]);
    server.stop();
}

/// Followers of 5.3.3 cannot copy a topic that has a type.
pub(crate) fn run_with_dledger(peers: &Peers, directory: &Path) {
    let server = start_server(directory);
    let _brokers = [0, 1, 2].map(|id| {
        let home = directory.join(format!("n{id}"));
        let mut broker = Broker::new(peers, &home, 10_911 + 100 * id, server.address());
        broker.configure(&[
            "timerWheelEnable=false\nmessageIndexEnable=false\nenableDLegerCommitLog=true",
            "dLegerPeers=n0-127.0.0.1:20911;n1-127.0.0.1:20912;n2-127.0.0.1:20913",
            &format!("dLegerGroup=g\ndLegerSelfId=n{id}"),
        ]);
        broker.store_topic(TOPIC);
        broker.start(peers);
        broker
    });
    let mut producer = Producer::start(peers, directory);
    let operator = Operator(Home::at(&directory.join("operator")));
    producer.wait_for_success();
    operator.wait_for("status --probe", 0, &[]);
    probe_under_load(&mut producer, &operator);
    let text = operator.expect(0, &[]);
    assert!(text.contains("3 brokers were probed"), "{text}");

    let command =
        format!("admin updateTopic -n {SERVER} -c {CLUSTER} -t typed -a +message.type=NORMAL");
    producer.shell.ask(&command, LIMIT);
    operator.wait_for("status", 0, &["REPLICA_LACKS_TOPICS"; 2]);
    say(&operator.0.run(&["status", "--probe"]).stdout);
    for line in ["status --probe", "why typed --probe"] {
        operator.expect_of(line, 1, &["SLAVE_LACKS_TOPICS"; 2]);
    }
    server.stop();
}

fn probe_under_load(producer: &mut Producer, operator: &Operator) {
    thread::scope(|scope| {
        let probes =
            scope.spawn(|| (0..10).for_each(|_| operator.expect_of("status --probe", 0, &[])));
        while !probes.is_finished() {
            producer.send(500).unwrap();
        }
    });
}

/// Brokers refuse sends above 90 %. One of 4.9 resumes at 90 %, and one of 5.x only at 85 %.
fn fill_disk(disk: &Disk, peers: &Peers, producer: &mut Producer, operator: &Operator) {
    disk.fill_to(91);
    producer.wait_for_failure("CODE: 14");
    operator.expect(1, &["BROKER_DISK_FULL"]);
    for (percent, do_sends_succeed, codes) in [
        (86, peers.release == V4_9_4, &["BROKER_DISK_HIGH"][..]),
        (85, true, &[]),
        (90, true, &["BROKER_DISK_HIGH"]),
    ] {
        disk.fill_to(percent);
        thread::sleep(DISK_CHECK_TIME);
        assert_eq!(producer.send(1).is_ok(), do_sends_succeed, "{percent} %");
        operator.expect(0, codes);
    }
    disk.fill_to(50);
}

/// 4.x has ACL 1.0, and 5.x has ACL 2.0.
fn require_accounts(broker: &Broker, peers: &Peers, home: &Path) {
    if peers.release == V4_9_4 {
        let accounts = "accounts:\n- accessKey: application\n  secretKey: application\n";
        fs::write(home.join("conf/plain_acl.yml"), accounts).unwrap();
        broker.configure(&["aclEnable=true"]);
    } else {
        broker.configure(&[
            "authenticationEnabled=true",
            "authenticationMetadataProvider=\
             org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider",
        ]);
    }
}

fn ip(line: &str) {
    let status = Command::new("ip").args(line.split(' ')).status();
    assert!(status.expect("needs iproute2").success(), "ip {line}");
}

/// `add` blocks an address, and `del` opens it again.
pub(super) fn route(verb: &str, address: Ipv4Addr) {
    ip(&format!("route {verb} unreachable {address} table local"));
}

pub(super) struct Producer {
    pub(super) shell: Shell,
    /// Has the causes of the exceptions.
    log: PathBuf,
}

impl Producer {
    pub(super) fn start(peers: &Peers, directory: &Path) -> Self {
        let home = directory.join("producer");
        Self {
            shell: Shell::start(peers, "producer", &home, &[]),
            log: home.join("stderr.log"),
        }
    }

    pub(super) fn send(&mut self, count: u32) -> Result<(), String> {
        let command = format!("send {SERVER} {TOPIC} producers {count} message-");
        let result = self.shell.try_ask(&command, LIMIT);
        result.map(drop).map_err(|lines| lines.join("\n"))
    }

    pub(super) fn wait_for_success(&mut self) {
        wait_slowly("a send succeeds", || self.send(1).ok());
    }

    fn wait_for_failure(&mut self, words: &str) {
        let known = fs::read(&self.log).unwrap().len();
        wait_slowly("a send fails", || self.send(1).err());
        let trace = fs::read_to_string(&self.log).unwrap().split_off(known);
        let cause = trace.lines().find(|line| line.contains(words));
        say(cause.expect(&trace));
    }
}

/// Names no server, so the commands use the local one.
pub(super) struct Operator(pub(super) Home);

impl Operator {
    /// The exit code, and the codes of the checks. A busy machine can add `EVENT_LOOP_LAG`, so that is left out.
    pub(super) fn run(&self, line: &str) -> (i32, Vec<String>) {
        let ended = self
            .0
            .run(&Vec::from_iter(line.split(' ').chain(["--json"])));
        let report: Value = serde_json::from_str(&ended.stdout).expect(&ended.stderr);
        let checks = report["checks"].as_array().unwrap().iter();
        let codes = checks.map(|it| it["code"].as_str().unwrap().to_owned());
        (
            ended.code.unwrap(),
            codes.filter(|code| code != "EVENT_LOOP_LAG").collect(),
        )
    }

    pub(super) fn has_problem(&self, command: &str, code: &str) -> bool {
        let (exit_code, codes) = self.run(&format!("{command} --probe"));
        exit_code == 1 && codes.iter().any(|it| it == code)
    }

    fn wait_for(&self, line: &str, exit_code: i32, codes: &[&str]) {
        wait_slowly(&format!("{line} reports {codes:?}"), || {
            let seen = self.run(line);
            (seen.0 == exit_code && seen.1 == codes).then_some(())
        });
    }

    #[track_caller]
    fn expect_of(&self, line: &str, exit_code: i32, codes: &[&str]) {
        let seen = self.run(line);
        assert!(seen.0 == exit_code && seen.1 == codes, "{line}: {seen:?}");
    }

    /// Checks both commands, and returns the text of `status`.
    #[track_caller]
    fn expect(&self, exit_code: i32, codes: &[&str]) -> String {
        let text = self.0.run(&["status", "--probe"]).stdout;
        say(&text);
        self.expect_of("status --probe", exit_code, codes);
        self.expect_of(&format!("why {TOPIC} --probe"), exit_code, codes);
        text
    }
}

pub(super) fn wait_slowly<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    wait_for(what, LIMIT, || {
        thread::sleep(PAUSE);
        look()
    })
}
