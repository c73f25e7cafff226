//! Normal load: many clients and a few large, distant brokers, far below the memory limit.
//!
//! `SERVER_IO` and `SERVER_CORES` apply. `ORDINARY_SLOWNESS=5` multiplies the time limits, for an emulated
//! machine.

use std::assert_matches;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rustix::process::{Resource, getrlimit};
use testkit::harness::{Home, Server, measured, need_descriptors};
use testkit::peer::{Peer, Received};
use testkit::requests::{accepted, route};

use super::crowd::{registration, topics_body};
use crate::container::Groups;
use crate::net::brokers::{count_brokers, with_broker};
use crate::net::link::{Link, Namespace, SERVER_IP, SetOnDrop};
use crate::observe::site::Site;

const BROKERS: usize = 100;
/// The first brokers have 30,000 topics, and are 30 ms away.
const LARGE_BROKERS: usize = 3;
const READ_TIMEOUT: Duration = Duration::from_secs(6);
/// Limit for the median time of the large registrations, which is about 0.7 seconds on a busy machine. If the
/// server held their receive buffers at 128 KiB, the round trips alone would take more than 2.5 seconds.
const REGISTRATION_LIMIT: Duration = Duration::from_secs(2);
/// A broker of 4.x gives up on a registration after this time (`registerBrokerTimeoutMills`), so none may take longer.
const BROKER_TIMEOUT: Duration = Duration::from_secs(6);

fn slowness() -> u32 {
    std::env::var("ORDINARY_SLOWNESS").map_or(1, |it| it.parse().unwrap())
}

fn time_registration(peer: &mut Peer, number: usize, body: &Bytes) -> Duration {
    let began = Instant::now();
    registration(number, body)
        .iter()
        .for_each(|part| peer.send(part));
    assert_eq!(peer.answer().1, accepted());
    began.elapsed()
}

/// Each client reads the route of a topic of one small broker.
fn read_routes(clients: &mut [Peer]) {
    let topics = (LARGE_BROKERS..BROKERS).map(|number| route(&format!("own-{number}")));
    let requests: Vec<_> = topics.map(|request| request.json_frame()).collect();
    for clients in clients.chunks_mut(requests.len()) {
        for (client, request) in clients.iter_mut().zip(&requests) {
            client.send(request);
        }
        for client in clients {
            let response = client.receive(READ_TIMEOUT * slowness());
            let is_route = |frame: &[u8]| frame[8..].starts_with(b"{\"code\":0,");
            assert_matches!(response, Received::Frame(frame) if is_route(&frame));
        }
    }
}

/// The small brokers send heartbeats and poll the broker list, which must lose nobody.
fn poll_until(is_over: &AtomicBool, brokers: &mut [Peer]) {
    let mut listed = 0;
    for index in (0..brokers.len())
        .cycle()
        .take_while(|_| !is_over.load(Relaxed))
    {
        let heartbeat = with_broker(LARGE_BROKERS + index, |broker| broker.heartbeat());
        assert_eq!(brokers[index].ask(&heartbeat).code, 0);
        let count = count_brokers(&mut brokers[index]);
        assert!(count >= listed, "a broker has left");
        listed = count;
        thread::sleep(Duration::from_millis(50));
    }
}

fn pass_a_day(site: &Site, far: &Namespace, client_count: usize, bodies: &[Bytes]) {
    let join = |number: usize| {
        let (mut peer, own) = (site.server.connect(), format!("own-{number}"));
        let request = with_broker(number, |broker| broker.register(1, &["t", &own]));
        assert_eq!(peer.ask(&request), accepted());
        peer
    };
    let mut small: Vec<_> = (LARGE_BROKERS..BROKERS).map(join).collect();
    let mut large = far.run(|| [(); LARGE_BROKERS].map(|()| site.server.connect()));
    // The clients leave only after the polls have ended.
    let (is_over, mut clients) = (AtomicBool::new(false), Vec::new());
    thread::scope(|scope| {
        let _is_over = SetOnDrop(&is_over);
        scope.spawn(|| poll_until(&is_over, &mut small));
        clients.extend((0..client_count).map(|_| site.server.connect()));
        read_routes(&mut clients);
        // The first broker also repeats its registration, and then changes it.
        let turns = [(0, 0), (1, 0), (2, 0), (0, 0), (0, 1)];
        let mut times =
            turns.map(|(at, body)| time_registration(&mut large[at], at, &bodies[body]));
        read_routes(&mut clients);
        let status = site.json("/status");
        let mib = status["memoryBytes"].as_u64().unwrap_or(0) >> 20;
        measured(&format!("{client_count} clients, {mib} MiB, {times:.2?}"));

        times.sort();
        let median = times[times.len() / 2];
        assert!(median < REGISTRATION_LIMIT * slowness(), "{times:?}");
        assert!(
            times.iter().all(|time| *time < BROKER_TIMEOUT * slowness()),
            "{times:?}"
        );
        assert_eq!(count_brokers(&mut large[0]), BROKERS);
        let metrics = site.get("/metrics").1;
        let is_harm = |line: &&str| {
            let names = [
                "refused_total",
                "connections_closed_total",
                "brokers_removed_total",
            ];
            let is_of = |name| line.starts_with(&format!("rocketmq_nameserver_{name}"));
            names.into_iter().any(is_of) && !line.ends_with(" 0")
        };
        assert_eq!(metrics.lines().find(is_harm), None);
    });
}

#[test]
#[ignore = "alone: makes control groups and network namespaces, and opens 15,000 connections"]
fn a_limit_that_is_not_reached_changes_nothing() {
    let descriptors = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    let clients = 15_000.min(descriptors as usize - 2000);
    need_descriptors(clients + 1000);
    let bodies = [1, 2].map(|counter| topics_body(30_000, counter));
    for groups in [Some(Groups::new(512 << 20).unwrap()), None] {
        let link = Link::with_round_trip(Duration::from_millis(30)).without_drops();
        link.between(|near, far, _| {
            near.set_link(&["lo", "up"]);
            let (home, address) = (Home::new(), SERVER_IP.to_string());
            home.write_settings(&[
                ("bindAddress", &address),
                ("namesrv.adminAddress", "127.0.0.1:0"),
                ("serverChannelMaxIdleTimeSeconds", "3600"),
            ]);
            near.run(|| {
                let site = Site::of(match &groups {
                    Some(groups) => groups.serve(home),
                    None => Server::in_home(home),
                });
                pass_a_day(&site, far, clients, &bodies);
            });
        });
    }
}
