#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use super::identity::release_name;
use super::*;
use crate::route::snapshot::Snapshot;
use crate::route::table::Table as RouteTable;
use crate::settings::limits::Limits;
use crate::wire::frame::{self, FrameLimits};
use crate::wire::header::Header;

const NOW_MS: u64 = 1_000_000;
const SMALL: Capacity = Capacity {
    clients: 64,
    readers: 64,
    absent_topics: 64,
    askers: 64,
};

fn snapshot() -> Snapshot {
    let hasher = ahash::RandomState::with_seeds(1, 2, 3, 4);
    RouteTable::new(hasher, Arc::default(), Arc::default(), &Limits::default()).snapshot()
}

fn address(number: u32) -> Option<IpAddr> {
    Some(Ipv4Addr::from(number).into())
}

fn connect(counter: &Counter, number: u32, now_ms: u64) -> Connected {
    let identity = Identity {
        address: address(number),
        ..Identity::default()
    };
    let client = counter.connect(identity, now_ms);
    client.add_request(now_ms);
    client
}

fn report(counters: &[Counter], now_ms: u64) -> Report<'_> {
    Report::new(counters.iter().map(|counter| &**counter.stats()), now_ms)
}

#[test]
fn releases_have_the_names_of_mq_version() {
    let known = [
        (37, "3.0.11"),
        (79, "3.2.6"),
        (137, "3.5.8"),
        (252, "4.2.0-SNAPSHOT"),
        (401, "4.9.4"),
        (479, "5.3.3"),
        (611, "5.9.9"),
    ];
    for (version, name) in known {
        assert_eq!(release_name(version).as_deref(), Some(name));
    }
    for version in [i32::MIN, -1, 0, 612, i32::MAX] {
        assert_eq!(release_name(version), None);
    }
}

