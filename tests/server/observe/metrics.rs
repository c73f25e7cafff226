//! Tests that each metric counts the right events.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::sync::mpsc;

use crate::observe::site::Site;
use testkit::harness::{Home, Server, TEST_TIMEOUT, cores, wait_until};
use testkit::peer::Peer;
use testkit::request::{Body, Request};
use testkit::requests::{BROKER, Broker, oneway, put_kv, route, update_settings};

impl Site {
    /// The sum of all samples of a metric that have these labels; 0 when there are none.
    pub(crate) fn metric(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        let (status, text) = self.get("/metrics");
        assert_eq!(status, 200, "{text}");
        let has_all = |line: &str| {
            let has = |(name, value): &(&str, &str)| line.contains(&format!("{name}=\"{value}\""));
            labels.iter().all(has)
        };
        let samples = text.lines().filter_map(|line| {
            let end = line.find(['{', ' '])?;
            let value = line.rsplit(' ').next()?;
            (line[..end] == *name && has_all(line)).then(|| value.parse::<f64>().unwrap())
        });
        samples.sum()
    }

    /// Waits for a metric, because a request is counted after its peer has received the answer.
    pub(crate) fn reaches(&self, name: &str, labels: &[(&str, &str)], value: f64) {
        let what = format!("{name} {labels:?} is {value}");
        wait_until(&what, TEST_TIMEOUT, || self.metric(name, labels) >= value);
        assert!((self.metric(name, labels) - value).abs() < 1e-9, "{what}");
    }
}

#[test]
fn requests_are_counted_by_code_and_result_with_their_time() {
    let site = Site::start();
    let mut peer = site.server.connect();
    for _ in 0..3 {
        peer.ask(&route("nobody"));
    }
    peer.send(&oneway(route("nobody")).json_frame());
    peer.ask(&Request::new(12345));
    let request = |code| [("request_code", code), ("node_type", "nameserver")];
    for unit in ["milliseconds", "microseconds"] {
        let count = format!("rocketmq_rpc_latency_{unit}_count");
        site.reaches(&count, &request("get_routeinfo_by_topic"), 4.0);
        site.reaches(&count, &[("response_code", "topic_not_exist")], 3.0);
        site.reaches(&count, &[("result", "oneway")], 1.0);
        site.reaches(&count, &request("unknown"), 1.0);
        assert!(site.metric(&format!("rocketmq_rpc_latency_{unit}_sum"), &[]) > 0.0);
    }
    // Both histograms count everything below 100 ms in their buckets.
    let within = |unit, bound| {
        let name = format!("rocketmq_rpc_latency_{unit}_bucket");
        site.metric(&name, &[("le", bound)])
    };
    let fast = within("milliseconds", "100");
    assert!((fast - within("microseconds", "100000")).abs() < 1e-9 && fast > 0.0);
}

/// The time of a change includes the write to the file, not only that of the answer.
#[test]
fn time_of_a_change_includes_its_wait_for_the_writer() {
    let site = Site::start();
    let mut peer = site.server.connect();
    peer.ask(&put_kv("n", "k", "v"));
    site.reaches(
        "rocketmq_nameserver_file_writes_total",
        &[("file", "kv")],
        1.0,
    );
    let put = [("request_code", "put_kv_config")];
    // Two synced writes to a disk take longer than this.
    let at_once = site.metric(
        "rocketmq_rpc_latency_microseconds_bucket",
        &[put[0], ("le", "10")],
    );
    assert!(at_once < 0.5);
    site.reaches("rocketmq_rpc_latency_microseconds_count", &put, 1.0);
}

#[test]
fn bytes_are_counted_both_ways() {
    let site = Site::start();
    let mut peer = site.server.connect();
    let request = route("t");
    peer.ask(&request);
    let received = request.json_frame().len() as f64;
    site.reaches("rocketmq_nameserver_received_bytes_total", &[], received);
    let sent = site.metric("rocketmq_nameserver_sent_bytes_total", &[]);
    assert!(sent > 200.0, "{sent}");
}

