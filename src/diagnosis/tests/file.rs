//! The formats of `missing-PORT`.

use serde::Deserialize;

use super::server::{START, Server};
use crate::diagnosis::incident::{Departure, Fate, Kind};
use crate::diagnosis::monitor::Monitor;
use crate::diagnosis::record::format::{Saved, decode};
use crate::route::Name;

macro_rules! released {
    ($path:literal) => {
        decode(include_bytes!(concat!(
            "../../../tests/server/observe/released/",
            $path
        )))
        .unwrap()
    };
}

/// A broker is missing with one topic, a topic is deleted, and an outage has ended.
fn with_record() -> Server {
    let mut server = Server::new(1 << 20);
    for (group, topic) in ["lost", "deleted", "back"].into_iter().enumerate() {
        server.register(group, 0, &[topic], 6);
    }
    server.kill(2, 0);
    server.idle(1000);
    server.register(2, 0, &["back"], 6);
    server.kill(0, 0);
    server.delete("deleted");
    server.round();
    server.save();
    server
}

fn topics(saved: &Saved) -> Vec<&str> {
    saved.topics.keys().map(|name| &**name).collect()
}

fn brokers(saved: &Saved) -> Vec<&str> {
    saved.brokers.values().map(|it| &*it.name).collect()
}

/// Release 0.1.1 wrote `missing-1`.
#[test]
fn format_1_opens_whole() {
    let saved = released!("missing-1");
    let brokers = saved
        .brokers
        .values()
        .map(|b| (&*b.cluster, &*b.name, b.id, &*b.addr, b.departure));
    let expected = [
        (
            "c",
            "gone",
            0,
            "gone.example:10911",
            Departure::ConnectionClosed,
        ),
        (
            "c",
            "polite",
            0,
            "polite.example:10911",
            Departure::Unregistered,
        ),
    ];
    assert_eq!(Vec::from_iter(brokers), expected);
    let expected = [
        (
            "deleted",
            460,
            Fate::Deleted(Some("127.0.0.1:57176".into())),
        ),
        ("dropped", 459, Fate::Unlisted("up".into())),
        (
            "lost-é",
            466,
            Fate::BrokerLeft("gone".into(), Departure::ConnectionClosed),
        ),
        (
            "retired",
            475,
            Fate::BrokerLeft("polite".into(), Departure::Unregistered),
        ),
    ];
    let server = restored(saved);
    let topics = server.monitor.record.open.absent_topics();
    let topics = topics.map(|it| (it.name, it.time - 1_798_283_136_000, it.fate.clone()));
    assert_eq!(Vec::from_iter(topics), expected);
}

fn restored(saved: Saved) -> Server {
    let mut server = Server::new(1 << 20);
    server.monitor = Monitor::new(1 << 20, server.now);
    server.monitor.restore(saved, &server.snapshot);
    server
}

#[test]
fn files_of_all_releases_open_whole() {
    let first = released!("0.2.0/missing");
    assert_eq!(
        (brokers(&first), topics(&first)),
        (vec!["bb"], vec!["lost"])
    );
    // The record was full when `bg` left.
    let with_gap = released!("0.7.0/missing");
    assert_eq!(
        (brokers(&with_gap), topics(&with_gap)),
        (vec!["bd", "bg"], vec!["lost"])
    );
    assert!(
        restored(with_gap)
            .monitor
            .record
            .open
            .gaps()
            .map(|it| &**it.0)
            .eq(["bg"])
    );
    for saved in [
        released!("0.8.0/missing"),
        released!("0.9.0/missing"),
        released!("0.10.0/missing"),
        released!("0.11.0/missing"),
    ] {
        assert_eq!(
            (saved.is_cut, brokers(&saved), topics(&saved)),
            (false, vec!["bd"], vec!["lost"])
        );
        assert!(
            restored(saved)
                .monitor
                .record
                .open
                .absent_topic("lost")
                .unwrap()
                .is_lost
        );
    }
}

