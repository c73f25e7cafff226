//! A server that is killed again and again while brokers come and go and topics change.
//!
//! `KILLS=1000 cargo test --test server kills -- --ignored` runs a long series. It also waits until
//! deleted topics that a kill has brought back are gone for good, which takes two minutes.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::fs;
use std::process::Stdio;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use namesrv::wire::answers::RouteData;

use testkit::answer::Answer;
use testkit::harness::{Home, Server, TEST_TIMEOUT, measured, wait_until};
use testkit::peer::Peer;
use testkit::request::Request;
use testkit::requests::{Broker, accepted, route};
use testkit::rng::Rng;

/// Series that run side by side.
const SERIES: u64 = 4;
const KILLS: &str = "KILLS";
const DEFAULT_KILLS: u64 = 20;
const MAX_LIFE_MS: u64 = 4000;
/// Pause between two requests, because other tests need the CPUs, too.
const PAUSE: Duration = Duration::from_millis(1);
/// Number of brokers that never change. Every first answer must show them.
const STEADY: usize = 3;
const BROKERS: usize = 8;
/// Number of names for topics that come and go. It is small, because the test reads the routes of all
/// of them after each kill.
const TOPICS: u64 = 100;
/// Heartbeat timeout: longer than a busy machine may keep these brokers from registering.
const TIMEOUT: Duration = Duration::from_secs(20);
const DELETE_TOPIC: i32 = 216;
/// Topics that no broker has registered again go after two minutes. Whenever the machine stalls,
/// the server postpones that.
const LIMIT: Duration = Duration::from_secs(300);
const TABLES: &str = "kv/tables-0";

#[test]
#[ignore = "waits: for saves and for brokers to expire; KILLS=1000 runs longer"]
fn no_kill_is_noticed() {
    let kills = env::var(KILLS).map(|text| text.parse().unwrap());
    thread::scope(|scope| {
        for series in 0..SERIES {
            let count = kills.clone().unwrap_or(DEFAULT_KILLS) / SERIES;
            let is_long = kills.is_ok();
            scope.spawn(move || Series::start(series).run(count, is_long));
        }
    });
}

struct Simulated {
    name: String,
    addr: String,
    timeout: Duration,
    topics: BTreeSet<String>,
    changes: i64,
    /// `None` while the broker is dead.
    peer: Option<Peer>,
}

struct Series {
    rng: Rng,
    server: Server,
    brokers: Vec<Simulated>,
    /// All topics that ever existed.
    topics: BTreeSet<String>,
    /// Pairs of topic and broker name that were deleted at some time.
    deleted: BTreeSet<(String, String)>,
}

impl Series {
    fn start(series: u64) -> Self {
        let home = Home::new();
        home.write_settings(&[
            ("scanNotActiveBrokerInterval", "200"),
            ("namesrv.cores", "1"),
        ]);
        let server = Server::in_home(home);
        let brokers = (0..BROKERS).map(|number| Simulated::new(number, &server));
        let brokers: Vec<_> = brokers.collect();
        let topics = brokers.iter().flat_map(|broker| &broker.topics);
        let mut series = Self {
            rng: Rng::new(series, 0),
            topics: topics.cloned().collect(),
            deleted: BTreeSet::new(),
            brokers,
            server,
        };
        series.register_all();
        let tables = series.server.home.path(TABLES);
        let last = series.brokers[BROKERS - 1].name.clone();
        wait_until("the tables are saved", TEST_TIMEOUT, || {
            let bytes = fs::read(&tables).unwrap_or_default();
            bytes
                .windows(last.len())
                .any(|part| part == last.as_bytes())
        });
        series
    }

    fn run(mut self, kills: u64, is_long: bool) {
        let first_answers = self.steady_answers();
        let mut slowest = Duration::ZERO;
        for _ in 0..kills {
            self.live();
            self = self.restart();
            let start = Instant::now();
            assert_eq!(self.steady_answers(), first_answers);
            slowest = slowest.max(start.elapsed());
            self.register_all();
            self.check_living();
        }
        measured(&format!("{kills} kills, first answers within {slowest:?}"));
        self.wait_until_true("dead brokers are gone", false);
        if is_long {
            self.wait_until_true("deleted topics are gone", true);
        }
        let log = self.server.log();
        assert!(
            !log.contains("is not used") && !log.contains("cannot be written"),
            "{log}"
        );
    }

    /// Changes brokers and topics for a random time.
    fn live(&mut self) {
        let life = Duration::from_millis(self.rng.below(MAX_LIFE_MS));
        let end = Instant::now() + life;
        while Instant::now() < end {
            let broker = self.rng.between(STEADY as u64, BROKERS as u64 - 1) as usize;
            match self.rng.below(20) {
                0 => self.end_or_return(broker),
                1 => self.add_topic(broker),
                2 => self.delete_topic(),
                _ => self.brokers[broker].register(),
            }
            sleep(PAUSE);
        }
        // Some requests have no answer yet when the server is killed.
        for broker in &mut self.brokers {
            broker.send_register();
        }
    }

    fn end_or_return(&mut self, broker: usize) {
        let address = self.server.address;
        let broker = &mut self.brokers[broker];
        if broker.peer.take().is_none() {
            broker.peer = Some(Peer::connect(address));
            broker.register();
        }
    }

