//! The messages that a drained broker holds out of its consumers' sight.
//!
//! Goal: after exit code 0 a store can be deleted, and the wait for a restart ends although the broker keeps
//! delivering. Method: `java/Leftovers.java` leaves each kind of message behind, and knows which are missing.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::interop::broker::{Broker, REGISTER_LIMIT};
use crate::interop::peers::Peers;
use crate::interop::probe::STANDARD;
use crate::interop::server::Server;
use crate::interop::shell::Shell;
use crate::interop::step;
use testkit::harness::Home;
use testkit::mock::{forward, header_of};
use testkit::peer::Peer;
use testkit::ports::free_ports;
use testkit::process::{say, wait_for};
use testkit::request::Request;

const TOPIC: &str = "orders";
const UPDATE_CONSUMER_OFFSET: i32 = 15;
const LIMIT: Duration = Duration::from_secs(180);

struct Scene {
    server: Server,
    brokers: Vec<Broker>,
    clients: Shell,
}

impl Scene {
    fn start(peers: &Peers, directory: &Path, names: &[&str], settings: &[&str]) -> Self {
        let [port, broker_ports @ ..] = free_ports::<4>();
        let server = Server::start_with(&[], &directory.join("server"), port, "");
        let mut brokers = Vec::from_iter(names.iter().zip(broker_ports).map(|(name, port)| {
            let mut broker = Broker::new(peers, &directory.join(name), port, server.address());
            broker.name = (*name).to_owned();
            broker.configure(&[&[&*format!("brokerName={name}")], settings].concat());
            broker.store_topic(TOPIC);
            broker
        }));
        let (source, home) = (directory.join("Leftovers.java"), directory.join("clients"));
        fs::write(&source, include_str!("../java/Leftovers.java")).unwrap();
        let clients = Shell::start_program(peers, source.to_str().unwrap(), "clients", &home, &[]);
        thread::scope(|scope| {
            for broker in &mut brokers {
                scope.spawn(|| broker.start(peers));
            }
        });
        wait_for("all brokers have the topic", 2 * REGISTER_LIMIT, || {
            let route = server.probe().route(TOPIC, STANDARD).body;
            names.iter().all(|it| route.contains(it)).then_some(())
        });
        let connect = format!("connect {} {TOPIC}", server.address());
        let mut scene = Self {
            server,
            brokers,
            clients,
        };
        scene.ask(&connect);
        scene
    }

    fn ask(&mut self, command: &str) -> Vec<String> {
        self.clients.ask(command, LIMIT)
    }

    fn received(&mut self) -> u32 {
        self.ask("received")[0].parse().unwrap()
    }

    fn wait_for_messages(&mut self, more: u32) {
        let wanted = self.received() + more;
        wait_for("the consumers get messages", LIMIT, || {
            (self.received() >= wanted).then_some(())
        });
    }

    #[track_caller]
    fn drain(&self, options: &str, code: i32, part: &str) {
        let line = format!("drain {options} --wait {}", self.server.address());
        let ended = Home::new().run(&Vec::from_iter(line.split(' ')));
        let text = ended.stdout + &ended.stderr;
        say(&text);
        assert!(ended.code == Some(code) && text.contains(part), "{line}");
    }
}

pub(crate) fn retire_two(peers: &Peers, directory: &Path) {
    let (names, settings) = (
        ["old-a", "old-b", "stays"],
        ["transactionCheckInterval=60000"],
    );
    let mut scene = Scene::start(peers, directory, &names, &settings);
    step("retire: a producer dies before its commits", || {
        scene.ask("consume billing pull");
        scene.ask("stream");
        scene.wait_for_messages(100);
        // Two for each of the twelve queues.
        scene.ask("open 24");
        let held = "holds 8 transactions that may be open";
        scene.drain("old-a --client-poll 3s --timeout 25s", 3, held);
    });
    step("retire: two groups are emptied under traffic", || {
        scene.ask("recover");
        let held = "transactions that may be open";
        scene.drain("old-a,old-b --client-poll 5s --timeout 5m", 0, held);
    });
    step("retire: their stores go, and no message is missing", || {
        for broker in &mut scene.brokers[..2] {
            broker.kill();
            broker.delete_store();
        }
        scene.wait_for_messages(100);
        assert_eq!(scene.ask("stop"), [""; 0]);
        wait_for("no message is missing", LIMIT, || {
            scene.ask("missing").is_empty().then_some(())
        });
        say(&format!("      {} messages", scene.received()));
    });
    scene.server.stop();
}