#[test]
fn language_is_read_from_both_kinds_of_header() {
    let language = |kind: u8, header: &[u8]| {
        let length = header.len() as u8;
        let bytes = [&[0, 0, 0, length + 4, kind, 0, 0, length], header].concat();
        let frame = frame::cut(&bytes, &FrameLimits::DEFAULT).unwrap().unwrap();
        let header = Header::parse(&frame, &FrameLimits::DEFAULT).unwrap();
        Identity::of(None, &frame, &header).language
    };
    assert_eq!(language(0, br#"{"language":"NODE_JS"}"#), Some("NODE_JS"));
    assert_eq!(language(0, br#"{"language" : 9, "code":1}"#), Some("GO"));
    assert_eq!(language(0, br#"{"language":"<b>"}"#), None);
    assert_eq!(language(0, br#"{"code":105}"#), None);
    let mut binary = [0; 21];
    binary[2] = 12;
    assert_eq!(language(1, &binary), Some("RUST"));
}

#[test]
fn clients_of_all_cores_are_added_up_and_the_busiest_is_first() {
    let cores = [Counter::new(SMALL), Counter::new(SMALL)];
    let _quiet = connect(&cores[0], 1, NOW_MS);
    let busy = [connect(&cores[0], 2, NOW_MS), connect(&cores[1], 2, NOW_MS)];
    let end_ms = NOW_MS + 200_000;
    for now_ms in (NOW_MS..end_ms).step_by(100) {
        busy.iter().for_each(|client| client.add_request(now_ms));
    }
    let clients = report(&cores, end_ms).clients();
    let [first, second] = &clients.items[..] else {
        panic!("{clients:?}");
    };
    assert_eq!((first.program.address, first.connections), (address(2), 2));
    assert_eq!(first.requests, 4002);
    assert!(
        (19.9..20.1).contains(&first.requests_per_second),
        "{first:?}"
    );
    assert_eq!((second.requests_per_second, second.idle_ms), (0.0, 200_000));
    assert!(!clients.is_estimate);

    drop(busy);
    assert_eq!(report(&cores, end_ms).clients().items[0].connections, 0);
    let later = report(&cores, end_ms + RETENTION_MS).clients();
    assert_eq!(later.items.len(), 1);
}

#[test]
fn clients_beyond_the_capacity_are_counted_together_until_others_leave() {
    let cores = [Counter::new(SMALL)];
    let open: Vec<_> = (0..100).map(|n| connect(&cores[0], n, NOW_MS)).collect();
    let clients = report(&cores, NOW_MS).clients();
    assert!(clients.is_estimate && clients.items.len() == 65);
    let others = &clients.items[0];
    assert_eq!((others.program.address, others.connections), (None, 36));

    drop(open);
    let _new = connect(&cores[0], 100, NOW_MS);
    let clients = report(&cores, NOW_MS).clients().items;
    assert!(clients.iter().any(|c| c.program.address == address(100)));
    assert_eq!(clients.len(), 65);
    assert!(
        !report(&cores, NOW_MS + 2 * RETENTION_MS)
            .clients()
            .is_estimate
    );
}

#[test]
fn clients_that_have_expired_displace_no_others() {
    let (cores, mut now_ms) = ([Counter::new(SMALL)], NOW_MS);
    let _steady = Vec::from_iter((0..40).map(|n| connect(&cores[0], n, now_ms)));
    for round in 1..=54 {
        // Like short-lived producers, these have no open connection when the next one comes.
        let numbers = 100 * round..100 * round + 20;
        for number in numbers.clone() {
            connect(&cores[0], number, now_ms);
        }
        let clients = report(&cores, now_ms).clients();
        let listed = clients.items.iter().map(|client| client.program.address);
        let present = (0..40).chain(numbers).map(address);
        assert_eq!(BTreeSet::from_iter(listed), BTreeSet::from_iter(present));
        assert!(!clients.is_estimate, "round {round}");
        now_ms += RETENTION_MS + 60_000;
    }
}

#[test]
fn full_table_drops_the_client_that_left_first_and_none_that_has_returned() {
    let cores = [Counter::new(SMALL)];
    for number in 0..64 {
        connect(&cores[0], number, NOW_MS + u64::from(number));
    }
    let now_ms = NOW_MS + 100;
    let _open = [0, 64].map(|number| connect(&cores[0], number, now_ms));
    let clients = report(&cores, now_ms).clients().items;
    let is_listed = |number: &u32| {
        clients
            .iter()
            .any(|c| c.program.address == address(*number))
    };
    assert!((0..=64).filter(|number| !is_listed(number)).eq([1]));
}

#[test]
fn report_holds_no_client_that_has_expired() {
    let cores = [Counter::new(SMALL)];
    let _steady = connect(&cores[0], 0, NOW_MS);
    (1..50).for_each(|number| drop(connect(&cores[0], number, NOW_MS)));
    let records_after = |ms| report(&cores, NOW_MS + ms).cores[0].1.len();
    assert_eq!(records_after(RETENTION_MS + 1), 1);
    assert_eq!(records_after(RETENTION_MS), 50);
}

#[test]
fn flood_of_absent_topics_displaces_neither_frequent_ones_nor_readers() {
    let (cores, snapshot) = ([Counter::new(SMALL)], snapshot());
    let counter = &cores[0];
    let (steady, flooder) = (connect(counter, 1, NOW_MS), connect(counter, 2, NOW_MS));
    let miss = |topic: &str, client| {
        counter.add_miss(topic, snapshot.topic_hash(topic), client, NOW_MS);
    };
    counter.add_read(snapshot.topic_hash("orders"), &steady, NOW_MS);
    (0..3).for_each(|_| miss("ordres", &steady));
    assert!(!report(&cores, NOW_MS).absent_topics().is_estimate);
    (0..10_000).for_each(|number| miss(&format!("random-{number}"), &flooder));

    let now = report(&cores, NOW_MS);
    let absent = now.absent_topics();
    assert!(absent.is_estimate && absent.items.len() == SMALL.absent_topics);
    let first = &absent.items[0];
    assert_eq!((&*first.name, first.requests), ("ordres", 3));
    assert_eq!(first.askers[0].program.address, address(1));
    assert_eq!(now.askers(&snapshot, "ordres").items[0].requests, 3);
    let readers = now.readers(&snapshot, "orders");
    assert!(!readers.is_estimate && readers.items.len() == 1);
    assert!(now.readers(&snapshot, "ordres").items.is_empty());

    let later = report(&cores, NOW_MS + 2 * RETENTION_MS).absent_topics();
    assert!(!later.is_estimate && later.items.is_empty());
}

#[test]
fn no_number_of_cores_drops_a_read_of_5000_clients_with_ten_topics() {
    let snapshot = snapshot();
    let hashes = Vec::from_iter((0..316).map(|topic| snapshot.topic_hash(&format!("t{topic}"))));
    for count in [1, 2, 4, 32] {
        let cores = Vec::from_iter((0..count).map(|_| Counter::new(Capacity::of_one_in(count))));
        for number in 0..5000 {
            let core = &cores[number % count];
            let client = connect(core, number as u32, NOW_MS);
            // The second round must find the entries that did not fit into their own bucket.
            for topic in (0..10).chain(0..10) {
                core.add_read(hashes[(7 * number + 31 * topic) % 316], &client, NOW_MS);
            }
        }
        let tables = cores.iter().map(|core| &core.stats.readers);
        assert!(tables.clone().all(|table| !table.is_incomplete(NOW_MS)));
        let entries = tables.flat_map(|table| table.entries(NOW_MS, |_| ()));
        let twice = entries.filter(|(entry, ())| entry.count == 2);
        assert_eq!(twice.count(), 50_000, "{count} cores");
    }
}

#[test]
fn long_names_are_cut_between_characters() {
    let names = Names::new(1);
    for name in ["", "topic", "8 bytes!", &"x".repeat(256)] {
        names.store(0, name);
        assert_eq!(names.load(0), name);
    }
    names.store(0, &"€".repeat(100));
    assert_eq!(names.load(0), "€".repeat(85) + "…");
}
