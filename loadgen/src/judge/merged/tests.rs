//! Tests the verification of incremental broker list updates. Correct updates must pass, and an update that
//! omits a change must fail.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::ops::Range;

use super::ListKind::{Changes, Incomplete};
use super::*;
use crate::judge::run::Run;
use crate::options::Options;
use crate::plan::Plan;
use crate::units::SECOND;

const GROUPS: u32 = 30;
/// The group that the tests change. Its bits in a `Table` (63 to 65) straddle two `u64` words.
const GROUP: u32 = 21;
const MASTER: u32 = 2 * GROUP;
const SLAVE: u32 = MASTER + 1;

struct Cluster {
    run: Run,
    tables: MergedTables,
    now: Nanos,
}

/// Builds one group's JSON entry in `brokerAddrTable`, from pairs of (broker id, index of the broker).
fn entry(members: &[(u32, u32)]) -> String {
    let name = group_name(members[0].1 / 2);
    let addr = |(id, broker): &(u32, u32)| format!(r#"{id}:"{}""#, broker_addr(*broker));
    let addrs = members.iter().map(addr).collect::<Vec<_>>().join(",");
    format!(r#""{name}":{{"brokerAddrs":{{{addrs}}},"brokerName":"{name}","cluster":"cluster-0"}}"#)
}

fn whole(groups: Range<u32>) -> String {
    let entries = groups.map(|group| entry(&[(0, 2 * group), (1, 2 * group + 1)]));
    entries.collect::<Vec<_>>().join(",")
}

fn body(entries: &str, clusters: &str) -> Bytes {
    format!(r#"{{"brokerAddrTable":{{{entries}}},"clusterAddrTable":{{{clusters}}}}}"#).into()
}

impl Cluster {
    fn new() -> Self {
        let options = Options::parse(["--brokers=60", "--topics=13"]).unwrap();
        let cluster = Self {
            run: Run::new(Plan::new(options), ([127, 0, 0, 1], 1).into()),
            tables: MergedTables::new(2),
            now: SECOND,
        };
        (0..2 * GROUPS).for_each(|broker| cluster.start(broker));
        cluster
    }

    fn start(&self, broker: u32) {
        self.run.state.registering(broker, self.now);
        self.run.state.registered(broker, self.now);
    }

    fn lose(&self, broker: u32, window: Nanos) {
        self.run.state.leaving(broker, self.now);
        self.run.state.left(broker, self.now + window);
    }

    fn full(&mut self, slot: usize) {
        let names: Vec<_> = (0..GROUPS).map(group_name).collect();
        let clusters = format!(r#""cluster-0":{}"#, serde_json::json!(names));
        let truth = self.run.truth(self.now, self.now);
        self.tables
            .replace(slot, &truth, &body(&whole(0..GROUPS), &clusters));
    }

    /// Advances the clock by one second, and applies the broker list update `body`. `slot` identifies the
    /// simulated broker that receives the update. Returns the fault found, if any.
    fn merge(&mut self, slot: usize, kind: ListKind, body: &[u8]) -> Option<Fault> {
        self.now += SECOND;
        let truth = self.run.truth(self.now, self.now);
        self.tables
            .merge(slot, &truth, kind, body)
            .err()
            .map(|found| found.fault)
    }

    /// Like [`Self::poll`], but returns the number of listed brokers. No fault is expected.
    fn count(&mut self, kind: ListKind, entries: &str) -> Option<u32> {
        self.now += SECOND;
        let truth = self.run.truth(self.now, self.now);
        let listed = self.tables.merge(0, &truth, kind, &body(entries, ""));
        listed.unwrap()
    }

    fn poll(&mut self, kind: ListKind, entries: &str) -> Option<Fault> {
        self.merge(0, kind, &body(entries, ""))
    }
}

#[test]
fn the_first_list_may_be_spread_only_if_it_says_so() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.poll(Incomplete, &whole(0..10)), None);
    assert_eq!(cluster.poll(Changes, &whole(10..29)), Some(Fault::Lost));
    assert_eq!(cluster.poll(Changes, &whole(29..30)), None);
    assert_eq!(cluster.poll(Changes, ""), None);
    cluster.tables.clear(0);
    assert_eq!(cluster.poll(Changes, ""), Some(Fault::Lost));
}

#[test]
fn a_missed_removal_and_a_missed_return_are_found() {
    let mut cluster = Cluster::new();
    cluster.full(0);
    cluster.lose(SLAVE, SECOND);
    assert_eq!(cluster.poll(Changes, ""), None, "within the window");
    assert_eq!(cluster.poll(Changes, ""), Some(Fault::Ghost));
    assert_eq!(cluster.poll(Changes, &entry(&[(0, MASTER)])), None);
    cluster.start(SLAVE);
    assert_eq!(cluster.poll(Changes, ""), Some(Fault::Lost));
    cluster.full(0);
    assert_eq!(cluster.poll(Changes, ""), None);
}

#[test]
fn a_missed_change_of_master_is_found() {
    let mut cluster = Cluster::new();
    cluster.full(0);
    cluster.lose(MASTER, 0);
    assert_eq!(
        cluster.poll(Changes, &entry(&[(0, SLAVE)])),
        Some(Fault::Wrong)
    );
    assert_eq!(cluster.poll(Changes, &entry(&[(1, SLAVE)])), None);
    cluster.run.state.promoting(SLAVE, cluster.now);
    cluster.run.state.promoted(SLAVE, cluster.now);
    assert_eq!(cluster.poll(Changes, ""), Some(Fault::Stale));
    assert_eq!(cluster.poll(Changes, &entry(&[(0, SLAVE)])), None);
}

#[test]
fn a_group_that_has_left_stays_in_the_table_but_is_not_sent() {
    let mut cluster = Cluster::new();
    cluster.full(0);
    cluster.lose(MASTER, 0);
    cluster.lose(SLAVE, 0);
    assert_eq!(cluster.poll(Changes, ""), None);
    assert_eq!(cluster.poll(Changes, &whole(0..GROUPS)), Some(Fault::Ghost));
}

#[test]
fn a_partial_list_has_whole_groups_and_no_clusters() {
    let mut cluster = Cluster::new();
    assert_eq!(
        cluster.poll(Incomplete, &entry(&[(0, MASTER)])),
        Some(Fault::Lost)
    );
    let with_cluster = body("", r#""cluster-0":[]"#);
    assert_eq!(
        cluster.merge(0, Incomplete, &with_cluster),
        Some(Fault::Wrong)
    );
    assert_eq!(cluster.merge(0, Incomplete, b"{"), Some(Fault::Garbled));
    let with_blank = body(&whole(0..GROUPS), " ");
    assert_eq!(cluster.merge(0, Changes, &with_blank), None);
}

#[test]
fn a_full_list_that_was_dropped_unread_causes_no_finding() {
    let mut cluster = Cluster::new();
    cluster.full(0);
    (0..UNREAD_LISTS).for_each(|_| cluster.full(1));
    assert_eq!(cluster.tables.full_lists.len(), UNREAD_LISTS);
    assert_eq!(cluster.count(Changes, &whole(GROUP..GROUPS)), None);
    cluster.lose(SLAVE, 0);
    assert_eq!(cluster.poll(Changes, ""), Some(Fault::Ghost));
}

#[test]
fn equal_tables_share_their_memory_but_not_their_changes() {
    let mut cluster = Cluster::new();
    for slot in 0..2 {
        assert_eq!(
            cluster.merge(slot, Changes, &body(&whole(0..GROUPS), "")),
            None
        );
    }
    assert_eq!(
        cluster.tables.shared.as_ref().map(Rc::strong_count),
        Some(3)
    );
    cluster.lose(SLAVE, 0);
    assert_eq!(cluster.poll(Changes, &entry(&[(0, MASTER)])), None);
    assert_eq!(cluster.merge(1, Changes, &body("", "")), Some(Fault::Ghost));
}

#[test]
fn partial_lists_tell_how_many_brokers_the_server_lists() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.count(Incomplete, &whole(0..10)), None);
    assert_eq!(cluster.count(Changes, &whole(10..GROUPS)), Some(60));
    cluster.lose(MASTER, SECOND);
    assert_eq!(cluster.count(Changes, ""), Some(60), "not removed yet");
    cluster.run.state.promoting(SLAVE, cluster.now);
    cluster.run.state.promoted(SLAVE, cluster.now);
    assert_eq!(cluster.count(Changes, &entry(&[(0, SLAVE)])), Some(59));
    cluster.lose(SLAVE, SECOND);
    assert_eq!(cluster.count(Changes, ""), None, "the group may be gone");
    assert_eq!(cluster.count(Changes, ""), Some(58));
    cluster.start(MASTER);
    assert_eq!(cluster.count(Changes, &entry(&[(0, MASTER)])), Some(59));
}
