//! The record of incidents, in the log and in the views of brokers and topics.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::cluster::{
    address, deletion, master, registration, send, unregistration, wait_for_missing,
};
use super::site::{Site, column};
use testkit::harness::{Home, Server, TEST_TIMEOUT, measured, wait_until};
use testkit::peer::Peer;
use testkit::request::Request;
use testkit::requests::{Broker, delete_kv, put_kv};

fn lines_with(site: &Site, parts: &[&str]) -> Vec<String> {
    let log = site.server.log();
    let lines = log
        .lines()
        .filter(|line| parts.iter().all(|part| line.contains(part)));
    lines.map(str::to_owned).collect()
}

fn field<'a>(line: &'a str, name: &str) -> &'a str {
    let rest = line
        .split_once(&format!(" {name}=\""))
        .map_or("", |it| it.1);
    rest.split('"').next().unwrap()
}

/// For each name in a field, the number of lines with these parts that have it.
fn counts(site: &Site, parts: &[&str], name: &str) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for line in lines_with(site, parts) {
        for name in field(&line, name).split(", ") {
            *counts.entry(name.to_owned()).or_default() += 1;
        }
    }
    counts
}

/// Returns when the log has all earlier changes.
fn catch_up(site: &Site, marker: &str) {
    // The lines of one round are not sorted by time, so this takes two rounds.
    for topic in [format!("{marker}-1"), format!("{marker}-2")] {
        drop(master(site, "marker", &[&topic]));
        site.server.wait_for_log(&["lost their route", &topic]);
    }
}

/// Groups in 100 clusters, on one connection. They stay although the test may be slow.
fn masters(site: &Site, groups: Range<usize>, topics_of_group: usize) -> Peer {
    let request = |group: usize| {
        let topics = Vec::from_iter((0..topics_of_group).map(|it| format!("t-{group}-{it}")));
        let topics = Vec::from_iter(topics.iter().map(String::as_str));
        let request = registration(&format!("b{group}"), 0, 1, &topics);
        request
            .set("clusterName", &format!("c{}", group % 100))
            .with("heartbeatTimeoutMillis", "3600000")
    };
    send(site, groups.map(request))
}

fn wait_for_lost_topics(site: &Site, count: usize) {
    site.json_when("/topics?health=lost&limit=0", |page| page["total"] == count);
}

#[test]
#[ignore = "waits: a broker becomes late"]
fn frozen_master_has_a_line_when_it_is_late_and_one_when_it_is_heard_again() {
    let site = Site::with(&[("scanNotActiveBrokerInterval", "3600000")]);
    let request = registration("frozen", 0, 1, &["orders"]).with("heartbeatTimeoutMillis", "4000");
    let mut broker = send(&site, [request.clone()]);
    let subject = [
        "check=\"BROKER_LATE\"",
        "broker=\"frozen\"",
        &address("frozen", 0),
    ];
    site.server
        .wait_for_log(&[&["health check failed"][..], &subject].concat());
    broker.ask(&request);
    site.server
        .wait_for_log(&[&["health check passed", "outage="][..], &subject].concat());
    site.server.wait_for_log(&["are back", "orders"]);
}

#[test]
#[ignore = "heavy: loses 15,000 topics"]
fn each_topic_has_both_lines_after_three_racks_and_after_six_failures_of_one_broker() {
    let site = Site::start();
    let mut survivors = Vec::new();
    for (groups, failures) in [(0..125, 1), (125..250, 1), (250..375, 1), (375..376, 6)] {
        for _ in 0..failures {
            let rack = masters(&site, groups.clone(), 40);
            // A return that ends before the next round ends no outage.
            wait_for_lost_topics(&site, 0);
            drop(rack);
            wait_for_lost_topics(&site, 40 * groups.len());
        }
        survivors.push(masters(&site, groups, 40));
    }
    catch_up(&site, "last-topic");
    for message in ["lost their route", "are back"] {
        let mut counts = counts(&site, &[message], "topics");
        counts.retain(|topic, _| topic.starts_with("t-"));
        assert_eq!(counts.len(), 376 * 40, "{message}");
        let expected = |topic: &str| if topic.starts_with("t-375-") { 6 } else { 1 };
        assert!(
            counts
                .iter()
                .all(|(topic, lines)| *lines == expected(topic)),
            "{message}"
        );
    }
}

