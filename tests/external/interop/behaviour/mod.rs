//! What real clients do with the routes of Java's NameServer, and with ours.
//!
//! Goal: each producer sends each key to the same queue with both, and each consumer gets the same queues.
//! Method: the same brokers register with both servers in the order of their names, with a topic for each
//! number of broker names from 2 to 30. The brokers are stand-ins that note every send and pull
//! (`brokers.rs`). A program for each client runs once with each server. `CLIENT=go` runs only one
//! of `java`, `go`, `node` and `cpp`.
//!
//! Each program takes `NAMESRV RUN KEYS TOPIC...`. As the producer group `RUN`, it sends the numbers below
//! `KEYS` to each topic, each as the key and the body of a message. Then it starts a consumer of all topics
//! in each of the groups `RUN-0` to `RUN-2`, prints `consuming`, and runs until it is killed.

mod brokers;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::interop::languages::{self, GO, Language, NODE, PYTHON};
use crate::interop::peers::{Peers, V5_3_3};
use crate::interop::server::{Kind, Server};
use crate::interop::{newest, step};
use brokers::{Brokers, Seen};
use testkit::peer::Peer;
use testkit::ports::free_ports;
use testkit::process::{Process, say, wait_for};
use testkit::request::{Body, RegisterSpec, Request};
use testkit::requests::{Broker, route};

const MAX_NAMES: usize = 30;
const QUEUES: i32 = 2;
const KEYS: usize = 100;
const LIMIT: Duration = Duration::from_secs(300);

const CLIENTS: [Language; 3] = [
    Language {
        name: "go-2-1-2",
        sources: &[
            ("go.mod", include_str!("go/go.mod")),
            ("go.sum", include_str!("go/go.sum")),
            ("main.go", include_str!("go/main.go")),
        ],
        ..GO
    },
    Language {
        name: "node-keys",
        sources: &[
            ("package.json", include_str!("../node/package.json")),
            ("client.js", include_str!("keys.js")),
        ],
        ..NODE
    },
    Language {
        name: "cpp-keys",
        sources: &[("client.py", include_str!("keys.py"))],
        ..PYTHON
    },
];

/// What one program has done with one server.
struct Behaviour {
    seen: Seen,
    /// The lines with the broker names that `mqadmin updateTopic -o true` would store for each cluster.
    clusters: Vec<String>,
}

/// Compares the orders themselves, for the clients that are not at hand, and with zones.
pub(crate) fn compare_routes(peers: &[Peers], directory: &Path) {
    let servers = start_servers(peers, directory);
    let mut links = servers.each_ref().map(|s| Peer::connect(s.address()));
    let zoned = route("t").with("__ZONE_MODE", "true");
    let zoned = zoned.with("__ZONE_NAME", "east");
    for n in 0..100 {
        let (name, addr) = (&format!("b-{n:02}"), &format!("10.0.0.{n}:10911"));
        let zone = if n % 3 == 0 { "east" } else { "west" };
        let request = Broker { name, addr }.register(1, &["t", "u"]);
        let request = request.with("__ZONE_NAME", zone);
        let [java, mut ours] = links.each_mut().map(|link| {
            assert_eq!(link.ask(&request).code, 0);
            [&route("t"), &zoned].map(|read| names_in(link, read))
        });
        // With these numbers, the order of `brokerDatas` depends on the JDK. Ours is that of JDK 8 to 17, and
        // JDK 25 has the order of the queues.
        if [12, 24, 48, 96].contains(&(n + 1)) {
            ours = ours.map(|[_, queues]| [queues.clone(), queues]);
        }
        assert_eq!(ours, java, "with {} broker names", n + 1);
    }
    servers.into_iter().for_each(Server::stop);
}

/// The names in `brokerDatas`, and in `queueDatas`.
fn names_in(link: &mut Peer, read: &Request) -> [Vec<Value>; 2] {
    let body = String::from_utf8(link.ask(read).body.unwrap()).unwrap();
    // In zone mode, Java leaves the ids of brokers without quotes.
    let route: Value = serde_json::from_str(&body.replace("{0:", "{\"0\":")).unwrap();
    ["brokerDatas", "queueDatas"].map(|list| {
        let items = route[list].as_array().unwrap().iter();
        items.map(|item| item["brokerName"].clone()).collect()
    })
}

pub(crate) fn compare_clients(peers: &[Peers], directory: &Path) {
    let installed = CLIENTS.each_ref().map(|c| languages::prepare(c).unwrap());
    let servers = start_servers(peers, directory);
    let mut links = servers.each_ref().map(|s| Peer::connect(s.address()));
    let brokers = Brokers::default();
    let topics = register(&brokers, &mut links);
    let mut differences = Vec::new();
    let mut compare = |client: &str, program: &dyn Fn(&Path) -> Command| {
        if std::env::var("CLIENT").is_ok_and(|wanted| !client.starts_with(&wanted)) {
            return;
        }
        step(&format!("behaviour: {client}"), || {
            let [java, ours] =
                [("java", &servers[0]), ("ours", &servers[1])].map(|(kind, server)| {
                    let run = format!("{client}-with-{kind}");
                    let home = directory.join(&run);
                    fs::create_dir_all(&home).unwrap();
                    observe(program(&home), &run, &home, server, &topics, &brokers)
                });
            differences.extend(difference(client, &java, &ours));
        });
    };
    compare("java", &|home| {
        newest(peers).make_home(home);
        // Java compiles a single source file by itself.
        let source = home.join("Keys.java");
        fs::write(&source, include_str!("Keys.java")).unwrap();
        newest(peers).java(source.to_str().unwrap(), 256, home, &[])
    });
    for (client, files) in CLIENTS.iter().zip(&installed) {
        compare(client.name, &|_| (client.program)(files));
    }
    assert_eq!(differences, Vec::<String>::new());
    servers.into_iter().for_each(Server::stop);
}

