//! `namesrv.silentBrokerMillis`, with simulated masters.

mod limits;
mod master;

use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use testkit::harness::{Home, Server, TEST_TIMEOUT, wait_until};
use testkit::peer::Peer;
use testkit::ports::refusing_address;
use testkit::request::{Body, MappingSpec, RegisterSpec, Request};
use testkit::requests::{BROKER, Broker, delete_kv, put_kv, route};

use crate::controller::{Member, Node, ask_all, form_pair, free_addresses, outlive_master};
use crate::observe::site::{Site, column};
use crate::views::body;
use master::Master;

const KEY: &str = "namesrv.silentBrokerMillis";

/// The masters of `ba` and `bb`.
struct Pair {
    site: Site,
    a: Arc<Master>,
    b: Arc<Master>,
    brokers: Peer,
}

impl Pair {
    /// Both have the topics `t` and `u`.
    fn start(limit_ms: &str) -> Self {
        let (site, a, b) = (
            Site::with(&[(KEY, limit_ms)]),
            Master::start(),
            Master::start(),
        );
        let mut brokers = site.server.connect();
        ask_all(
            &mut brokers,
            &[a.named("ba"), b.named("bb")].map(|broker| broker.register(1, &["t", "u"])),
        );
        Self {
            site,
            a,
            b,
            brokers,
        }
    }

    fn send(&mut self, requests: &[Request]) {
        ask_all(&mut self.brokers, requests);
    }

    fn reload_with(&self, key: &str, value: &str) {
        let (home, file) = (&self.site.server.home, "namesrv.properties");
        fs::write(
            home.path(file),
            format!("{}{key}={value}\n", home.read(file)),
        )
        .unwrap();
        self.site.server.signal("HUP");
        let is_set = |row: &Value| row["key"] == key && row["value"] == value;
        self.site.json_when("/settings", |rows| {
            rows.as_array().unwrap().iter().any(is_set)
        });
    }

    /// Reads often enough for the server to keep the route's body.
    fn is_a_writable(&self, read: &Request) -> bool {
        let mut client = self.site.server.connect();
        let [.., text] = [(); 6].map(|()| body(&mut client, read));
        let route: Value = serde_json::from_str(&text).unwrap();
        let mut queues = route["queueDatas"].as_array().unwrap().iter();
        queues.find(|queue| queue["brokerName"] == "ba").unwrap()["perm"] == 6
    }

    fn wait_for_marks(&self, count: usize) {
        wait_for_gauge(&self.site, "silent_masters", count);
    }
}

fn wait_for_gauge(site: &Site, name: &str, value: usize) {
    let line = format!("\nrocketmq_nameserver_{name} {value}\n");
    wait_until(&line, TEST_TIMEOUT, || {
        site.get("/metrics").1.contains(&line)
    });
}

fn wait_for_text(site: &Site, path: &str, parts: &[&str]) {
    site.json_when(path, |page| {
        parts.iter().all(|part| page.to_string().contains(part))
    });
}

#[test]
#[ignore = "waits: for marks"]
fn frozen_master_is_read_only_until_it_wakes_and_operators_see_that() {
    let mut pair = Pair::start("0");
    // These masters cannot be reached. They also make the route of `u` wide enough to be shared.
    let addr = &refusing_address().to_string();
    for name in (0..100).map(|index| format!("c{index:0200}")) {
        pair.send(&[Broker { name: &name, addr }
            .register(1, &["u", "v"])
            .with("clusterName", &name)]);
    }
    let writable = |pair: &Pair| ["t", "u"].map(|topic| pair.is_a_writable(&route(topic)));
    assert_eq!(pair.a.responses(), 0);
    pair.reload_with(KEY, "1000");
    // Without any drain, the route would be shared for another audience than during the mark.
    pair.send(&[put_kv("NAMESRV_DRAIN", &format!("c{:0200}", 0), "readonly")]);
    assert_eq!(writable(&pair), [true; 2]);
    pair.a.freeze();
    pair.wait_for_marks(1);
    assert_eq!(writable(&pair), [false; 2]);
    assert!(pair.is_a_writable(&route("t").with("rawTables", "true")));

    let site = &pair.site;
    wait_for_gauge(site, "unwatched_masters", 100);
    wait_for_text(
        site,
        "/status",
        &["1 master is silent", "100 masters are not reached"],
    );
    wait_for_text(
        site,
        "/why?topic=t",
        &["on 1 broker name.", "The master is silent, so"],
    );
    assert_eq!(
        column(
            &site.json("/brokers?health=silent")["brokers"],
            "brokerName"
        ),
        ["ba"]
    );
    let row = &site.json("/topics?search=t")["topics"][0];
    assert_eq!([&row["writeQueues"], &row["writableQueues"]], [16, 8]);
    assert_eq!(site.json("/kv")["total"], 1);
    site.server
        .wait_for_log(&["masters are marked as silent", "ba"]);
    let drain = Home::new().run(&["drain", "bb", &site.server.address.to_string()]);
    assert!(
        drain.code == Some(1)
            && drain.stderr.contains("writable queue:\n  on bb: t\n")
            && drain
                .stderr
                .contains("silent masters cannot take over: ba\n"),
        "{drain:?}"
    );

    pair.a.wake();
    pair.wait_for_marks(0);
    assert_eq!(writable(&pair), [true; 2]);
    pair.a.freeze();
    pair.wait_for_marks(1);
    pair.reload_with(KEY, "0");
    assert_eq!(writable(&pair), [true; 2]);
    wait_until("the end of the probes", TEST_TIMEOUT, || {
        pair.b.connections.load(SeqCst) == 0
    });
}

