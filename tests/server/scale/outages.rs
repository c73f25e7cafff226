//! Outages of more topics than the record can name, under a memory limit.

use std::fs;

use crate::container::Groups;
use crate::observe::cluster::{registration, send};
use crate::observe::site::Site;
use testkit::harness::{Home, TEST_TIMEOUT, measured};
use testkit::request::Request;
use testkit::requests::put_kv;

const GROUPS: usize = 150;
const TOPICS_OF_GROUP: usize = 2000;

fn name_of(group: usize) -> String {
    format!("broker-{group}")
}

fn member(group: usize, id: i64, topics: usize) -> Request {
    let topics = Vec::from_iter((0..topics).map(|number| format!("t-{group}-{number}")));
    let topics = Vec::from_iter(topics.iter().map(String::as_str));
    registration(&name_of(group), id, 1, &topics)
}

fn assert_survives(site: &Site) {
    site.server.wait_for_log(&["no writable queue", "unnamed="]);
    site.json_when("/status", |status| {
        status["unwritableTopics"] == GROUPS * TOPICS_OF_GROUP
    });
    let peak_mib = site.server.peak_resident_kib() / 1024;
    measured(&format!("peak memory: {peak_mib} MiB"));
}

/// Without `stop`, the masters die.
fn outage_of_all_topics(stop: Option<fn(&str) -> Request>) {
    let groups = Groups::new(128 << 20).expect("no control group can be made");
    let home = Home::new();
    home.write_settings(&[("namesrv.adminAddress", "127.0.0.1:0")]);
    let mut site = Site::of(groups.serve(home));
    let mut masters = Some(send(
        &site,
        (0..GROUPS).map(|group| member(group, 0, TOPICS_OF_GROUP)),
    ));
    let _slaves = send(&site, (0..GROUPS).map(|group| member(group, 1, 0)));
    match stop {
        Some(stop) => drop(send(&site, (0..GROUPS).map(|group| stop(&name_of(group))))),
        None => drop(masters.take()),
    }
    assert_survives(&site);

    site.server.signal("TERM");
    assert!(site.server.wait_for_end(TEST_TIMEOUT).success());
    let home = site.server.kill();
    fs::remove_file(home.path("namesrv.log")).unwrap();
    assert_survives(&Site::of(groups.serve(home)));
}

#[test]
#[ignore = "root: makes control groups"]
fn loss_of_all_masters_fits_into_the_memory_also_at_the_next_start() {
    outage_of_all_topics(None);
}

#[test]
#[ignore = "root, extra: makes control groups"]
fn drain_and_wipe_of_all_brokers_fit_into_the_memory() {
    outage_of_all_topics(Some(|name| put_kv("NAMESRV_DRAIN", name, "readonly")));
    outage_of_all_topics(Some(|name| Request::new(205).with("brokerName", name)));
}
