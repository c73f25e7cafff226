//! The record of incidents costs a server with little memory neither its life nor its clients.

use std::io::Write as _;
use std::net::TcpStream;
use std::ops::Range;
use std::thread::sleep;
use std::time::Duration;

use crate::container::Groups;
use crate::observe::cluster::{registration, send};
use crate::observe::site::Site;
use testkit::harness::{Home, measured};
use testkit::peer::Peer;

const LIMIT_MIB: u64 = 128;
const TOPICS_OF_GROUP: usize = 1000;
const OTHER_GROUPS: usize = 200;

fn serve(groups: &Groups) -> Site {
    let home = Home::new();
    home.write_settings(&[("namesrv.adminAddress", "127.0.0.1:0")]);
    Site::of(groups.serve(home))
}

/// The masters stay while the connection is open.
fn masters(site: &Site, groups: Range<usize>) -> Peer {
    let master = |group| {
        let topics = (0..TOPICS_OF_GROUP).map(|number| format!("orders-{group}-{number}"));
        let topics = Vec::from_iter(topics);
        let topics = Vec::from_iter(topics.iter().map(String::as_str));
        let request = registration(&format!("broker-{group}"), 0, 1, &topics);
        request.with("heartbeatTimeoutMillis", "3600000")
    };
    send(site, groups.map(master))
}

fn wait_for_lost(site: &Site, groups: usize) {
    site.json_when("/status", |status| status["lostBrokerNames"] == groups);
}

fn used_mib(site: &Site) -> f64 {
    let process = [("budget", "process")];
    site.metric("rocketmq_nameserver_memory_used_bytes", &process) / f64::from(1 << 20)
}

#[test]
#[ignore = "root: makes control groups"]
fn readers_that_wait_while_brokers_return_keep_no_copy_each() {
    let groups = Groups::new(LIMIT_MIB << 20).expect("no control group can be made");
    let site = serve(&groups);
    let _others = masters(&site, 25..200);
    drop(masters(&site, 0..25));
    wait_for_lost(&site, 25);
    let (mut readers, mut returned) = (Vec::new(), Vec::new());
    for group in 0..16 {
        let mut reader = TcpStream::connect(site.url.trim_start_matches("http://")).unwrap();
        let request = "GET /topics?health=problem&limit=99999 HTTP/1.1\r\nHost: localhost\r\n\r\n";
        reader.write_all(request.as_bytes()).unwrap();
        readers.push(reader);
        returned.push(masters(&site, group..group + 1));
    }
    drop(readers);
    wait_for_lost(&site, 9);
    let peak_mib = site.server.peak_resident_kib() / 1024;
    measured(&format!("peak memory: {peak_mib} MiB"));
}

#[test]
#[ignore = "root: makes control groups"]
fn past_causes_no_warning_and_costs_few_connections() {
    let groups = Groups::new(LIMIT_MIB << 20).expect("no control group can be made");
    let site = serve(&groups);
    // The estimate of the baseline follows a change within two seconds.
    let settle = || sleep(Duration::from_secs(3));
    let mut rack = masters(&site, 0..20);
    let _others = masters(&site, 20..OTHER_GROUPS);
    let capacity = || site.metric("rocketmq_nameserver_connections_limit", &[]);
    settle();
    let before = (used_mib(&site), capacity());
    for _ in 0..2 {
        drop(rack);
        wait_for_lost(&site, 20);
        rack = masters(&site, 0..20);
        wait_for_lost(&site, 0);
    }
    settle();
    let after = (used_mib(&site), capacity());
    measured(&format!(
        "MiB and connections: {before:.0?}, then {after:.0?}"
    ));
    site.json_when("/status", |status| {
        !status["checks"].to_string().contains("LIMIT_NEAR")
    });
    assert!(after.1 > 0.85 * before.1, "{before:?}, then {after:?}");
}
