//! Tables that reach the memory limit of a container refuse growth, and the server goes on.

use std::assert_matches;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread;

use testkit::answer::Remark;
use testkit::harness::{Ended, Home, Server, TEST_TIMEOUT, cores, wait_until};
use testkit::peer::Peer;
use testkit::registration::registration;
use testkit::request::{RegisterForm, Request, topic};
use testkit::requests::{put_kv, route};

use crate::container::Groups;
use crate::net::brokers::{count_brokers, register};
use crate::observe::site::Site;

const TOPICS_OF_BROKER: usize = 2000;

fn topic_name(broker: usize, topic: usize) -> String {
    format!("%RETRY%consumer-group-{broker:04}-{topic:05}")
}

/// A master with topics of its own.
fn broker(number: usize, topics: usize) -> Request {
    let (name, addr) = (format!("broker-{number}"), format!("host-{number}:10911"));
    let topics = (0..topics).map(|n| topic(&topic_name(number, n)));
    registration(&name, &addr, RegisterForm::V5, topics.collect(), 1)
}

/// The same with short names, so that the tables hold many topics, and their page is long.
fn with_short_names(number: usize) -> Request {
    let name = format!("broker-{number}");
    let topics = (0..TOPICS_OF_BROKER).map(|n| topic(&format!("topic-{number}-{n}")));
    registration(&name, &name, RegisterForm::V5, topics.collect(), 1)
}

fn home() -> Home {
    let home = Home::new();
    home.write_settings(&[("namesrv.adminAddress", "127.0.0.1:0")]);
    home
}

/// Stops a server, and starts one with its files in `groups`.
fn restart_in(mut server: Server, groups: &Groups) -> Server {
    server.signal("TERM");
    assert!(server.wait_for_end(TEST_TIMEOUT).success());
    let home = server.kill();
    fs::remove_file(home.path("namesrv.log")).unwrap();
    groups.serve(home)
}

fn has_route(peer: &mut Peer, broker: usize) -> bool {
    peer.ask(&route(&topic_name(broker, 1))).code == 0
}

/// Asks for the page of all topics, and reads none of it.
fn ask_for_all_topics(site: &Site) -> TcpStream {
    let mut reader = TcpStream::connect(site.url.trim_start_matches("http://")).unwrap();
    let request = "GET /topics?limit=1000000 HTTP/1.1\r\nHost: localhost\r\n\r\n";
    reader.write_all(request.as_bytes()).unwrap();
    reader.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    reader
}

#[test]
#[ignore = "root, extra: makes control groups"]
fn pages_of_large_tables_take_turns_if_the_memory_is_short() {
    let groups = Groups::new(64 << 20).expect("no control group can be made");
    let site = Site::of(groups.serve(home()));
    let mut peer = site.server.connect();
    let mut has_room = |number: &usize| peer.ask(&with_short_names(*number)).code == 0;
    let brokers = (0..).take_while(&mut has_room).count();
    // Together, their sorted lists would need more than the limit. Each is evicted for the next.
    let mut readers = [(); 8].map(|()| ask_for_all_topics(&site));
    for reader in &mut readers {
        reader.set_read_timeout(Some(4 * TEST_TIMEOUT)).unwrap();
        reader.read_exact(&mut [0; 1000]).unwrap();
    }
    site.server.wait_for_log(&["WARN", "does not read"]);
    assert!(has_room(&(brokers - 1)));
}

