//! The maintenance of a rack, by the manual's commands.
//!
//! Goal: it needs no `--force` and fires no alert, and it hides no failure in another rack. Method: two servers, 5,000
//! simulated brokers, three real ones with a producer, and a real Prometheus with our rules.

mod alerts;
mod fleet;

use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use self::alerts::Prometheus;
use self::fleet::{Action, Fleet, RACK, Simulated};
use crate::interop::broker::Broker;
use crate::interop::client::{Client, Headers};
use crate::interop::peers::Peers;
use crate::interop::server::Server;
use crate::interop::step;
use testkit::harness::{Ended, Home, measured, need_descriptors};
use testkit::ports::free_ports;
use testkit::process::{say, wait_for};

/// Longer than the delay of each critical alert and of `BrokersMissing`.
const DOWNTIME: Duration = Duration::from_secs(225);
/// The minute of `BrokersWithoutMaster`, an interval each for the scrape, the subquery and the rule, and a margin.
const ALERT_LIMIT: Duration = Duration::from_secs(115);
const RETRY_LIMIT: Duration = Duration::from_secs(180);
/// A name of another rack.
const VICTIM: &str = "broker-7-7";

pub(crate) fn run(peers: &Peers, directory: &Path) {
    need_descriptors(12_000);
    let pages = free_ports::<2>().map(|port| format!("127.0.0.1:{port}"));
    let servers = [0, 1].map(|index| {
        let ([port], home) = (free_ports(), directory.join(format!("server-{index}")));
        let page = format!("namesrv.adminAddress={}\n", pages[index]);
        Server::start_with(&[], &home, port, &page)
    });
    let addresses = servers.each_ref().map(Server::address);
    let list = format!("{};{}", addresses[0], addresses[1]);
    let run = |line: &str| {
        let mut words = Vec::from_iter(line.split(' ').chain(["-n", &list]));
        if words[0] == "status" {
            // Debug builds on a busy machine shed load.
            words.extend(["--ignore", "OVERLOAD"]);
        }
        let ended = Home::new().run(&words);
        let text = ended.stdout + &ended.stderr;
        say(&format!("$ namesrv {line:.80}\n{text:.3000}"));
        (ended.code, text)
    };
    // On a busy machine, a server can miss the timeout of a command. The manual says to repeat it then.
    let namesrv = |line: &str, expected| {
        let (code, text) = wait_for("both servers respond", RETRY_LIMIT, || {
            Some(run(line)).filter(|(code, _)| *code != Some(2))
        });
        assert_eq!(code, Some(expected));
        text
    };

    let mut client = Client::start(peers, Headers::Json, directory, &list);
    let places = [
        ("real-a", 0, RACK),
        ("real-a", 1, "standby"),
        ("real-b", 0, "rack-01"),
    ];
    let mut real = places.map(|(name, id, zone)| {
        let ([port], home) = (free_ports(), directory.join(format!("{name}-{id}")));
        let peers = peers.with_flags(vec![
            format!("-Drocketmq.zone={zone}"),
            "-Dtls.server.mode=disabled".to_owned(),
        ]);
        let mut broker = Broker::new(&peers, &home, port, addresses[0]);
        broker.name = name.to_owned();
        broker.configure(&[
            &format!("brokerName={name}"),
            &format!("brokerId={id}"),
            &format!("brokerRole={}", ["ASYNC_MASTER", "SLAVE"][id]),
            &format!("namesrvAddr={list}"),
            // The timer's threads poll, which takes CPU time from the servers.
            "timerWheelEnable=false",
        ]);
        broker.store_topic(&client.topic);
        broker.start(&peers);
        (broker, peers)
    });
    let fleet = Fleet::start(addresses);
    let (master, peers_of_master) = &mut real[0];
    namesrv("status --wait 5m", 0);
    let prometheus = Prometheus::start(&directory.join("prometheus"), &pages);
    client.start_stream();
    client.wait_for_stream(50);

    let names = names_in_rack(&pages[0]);
    step("rack: 101 names are drained", || {
        let drain = format!("drain {names} --wait --ignore-group SCHEDULE_CONSUMER");
        // For a minute after its start or a stall, a server cannot rule out clients in zone mode.
        let (code, _) = wait_for("no zone is refused", RETRY_LIMIT, || {
            sleep(Duration::from_secs(20));
            Some(run(&drain)).filter(|(code, text)| *code != Some(1) || !text.contains("zone"))
        });
        assert_eq!(code, Some(0));
    });
    step("rack: it is stopped, and nobody is paged", || {
        master.terminate();
        fleet.apply(Action::Stop, |it| it.zone == RACK);
        master.wait_for_end();
        namesrv("status", 0);
        namesrv("status --fail-on BROKER_STOPPED", 1);
        sleep(DOWNTIME);
        assert_eq!(prometheus.fired(), [""; 0]);
    });
    step("rack: a master of another rack dies", || {
        let is_victim = |it: &Simulated| it.name == VICTIM && it.id == 0;
        let died_at = Instant::now();
        fleet.apply(Action::Kill, is_victim);
        let status = namesrv("status", 1);
        measured(&format!("status ends after {:?}", died_at.elapsed()));
        assert!(status.contains(&format!("takes no sends: {VICTIM}.")));
        wait_for("an alert fires", ALERT_LIMIT, || {
            sleep(Duration::from_secs(2));
            prometheus.fired().pop()
        });
        measured(&format!("the alert fires after {:?}", died_at.elapsed()));
        fleet.apply(Action::Start, is_victim);
    });
    step("rack: it is started and undrained", || {
        fleet.apply(Action::Start, |it| it.zone == RACK);
        master.start(peers_of_master);
        namesrv(&format!("undrain {names}"), 0);
        namesrv("status --wait 5m --fail-on BROKER_STOPPED", 0);
        client.wait_for_stream(50);
        client.stop_stream();
        client.consume_everything();
    });
    assert_eq!(prometheus.fired(), ["BrokersWithoutMaster"]);
    let masterless = "max_over_time(rocketmq_nameserver_broker_groups_without_master[1h]) > 0";
    let clusters = prometheus.query(&format!("max by (cluster) ({masterless})"));
    let clusters = Vec::from_iter(clusters.iter().map(|it| &it["metric"]["cluster"]));
    assert_eq!(clusters, ["cluster-7"]);
}

/// Runs the manual's line that lists the names of a rack.
fn names_in_rack(page: &str) -> String {
    let manual = include_str!("../../../docs/drain.md");
    let line = &manual[manual.find("rack=$(").unwrap()..];
    let (line, _) = line.split_once("\nnamesrv ").unwrap();
    let (before, after) = line.split_once("localhost:9886").unwrap();
    let script = format!("{before}{page}{after}; printf %s \"$rack\"").replace("rack-7", RACK);
    let mut shell = Command::new("sh");
    shell.args(["-c", &script]).env("no_proxy", "*");
    let ended = Ended::from(shell.output().unwrap());
    assert_eq!(ended.stdout.split(',').count(), 101, "{ended:?}");
    ended.stdout
}
