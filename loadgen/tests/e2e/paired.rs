//! Paired comparisons whose results do not depend on a quiet machine.

use std::collections::BTreeSet;
use std::path::Path;

use loadgen::compare::Comparison;
use loadgen::compare::ratio::{Row, Word};
use loadgen::report::result::RunResult;
use testkit::harness::{Home, Server, binary};

use crate::changes::Changes;
use crate::compare::QUICK;
use crate::faulty::{Fault, serve};
use crate::tool::{list_brokers, loadgen, output, server_behind};

pub(crate) fn short<'a>(words: &[&'a str]) -> Vec<&'a str> {
    [
        &QUICK[..],
        &["--rounds=1", "--warmup=0", "--duration=100ms"],
        words,
    ]
    .concat()
}

/// A server command that makes a comparison skip the large registrations, which take most of its CPU time.
pub(crate) fn with_small_frames(server: &str) -> String {
    format!("{server} -Dcom.rocketmq.remoting.frameMaxLength=1000000")
}

pub(crate) fn expect(a: &str, b: &str, words: &[&str], exit_code: i32) -> String {
    let (code, text) = output(loadgen().args(["compare", "--a", a, "--b", b]).args(words));
    println!("{text}");
    assert_eq!(code, exit_code);
    text
}

fn assert_blames_b(report: &str, finding: &str) {
    assert!(
        report.contains("server B: ") && report.contains(finding),
        "the report does not say {finding:?} of server B"
    );
}

pub(crate) fn compare(a: &str, b: &str, words: &[&str], exit_code: i32) -> Comparison {
    compare_and_print(a, b, words, exit_code).0
}

/// Returns the JSON and the output of a paired comparison.
fn compare_and_print(a: &str, b: &str, words: &[&str], exit_code: i32) -> (Comparison, String) {
    let home = Home::new();
    let json = format!("--json={}", home.path("found.json").display());
    let text = expect(a, b, &[words, &[&json]].concat(), exit_code);
    assert!(text.contains("Paired measurement"));
    (
        serde_json::from_str(&home.read("found.json")).unwrap(),
        text,
    )
}

pub(crate) fn row<'a>(found: &'a Comparison, metric: &str) -> &'a Row {
    found
        .rows
        .iter()
        .find(|row| row.metric == metric)
        .expect(metric)
}

fn against(fault: Fault) -> [String; 2] {
    [Fault::None, fault].map(|fault| serve(fault).to_string())
}

#[test]
#[ignore = "waits, extra: six servers start"]
fn pairs_have_fresh_processes_unless_they_are_kept() {
    for (flag, is_kept) in [("--compressed", false), ("--keep-servers", true)] {
        let home = Home::new();
        let out = format!("--out={}", home.path("").display());
        let html = format!("--html={}", home.path("page.html").display());
        let words = [
            flag,
            &out,
            &html,
            "--tls",
            "--fail-if=requests.change.cpu_us > 1us",
            "--fail-if=server.cpu_per_request_us > 50x",
        ];
        let found = compare(binary(), binary(), &short(&words), 6);
        assert!(found.checked[0].failed && !found.checked[1].failed);
        for released in [
            "server.cpu_per_request_us",
            "server.memory_bytes",
            "requests.route.answered_per_s",
            "requests.route.p50_us",
            "requests.route.p99_us",
            "requests.register.p99_us",
            "open_loop.route.p99_us",
            "during_registration.route.p90_us",
        ] {
            let row = row(&found, released);
            assert!(row.a > 0.0 && row.b > 0.0 && row.rounds.len() == found.rounds);
        }
        let [a, b, next_b, next_a] = ["1a", "2b", "3b", "4a"].map(|name| {
            RunResult::read(&home.path(&format!("round1-{name}.json")))
                .unwrap()
                .machine
        });
        assert!(a.server_cpus == b.server_cpus && a.server_cpus == a.tool_cpus);
        assert!(a.other_programs_share.is_some());
        assert_eq!(
            [
                a.server_pid == next_a.server_pid,
                b.server_pid == next_b.server_pid
            ],
            [is_kept; 2]
        );
        let page = home.read("page.html");
        assert!(page.contains("broker list (106)"));
        crate::pages::assert_no_figure_spans_phases(&page);
    }
}

