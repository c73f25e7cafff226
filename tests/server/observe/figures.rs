//! `promtool` checks the figure of each query of the dashboards, during the loss of a rack.
//!
//! The job `n` has several servers and 90 clusters. The job `t` is a small environment that repeats one cluster's name.

use serde_json::{Value, json};

use super::dashboards::{panels, queries_for};
use super::prometheus::assert_promtool_passes;

const CLUSTERS: usize = 90;

/// A panel's title, and the result of each of its queries: `VALUE` or `LABEL=X LABEL=Y VALUE`, separated by `; `.
type Figures<'a> = (&'a str, &'a [&'a str]);

/// Ten minutes of samples.
#[derive(Default)]
struct Fleet(Vec<Value>);

/// Turns `a=x b=y` into `{a="x", b="y"}`.
fn label_set(labels: &str) -> String {
    let pairs = labels
        .split_whitespace()
        .map(|it| it.replace('=', "=\"") + "\"");
    format!("{{{}}}", Vec::from_iter(pairs).join(", "))
}

impl Fleet {
    /// `series` is a name with its labels, and `values` has promtool's notation.
    fn add(&mut self, target: &str, series: &str, values: &str) {
        let (name, labels) = series.split_once(' ').unwrap_or((series, ""));
        let series = format!("{name}{}", label_set(&format!("{target} {labels}")));
        self.0.push(json!({"series": series, "values": values}));
    }

    fn gauge(&mut self, target: &str, series: &str, value: usize) {
        self.add(target, series, &format!("{value}x40"));
    }

    fn counter(&mut self, target: &str, series: &str, per_second: usize) {
        self.add(target, series, &format!("0+{}x40", 15 * per_second));
    }

    /// Each bucket has a bound, and the events a second up to that bound.
    fn histogram(&mut self, target: &str, series: &str, buckets: [(&str, usize); 2]) {
        for (bound, per_second) in buckets.into_iter().chain([("+Inf", buckets[1].1)]) {
            self.counter(target, &format!("{series} le={bound}"), per_second);
        }
    }

