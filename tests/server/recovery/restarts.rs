//! A restart undoes nothing, and claims nothing.

use std::fs;
use std::time::Duration;

use super::*;
use testkit::request::{Body, version};
use testkit::requests::SECOND_BROKER;

fn perm(site: &Site, topic: &str) -> i32 {
    route_data(site, topic).queues[BROKER.name].perm
}

fn stop(mut site: Site) -> Home {
    site.server.signal("TERM");
    site.server.wait_for_end(TEST_TIMEOUT);
    site.server.kill()
}

fn wipe(site: &Site) -> testkit::answer::Answer {
    let wipe = Request::new(205).with("brokerName", BROKER.name);
    site.server.connect().ask(&wipe)
}

#[test]
fn broker_of_an_old_file_shows_its_age_and_the_server_is_not_ready() {
    let site = ready_site(&[]);
    let _broker = register(&site, &SECOND_BROKER.register(1, &["v", "topic-w"]));
    assert_eq!(broker_row(&site, SECOND_BROKER)["brokerName"], "bb");
    let home = kill_after_saving(site, "topic-w");
    age_file(&home, NINE_MINUTES);
    let site = start(home);
    let row = broker_row(&site, SECOND_BROKER);
    assert!(
        row["secondsSinceHeartbeat"].as_f64().unwrap() >= 540.0,
        "{row}"
    );
    assert!(row["secondsUntilExpiry"].as_f64().unwrap() > 0.0, "{row}");
    assert_eq!(
        (&row["source"], &row["isConfirmed"]),
        (&"restored".into(), &false.into())
    );
    let metrics = site.get("/metrics").1;
    let value = |name: &str| -> f64 {
        let line = metrics.lines().find_map(|line| line.strip_prefix(name));
        line.unwrap().trim().parse().unwrap()
    };
    assert_eq!(
        value("rocketmq_nameserver_unconfirmed_brokers{source=\"restored\"}"),
        2.0
    );
    assert!(value("rocketmq_nameserver_oldest_heartbeat_age_seconds") >= 540.0);
    assert!(has_route(&site, "v") && !is_ready(&site));
    let _broker = register(&site, &SECOND_BROKER.register(1, &["v", "topic-w"]));
    let row = broker_row(&site, SECOND_BROKER);
    assert_eq!(
        (&row["source"], &row["isConfirmed"]),
        (&"registered".into(), &true.into())
    );
}

/// It had not heard all brokers yet.
#[test]
fn restart_does_not_make_a_server_ready() {
    let site = Site::start();
    let _broker = register(&site, &BROKER.register(1, &["t", "u"]));
    let site = site.restart();
    assert!(has_route(&site, "t"));
    let (status, reason) = site.get("/readyz");
    assert!(
        status == 503 && reason.contains("missed changes"),
        "{reason}"
    );
}

#[test]
fn file_with_a_torn_end_is_served_but_not_ready() {
    let site = ready_site(&[]);
    let _broker = register(&site, &SECOND_BROKER.register(1, &["v", "topic-w"]));
    let home = kill_after_saving(site, "topic-w");
    let mut bytes = fs::read(home.path(TABLES)).unwrap();
    // The start of a frame whose rest is missing.
    bytes.extend([9, 0, 0, 0, 1]);
    fs::write(home.path(TABLES), bytes).unwrap();
    let site = start(home);
    assert!(has_route(&site, "v") && !is_ready(&site));
    site.server.wait_for_log(&["WARN", "incomplete or damaged"]);
}

/// The pause is ten times what a crash may lose.
#[test]
#[ignore = "waits: a second before the kill"]
fn deleted_topic_and_lost_broker_stay_away_after_a_kill() {
    let site = ready_site(&[]);
    let _broker = register(&site, &BROKER.register(1, &["t", "u"]));
    let second = register(&site, &SECOND_BROKER.register(1, &["v", "topic-w"]));
    wait_until("a save", TEST_TIMEOUT, || {
        file_has(&site.server.home, "topic-w")
    });
    let delete = Request::new(216).with("topic", "u");
    assert_eq!(site.server.connect().ask(&delete).code, 0);
    drop(second);
    wait_until("the broker is gone", TEST_TIMEOUT, || {
        !has_route(&site, "v")
    });
    std::thread::sleep(Duration::from_secs(1));
    let site = start(site.server.kill());
    assert!(has_route(&site, "t") && is_ready(&site));
    assert!(!has_route(&site, "u") && !has_route(&site, "v"));
}

/// A broker with `forceRegister=false` registers only if its version query (322) asks for that.
#[test]
fn wipe_before_a_restart_lasts_until_the_broker_registers() {
    let site = ready_site(&[]);
    let _broker = register(&site, &BROKER.register(1, &["t", "u"]));
    wipe(&site);
    let site = site.restart();
    let mut broker = site.server.connect();
    let mut query = BROKER.heartbeat().with_body(Body::DataVersion(version(1)));
    query.code = 322;
    let changed = ("changed".to_owned(), "true".to_owned());
    assert_eq!(broker.ask(&query).ext, Some(vec![changed]));
    assert_eq!(perm(&site, "t"), 4);
    broker.ask(&BROKER.register(1, &["t", "u"]));
    assert_eq!(perm(&site, "t"), 6);
}

