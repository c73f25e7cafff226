//! The reasons for which `drain` refuses or warns, and `drain --list`.

use super::{MARKS, assert_ended, perms, register_both, run};
use crate::observe::site::Site;
use crate::silent::typed;
use crate::views::register;
use testkit::harness::Server;
use testkit::peer::Peer;
use testkit::ports::{load_balancer, refusing_address};
use testkit::requests::{BROKER, Broker, SECOND_BROKER, erlang_route, put_kv, route};

#[test]
fn hiding_warns_of_transactions_and_of_mqadmin() {
    let site = Site::start();
    let _both = register_both(&site.server);
    let warnings = ["transactions", "mqadmin consumerProgress", "--wait"];
    let hidden = run("drain ba --hide", &[&site.server]);
    assert_ended(&hidden, 0, &warnings);
    assert_ended(&hidden, 0, &["broadcasting consumers can skip messages"]);
    let notices = || site.json("/status")["notices"].to_string();
    assert!(warnings.iter().all(|part| notices().contains(part)));
    let read_only = run("drain ba", &[&site.server]);
    assert!(!read_only.stdout.contains("warning"), "{read_only:?}");
    assert!(!notices().contains("transactions"));
}

#[test]
fn last_broker_of_a_zone_needs_force() {
    let server = Server::start();
    let mut peer = server.connect();
    let third = Broker {
        name: "bc",
        addr: "10.0.0.3:10911",
    };
    for (broker, zone) in [(BROKER, "east"), (SECOND_BROKER, "west"), (third, "WEST")] {
        let request = broker.register(1, &["t", broker.name]);
        assert_eq!(peer.ask(&request.with("__ZONE_NAME", zone)).code, 0);
    }
    let reason =
        "for producers in zone east, these topics would have no writable queue:\n  on ba: t\n";
    assert_ended(&run("drain ba", &[&server]), 1, &[reason]);
    assert_ended(&run("drain bb", &[&server]), 0, &[]);
    assert_ended(&run("drain bc", &[&server]), 1, &["in zone WEST"]);
    let warning = "warning: for producers in zone east, these topics have no writable queue now: t";
    assert_ended(&run("drain ba --force", &[&server]), 0, &[warning]);
}

#[test]
fn command_and_page_agree_on_the_topics_that_count_and_name_those_of_users_first() {
    let site = Site::start();
    let filled = ["TRANS_CHECK_MAX_TIME_TOPIC", "OFFSET_MOVED_EVENT", "%DLQ%g"];
    let mut broker = register(site.server.connect(), BROKER, &filled);
    assert_ended(&run("drain ba", &[&site.server]), 0, &[]);
    assert_eq!(site.json("/status")["unwritableTopics"], 0);
    assert_ended(&run("undrain ba", &[&site.server]), 0, &[]);

    let written = [
        "BenchmarkTest",
        "RMQ_SYS_TRACE_TOPIC",
        "TBW102",
        "c",
        "orders",
    ];
    broker.ask(&BROKER.register(2, &written));
    let list = ": orders, BenchmarkTest, RMQ_SYS_TRACE_TOPIC";
    let refused = run("drain ba", &[&site.server]);
    assert_ended(&refused, 1, &[&format!("{list}, TBW102\n")]);
    broker.ask(&put_kv(MARKS, "ba", "readonly"));
    let problems = site.json("/status")["problems"].to_string();
    assert!(
        problems.contains(&format!("{list} and 1 more.")),
        "{problems}"
    );
}

#[test]
fn hiding_the_only_broker_of_an_ordered_topic_needs_force() {
    let server = Server::with(&[("orderMessageEnable", "true")]);
    let [mut first, _second] = register_both(&server);
    first.ask(&put_kv("ORDER_TOPIC_CONFIG", "t", "ba:8"));
    assert_ended(
        &run("drain ba --accept t", &[&server]),
        0,
        &["not drained: t."],
    );
    assert_ended(
        &run("drain ba --hide", &[&server]),
        1,
        &["queue:\n  on ba: t\n"],
    );
}

#[test]
fn old_java_clients_of_the_brokers_topics_get_a_warning() {
    let site = Site::start();
    let server = &site.server;
    let _first = register(server.connect(), BROKER, &["t", "TBW102"]);
    let _second = register(server.connect(), SECOND_BROKER, &["t", "TBW102", "other"]);
    let read = |host, version, topic| -> Peer {
        let (mut client, mut request) = (site.connect_from(host), route(topic));
        request.version = version;
        assert_eq!(client.ask(&request).code, 0);
        client
    };
    let texts = || {
        let command = run("drain ba", &[server]);
        assert_ended(&command, 0, &[]);
        let page = site.json("/status")["notices"].to_string();
        [command.stdout, page, site.get("/why?topic=t").1]
    };
    // 4.9.8 and 5.1.4, and 4.9.4 with no application's topic on the broker.
    let harmless = [(409, "t"), (441, "t"), (401, "other"), (401, "TBW102")];
    let _harmless = harmless.map(|(version, topic)| read(2, version, topic));
    for text in texts() {
        assert!(!text.contains("sendLatencyFaultEnable"), "{text}");
    }
    let old = [(2, 407), (3, 407), (3, 407), (2, 413), (2, 439)];
    let _old = old.map(|(host, version)| read(host, version, "t"));
    for text in texts() {
        let releases = "(4.9.7 on 2 hosts, 5.0.0 on 1 host, 5.1.3 on 1 host)";
        assert!(text.contains(releases), "{text}");
        assert!(text.contains("sendLatencyFaultEnable"), "{text}");
    }
    // `mqadmin updateTopicPerm` would copy a count of 0 into the broker.
    let body = crate::views::body(&mut server.connect(), &route("t"));
    assert_eq!(body.matches("\"writeQueueNums\":8").count(), 2, "{body}");
    assert_eq!(perms(&mut server.connect(), "t"), "ba=4 bb=6");
}