#[test]
#[ignore = "waits, extra: a comparison takes seconds"]
fn an_inconclusive_result_names_its_bounds_and_leaves_running_servers_empty() {
    let servers = [Server::start(), Server::start()];
    let [a, b] = servers.each_ref().map(|server| server.address.to_string());
    // Two pairs cannot exclude every regression in each deciding metric.
    let notes = compare(&a, &b, &short(&["--min-effect=0"]), 0).notes;
    for part in ["Inconclusive: ", "The host took "] {
        assert!(notes.iter().any(|note| note.starts_with(part)), "{part}");
    }
    for server in &servers {
        assert_eq!(list_brokers(server.address), Ok(Vec::new()));
    }
}

#[test]
#[ignore = "waits: delayed responses"]
fn a_delay_shows_in_the_rows_of_its_kind() {
    for (code, delayed) in [(106, &["broker_list"][..]), (103, &["register", "change"])] {
        let [a, b] = against(Fault::LateFor(code));
        let found = compare(&a, &b, &short(&[]), 0);
        for kind in ["broker_list", "register", "change"] {
            let row = row(&found, &format!("requests.{kind}.p50_us"));
            assert!(!row.is_primary && row.a < 200e3);
            assert_eq!(row.b >= 200e3, delayed.contains(&kind), "{kind}");
        }
    }
}

#[test]
#[ignore = "waits, extra: many comparisons"]
fn every_response_is_verified() {
    for (fault, exit_code, finding) in [
        (Fault::WrongRoute, 4, "wrong"),
        (Fault::LostBroker, 4, "lost"),
        (Fault::LostInCluster, 4, "lost"),
        (Fault::Stale, 4, "stale"),
        (Fault::WrongMaster, 4, "masterAddr"),
        (Fault::OtherOpaque, 4, "no request"),
        (Fault::FailedRegistration, 4, "refused"),
        (Fault::Close, 4, "closed"),
        (Fault::Overload, 5, "SYSTEM_BUSY"),
        (Fault::Hang, 5, "no response"),
    ] {
        let [a, b] = against(fault);
        // The server hangs only after a hundred responses on one connection, which can take over a second.
        // The run ends at the hang, so it does not last 20 s.
        let duration = match fault {
            Fault::Hang => "--duration=20s",
            _ => "--duration=1s",
        };
        let words = short(&[duration, "--clients=2", "--timeout=3s"]);
        assert_blames_b(&expect(&a, &b, &words, exit_code), finding);
    }
}

#[test]
#[ignore = "waits, extra: three comparisons"]
fn partial_lists_are_merged_and_verified() {
    let serve = |how| serve(Fault::Partial(how)).to_string();
    let right = serve(Changes::Right);
    let found = compare(&right, &serve(Changes::Right), &short(&[]), 0);
    assert!(row(&found, "partial_list.changed.cpu_us").is_primary);
    for (how, brokers, finding) in [
        (
            Changes::Missed,
            "--brokers=20",
            "is shown in the merged table",
        ),
        (
            Changes::NeverIncomplete,
            "--brokers=40",
            "is missing in the merged table",
        ),
    ] {
        let text = expect(&right, &serve(how), &short(&[brokers]), 4);
        assert_blames_b(&text, finding);
    }
}

#[test]
#[ignore = "waits, extra: three comparisons"]
fn a_small_cluster_gets_partial_lists_in_each_shape() {
    for (b, shape) in [
        (binary().to_owned(), "--replicas=1"),
        (binary().to_owned(), "--brokers=2"),
        (server_behind("env"), "--replicas=3"),
    ] {
        let found = compare(binary(), &b, &short(&[shape]), 0);
        for phase in ["unchanged", "changed"] {
            let row = row(&found, &format!("partial_list.{phase}.cpu_us"));
            assert!(row.is_primary && row.a > 0.0 && row.b > 0.0);
        }
        assert!(
            found
                .notes
                .iter()
                .any(|it| it.contains("brokerLists=changes"))
        );
    }
}

