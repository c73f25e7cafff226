//! Verdicts when a list or a record is full.

use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};

use super::{assert_ended, long_names, master, register, run};
use crate::observe::cluster::unregistration;
use crate::observe::site::Site;
use crate::others::switch::proxy;
use testkit::harness::Server;
use testkit::mock::{forward, listen, response};
use testkit::peer::Peer;

#[test]
#[ignore = "waits: a master lacks a topic after eight seconds"]
fn long_list_of_lacking_topics_hides_none_from_drain_and_why() {
    let site = Site::start();
    let (many, shared) = (long_names("many", 1100), ["t", "u"].map(str::to_owned));
    let _other = master(&site.server, "other", &shared[..1]);
    let mut emptied = [("first", &many[..]), ("second", &shared)]
        .map(|(name, topics)| (name, master(&site.server, name, topics)));
    let _last = master(&site.server, "last", &shared);
    for pause in [8200, 0] {
        for (name, peer) in &mut emptied {
            register(peer, name, &[]);
        }
        sleep(Duration::from_millis(pause));
    }
    let address = site.server.address;
    let refused = run(&format!("drain last {address}"));
    assert_ended(
        &refused,
        1,
        &["would have no writable queue:\n  on last: u\n  Create"],
    );
    let problems = site.json("/status")["problems"].to_string();
    for part in ["lacks 1100 topics", "and 1097 more", "lacks 2 topics"] {
        assert!(problems.contains(part), "{part}: {problems}");
    }
    let checks = site.json("/why?topic=u")["checks"].to_string();
    assert!(checks.contains("MASTER_LACKS_TOPICS"), "{checks}");
    assert_ended(&run(&format!("drain other {address}")), 0, &[]);
}

/// Replaces the response to `oldClientsOf`.
fn with_risks(server: &Server, risks: Value) -> String {
    let address = server.address;
    let mock = listen(
        move |request, frame| match request["extFields"].get("oldClientsOf") {
            Some(_) => Some(response(request, 0, risks.to_string())),
            None => forward(frame, &mut Peer::connect(address)),
        },
    );
    mock.to_string()
}

#[test]
fn drain_does_not_rely_on_a_master_whose_list_is_cut() {
    let server = Server::start();
    let _both = ["a", "b"].map(|name| master(&server, name, &["t".to_owned()]));
    let drain =
        |options: &str, risks| run(&format!("drain a{options} {}", with_risks(&server, risks)));
    let lacking = json!({"affectedTopics": ["t"], "lackingTopics": {"b": long_names("x", 1000)}});
    let unchecked = json!({"affectedTopics": ["t"], "uncheckedMasters": ["a", "b"]});
    let reason =
        "these masters do not count, because they lack more topics than the server can list: b\n";
    assert_ended(
        &drain("", unchecked.clone()),
        1,
        &["queue:\n  on a: t\n", reason],
    );
    assert_ended(&drain("", lacking), 0, &[]);
    assert_ended(&drain(" --force", unchecked), 0, &[]);
}

#[test]
fn topic_list_that_is_too_large_needs_force() {
    let server = Server::start();
    let _both = ["a", "b"].map(|name| master(&server, name, &["t".to_owned()]));
    let refusing = proxy(&server, |request| {
        (request["code"] == 206).then(|| json!({"code": 1, "remark": "answer too large"}))
    });
    assert_ended(
        &run(&format!("drain a {refusing}")),
        1,
        &["too large", "--force"],
    );
    assert_ended(
        &run(&format!("drain a --force {refusing}")),
        0,
        &["a is drained"],
    );
}

/// The texts of the findings with the code `TOPIC_LOST`.
fn losses(site: &Site) -> String {
    let status = site.json("/status");
    let checks = status["checks"].as_array().unwrap().iter();
    let lost = checks.filter(|it| it["code"] == "TOPIC_LOST");
    Vec::from_iter(lost.map(|it| it["text"].as_str().unwrap())).join(" ")
}

fn stop(peer: &mut Peer, name: &str) {
    assert_eq!(peer.ask(&unregistration(name, 0)).code, 0);
}

#[test]
#[ignore = "heavy, extra: loses 33,000 topics with long names"]
fn topics_that_were_lost_around_a_larger_outage_stay_lost() {
    let site = Site::start();
    let many = ["a", "b", "c"].map(|name| (name, long_names(name, 11_000)));
    // Its entry is as large as the others, so it cannot use their leftover space.
    let late = long_names("late-topic", 2);
    let (only, others) = (
        ["only".to_owned()],
        many.iter().map(|(name, it)| (*name, &it[..])),
    );
    for (name, topics) in [("early", &only[..])]
        .into_iter()
        .chain(others)
        .chain([("late", &late[..])])
    {
        stop(&mut master(&site.server, name, topics), name);
        assert_ne!(losses(&site), "");
    }
    let _back = many
        .each_ref()
        .map(|(name, topics)| master(&site.server, name, topics));
    let gap = "The record of lost topics was full when 1 broker name left, so it may lack their topics: late.";
    let check = |site: &Site| {
        let losses = losses(site);
        assert!(losses.contains("only") && losses.ends_with(gap), "{losses}");
        assert_eq!(site.json("/why?topic=only")["verdict"], "removed");
        let why = run(&format!("why {} {}", late[1], site.server.address));
        assert_ended(&why, 1, &["may have been lost", "namesrv forget late"]);
    };
    check(&site);
    let site = site.restart();
    check(&site);
    let forget = run(&format!("forget early late {}", site.server.address));
    assert_ended(&forget, 0, &["forgot 2 brokers"]);
    assert_eq!(losses(&site), "");
}

#[test]
#[ignore = "heavy, extra: loses 16,000 topics with long names"]
fn notes_of_retry_topics_crowd_out_no_topic_of_an_application() {
    let site = Site::start();
    let topics = [long_names("%RETRY%", 16_000), long_names("application", 1)].concat();
    stop(&mut master(&site.server, "b", &topics), "b");
    assert!(losses(&site).starts_with("1 topic has lost its route: application"));
    let _back = master(&site.server, "b", &topics[16_000..]);
    assert_eq!(losses(&site), "");
}