    /// Checks these panels of the dashboard, with these values of its variables.
    #[track_caller]
    fn assert_shows(&self, file: &str, [job, instance]: [&str; 2], figures: &[Figures<'_>]) {
        let sample = |text: &str| {
            let (labels, value) = text.rsplit_once(' ').unwrap_or(("", text));
            json!({"labels": label_set(labels), "value": value.parse::<f64>().unwrap()})
        };
        let mut tests = Vec::new();
        for panel in panels(file) {
            let Some((title, results)) = figures.iter().find(|it| panel["title"] == it.0) else {
                let is_selection = [job, instance] != [".*"; 2];
                assert!(is_selection, "{} has no expected figures", panel["title"]);
                continue;
            };
            let queries = queries_for(&panel, job, instance);
            assert_eq!(queries.len(), results.len(), "{title}");
            tests.extend(queries.iter().zip(*results).map(|(query, result)| {
                let samples = Vec::from_iter(result.split("; ").map(sample));
                json!({"expr": format!("round({query}, 0.001)"), "eval_time": "10m", "exp_samples": samples})
            }));
        }
        assert_promtool_passes(&json!({
            "tests": [{"interval": "15s", "input_series": self.0, "promql_expr_test": tests}],
        }));
        assert_eq!(
            tests.len(),
            figures.iter().map(|it| it.1.len()).sum::<usize>()
        );
    }
}

/// 250 of the 5,000 brokers of `n` are missing, and 125 of them were masters. `b` lacks ten further slaves, which
/// have never registered there. Each rate of a server is a multiple of its `load`.
fn nameservers() -> Fleet {
    let mut fleet = Fleet::default();
    for (target, unknown) in [("job=n instance=a", 0), ("job=n instance=b", 10)] {
        for cluster in 0..CLUSTERS {
            let share = |total: usize| total / CLUSTERS + usize::from(cluster < total % CLUSTERS);
            for (name, value) in [
                ("brokers", share(5000) - share(250) - share(unknown)),
                // The last ten clusters also have five stopped brokers.
                ("absent_brokers", share(250) + 5 * (cluster / 80)),
                ("broker_groups_without_master", share(125)),
                // Six of them are in every cluster.
                ("topics", 106),
            ] {
                let series = format!("rocketmq_nameserver_{name} cluster=c{cluster}");
                fleet.gauge(target, &series, value);
            }
        }
    }
    for (name, value) in [
        ("brokers", 3),
        ("absent_brokers", 1),
        ("broker_groups_without_master", 1),
        ("topics", 20),
    ] {
        let series = format!("rocketmq_nameserver_{name} cluster=c0");
        fleet.gauge("job=t instance=t", &series, value);
    }
    let targets = ["job=n instance=a", "job=n instance=b", "job=t instance=t"];
    for (name, values) in [
        ("up", [1, 1, 0]),
        ("routed_topics", [9006, 9006, 20]),
        ("missing_brokers", [250, 250, 1]),
        ("lost_topics", [7, 6, 1]),
        ("unwritable_topics", [504, 504, 2]),
        ("drained_broker_groups", [4, 4, 1]),
        ("silent_masters", [2, 3, 1]),
        ("late_brokers", [200, 190, 1]),
        ("health_check code=NO_MASTER severity=problem", [1, 1, 1]),
        ("health_check code=OVERLOAD severity=problem", [0, 1, 0]),
        ("health_check code=TOPIC_LOST severity=problem", [0, 0, 0]),
        (
            "health_check code=BROKER_DRAINED severity=notice",
            [1, 1, 0],
        ),
        ("oldest_heartbeat_age_seconds", [29, 31, 40]),
        ("connections", [7000, 6000, 10]),
        ("connections_limit", [50_000, 50_000, 1000]),
        ("memory_used_bytes budget=process", [250, 300, 10]),
        ("memory_limit_bytes budget=process", [1000, 1000, 100]),
    ] {
        for (target, value) in targets.into_iter().zip(values) {
            fleet.gauge(target, &format!("rocketmq_nameserver_{name}"), value);
        }
    }
    for (target, load) in targets.into_iter().zip([3, 2, 1]) {
        fleet.gauge(target, "up", 1);
        fleet.gauge(target, "process_resident_memory_bytes", 1000 * load);
        fleet.counter(target, "process_cpu_seconds_total", load);
        let requests = "rocketmq_rpc_latency_milliseconds_count node_type=nameserver";
        for (labels, rate) in [
            ("request_code=route response_code=success", 100),
            ("request_code=route response_code=topic_not_exist", 1),
            ("request_code=heartbeat", 10),
        ] {
            fleet.counter(target, &format!("{requests} {labels}"), rate * load);
        }
        let registrations = "rocketmq_nameserver_registrations_total result=unchanged";
        fleet.counter(target, registrations, 50 * load);
        let routes = "rocketmq_rpc_latency_microseconds_bucket request_code=get_routeinfo_by_topic";
        fleet.histogram(target, routes, [("100", 100 - 10 * load), ("200", 100)]);
        let lag = "rocketmq_nameserver_event_loop_lag_seconds_bucket";
        fleet.histogram(target, lag, [("1", load), ("2", 4)]);
        let publications = "rocketmq_nameserver_publication_seconds_bucket";
        fleet.histogram(target, publications, [("1", load), ("2", 4)]);
    }
    // The brokers leave within the last minute.
    for (target, lost) in targets.into_iter().zip([250, 250, 1]) {
        let removed = "rocketmq_nameserver_brokers_removed_total reason=expired";
        fleet.add(target, removed, &format!("0x38 {lost}x1"));
    }
    // A broker's own metrics have some of the same names.
    let broker = "job=brokers instance=x";
    fleet.gauge(broker, "up", 0);
    fleet.gauge(broker, "process_resident_memory_bytes", 9);
    fleet.counter(broker, "process_cpu_seconds_total", 9);
    let requests = "rocketmq_rpc_latency_milliseconds_count node_type=broker request_code=route";
    fleet.counter(broker, requests, 9);
    fleet
}

#[test]
#[ignore = "tools: Prometheus"]
fn nameserver_dashboard_counts_each_broker_and_topic_once() {
    let absent = (80..CLUSTERS).map(|it| format!("job=n cluster=c{it} 7"));
    let absent = Vec::from_iter(absent).join("; ");
    let of_servers = |labels: &str, [a, b, t]: [f64; 3]| {
        format!(
            "job=n instance=a {labels} {a}; job=n instance=b {labels} {b}; job=t instance=t {labels} {t}"
        )
    };
    let mut fleet = nameservers();
    let all: &[Figures<'_>] = &[
        ("Ready", &["0"]),
        ("Failing checks", &["3"]),
        (
            "Failed checks by code",
            &[
                "job=n code=NO_MASTER severity=problem 1; job=t code=NO_MASTER severity=problem 1; \
               job=n code=OVERLOAD severity=problem 1; job=n code=BROKER_DRAINED severity=notice 1",
            ],
        ),
        ("Brokers", &["4753"]),
        ("Missing brokers", &["251"]),
        ("Broker names without master", &["126"]),
        ("Topics", &["9026"]),
        ("Lost or unwritable topics", &["514"]),
        ("Oldest heartbeat", &["40"]),
        (
            "Requests a second",
            &["request_code=route 606; request_code=heartbeat 60"],
        ),
        ("Latency of routes", &["62.5", "195", "199.5"]),
        (
            "Event loop lag, which adds to that latency",
            &[
                "instance=a 0.667; instance=b 1; instance=t 1.333",
                "instance=a 1.96; instance=b 1.98; instance=t 1.987",
            ],
        ),
        (
            "Requests without success",
            &["request_code=route response_code=topic_not_exist 6"],
        ),
        (
            "Brokers by NameServer",
            &[&of_servers("", [4750.0, 4740.0, 3.0])],
        ),
        (
            "Missing, late, lost, unwritable and drained",
            &["251", "8", "506", "5", "4", "201"],
        ),
        ("Missing or stopped brokers by cluster", &[&absent]),
        ("Registrations a second", &["result=unchanged 300"]),
        ("Brokers that left", &["reason=expired 251"]),
        ("From a change to its publication", &["1", "1.98"]),
        (
            "Connections",
            &[
                &of_servers("", [7000.0, 6000.0, 10.0]),
                &of_servers("", [50_000.0, 50_000.0, 1000.0]),
            ],
        ),
        (
            "Memory budgets in use",
            &[&of_servers("budget=process", [0.25, 0.3, 0.1])],
        ),
        (
            "CPU and memory of the process",
            &[
                &of_servers("", [3.0, 2.0, 1.0]),
                &of_servers("", [3000.0, 2000.0, 1000.0]),
            ],
        ),
    ];
    fleet.assert_shows("nameserver.json", [".*", ".*"], all);
    for (instance, brokers) in [(".*", "4750"), ("b", "4740")] {
        let of_job: &[Figures<'_>] = &[
            ("Ready", &["1"]),
            ("Brokers", &[brokers]),
            ("Missing brokers", &["250"]),
            ("Broker names without master", &["125"]),
            ("Topics", &["9006"]),
            ("Oldest heartbeat", &["31"]),
            ("Brokers that left", &["reason=expired 250"]),
        ];
        fleet.assert_shows("nameserver.json", ["n", instance], of_job);
    }
    // One further server is down, and another has no brokers.
    fleet.gauge("job=n instance=down", "up", 0);
    fleet.gauge("job=n instance=empty", "rocketmq_nameserver_up", 1);
    let servers = "job=n instance=a 4750; job=n instance=b 4740; job=n instance=empty 0";
    let figures: &[Figures<'_>] = &[("Ready", &["0"]), ("Brokers by NameServer", &[servers])];
    fleet.assert_shows("nameserver.json", ["n", ".*"], figures);
}

/// `a` leads the three controllers of `n`, whose followers lag. `t` is alone.
fn controllers() -> Fleet {
    let mut fleet = Fleet::default();
    let targets = [
        "job=n instance=a",
        "job=n instance=b",
        "job=n instance=c",
        "job=t instance=t",
    ];
    for (name, values) in [
        ("is_leader", [1, 0, 0, 1]),
        ("has_leader", [1; 4]),
        ("voting", [1; 4]),
        ("quorum", [2, 2, 2, 1]),
        ("elections_paused", [0, 1, 1, 0]),
        ("connections", [4750, 4740, 4730, 3]),
        ("groups health=no_master", [5, 125, 125, 1]),
        ("groups health=no_failover", [245, 125, 125, 2]),
        ("groups health=unknown_epoch", [3, 0, 0, 1]),
    ] {
        for (target, value) in targets.into_iter().zip(values) {
            fleet.gauge(target, &format!("rocketmq_controller_{name}"), value);
        }
    }
    for (target, elections) in targets.into_iter().zip([120, 0, 0, 1]) {
        let elected = "rocketmq_controller_elections_total result=elected";
        fleet.add(target, elected, &format!("0x38 {elections}x1"));
        fleet.counter(
            target,
            "rocketmq_controller_requests_total request=heartbeat",
            100,
        );
    }
    for (index, target) in targets[..3].iter().enumerate() {
        for cluster in 0..CLUSTERS {
            let series = format!(
                "rocketmq_controller_sync_state_set_size cluster=c{cluster} broker_name=b{cluster}"
            );
            // The followers have other small sets than the leader.
            fleet.gauge(target, &series, if cluster / 10 == index { 1 } else { 2 });
        }
    }
    fleet
}

#[test]
#[ignore = "tools: Prometheus"]
fn controller_dashboard_takes_the_groups_from_the_leader_of_each_job() {
    let smallest = (0..10).map(|it| format!("job=n instance=a cluster=c{it} broker_name=b{it} 1"));
    let smallest = Vec::from_iter(smallest).join("; ");
    let of_nodes = |[a, b, c, t]: [usize; 4]| {
        format!(
            "job=n instance=a {a}; job=n instance=b {b}; job=n instance=c {c}; job=t instance=t {t}"
        )
    };
    let mut fleet = controllers();
    let all: &[Figures<'_>] = &[
        ("Leaders", &["1"]),
        ("Voters to spare", &["0"]),
        ("Groups without a master", &["6"]),
        ("Groups without failover", &["247"]),
        ("Held groups", &["4"]),
        ("Nodes with paused elections", &["2"]),
        (
            "Groups by health",
            &["health=no_master 6; health=no_failover 247; health=unknown_epoch 4"],
        ),
        ("Elections of masters", &["result=elected 121"]),
        ("Smallest sync-state sets", &[&smallest]),
        ("Leader", &[&of_nodes([1, 0, 0, 1])]),
        ("Requests", &["request=heartbeat 400"]),
        ("Connections", &[&of_nodes([4750, 4740, 4730, 3])]),
    ];
    fleet.assert_shows("controller.json", [".*", ".*"], all);
    let of_follower: &[Figures<'_>] = &[("Leaders", &["1"]), ("Voters to spare", &["1"])];
    fleet.assert_shows("controller.json", ["n", "b"], of_follower);
    // The leaders of other jobs must not hide a job without one, even if its controllers are gone.
    for (job, values) in [("leaderless", "0x40"), ("gone", "1x8 stale")] {
        fleet.add(
            &format!("job={job} instance=x"),
            "rocketmq_controller_is_leader",
            values,
        );
        fleet.assert_shows(
            "controller.json",
            [&format!("n|{job}"), ".*"],
            &[("Leaders", &["0"])],
        );
    }
}
