//! What the JSON pages say about an outage, before and after a restart.

use std::fs;

use super::cluster::{deletion, master, problems, registration, send, wait_for_missing};
use super::site::{Site, column, without_lag};
use crate::recovery::ready_site;
use testkit::harness::{Home, Server, TEST_TIMEOUT, wait_until};
use testkit::requests::{BROKER, put_kv};

/// The port in this name is 0, because the kernel chooses the real one.
const FILE: &str = "kv/missing-0";

#[test]
fn every_missing_broker_is_listed_and_found() {
    let site = Site::start();
    let _up = master(&site, "a-up", &["t"]);
    let names: Vec<_> = (10..42).map(|number| format!("b{number}")).collect();
    drop(send(
        &site,
        names.iter().map(|name| registration(name, 0, 1, &["t"])),
    ));
    wait_for_missing(&site, 32);
    let all = site.json("/brokers?health=all");
    assert_eq!(column(&all["brokers"], "brokerName")[..32], names);
    assert_eq!(all["brokers"][32]["health"], "up");
    let found = site.json("/brokers?health=all&search=B41");
    assert_eq!(
        column(&found["brokers"], "reason"),
        ["its connection closed"]
    );
    for (query, total) in [
        ("", 1),
        ("health=up", 1),
        ("health=problem", 32),
        ("health=all&name=b1", 0),
    ] {
        assert_eq!(
            site.json(&format!("/brokers?{query}"))["total"],
            total,
            "{query}"
        );
    }
    let (status, reason) = site.get("/brokers?health=dead");
    assert!(status == 400 && reason.contains("missing"), "{reason}");
}

#[test]
fn silent_broker_is_late_before_it_is_missing() {
    let site = Site::with(&[("scanNotActiveBrokerInterval", "3600000")]);
    let _up = master(&site, "up", &[]);
    let hasty = registration("silent", 0, 1, &[]).with("heartbeatTimeoutMillis", "50");
    let _silent = send(&site, [hasty]);
    let late = site.json_when("/brokers?health=late", |page| page["total"] == 1);
    assert_eq!(column(&late["brokers"], "brokerName"), ["silent"]);
}

#[test]
fn frozen_broker_is_not_said_to_have_closed_its_connection() {
    let site = Site::with(&[
        ("scanNotActiveBrokerInterval", "3600000"),
        ("serverChannelMaxIdleTimeSeconds", "1"),
    ]);
    let frozen = registration("frozen", 0, 1, &[]).with("heartbeatTimeoutMillis", "1000");
    let _frozen = send(&site, [frozen]);
    wait_for_missing(&site, 1);
    assert_eq!(
        problems(&site)[0],
        "Broker frozen (master) is missing: it sent no heartbeat."
    );
}

#[test]
fn lost_names_lost_topics_and_unwritable_topics_are_problems_until_they_return() {
    let site = Site::start();
    let _slave = send(&site, [registration("half", 1, 1, &[])]);
    let start = || {
        [
            master(&site, "half", &["shared", "stuck"]),
            master(&site, "gone", &["shared", "only"]),
        ]
    };
    let (_up, failing) = (master(&site, "up", &["shared"]), start());
    assert_eq!(problems(&site), [""; 0]);
    drop(failing);
    wait_for_missing(&site, 2);
    let expected = [
        "1 broker name has no broker left: gone.",
        "1 topic has lost its route: only.",
        "1 topic has no writable queue: stuck.",
        "1 broker name in c has no master, and takes no sends: half.",
    ];
    assert_eq!(problems(&site)[1..], expected);
    let broken = site.json("/topics?health=problem");
    assert_eq!(column(&broken["topics"], "topic"), ["only", "stuck"]);
    assert_eq!(column(&broken["topics"], "health"), ["lost", "unwritable"]);
    let own = site.json("/topics?health=problem&broker=half");
    assert_eq!(column(&own["topics"], "topic"), ["stuck"]);
    let metrics = site.get("/metrics").1;
    for line in ["missing_brokers 2", "lost_topics 1", "unwritable_topics 1"] {
        assert!(
            metrics.contains(&format!("\nrocketmq_nameserver_{line}\n")),
            "{line}"
        );
    }
    let _back = start();
    wait_for_missing(&site, 0);
    assert_eq!(problems(&site), [""; 0]);
}

