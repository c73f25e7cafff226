//! The command of the CI workflow finds planted regressions, and passes equal servers. `SERVER_IO`
//! chooses the engine.

use loadgen::compare::Comparison;
use loadgen::compare::ratio::Word;
use testkit::harness::{Home, binary};

use crate::paired::{compare, row};
use crate::tool::{preload, server_behind};

const CPU_BY_KIND: [(&str, &str); 6] = [
    ("READ", "open_loop.route.cpu_us"),
    ("LIST", "requests.broker_list.cpu_us"),
    ("PARTIAL", "partial_list.unchanged.cpu_us"),
    ("PARTIAL", "partial_list.changed.cpu_us"),
    ("REPEAT", "requests.register.cpu_us"),
    ("CHANGE", "requests.change.cpu_us"),
];

fn gate(a: &str, b: &str, exit_code: i32) -> Comparison {
    compare_on_engine(a, b, &["--min-effect=2%", "--fail-if=slower"], exit_code)
}

fn compare_on_engine(a: &str, b: &str, options: &[&str], exit_code: i32) -> Comparison {
    let io = std::env::var("SERVER_IO").unwrap_or_else(|_| "auto".to_owned());
    let [a, b] = [a, b].map(|server| format!("{server} -Dnamesrv.io={io}"));
    compare(&a, &b, options, exit_code)
}

fn plant(kinds: &str, percent: u32, sleep_us: u32) -> Comparison {
    let homes = [Home::new(), Home::new()];
    let [a, b] = [(&homes[0], "0"), (&homes[1], kinds)].map(|(home, kinds)| {
        let flags = format!("-O -DKINDS={kinds} -DPERCENT={percent} -DSLEEP_US={sleep_us}");
        let flags: Vec<&str> = flags.split(' ').collect();
        server_behind(&preload(home, "regression.c", &flags))
    });
    gate(&a, &b, 6)
}

fn assert_only_this_kind_fails(planted: &str, percent: u32) {
    let found = plant(planted, percent, 0);
    for (kind, metric) in CPU_BY_KIND {
        assert_eq!(
            row(&found, metric).verdict == Word::Slower,
            kind == planted,
            "{planted}: {metric}"
        );
    }
}

#[test]
#[ignore = "manual: minutes, and an optimized build"]
fn equal_servers_pass() {
    let found = gate(binary(), binary(), 0);
    assert_eq!(
        row(&found, "open_loop.route.cpu_us").verdict,
        Word::NoDifference
    );
}

/// The servers defer work on so many new brokers, which must not fall into a measured phase.
#[test]
#[ignore = "manual: minutes, and an optimized build"]
fn equal_servers_with_5000_brokers_get_a_verdict() {
    let options = ["--brokers=5000", "--fail-if=inconclusive"];
    let found = compare_on_engine(binary(), binary(), &options, 0);
    assert_eq!(found.verdict, Word::NoDifference);
    assert!(row(&found, "partial_list.changed.cpu_us").is_primary);
}

#[test]
#[ignore = "manual: minutes, and an optimized build"]
fn five_and_ten_percent_more_cpu_time_fail() {
    for percent in [5, 10] {
        let ratio = row(&plant("ALL", percent, 0), "open_loop.route.cpu_us").ratio;
        assert!(((ratio - 1.0) * 100.0 - f64::from(percent)).abs() < 3.0);
    }
}

#[test]
#[ignore = "manual: minutes, and an optimized build"]
fn more_cpu_time_for_one_kind_fails_that_kind() {
    for planted in ["READ", "LIST", "REPEAT", "CHANGE"] {
        assert_only_this_kind_fails(planted, 15);
    }
}

#[test]
#[ignore = "manual: a minute, and an optimized build"]
fn ten_percent_more_cpu_time_for_partial_lists_fail() {
    assert_only_this_kind_fails("PARTIAL", 10);
}

#[test]
#[ignore = "manual: a minute, and an optimized build"]
fn delayed_lists_and_registrations_fail() {
    let found = plant("LIST|PARTIAL|REPEAT|CHANGE", 0, 1000);
    for (_, cpu) in CPU_BY_KIND.iter().filter(|(kind, _)| *kind != "READ") {
        let median = cpu.replace("cpu_us", "p50_us");
        assert_eq!(row(&found, &median).verdict, Word::Slower, "{median}");
    }
}

#[test]
#[ignore = "manual: a minute, and an optimized build"]
fn busy_threads_are_charged_to_their_own_server() {
    let home = Home::new();
    let found = gate(
        binary(),
        &server_behind(&preload(&home, "pauses.c", &[])),
        6,
    );
    assert_eq!(found.verdict, Word::Slower);
    for metric in ["open_loop.route.cpu_us", "open_loop.route.p99_us"] {
        assert_eq!(row(&found, metric).verdict, Word::Slower, "{metric}");
    }
}

#[test]
#[ignore = "manual: a minute, and an optimized build"]
fn a_pause_that_costs_no_cpu_time_fails() {
    let home = Home::new();
    let sleeps = preload(
        &home,
        "sleeps.c",
        &["-DSLEEP_US=20000", "-DPERIOD_US=1000000"],
    );
    let found = gate(binary(), &server_behind(&sleeps), 6);
    assert_eq!(row(&found, "open_loop.route.p99_us").verdict, Word::Slower);
}

/// The core serves nothing for 3 ms of each large registration, as if it did not yield.
#[test]
#[ignore = "manual: a minute, and an optimized build"]
fn reads_that_wait_for_a_large_registration_fail() {
    let found = plant("LARGE", 0, 3000);
    assert_eq!(
        row(&found, "during_registration.route.p90_us").verdict,
        Word::Slower
    );
    assert_ne!(row(&found, "open_loop.route.p50_us").verdict, Word::Slower);
}