fn codes(view: &Value) -> Vec<&str> {
    let mut codes = column(&view["incidents"], "code");
    codes.retain(|code| *code != "MASTER_OVERDUE");
    codes
}

#[test]
#[ignore = "heavy: registers 5,000 brokers"]
fn each_of_1014_dead_brokers_among_5000_has_two_lines_and_its_incident_after_a_restart() {
    let site = Site::start();
    let _others = masters(&site, 1014..5000, 2);
    drop(masters(&site, 0..1014, 2));
    wait_for_missing(&site, 1014);
    let _back = masters(&site, 0..1014, 2);
    catch_up(&site, "last-topic");
    for message in ["health check failed", "health check passed"] {
        let mut counts = counts(&site, &[message, "BROKER_MISSING"], "broker");
        counts.retain(|name, _| name.starts_with('b'));
        assert!(
            counts.len() == 1014 && counts.values().all(|lines| *lines == 1),
            "{message}"
        );
    }
    measured(&format!("bytes of the log: {}", site.server.log().len()));
    let site = site.restart();
    for group in [0, 507, 1013] {
        let broker = site.json(&format!("/brokers?name=b{group}"));
        assert_eq!(codes(&broker), ["UNKNOWN", "BROKER_MISSING"]);
        assert_eq!(
            broker["incidents"].as_array().unwrap().last().unwrap()["why"],
            "its connection closed"
        );
        assert_eq!(
            codes(&site.json(&format!("/why?topic=t-{group}-1"))),
            ["UNKNOWN", "TOPIC_LOST", "BROKER_MISSING"]
        );
    }
    assert_eq!(codes(&site.json("/brokers?name=b1014")), ["UNKNOWN"]);
}

#[test]
fn record_knows_which_topics_have_left_with_a_broker_name() {
    let site = Site::start();
    let topics = Vec::from_iter((0..200).map(|number| format!("t{number}")));
    let topics = Vec::from_iter(topics.iter().map(String::as_str));
    let _up = master(&site, "up", &topics[2..]);
    let _half = send(&site, [registration("half", 1, 1, &[])]);
    let stranger = |number| registration(&format!("stranger{number}"), 0, 1, &["t9"]);
    let mut dead = vec![send(&site, (0..14).map(stranger))];
    dead.extend([
        master(&site, "dead", &topics),
        master(&site, "half", &["x"]),
        master(&site, "had-it", &["x"]),
    ]);
    drop(dead);
    wait_for_missing(&site, 17);
    let check = |site: &Site| {
        let view = site.json("/topics?health=all&broker=dead&limit=999");
        let listed = column(&view["topics"], "topic");
        assert!(topics.iter().all(|it| listed.contains(it)) && !listed.contains(&"x"));
        let reasons = site.json("/why?topic=x")["reasons"].to_string();
        assert!(
            reasons.contains("of this topic: had-it.") && !reasons.contains("stranger"),
            "{reasons}"
        );
    };
    check(&site);
    check(&site.restart());
}

#[test]
#[ignore = "waits: the lines come once a second"]
fn history_goes_on_while_the_disk_of_the_record_hangs() {
    let home = Home::new();
    let (source, library) = (home.path("slow_sync.c"), home.path("slow_sync.so"));
    fs::write(&source, include_str!("../controller/faults/slow_sync.c")).unwrap();
    testkit::preload::compile(&source, &[], &library);
    fs::write(home.path("delay"), "600000").unwrap();
    home.write_settings(&[("namesrv.adminAddress", "127.0.0.1:0")]);
    let shell = format!(
        "LD_PRELOAD={} SYNC_DELAY_FILE={} exec \"$0\" \"$@\"",
        library.display(),
        home.path("delay").display()
    );
    let site = Site::of(Server::in_shell(home, &shell));
    for topic in ["first", "second", "third"] {
        drop(master(&site, topic, &[&format!("{topic}-topic")]));
        site.server
            .wait_for_log(&["lost their route", &format!("{topic}-topic")]);
        sleep(Duration::from_millis(1100));
    }
    assert!(!site.server.home.path("kv/missing-0").exists());
}

