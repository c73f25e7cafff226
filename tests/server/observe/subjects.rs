//! The link of each finding selects exactly its subjects, and their rows are marked.

use serde_json::{Value, json};

use super::cluster::{master, registration, registration_with, send, wait_for_missing};
use super::site::{Site, column};
use testkit::requests::put_kv;

/// Follows the link of the finding that has `part` in its text, as the status page does.
#[track_caller]
fn follow(site: &Site, part: &str) -> Value {
    let status = site.json("/status");
    let mut links = status["links"].as_object().unwrap().iter();
    let (text, link) = links.find(|(text, _)| text.contains(part)).expect(part);
    let (list, check) = link.as_str().unwrap()[1..].split_once('/').unwrap();
    let mut page = site.json(&format!("/{list}?check={check}"));
    assert!(column(&page["findings"], "text").contains(&&**text));
    page[list].take()
}

#[test]
fn findings_of_one_check_lead_to_their_own_brokers() {
    let site = Site::start();
    let member = |name, id, cluster| registration(name, id, 1, &["t"]).set("clusterName", cluster);
    let halves = [("a&b", "east"), ("w1", "west"), ("w2", "west")];
    let masters = send(
        &site,
        halves.map(|(name, cluster)| member(name, 0, cluster)),
    );
    let _slaves = send(
        &site,
        halves.map(|(name, cluster)| member(name, 1, cluster)),
    );
    let _up = master(&site, "up", &["t"]);
    drop((masters, master(&site, "gone", &["t"])));
    wait_for_missing(&site, 4);
    let names = |part| column(&follow(&site, part), "brokerName").join(" ");
    assert_eq!(names("4 brokers are missing"), "a&b gone w1 w2");
    assert_eq!(names("no broker left"), "gone");
    let all = site.json("/brokers?check=NO_MASTER");
    assert_eq!(column(&all["brokers"], "health"), ["no_master"; 3]);
    for text in column(&all["findings"], "text") {
        let own = halves.iter().map(|it| it.0).filter(|it| text.contains(it));
        assert_eq!(names(text), Vec::from_iter(own).join(" "));
    }
    assert_eq!(site.json("/brokers?check=NO_MASTER:up")["total"], 3);
    assert_eq!(site.get("/brokers?check=NO_SUCH_CHECK").0, 400);
}

#[test]
fn subject_without_a_broker_has_a_row_only_for_its_check() {
    let site = Site::start();
    send(&site, [put_kv("NAMESRV_DRAIN", "absent", "readonly")]);
    let marks = json!([{"code": "BROKER_DRAINED", "severity": "notice"}]);
    let row =
        json!({"brokerName": "absent", "health": "unknown", "checks": marks, "drain": "readonly"});
    assert_eq!(follow(&site, "is drained"), json!([row]));
    assert_eq!(site.json("/brokers?health=all")["total"], 0);
}

#[test]
fn subjects_of_any_problem_are_not_healthy() {
    let site = Site::start();
    let unread = registration_with("a", 0, 1, &["unread"], |topic| topic.read = 4);
    let read_only = registration_with("b", 0, 1, &["archive"], |topic| topic.perm = 4);
    let _brokers = send(&site, [unread, read_only]);
    let rows = follow(&site, "no consumer reads");
    assert_eq!(column(&rows, "topic"), ["unread"]);
    assert_eq!(column(&rows, "health"), ["degraded"]);
    assert_eq!(site.json("/topics?health=problem")["topics"], rows);
    assert_eq!(site.json("/topics?name=unread")["topics"], rows);
    let rows = follow(&site, "read-only");
    assert_eq!(column(&rows, "health"), ["ok"]);
    assert_eq!(column(&rows[0]["checks"], "code"), ["TOPIC_READ_ONLY"]);

    let mut twins = ["x", "y"].map(|name| (name, site.server.connect()));
    for _ in 0..3 {
        for (name, peer) in &mut twins {
            peer.ask(&registration(name, 0, 1, &["t"]).set("brokerAddr", "127.0.0.1:1"));
        }
    }
    let rows = follow(&site, "announce the same address");
    assert_eq!(column(&rows, "brokerName"), ["x", "y"]);
    let problems = site.json("/brokers?health=problem")["brokers"].take();
    assert_eq!(column(&problems, "health"), ["degraded"; 2]);
}