#[test]
fn file_of_0_12_0_opens_whole() {
    let saved = released!("0.12.0/missing");
    assert_eq!(
        (saved.is_cut, brokers(&saved)),
        (false, vec!["gone", "polite"])
    );
    let server = restored(saved);
    let topics = server
        .monitor
        .record
        .open
        .absent_topics()
        .filter(|it| !it.name.contains('_'));
    let topics =
        Vec::from_iter(topics.map(|it| (it.name, it.is_lost, it.fate.deleted_by().is_some())));
    let expected = [
        ("deleted", false, true),
        ("gone", false, false),
        ("lost", true, false),
        ("polite", false, false),
        ("retired", true, false),
    ];
    assert_eq!(topics, expected);
}

/// The start of a frame, as 0.12.0 reads it. That release ignores the rest.
#[derive(Debug, Deserialize, PartialEq)]
struct OldFrame {
    times: (i64, Option<i64>, Option<i64>),
    brokers: Vec<(Name, Name, i64, Name, i64, Departure)>,
    topics: Vec<(Name, i64, Fate)>,
    removed_brokers: Vec<(Name, Name, i64)>,
    removed_topics: Vec<Name>,
    gaps: (Vec<(Name, i64)>, Vec<Name>),
}

#[test]
fn frames_begin_with_what_0_12_0_reads() {
    let mut server = with_record();
    let header = b"namesrv missing brokers and topics, format 2\n";
    let mut first: OldFrame =
        postcard::from_bytes(&server.file.strip_prefix(header).unwrap()[8..]).unwrap();
    first.topics.sort();
    let (time, closed) = (START + 1000, Departure::ConnectionClosed);
    assert_eq!(first.times, (START, None, None));
    assert_eq!(
        first.brokers,
        [("c0".into(), "b0".into(), 0, "h0:0".into(), time, closed)]
    );
    let left = Fate::BrokerLeft("b0".into(), closed);
    let topics = [
        ("b0", left.clone()),
        ("deleted", Fate::Deleted(None)),
        ("lost", left),
    ];
    assert_eq!(
        first.topics,
        topics.map(|(name, fate)| (name.into(), time, fate))
    );

    let length = server.file.len();
    server.register(0, 0, &["lost"], 4);
    server.round();
    server.save();
    let second: OldFrame = postcard::from_bytes(&server.file[length + 8..]).unwrap();
    assert_eq!(second.removed_brokers, [("b0".into(), "c0".into(), 0)]);
    assert_eq!(
        (second.topics, second.removed_topics),
        (vec![], vec!["lost".into(), "b0".into()])
    );
}

/// If this fails, the stored incidents have another format.
#[test]
fn incidents_keep_their_bytes() {
    let (server, stored) = (with_record(), released!("incidents"));
    assert_eq!(decode(&server.file).unwrap(), stored);
    assert_eq!((stored.closed.len(), stored.left_topics.len()), (2, 1));
    assert!(stored.subjects[Kind::Topic as usize].contains_key("lost"));
}

#[test]
fn every_cut_and_every_changed_byte_is_noticed_and_loses_only_its_frame() {
    let mut server = with_record();
    let first = server.file.clone();
    server.register(0, 0, &["lost"], 6);
    server.round();
    server.save();
    assert_eq!(brokers(&decode(&server.file).unwrap()), [""; 0]);
    for index in (0..server.file.len()).filter(|it| *it != first.len()) {
        let mut changed = server.file.clone();
        changed[index] ^= 1;
        for bytes in [&server.file[..index], &changed] {
            let earlier = decode(&first).ok().map(|saved| Saved {
                is_cut: true,
                ..saved
            });
            assert_eq!(
                decode(bytes).ok(),
                earlier.filter(|_| index > first.len()),
                "byte {index}"
            );
        }
    }
}