#[test]
fn requests_that_change_nothing_share_a_limit_of_bytes() {
    let (site, began) = (Site::start(), Instant::now());
    let name = "x".repeat(120);
    let idle = [
        deletion(&name),
        Request::new(205).with("brokerName", &name),
        unregistration(&name, 0),
        delete_kv("n", &name),
        Request::new(319).with("report", &format!("forget {name}")),
    ];
    let mut peer = send(&site, idle.iter().cycle().take(400).cloned());
    peer.ask(&put_kv("n", "real", "change"));
    site.server.wait_for_log(&["change made", "key=real"]);
    let bytes: usize = lines_with(&site, &[&name]).iter().map(String::len).sum();
    let limit = 2048 * (began.elapsed().as_secs() as usize + 2) + 1000;
    assert!((1..limit).contains(&bytes), "{bytes} of {limit}");
}

#[test]
#[ignore = "heavy: sends 12,500 registrations"]
fn creating_100_topics_on_125_masters_takes_under_500_kb_of_log() {
    let site = Site::start();
    let mut peer = masters(&site, 0..125, 1);
    for (topic, group) in (0..100).flat_map(|topic| (0..125).map(move |group| (topic, group))) {
        let (name, topic_name) = (format!("b{group}"), format!("new-{topic}"));
        let broker = Broker {
            name: &name,
            addr: &address(&name, 0),
        };
        let request = broker.register(2 + topic, &[&topic_name]);
        assert_eq!(
            peer.ask(&request.set("clusterName", &format!("c{}", group % 100)))
                .code,
            0
        );
    }
    wait_until("the last topic is logged", TEST_TIMEOUT, || {
        !lines_with(&site, &["topics added", "new-99"]).is_empty()
    });
    let bytes = site.server.log().len();
    measured(&format!("bytes of the log: {bytes}"));
    assert!(bytes < 500_000, "{bytes}");
}

/// Both servers get the same requests, but only one sends `orderTopicConf`.
#[test]
#[ignore = "waits, extra: compares the CPU time of two servers for 15 seconds"]
fn ordered_topics_cost_nothing_while_only_retry_topics_change() {
    let topics = Vec::from_iter((0..1000).map(|number| format!("t{number}")));
    let topics = Vec::from_iter(topics.iter().map(String::as_str));
    let names = Vec::from_iter((0..300).map(|group| format!("b{group}")));
    let order = Vec::from_iter(names.iter().map(|name| format!("{name}:4"))).join(";");
    let sites = ["false", "true"].map(|value| Site::with(&[("orderMessageEnable", value)]));
    let mut peers = sites.each_ref().map(|site| {
        let orders = topics
            .iter()
            .map(|it| put_kv("ORDER_TOPIC_CONFIG", it, &order));
        let masters = names.iter().map(|name| {
            registration(name, 0, 1, &topics).with("heartbeatTimeoutMillis", "3600000")
        });
        send(site, orders.chain(masters))
    });
    sites.iter().for_each(|site| catch_up(site, "last-topic"));
    let cpu_time = |site: &Site| site.server.thread_times().values().sum::<Duration>();
    let before = sites.each_ref().map(cpu_time);
    for name in &names[..15] {
        let retries = format!("%RETRY%of-{name}");
        let request = Broker {
            name,
            addr: &address(name, 0),
        }
        .register(2, &[&retries]);
        let request = request.with("heartbeatTimeoutMillis", "3600000");
        peers
            .iter_mut()
            .for_each(|peer| assert_eq!(peer.ask(&request).code, 0));
        sleep(Duration::from_secs(1));
    }
    let [plain, ordered] = [0, 1].map(|index| cpu_time(&sites[index]) - before[index]);
    assert!(ordered < 3 * plain, "{ordered:?} against {plain:?}");
}
