//! The work of the writer, with tables of three sizes, and the index on which they are built.

use std::assert_matches;

use namesrv::route::Now;
use namesrv::route::collections::index::Index;
use namesrv::route::command::{Command, Envelope, Outcome};
use namesrv::route::liveness::Source;
use namesrv::route::read::lists::{Selection, selected_topics};
use namesrv::route::recovery::file::{FileTracker, Save};
use namesrv::route::recovery::import::ImportedTables;
use namesrv::route::recovery::saved::Saved;
use namesrv::session::{Next, Session};
use namesrv::wire::pace::{Pace, run_to_end};
use namesrv::wire::reply::Output;

use super::{change_gate, gate};
use crate::fixture::{
    BROKERS_PER_CLUSTER, LATE, Node, TOPICS_OF_FIRST, broker_addr, broker_name, clustered,
    envelope_of, expires, in_cluster, listed, mixed_topic, registration, shape, topics_of,
};
use testkit::request::Request;
use testkit::requests;

const CLUSTER_INFO: i32 = 106;
/// A broker of [`clustered`] in the cluster with 1,000 topics, and one in a cluster with 200.
const BIG_BROKER: usize = 3;
const BROKER: usize = 21;
/// The number of brokers in the table for all other gates.
const LARGEST: usize = 5000;

pub(super) fn gates(brokers: usize) {
    let mut node = clustered(brokers);
    assert_eq!(node.snapshot.counts().1, brokers);
    change(&mut node, &change_gate(brokers), BROKER);
    change(
        &mut node,
        &format!("change/1-of-1000/{brokers}"),
        BIG_BROKER,
    );
    if brokers == LARGEST {
        same_topics(&mut node);
        publish_one(&mut node);
        cluster_info(&mut node);
        expire(&mut node);
        all_topics(&node);
        slave(&mut node);
        poll_without_changes(&mut node);
    }
}

/// A broker registers all its topics again, one of them with other queues, and the change is
/// published.
fn change(node: &mut Node, name: &str, broker: usize) {
    let mut topics = topics_of(broker);
    let (all, cluster) = (topics.len(), broker / BROKERS_PER_CLUSTER);
    let topic = mixed_topic(cluster, 100).name;
    for changed in topics.iter_mut().filter(|it| it.name == topic) {
        changed.shape = shape(16);
    }
    let envelope = envelope_of(broker, in_cluster(cluster, broker, &topics, 2));
    let before = route(node, &topic);
    let outcome = gate(name, || {
        let outcome = node.apply(LATE, envelope);
        node.publish();
        outcome
    });
    assert_matches!(outcome, Outcome::Registered(_), "{all} topics");
    let after = route(node, &topic);
    assert_eq!(before.matches("\"readQueueNums\":8").count(), 16);
    assert_eq!(after.matches("\"readQueueNums\":8").count(), 15);
    assert_eq!(after.matches("\"readQueueNums\":16").count(), 1);
}

/// A broker registers the topics that its group has, with a new version, as after its restart.
fn same_topics(node: &mut Node) {
    const RESTARTED: usize = 4;
    let again = envelope_of(
        RESTARTED,
        in_cluster(0, RESTARTED, &topics_of(RESTARTED), 2),
    );
    let outcome = gate("same-topics/1000/5000", || {
        let outcome = node.apply(LATE, again);
        node.publish();
        outcome
    });
    assert_matches!(outcome, Outcome::Registered(r) if r.is_change);
}

/// A slave registers the topics of its master with a new version, and is checked for those that it lacks.
fn slave(node: &mut Node) {
    let with_version = |counter| {
        let mut registration = in_cluster(0, BIG_BROKER, &topics_of(BIG_BROKER), counter);
        registration.identity.broker_id = 1;
        registration.identity.broker_addr = broker_addr(BIG_BROKER, 1);
        envelope_of(2 * LARGEST, registration)
    };
    node.apply(LATE, with_version(1));
    node.publish();
    let again = with_version(2);
    let outcome = gate("slave/1000/5000", || {
        let outcome = node.apply(LATE, again);
        node.publish();
        outcome
    });
    assert_matches!(outcome, Outcome::Registered(r) if r.is_change && r.master.is_some());
}

