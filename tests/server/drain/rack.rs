//! A whole rack is drained and undrained without `--force`.

use std::net::SocketAddr;

use serde_json::json;

use super::scene::{IDLE, State, respond};
use super::several::add_master;
use super::{MARKS, assert_ended, perms, run};
use crate::observe::cluster::{registration, send, unregistration};
use crate::observe::site::{Site, column};
use crate::silent::typed;
use testkit::harness::{Ended, Home, Server};
use testkit::mock::{forward, listen, response};
use testkit::peer::Peer;
use testkit::request::Request;
use testkit::requests::{Broker, put_kv, route};

const RESTART: &str = "--wait --ignore-group SCHEDULE_CONSUMER --client-poll 1ms";

/// Runs the command that follows `label` in a refusal, through a shell.
fn run_printed(ended: &Ended, label: &str) -> Ended {
    let (_, rest) = ended.stderr.split_once(label).expect(&ended.stderr);
    let arguments = rest.lines().next().unwrap().strip_prefix(" namesrv ");
    let line = format!("exec \"$0\" {}", arguments.unwrap());
    Home::new().command_in(&line).output().unwrap().into()
}

/// A master whose topics are ordered if their names begin with `fifo`.
fn master(name: &str, topics: &[&str]) -> Request {
    // A registration with one topic would only add it.
    let all = topics.iter().chain([&name]);
    let all = Vec::from_iter(all.map(|it| (*it, it.starts_with("fifo"), "NORMAL")));
    let addr = &format!("{name}-0.example:10911");
    Broker { name, addr }.register_body(typed(&all))
}

fn in_zone(request: Request, zone: &str) -> Request {
    request.with("__ZONE_NAME", zone)
}

#[test]
fn one_refusal_has_every_topic_and_the_command_that_accepts_them() {
    let site = Site::start();
    let names = Vec::from_iter((0..25).map(|it| format!("b{it}")));
    let fifos = Vec::from_iter((0..25).map(|it| format!("fifo{it}")));
    let own = |it: usize| master(&names[it], &[&format!("own{it}"), &fifos[it]]);
    let other = master("other", &Vec::from_iter(fifos.iter().map(String::as_str)));
    let mut peer = send(&site, (0..25).map(own).chain([other]));
    let (rack, server) = (names.join(","), &[&site.server]);
    let assert_all = |ended: &Ended, topic: &str| {
        for it in 0..25 {
            assert_ended(ended, 1, &[&format!("\n  on b{it}: {topic}{it}\n")]);
        }
    };
    let refused = run(&format!("drain {rack} --accept earlier"), server);
    assert_all(&refused, "own");
    assert_all(&refused, "fifo");
    let last = refused.stderr.lines().last().unwrap();
    assert!(last.contains(" --accept 'earlier,fifo0,"), "{last}");
    assert_ended(&run_printed(&refused, "these topics, run:"), 0, &[]);
    assert_eq!(perms(&mut peer, "fifo24"), "b24=4 other=6");

    // Without a second broker for these topics, the undrain would end an outage.
    let owned = Vec::from_iter((0..25).map(|it| format!("own{it}")));
    let owned = Vec::from_iter(owned.iter().map(String::as_str));
    peer.ask(&master("heir", &owned));
    let refused = run(&format!("undrain {rack}"), server);
    assert_all(&refused, "fifo");
    assert_ended(&run_printed(&refused, "these topics, run:"), 0, &[]);
    assert_eq!(perms(&mut peer, "fifo24"), "b24=6 other=6");
}

#[test]
fn command_of_a_refusal_keeps_the_options() {
    let server = Server::start();
    let mut peer = server.connect();
    add_master(&mut peer, "ba", |_| IDLE);
    let hide = run("drain ba --hide", &[&server]);
    assert_ended(&hide, 1, &["run: namesrv drain ba --hide --accept "]);
    let refused = run(&format!("drain ba {RESTART} --timeout 90s"), &[&server]);
    let options = "--wait --timeout '1m 30s' --client-poll 1ms --ignore-group SCHEDULE_CONSUMER";
    assert_ended(&refused, 1, &[options]);
    let accepted = run_printed(&refused, "these topics, run:");
    assert_ended(&accepted, 0, &["has stored no new message for 0.001 s"]);
}