#[test]
fn restart_remembers_what_was_missing() {
    let site = Site::start();
    let _up = master(&site, "up", &["deleted"]);
    drop(master(&site, "gone", &["only"]));
    send(&site, [deletion("deleted")]);
    wait_for_missing(&site, 1);
    site.json_when("/why?topic=deleted", |why| why["deletedBy"].is_string());
    let record = |site: &Site| {
        let summary = |topic| site.json(&format!("/why?topic={topic}"))["summary"].take();
        let summaries = ["only", "deleted", "never"].map(summary);
        (
            site.json("/status")["lost"].take(),
            summaries,
            problems(site),
        )
    };
    let before = record(&site);
    let site = site.restart();
    wait_for_missing(&site, 1);
    assert_eq!(record(&site), before);

    let _back = master(&site, "gone", &["only"]);
    wait_for_missing(&site, 0);
    let site = site.restart();
    site.json_when("/why?topic=deleted", |why| why["verdict"] == "deleted");
    assert_eq!(problems(&site), [""; 0]);
}

/// The stop usually comes before the first periodic save.
#[test]
fn stop_saves_what_has_just_gone_missing() {
    let site = Site::start();
    drop(master(&site, "gone", &["only"]));
    wait_for_missing(&site, 1);
    let site = site.restart();
    site.json_when("/why?topic=only", |why| why["verdict"] == "lost");
}

#[test]
#[ignore = "waits: the record is saved once a second"]
fn crash_remembers_what_was_missing() {
    let site = Site::start();
    drop(master(&site, "gone", &["only"]));
    let path = site.server.home.path(FILE);
    wait_until("the broker is in the file", TEST_TIMEOUT, || {
        String::from_utf8_lossy(&fs::read(&path).unwrap_or_default()).contains("gone-0.example")
    });
    let home = site.server.kill();
    fs::remove_file(home.path("namesrv.log")).unwrap();
    // The saved tables may be older, and still have the broker.
    let _ = fs::remove_file(home.path("kv/tables-0"));
    let site = Site::of(Server::in_home(home));
    wait_for_missing(&site, 1);
    assert_eq!(site.json("/why?topic=only")["verdict"], "lost");
}

#[test]
fn unusable_file_does_not_stop_the_start() {
    let site = Site::start();
    let path = site.server.home.path(FILE);
    let start = |home: Home| {
        fs::remove_file(home.path("namesrv.log")).unwrap();
        Site::of(Server::in_home(home))
    };
    let mut home = site.server.kill();
    fs::create_dir_all(home.path("kv")).unwrap();
    for (bytes, reason) in [(100, "is damaged"), (1 << 30, "is too large")] {
        fs::File::create(&path).unwrap().set_len(bytes).unwrap();
        let site = start(home);
        site.server
            .wait_for_log(&["WARN", FILE, reason, ".unreadable"]);
        assert_eq!(
            fs::metadata(path.with_extension("unreadable"))
                .unwrap()
                .len(),
            bytes
        );
        home = site.server.kill();
    }
    // Now it can be neither read nor written.
    fs::create_dir(&path).unwrap();
    let mut site = start(home);
    drop(master(&site, "gone", &["only"]));
    wait_for_missing(&site, 1);
    site.server.signal("TERM");
    site.server
        .wait_for_log(&["WARN", FILE, "cannot be written"]);
    assert!(site.server.wait_for_end(TEST_TIMEOUT).success());
}

#[test]
#[ignore = "heavy, extra: loses 20,000 topics with long names"]
fn record_of_lost_topics_is_limited_and_says_so() {
    let site = Site::start();
    let names: Vec<_> = (0..20_000)
        .map(|number| format!("{number:01000}"))
        .collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let requests = names.chunks(4000).map(|some| registration("b", 0, 1, some));
    drop(send(&site, requests));
    wait_for_missing(&site, 1);
    let check = |site: &Site| {
        let kept = site.json("/status")["lostTopics"].as_u64().unwrap();
        assert!((14_000..17_000).contains(&kept), "{kept}");
        assert!(problems(site)[2].starts_with(&format!("At least {kept} topics")));
    };
    check(&site);
    let site = site.restart();
    wait_for_missing(&site, 1);
    check(&site);
    let file = fs::metadata(site.server.home.path(FILE));
    assert!(file.unwrap().len() < 48 << 20);
}