#[test]
#[ignore = "root: makes control groups"]
fn views_that_do_not_fit_are_refused_by_a_reload_and_empty_the_tables_at_a_start() {
    const BROKERS: usize = 2200;
    let groups = Groups::new(64 << 20).expect("no control group can be made");
    let home = Home::new();
    let write_views = |home: &Home, count: usize| {
        let view = |n| format!("[v{n}]\nclients = 10.{n}.0.0/16\n10.1.0.1 = outside-{n}\n");
        fs::write(home.path("views"), String::from_iter((0..count).map(view))).unwrap();
    };
    write_views(&home, 1);
    home.write_settings(&[("namesrv.views", "views")]);
    let server = groups.serve(home);
    let mut brokers = server.connect();
    register(&mut brokers, 0..BROKERS);

    write_views(&server.home, 16);
    server.signal("HUP");
    server.wait_for_log(&["the settings were not changed", "use fewer views"]);
    write_views(&server.home, 2);
    server.signal("HUP");
    server.wait_for_log(&["read the settings again"]);
    let server = restart_in(server, &groups);
    assert_eq!(count_brokers(&mut server.connect()), BROKERS);

    write_views(&server.home, 16);
    let server = restart_in(server, &groups);
    server.wait_for_log(&["each view of namesrv.views has a copy", ".too-large"]);
    assert_eq!(count_brokers(&mut server.connect()), 0);
    // Registrations then fill the tables only up to their limit.
    let mut brokers = server.connect();
    let is_accepted = |number: &usize| brokers.ask(&broker(*number, 2)).code == 0;
    assert!((100..BROKERS).contains(&(0..BROKERS).take_while(is_accepted).count()));
}

#[test]
#[ignore = "root: makes control groups"]
fn full_tables_warn_refuse_and_survive_a_restart() {
    let groups = Groups::new(96 << 20).expect("no control group can be made");
    let site = Site::of(groups.serve(home()));
    let mut peer = site.server.connect();
    let mut brokers = 0;
    let refusal = loop {
        let answer = peer.ask(&broker(brokers, TOPICS_OF_BROKER));
        if answer.code != 0 {
            break answer.remark;
        }
        brokers += 1;
        if brokers % 8 != 0 {
            continue;
        }
        let share = site.metric(
            "rocketmq_nameserver_tables_usage_ratio",
            &[("limit", "memory")],
        );
        let problems = site.json("/status")["problems"].to_string();
        // Old snapshots may move the share a little between the two requests.
        let warns = problems.contains("MiB of memory");
        assert!(if warns { share > 0.7 } else { share < 0.9 }, "{share}");
        assert!(brokers < 200, "{share}");
    };
    // The share of the tables holds 68 brokers. The others have got free memory.
    assert!(brokers > 90, "{brokers}");
    let near = |limit| site.metric("rocketmq_nameserver_limit_near", &[("limit", limit)]) as u8;
    assert_eq!(["memory", "topics", "connections"].map(near), [1, 0, 0]);
    assert_matches!(refusal, Remark::Text(text) if text.contains("raise its memory limit"));
    let refusal = peer.ask(&put_kv("n", "k", &"v".repeat(200_000))).remark;
    assert_matches!(refusal, Remark::Text(text) if text.contains("raise its memory limit"));
    site.server.wait_for_log(&["WARN", "The tables use"]);
    let why = site.json("/why?topic=refused");
    let reason = why["reasons"][0].as_str().unwrap();
    assert!(reason.starts_with("The tables use"), "{why}");
    assert_eq!(peer.ask(&Request::new(206)).code, 0);

    let server = restart_in(site.server, &groups);
    let mut peer = server.connect();
    assert!((0..brokers).all(|broker| has_route(&mut peer, broker)));
    assert_eq!(peer.ask(&broker(0, TOPICS_OF_BROKER)).code, 0);
    assert!((brokers..200).any(|more| peer.ask(&broker(more, TOPICS_OF_BROKER)).code == 1));

    let small = Groups::new(24 << 20).expect("no control group can be made");
    let copying = Home::new();
    copying.write_settings(&[("namesrv.warmFrom", &server.address.to_string())]);
    let copying = small.serve(copying);
    copying.wait_for_log(&["cannot be copied", "too large"]);
    assert!(!has_route(&mut copying.connect(), 0));
    drop(copying);

    // The memory limit was lowered.
    let server = restart_in(server, &small);
    server.wait_for_log(&["too large for this server's memory limit", ".too-large"]);
    let mut peer = server.connect();
    assert!(!has_route(&mut peer, 0));
    assert_eq!(peer.ask(&broker(0, TOPICS_OF_BROKER)).code, 0);
}

#[test]
#[ignore = "root, extra: makes control groups"]
fn file_of_long_names_does_not_end_the_next_start() {
    let server = Server::in_home(home());
    let mut peer = server.connect();
    for number in 0..73 {
        let name = |n| topic(&format!("{:x<120}", topic_name(number, n)));
        let (id, topics) = (number.to_string(), (0..TOPICS_OF_BROKER).map(name));
        let request = registration(&id, &id, RegisterForm::V5, topics.collect(), 1);
        assert_eq!(peer.ask(&request).code, 0);
    }
    // These tables would fit, but not together with their next save.
    let groups = Groups::new(72 << 20).expect("no control group can be made");
    restart_in(server, &groups).wait_for_log(&[".too-large", "rename it back"]);
}