#[test]
fn registrations_are_counted_by_result() {
    let site = Site::start();
    let registrations = |result, count| {
        let name = "rocketmq_nameserver_registrations_total";
        site.reaches(name, &[("result", result)], count);
    };
    let mut peer = site.server.connect();
    peer.ask(&BROKER.register(1, &["one"]));
    registrations("single_topic", 1.0);
    let register = BROKER.register(2, &["t", "u"]).with_state(2);
    peer.ask(&register);
    registrations("applied", 1.0);
    peer.ask(&register);
    registrations("unchanged", 1.0);
    let twin = Broker {
        addr: "10.0.0.2:10911",
        ..BROKER
    };
    peer.ask(&twin.register(3, &["t", "u"]).with_state(1));
    registrations("conflict", 1.0);
    peer.ask(&BROKER.register_body(Body::Raw(b"{".to_vec())));
    registrations("malformed", 1.0);
    peer.ask(&Request::new(103));
    registrations("malformed", 2.0);
}

#[test]
fn tables_are_counted_by_cluster() {
    let site = Site::start();
    let mut peer = site.server.connect();
    peer.ask(&BROKER.register(1, &["t", "u"]));
    let slave = Broker {
        name: "bb",
        addr: "10.0.0.2:10911",
    };
    let slave = slave.register(1, &["u", "v"]).with("brokerId", "1");
    peer.ask(&slave.with("clusterName", "d"));
    let gauge = |name: &str, cluster, value| {
        let name = format!("rocketmq_nameserver_{name}");
        site.reaches(&name, &[("cluster", cluster)], value);
    };
    gauge("brokers", "c", 1.0);
    gauge("broker_groups", "d", 1.0);
    gauge("broker_groups_without_master", "c", 0.0);
    gauge("broker_groups_without_master", "d", 1.0);
    gauge("topics", "c", 2.0);
    let age = "rocketmq_nameserver_oldest_heartbeat_age_seconds";
    wait_until("the heartbeat ages", TEST_TIMEOUT, || {
        site.metric(age, &[]) > 0.1
    });
    let publications = "rocketmq_nameserver_publication_seconds_count";
    site.reaches(publications, &[], 2.0);

    let master = Broker {
        name: "bc",
        addr: "10.0.0.3:10911",
    };
    peer.ask(&master.register(1, &["u", "v"]).with("clusterName", "d"));
    gauge("topics", "d", 2.0);
    site.reaches("rocketmq_nameserver_routed_topics", &[], 3.0);
}

#[test]
fn removed_brokers_are_counted_by_reason() {
    let site = Site::with(&[("scanNotActiveBrokerInterval", "50")]);
    let removed = |reason| {
        let name = "rocketmq_nameserver_brokers_removed_total";
        site.reaches(name, &[("reason", reason)], 1.0);
    };
    let register = BROKER.register(1, &["t", "u"]);
    let mut peer = site.server.connect();
    peer.ask(&register);
    peer.ask(&BROKER.unregister());
    removed("unregistered");
    peer.ask(&register);
    drop(peer);
    removed("connection_closed");
    let mut peer = site.server.connect();
    peer.ask(&register.with("heartbeatTimeoutMillis", "200"));
    removed("expired");
}

#[test]
fn connections_are_counted_until_their_end() {
    let site = Site::with(&[("namesrv.cores", &cores(2))]);
    let metric = |name: &str, labels: &[(&str, &str)], value| {
        site.reaches(
            &format!("rocketmq_nameserver_connections{name}"),
            labels,
            value,
        );
    };
    let mut peers: Vec<Peer> = (0..60).map(|_| site.server.connect()).collect();
    metric("", &[], 60.0);
    metric("_accepted_total", &[], 60.0);
    assert!(site.metric("rocketmq_nameserver_connections_limit", &[]) >= 256.0);
    peers.truncate(1);
    metric("_closed_total", &[("reason", "closed_by_peer")], 59.0);
    peers[0].send(b"GET / HTTP/1.1\r\n\r\n");
    metric("_closed_total", &[("reason", "malformed")], 1.0);
    metric("", &[], 0.0);
}