    fn add_topic(&mut self, broker: usize) {
        let topic = format!("new-{}", self.rng.below(TOPICS));
        self.topics.insert(topic.clone());
        self.brokers[broker].topics.insert(topic);
        self.brokers[broker].changes += 1;
        self.brokers[broker].register();
    }

    /// Deletes a topic like `mqadmin deleteTopic`: at its brokers first.
    fn delete_topic(&mut self) {
        let mut topics = self.brokers.iter().flat_map(|broker| &broker.topics);
        let Some(topic) = topics.find(|topic| topic.starts_with("new")).cloned() else {
            return;
        };
        for broker in &mut self.brokers {
            if broker.topics.remove(&topic) {
                self.deleted.insert((topic.clone(), broker.name.clone()));
                broker.changes += 1;
                broker.register();
            }
        }
        let delete = Request::new(DELETE_TOPIC).with("topic", &topic);
        assert_eq!(self.server.connect().ask(&delete), Answer::success());
    }

    fn restart(mut self) -> Self {
        let home = self.server.kill();
        if self.rng.percent(20) {
            // This server is killed while it starts.
            let settings = home.path("namesrv.properties");
            let mut command = home.command();
            command.arg("-c").arg(settings).stdout(Stdio::null());
            let mut server = command.spawn().unwrap();
            sleep(Duration::from_millis(self.rng.below(100)));
            server.kill().unwrap();
            server.wait().unwrap();
        }
        self.server = Server::in_home(home);
        for broker in &mut self.brokers {
            if broker.peer.is_some() {
                broker.peer = Some(self.server.connect());
            }
        }
        self
    }

    fn register_all(&mut self) {
        self.brokers.iter_mut().for_each(Simulated::register);
    }

    /// The answers that show the brokers that never change.
    fn steady_answers(&self) -> Vec<Answer> {
        let mut peer = self.server.connect();
        let steady = self.brokers[..STEADY].iter();
        let topics = steady.flat_map(|broker| &broker.topics);
        topics.map(|topic| peer.ask(&route(topic))).collect()
    }

    /// All living brokers have registered, so each must be shown with all its topics.
    fn check_living(&self) {
        let shown = self.shown_brokers();
        for broker in self.brokers.iter().filter(|broker| broker.peer.is_some()) {
            let is_shown = |topic| shown[topic].contains(&broker.name);
            let is_complete = broker.topics.iter().all(is_shown);
            assert!(is_complete, "{}: {shown:?}", broker.name);
        }
    }

    /// For each topic that ever existed, the broker names in its route.
    fn shown_brokers(&self) -> BTreeMap<String, BTreeSet<String>> {
        let mut peer = self.server.connect();
        let all = self.topics.iter().map(|topic| {
            let body = peer.ask(&route(topic)).body.unwrap_or_default();
            let route = RouteData::parse(str::from_utf8(&body).unwrap()).unwrap();
            (topic.clone(), route.queues.into_keys().collect())
        });
        all.collect()
    }

    fn wait_until_true(&mut self, what: &str, with_deleted: bool) {
        wait_until(what, LIMIT, || {
            sleep(Duration::from_millis(100));
            self.register_all();
            self.shown_brokers().iter().all(|(topic, shown)| {
                let brokers = self.brokers.iter();
                let owners = brokers.filter(|broker| broker.topics.contains(topic));
                let may_remain = |name: &String| {
                    let is_living =
                        |broker: &Simulated| broker.name == *name && broker.peer.is_some();
                    !with_deleted
                        && self.brokers.iter().any(is_living)
                        && self.deleted.contains(&(topic.clone(), name.clone()))
                };
                let living = owners.filter(|broker| broker.peer.is_some());
                let living: BTreeSet<_> = living.map(|broker| broker.name.clone()).collect();
                living.is_subset(shown) && shown.difference(&living).all(may_remain)
            })
        });
    }
}

impl Simulated {
    fn new(number: usize, server: &Server) -> Self {
        let is_steady = number < STEADY;
        Self {
            name: format!("broker-{number}"),
            addr: format!("10.0.0.{number}:10911"),
            timeout: if is_steady { 10 * TIMEOUT } else { TIMEOUT },
            topics: ["a", "b"].map(|letter| format!("{letter}-{number}")).into(),
            changes: 0,
            peer: Some(server.connect()),
        }
    }

    fn request(&self) -> Request {
        let topics: Vec<&str> = self.topics.iter().map(|topic| &**topic).collect();
        let broker = Broker {
            name: &self.name,
            addr: &self.addr,
        };
        let timeout_ms = self.timeout.as_millis().to_string();
        let request = broker.register(self.changes, &topics);
        request.with("heartbeatTimeoutMillis", &timeout_ms)
    }

    fn register(&mut self) {
        let request = self.request();
        if let Some(peer) = &mut self.peer {
            assert_eq!(peer.ask(&request), accepted());
        }
    }

    fn send_register(&mut self) {
        let request = self.request();
        if let Some(peer) = &mut self.peer {
            peer.send(&request.json_frame());
        }
    }
}