#[test]
fn drained_and_unmapped_brokers_are_notices() {
    let files = Home::new();
    let rules = "[outside]\nclients = 192.0.2.0/24\nmapped-0.example = mq.example\n";
    fs::write(files.path("views"), rules).unwrap();
    let site = Site::with(&[("namesrv.views", files.path("views").to_str().unwrap())]);
    let _brokers = ["mapped", "forgotten"].map(|name| master(&site, name, &["t"]));
    send(&site, [put_kv("NAMESRV_DRAIN", "mapped", "hide")]);
    let notices = serde_json::json!([
        "1 broker name is drained and hidden from consumers: mapped.",
        "A hidden broker can lose its open transactions, and mqadmin consumerProgress leaves out its backlog. namesrv drain --wait empties a broker safely.",
        "View outside does not map 1 broker, so its clients get the registered address: \
         forgotten-0.example:10911.",
    ]);
    assert_eq!(without_lag(&site.json("/status")["notices"]), notices);
    assert_eq!(problems(&site), [""; 0]);
    let drained = site.json("/brokers?health=drained")["brokers"].take();
    assert_eq!(column(&drained, "drain"), ["hide"]);
    assert_eq!(drained[0]["advertisedAddrs"]["outside"], "mq.example:10911");
    let unmapped = site.json("/brokers?health=unmapped")["brokers"].take();
    assert_eq!(column(&unmapped, "brokerName"), ["forgotten"]);
    assert!(
        site.get("/metrics")
            .1
            .contains("_drained_broker_groups 1\n")
    );
}

#[test]
fn restored_broker_is_unconfirmed_until_it_registers() {
    let site = ready_site(&[]);
    let shown = || {
        let [brokers, why] = ["/brokers", "/why?topic=t"].map(|path| site.get(path).1);
        let pages = [site.json("/status")["notices"].to_string(), brokers, why];
        let parts = [
            "but unconfirmed",
            "\"health\":\"unconfirmed",
            "Not yet confirmed",
        ];
        std::array::from_fn(|page| pages[page].contains(parts[page]))
    };
    assert_eq!(shown(), [true; 3]);
    assert_eq!(site.json("/brokers?health=unconfirmed")["total"], 1);
    assert_eq!(problems(&site), [""; 0]);
    let _broker = send(&site, [BROKER.register(1, &["t", "u"])]);
    assert_eq!(shown(), [false; 3]);
}

/// The bytes that the recorder's thread has written.
fn recorded_bytes(site: &Site) -> u64 {
    let thread = site.server.thread("namesrv-missing").unwrap();
    let counters = fs::read_to_string(thread.join("io")).unwrap();
    let written = counters
        .lines()
        .find_map(|line| line.strip_prefix("wchar: "));
    written.unwrap().parse().unwrap()
}

#[test]
#[ignore = "waits: the record is saved once a second"]
fn one_more_absent_topic_does_not_rewrite_the_record() {
    let site = Site::start();
    let path = site.server.home.path(FILE);
    let wait_for_file = |text: &str| {
        wait_until(text, TEST_TIMEOUT, || {
            String::from_utf8_lossy(&fs::read(&path).unwrap_or_default()).contains(text)
        });
    };
    let names: Vec<_> = (0..3000).map(|number| format!("topic-{number}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let _up = master(&site, "up", &["first-deleted", "second-deleted"]);
    drop(master(&site, "gone", &names));
    wait_for_missing(&site, 1);
    send(&site, [deletion("first-deleted")]);
    wait_for_file("first-deleted");
    let before = recorded_bytes(&site);
    send(&site, [deletion("second-deleted")]);
    wait_for_file("second-deleted");
    let written = recorded_bytes(&site) - before;
    assert!(written < 500, "{written} bytes");

    let _back = master(&site, "back", &["topic-7"]);
    let site = site.restart();
    site.json_when("/why?topic=second-deleted", |why| {
        why["deletedBy"].is_string()
    });
    assert_eq!(site.json("/status")["lostTopics"], 2999);
}

/// The record is so long that loading it takes longer than the first request.
#[test]
fn the_first_page_after_a_restart_knows_the_outage() {
    let site = Site::start();
    let topics: Vec<_> = (0..10_000).map(|n| format!("topic-{n}")).collect();
    let topics: Vec<_> = topics.iter().map(String::as_str).collect();
    drop(master(&site, "gone", &topics));
    wait_for_missing(&site, 1);
    let site = site.restart();
    assert_eq!(site.json("/why?topic=topic-7")["verdict"], "lost");
}
