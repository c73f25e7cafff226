#![allow(clippy::unwrap_used, reason = "tests")]

use std::assert_matches;
use std::collections::BTreeMap;
use std::pin::pin;
use std::task::{Context, Waker};

use proptest::prelude::*;

use super::*;
use crate::route::Now;
use crate::route::command::{Command, Outcome};
use crate::route::liveness::Source;
use crate::route::recovery::file::{encode, read_copy};
use crate::route::recovery::import::ImportedTables;
use crate::route::recovery::saved::Saved;
use crate::route::table::queues::Update;
use crate::route::table::testing::{apply, master, table_with};
use crate::settings::limits::Limits;
use crate::wire::model::DataVersion;
use crate::wire::pace::run_to_end;
use crate::wire::register::TopicConfig;

const CLUSTERS: u64 = 4;

/// Topics by number, each with its number of queues.
type List = Vec<(u32, i32)>;

fn shape(queues: i32) -> QueueShape {
    QueueShape {
        read_queues: queues,
        write_queues: queues,
        perm: 6,
        topic_sys_flag: 0,
    }
}

/// Each group has only a master, whose connection has the group's number.
fn register(table: &mut Table, group: u64, list: &[(u32, i32)], counter: i64) {
    let topic = |&(number, queues): &(u32, i32)| TopicConfig {
        key: None,
        name: format!("t{number}"),
        shape: shape(queues),
    };
    let (name, addr) = (format!("b{group}"), format!("h:{group}"));
    let mut registration = master(name, addr, list.iter().map(topic));
    registration.identity.cluster = format!("c{}", group % CLUSTERS);
    registration.body.data_version = Some(DataVersion {
        counter,
        ..DataVersion::default()
    });
    let command = Command::Register(Box::new(registration));
    let outcome = apply(table, group, command, Now::default());
    assert_matches!(outcome, Outcome::Registered(_));
}

fn copy_of(table: &Table) -> Table {
    let (mut copy, now) = (table_with(&Limits::default()), Now::default());
    let bytes = run_to_end(encode(&table.snapshot(), now, &Pace::default()));
    let tables = read_copy(&bytes, usize::MAX, now).unwrap();
    copy.import(&tables, Source::Restored, now).unwrap();
    copy
}

/// The broker names and queues of a topic, in the order of its route.
fn route(table: &Table, number: u32) -> Vec<(String, i32)> {
    let topic = format!("t{number}");
    let entries = table.next.queues_of(&topic);
    let entries = entries.map(|(group, shape)| (group.name.to_string(), shape.queues.read_queues));
    entries.collect()
}

#[derive(Clone, Debug)]
enum Step {
    Register(u64, List),
    Unregister(u64),
    Delete(u32),
    Restart,
}

const TOPICS: u32 = 400;

/// A list may name a topic twice. There are more classes than pages.
fn any_step() -> impl Strategy<Value = Step> {
    let list = prop::collection::vec((0..TOPICS, prop_oneof![1..3, 1..200]), 2..200);
    prop_oneof![
        6 => (0..8_u64, list).prop_map(|(group, list)| Step::Register(group, list)),
        3 => (0..8_u64).prop_map(Step::Unregister),
        2 => (0..TOPICS).prop_map(Step::Delete),
        1 => Just(Step::Restart),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]
    #[test]
    fn the_layout_changes_no_route_and_pages_stay_bounded(
        steps in prop::collection::vec(any_step(), 1..25),
    ) {
        let (mut table, mut peak) = (table_with(&Limits::default()), 0);
        let mut model = vec![BTreeMap::new(); TOPICS as usize];
        for (step, counter) in steps.into_iter().zip(1..) {
            match step {
                Step::Register(group, list) => {
                    register(&mut table, group, &list, counter);
                    for (number, queues) in list {
                        model[number as usize].insert(format!("b{group}"), queues);
                    }
                }
                Step::Unregister(group) => {
                    // A restored broker has no connection yet.
                    register(&mut table, group, &[], counter);
                    apply(&mut table, group, Command::Gone { follows_delay: false }, Now::default());
                    let name = format!("b{group}");
                    model.iter_mut().for_each(|route| _ = route.remove(&name));
                }
                Step::Delete(number) => {
                    let (topic, cluster) = (format!("t{number}"), None);
                    apply(&mut table, u64::MAX, Command::DeleteTopic { topic, cluster }, Now::default());
                    model[number as usize].clear();
                }
                Step::Restart => table = copy_of(&table),
            }
            for (expected, number) in model.iter().zip(0..) {
                prop_assert_eq!(route(&table, number), Vec::from_iter(expected.clone()));
            }
            let topics = model.iter().filter(|route| !route.is_empty()).count();
            prop_assert_eq!(table.next.counts().0, topics);
            peak = peak.max(topics);
            prop_assert!(table.hints.latest_runs.len() <= peak * 5 / 64 + 64 + 8);
        }
    }
}

/// Each cluster has 160 topics of each of three shapes, which have appeared in turn.
fn aged_table() -> Table {
    let mut table = table_with(&Limits::default());
    for round in 0..160 {
        for group in 0..CLUSTERS {
            let first = (round * CLUSTERS + group) as u32 * 3;
            let list = [(first, 1), (first + 1, 4), (first + 2, 8)];
            register(&mut table, group, &list, round as i64);
        }
    }
    table
}