#[test]
#[ignore = "waits: for marks"]
fn master_that_registers_but_ignores_probes_is_a_problem_until_it_responds() {
    let mut pair = Pair::start("1000");
    pair.a.freeze();
    pair.wait_for_marks(1);
    let has_problem = |site: &Site| {
        let problems = site.json("/status")["problems"].to_string();
        problems.contains("no longer responding to probes, so sends may fail there: ba.")
    };
    wait_until("the problem", TEST_TIMEOUT, || {
        pair.send(&[pair.a.named("ba").register(1, &["t", "u"])]);
        has_problem(&pair.site)
    });
    let reason = "registering, but no longer responding to probes, so sends may fail there: ba.";
    wait_for_text(&pair.site, "/why?topic=t", &[reason]);
    pair.a.wake();
    wait_until("its end", TEST_TIMEOUT, || !has_problem(&pair.site));
}

#[test]
#[ignore = "waits: for marks"]
fn topics_whose_only_undrained_queues_are_silent_are_a_problem() {
    let mut pair = Pair::start("1000");
    pair.a.freeze();
    pair.wait_for_marks(1);
    let problem = "2 topics have writable queues only on silent masters: t, u.";
    assert!(!pair.site.get("/status").1.contains("only on silent"));
    pair.send(&[put_kv("NAMESRV_DRAIN", "bb", "readonly")]);
    wait_for_text(&pair.site, "/status", &[problem]);
    wait_for_text(&pair.site, "/why?topic=t", &["may fail"]);
}

/// A registration of topics with their `order` and `message.type`.
pub(crate) fn typed(topics: &[(&str, bool, &str)]) -> Body {
    let config = |&(name, order, kind): &(&str, bool, &str)| {
        (
            name.to_owned(),
            json!({"topicName": name, "order": order, "attributes": {"message.type": kind}}),
        )
    };
    let table: serde_json::Map<_, _> = topics.iter().map(config).collect();
    Body::Raw(
        json!({"topicConfigSerializeWrapper": {"topicConfigTable": table}})
            .to_string()
            .into(),
    )
}