#[test]
#[ignore = "waits, extra: three comparisons"]
fn a_note_replaces_the_rows_of_partial_lists_if_there_are_none() {
    let server = format!("{} -Dnamesrv.brokerLists=full", binary());
    let is_partial = |row: &Row| row.metric.starts_with("partial_list");
    let full = "because both servers send only full broker lists";
    for (words, why) in [(&[][..], full), (&["--brokers=1"], "only one broker")] {
        let found = compare(&server, &server, &short(words), 0);
        assert!(found.notes.iter().any(|note| note.contains(why)));
        assert!(!found.rows.iter().any(is_partial));
    }
    let words = short(&["--primary=partial_list.changed.cpu_us"]);
    assert!(expect(&server, &server, &words, 1).contains(full));
}

#[test]
#[ignore = "waits: two pairs of servers"]
fn a_server_that_has_lost_its_partial_lists_is_slower() {
    let [a, b] = ["changes", "full"].map(|it| format!("{} -Dnamesrv.brokerLists={it}", binary()));
    let found = compare(&a, &b, &short(&["--fail-if=slower"]), 6);
    let size = row(&found, "partial_list.unchanged.size");
    assert!(size.is_primary && size.verdict == Word::Slower, "{size:?}");
}

#[test]
#[ignore = "waits, extra: three comparisons"]
fn a_comparison_with_a_cold_jvm_is_void() {
    // loadgen recognizes a JVM by the name of its process.
    let home = Home::new();
    let java = home.path("java").display().to_string();
    std::os::unix::fs::symlink(binary(), &java).unwrap();
    let (found, text) = compare_and_print(
        &java,
        binary(),
        &short(&[
            "--fail-if=inconclusive",
            "--primary=server.cpu_per_request_us",
            "--min-effect=100%",
        ]),
        6,
    );
    assert!(found.notes[0].starts_with("Void: A is a cold JVM"));
    // The warnings on stderr follow the last line of the report, which is a command.
    let (markdown, _) = text.split_once("\n- `loadgen ").unwrap();
    assert!(markdown.starts_with("### This result is **void**\n\nA is a cold JVM"));
    assert_eq!(markdown.matches("cold JVM").count(), 1);
    assert_eq!(found.verdict, Word::CannotTell);
    assert!(found.rows.iter().all(|row| row.interval.is_none()));

    let separate = expect(
        binary(),
        &java,
        &short(&["--rate=200", "--duration=500ms"]),
        0,
    );
    assert!(separate.starts_with("### This result is **void**\n\nB is a cold JVM"));
    assert!(separate.contains(&format!("loadgen compare --a {} --b {java} ", binary())));
    assert!(separate.contains(" --keep-servers --warm-rounds 100`"));

    assert!(!expect(binary(), binary(), &short(&[]), 0).contains("**void**"));
}

#[test]
#[ignore = "waits: two pairs of servers"]
fn each_pair_runs_fresh_copies_of_the_program() {
    let home = Home::new();
    let list = home.path("programs").display().to_string();
    let server = server_behind(&format!("sh -c 'echo $1 >> {list}; exec \"$@\"' -"));
    compare(&server, &server, &short(&[]), 0);
    let programs = home.read("programs");
    let programs = BTreeSet::from_iter(programs.lines());
    assert_eq!(programs.len(), 4);
    assert!(!programs.iter().any(|path| Path::new(path).exists()));
}

#[test]
fn a_paired_metric_is_refused_for_separate_runs() {
    let text = expect(
        binary(),
        binary(),
        &["--churn=5", "--primary=requests.change.cpu_us"],
        1,
    );
    assert!(text.contains("needs a paired measurement, but --churn"));
}

#[test]
#[ignore = "waits, extra: two comparisons"]
fn a_server_that_refuses_large_registrations_is_compared_without_them() {
    let limited = with_small_frames(binary());
    let refusal = "server B did not accept a registration";
    let found = compare(binary(), &limited, &short(&[]), 0);
    assert!(found.notes.iter().any(|note| note.contains(refusal)));
    assert!(
        found
            .rows
            .iter()
            .all(|row| !row.metric.starts_with("during"))
    );
    let words = short(&["--primary=during_registration.route.p90_us"]);
    assert!(expect(binary(), &limited, &words, 1).contains(refusal));
}