#[test]
fn files_and_refusals_are_counted() {
    let site = Site::start();
    let mut peer = site.server.connect();
    peer.ask(&put_kv("n", "k", "v"));
    peer.ask(&update_settings("orderMessageEnable=true"));
    let writes = "rocketmq_nameserver_file_writes_total";
    site.reaches(writes, &[("file", "kv")], 1.0);
    site.reaches(writes, &[("file", "settings")], 1.0);
    site.reaches("rocketmq_nameserver_kv_entries", &[], 1.0);
    let folder = site.server.home.path("kv");
    std::fs::remove_dir_all(&folder).unwrap();
    std::fs::write(&folder, "in the way").unwrap();
    assert_eq!(peer.ask(&put_kv("n", "k", "w")).code, 1);
    let refused = "rocketmq_nameserver_refused_total";
    site.reaches(refused, &[("what", "file_write")], 1.0);
}

#[test]
fn routes_of_the_production_environment_are_counted() {
    // Nobody listens there.
    let production = [
        ("clusterTest", "true"),
        ("rocketmq.namesrv.addr", "127.0.0.1:9"),
    ];
    let site = Site::with(&production);
    site.server.connect().ask(&route("t"));
    site.reaches("rocketmq_nameserver_upstream_queries_total", &[], 1.0);
}

#[test]
fn memory_for_large_frames_follows_the_usable_memory() {
    let mib = |site: Site| {
        let name = "rocketmq_nameserver_memory_limit_bytes";
        (site.metric(name, &[("budget", "large_frames")]) as u64) >> 20
    };
    let machine = std::fs::read_to_string("/proc/meminfo").unwrap();
    let machine_kib: u64 = machine.split_whitespace().nth(1).unwrap().parse().unwrap();
    let limit = namesrv::rt::memory_limit_bytes().unwrap_or(u64::MAX);
    let usable_mib = (machine_kib >> 10).min(limit >> 20);
    // The budget only grows on a machine with more than 4 GiB.
    if usable_mib > 4096 {
        assert_eq!(mib(Site::start()), (usable_mib / 16).min(1024));
    }
    let small = Server::small(&[("namesrv.adminAddress", "127.0.0.1:0")]);
    assert!(mib(Site::of(small)) <= 256);
}

#[test]
fn memory_of_a_large_request_is_in_use_until_it_has_come() {
    let site = Site::start();
    let mut peer = site.server.connect();
    let budget = |name: &str| {
        site.metric(
            &format!("rocketmq_nameserver_memory_{name}_bytes"),
            &[("budget", "large_frames")],
        )
    };
    assert!(budget("used") < 1.0 && budget("limit") > 1e6);
    let mut request = put_kv("n", "k", "v");
    request.body = Body::Raw(vec![b' '; 1_000_000]);
    let frame = request.json_frame();
    peer.send(&frame[..500_000]);
    wait_until("memory is in use", TEST_TIMEOUT, || {
        budget("used") > 400_000.0
    });
    peer.send(&frame[500_000..]);
    wait_until("memory is free", TEST_TIMEOUT, || budget("used") < 1.0);
}