#[test]
fn wait_names_every_topic_without_a_reader() {
    let server = Server::start();
    let topics = (0..25).map(|it| &*format!("%DLQ%g{it}").leak());
    let (mut peer, topics) = (server.connect(), &*Vec::from_iter(topics).leak());
    add_master(&mut peer, "ba", move |_| State { topics, ..IDLE });
    let ended = run("drain ba --wait --accept orders,unread,empty", &[&server]);
    for topic in topics {
        assert_ended(&ended, 3, &[&format!("{topic} (25)")]);
    }
}

#[test]
fn zone_counts_unless_every_server_rules_out_clients_in_zone_mode() {
    let servers = [Server::start(), Server::start()];
    let addr = listen(|request, _| Some(respond(request, &IDLE))).to_string();
    let mut peers = servers.each_ref().map(Server::connect);
    for peer in &mut peers {
        let east = master("ba", &["t"]).set("brokerAddr", &addr);
        assert_eq!(peer.ask(&in_zone(east, "east")).code, 0);
        assert_eq!(peer.ask(&in_zone(master("bb", &["t"]), "west")).code, 0);
    }
    let (servers, reason) = (&servers.each_ref(), "for producers in zone east");
    let too_early = "less than two client polls";
    assert_ended(&run("drain ba", servers), 1, &[reason, too_early]);

    peers[1].ask(&route("t"));
    let drained = run(&format!("drain ba {RESTART}"), servers);
    assert_ended(&drained, 0, &[]);
    assert!(!drained.stdout.contains("zone"), "{drained:?}");
    assert_ended(&run("undrain ba", servers), 0, &[]);

    let silent = with_risks(servers[1].address, json!({"affectedTopics": ["t"]}));
    let refused = run(&format!("drain ba {RESTART} {silent}"), &servers[..1]);
    assert_ended(&refused, 1, &[reason, "does not report them"]);

    peers[1].ask(&route("t").in_zone("east"));
    let refused = run(&format!("drain ba {RESTART}"), servers);
    assert_ended(&refused, 1, &[reason, "\n  on ba: t\n"]);
    assert!(!refused.stderr.contains(too_early), "{refused:?}");
}

/// Replaces the server's response to `oldClientsOf`.
fn with_risks(server: SocketAddr, risks: serde_json::Value) -> SocketAddr {
    listen(
        move |request, frame| match request["extFields"].get("oldClientsOf") {
            Some(_) => Some(response(request, 0, risks.to_string())),
            None => forward(frame, &mut Peer::connect(server)),
        },
    )
}

#[test]
fn zone_without_clients_has_no_outage_that_an_undrain_would_end() {
    let site = Site::start();
    let zoned = [("ba", "east"), ("bb", "west")].map(|it| in_zone(master(it.0, &["fifo"]), it.1));
    let _peer = send(
        &site,
        zoned.into_iter().chain([put_kv(MARKS, "ba", "readonly")]),
    );
    for (is_recent, code) in [(false, 1), (true, 0)] {
        let risks = json!({
            "affectedTopics": ["fifo"],
            "orderedTopics": ["fifo"],
            "zoneReads": {"isRecent": is_recent, "absentMs": 60_000},
        });
        let server = with_risks(site.server.address, risks);
        assert_ended(&run(&format!("undrain ba {server}"), &[]), code, &["fifo"]);
    }
}

#[test]
fn names_that_have_left_are_drained_with_the_others_but_are_not_empty() {
    let site = Site::start();
    let (server, mut peer) = (&[&site.server], site.server.connect());
    add_master(&mut peer, "ba", |_| IDLE);
    drop(send(&site, [master("died", &["orders"])]));
    let _stopped = send(
        &site,
        [master("stopped", &["orders"]), unregistration("stopped", 0)],
    );
    site.json_when("/brokers", |it| it["total"] == 1);

    let refused = run("drain ba,died,stopped", server);
    assert_ended(&refused, 1, &["\n  on ba: empty, orders, unread\n"]);
    assert_ended(&run("drain ba,died,typo", server), 1, &["named typo;"]);
    let line = format!("drain ba,died,stopped --accept empty,orders,unread {RESTART}");
    let parts = [
        "died is drained",
        "stopped is drained",
        "ba has stored no new message",
        "the other broker names are empty",
        "Do not stop died, stopped yet",
    ];
    assert_ended(&run(&line, server), 3, &parts);
}

