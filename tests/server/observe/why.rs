//! `/why`: each reason why clients cannot use a topic.

use std::fs;

use serde_json::{Value, json};

use super::cluster::{
    deletion, master, problems, registration, registration_with, send, unregistration,
    wait_for_missing,
};
use super::site::{Site, column, escaped, url_in_log};
use testkit::harness::Home;
use testkit::ports::refusing_address;
use testkit::request::Request;
use testkit::requests::{no_route, put_kv, route, signed};

fn why(site: &Site, topic: &str) -> Value {
    site.json(&format!("/why?topic={}", escaped(topic)))
}

#[track_caller]
fn assert_says(why: &Value, verdict: &str, parts: &[&str]) {
    assert_eq!(why["verdict"], verdict, "{why:#}");
    let text = format!("{} {}", why["summary"], why["reasons"]);
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in {text}");
    }
}

#[test]
fn unknown_topic_gets_the_nearest_names() {
    let site = Site::start();
    let _broker = master(&site, "b", &["orders", "payments"]);
    let answer = why(&site, "ordres");
    assert_says(
        &answer,
        "never_seen",
        &["no broker has registered it here since 2", "not ready"],
    );
    assert_eq!(answer["nearest"], json!(["orders"]));
    assert_says(
        &why(&site, "orders"),
        "ok",
        &["8 writable queues on 1 broker name"],
    );
    for query in [
        "",
        "topic=",
        &format!("topic={}", "x".repeat(1025)),
        "topic=t&zoen=a",
    ] {
        assert_eq!(site.get(&format!("/why?{query}")).0, 400, "{query}");
    }
}

#[test]
fn lost_topic_names_its_last_broker_and_the_time() {
    let site = Site::start();
    let [first, last] = ["first", "last"].map(|name| master(&site, name, &["t"]));
    drop(first);
    wait_for_missing(&site, 1);
    assert_says(&why(&site, "t"), "ok", &[]);
    let now_ms = || std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    let before_ms = now_ms();
    drop(last);
    wait_for_missing(&site, 2);
    let answer = why(&site, "t");
    let parts = [
        "lost with broker last at 2",
        "its connection closed",
        "has not returned",
    ];
    assert_says(&answer, "lost", &parts);
    assert!((before_ms..=now_ms()).contains(&answer["time"].as_u64().unwrap()));
    assert_eq!(site.server.connect().ask(&route("t")), no_route("t"));
    let _empty = master(&site, "last", &[]);
    assert_says(
        &why(&site, "t"),
        "lost",
        &["is back, but has not registered this topic"],
    );
}

#[test]
fn removed_topics_say_how() {
    let site = Site::with(&[("deleteTopicWithBrokerRegistration", "true")]);
    let mut broker = send(
        &site,
        [
            registration("b", 0, 1, &["t", "u"]),
            registration("b", 0, 2, &["u"]),
        ],
    );
    assert_says(
        &why(&site, "t"),
        "removed",
        &["broker b registered without it"],
    );
    broker.ask(&unregistration("b", 0));
    assert_says(
        &why(&site, "u"),
        "removed",
        &["its last broker, b, unregistered at"],
    );
}

#[test]
fn deleted_topic_names_the_peer_and_its_account() {
    let files = Home::new();
    fs::write(files.path("accounts"), "ops secret-of-ops admin\n").unwrap();
    let accounts = &files.path("accounts").display().to_string();
    let site = Site::with(&[
        ("namesrv.requireSignature", "changes"),
        ("namesrv.accounts", accounts),
    ]);
    let long = "x".repeat(200);
    let topics = ["t", "t2", "with blank", &long];
    let as_ops = |request| send(&site, [signed(request, "ops", "secret-of-ops")]);
    let _broker = as_ops(registration("b", 0, 1, &topics));
    let delete = |topic| as_ops(deletion(topic));
    for (topic, admin) in topics.map(|topic| (topic, delete(topic))) {
        // Deleting it again changes nothing, so that is not the answer.
        delete(topic);
        let path = format!("/why?topic={}", escaped(topic));
        let answer = site.json_when(&path, |why| why["deletedBy"].is_string());
        let peer = admin.stream.local_addr().unwrap();
        assert_says(
            &answer,
            "deleted",
            &[&format!("deleted by {peer} (account ops) at 2")],
        );
    }
}