/// Metrics that the tests above check, and those that need no test.
const KNOWN: &[&str] = &[
    "rocketmq_rpc_latency_milliseconds",
    "rocketmq_rpc_latency_microseconds",
    "rocketmq_nameserver_received_bytes_total",
    "rocketmq_nameserver_sent_bytes_total",
    "rocketmq_nameserver_registrations_total",
    "rocketmq_nameserver_connections",
    "rocketmq_nameserver_connections_limit",
    "rocketmq_nameserver_connections_accepted_total",
    "rocketmq_nameserver_connections_moved_total",
    "rocketmq_nameserver_connections_closed_total",
    "rocketmq_nameserver_brokers",
    "rocketmq_nameserver_unconfirmed_brokers",
    "rocketmq_nameserver_tables_saved",
    "rocketmq_nameserver_saved_tables_age_seconds",
    "rocketmq_nameserver_broker_groups",
    "rocketmq_nameserver_broker_groups_without_master",
    "rocketmq_nameserver_topics",
    "rocketmq_nameserver_routed_topics",
    "rocketmq_nameserver_oldest_heartbeat_age_seconds",
    "rocketmq_nameserver_kv_entries",
    "rocketmq_nameserver_brokers_removed_total",
    "rocketmq_nameserver_publication_seconds",
    "rocketmq_nameserver_event_loop_lag_seconds",
    "rocketmq_nameserver_file_writes_total",
    "rocketmq_nameserver_upstream_queries_total",
    "rocketmq_nameserver_log_lines_dropped_total",
    "rocketmq_nameserver_refused_total",
    "rocketmq_nameserver_tables_usage_ratio",
    "rocketmq_nameserver_limit_near",
    "rocketmq_nameserver_memory_used_bytes",
    "rocketmq_nameserver_memory_limit_bytes",
    "rocketmq_nameserver_writer_queue_length",
    "rocketmq_nameserver_writer_queue_limit",
    "rocketmq_nameserver_up",
    "rocketmq_nameserver_build_info",
    "rocketmq_nameserver_shedding_load",
    "rocketmq_nameserver_broker_lists_total",
    "rocketmq_nameserver_broker_list_bytes_total",
    "rocketmq_nameserver_drained_broker_groups",
    "rocketmq_nameserver_expired_switch_leases",
    "rocketmq_nameserver_silent_masters",
    "rocketmq_nameserver_unwatched_masters",
    "rocketmq_nameserver_missing_brokers",
    "rocketmq_nameserver_late_brokers",
    "rocketmq_nameserver_health_check",
    "rocketmq_nameserver_lost_topics",
    "rocketmq_nameserver_unwritable_topics",
    "rocketmq_nameserver_rejected_brokers",
    "rocketmq_nameserver_certificate_reload_problems",
    "rocketmq_nameserver_shared_routes_bytes",
    "process_cpu_seconds_total",
    "process_resident_memory_bytes",
    "process_open_fds",
    "process_max_fds",
];

#[test]
fn no_metric_is_without_a_test() {
    let site = Site::start();
    let mut peer = site.server.connect();
    peer.ask(&BROKER.register(1, &["t", "u"]));
    let (_, text) = site.get("/metrics");
    let names = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let names = names.filter_map(|line| line.split(' ').next());
    let unknown: Vec<_> = names
        .filter(|name| !KNOWN.contains(name) && !name.starts_with("process_"))
        .collect();
    assert!(unknown.is_empty(), "{unknown:?}");
    // Only a server with current tables is ready at once.
    assert_eq!(site.metric("rocketmq_nameserver_up", &[]), 0.0);
    assert_eq!(
        crate::recovery::ready_site(&[]).metric("rocketmq_nameserver_up", &[]),
        1.0
    );
}

