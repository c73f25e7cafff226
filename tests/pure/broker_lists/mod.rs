//! Partial broker lists (106): who gets them, what they contain, and their limits.

mod model;
mod world;

use std::collections::BTreeMap;

use namesrv::settings::keys;

use testkit::request::{Body, Request};
use testkit::requests::{CLUSTER_INFO, UNREGISTER};
use world::{Groups, Kind, World, name, registration, settings};

#[test]
fn the_setting_and_the_load_select_the_response() {
    for (mode, expected) in [
        ("auto", [Kind::Full, Kind::Changes]),
        ("changes", [Kind::Changes, Kind::Changes]),
        ("full", [Kind::Full, Kind::Refused]),
    ] {
        let mut world = World::new(mode, 3);
        let mut broker = world.connect_broker();
        let kinds = [false, true].map(|refuses_polls| {
            world.refuses_polls = refuses_polls;
            world.poll(&mut broker).kind
        });
        assert_eq!(kinds, expected, "{mode}");
    }
}

#[test]
fn by_default_brokers_get_the_changes_of_a_list_above_32_kibibytes() {
    let mut world = World::new("auto", 220);
    let (mut broker, mut tool) = (world.connect_broker(), world.connect());
    let mut kinds = BTreeMap::new();
    for group in 220..300 {
        world.change(&registration(group, 0));
        let full = world.poll(&mut tool);
        assert_eq!(full.kind, Kind::Full);
        // The frame has a header and the list's brackets too.
        if full.bytes.abs_diff(32 << 10) > 200 {
            let kind = world.poll(&mut broker).kind;
            assert_eq!(kind == Kind::Changes, full.bytes > 32 << 10, "{group}");
            kinds.insert(kind, group);
        }
    }
    assert_eq!(kinds.len(), 2, "{kinds:?}");
    world.reload(settings("full"));
    assert_eq!(world.poll(&mut broker).kind, Kind::Full);
}

#[test]
fn a_broker_that_has_not_polled_for_30_seconds_gets_every_group_again() {
    let mut world = World::new("changes", 100);
    let mut broker = world.connect_broker();
    world.poll(&mut broker);
    for (gap_ms, stalled_ms, gets_all) in [
        (29_999, 0, false),
        (30_000, 0, true),
        (5000, 0, false),
        (65_000, 60_000, false),
        (90_000, 60_000, true),
    ] {
        world.now.mono_ms += gap_ms;
        world.stalled_ms += stalled_ms;
        let groups = world.poll(&mut broker).groups;
        assert_eq!(groups == world.groups(), gets_all, "{gap_ms}");
    }
}

#[test]
fn the_rotation_of_a_large_cluster_stays_within_four_kibibytes() {
    let mut world = World::new("changes", 0);
    let zone = "z".repeat(230);
    for group in 0..1700 {
        world.change(&registration(group, 0).with("__ZONE_NAME", &zone));
    }
    let mut broker = world.connect_broker();
    let first = world.poll(&mut broker);
    assert!(first.bytes > 120 * 4096);
    let mut table = Groups::new();
    for _ in 0..first.bytes.div_ceil(3584) {
        let list = world.poll(&mut broker);
        let entries = list.groups.iter();
        let bytes: usize = entries
            .map(|(name, json)| name.len() + json.len() + 3)
            .sum();
        assert!(bytes <= 4096, "{bytes}");
        table.extend(list.groups);
    }
    assert_eq!(table, first.groups);
}

#[test]
fn only_java_brokers_of_known_releases_get_changes() {
    let poll = |version| Request::new(CLUSTER_INFO).with_version(version);
    let kind = |world: &mut World, frame: Vec<u8>| {
        let mut broker = world.connect_broker();
        world.poll_with(&mut broker, &frame).kind
    };
    let world = &mut World::new("changes", 3);
    // 5.0.0, 5.3.3, 5.3.4, 5.3.9, 5.5.1 and 5.5.2
    for version in [413, 479, 481, 491, 515, 517] {
        assert_eq!(kind(world, poll(version).json_frame()), Kind::Changes);
        assert_eq!(kind(world, poll(version).binary_frame()), Kind::Changes);
    }
    // None, 4.9.4, 4.9.9, 5.3.3-SNAPSHOT and 5.6.0
    for version in [0, 401, 411, 478, 533] {
        assert_eq!(kind(world, poll(version).json_frame()), Kind::Full);
    }
    for field in ["rawTables", "acceptStandardJsonOnly"] {
        let frame = poll(479).with(field, "true").json_frame();
        assert_eq!(kind(world, frame), Kind::Full);
    }
    let mut of_rust = poll(479).json_frame();
    let language = of_rust.windows(4).position(|text| text == b"JAVA").unwrap();
    of_rust[language..][..4].copy_from_slice(b"RUST");
    assert_eq!(kind(world, of_rust), Kind::Full);

    let mut vouching = settings("changes");
    let key = keys::find("namesrv.brokerListReleases").unwrap();
    key.set(&mut vouching, "5.6.0").unwrap();
    world.reload(vouching);
    assert_eq!(kind(world, poll(533).json_frame()), Kind::Changes);
    assert_eq!(kind(world, poll(535).json_frame()), Kind::Full);
}

