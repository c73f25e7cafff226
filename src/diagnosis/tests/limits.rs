//! A record and a journal that are full.

use std::collections::BTreeSet;

use super::server::Server;
use crate::diagnosis::checks::table::Severity;
use crate::diagnosis::incident::{Kind, UNKNOWN};
use crate::diagnosis::rules::assessment::Assessment;
use crate::route::kv::drain;
use crate::wire::pace::run_to_end;

/// Enough for about 70 topics.
const LIMIT_BYTES: usize = 32 * 1024;

fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count)
        .map(|number| format!("{prefix}{number}"))
        .collect()
}

/// The topics that the lines with this message name, and the number that they only count.
fn in_log(server: &Server, message: &str) -> (BTreeSet<String>, usize) {
    let lines = server.log.iter().filter(|it| it.message == message);
    let named = lines
        .clone()
        .flat_map(|it| &it.topics)
        .map(|it| it.to_string());
    (named.collect(), lines.map(|it| it.unnamed).sum())
}

fn problems(server: &mut Server) -> String {
    let present = server.round();
    let findings = run_to_end(Assessment::of(&present)).findings().0;
    Vec::from_iter(findings.into_iter().map(|it| it.text)).join(" ")
}

#[test]
fn topics_beyond_the_limit_are_counted_for_their_broker_name_and_the_present_stays_exact() {
    let (mut server, topics) = (Server::new(LIMIT_BYTES), names("t", 500));
    (0..2).for_each(|id| server.register(0, id, &topics, 6));
    server.kill(0, 0);
    assert!(problems(&mut server).contains("500 topics have no writable queue"));
    let (named, unnamed) = in_log(&server, "topics have no writable queue");
    assert!(
        (40..100).contains(&named.len()) && named.len() + unnamed == 500,
        "{unnamed}"
    );
    server.restart(1000);
    assert!(problems(&mut server).contains("500 topics have no writable queue"));
    server.register(0, 0, &topics, 6);
    server.round();
    assert_eq!(in_log(&server, "topics are back"), (named, unnamed));
    assert_eq!(
        server
            .monitor
            .record
            .open
            .of_kind(Kind::BrokerName)
            .iter()
            .count(),
        0
    );
}

#[test]
fn closed_incidents_and_harmless_topics_are_evicted_before_a_lost_topic_is_refused() {
    let mut server = Server::new(LIMIT_BYTES);
    server.register(0, 0, &names("closed", 50), 6);
    server.kill(0, 0);
    server.register(0, 0, &names("closed", 50), 6);
    server.round();
    for (group, topics) in [
        (1, names("first", 1)),
        (2, names("%RETRY%", 200)),
        (3, names("last", 45)),
    ] {
        server.register(group, 0, &topics, 6);
        server.kill(group, 0);
        server.round();
    }
    assert!(problems(&mut server).contains(" 46 topics have lost their routes"));
    assert_eq!(server.monitor.record.open.gaps().count(), 0);
    assert!(server.monitor.record.closed().count() < 25);
}

#[test]
fn gap_outlasts_a_restart_until_its_broker_returns_or_is_forgotten() {
    let mut server = Server::new(LIMIT_BYTES);
    for (group, topics) in [(0, names("many", 100)), (1, names("further", 7))] {
        server.register(group, 0, &topics, 6);
        server.kill(group, 0);
    }
    let gaps =
        |server: &mut Server| Vec::from_iter(server.round().open.gaps().map(|it| it.0.to_string()));
    assert_eq!(gaps(&mut server), ["b0", "b1"]);
    let (named, unnamed) = in_log(&server, "topics lost their route");
    assert_eq!(named.len() + unnamed, 107);
    server.register(2, 0, &["t"], 6);
    server.restart(1000);
    assert!(problems(&mut server).contains(&format!("At least {} topics", named.len())));
    server
        .monitor
        .forget(&["b1"].into(), &server.snapshot, server.now.wall_ms);
    assert_eq!(gaps(&mut server), ["b0"]);
    server.register(0, 0, &["many0"], 6);
    assert_eq!(gaps(&mut server), [""; 0]);
}

#[test]
fn brokers_beyond_the_limit_are_reported() {
    let mut server = Server::new(LIMIT_BYTES);
    (0..200).for_each(|group| server.register(group, 1, &[""; 0], 6));
    (0..200).for_each(|group| server.kill(group, 1));
    let problems = problems(&mut server);
    assert!(
        problems.starts_with("At least ")
            && problems.contains("record of missing brokers was full")
    );
}