#[test]
fn unwritable_topic_has_a_reason_for_each_broker() {
    let site = Site::with(&[("orderMessageEnable", "true")]);
    let admin = send(
        &site,
        [
            registration("headless", 1, 1, &[]),
            registration("wiped", 0, 1, &["t"]),
            registration_with("empty", 0, 1, &["t"], |topic| topic.write = 0),
            Request::new(205).with("brokerName", "wiped"),
        ],
    );
    drop(master(&site, "headless", &["t"]));
    wait_for_missing(&site, 1);
    let wipe = format!(
        "{} sent wipeWritePerm for wiped",
        admin.stream.local_addr().unwrap()
    );
    let answer = site.json_when("/why?topic=t", |why| why.to_string().contains(&wipe));
    let parts = [
        "No master: headless.",
        "headless-0.example:10911, was removed",
        "writeQueueNums is 0: empty.",
    ];
    assert_says(&answer, "unwritable", &parts);
    assert_eq!(
        column(&answer["queues"], "obstacle"),
        ["no_write_queues", "no_master", "read_only"]
    );

    send(&site, [put_kv("ORDER_TOPIC_CONFIG", "t", "wiped:4")]);
    assert_says(&why(&site, "t"), "ok", &["orderTopicConf", "wiped:4"]);
    assert!(!problems(&site).concat().contains("writable"));
}

#[test]
fn zone_can_hide_a_topic() {
    let site = Site::start();
    let in_zone = |name, zone, topics| registration(name, 0, 1, topics).with("__ZONE_NAME", zone);
    let _brokers = send(
        &site,
        [
            in_zone("e", "east", &["t", "u"]),
            in_zone("w", "west", &["u"]),
        ],
    );
    let hidden = site.json("/why?topic=t&zone=west");
    assert_says(
        &hidden,
        "hidden_by_zone",
        &["Hidden in zone west: e (zone east)."],
    );
    assert_says(
        &site.json("/why?topic=u&zone=WEST"),
        "ok",
        &["8 writable queues"],
    );
    assert_says(&why(&site, "t"), "ok", &["only in these zones: east."]);
}

#[test]
fn drained_and_hidden_brokers_are_named_with_the_sender() {
    let site = Site::start();
    let _brokers = [
        master(
            &site,
            "a",
            &["both", "only-a", "%RETRY%g", "RMQ_SYS_TRANS_HALF_TOPIC"],
        ),
        master(&site, "b", &["both", "only-b"]),
    ];
    let admin = send(&site, [put_kv("NAMESRV_DRAIN", "a", "readonly")]);
    let drained = format!("{} drained a at", admin.stream.local_addr().unwrap());
    let answer = site.json_when("/why?topic=only-a", |why| {
        why.to_string().contains(&drained)
    });
    assert_says(&answer, "unwritable", &["Drained: a."]);
    assert!(!answer.to_string().contains("not ready"), "{answer}");
    assert_says(
        &why(&site, "both"),
        "ok",
        &["8 writable queues", "Drained: a."],
    );
    assert_eq!(problems(&site), ["1 topic has no writable queue: only-a."]);

    send(&site, [put_kv("NAMESRV_DRAIN", "b", "hide")]);
    for query in ["topic=only-b", "topic=only-b&zone=east"] {
        assert_says(
            &site.json(&format!("/why?{query}")),
            "hidden_by_drain",
            &["drain --hide"],
        );
    }
    assert_says(
        &why(&site, "both"),
        "unwritable",
        &["Drained: a.", "either: b."],
    );
}

#[test]
fn command_prints_the_answer_of_each_server_as_plain_text() {
    let (knowing, empty, home) = (Site::start(), Site::start(), Home::new());
    let _broker = master(&knowing, "b", &["orders", "ord\u{1b}ers", "a&b #%"]);
    let address = knowing.url.trim_start_matches("http://");
    let own = home.run(&[
        "why",
        "a&b #%",
        &format!("-Dnamesrv.adminAddress={address}"),
    ]);
    let usable = "a&b #% has a route, with 8 writable queues on 1 broker name.\n  \
                  Brokers: b (b-0.example:10911)\n\
                  The brokers were not asked. --probe checks their addresses, disks and slaves.\n";
    assert_eq!((own.code, &*own.stdout), (Some(0), usable), "{own:?}");

    let misspelt = home.run(&["why", "ordders", address]);
    assert_eq!(misspelt.code, Some(1));
    let similar = "\n  Similar names: ord\\u{1b}ers, orders\n";
    assert!(misspelt.stdout.contains(similar), "{misspelt:?}");
    let in_zone = home.run(&["why", "orders", "--zone", "east", address]);
    assert!(
        in_zone.stdout.contains("empty route in zone east"),
        "{in_zone:?}"
    );

    let both = home.run(&["why", "orders", address, &empty.url]);
    assert_eq!(both.code, Some(1));
    for start in [
        format!("{address}: orders has a route"),
        format!("{}: orders has no route", empty.url),
    ] {
        assert!(
            both.stdout.lines().any(|line| line.starts_with(&start)),
            "{both:?}"
        );
    }
}