pub(crate) fn restart_one(peers: &Peers, directory: &Path) {
    const RESTART: &str = "only --force --ignore-group SCHEDULE_CONSUMER --ignore-group dead";
    let settings = [
        "defaultMessageRequestMode=POP",
        "enableLmq=true",
        "enableMultiDispatch=true",
    ];
    let mut scene = Scene::start(peers, directory, &["only"], &settings);
    let address = scene.brokers[0].address;
    let commit_light_offset = |offset| {
        let request = Request::new(UPDATE_CONSUMER_OFFSET)
            .with("consumerGroup", "%LMQ%device")
            .with("topic", "%LMQ%inbox")
            .with("queueId", "0")
            .with("commitOffset", offset);
        let response = forward(&request.json_frame(), &mut Peer::connect(address));
        assert_eq!(header_of(&response.unwrap())["code"], 0);
    };
    step("restart: a light message queue is awaited", || {
        scene.ask("light only %LMQ%inbox");
        commit_light_offset("0");
        let left = "has 1 message left: %LMQ%inbox (1)";
        scene.drain("only --force --client-poll 1s --timeout 5s", 3, left);
        commit_light_offset("1");
    });
    step(
        "restart: a pop without an acknowledgement is awaited",
        || {
            assert_eq!(scene.ask(&format!("pop only {address} dead")), ["FOUND"]);
            // The checkpoint stays in the revive topic for longer than this poll.
            let left = "group dead has 1 message left: %RETRY%dead";
            scene.drain("only --force --client-poll 200ms --timeout 30s", 3, left);
        },
    );
    step("restart: acknowledged pops are not", || {
        scene.ask("consume popping pop");
        scene.wait_for_messages(1);
        let options = "only --force --ignore-group dead --client-poll 2s --timeout 2m";
        scene.drain(options, 0, "caught up: %LMQ%device, popping");
    });
    step("restart: deliveries do not prolong the wait", || {
        scene.ask("consume pulling pull");
        scene.ask("timed only 60");
        scene.wait_for_messages(1);
        let before = scene.received();
        scene.drain(&format!("{RESTART} --timeout 100s"), 0, "so keep its store");
        assert!(scene.received() >= before + 2);
    });
    step("restart: a producer does", || {
        scene.ask("pin only");
        let options = format!("{RESTART} --client-poll 6s --timeout 20s");
        scene.drain(&options, 3, "new messages have arrived");
        assert_eq!(scene.ask("stop"), [""; 0]);
    });
    scene.server.stop();
}

const KEEPING_STORE: &str = "only --force --ignore-group SCHEDULE_CONSUMER --client-poll 6s";

/// Starts a broker that delivers ten delayed messages in each of the next `seconds`.
fn start_deliveries(peers: &Peers, directory: &Path, seconds: u32, setting: &str) -> Scene {
    let levels = Vec::from_iter((1..=seconds).map(|it| format!("{it}s"))).join(" ");
    let levels = format!("messageDelayLevel={levels}");
    // Each level has a thread, and each thread a buffer of this size.
    let settings = [
        &levels,
        "maxMessageSize=65536",
        "brokerFastFailureEnable=false",
        setting,
    ];
    let mut scene = Scene::start(peers, directory, &["only"], &settings);
    scene.ask("consume pulling pull");
    scene.ask(&format!("steady only {seconds}"));
    wait_for("the deliveries have begun", LIMIT, || {
        (scene.received() >= 50).then_some(())
    });
    scene
}

pub(crate) fn restart_during_deliveries(peers: &Peers, directory: &Path) {
    const SECONDS: u32 = 180;
    let mut scene = start_deliveries(peers, directory, SECONDS, "timerWheelEnable=true");
    step("restart: ten deliveries a second end the wait", || {
        let before = scene.received();
        let options = format!("{KEEPING_STORE} --timeout 40s");
        scene.drain(&options, 0, "so keep its store");
        assert!((before + 30..10 * SECONDS).contains(&scene.received()));
    });
    step("restart: as many sends do not", || {
        scene.ask("flood only");
        let options = format!("{KEEPING_STORE} --timeout 25s");
        scene.drain(&options, 3, "these topics still grow: orders");
        assert_eq!(scene.ask("stop"), [""; 0]);
    });
    scene.server.stop();
}

pub(crate) fn keep_timers_in_rocksdb(peers: &Peers, directory: &Path) {
    let scene = start_deliveries(peers, directory, 20, "timerRocksDBEnable=true");
    step(
        "rocksdb: a restart waits for a pause of the deliveries",
        || {
            let options = format!("{KEEPING_STORE} --timeout 2m");
            scene.drain(&options, 0, "Each delivery looks like a send");
        },
    );
    step("rocksdb: the store must stay", || {
        scene.drain(
            "only --force --timeout 20s",
            3,
            "namesrv: timed messages are in RocksDB",
        );
    });
    scene.server.stop();
}
