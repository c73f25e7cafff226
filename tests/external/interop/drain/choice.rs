//! Our choice of writable queues, compared with that of a real Java producer.
//!
//! Goal: `why` names exactly the queues to which the producer can send. Method: random topics, each
//! on brokers of its own, with random permissions, masters, zones, drains, orders and static
//! mappings. The producer reads their routes from the server, and prints each queue with the address
//! that it would send to. `CHOICE_SEED` chooses other topics.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::interop::page::get;
use crate::interop::peers::Peers;
use testkit::harness::Server;
use testkit::java::run_tool;
use testkit::peer::Peer;
use testkit::ports::free_ports;
use testkit::process::say;
use testkit::request::{Body, MappingSpec, RegisterSpec, Request};
use testkit::requests::{Broker, put_kv};
use testkit::rng::Rng;

const TOPICS: u64 = 300;

/// The number of queues of each master, by address.
type Masters = BTreeMap<String, i32>;

#[derive(Debug, Default, PartialEq)]
struct Queues {
    chosen: u64,
    /// By broker name.
    writable: BTreeMap<String, u64>,
}

pub(crate) fn run(peers: &Peers, directory: &Path) {
    let seed = std::env::var("CHOICE_SEED").map_or(1, |seed| seed.parse().unwrap());
    let [page] = free_ports().map(|port| format!("127.0.0.1:{port}"));
    let server = Server::with(&[
        ("orderMessageEnable", "true"),
        ("supportActingMaster", "true"),
        ("serverChannelMaxIdleTimeSeconds", "3600"),
        ("namesrv.adminAddress", &page),
    ]);
    server.wait_for_log(&["status page"]);
    let (mut peer, mut rng) = (server.connect(), Rng::new(seed, 0));
    let topics: Vec<_> = (0..TOPICS).map(|number| format!("t{number}")).collect();
    let mut masters = Masters::new();
    for topic in &topics {
        create(topic, &mut peer, &mut rng, &mut masters);
    }
    let mut verdicts = BTreeMap::<String, u32>::new();
    let mut obstacles = BTreeSet::new();
    for zone in ["", "East"] {
        let mut java = java_queues(peers, directory, &server, zone, &topics, &masters);
        for topic in &topics {
            let why = get(&page, &format!("/why?topic={topic}&zone={zone}"));
            let (java, ours) = (java.remove(topic).unwrap_or_default(), our_queues(&why));
            assert_eq!(ours, java, "seed {seed}, zone {zone:?}: {why:#}");
            let is_sound = java.chosen > 0 && java.writable.values().sum::<u64>() == java.chosen;
            assert_eq!(why["verdict"] == "ok", is_sound, "{why:#}");
            *verdicts.entry(why["verdict"].to_string()).or_default() += 1;
            let targets = why["targets"].as_object().unwrap().values();
            let rows = targets.chain(why["queues"].as_array().unwrap());
            obstacles.extend(rows.filter_map(|row| row["obstacle"].as_str().map(String::from)));
        }
    }
    say(&format!("      {verdicts:?} {obstacles:?}"));
    assert_eq!(
        (verdicts.len(), obstacles.len()),
        (5, 10),
        "cases are missing"
    );
}

fn pick<T: Copy>(rng: &mut Rng, values: &[T]) -> T {
    values[rng.below(values.len() as u64) as usize]
}