#[test]
#[ignore = "waits: for a mark"]
fn mark_spares_ordered_topics_and_last_queues() {
    let mut pair = Pair::start("1000");
    let exempt = [
        "order",
        "fifo",
        "lite",
        "conf",
        "listed",
        "static",
        "c",
        "rmq_sys_SYNC_BROKER_MEMBER_x",
    ];
    let mut of_a = RegisterSpec::new(&[&exempt[..], &["alone"]].concat(), 2);
    let mapping = MappingSpec {
        topic: "static".into(),
        bname: "ba".into(),
        total_queues: 1,
        epoch: 1,
        ids: vec![(0, 0)],
    };
    of_a.mappings.push(("static".into(), mapping));
    let of_b = Arc::clone(&pair.b);
    let b = of_b.named("bb");
    pair.send(&[
        pair.a
            .named("ba")
            .register_body(Body::Register(of_a))
            .with("__ZONE_NAME", "east"),
        b.register(2, &exempt),
        b.register_body(typed(&[
            ("order", true, "NORMAL"),
            ("fifo", false, "FIFO"),
            ("lite", false, "LITE"),
        ])),
        put_kv("ORDER_TOPIC_CONFIG", "conf", "ba:4;bb:4"),
    ]);
    pair.a.freeze();
    pair.wait_for_marks(1);
    assert!(!pair.is_a_writable(&route("listed")));
    pair.reload_with("namesrv.silentBrokerExemptTopics", "listed");
    let mut moved = [&exempt[..], &["alone", "t"]].concat();
    moved.retain(|topic| !pair.is_a_writable(&route(topic)));
    assert_eq!(moved, ["t"]);
    wait_for_text(
        &pair.site,
        "/why?topic=fifo",
        &["may fail", "the topic is ordered: ba"],
    );

    let in_east = route("t").in_zone("east");
    assert!(pair.is_a_writable(&in_east));
    wait_for_text(
        &pair.site,
        "/why?topic=t&zone=east",
        &["no other writable queue"],
    );
    pair.send(&[b.register(3, &["order"]).with("__ZONE_NAME", "EAST")]);
    assert_eq!(
        [in_east, route("order"), route("fifo")].map(|read| pair.is_a_writable(&read)),
        [false, false, true]
    );

    pair.send(&[put_kv("NAMESRV_DRAIN", "bb", "readonly")]);
    assert!(pair.is_a_writable(&route("t")));
    pair.send(&[
        delete_kv("NAMESRV_DRAIN", "bb"),
        b.unregister(),
        b.register(4, &["t", "u"]),
    ]);
    assert!(!pair.is_a_writable(&route("t")));
    wait_for_text(&pair.site, "/why?topic=fifo", &["no other writable queue"]);
    pair.send(&[Master::start().named("ba").register(1, &["t", "u"])]);
    assert!(pair.is_a_writable(&route("t")), "a successor has no mark");
}

#[test]
#[ignore = "waits: for a stall and a mark"]
fn stall_delays_a_mark_and_restored_topics_stay_writable() {
    let mut pair = Pair::start("1000");
    pair.site = pair.site.restart();
    pair.a.freeze();
    let frozen = Instant::now();
    sleep(Duration::from_millis(500));
    pair.site.server.signal("STOP");
    // On a busy machine, the mark can precede the stall.
    let is_in_time = frozen.elapsed() < Duration::from_millis(700);
    sleep(Duration::from_millis(700));
    let resumed = Instant::now();
    pair.site.server.signal("CONT");
    pair.wait_for_marks(1);
    assert!(!is_in_time || resumed.elapsed() >= Duration::from_millis(990));
    assert!(pair.is_a_writable(&route("t")));
    wait_for_text(&pair.site, "/why?topic=t", &["may be ordered"]);
}

#[test]
#[ignore = "waits: for an election"]
fn why_doubts_overdue_and_deposed_masters_without_the_setting() {
    let node = Node::start(&[
        ("namesrv.adminAddress", "127.0.0.1:0"),
        ("notifyBrokerRoleChanged", "false"),
        ("scanNotActiveBrokerInterval", "600000"),
    ]);
    let [first, second, other] = free_addresses();
    let mut brokers = node.server.connect();
    ask_all(
        &mut brokers,
        &[
            Broker {
                name: "ba",
                addr: &first.to_string(),
            }
            .register(1, &["t", "u"]),
            Broker {
                name: "bb",
                addr: &other.to_string(),
            }
            .register(1, &["v", "w"])
            .with("heartbeatTimeoutMillis", "500"),
        ],
    );
    let successor = Member::at("ba", 2, second);
    let [master, mut slave] = form_pair(&node, &Member::at("ba", 1, first), &successor);
    drop(master);
    outlive_master(&node, &successor, &mut slave);
    let site = Site::of(node.server);
    wait_for_text(
        &site,
        "/why?topic=t",
        &["8 writable queues may fail", "has deposed"],
    );
    wait_for_text(
        &site,
        "/why?topic=v",
        &["8 writable queues may fail", "is late: bb"],
    );
    wait_for_text(&site, "/status", &["MASTER_OUTDATED", "BROKER_LATE"]);
}

#[test]
#[ignore = "waits: the server is down for longer than a period of registrations"]
fn why_does_not_blame_a_master_for_the_servers_downtime() {
    let mut server = Site::start().server;
    let mut broker = server.connect();
    ask_all(&mut broker, &[BROKER.register(1, &["t", "u"])]);
    server.signal("TERM");
    server.wait_for_end(TEST_TIMEOUT);
    let home = server.kill();
    fs::remove_file(home.path("namesrv.log")).unwrap();
    sleep(Duration::from_secs(36));
    let (_, why) = Site::of(Server::in_home(home)).get("/why?topic=t");
    assert!(
        why.contains("8 writable queues") && !why.contains("overdue"),
        "{why}"
    );
}
