//! `namesrv status`.

mod advice;
mod agreement;
mod checks;
mod command_line;
mod defaults;
#[cfg(feature = "controller")]
mod every_command;
mod gates;
mod lists;
mod probe;
mod rack;
mod reports;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::others::switch::{like_java, proxy};
use crate::recovery::ready_site;
use testkit::harness::{Ended, Home, Server, measured};
use testkit::peer::Peer;
use testkit::ports::refusing_address;
use testkit::request::{Body, MappingSpec, RegisterSpec, Request};
use testkit::requests::{BROKER, Broker, SECOND_BROKER, put_kv, route};

/// Runs the words of `line` with these servers in `NAMESRV_ADDR`.
fn run(line: &str, servers: &str) -> Ended {
    let home = Home::new();
    let mut command = home.command();
    command
        .arg("-Dnamesrv.adminAddress=off")
        .env("NAMESRV_ADDR", servers);
    Ended::from(command.args(line.split(' ')).output().unwrap())
}

#[track_caller]
fn run_json(line: &str, servers: &str, code: i32) -> Value {
    let ended = run(&format!("{line} --json"), servers);
    assert!(
        ended.code == Some(code) && ended.stdout.is_ascii(),
        "{ended:?}"
    );
    serde_json::from_str(&ended.stdout).unwrap()
}

/// Ignores the padding of columns.
#[track_caller]
fn assert_output(ended: &Ended, code: i32, parts: &[&str]) {
    let text = format!("{}{}", ended.stdout, ended.stderr);
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    let has_parts = parts.iter().all(|part| text.contains(part));
    assert!(
        ended.code == Some(code) && has_parts,
        "{parts:?}: {ended:?}"
    );
}

fn list(servers: &[Server]) -> String {
    Vec::from_iter(servers.iter().map(|server| server.address.to_string())).join(";")
}

fn send(server: &Server, request: &Request) -> Peer {
    let mut peer = server.connect();
    assert_eq!(peer.ask(request).code, 0);
    peer
}

/// The server has restored [`BROKER`], which is unconfirmed until [`confirm`].
fn ready_server() -> Server {
    ready_site(&[]).server
}

fn confirm(server: &Server) -> Peer {
    send(server, &BROKER.register(1, &["t", "u"]))
}

fn disagreements(servers: &str) -> Vec<String> {
    let status = run_json("status", servers, 1);
    let found = status["disagreements"].as_array().unwrap().iter();
    found
        .map(|it| format!("{} {}", it["kind"], it["name"]).replace('"', ""))
        .collect()
}

#[test]
fn status_shows_each_server_and_exits_with_the_worst_state() {
    let servers = [ready_server(), ready_server()];
    let (all, _brokers) = (list(&servers), servers.each_ref().map(confirm));
    let _client = send(&servers[0], &route("t"));
    let row = |index: usize, clients: usize| {
        format!(
            "{} {} yes 1 2 {clients} ",
            servers[index].address,
            env!("CARGO_PKG_VERSION")
        )
    };
    assert_output(
        &run("status", &all),
        0,
        &[
            &row(0, 1),
            &row(1, 0),
            "MiB The brokers were not asked.",
            "slaves. All is well.",
        ],
    );

    let _others = servers
        .each_ref()
        .map(|server| send(server, &SECOND_BROKER.register(1, &["t", "u"])));
    assert_output(&run("drain ba", &all), 0, &[]);
    assert_output(&run("status", &all), 0, &["Drains: ba is drained"]);

    let down = refusing_address();
    let failure = format!("{down} cannot be read");
    assert_output(
        &run("status", &format!("{all};{down}")),
        2,
        &[&failure, " yes 2 2 "],
    );
    let new = Server::start();
    assert_output(
        &run("status", &new.address.to_string()),
        1,
        &[" no 0 0 ", "Not ready"],
    );
}

#[test]
fn wait_lasts_until_restored_brokers_have_registered() {
    let servers = [ready_server()];
    let (all, started_at) = (list(&servers), Instant::now());
    thread::scope(|scope| {
        let waiting = scope.spawn(|| run("status --wait 60s", &all));
        assert_output(
            &run("status --wait 600ms", &all),
            1,
            &["unconfirmed members or topics: ba."],
        );
        assert!(started_at.elapsed() >= Duration::from_millis(600) && !waiting.is_finished());
        let _broker = confirm(&servers[0]);
        assert_output(&waiting.join().unwrap(), 0, &["All is well."]);
    });
}

#[test]
fn each_kind_of_disagreement_is_found_whatever_the_registration_order() {
    let servers = [ready_server(), ready_server()];
    let mut peers = servers.each_ref().map(confirm);
    let topics = Vec::from_iter((0..40).map(|index| format!("t{index}")));
    let mut topics = Vec::from_iter(topics.iter().map(String::as_str));
    let mut names = [
        "same", "perm", "queues", "renamed", "mapped", "moved", "absent",
    ];
    for (peer, is_changed) in peers.iter_mut().zip([false, true]) {
        for name in names {
            let (mut spec, mut addr) = (RegisterSpec::new(&topics, 1), format!("{name}:1"));
            match name {
                _ if !is_changed => {}
                "perm" => spec.topics[20].perm = 4,
                "queues" => spec.topics[39].write = 7,
                "renamed" => spec.topics[0] = testkit::request::topic("other"),
                "mapped" => {
                    let mapping = MappingSpec {
                        topic: "t0".into(),
                        bname: name.into(),
                        total_queues: 1,
                        epoch: 1,
                        ids: vec![(0, 0)],
                    };
                    spec.mappings.push(("t0".into(), mapping));
                }
                "moved" => addr.push('0'),
                "absent" => continue,
                _ => {}
            }
            let broker = Broker { name, addr: &addr };
            assert_eq!(
                peer.ask(&broker.register_body(Body::Register(spec))).code,
                0
            );
        }
        topics.reverse();
        names.reverse();
    }
    send(&servers[0], &put_kv("NAMESRV_DRAIN", "same", "readonly"));
    send(&servers[1], &put_kv("n", "k", "v"));
    let expected = [
        "broker absent",
        "broker moved",
        "queues mapped",
        "queues perm",
        "queues queues",
        "queues renamed",
        "drain same",
        "key k in n",
    ];
    assert_eq!(disagreements(&list(&servers)), expected);
}

