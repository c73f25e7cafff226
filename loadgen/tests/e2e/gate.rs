//! The command of the CI workflow finds planted regressions beside a noisy neighbour, and passes equal servers.
//! `SERVER_IO` chooses the engine. These tests need an optimized build, and root or `ulimit -r 1`.

use loadgen::compare::Comparison;
use loadgen::compare::ratio::Word;
use testkit::harness::{Home, binary};

use crate::neighbour::Neighbour;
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
const KINDS: [&str; 5] = ["READ", "LIST", "PARTIAL", "REPEAT", "CHANGE"];

fn gate(a: &str, b: &str, more: &[&str], exit_code: i32) -> Comparison {
    let io = std::env::var("SERVER_IO").unwrap_or_else(|_| "auto".to_owned());
    let [a, b] = [a, b].map(|server| format!("{server} -Dnamesrv.io={io}"));
    let cpu = *namesrv::rt::usable_cpus().unwrap().last().unwrap();
    let (_neighbour, cpus) = (Neighbour::on(cpu), format!("--server-cpus={cpu}"));
    compare(
        &a,
        &b,
        &[&["--fail-if=slower", &cpus], more].concat(),
        exit_code,
    )
}

fn pass_with_equal_servers(more: &[&str]) {
    let home = Home::new();
    let other_file = home.path("namesrv").display().to_string();
    std::fs::copy(binary(), &other_file).unwrap();
    let found = gate(binary(), &other_file, more, 0);
    assert!(row(&found, "partial_list.changed.cpu_us").is_primary);
}

/// The macros of `regression.c`.
#[derive(Clone, Copy, Default)]
struct Regression {
    percent: u32,
    sleep_us: u32,
    spin_us: u32,
    /// Sleep and spinning hit only 2 % of the responses.
    is_rare: bool,
}

impl Regression {
    fn plant(self, kinds: &str) -> Comparison {
        let Self {
            percent,
            sleep_us,
            spin_us,
            is_rare,
        } = self;
        let (homes, one_in) = ([Home::new(), Home::new()], if is_rare { 50 } else { 1 });
        let [a, b] = [(&homes[0], "0"), (&homes[1], kinds)].map(|(home, kinds)| {
            let flags = format!(
                "-O -DKINDS={kinds} -DPERCENT={percent} -DSLEEP_US={sleep_us} -DSPIN_US={spin_us} -DONE_IN={one_in}"
            );
            server_behind(&preload(home, "regression.c", &Vec::from_iter(flags.split(' '))))
        });
        gate(&a, &b, &[], 6)
    }
}

fn more_cpu(percent: u32) -> Regression {
    Regression {
        percent,
        ..Regression::default()
    }
}

fn sleep(sleep_us: u32) -> Regression {
    Regression {
        sleep_us,
        ..Regression::default()
    }
}

fn assert_is_slower(found: &Comparison, metric: &str) {
    assert_eq!(row(found, metric).verdict, Word::Slower, "{metric}");
}

/// A sleep costs CPU time too, so another row can end the comparison first.
fn assert_sleeps(found: &Comparison) {
    assert!(row(found, "server.sleep_factor").ratio > 1.005);
}

/// A comparison ends with its first slower row, so the other row of a kind may still be open.
fn assert_only_this_kind_fails(planted: &str, regression: Regression) {
    let found = regression.plant(planted);
    let slower =
        (CPU_BY_KIND.iter()).filter(|(_, metric)| row(&found, metric).verdict == Word::Slower);
    let mut kinds = Vec::from_iter(slower.map(|(kind, _)| *kind));
    kinds.dedup();
    assert_eq!(kinds, [planted]);
}

#[test]
#[ignore = "manual: seconds, and an optimized build"]
fn equal_servers_pass() {
    pass_with_equal_servers(&[]);
}

#[test]
#[ignore = "manual: minutes, and an optimized build"]
fn equal_servers_with_5000_brokers_get_a_verdict() {
    pass_with_equal_servers(&["--brokers=5000"]);
}

#[test]
#[ignore = "manual: a minute, and an optimized build"]
fn five_and_ten_percent_more_cpu_time_are_measured() {
    for percent in [5, 10] {
        let found = more_cpu(percent).plant("ALL");
        let ratio = row(&found, "open_loop.route.cpu_us").ratio;
        assert!(((ratio - 1.0) * 100.0 - f64::from(percent)).abs() < 3.0);
    }
}

#[test]
#[ignore = "manual: minutes, and an optimized build"]
fn ten_percent_more_cpu_time_for_one_kind_fail_that_kind() {
    for kind in KINDS {
        assert_only_this_kind_fails(kind, more_cpu(10));
    }
}

#[test]
#[ignore = "manual: minutes, and an optimized build"]
fn rare_spinning_for_one_kind_fails_that_kind() {
    for kind in KINDS {
        let spinning = Regression {
            spin_us: 1000,
            is_rare: true,
            ..Regression::default()
        };
        assert_only_this_kind_fails(kind, spinning);
    }
}

#[test]
#[ignore = "manual: minutes, and an optimized build"]
fn rare_sleep_for_one_kind_fails() {
    for kind in KINDS {
        let rare = Regression {
            is_rare: true,
            ..sleep(1000)
        };
        assert_sleeps(&rare.plant(kind));
    }
}

#[test]
#[ignore = "manual: seconds, and an optimized build"]
fn delayed_lists_and_registrations_fail() {
    let found = sleep(1000).plant("LIST|PARTIAL|REPEAT|CHANGE");
    assert_sleeps(&found);
    for (_, cpu) in CPU_BY_KIND.iter().filter(|(kind, _)| *kind != "READ") {
        assert_is_slower(&found, &cpu.replace("cpu_us", "p50_us"));
    }
}

#[test]
#[ignore = "manual: a minute, and an optimized build"]
fn busy_threads_are_charged_to_their_own_server() {
    let home = Home::new();
    let busy = server_behind(&preload(&home, "pauses.c", &[]));
    let found = gate(binary(), &busy, &[], 6);
    assert!(row(&found, "server.total_cpu_ms").ratio > 1.1);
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
    assert_sleeps(&gate(binary(), &server_behind(&sleeps), &[], 6));
}

/// The core serves nothing for 3 ms of each large registration, as if it did not yield.
#[test]
#[ignore = "manual: a minute, and an optimized build"]
fn reads_that_wait_for_a_large_registration_fail() {
    let found = sleep(3000).plant("LARGE");
    assert_is_slower(&found, "during_registration.route.mean_us");
    assert_ne!(row(&found, "open_loop.route.p50_us").verdict, Word::Slower);
}
