//! Near a limit, peers are evicted in a fixed order, and the server avoids an OOM kill.

use std::assert_matches;

use namesrv::connection::EndReason;
use testkit::answer::Remark;
use testkit::request::{RegisterForm, Request, topic};
use testkit::requests::{CLUSTER_INFO, get_kv, put_kv, route};
use testkit::server::setup::Setup;

use super::crowd::{Crowd, MIB, TICK_MS, ballast, broker, frame, registration, v1, v2};

fn with_connections(max_connections: usize) -> Crowd {
    let setup = Setup {
        max_connections,
        ..Setup::default()
    };
    Crowd::with(None, setup)
}

#[test]
fn new_clients_take_the_places_of_idle_ones_from_many_hosts() {
    let mut crowd = with_connections(4600);
    for number in 0..4600 {
        crowd.try_connect(number % 1500).unwrap();
    }
    crowd.pass(1000);
    // Each of these hosts soon has the most connections, all of them young.
    for number in 0..500 {
        crowd.try_connect(2000 + number / 10).unwrap();
        crowd.pass(20);
    }
    let ended = crowd.peers.iter().filter(|(_, peer)| peer.end.is_some());
    assert!(ended.clone().all(|(conn, _)| *conn <= 4600));
    assert_eq!(ended.count(), 500);
}

#[test]
fn a_new_broker_takes_the_place_of_a_new_client_if_none_is_idle() {
    let mut crowd = with_connections(300);
    let clients: Vec<_> = (0..300).map(|_| crowd.connect()).collect();
    for number in 0..20 {
        let conn = crowd.connect();
        let request = registration(&number.to_string(), 1000);
        assert_eq!(crowd.ask(conn, &request).0.code, 0);
    }
    assert_eq!(crowd.server.snapshot().counts().2, 20);
    assert_eq!(crowd.all_ended(), 20);
    assert!(
        clients[..200]
            .iter()
            .all(|conn| crowd.peers[conn].end.is_none())
    );
}

#[test]
fn a_host_that_leaks_connections_displaces_nobody() {
    let mut crowd = with_connections(300);
    let others: Vec<_> = (0..100).map(|_| crowd.connect()).collect();
    let leaked = (0..1000).filter_map(|_| crowd.try_connect(1)).count();
    assert_eq!(leaked, 200);
    crowd.connect();
    crowd.pass(TICK_MS);
    assert_eq!(crowd.all_ended(), 1);
    assert!(others.iter().all(|conn| crowd.peers[conn].end.is_none()));

    // The same holds on cores that have a single connection.
    let mut crowd = with_connections(2);
    assert_eq!((0..10).filter_map(|_| crowd.try_connect(1)).count(), 2);
}

#[test]
fn a_healthy_reader_stays_while_slow_consumers_are_evicted() {
    // The program alone takes more than half of this, so the memory stays short.
    let mut crowd = Crowd::new(v2(19));
    crowd.add_route("narrow", 3000);
    crowd.add_route("wide", 540_000);
    let (reader, read) = (crowd.connect(), frame(&route("narrow")));
    // A response is always on its way when the next request comes.
    crowd.peer(reader).is_lagging = true;
    for tick in 0..800 {
        if tick % 20 == 0 {
            crowd.add_slow_consumers(2, &frame(&route("wide").in_zone("z")));
        }
        crowd.send(reader, &read);
        crowd.pass(TICK_MS);
    }
    assert!(crowd.ended(EndReason::Memory) > 0);
    assert_eq!(crowd.peers[&reader].end, None);
    assert!(crowd.peers[&reader].codes().iter().all(|code| *code == 0));
}

#[test]
#[ignore = "heavy: simulates thousands of clients"]
fn slow_consumers_then_idle_clients_are_evicted_for_a_broker() {
    let mut crowd = Crowd::new(v1(64));
    crowd.add_route("wide", 540_000);
    let idle: Vec<_> = (0..3000).map(|_| crowd.connect()).collect();
    crowd.add_slow_consumers(100, &frame(&route("wide").in_zone("z")));
    crowd.pass(500);
    let conn = crowd.connect();
    assert_eq!(crowd.ask(conn, &ballast(10 * MIB)).0.code, 17);
    assert!(crowd.ended(EndReason::Memory) > 0);
    assert_eq!(crowd.ended(EndReason::Idle), 0);

    assert_eq!(crowd.ask(conn, &ballast(16 * MIB - 1000)).0.code, 17);
    let closed = idle.iter().filter(|conn| crowd.peers[conn].end.is_some());
    assert!((100..2000).contains(&closed.count()));
}

