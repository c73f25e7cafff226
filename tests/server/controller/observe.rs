//! What the JSON pages, the metrics, `why` and the status page show of the controller.

use std::time::Instant;

use serde_json::{Value, json};

use super::{
    Member, Node, ask_all, ask_many, body_text, form_pair, free_addresses, home_of, outlive_master,
};
use crate::observe::browser::{Browser, DESKTOP, PHONE};
use crate::observe::cluster::registration;
use crate::observe::site::{Site, column};
use testkit::harness::{TEST_TIMEOUT, measured, target, wait_until};
use testkit::peer::Peer;
use testkit::process::poll;
use testkit::request::Request;
use testkit::requests::Broker;

const PAGE: (&str, &str) = ("namesrv.adminAddress", "127.0.0.1:0");

impl Node {
    fn json(&self, path: &str) -> Value {
        serde_json::from_str(&self.page(path)).unwrap()
    }

    fn wait_for_groups(&self, counts: &Value) {
        let found = poll(TEST_TIMEOUT, || {
            (self.json("/controller")["groups"] == *counts).then_some(())
        });
        assert!(found.is_some(), "{}", self.page("/controller-groups"));
    }
}

/// One group in each condition, named after it. The connections keep their brokers alive.
fn all_conditions(node: &Node, suffix: &str) -> Vec<Peer> {
    let member = |name: &str, id| Member::new(&format!("{name}{suffix}"), id);
    let mut peers = Vec::from(form_pair(node, &member("ok", 1), &member("ok", 2)));
    for name in ["no_failover", "no_master"] {
        let [mut master, slave] = form_pair(node, &member(name, 1), &member(name, 2));
        ask_all(&mut master, &[member(name, 1).change_set(1, &[1], 2)]);
        peers.push(slave);
        peers.extend((name == "no_failover").then_some(master));
    }
    let (alone, mut peer) = (member("no_slave", 1), node.connect());
    ask_all(
        &mut peer,
        &[alone.claim_id(), alone.heartbeat(-1), alone.elect()],
    );
    ask_all(&mut peer, &[member("unknown_epoch", 1).heartbeat(7)]);
    wait_until("the failed election", TEST_TIMEOUT, || {
        ask_all(&mut peer, &[alone.heartbeat(1)]);
        node.json("/controller-groups?search=no_master")["groups"][0]["masterEpoch"] == 2
    });
    node.wait_for_groups(
        &json!({"unknown_epoch": 1, "no_master": 1, "no_failover": 1, "no_slave": 1, "ok": 1}),
    );
    peers.push(peer);
    peers
}

#[test]
#[ignore = "waits: the controller reports once a second"]
fn advice_names_the_settings_of_brokers_that_keep_a_failover_from_happening() {
    let node = Node::start(&[PAGE]);
    let (_brokers, mut master, mut slave) = (
        all_conditions(&node, ""),
        node.server.connect(),
        node.server.connect(),
    );
    let checks = node.json("/controller")["checks"].to_string();
    assert!(checks.contains("asyncLearner=true"), "{checks}");
    node.server
        .wait_for_log(&["health check failed", "NO_FAILOVER", "broker="]);
    ask_all(&mut master, &[registration("fixed", 0, 1, &["t"])]);
    ask_all(&mut slave, &[registration("fixed", 1, 1, &["t"])]);
    assert!(!node.page("/status").contains("does not know fixed"));
    drop(master);
    wait_until("the cause", TEST_TIMEOUT, || {
        let pages = ["/status", "/why?topic=t"].map(|path| node.page(path));
        pages.iter().all(|page| {
            page.contains("does not know fixed") && page.contains("enableControllerMode=true")
        })
    });
}