#[test]
fn json_has_the_names_that_the_text_abbreviates() {
    let site = ready_site(&[]);
    let topics = ["a\u{1b}", "b\u{9b}", "c\u{202e}", "d😀", "e"];
    send(&site.server, &SECOND_BROKER.register(1, &topics));
    site.json_when("/status", |status| status["lostTopics"] == 5);
    let address = site.server.address.to_string();
    assert_output(
        &run("status", &address),
        1,
        &["lost their routes: a\\u{1b}", "and 2 more"],
    );
    let status = run_json("status", &address, 1);
    assert_eq!(status["servers"][0]["lists"]["lostTopics"], json!(topics));
    assert_eq!(status["isHealthy"], false);
}

#[test]
fn java_shows_what_it_can_tell() {
    let servers = [ready_server(), ready_server()];
    let mut brokers = servers.each_ref().map(confirm);
    let java = like_java(&servers[1]);
    let all = format!("{};{java}", servers[0].address);
    assert_output(&run("status", &all), 0, &["Java 5.3.3 - 1 2 - -"]);
    assert_output(&run("why t", &java), 0, &["8 writable queues", "no causes"]);
    assert_output(
        &run("why t --zone east", &servers[0].address.to_string()),
        1,
        &["zone east"],
    );
    assert_output(&run("why v", &java), 1, &["v has no route."]);
    brokers[1].ask(&BROKER.register(2, &["t", "u", "v"]));
    assert_eq!(disagreements(&all), ["topic v"]);
}

#[test]
#[cfg(feature = "controller")]
fn controllers_report_through_their_nameservers() {
    use crate::controller::{Node, leader_of};
    use testkit::harness::{TEST_TIMEOUT, wait_until};

    let nodes = Node::group::<3>(&[]);
    leader_of(&nodes.each_ref());
    let servers = nodes.map(|node| node.server);
    let file = servers[0].home.path("namesrv.properties");
    let with_file = |line: &str| format!("{line} -c {}", file.display());
    let mut status = Value::Null;
    // Whichever is the leader, each server alone has no problem but its readiness.
    for servers in servers.chunks(1).chain([&servers[..]]) {
        wait_until("all controllers vote", TEST_TIMEOUT, || {
            status = run_json("status", &list(servers), 1);
            status["problems"].as_array().unwrap().len() == 1
        });
        assert_eq!(
            status["controllers"].as_array().unwrap().len(),
            servers.len()
        );
    }
    assert_output(
        &run(&with_file("status"), &list(&servers[..1])),
        1,
        &["Controllers: n0 ", " n1 ", " n2 "],
    );
    wait_until("a healthy group", TEST_TIMEOUT, || {
        let is_true = |line: &str, field: &str| {
            let ended = run(&with_file(line), "");
            serde_json::from_str::<Value>(&ended.stdout).unwrap()[field] == true
        };
        is_true("controller status --json", "isHealthy")
            && is_true("controller health --voting --json", "isVoting")
    });
    let [first, second, third] = servers;
    drop((second, third));
    let address = first.address.to_string();
    wait_until("the loss of the majority", TEST_TIMEOUT, || {
        run("status", &address)
            .stdout
            .contains("The controller has no leader")
    });
    assert_output(&run(&with_file("status"), &address), 2, &["no response"]);
}

/// The command is fast because it compares digests. Reading each route would take 30,000 requests.
#[test]
#[ignore = "alone, extra: each of three servers with 5,000 brokers must respond within the command's timeout"]
fn status_of_a_large_cluster_needs_few_requests() {
    let servers = [ready_server(), ready_server(), ready_server()];
    let mut peers = servers.each_ref().map(confirm);
    for first in (0..5000).step_by(50) {
        let frames = Vec::from_iter((first..first + 50).flat_map(|index: usize| {
            let (name, addr) = (&format!("b{index}"), &format!("b{index}.example:10911"));
            let topics = Vec::from_iter((0..20).map(|topic| format!("t{}-{topic}", index / 10)));
            Broker { name, addr }
                .register(1, &Vec::from_iter(topics.iter().map(String::as_str)))
                .json_frame()
        }));
        for peer in &mut peers {
            peer.send(&frames);
            assert!(
                peer.answers(50)
                    .iter()
                    .all(|(_, response)| response.code == 0)
            );
        }
    }
    let requests = Arc::new(AtomicUsize::new(0));
    let proxies = servers.each_ref().map(|server| {
        let requests = Arc::clone(&requests);
        proxy(server, move |_| {
            requests.fetch_add(1, Relaxed);
            None
        })
    });
    let started_at = Instant::now();
    let ended = run("status", &proxies.join(";"));
    let (elapsed, requests) = (started_at.elapsed(), requests.load(Relaxed));
    measured(&format!("status took {elapsed:?} and {requests} requests"));
    assert_output(&ended, 0, &[" 5001 10002 "]);
    assert!(requests < 100, "{requests} requests");
}