/// Java's, and ours.
fn start_servers(peers: &[Peers], directory: &Path) -> [Server; 2] {
    let [java, ours] = free_ports();
    let servers = [
        (Kind::Java(V5_3_3), "java", java),
        (Kind::Ours, "ours", ours),
    ];
    servers.map(|(kind, home, port)| {
        let settings = "serverChannelMaxIdleTimeSeconds=3600\n";
        Server::start_as(kind, peers, &directory.join(home), port, settings)
    })
}

/// Registers two clusters. In Java's tables, few names with letters share a bucket, but many with digits.
/// Returns each topic with its number of broker names.
fn register(brokers: &Brokers, links: &mut [Peer; 2]) -> Vec<(String, usize)> {
    let letters = ('a'..='z').map(String::from);
    let letters = letters.chain(('a'..).map(|letter| format!("z{letter}")));
    let letters = letters.take(MAX_NAMES).map(|end| format!("broker-{end}"));
    let digits = (0..MAX_NAMES).map(|n| format!("rocketmq-{n:02}"));
    let clusters: [(_, Vec<_>); 2] = [("letters", letters.collect()), ("digits", digits.collect())];
    let mut all = Vec::new();
    for (cluster, names) in clusters {
        assert!(names.is_sorted());
        let topics = (2..=MAX_NAMES).map(|width| (format!("{cluster}-{width}"), width));
        let topics: Vec<_> = topics.collect();
        for (index, name) in names.iter().enumerate() {
            let own = topics.iter().filter(|(_, width)| index < *width);
            let own: Vec<_> = own
                .map(|(topic, _)| topic)
                .chain([name])
                .map(|t| &**t)
                .collect();
            let mut spec = RegisterSpec::new(&own, 1);
            for topic in &mut spec.topics {
                (topic.read, topic.write) = (QUEUES, QUEUES);
            }
            let addr = &brokers.add(name).to_string();
            let request = Broker { name, addr }.register_body(Body::Register(spec));
            let request = request.set("clusterName", cluster);
            let request = request.with("heartbeatTimeoutMillis", "3600000");
            for link in &mut *links {
                assert_eq!(link.ask(&request).code, 0);
            }
        }
        all.extend(topics);
    }
    all
}

fn observe(
    mut command: Command,
    run: &str,
    home: &Path,
    server: &Server,
    topics: &[(String, usize)],
    brokers: &Brokers,
) -> Behaviour {
    command
        .args([&server.address().to_string(), run, &KEYS.to_string()])
        .args(topics.iter().map(|(topic, _)| topic))
        .env("HOME", home)
        .env_remove("NAMESRV_ADDR")
        .current_dir(home);
    let log = home.join("output.log");
    let mut process = Process::start(run, command, &log);
    process.wait_for_line("consuming", LIMIT);
    let queues: usize = topics
        .iter()
        .map(|(_, width)| width * QUEUES as usize)
        .sum();
    wait_for("a consumer pulls from each queue", LIMIT, || {
        (brokers.pulled_queues(run) == queues).then_some(())
    });
    process.kill();
    let seen = brokers.take(run);
    assert_eq!(seen.sent.len(), KEYS * topics.len(), "{run}");
    let has_one_member = |members: &BTreeSet<_>| members.len() == 1;
    assert!(seen.pulled.values().all(has_one_member), "{run}");
    let output = fs::read_to_string(log).unwrap();
    let clusters = output.lines().filter(|line| line.starts_with("cluster "));
    Behaviour {
        seen,
        clusters: clusters.map(str::to_owned).collect(),
    }
}

fn difference(client: &str, java: &Behaviour, ours: &Behaviour) -> Option<String> {
    let (sent, pulled) = (&java.seen.sent, &java.seen.pulled);
    let keys = sent.iter().filter(|(key, to)| ours.seen.sent[*key] != **to);
    let queues = pulled
        .iter()
        .filter(|(queue, by)| ours.seen.pulled[*queue] != **by);
    let clusters = java
        .clusters
        .iter()
        .filter(|line| !ours.clusters.contains(line));
    let [keys, queues, clusters] = [keys.count(), queues.count(), clusters.count()];
    let text = format!(
        "{client}: {keys} of {} keys go to another queue, {queues} of {} queues to another consumer, and \
         {clusters} of {} clusters have another order",
        sent.len(),
        pulled.len(),
        java.clusters.len()
    );
    say(&format!("      {text}"));
    (keys + queues + clusters > 0).then_some(text)
}