#[test]
#[ignore = "root, extra: makes control groups"]
fn unread_pages_are_dropped_so_that_brokers_can_restart() {
    const BROKERS: usize = 40;
    let groups = Groups::new(64 << 20).expect("no control group can be made");
    let site = Site::of(groups.serve(home()));
    let register = |number: usize| {
        let mut peer = site.server.connect();
        (peer.ask(&with_short_names(number)).code == 0).then_some(peer)
    };
    let mut brokers: Vec<_> = (0..BROKERS).map(register).collect();
    let mut readers = Vec::new();
    for round in 0..4 {
        let mut reader = ask_for_all_topics(&site);
        reader.read_exact(&mut [0; 1000]).unwrap();
        readers.push(reader);
        for (number, broker) in brokers.iter_mut().enumerate() {
            *broker = None;
            let (mut client, lookup) = (site.server.connect(), route(&format!("topic-{number}-0")));
            wait_until("the broker has left", TEST_TIMEOUT, || {
                client.ask(&lookup).code != 0
            });
            *broker = register(number);
            assert!(
                broker.is_some(),
                "broker {number} is refused in round {round}"
            );
        }
    }
    site.server
        .wait_for_log(&["WARN", "the memory of its snapshot"]);
    // Without the last chunk, the client knows that the page is incomplete.
    let mut page = Vec::new();
    let _ = readers[0].read_to_end(&mut page);
    assert!(!page.is_empty() && !page.ends_with(b"\r\n0\r\n\r\n"));
    assert_eq!(
        site.json("/topics?limit=1")["total"],
        BROKERS * TOPICS_OF_BROKER
    );
}

fn home_with_cores(count: usize) -> Home {
    let home = Home::new();
    home.write_settings(&[("namesrv.cores", &cores(count))]);
    home
}

/// Their tables outgrow the assured share of the limit, so they depend on the free memory.
#[test]
#[ignore = "root: makes control groups"]
fn brokers_that_fit_one_after_the_other_fit_at_once() {
    let topics = || {
        (0..20_000)
            .map(|number| topic(&format!("topic-{number}")))
            .collect()
    };
    let frames = Vec::from_iter((0..40).map(|number| {
        let name = format!("broker-{number}");
        registration(&name, &name, RegisterForm::V5, topics(), 1).json_frame()
    }));
    for at_once in [1, frames.len()] {
        let groups = Groups::new(64 << 20).expect("no control group can be made");
        let server = groups.serve(home_with_cores(4));
        let register = |frame: &[u8]| {
            let mut peer = server.connect();
            peer.send(frame);
            (peer.answer().1, peer)
        };
        let mut registered = Vec::new();
        for frames in frames.chunks(at_once) {
            thread::scope(|scope| {
                let threads = Vec::from_iter(frames.iter().map(|it| scope.spawn(|| register(it))));
                registered.extend(threads.into_iter().map(|it| it.join().unwrap()));
            });
        }
        for (response, _peer) in &registered {
            assert_eq!(response.code, 0, "{at_once} at once: {response:?}");
        }
    }
}

#[test]
#[ignore = "root: makes control groups"]
fn more_cores_than_the_limit_affords_get_a_warning_and_still_start() {
    let groups = Groups::new(96 << 20).expect("no control group can be made");
    let warning = "cores, but the memory limit of 96 MiB affords 6";
    for (count, is_warned) in [(6, false), (7, true)] {
        let home = home_with_cores(count);
        let mut check = home.command_in(&groups.entry());
        let checked = Ended::from(
            check
                .args(["--check", "-c", "namesrv.properties"])
                .output()
                .unwrap(),
        );
        assert_eq!(
            (checked.code, checked.stdout.contains(warning)),
            (Some(0), is_warned),
            "{checked:?}"
        );
        let log = groups.serve(home).log();
        assert_eq!(log.contains(warning), is_warned, "{log}");
    }
}