#[test]
fn command_says_which_address_it_needs() {
    let site = Site::with(&[("namesrv.metricsAddress", "127.0.0.1:0")]);
    let metrics = url_in_log(&site.server, "health and metrics: ");
    for (argument, hint) in [
        (&*refusing_address().to_string(), "listenPort + 10"),
        (&metrics, "namesrv.metricsAddress"),
        ("-Dnamesrv.adminAddress=off", "no status page"),
    ] {
        let ended = site.server.home.run(&["why", "t", argument]);
        assert_eq!((ended.code, &*ended.stdout), (Some(2), ""), "{ended:?}");
        assert!(ended.stderr.contains(hint), "{ended:?}");
    }
    let ended = site.server.home.run(&["why", "t", "no address"]);
    assert_eq!((ended.code, &*ended.stdout), (Some(255), ""), "{ended:?}");
    assert!(ended.stderr.contains("write host:port"), "{ended:?}");
}

#[test]
fn sender_of_a_wipe_is_found_by_the_whole_broker_name() {
    let site = Site::start();
    let names = ["first", "second"].map(|end| format!("{:x<130} {end}", "broker"));
    let mut senders = Vec::new();
    for (name, topic) in names.iter().zip(["t", "u"]) {
        let wipe = Request::new(205).with("brokerName", name);
        senders.push(send(&site, [registration(name, 0, 1, &[topic]), wipe]));
    }
    for (sender, topic) in senders.iter().zip(["t", "u"]).rev() {
        let address = sender.stream.local_addr().unwrap();
        let wipe = format!("{address} sent wipeWritePerm");
        site.json_when(&format!("/why?topic={topic}"), |why| {
            why.to_string().contains(&wipe)
        });
    }
}

#[test]
fn ordered_topic_is_judged_by_the_brokers_that_its_configuration_names() {
    let site = Site::with(&[("orderMessageEnable", "true")]);
    let _alive = master(&site, "alive", &["t"]);
    drop(master(&site, "dead", &["t"]));
    wait_for_missing(&site, 1);
    let gone = "not in the route, so sends fail: dead.";
    for (conf, verdict, part, problem) in [
        ("dead:8", "unwritable", gone, "no writable queue: t."),
        (
            "alive",
            "unwritable",
            "not of the form",
            "no writable queue: t.",
        ),
        ("alive:8;dead:8", "partly_writable", gone, "sends fail: t."),
        (
            "alive:10",
            "partly_writable",
            "2 of its 10",
            "sends fail: t.",
        ),
    ] {
        send(&site, [put_kv("ORDER_TOPIC_CONFIG", "t", conf)]);
        assert_says(&why(&site, "t"), verdict, &[part]);
        assert_eq!(Home::new().run(&["why", "t", &site.url]).code, Some(1));
        assert!(problems(&site).concat().contains(problem), "{conf}");
        let unwritable = u8::from(verdict == "unwritable");
        let metric = format!("\nrocketmq_nameserver_unwritable_topics {unwritable}\n");
        assert!(site.get("/metrics").1.contains(&metric), "{conf}");
        assert_eq!(site.json("/topics?health=unwritable")["total"], unwritable);
    }
}

#[test]
fn drain_is_not_the_only_reason_if_the_other_broker_has_died() {
    let site = Site::start();
    let _drained = master(&site, "a", &["t"]);
    let killed = master(&site, "b", &["t"]);
    send(&site, [put_kv("NAMESRV_DRAIN", "a", "readonly")]);
    drop(killed);
    wait_for_missing(&site, 1);
    let parts = ["Drained: a.", "of this topic: b.", "its connection closed"];
    assert_says(&why(&site, "t"), "unwritable", &parts);
    send(&site, [Request::new(205).with("brokerName", "a")]);
    let parts = ["Drained: a.", "No write permission: a."];
    assert_says(&why(&site, "t"), "unwritable", &parts);
}

#[test]
fn light_queues_and_queues_without_readers_are_explained() {
    let site = Site::start();
    let uneven = registration_with("a", 0, 1, &["t"], |t| (t.read, t.write) = (3, 6));
    let _brokers = [send(&site, [uneven]), master(&site, "b", &["t", "u"])];
    let unread = "no consumer reads: a (3 read, 6 write).";
    assert_says(&why(&site, "t"), "ok", &[unread]);
    assert_eq!(why(&site, "u")["reasons"], json!([]));
    let parts = ["never has one", "parent topic"];
    assert_says(&why(&site, "%LMQ%device-7"), "never_seen", &parts);
}