#[test]
fn no_client_is_evicted_for_a_request_that_is_refused_anyway() {
    let mut crowd = Crowd::new(v1(32));
    let clients: Vec<_> = (0..1000).map(|_| crowd.connect()).collect();
    let (conn, read) = (crowd.connect(), frame(&route("t")));
    crowd.pass(1000);
    crowd.send(conn, &ballast(6 * MIB));
    // Only 50 clients stay idle.
    for _ in 0..8 {
        clients[50..].iter().for_each(|it| crowd.send(*it, &read));
        crowd.pass(500);
    }
    assert_eq!(
        (crowd.peers[&conn].codes(), crowd.all_ended()),
        (vec![2], 0)
    );
    crowd.pass(2000);
    assert_eq!(crowd.ask(conn, &ballast(6 * MIB)).0.code, 17);
    assert!(crowd.ended(EndReason::Idle) > 50);
}

#[test]
fn peers_that_stop_halfway_are_closed_before_a_broker_is_refused() {
    let mut crowd = Crowd::new(v1(24));
    let request = ballast(3 * MIB);
    while !crowd.server.load.has_waiting_frames() {
        let conn = crowd.connect();
        crowd.send(conn, &request.slice(..request.len() - 100));
        crowd.pass(2000);
    }
    let conn = crowd.connect();
    assert_eq!(crowd.ask(conn, &request).0.code, 17);
    let ends = Vec::from_iter(crowd.peers.values().map(|peer| peer.end));
    assert_eq!(ends[0], Some(EndReason::StalledFrame), "{ends:?}");
}

#[test]
fn a_request_that_cannot_fit_is_refused_and_its_broker_stays() {
    let mut crowd = Crowd::new(v2(16));
    let conn = crowd.connect();
    assert_eq!(crowd.ask(conn, &registration("b", 1000)).0.code, 0);
    let topics = (0..3000).map(|n| topic(&format!("{n:01000}"))).collect();
    let compressed = testkit::registration::registration("c", "c", RegisterForm::Zlib, topics, 1);
    crowd.server.now_ms += 100_000;
    for (request, code) in [(registration("b", 4 * MIB), 2), (frame(&compressed), 1)] {
        let (answer, took_ms) = crowd.ask(conn, &request);
        assert!(answer.code == code && took_ms < 4000, "{answer} {took_ms}");
        assert_matches!(answer.remark, Remark::Text(it) if it.contains("memory limit of 16 MiB"));
        crowd.pass(5000);
    }
    crowd.server.now_ms += 30_000;
    crowd.server.tick(0);
    assert_eq!(crowd.ask(conn, &frame(&route("t"))).0.code, 0);
}

#[test]
#[ignore = "heavy: moves 360 MB"]
fn brokers_that_register_at_once_beside_a_frozen_server_are_all_served() {
    let mut crowd = Crowd::new(v2(64));
    let brokers: Vec<_> = (0..200).map(|_| crowd.connect()).collect();
    let request = ballast(600_000);
    // One by one, so that every receive buffer grows.
    for conn in &brokers {
        crowd.ask(*conn, &request);
    }
    for round in 1..3 {
        brokers.iter().for_each(|conn| crowd.send(*conn, &request));
        crowd.is_frozen = true;
        crowd.pass(510);
        crowd.is_frozen = false;
        crowd.pass_until(|crowd| crowd.peers.values().all(|peer| peer.answers.len() == round));
    }
    assert!(crowd.peers.values().all(|peer| peer.codes() == [17, 17]));
}

#[test]
#[ignore = "heavy: moves 100 MB"]
fn a_mass_start_waits_in_the_queue_of_the_listener() {
    let (mut crowd, request) = (Crowd::new(v2(32)), ballast(250_000));
    while crowd.peers.len() < 400 {
        let is_paused = crowd.server.load.is_full_of_frames();
        for _ in 0..if is_paused { 0 } else { 40 } {
            let conn = crowd.connect();
            crowd.send(conn, &request);
        }
        crowd.pass(TICK_MS);
    }
    crowd.pass_until(|crowd| crowd.peers.values().all(|peer| !peer.answers.is_empty()));
    assert!(crowd.peers.values().all(|peer| peer.codes() == [17]));
}