#[test]
#[ignore = "heavy: overflows the log's queue of 16,384 lines"]
fn each_audit_line_behind_a_blocked_stderr_is_written_or_counted() {
    const BATCH: usize = 50;
    const LINES: usize = 400 * BATCH;
    // Each change syncs the KV file, which would take minutes on a slow disk.
    let (home, in_memory) = (Home::new(), tempfile::tempdir_in("/dev/shm").unwrap());
    let kv_file = in_memory.path().join("kvConfig.json");
    home.write_settings(&[
        ("namesrv.adminAddress", "127.0.0.1:0"),
        ("kvConfigPath", kv_file.to_str().unwrap()),
    ]);
    let server = Server::in_shell(home, "mkfifo pipe; exec \"$0\" \"$@\" --log stderr 2<>pipe");
    let pipe = BufReader::new(File::open(server.home.path("pipe")).unwrap());
    let mut lines = pipe.lines().map(Result::unwrap);
    let is_starting = |line: &String| !(line.contains("INFO") && line.contains("boot success"));
    let mut log = Vec::from_iter(lines.by_ref().take_while(is_starting));
    let url = log.iter().find_map(|line| line.split_once("status page: "));
    let site = Site {
        server,
        url: url.unwrap().1.trim_end_matches('/').to_owned(),
    };
    let mut peer = site.server.connect();
    let changes = ["a", "b"].map(|value| put_kv("n", "k", value).json_frame());
    for _ in 0..LINES / BATCH {
        peer.send(&changes.concat().repeat(BATCH / 2));
        peer.answers(BATCH);
    }
    site.json_when("/incidents?search=LOG_LINES_DROPPED", |it| it["total"] == 1);
    assert!(site.get("/status").1.contains("log lines were dropped"));

    let (sender, unblocked) = mpsc::channel();
    std::thread::spawn(move || lines.try_for_each(|line| sender.send(line)));
    // Lines about health checks share the queue, so they can be among the dropped ones. The pages tell their number.
    wait_until("each line is written or counted", TEST_TIMEOUT, || {
        log.extend(unblocked.try_iter());
        let is_wanted = |line: &&String| line.contains("change made") || line.contains(" at=");
        let written = log.iter().filter(is_wanted).count();
        let counts = log
            .iter()
            .filter_map(|line| line.split_once("could not be written count="));
        let dropped: usize = counts.map(|it| it.1.parse::<usize>().unwrap()).sum();
        let list = site.json("/incidents");
        let rows = list["incidents"].as_array().unwrap().iter();
        let is_ready = site.get("/readyz").0 == 200;
        let are_closed = rows.map(|it| !it["ended"].is_null()).chain([is_ready]);
        let checks: usize = are_closed.map(|it| 1 + usize::from(it)).sum();
        let metric = site.metric("rocketmq_nameserver_log_lines_dropped_total", &[]);
        dropped > 0 && metric as usize == dropped && written + dropped == LINES + checks
    });
}

#[test]
fn cluster_names_stay_text_and_stay_apart() {
    let site = Site::start();
    let mut peer = site.server.connect();
    let clusters = [
        (
            "a\x1b[2J\r\u{9b}\u{202e}",
            r"a\\u{1b}[2J\\u{d}\\u{9b}\\u{202e}",
        ),
        ("b\n", r"b\\u{a}"),
        (r"b\u{a}", r"b\\u{5c}u{a}"),
        ("é中\\\"", r#"é中\\\""#),
    ];
    for (index, (cluster, label)) in clusters.into_iter().enumerate() {
        let name = &format!("broker-{index}");
        let request = Broker { name, addr: name }.register(1, &["t", "u"]);
        assert_eq!(peer.ask(&request.set("clusterName", cluster)).code, 0);
        let brokers = site.metric("rocketmq_nameserver_brokers", &[("cluster", label)]);
        assert_eq!(brokers as u64, 1, "{label}");
    }
}

#[test]
fn wide_route_is_shared_until_it_changes() {
    let site = Site::start();
    let shared_bytes = || site.metric("rocketmq_nameserver_shared_routes_bytes", &[]) as usize;
    let mut peer = site.server.connect();
    // With such long names, few brokers make a route wide.
    let names = Vec::from_iter((0..20).map(|number| format!("{number:x<1000}")));
    for (port, name) in (1..).zip(&names) {
        let addr = &format!("10.0.0.1:{port}");
        peer.ask(&Broker { name, addr }.register(1, &["wide", "other"]));
    }
    let joined = peer.ask(&route("wide"));
    let bytes = joined.body.as_ref().unwrap().len();
    for _ in 0..3 {
        assert_eq!(peer.ask(&route("wide")), joined);
    }
    wait_until("the body is built", TEST_TIMEOUT, || {
        shared_bytes() == bytes
    });
    peer.ask(&BROKER.register(1, &["t", "other"]));
    assert_eq!(shared_bytes(), bytes);
    assert_eq!(peer.ask(&route("wide")), joined);
    peer.ask(&BROKER.register(2, &["t", "wide"]));
    assert_eq!(shared_bytes(), 0);
    assert!(peer.ask(&route("wide")).body.unwrap().len() > bytes);
}
