//! The list of the last day, on its page and in the commands. `src/diagnosis/tests/list.rs` has its rules.

use serde_json::{Value, json};

use super::cluster::{master, wait_for_missing};
use super::site::Site;
use testkit::harness::Home;

const TOPICS: [&str; 5] = ["a", "b\u{1b}[2J", "d", "e", "shared"];

/// The only broker of four topics has died and returned.
fn site_after_outage() -> (Site, [testkit::peer::Peer; 2]) {
    let site = Site::start();
    let other = master(&site, "other", &["shared"]);
    drop(master(&site, "dead", &TOPICS));
    wait_for_missing(&site, 1);
    let back = master(&site, "dead", &TOPICS);
    (site, [other, back])
}

#[test]
fn row_leads_to_all_its_topics() {
    let (site, _brokers) = site_after_outage();
    let list = site.json("/incidents?search=DEAD");
    let row = &list["incidents"][0];
    let named = |row: &Value| row["affectedTopics"].as_array().unwrap().len();
    assert_eq!((&list["total"], named(row)), (&json!(1), 3), "{list}");
    let whole = site.json(&format!("/incidents?id={}", row["id"].as_str().unwrap()));
    assert_eq!(named(&whole["incidents"][0]), 5, "{whole}");
    let later = row["ended"].as_i64().unwrap() + 1;
    assert_eq!(
        site.json(&format!("/incidents?search=dead&since={later}"))["total"],
        0
    );
    assert_eq!(site.get("/incidents?since=yesterday").0, 400);
}

#[test]
fn commands_tell_an_outage_of_two_servers_once() {
    let ((first, _brokers), (second, _more)) = (site_after_outage(), site_after_outage());
    let servers = format!("{};{}", first.server.address, second.server.address);
    let run = |words: &[&str]| Home::new().run(&[words, &["-n", &servers]].concat());
    let text = run(&["incidents"]);
    let row = "s), dead (dead-0.example:10911) was missing; 5 topics had queues there, and 4 were unwritable\n    \
               Unwritable topics: a, \"b\\u{1b}[2J\", d and 1 more\n";
    assert_eq!(
        (text.code, text.stdout.matches(row).count()),
        (Some(0), 1),
        "{text:?}"
    );
    let unseen = format!(
        "{}: its record is complete only since",
        second.server.address
    );
    assert!(text.stdout.contains(&unseen), "{text:?}");
    assert!(!run(&["incidents", "--since", "0"]).stdout.contains("dead"));

    let json: Value = serde_json::from_str(&run(&["incidents", "--json"]).stdout).unwrap();
    let rows = json["incidents"].as_array().unwrap();
    let row = rows.iter().find(|it| it["state"] == "missing").unwrap();
    assert_eq!(row["servers"], json!(Vec::from_iter(servers.split(';'))));
    assert_eq!(
        row["affectedTopics"][4],
        json!({"topic": "shared", "wasUnwritable": false})
    );

    let status = run(&["status"]).stdout;
    let pointer = format!(" -n '{servers}'` lists the last day.");
    let is_pointer = |it: &str| it.contains("`namesrv incidents ") && it.ends_with(&pointer);
    assert!(status.lines().any(is_pointer), "{status}");
    let why = run(&["why", "shared"]).stdout;
    let past = "BROKER_MISSING at dead (dead-0.example:10911): its connection closed";
    assert_eq!(why.matches(past).count(), 1, "{why}");
}