/// A 217 that gives one topic other queues at one broker, and its publish.
fn publish_one(node: &mut Node) {
    let topic = mixed_topic(40, 10).name;
    let command = Command::RegisterTopic {
        topic: topic.clone(),
        queues: vec![(broker_name(40 * BROKERS_PER_CLUSTER), shape(4))],
    };
    let mut envelope = envelope_of(0, registration(0, 0, &[], 1));
    envelope.command = command;
    let outcome = gate("publish/1", || {
        let outcome = node.apply(LATE, envelope);
        node.publish();
        outcome
    });
    assert_matches!(outcome, Outcome::Done);
    assert_eq!(
        route(node, &topic).matches("\"readQueueNums\":4").count(),
        1
    );
}

/// The body of 206, which takes quadratic time in some releases of Java.
fn all_topics(node: &Node) {
    let list = gate("topic-list/5000", || {
        run_to_end(selected_topics(
            &node.snapshot,
            Selection::All,
            usize::MAX,
            &Pace::default(),
        ))
        .expect("no limit")
    });
    assert_eq!(
        list.split(|byte| *byte == b',').count(),
        node.snapshot.counts().0
    );
}

/// The everyday poll of a registered broker, whose response has only the rotation.
fn poll_without_changes(node: &mut Node) {
    let (mut session, mut out) = (Session::new(0, 3 * LARGEST as u64), Output::default());
    let frame = requests::BROKER.register(1, &["t", "u"]).json_frame();
    let mut next = session.feed(&frame, &node.env(), &mut out).next;
    while let Next::Run(job) = next {
        let done = run_to_end(job.run(&node.keys, &node.limits, 0, &node.pace));
        next = session.job_done(done, &node.env(), &mut out);
    }
    let Next::Submit(envelope) = next else {
        panic!("the registration must reach the writer");
    };
    let origin = envelope.origin;
    let outcome = node.apply(LATE, envelope);
    node.publish();
    session.outcome(origin, outcome, &node.env(), &mut out);

    let frame = Request::new(CLUSTER_INFO).json_frame();
    session.feed(&frame, &node.env(), &mut out);
    out.clear();
    out.buf.reserve(8192);
    gate("poll/5000/no-changes", || {
        session.feed(&frame, &node.env(), &mut out)
    });
    assert!(String::from_utf8_lossy(&out.buf).contains(r#""partial":"true""#));
    assert!((2048..=4096).contains(&out.len()), "{}", out.len());
}

/// 106, which every 5.x broker polls: the first answer after a broker has joined, and the next.
fn cluster_info(node: &mut Node) {
    let frame = Request::new(CLUSTER_INFO).json_frame();
    let joining = envelope_of(LARGEST, in_cluster(0, LARGEST, &topics_of(0), 1));
    let leaving = Envelope {
        origin: joining.origin,
        command: Command::Gone {
            follows_delay: false,
        },
    };
    gate("join/1000/5000", || {
        node.apply(LATE, joining);
        node.publish();
    });
    let mut session = Session::new(0, 1);
    let mut out = Output::default();
    out.buf.reserve(1024);
    out.shared.reserve(128);
    for name in ["cluster-info/5000/changed", "cluster-info/5000/unchanged"] {
        out.clear();
        let fed = gate(name, || session.feed(&frame, &node.env(), &mut out));
        assert!(matches!(fed.next, Next::Send) && fed.used == frame.len());
        let body: Vec<&[u8]> = out.shared.iter().map(|(_, part)| &**part).collect();
        let body = String::from_utf8_lossy(&body.concat()).into_owned();
        assert_eq!(body.matches("\"broker-").count(), 3 * (LARGEST + 1));
    }
    gate("leave/1000/5000", || {
        node.apply(LATE, leaving);
        node.publish();
    });
    assert_eq!(node.snapshot.counts().1, LARGEST);
}

/// One more broker joins and leaves, where `brokers` of one cluster have the topics of [`topics_of`], apart from 1 %.
pub(super) fn dense_gates(brokers: usize) {
    const BROKERS_COUNTED: usize = 64;
    let joining = |broker: usize| {
        let mut topics = topics_of(broker % BROKERS_PER_CLUSTER);
        for gap in 0..10 {
            topics.remove((broker * 37 + gap * 101) % topics.len());
        }
        // Names are spread over those of the other brokers.
        let name = broker * 7919 % 10_007;
        envelope_of(broker, registration(name, 0, &topics, 1))
    };
    let mut node = Node::new();
    // The topics get their ids in the order of their creation.
    let created = (0..TOPICS_OF_FIRST).map(|number| mixed_topic(0, number));
    node.apply(
        LATE,
        envelope_of(0, registration(0, 0, &Vec::from_iter(created), 0)),
    );
    for broker in 0..brokers {
        node.apply(LATE, joining(broker));
    }
    node.publish();
    let more: Vec<_> = (brokers..brokers + BROKERS_COUNTED).map(joining).collect();
    gate(&format!("dense/{brokers}/join-and-leave-x64"), || {
        for envelope in more {
            let (origin, command) = (
                envelope.origin,
                Command::Gone {
                    follows_delay: false,
                },
            );
            for envelope in [envelope, Envelope { origin, command }] {
                node.apply(LATE, envelope);
                node.publish();
            }
        }
    });
    let joined = node.effects.events.len() - brokers;
    assert_eq!(joined, 2 * BROKERS_COUNTED);
    assert_eq!(node.snapshot.counts(), (TOPICS_OF_FIRST, brokers, brokers));

    let mut file = FileTracker::default();
    file.next(&node.snapshot, LATE);
    node.apply(LATE, joining(brokers));
    node.publish();
    let save = gate(&format!("dense/{brokers}/save-a-join"), || {
        file.next(&node.snapshot, LATE)
    });
    assert_matches!(save, Save::Append(_));
}

/// After a restart, a broker with 100,000 topics sends the second part of a split registration.
pub(super) fn restart_gate() {
    const PART_TOPICS: usize = 800;
    let all = listed(0, 0..100_000);
    let part = |number: usize| {
        let topics = &all[number * PART_TOPICS..][..PART_TOPICS];
        envelope_of(0, registration(0, 0, topics, number as i64))
    };
    let (mut old, mut node, mut file) = (Node::new(), Node::new(), FileTracker::default());
    let created = (0..all.len()).map(|number| mixed_topic(0, number));
    old.apply(
        LATE,
        envelope_of(0, registration(0, 0, &Vec::from_iter(created), 0)),
    );
    old.publish();
    node.table
        .import(
            &ImportedTables::without_ages(Saved::of(&old.snapshot, LATE), LATE),
            Source::Restored,
            LATE,
        )
        .expect("room for the tables");
    node.apply(LATE, part(0));
    node.publish();
    file.next(&node.snapshot, LATE);
    let second = part(1);
    let save = gate("confirm/800-of-100000", || {
        node.apply(LATE, second);
        node.publish();
        file.next(&node.snapshot, LATE)
    });
    assert_matches!(save, Save::Append(_));
    assert_eq!(node.snapshot.counts().0, 100_000);
}

/// Every fifth broker expires, and this is published.
fn expire(node: &mut Node) {
    let now = Now {
        mono_ms: 130_000,
        ..LATE
    };
    node.effects = namesrv::route::command::Effects::default();
    gate("expire/1000-of-5000", || {
        node.tick(now);
        node.publish();
    });
    assert_eq!(node.effects.close.len(), 1000);
    assert_eq!(node.snapshot.counts().2, 4000);
    let left = (0..16).filter(|broker| !expires(*broker)).count();
    let first = route(node, &mixed_topic(0, TOPICS_OF_FIRST - 2).name);
    assert_eq!(first.matches("\"perm\":6").count(), left);
}

/// The answer for a topic, to check what a change has done.
fn route(node: &Node, topic: &str) -> String {
    let frame = Request::new(105).with("topic", topic).json_frame();
    let mut out = Output::default();
    Session::new(0, 1).feed(&frame, &node.env(), &mut out);
    String::from_utf8_lossy(&out.buf).into_owned()
}

/// A thousand look-ups and a thousand changes of published entries among 100,000.
pub(super) fn index_gates() {
    const ENTRIES: u64 = 100_000;
    let hash = |key: u64| key.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let mut index = Index::default();
    for key in 0..ENTRIES {
        index.insert(hash(key), |(k, _)| *k == key, (key, 0));
    }
    let some = || (0..ENTRIES).step_by(100);
    let found = gate("index/100000/get-x1000", || {
        let hits = some().filter(|key| index.get(hash(*key), |(k, _)| k == key).is_some());
        hits.count()
    });
    assert_eq!(found, 1000);
    let published = index.clone();
    gate("index/100000/replace-x1000", || {
        for key in some() {
            index.insert(hash(key), |(k, _)| *k == key, (key, 1));
        }
    });
    let changed = |index: &Index<(u64, i32)>| index.iter().filter(|(_, v)| *v == 1).count();
    assert_eq!((changed(&published), changed(&index)), (0, 1000));
}