#[test]
fn only_the_names_that_end_an_outage_may_move_keys() {
    let site = Site::start();
    let brokers = [
        master("needed", &["fifo-a", "lonely"]),
        master("hidden", &["fifo-a"]),
        master("plain", &["fifo-b"]),
        master("other", &["fifo-a", "fifo-b"]),
        put_kv(MARKS, "needed", "readonly"),
        put_kv(MARKS, "hidden", "hide"),
        put_kv(MARKS, "plain", "readonly"),
    ];
    let mut peer = send(&site, brokers);
    let refused = run("undrain needed,hidden,plain", &[&site.server]);
    assert_ended(&refused, 1, &["queues:\n  on plain: fifo-b\n"]);
    assert_eq!(perms(&mut peer, "lonely"), "needed=4");
    assert_ended(&run_printed(&refused, "only those, run:"), 0, &[]);
    assert_eq!(perms(&mut peer, "fifo-a"), "hidden=6 needed=6 other=6");
    assert_eq!(perms(&mut peer, "fifo-b"), "other=6 plain=4");
}

#[test]
fn search_finds_the_live_and_the_absent_brokers_of_a_zone() {
    let site = Site::start();
    let brokers = [("ba", "Rack-7"), ("bb", "rack-8"), ("bc", "Rack-7")];
    let brokers = brokers.map(|(name, zone)| in_zone(master(name, &["t"]), zone));
    let _peer = send(&site, brokers.into_iter().chain([unregistration("bc", 0)]));
    let found = &site.json("/brokers?search=rack-7&health=all")["brokers"];
    assert_eq!(column(found, "brokerName"), ["ba", "bc"]);
    assert_eq!(column(found, "zoneName"), ["Rack-7"; 2]);
}

#[test]
fn status_has_one_line_for_all_drains_after_its_problems() {
    let site = Site::start();
    let drained = |number| {
        let name = &format!("b{number:03}");
        [
            registration(name, 0, 1, &["t"]),
            put_kv(MARKS, name, "readonly"),
        ]
    };
    let _peer = send(&site, (0..101).flat_map(drained));
    let ended = run("status", &[&site.server]);
    let (before, after) = ended.stdout.split_once("\nProblems:").unwrap();
    let line =
        "\nDrains: each of b000, b001, b002 and 98 more is drained: its queues are read-only\n";
    assert!(
        !before.contains("Drains") && after.contains(line),
        "{ended:?}"
    );
    assert_eq!(ended.stdout.matches("its queues are read-only").count(), 1);
}

#[test]
#[ignore = "heavy, extra: 5,000 brokers"]
fn rack_among_5000_brokers_in_100_clusters_needs_no_force() {
    let site = Site::start();
    let (server, mut peer) = (&[&site.server], site.server.connect());
    let in_rack = |group: usize| group % 20 == 1;
    for group in 0..2500 {
        let (name, cluster) = (&format!("b{group}"), group / 25);
        let mut topics = Vec::from_iter((0..20).map(|it| format!("t{cluster}-{it}")));
        topics.push(format!("fifo{cluster}"));
        topics.extend(in_rack(group).then(|| format!("own{group}")));
        let topics = Vec::from_iter(topics.iter().map(String::as_str));
        for id in 0..2 {
            let addr = match in_rack(group) && id == 0 {
                true => listen(|request, _| Some(respond(request, &IDLE))).to_string(),
                false => format!("{name}-{id}.invalid:10911"),
            };
            let request = (master(name, &topics).set("brokerAddr", &addr))
                .set("brokerId", &id.to_string())
                .set("clusterName", &format!("c{cluster}"))
                .with("heartbeatTimeoutMillis", "3600000");
            assert_eq!(
                peer.ask(&in_zone(request, &format!("rack-{}", group % 20)))
                    .code,
                0
            );
        }
    }
    let found = site.json("/brokers?search=rack-1&health=all&limit=10000");
    let mut rack = Vec::from_iter(found["brokers"].as_array().unwrap());
    rack.retain(|it| it["zoneName"] == "rack-1" && it["brokerId"] == 0);
    let rack = Vec::from_iter(rack.iter().map(|it| it["brokerName"].as_str().unwrap()));
    assert_eq!(rack.len(), 125);

    let refused = run(&format!("drain {} {RESTART}", rack.join(",")), server);
    assert_ended(
        &refused,
        1,
        &["on b1: own1\n", "on b2481: own2481\n", ": fifo99\n"],
    );
    assert!(!refused.stderr.contains("zone"), "{refused:?}");
    let drained = run_printed(&refused, "these topics, run:");
    assert_ended(&drained, 0, &["and 122 more has stored no new message"]);
    assert_ended(&run(&format!("undrain {}", rack.join(",")), server), 0, &[]);
}
