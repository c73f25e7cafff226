//! How the page and the log show an operator's reloads and drains, and the counts of filters.

use std::assert_matches;
use std::fs;

use serde_json::json;

use super::cluster::{deletion, master, problems, send, wait_for_missing};
use super::site::Site;
use testkit::harness::{TEST_TIMEOUT, wait_until};
use testkit::requests::{delete_kv, put_kv};

#[test]
fn refused_reload_is_a_problem_until_one_succeeds() {
    let site = Site::start();
    let good = site.server.home.read("namesrv.properties");
    let reload = |text: &str| {
        fs::write(site.server.home.path("namesrv.properties"), text).unwrap();
        site.server.signal("HUP");
    };
    reload(&format!("{good}orderMessageEnable=maybe\n"));
    site.server.wait_for_log(&["settings were not changed"]);
    let _broker = master(&site, "b", &["t"]);
    let found = problems(&site);
    let is_refusal =
        |text: &str| text.contains("was refused") && text.contains("orderMessageEnable");
    assert_matches!(&found[..], [text] if is_refusal(text),
        "{found:?}");
    reload(&good);
    wait_until("no problem", TEST_TIMEOUT, || problems(&site).is_empty());
}

#[test]
fn drains_are_named_with_their_sender() {
    let site = Site::start();
    for (request, change) in [
        (put_kv("NAMESRV_DRAIN", "b", "readonly"), "drained"),
        (put_kv("NAMESRV_DRAIN", "b", "hide"), "drained and hidden"),
        (delete_kv("NAMESRV_DRAIN", "b"), "undrained"),
    ] {
        let _admin = send(&site, [request]);
        let summary = format!("b {change} by 127.0.0.1:");
        site.server.wait_for_log(&[&summary]);
        let status = site.json_when("/status", |s| s["events"].to_string().contains(&summary));
        assert!(!status.to_string().contains("KV_CONFIG"), "{status}");
    }
    assert!(!site.server.log().contains("KV_CONFIG"));
}

#[test]
fn counts_are_the_totals_of_the_filters() {
    let site = Site::start();
    let _up = master(&site, "up", &["t-ok", "t-old"]);
    drop(master(&site, "gone", &["t-lost"]));
    wait_for_missing(&site, 1);
    send(
        &site,
        [deletion("t-old"), put_kv("NAMESRV_DRAIN", "gone", "hide")],
    );
    let brokers = json!({
        "all": 2, "problem": 1, "failing": 0, "degraded": 0, "drained": 1, "unmapped": 0, "missing": 1, "no_master": 0, "late": 0,
        "silent": 0, "unconfirmed": 0, "up": 1, "unregistered": 0,
    });
    let page = site.json("/brokers?counts=true");
    assert_eq!([&page["counts"], &page["total"]], [&brokers, &json!(1)]);
    let topics = json!({"all": 3, "problem": 1, "lost": 1, "unwritable": 0, "degraded": 0, "ok": 1, "removed": 1});
    let page = site.json_when("/topics?search=t-&counts=true", |p| p["counts"] == topics);
    assert_eq!(page["total"], 1);
    assert!(site.json("/brokers?health=all").get("counts").is_none());
}