#[test]
fn erlang_clients_of_the_brokers_topics_get_a_warning() {
    let site = Site::start();
    let server = &site.server;
    let _first = register(server.connect(), BROKER, &["t", "TBW102"]);
    let _second = register(server.connect(), SECOND_BROKER, &["t", "TBW102", "other"]);
    let _clients = [(2, "t"), (3, "t"), (3, "t"), (4, "other")].map(|(host, topic)| {
        let mut client = site.connect_from(host);
        client.send(&erlang_route(topic));
        assert_eq!(client.answer().1.code, 0);
        client
    });
    let commands = ["drain ba --hide", "drain ba"].map(|line| run(line, &[server]).stdout);
    let page = site.json("/status")["notices"].to_string();
    for text in commands
        .into_iter()
        .chain([page, site.get("/why?topic=t").1])
    {
        assert!(text.contains("(language ERLANG, on 2 hosts)"), "{text}");
        assert!(!text.contains("Old Java clients"), "{text}");
    }
}

#[test]
fn list_shows_the_drains_of_each_server() {
    let servers = [Server::start(), Server::start()];
    let both = servers.each_ref();
    let [first, second] = both.map(|server| server.address);
    let _brokers = register_both(&servers[0]);
    let none = format!("{first}: no broker is drained\n{second}: no broker is drained\n");
    assert_ended(&run("drain --list", &both), 0, &[&none]);
    servers[0].connect().ask(&put_kv(MARKS, "ba", "readonly"));
    servers[0].connect().ask(&put_kv(MARKS, "gone", "hide"));
    let lines = format!(
        "{first}: ba is drained: its queues are read-only\n\
         {first}: gone is drained and hidden from clients (it is not registered there)\n"
    );
    assert_ended(&run("drain --list", &both), 1, &[&lines, "servers differ"]);
    assert_ended(&run(&format!("drain --list -n {first}"), &[]), 0, &[&lines]);
    let down = format!("drain --list {}", refusing_address());
    assert_ended(&run(&down, &both[..1]), 2, &["FAILED", &lines]);
    assert_ended(&run("drain --list --hide", &both), 2, &["cannot be used"]);
}

#[test]
fn ordered_topics_of_the_broker_must_each_be_accepted() {
    let server = Server::start();
    let _second = register(server.connect(), SECOND_BROKER, &["fifo", "flag", "plain"]);
    let mut first = server.connect();
    let topics = typed(&[
        ("fifo", false, "FIFO"),
        ("flag", true, "NORMAL"),
        ("plain", false, "NORMAL"),
        ("%RETRY%g", true, "NORMAL"),
    ]);
    assert_eq!(first.ask(&BROKER.register_body(topics)).code, 0);
    for (options, topics) in [("", "fifo, flag"), (" --accept flag,plain", "fifo")] {
        let refused = run(&format!("drain ba{options}"), &[&server]);
        assert_ended(
            &refused,
            1,
            &[&format!("queues:\n  on ba: {topics}\n"), "--accept"],
        );
        assert_eq!(perms(&mut server.connect(), "fifo"), "ba=6 bb=6");
    }
    for option in ["--accept fifo --accept flag", "--force", "--hide"] {
        // The second command finds the broker drained already.
        for line in [&format!("drain ba {option}"), "drain ba"] {
            assert_ended(&run(line, &[&server]), 0, &["ordered topics: fifo, flag."]);
        }
        assert_ended(&run("undrain ba --accept fifo,flag", &[&server]), 0, &[]);
    }
}

#[test]
fn accepted_topic_may_lose_its_last_writable_queue() {
    let server = Server::start();
    let _broker = register(server.connect(), BROKER, &["lonely", "unused"]);
    let refused = run("drain ba --accept unused", &[&server]);
    assert_ended(&refused, 1, &["no writable queue:\n  on ba: lonely\n"]);
    let accepted = run("drain ba --accept unused,lonely", &[&server]);
    assert_ended(&accepted, 0, &["no writable queue now: lonely, unused"]);
}

#[test]
fn address_of_a_load_balancer_fails() {
    let servers = [Server::start(), Server::start()];
    let _brokers = servers.each_ref().map(register_both);
    let balancer = load_balancer(servers.each_ref().map(|server| server.address));
    let failure = format!("{balancer}: FAILED: this address leads to several NameServers");
    assert_ended(&run(&format!("drain ba {balancer}"), &[]), 2, &[&failure]);
    assert_ended(&run("drain ba", &servers.each_ref()), 0, &[]);
    assert_ended(&run(&format!("undrain ba {balancer}"), &[]), 2, &[&failure]);
}