/// The file in format 1 has no data version, the next one has.
#[test]
fn wipe_after_a_restart_takes_effect() {
    let mut site = ready_site(&[]);
    for version in [1, 2] {
        assert_eq!(wipe(&site), accepted().ext(&[("wipeTopicCount", "2")]));
        assert_eq!(perm(&site, "t"), 4);
        let mut broker = register(&site, &BROKER.register(version, &["t", "u"]));
        assert_eq!(perm(&site, "t"), 4);
        broker.ask(&BROKER.register(version + 1, &["t", "u"]));
        assert_eq!(perm(&site, "t"), 6);
        site = site.restart();
    }
}

#[test]
fn deposed_master_does_not_displace_the_new_one_after_a_restart() {
    let site = ready_site(&[]);
    let _new = register(&site, &BROKER.register(1, &["t", "u"]).with_state(2));
    let site = site.restart();
    let deposed = Broker {
        addr: "10.0.0.9:10911",
        ..BROKER
    };
    let _old = register(&site, &deposed.register(1, &["t", "u"]).with_state(1));
    assert_eq!(
        route_data(&site, "t").brokers[BROKER.name].addrs[&0],
        BROKER.addr
    );
}

/// As two containers with one volume and the same port.
#[test]
fn servers_with_other_kv_files_do_not_share_their_tables() {
    let home = Home::new();
    let use_kv_file = |home: &Home, name: &str| {
        let path = home.path(name).display().to_string();
        home.write_settings(&[
            ("namesrv.adminAddress", "127.0.0.1:0"),
            ("kvConfigPath", &path),
        ]);
    };
    // The first one has a file of 34c2380, which had the other name.
    write_ready_home(&home, &[]);
    use_kv_file(&home, "kv/one.json");
    let site = start(home);
    assert!(has_route(&site, "t"));
    let home = stop(site);
    use_kv_file(&home, "kv/other.json");
    let site = start(home);
    assert!(!has_route(&site, "t"));
    let home = stop(site);
    use_kv_file(&home, "kv/one.json");
    let site = start(home);
    assert!(has_route(&site, "t"));
    // After a downgrade, 34c2380 has written a newer file, without this broker.
    let _broker = register(&site, &SECOND_BROKER.register(1, &["v", "w"]));
    let home = stop(site);
    let file = File::open(home.path("kv/tables-0-one.json")).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_secs(2))
        .unwrap();
    write_ready_home(&home, &[]);
    use_kv_file(&home, "kv/one.json");
    assert!(!has_route(&start(home), "v"));
}

#[test]
fn servers_with_one_folder_and_port_but_other_addresses_keep_their_own_files() {
    // Earlier releases have left this file without an owner.
    let first = ready_site(&[]);
    let second = start_at_other_address(&first);
    assert!(has_route(&first, "t") && !has_route(&second, "t"));
    let _broker = register(&second, &SECOND_BROKER.register(1, &["v", "w"]));
    send_deletion(&first, "u");
    send_deletion(&second, "w");

    // The other server starts first this time.
    let (first, second) = (stop(first), stop(second));
    let (second, first) = (start(second), start(first));
    for (site, own, deleted, foreign) in [
        (&first, "t", "u", ["v", "w"]),
        (&second, "v", "w", ["t", "u"]),
    ] {
        assert!(has_route(site, own));
        site.json_when(&format!("/why?topic={deleted}"), |why| {
            why["verdict"] == "deleted"
        });
        for topic in foreign {
            assert_eq!(
                site.json(&format!("/why?topic={topic}"))["verdict"],
                "never_seen"
            );
        }
    }
}

fn send_deletion(site: &Site, topic: &str) {
    let deletion = Request::new(216).with("topic", topic);
    assert_eq!(site.server.connect().ask(&deletion).code, 0);
}

#[test]
fn servers_that_start_empty_in_one_folder_keep_their_own_files() {
    let first = Site::start();
    let second = start_at_other_address(&first);
    let _brokers = [
        register(&second, &SECOND_BROKER.register(1, &["v", "w"])),
        register(&first, &BROKER.register(1, &["t", "u"])),
    ];
    let (first, second) = (stop(first), stop(second));
    let routes = |site: &Site| ["t", "v"].map(|topic| has_route(site, topic));
    let (first, second) = (start(first), start(second));
    assert_eq!(
        [routes(&first), routes(&second)],
        [[true, false], [false, true]]
    );
}

/// A server with the folder of `first`. Both have `listenPort=0`, so their files have the same port.
fn start_at_other_address(first: &Site) -> Site {
    let kv_file = first.server.home.path("kv/kvConfig.json");
    let home = Home::new();
    home.write_settings(&[
        ("namesrv.adminAddress", "127.0.0.1:0"),
        ("bindAddress", "127.0.0.2"),
        ("kvConfigPath", kv_file.to_str().unwrap()),
    ]);
    start(home)
}