#[test]
fn a_change_and_a_return_are_each_in_three_polls() {
    let mut world = World::new("changes", 100);
    let mut broker = world.connect_broker();
    world.poll(&mut broker);
    let moved = registration(90, 1);
    let leaves = Request {
        code: UNREGISTER,
        body: Body::None,
        ..moved.clone()
    };
    for requests in [&[&moved][..], &[&leaves, &moved]] {
        requests.iter().for_each(|request| world.change(request));
        let has_it = [(); 4].map(|()| world.poll(&mut broker).groups.contains_key(&name(90)));
        assert_eq!(has_it, [true, true, true, false]);
    }
}

#[test]
fn full_lists_advance_the_position_and_code_2_does_not() {
    // One of these lists comes from the job that joins the text.
    for full_lists in [1, 32, 33] {
        let mut world = World::new("full", 50);
        let (mut tool, mut broker) = (world.connect(), world.connect_broker());
        (1..full_lists).for_each(|_| drop(world.poll(&mut tool)));
        world.poll(&mut broker);
        world.change(&registration(40, 1));
        world.refuses_polls = true;
        for _ in 0..5 {
            assert_eq!(world.poll(&mut broker).kind, Kind::Refused);
        }
        world.reload(settings("auto"));
        let names: Vec<_> = world.poll(&mut broker).groups.into_keys().collect();
        assert_eq!(names, [name(0), name(40)]);
    }
}

#[test]
fn every_group_is_sent_again_within_ten_minutes_without_bursts() {
    for changes_per_poll in [0, 4] {
        let mut world = World::new("changes", 240);
        let mut broker = world.connect_broker();
        let mut last_polls = BTreeMap::new();
        for poll in 0..300 {
            for change in poll * changes_per_poll..(poll + 1) * changes_per_poll {
                world.change(&registration(100 + change % 140, 1 + change / 140));
            }
            let groups = world.poll(&mut broker).groups;
            assert!(poll == 0 || groups.len() as u64 <= 3 + 4 * changes_per_poll);
            last_polls.extend(groups.into_keys().map(|name| (name, poll)));
            assert_eq!(last_polls.len(), 240);
            assert!(last_polls.values().all(|last| poll - last <= 120));
        }
    }
}

#[test]
fn only_a_long_list_waits_for_its_turn_and_its_text_is_shared() {
    let mut world = World::new("changes", 1000);
    let mut broker = world.connect_broker();
    let [first, second] = [(); 2].map(|()| world.poll(&mut broker));
    assert_eq!(first.groups, world.groups());
    assert!(first.was_queued && first.own_bytes < 200);
    assert!(!second.was_queued && second.bytes < first.bytes / 80);
}

#[test]
fn under_overload_the_first_list_is_spread_and_changes_overtake_it() {
    let mut world = World::new("auto", 600);
    world.refuses_polls = true;
    let (mut broker, mut table) = (world.connect_broker(), Groups::new());
    let kinds = [1, 2, 3, 4, 5].map(|host| {
        world.change(&registration(599, host));
        let list = world.poll(&mut broker);
        assert!(!list.was_queued && list.bytes < 16 * 1024 + 400);
        assert_eq!(list.groups.contains_key(&name(599)), host > 1);
        table.extend(list.groups);
        list.kind
    });
    assert_eq!(kinds[..4], [Kind::Incomplete; 4]);
    assert_eq!((kinds[4], table), (Kind::Changes, world.groups()));
}

#[test]
fn a_group_above_the_limit_is_sent_whole() {
    let mut world = World::new("auto", 1);
    for id in 0..20 {
        let member = registration(1, 0).with("brokerId", &id.to_string());
        world.change(&member.with("brokerAddr", &format!("{}:{id}", "h".repeat(1000))));
    }
    world.change(&registration(2, 0));
    world.refuses_polls = true;
    let mut broker = world.connect_broker();
    let [mut first, second] = [(); 2].map(|()| world.poll(&mut broker));
    assert_eq!((first.kind, second.kind), (Kind::Incomplete, Kind::Changes));
    first.groups.extend(second.groups);
    assert_eq!(first.groups, world.groups());
}

#[test]
#[ignore = "heavy: registers brokers with 5 MB of names"]
fn a_partial_list_ends_at_four_mebibytes() {
    let mut world = World::new("changes", 0);
    for group in 1..=1600 {
        let long = format!("{group:01000}");
        let request = registration(group, 0).with("brokerName", &long);
        world.change(&request.with("__ZONE_NAME", &long));
    }
    let mut broker = world.connect_broker();
    let [first, second] = [(); 2].map(|()| world.poll(&mut broker));
    assert_eq!((first.kind, second.kind), (Kind::Incomplete, Kind::Changes));
    assert!(first.bytes.abs_diff(4 << 20) < 4000);
    assert_eq!(first.groups.len() + second.groups.len(), 1601);
}