fn assert_one_record_for_16_entries(table: &Table) {
    let lists = table.next.topics.pages.iter().flat_map(|page| page.lists());
    let records: usize = lists.map(|list| list.len()).sum();
    assert_eq!(records * 16, table.next.size.entries);
}

#[test]
fn topics_that_appear_in_turn_share_their_records() {
    assert_one_record_for_16_entries(&aged_table());
}

#[test]
fn restored_topics_share_their_records_whatever_their_order_was() {
    let (snapshot, now) = (aged_table().snapshot(), Now::default());
    let mut saved = Saved::of(&snapshot, now);
    saved.topics.sort_by_key(|(name, _)| *name);
    let mut table = table_with(&Limits::default());
    let saved = ImportedTables::without_ages(saved, now);
    table.import(&saved, Source::Restored, now).unwrap();
    assert_one_record_for_16_entries(&table);
}

#[test]
fn the_write_permission_does_not_change_the_class() {
    let table = table_with(&Limits::default());
    let class = |perm| table.class_of(0, QueueShape { perm, ..shape(1) });
    assert!(class(4) == class(6) && class(2) != class(6));
}

fn listing_of<'a>(table: &Table, entries: impl Iterator<Item = (&'a str, QueueShape)>) -> Listing {
    run_to_end(Listing::from_entries(
        entries,
        "b0",
        table,
        &Pace::default(),
    ))
}

/// The work of `task` in slices of this many units.
fn slices(units: usize, task: impl AsyncFnOnce(&Pace)) -> usize {
    let pace = Pace::new(units);
    let mut work = pin!(task(&pace));
    let mut cx = Context::from_waker(Waker::noop());
    std::iter::from_fn(|| work.as_mut().poll(&mut cx).is_pending().then_some(())).count()
}

/// Looks topics up. Returns the work in slices of the length of one step of lookups.
fn slices_to_list(table: &mut Table, names: &[String]) -> usize {
    let mut listing = listing_of(table, names.iter().map(|name| (&**name, shape(1))));
    slices(ENTRIES_PER_STEP * STEP_UNITS / 2, async |pace| {
        listing.look_up(table, pace).await;
    })
}

#[test]
fn a_list_in_the_last_order_needs_lookups_only_where_it_differs() {
    let mut table = aged_table();
    let mut names = Vec::from_iter((0..1000).map(|n| format!("t{}", n * 7919 % 1000)));
    assert!(slices_to_list(&mut table, &names) >= 30);
    let repeated = slices_to_list(&mut table, &names);
    names[100..110].reverse();
    let changed = slices_to_list(&mut table, &names);
    assert!(
        repeated <= 6 && changed <= repeated + 1,
        "{repeated}, {changed}"
    );
}

#[test]
fn names_are_looked_up_only_once() {
    let mut table = aged_table();
    let names = Vec::from_iter((0..1000).map(|n| format!("t{n}")));
    let mut listing = listing_of(&table, names.iter().map(|name| (&**name, shape(1))));
    let mut ask_for_ids = || slices(1, async |pace| _ = listing.ids(&mut table, pace).await);
    assert!(ask_for_ids() > 0);
    assert_eq!(ask_for_ids(), 0);
}

#[test]
fn id_of_a_removed_topic_is_forgotten_before_a_new_topic_takes_it() {
    let (mut table, pace) = (table_with(&Limits::default()), Pace::default());
    register(&mut table, 0, &[(0, 1), (1, 1)], 1);
    let entries = [("t2", shape(2)), ("t0", shape(3))];
    let mut listing = listing_of(&table, entries.into_iter());
    assert_eq!(run_to_end(listing.ids(&mut table, &pace)).ids().count(), 1);
    let removed = table.next.topic_id("t0").unwrap();
    run_to_end(table.remove_queues(0, removed, &pace));
    run_to_end(table.register_queues(0, &mut listing, Update::ALL, &pace));
    run_to_end(table.update_pages(&pace));
    let queues = [0, 1, 2].map(|number| route(&table, number)[0].1);
    assert_eq!(queues, [3, 1, 2]);
    assert_eq!(run_to_end(listing.ids(&mut table, &pace)).ids().count(), 2);
}

#[test]
fn digest_tells_where_each_name_ends() {
    let table = table_with(&Limits::default());
    let digest = |names: [&str; 2], queues| {
        listing_of(&table, names.into_iter().map(|it| (it, shape(queues)))).digest()
    };
    assert_eq!(digest(["ab", "c"], 1), digest(["ab", "c"], 1));
    for other in [
        digest(["a", "bc"], 1),
        digest(["ab", "d"], 1),
        digest(["ab", "c"], 2),
    ] {
        assert_ne!(digest(["ab", "c"], 1), other);
    }
}

#[test]
fn runs_are_limited_and_the_rest_of_the_list_follows() {
    let mut table = table_with(&Limits::default());
    let mut list = Vec::from_iter((0..MAX_RUNS as i32).map(|n| (0, 1 + n % 2)));
    list.extend([(0, 3), (1, 3)]);
    register(&mut table, 0, &list, 1);
    let expected = [("b0".to_owned(), 3)];
    assert_eq!(
        [route(&table, 0), route(&table, 1)],
        [expected.clone(), expected]
    );
    let entries = list.iter().map(|(_, queues)| ("t0", shape(*queues)));
    let (mut listing, mut position) = (listing_of(&table, entries), 0);
    let runs = run_to_end(listing.next_runs(&mut position, &mut table, &Pace::default()));
    assert_eq!((runs.unwrap().len(), position), (MAX_RUNS, MAX_RUNS));
}
