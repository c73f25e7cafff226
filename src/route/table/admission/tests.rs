#![allow(clippy::unwrap_used, reason = "tests")]

use std::assert_matches;

use super::*;
use crate::route::Now;
use crate::route::command::{Command, Outcome, Refusal};
use crate::route::liveness::Source;
use crate::route::recovery::footprint::TOO_LARGE;
use crate::route::recovery::import::ImportedTables;
use crate::route::recovery::saved::Saved;

use crate::route::table::testing::{apply, master, table_with};
use crate::wire::register::TopicConfig;

const QUEUES: QueueShape = QueueShape {
    read_queues: 8,
    write_queues: 8,
    perm: 6,
    topic_sys_flag: 0,
};

fn table(serving_bytes: usize, restoring_bytes: usize) -> Table {
    let mut table = table_with(&Limits::default());
    table.limit_memory(Some(TableMemory {
        serving_bytes,
        restoring_bytes,
    }));
    table
}

/// A broker with 20 topics of its own and 20 that all have.
fn registration(broker: u64) -> Registration {
    let topic = |n: u64| TopicConfig {
        key: None,
        name: format!("topic-{}-{n}", if n < 20 { broker } else { 0 }),
        shape: QUEUES,
    };
    let (name, addr) = (format!("broker-{broker}"), format!("host:{broker}"));
    Registration {
        zone_name: Some("zone".to_owned()),
        ..master(name, addr, (0..40).map(topic))
    }
}

fn register(table: &mut Table, broker: u64) -> bool {
    is_admitted(table, broker, registration(broker))
}

fn is_admitted(table: &mut Table, conn: u64, registration: Registration) -> bool {
    match apply(
        table,
        conn,
        Command::Register(Box::new(registration)),
        Now::default(),
    ) {
        Outcome::Registered(_) => true,
        Outcome::Refused(_, Refusal::Limit(OUT_OF_MEMORY)) => false,
        other => panic!("{other:?}"),
    }
}

/// Tables that ten brokers fill to the last byte.
fn full_table() -> Table {
    let fill = |mut table: Table| {
        assert!((0..10).all(|broker| register(&mut table, broker)));
        table
    };
    let bytes = fill(table(usize::MAX, 0)).next.size.bytes;
    fill(table(bytes, 0))
}

#[test]
fn full_tables_refuse_only_growth() {
    let mut table = full_table();
    assert!(!register(&mut table, 10));
    let put = |topic: &str| Command::RegisterTopic {
        topic: topic.to_owned(),
        queues: vec![("broker-1".to_owned(), QUEUES)],
    };
    let refused = apply(&mut table, 0, put("new"), Now::default());
    assert_matches!(refused, Outcome::Failed(1, remark) if remark == OUT_OF_MEMORY);
    let repeated = apply(&mut table, 0, put("topic-1-1"), Now::default());
    assert_matches!(repeated, Outcome::Unchanged);
    assert_eq!(table.kv_limits().kv_total_bytes, 0);
    for broker in 0..10 {
        assert!(register(&mut table, broker));
        apply(
            &mut table,
            broker,
            Command::Gone {
                follows_delay: false,
            },
            Now::default(),
        );
        assert!(register(&mut table, broker), "{broker} cannot return");
    }
    for broker in 0..10 {
        apply(
            &mut table,
            broker,
            Command::Gone {
                follows_delay: false,
            },
            Now::default(),
        );
    }
    assert_eq!(table.next.size.bytes, 0);
}

#[test]
fn tables_grow_into_free_memory_and_keep_that_size() {
    let share = full_table().next.size.bytes;
    let mut table = table(share, 10 * share);
    let mut register_with = |free_bytes, broker| {
        table.follow_free_memory(free_bytes);
        register(&mut table, broker)
    };
    assert!((0..10).all(|broker| register_with(0, broker)));
    assert!(!register_with(0, 10));
    assert!((10..20).all(|broker| register_with(share, broker)));
    assert!(!register_with(0, 20));
    apply(
        &mut table,
        19,
        Command::Gone {
            follows_delay: false,
        },
        Now::default(),
    );
    table.follow_free_memory(0);
    assert!(register(&mut table, 19) && !register(&mut table, 20));
}

#[test]
fn tables_grow_only_as_far_as_a_restart_can_restore_them() {
    let share = full_table().next.size.bytes;
    // Entries of common topics have the largest footprint for their estimate.
    let with_common_topics = |broker| {
        let mut registration = registration(broker);
        let topic = |n| TopicConfig {
            key: None,
            name: format!("{n}"),
            shape: QUEUES,
        };
        registration.body.topics = (0..2000).map(topic).collect();
        registration
    };
    let mut grown = table(share, 50 * share);
    let is_accepted = |broker: &u64| {
        grown.follow_free_memory(100 * share);
        is_admitted(&mut grown, *broker, with_common_topics(*broker))
    };
    assert!((20..200).contains(&(0..200).take_while(is_accepted).count()));
    let mut restored = table(share, 50 * share);
    assert_eq!(restore(&mut restored, &grown.snapshot()), Ok(()));
}

fn restore(table: &mut Table, snapshot: &Snapshot) -> Result<(), &'static str> {
    let now = Now::default();
    let saved = ImportedTables::without_ages(Saved::of(snapshot, now), now);
    table.import(&saved, Source::Restored, now)
}

/// `broker-1` at another address.
fn second_member(broker_id: i64) -> Registration {
    let mut second = registration(1);
    (second.identity.broker_addr, second.identity.broker_id) = ("peer:1".to_owned(), broker_id);
    second.body.data_version = Some(DataVersion::default());
    second
}