#[test]
#[ignore = "waits: the controller reports once a second"]
fn pages_metrics_and_commands_show_each_condition_of_a_group() {
    let node = Node::start(&[PAGE]);
    let _brokers = all_conditions(&node, "");
    let summary = node.json("/controller");
    for (key, value) in [
        ("leader", json!("n0")),
        ("state", json!("running")),
        ("quorum", json!(1)),
    ] {
        assert_eq!(summary[key], value, "{summary}");
    }
    let groups = &node.json("/controller-groups")["groups"];
    let worst_first = [
        "unknown_epoch",
        "no_master",
        "no_failover",
        "no_slave",
        "ok",
    ];
    assert_eq!(column(groups, "brokerName"), worst_first);
    assert_eq!(column(groups, "health"), worst_first);
    let ok = &node.json("/controller-groups?health=ok")["groups"][0];
    assert_eq!(
        json!([ok["masterBrokerId"], ok["masterEpoch"], ok["syncStateSet"]]),
        json!([1, 1, [1, 2]])
    );
    assert_eq!(
        node.json("/controller-groups?search=NO_&limit=1")["total"],
        3
    );

    node.server
        .wait_for_log(&["ERROR", "store is missing or outdated"]);
    let export = node.command(&["export"]);
    assert_eq!(export.code, Some(1));
    assert!(export.stderr.contains("Nothing was exported"), "{export:?}");
    let status = node.command(&["status"]);
    assert_eq!(status.code, Some(1));
    assert!(
        status.stdout.contains("broker names: 4, and held: 1\n"),
        "{status:?}"
    );
    for text in [node.json("/status")["problems"].to_string(), status.stdout] {
        for part in [
            "store is missing or outdated for 1 broker name: unknown_epoch",
            "controllerStorePath",
            "no living master for 1 broker name: no_master",
            "No failover is possible for 1 broker name",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
    for (series, value) in [
        ("is_leader", 1),
        ("reachable_voters", 1),
        ("groups{health=\"unknown_epoch\"}", 1),
        ("groups{health=\"no_failover\"}", 1),
        ("master_id{cluster=\"c\",broker_name=\"ok\"}", 1),
        ("master_epoch{cluster=\"c\",broker_name=\"no_master\"}", 2),
        ("sync_state_set_size{cluster=\"c\",broker_name=\"ok\"}", 2),
        ("elections_total{result=\"elected\"}", 4),
        ("elections_total{result=\"no_master\"}", 1),
        ("requests_total{request=\"elect_master\"}", 4),
    ] {
        assert_eq!(
            node.metric(&format!("rocketmq_controller_{series}")),
            f64::from(value),
            "{series}"
        );
    }

    let mut slaves = node.server.connect();
    for (name, reason) in [
        ("no_master", "only the brokers of the sync-state set [1]"),
        (
            "ok",
            "the master of ok (epoch 1), but it has not registered here",
        ),
    ] {
        // Only a master's registration creates queues.
        let mut master = node.server.connect();
        master.ask(&registration(name, 0, 1, &[&format!("on-{name}")]));
        slaves.ask(&registration(name, 2, 1, &[]));
        drop(master);
        wait_until(reason, TEST_TIMEOUT, || {
            node.page(&format!("/why?topic=on-{name}&limit=0"))
                .contains(reason)
        });
    }
}

#[test]
fn dead_master_is_missing_under_its_own_id_until_that_is_cleaned() {
    let node = Node::start(&[PAGE]);
    let [old, new] = [1, 2].map(|id| Member::at("a", id, testkit::ports::refusing_address()));
    let [of_old, mut of_new] = form_pair(&node, &old, &new);
    let register = |member: &Member, id: &str| {
        let addr = &member.address.to_string();
        let request = Broker { name: "a", addr }.register(1, &["t", "a"]);
        request.set("brokerId", id)
    };
    let mut brokers = node.server.connect();
    ask_all(
        &mut brokers,
        &[
            register(&old, "0"),
            register(&new, "2"),
            register(&new, "0"),
        ],
    );
    drop(of_old);
    outlive_master(&node, &new, &mut of_new);
    let label = format!("a (former master, id 1 at {}) is missing", old.address);
    wait_until(&label, TEST_TIMEOUT, || {
        node.page("/status").contains(&label)
    });
    assert_eq!(node.json("/status")["lost"][0]["brokerId"], 1);
    let clean = Request::new(1011)
        .with("brokerName", "a")
        .with("brokerControllerIdsToClean", "1");
    ask_all(&mut of_new, &[clean.with("clusterName", "c")]);
    wait_until("the end of the record", TEST_TIMEOUT, || {
        node.json("/status")["lost"] == json!([])
    });
}

#[test]
fn status_names_a_stray_broker_and_its_clean_ends_the_hold() {
    let node = Node::start(&[]);
    let [master, slave, stray] = [1, 2, 3].map(|id| Member::new("a", id));
    let [mut of_master, mut of_slave] = form_pair(&node, &master, &slave);
    ask_all(&mut node.connect(), &[stray.claim_id(), stray.heartbeat(3)]);
    let status = node.command(&["status"]).stdout;
    let named = format!("Broker 3 at {} is ahead", stray.address);
    assert!(
        status.contains(&named) && status.contains("cleanBrokerMetadata -b ID"),
        "{status}"
    );
    let clean = Request::new(1011)
        .with("brokerName", "a")
        .with("brokerControllerIdsToClean", "3");
    ask_all(&mut of_master, &[clean, master.heartbeat(1)]);
    drop(of_master);
    outlive_master(&node, &slave, &mut of_slave);
}

#[test]
fn controller_that_waits_says_why_and_the_server_stays_ready() {
    let node = Node::in_home(home_of(0, &free_addresses::<3>(), &[PAGE]));
    wait_until("the advice names a peer", TEST_TIMEOUT, || {
        node.json("/controller")["advice"]
            .to_string()
            .contains("n1")
    });
    let problems = node.json("/status")["problems"].to_string();
    assert!(
        problems.contains("no leader, so no master can be replaced"),
        "{problems}"
    );
    assert!(!node.page("/readyz").contains("controller"));
    assert_eq!(node.metric("rocketmq_controller_has_leader"), 0.0);
    assert_eq!(
        node.metric("rocketmq_controller_state{state=\"waiting\"}"),
        1.0
    );
    let status = node.command(&["status"]);
    assert_eq!(status.code, Some(1));
    assert!(
        status.stdout.contains("waiting, no leader") && status.stdout.contains("no response"),
        "{status:?}"
    );
}

#[test]
#[ignore = "waits: two controllers elect a leader, and lose it"]
fn controller_that_is_cut_off_does_not_blame_its_store() {
    let [node, other] = Node::group::<2>(&[]);
    let mut broker = node.connect();
    ask_all(&mut broker, &[Member::new("a", 1).heartbeat(7)]);
    let status = || body_text(&node.ask(&Request::new(30002))).to_owned();
    wait_until("the store is blamed", TEST_TIMEOUT, || {
        status().contains("store is missing")
    });
    drop(other);
    wait_until("no leader", TEST_TIMEOUT, || {
        status().contains("has no leader")
    });
    assert!(!status().contains("store is missing"), "{}", status());
}

#[test]
fn server_without_a_controller_shows_none() {
    let site = Site::start();
    assert_eq!(
        [site.get("/controller").0, site.get("/controller-groups").0],
        [404; 2]
    );
    assert_eq!(site.json("/status").get("controller"), None);
    assert!(!site.get("/metrics").1.contains("rocketmq_controller"));
}

#[test]
#[ignore = "heavy: 5,001 groups"]
fn pages_and_metrics_are_bounded() {
    let node = Node::start(&[PAGE]);
    ask_many(
        &mut node.connect(),
        (0..5001).map(|at| Member::new(&format!("g{at}"), 1).claim_id()),
    );
    node.wait_for_groups(
        &json!({"unknown_epoch": 0, "no_master": 5001, "no_failover": 0, "no_slave": 0, "ok": 0}),
    );
    assert!(node.page("/controller").len() < 1000);
    assert_eq!(
        node.json("/controller-groups")["groups"]
            .as_array()
            .unwrap()
            .len(),
        100
    );
    let start = Instant::now();
    let metrics = node.page("/metrics");
    measured(&format!(
        "{} bytes of metrics in {:?}",
        metrics.len(),
        start.elapsed()
    ));
    assert_eq!(
        metrics.matches("rocketmq_controller_master_epoch{").count(),
        5000
    );
}

#[test]
#[ignore = "tools: Chromium"]
fn page_shows_the_controller_with_markup_in_every_name() {
    let node = Node::start(&[PAGE]);
    let _brokers = all_conditions(&node, "<img src=x>");
    let browser = Browser::start();
    browser.resize(DESKTOP);
    browser.open(&node.url());
    browser.wait_for("#verdict", &["store is missing or outdated"]);
    browser.click("#tools", "Controller");
    browser.wait_for(
        "#view",
        &[
            "n0, is the leader",
            "ok<img src=x>",
            "in sync",
            "controllerStorePath",
            "5 of 5",
        ],
    );
    browser.evaluate("scrollTo(0, 0)", "");
    browser.resize((DESKTOP.0, 1300));
    browser.screenshot(&target().join("tmp/page/controller.png"));
    browser.click("#filters", "No failover");
    browser.wait_for("#view", &["no_failover<img", "not in sync", "1 of 1"]);
    browser.click("#verdict [data-key=NO_FAILOVER]", "Show");
    let finding = ["No failover is possible", "no_failover<img", "1 of 1"];
    browser.wait_for("#view", &finding);
    browser.resize(PHONE);
    browser.evaluate("tables.scrollIntoView()", "");
    browser.screenshot(&target().join("tmp/page/controller-phone.png"));
    let is_too_wide = "[...document.querySelectorAll('html, #view')].some(part => part.scrollWidth > part.clientWidth)";
    assert_eq!(browser.evaluate(is_too_wide, ""), false);
    assert_eq!(browser.evaluate("document.images.length", ""), 0);

    let alone = super::alone::Alone::start(&[]);
    browser.resize(DESKTOP);
    browser.open(&alone.url);
    browser.wait_for("#view", &["n0, is the leader", "No broker has an id yet"]);
    assert!(
        !browser
            .wait_for("#tools", &["Controller", "Settings"])
            .contains("Topics")
    );
    browser.screenshot(&target().join("tmp/page/controller-alone.png"));
    assert_eq!(browser.errors(), [Value::Null; 0]);
}