#[test]
fn unread_short_responses_are_bounded_and_discarded_on_eviction() {
    let mut crowd = Crowd::new(v2(24));
    crowd.add_route("narrow", 3000);
    crowd.add_slow_consumers(150, &frame(&route("narrow")).repeat(40).into());
    crowd.pass(5000);
    assert!(crowd.ended(EndReason::Memory) > 0);
    for (conn, _) in crowd.peers.iter().filter(|(_, peer)| peer.end.is_some()) {
        assert_eq!(crowd.server.unread_bytes(*conn), 0);
    }
}

#[test]
#[ignore = "heavy: moves 400 MB"]
fn slow_readers_of_a_shared_route_or_list_share_its_memory() {
    let mut crowd = Crowd::new(v2(128));
    let conn = crowd.add_route("wide", 5_000_000);
    let names: Vec<_> = (0..5000).map(|n| format!("{n:01000}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    assert_eq!(
        crowd
            .ask(conn, &frame(&broker("b").register(1, &names)))
            .0
            .code,
        0
    );
    for request in [route("wide"), Request::new(206)] {
        let readers: Vec<_> = (0..40).map(|_| crowd.connect()).collect();
        for conn in &readers {
            crowd.peer(*conn).round_trip_ms = 100;
            crowd.send(*conn, &frame(&request));
        }
        crowd.pass_until(|crowd| readers.iter().all(|it| !crowd.peers[it].answers.is_empty()));
        assert!(readers.iter().all(|conn| crowd.peers[conn].codes() == [0]));
    }
}

#[test]
fn routes_without_memory_hold_up_no_list_and_no_short_value() {
    let mut crowd = Crowd::new(v2(64));
    let conn = crowd.add_route("wide", 540_000);
    assert_eq!(crowd.ask(conn, &frame(&put_kv("n", "k", "v"))).0.code, 0);
    for number in 0..100 {
        crowd.ask(conn, &registration(&number.to_string(), 1000));
    }
    let wide = frame(&route("wide").in_zone("z"));
    crowd.add_slow_consumers(100, &wide);
    crowd.pass(100);
    for request in [Request::new(CLUSTER_INFO), get_kv("n", "k")] {
        let (answer, took_ms) = crowd.ask(conn, &frame(&request));
        assert!(answer.code == 0 && took_ms <= 3 * TICK_MS, "{took_ms}");
    }
    // A route waits for most of its client's timeout before it is refused.
    let (answer, took_ms) = crowd.ask(conn, &wide);
    assert!(
        answer.code == 2 && (2000..2500).contains(&took_ms),
        "{took_ms}"
    );
    assert_eq!(crowd.ask(conn, &wide).0.code, 0);
}

#[test]
fn short_values_are_served_however_full_the_memory_is() {
    let mut crowd = Crowd::new(v2(64));
    let conn = crowd.connect();
    for (key, bytes) in [("short", 100), ("long", 100_000)] {
        crowd.ask(conn, &frame(&put_kv("n", key, &"v".repeat(bytes))));
    }
    crowd.container = v2(11);
    crowd.pass(250);
    let codes = ["short", "missing", "long"].map(|key| crowd.ask(conn, &frame(&get_kv("n", key))));
    assert_eq!(codes.map(|(answer, _)| answer.code), [0, 22, 2]);
}

#[test]
fn a_changed_limit_is_followed() {
    let mut crowd = Crowd::new(None);
    (0..5000).for_each(|_| _ = crowd.connect());
    crowd.pass(1000);
    crowd.container = v2(64);
    crowd.pass(2000);
    let closed = crowd.ended(EndReason::Idle);
    assert!((500..1500).contains(&closed), "{closed}");
    crowd.container = v2(256);
    crowd.pass(250);
    (0..5000).for_each(|_| _ = crowd.connect());
    crowd.pass(2000);
    assert_eq!(crowd.all_ended(), closed);
}