fn create(topic: &str, peer: &mut Peer, rng: &mut Rng, masters: &mut Masters) {
    let mut send = |request: Request| assert_eq!(peer.ask(&request).code, 0, "{request:?}");
    let names: Vec<_> = (0..rng.between(1, 3))
        .map(|n| format!("{topic}-b{n}"))
        .collect();
    let (is_static, is_ordered) = (rng.percent(25), rng.percent(35));
    for (index, name) in names.iter().enumerate() {
        let mut spec = RegisterSpec::new(&[topic, name], 1);
        let queues = &mut spec.topics[0];
        (queues.read, queues.write) = (pick(rng, &[0, 2, 4, 4]), pick(rng, &[0, 1, 4, 4, 6]));
        queues.perm = pick(rng, &[0, 2, 4, 6, 6, 6, 7]);
        // A broker translates the id of a logical queue, so any id exists.
        let existing = if is_static && !is_ordered {
            i32::MAX
        } else {
            queues.read.max(queues.write)
        };
        if is_static {
            let mapping = MappingSpec {
                topic: topic.to_owned(),
                bname: name.clone(),
                total_queues: pick(rng, &[0, 3, 4, 4, 4]),
                // Java orders equal epochs by a hash.
                epoch: (rng.below(3) * 10) as i64 + index as i64,
                ids: (0..5)
                    .filter(|_| rng.percent(65))
                    .map(|id| (id, 0))
                    .collect(),
            };
            spec.mappings.push((topic.to_owned(), mapping));
        }
        let (zone, acts) = (pick(rng, &["", "east", "east", "west"]), rng.percent(50));
        let addrs = [0, 1].map(|id| format!("{name}-{id}.invalid:10911"));
        let [master, slave] = [0, 1].map(|id| Broker {
            name,
            addr: &addrs[id],
        });
        for (id, broker) in [("0", master), ("1", slave)] {
            let request = broker.register_body(Body::Register(spec.clone()));
            let request = request
                .set("brokerId", id)
                .with("heartbeatTimeoutMillis", "3600000")
                .with("enableActingMaster", &acts.to_string());
            send(if zone.is_empty() {
                request
            } else {
                request.with("__ZONE_NAME", zone)
            });
        }
        if rng.percent(15) {
            send(master.unregister());
        } else {
            masters.insert(master.addr.to_owned(), existing);
        }
        if rng.percent(25) {
            send(put_kv(
                "NAMESRV_DRAIN",
                name,
                pick(rng, &["readonly", "hide"]),
            ));
        }
    }
    if is_ordered {
        let entries = (0..rng.below(4)).map(|_| {
            let count = pick(
                rng,
                &[
                    ":4", ":4", ":4", ":2", ":8", ":0", ":-1", ":+1", ":2:x", "", ": 4",
                ],
            );
            format!("{topic}-b{}{count}", rng.below(3))
        });
        let order = entries.collect::<Vec<_>>().join(";") + pick(rng, &["", "", ";", ";;"]);
        send(put_kv("ORDER_TOPIC_CONFIG", topic, &order));
    }
}

/// The producer's queues by topic. A send succeeds if it goes to a real master that has the queue.
fn java_queues(
    peers: &Peers,
    directory: &Path,
    server: &Server,
    zone: &str,
    topics: &[String],
    masters: &Masters,
) -> BTreeMap<String, Queues> {
    let home = directory.join(format!("producer{zone}"));
    peers.make_home(&home);
    // Java compiles a single source file by itself. This one needs a client of 5.x.
    let source = home.join("Choice.java");
    fs::write(&source, include_str!("../java/Choice.java")).unwrap();
    let flags = [
        &*format!("-Drocketmq.zone={zone}"),
        "-Drocketmq.zone.mode=true",
    ]
    .map(String::from);
    let flags = flags.each_ref().map(String::as_str);
    let mut command = peers.java(source.to_str().unwrap(), 192, &home, &flags);
    command.arg(server.address.to_string()).args(topics);
    let output = home.join("output.log");
    run_tool(command, "the producer has failed", &output).unwrap();
    let mut all = BTreeMap::<String, Queues>::new();
    for line in fs::read_to_string(output).unwrap().lines() {
        if let ["queue", topic, broker, id, addr] = line.split(' ').collect::<Vec<_>>()[..] {
            let queues = all.entry(topic.to_owned()).or_default();
            queues.chosen += 1;
            if masters
                .get(addr)
                .is_some_and(|existing| id.parse::<i32>().unwrap() < *existing)
            {
                *queues.writable.entry(broker.to_owned()).or_default() += 1;
            }
        }
    }
    all
}

fn our_queues(why: &Value) -> Queues {
    let mut queues = Queues::default();
    for (broker, target) in why["targets"].as_object().unwrap() {
        queues.chosen += target["chosen"].as_u64().unwrap();
        if let writable @ 1.. = target["writable"].as_u64().unwrap() {
            queues.writable.insert(broker.clone(), writable);
        }
    }
    queues
}
