//! The health checks, their remedies, and `namesrv forget`.

use std::thread::sleep;
use std::time::Duration;

use super::{assert_output, confirm, list, ready_server, run, run_json, send};
use crate::observe::cluster::{registration, unregistration};
use crate::observe::site::{LAG_CHECK, Site, column, without_lag};
use crate::recovery::ready_site;
use testkit::harness::{Ended, TEST_TIMEOUT};
use testkit::peer::Peer;
use testkit::ports::refusing_address;
use testkit::process::poll;
use testkit::request::{Body, Request};
use testkit::requests::BROKER;

/// A ready server, at which [`BROKER`] has the topics `t` and `u`.
pub(super) struct Scene {
    pub(super) site: Site,
    broker: Peer,
}

impl Scene {
    pub(super) fn new() -> Self {
        Self::of(ready_site(&[]))
    }

    pub(super) fn of(site: Site) -> Self {
        Self {
            broker: confirm(&site.server),
            site,
        }
    }

    pub(super) fn send(&self, request: &Request) -> Peer {
        send(&self.site.server, request)
    }

    pub(super) fn run(&self, line: &str) -> Ended {
        run(line, &self.site.server.address.to_string())
    }

    /// Waits until exactly these checks fail, on the page, in the command and in the metrics.
    #[track_caller]
    pub(super) fn expect(&self, exit_code: i32, codes: &[&str]) {
        let of_page = || without_lag(&self.site.json("/status")["checks"]);
        poll(TEST_TIMEOUT, || {
            (column(&of_page(), "code") == codes).then_some(())
        });
        let status = run_json("status", &self.site.server.address.to_string(), exit_code);
        assert_eq!(column(&without_lag(&status["checks"]), "code"), codes);
        assert_eq!(without_lag(&status["servers"][0]["checks"]), of_page());
        let metrics = self.site.get("/metrics").1;
        let series = Vec::from_iter(
            metrics
                .lines()
                .filter(|line| line.contains("_health_check{") && !line.contains(LAG_CHECK)),
        );
        assert!(series.len() > codes.len());
        for line in series {
            let has_failed = codes.contains(&line.split('"').nth(1).unwrap());
            assert_eq!(line.ends_with(" 1"), has_failed, "{line}");
        }
    }
}

#[test]
fn stopped_broker_has_lost_its_topic_until_it_is_forgotten() {
    let scene = Scene::new();
    let mut broker = scene.send(&registration("bb", 0, 1, &["t", "only"]));
    assert_output(&scene.run("forget bb"), 1, &["bb is still registered"]);
    assert_eq!(
        broker
            .ask(&Request::new(319).with("report", "forget gone\nbb"))
            .code,
        1
    );
    broker.ask(&unregistration("bb", 0));
    scene.expect(1, &["TOPIC_LOST", "BROKER_STOPPED"]);
    let address = scene.site.server.address;
    let remedy = format!("-Dnamesrv.adminAddress=off -n {address}`");
    for line in [
        "status",
        "status --ignore BROKER_MISSING",
        "why only",
        &format!("why only {address}"),
    ] {
        assert_output(
            &scene.run(line),
            1,
            &["TOPIC_LOST: ", "`namesrv forget bb ", &remedy],
        );
    }
    assert_output(
        &scene.run("status --ignore topic_lost"),
        0,
        &["only ignored problems"],
    );
    assert_output(
        &scene.run("status --ignore TOPICS_LOST"),
        2,
        &["TOPIC_LOST"],
    );

    let line = format!(
        "forget bb {} {}",
        scene.site.server.address,
        refusing_address()
    );
    assert_output(
        &scene.run(&line),
        2,
        &["forgot 1 broker and 3 topics", "record is unchanged"],
    );
    scene
        .site
        .server
        .wait_for_log(&["change made", "127.0.0.1", "forget bb"]);
    assert_output(&scene.run("forget bb"), 0, &["no record of bb"]);
    Scene::of(scene.site.restart()).expect(0, &[]);
}

#[test]
fn drained_broker_may_vanish_and_a_dead_slave_is_forgotten_by_its_address() {
    let scene = Scene::new();
    let [master, slave] = [0, 1].map(|id| scene.send(&registration("bb", id, 1, &["t"])));
    assert_output(&scene.run("drain bb"), 0, &[]);
    drop(slave);
    scene.expect(1, &["BROKER_MISSING", "BROKER_DRAINED"]);
    assert_output(
        &scene.run("status"),
        1,
        &["`namesrv forget bb-1.example:10911"],
    );
    assert_output(
        &scene.run("forget bb-0.example:10911"),
        1,
        &["still registered"],
    );
    assert_output(
        &scene.run("forget bb-1.example:10911"),
        0,
        &["1 broker and 0 topics"],
    );
    scene.expect(0, &["BROKER_DRAINED"]);
    drop(master);
    scene.expect(0, &["DRAINED_BROKER_GONE", "BROKER_DRAINED"]);
}

#[test]
fn empty_group_is_a_notice_and_an_empty_cluster_is_said_to_be_empty() {
    let scene = Scene::new();
    let mut broker = scene.send(&registration("bb", 0, 1, &["TBW102", "%RETRY%g"]));
    scene.expect(0, &["GROUP_EMPTY"]);
    broker.ask(&unregistration("bb", 0));
    broker.ask(&BROKER.unregister());
    assert_output(&scene.run("forget ba"), 0, &[]);
    let status = scene.run("status");
    assert!(
        status.code == Some(0) && status.stdout.ends_with("no broker has registered.\n"),
        "{status:?}"
    );
}

#[test]
fn dropped_retry_topic_does_not_block_a_rolling_restart() {
    let mut scene = Scene::new();
    let with_retry = BROKER.register(1, &["t", "u", "%RETRY%g_deleted"]);
    scene.broker.ask(&with_retry);
    let scene = Scene::of(scene.site.restart());
    scene.expect(0, &[]);
    // The restarted server drops the topic after its grace period, while the others keep it.
    let servers = [scene.site.server, ready_server()];
    let _broker = confirm(&servers[1]);
    assert_output(&run("status", &list(&servers)), 0, &["All is well."]);
}

#[test]
#[ignore = "waits: a master must omit a topic for eight seconds"]
fn version_query_proves_that_a_master_lacks_a_topic() {
    let scene = Scene::new();
    let mut master = scene.send(&registration("bb", 0, 1, &["t", "u"]));
    let mut request = registration("bb", 0, 2, &["t"]);
    master.ask(&request);
    sleep(Duration::from_millis(8100));
    scene.expect(0, &[]);
    if let Body::Register(spec) = &mut request.body {
        request.body = Body::DataVersion(spec.data_version.take().unwrap());
    }
    request.code = 322;
    master.ask(&request);
    scene.expect(1, &["MASTER_LACKS_TOPICS"]);
    // Only the queues of a master that has the topic count.
    assert_output(&scene.run("drain ba"), 1, &["writable queue"]);
    master.ask(&registration("bb", 0, 3, &["t", "u"]));
    scene.expect(0, &[]);
    assert_output(&scene.run("drain ba"), 0, &[]);
}