#[test]
fn dropped_notes_cost_names_but_no_count_and_no_verdict() {
    let (mut server, topics) = (Server::new(1 << 20), names("t", 500));
    server.register(0, 0, &topics, 6);
    (0..2).for_each(|id| server.register(1, id, &["stuck"], 6));
    server.round();
    server.table.journal.enable(8192);
    server.kill(0, 0);
    server.kill(1, 0);
    server.register(2, 0, &names("read-only", 40), 4);
    server.assert_record_equals_status();
    let problems = problems(&mut server);
    for part in [
        "2 brokers are missing",
        "no writable queue: stuck.",
        "40 topics are read-only",
        "lack their topics: b0.",
    ] {
        assert!(problems.contains(part), "{part}: {problems}");
    }
    // The broker's own topic is counted too.
    let (named, unnamed) = in_log(&server, "topics lost their route");
    assert!(
        unnamed > 0 && (500..=501).contains(&(named.len() + unnamed)),
        "{unnamed}"
    );
    assert!(
        server
            .log
            .iter()
            .any(|it| it.message.starts_with("too many topics"))
    );
}

#[test]
fn brokers_evict_topics_which_are_then_counted() {
    for has_slave in [true, false] {
        let (mut server, topics) = (Server::new(8 * LIMIT_BYTES), names("t", 2000));
        (0..=i64::from(has_slave)).for_each(|id| server.register(0, id, &topics, 6));
        server.kill(0, 0);
        for group in 1..=150 {
            (0..2).for_each(|id| server.register(group, id, &[""; 0], 6));
        }
        server.round();
        (1..=150).for_each(|group| server.kill(group, 0));
        assert!(problems(&mut server).starts_with("151 brokers are missing"));
        (1..=130).for_each(|group| server.register(group, 0, &[""; 0], 6));
        assert!(problems(&mut server).starts_with("21 brokers are missing"));

        let open = server.round().open;
        assert_eq!(open.coverage.brokers_dropped, None);
        let named = open.of_kind(Kind::Topic).unordered();
        let named = named.filter(|it| it.name.starts_with('t')).count();
        let counted = open.incidents(Kind::BrokerName, "b0").iter();
        assert_eq!(named + counted.map(|it| it.count).sum::<usize>(), 2000);
    }
}

/// Kills the master of a group, and starts it again.
fn flap(server: &mut Server, group: usize, topics: &[String]) {
    server.kill(group, 0);
    server.idle(1000);
    server.register(group, 0, topics, 6);
    server.idle(1000);
}

/// The numbers of closed incidents of brokers and of topics, and whether the record says that it lacks some.
fn past(server: &Server) -> (usize, usize, bool) {
    let closed = || server.monitor.record.closed();
    let problems = |kind| {
        let of_kind = closed().filter(|it| it.kind == kind);
        of_kind
            .filter(|it| it.incident.severity() == Severity::Problem)
            .count()
    };
    let has_gap = closed().any(|it| it.incident.code == UNKNOWN);
    (problems(Kind::BrokerName), problems(Kind::Topic), has_gap)
}

#[test]
fn past_yields_to_the_server_and_says_so() {
    let (mut server, topics) = (Server::new(1 << 20), names("t", 1000));
    server.register(0, 0, &topics, 6);
    (0..2).for_each(|_| flap(&mut server, 0, &topics));
    assert_eq!(past(&server), (2, 2000, false));
    server.excess_bytes = 100_000;
    server.idle(1000);
    let (_, left, has_gap) = past(&server);
    assert!((1000..1800).contains(&left) && has_gap, "{left}");
    server.idle(200_000);
    server.restart(1000);
    assert!(matches!(past(&server), (2, 50..300, true)));
    let gaps = server.log.iter();
    let gaps = gaps.filter(|it| it.message == "the history has a gap");
    assert_eq!(gaps.count(), 1);
}

#[test]
fn drains_push_no_problem_out_of_the_past() {
    let (mut server, topics) = (Server::new(LIMIT_BYTES), names("t", 20));
    server.register(0, 0, &topics, 6);
    flap(&mut server, 0, &topics);
    for group in 1..200 {
        server.register(group, 0, &["shared"], 6);
    }
    for (group, drain) in (1..200).flat_map(|it| [(it, Some("readonly")), (it, None)]) {
        server.set_kv(drain::NAMESPACE, &format!("b{group}"), drain);
        server.round();
    }
    assert_eq!(past(&server), (1, 20, true));
}

#[test]
fn flapping_has_its_limit_after_a_large_outage_too() {
    let (mut server, topics) = (Server::new(LIMIT_BYTES), names("t", 1));
    for group in 1..5 {
        let others = names(&format!("other{group}-"), 50);
        server.register(group, 0, &others, 6);
        flap(&mut server, group, &others);
    }
    server.register(0, 0, &topics, 6);
    server.log.clear();
    (0..30).for_each(|_| flap(&mut server, 0, &topics));
    let lines = server.log.iter();
    assert_eq!(
        lines.filter(|it| it.message == "topics are back").count(),
        10
    );
}