/// Tables that a master and its slave fill to the last byte and the last broker.
fn full_pair() -> Table {
    let mut table = table(usize::MAX, 0);
    assert!(register(&mut table, 1) && is_admitted(&mut table, 2, second_member(1)));
    table.next.size.limit_bytes = Some(table.next.size.bytes);
    table.limits.brokers = 2;
    table
}

fn with_new_topic(mut registration: Registration) -> Registration {
    let (key, name) = (None, "new".to_owned());
    let mut topics = registration.body.topics.to_vec();
    topics.push(TopicConfig {
        key,
        name,
        shape: QUEUES,
    });
    registration.body.topics = topics.into_iter().collect();
    registration
}

fn master_of(table: &Table) -> Option<&str> {
    Some(&table.next.group_named("broker-1")?.member(0)?.addr)
}

#[test]
fn slave_becomes_master_in_full_tables() {
    let mut table = full_pair();
    apply(
        &mut table,
        1,
        Command::Gone {
            follows_delay: false,
        },
        Now::default(),
    );
    table.next.size.limit_bytes = Some(table.next.size.bytes);
    assert!(is_admitted(&mut table, 2, second_member(0)));
    assert_eq!(master_of(&table), Some("peer:1"));
}

#[test]
fn broker_replaces_another_in_full_tables() {
    let (mut table, mut new) = (full_pair(), registration(1));
    new.identity.broker_addr = "next:1".to_owned();
    assert!(is_admitted(&mut table, 3, new));
    assert_eq!(master_of(&table), Some("next:1"));
}

#[test]
fn topics_of_a_slave_need_no_memory() {
    assert!(is_admitted(
        &mut full_pair(),
        2,
        with_new_topic(second_member(1))
    ));
}

#[test]
fn failover_in_full_tables_leaves_out_only_new_topics() {
    let (mut table, promoted) = (full_pair(), with_new_topic(second_member(0)));
    apply(
        &mut table,
        1,
        Command::Gone {
            follows_delay: false,
        },
        Now::default(),
    );
    table.next.size.limit_bytes = Some(table.next.size.bytes);
    assert!(is_admitted(&mut table, 2, promoted.clone()));
    assert_eq!(
        (master_of(&table), table.next.counts().0),
        (Some("peer:1"), 40)
    );
    // A version query must make the broker try again, and that attempt tells it of the refusal.
    assert_ne!(
        table.next.live("c", "peer:1").unwrap().data_version,
        promoted.body.data_version
    );
    assert!(!is_admitted(&mut table, 2, promoted.clone()));
    table.next.size.limit_bytes = None;
    assert!(is_admitted(&mut table, 2, promoted));
    assert_eq!(table.next.counts().0, 41);
}

#[test]
fn one_old_snapshot_is_included_and_more_reduce_the_headroom() {
    let mut table = full_table();
    let mut old = Vec::new();
    let mut returning = Vec::new();
    for _ in 0..2 {
        old.push(table.snapshot());
        for broker in 0..10 {
            apply(
                &mut table,
                broker,
                Command::Gone {
                    follows_delay: false,
                },
                Now::default(),
            );
        }
        let returns = |broker: &u64| {
            table.count_old_snapshots(old.iter());
            register(&mut table, *broker)
        };
        returning.push((0..10).filter(returns).count());
    }
    assert_eq!(returning, [10, 0]);
    assert_eq!(table.count_old_snapshots([].iter()), 0);
    assert!(register(&mut table, 0));
}

#[test]
fn a_list_that_is_edited_many_times_is_kept_by_a_snapshot_once() {
    let mut table = table(usize::MAX, 0);
    assert!((0..200).all(|broker| register(&mut table, broker)));
    let old = table.snapshot();
    let (topic, cluster) = ("topic-0-39".to_owned(), None);
    apply(
        &mut table,
        0,
        Command::DeleteTopic { topic, cluster },
        Now::default(),
    );
    table.count_old_snapshots([&old].into_iter());
    // Each group also has rows of its own.
    let rows_bytes = 200 * memory::discarded_by_rows(39) as usize;
    assert!(
        (2000..4000).contains(&(table.old_snapshots_bytes - rows_bytes)),
        "{}",
        table.old_snapshots_bytes
    );
}

#[test]
fn tables_are_restored_only_if_their_footprint_fits() {
    let snapshot = full_table().snapshot();
    let bytes = Saved::of(&snapshot, Now::default()).footprint().bytes();
    assert_eq!(restore(&mut table(0, bytes - 1), &snapshot), Err(TOO_LARGE));
    let mut restored = table(0, bytes);
    assert_eq!(restore(&mut restored, &snapshot), Ok(()));
    assert_eq!(restored.next.size.bytes, snapshot.size.bytes);
    assert!(register(&mut restored, 3) && !register(&mut restored, 10));
}

#[test]
fn brokers_at_one_address_are_limited() {
    let mut table = table(usize::MAX, usize::MAX);
    let mut is_accepted = |broker| {
        let mut registration = registration(broker);
        registration.identity.broker_addr = "proxy:1".to_owned();
        registration.body.topics = Default::default();
        let outcome = apply(
            &mut table,
            broker,
            Command::Register(Box::new(registration)),
            Now::default(),
        );
        matches!(outcome, Outcome::Registered(_))
    };
    let limit = MAX_BROKERS_AT_AN_ADDRESS as u64;
    assert!((0..limit).all(&mut is_accepted));
    assert_eq!([limit, 0].map(is_accepted), [false, true]);
}
