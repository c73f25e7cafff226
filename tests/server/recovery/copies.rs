//! `namesrv.warmFrom`: a living server wins over the file, and copied entries follow it.

use std::io::{self, Read};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;

use super::*;
use crate::others::as_java;
use testkit::requests::{SECOND_BROKER, get_kv, put_kv, value};

fn copy_of(address: &str) -> Site {
    Site::with(&[("namesrv.warmFrom", address)])
}

fn address(site: &Site) -> String {
    site.server.address.to_string()
}

#[test]
fn copy_is_ready_only_if_its_source_was() {
    let (starting, ready) = (Site::start(), ready_site(&[]));
    let _brokers = [&starting, &ready].map(|site| register(site, &BROKER.register(1, &["t", "u"])));
    for (source, should_be_ready) in [
        (address(&starting), false),
        (address(&ready), true),
        (as_java(&ready.server).to_string(), false),
    ] {
        let copy = copy_of(&source);
        assert!(has_route(&copy, "t"));
        assert_eq!(is_ready(&copy), should_be_ready);
        assert_eq!(broker_row(&copy, BROKER)["source"], "copied");
    }
}

#[test]
fn living_server_wins_over_an_old_file() {
    let peer = ready_site(&[]);
    let _broker = register(&peer, &BROKER.register(2, &["t", "new"]));
    let site = ready_site(&[("namesrv.warmFrom", "")]);
    let _dead = register(&site, &SECOND_BROKER.register(1, &["v", "topic-w"]));
    let home = kill_after_saving(site, "topic-w");
    age_file(&home, NINE_MINUTES);
    home.write_settings(&[
        ("namesrv.adminAddress", "127.0.0.1:0"),
        ("namesrv.warmFrom", &address(&peer)),
    ]);
    let site = start(home);
    assert!(has_route(&site, "new") && !has_route(&site, "v"));
    assert!(is_ready(&site));
}

#[test]
fn fresh_file_is_served_at_once_and_then_corrected() {
    let peer = ready_site(&[]);
    let _broker = register(&peer, &BROKER.register(2, &["t", "new"]));
    let site = ready_site(&[("namesrv.warmFrom", &address(&peer))]);
    assert!(is_ready(&site));
    wait_until("the new topic", TEST_TIMEOUT, || has_route(&site, "new"));
}

#[test]
#[ignore = "waits: for the next look at the other server"]
fn copied_entries_follow_until_their_broker_registers() {
    let peer = Site::start();
    let mut master = register(&peer, &BROKER.register(1, &["t", "u"]));
    let mut second = register(&peer, &SECOND_BROKER.register(1, &["v", "w"]));
    let slave = Broker {
        addr: "10.0.0.9:10911",
        ..BROKER
    };
    let mut slave = slave
        .register(1, &["t", "u"])
        .with("enableActingMaster", "true");
    slave
        .ext
        .iter_mut()
        .filter(|(key, _)| key == "brokerId")
        .for_each(|(_, id)| *id = "1".to_owned());
    let _slave = register(&peer, &slave);
    let copies = [address(&peer), as_java(&peer.server).to_string()].map(|source| copy_of(&source));
    let _direct = copies
        .each_ref()
        .map(|copy| register(copy, &SECOND_BROKER.register(1, &["v", "w"])));
    let all = |what, holds: &dyn Fn(&Site) -> bool| {
        wait_until(what, Duration::from_secs(30), || copies.iter().all(holds));
    };
    second.ask(&SECOND_BROKER.register(2, &["v", "only-there"]));
    master.ask(&BROKER.register(2, &["t", "new"]));
    assert_eq!(master.ask(&Request::new(216).with("topic", "u")).code, 0);
    all("the topics follow", &|copy| {
        has_route(copy, "new") && !has_route(copy, "u")
    });
    drop((master, second));
    all("the master leaves", &|copy| {
        broker_row(copy, BROKER).is_null()
    });
    for copy in &copies {
        assert!(has_route(copy, "t") && has_route(copy, "v") && !has_route(copy, "only-there"));
    }
}

/// Forwards each connection to the next of `targets`, like a Kubernetes service.
fn balance(listener: TcpListener, targets: impl Iterator<Item = SocketAddr> + Send + 'static) {
    let pipe = |mut from: TcpStream, mut to: TcpStream| {
        thread::spawn(move || {
            let _ = io::copy(&mut from, &mut to);
            to.shutdown(Shutdown::Both)
        })
    };
    thread::spawn(move || -> io::Result<()> {
        for target in targets {
            let (client, server) = (listener.accept()?.0, TcpStream::connect(target)?);
            pipe(client.try_clone()?, server.try_clone()?);
            pipe(server, client);
        }
        Ok(())
    });
}

#[test]
#[ignore = "waits: for the next attempts to reach another server"]
fn server_that_reaches_itself_through_a_load_balancer_tries_again() {
    let peer = ready_site(&[]);
    let mut broker = register(&peer, &BROKER.register(2, &["t", "new"]));
    assert_eq!(broker.ask(&put_kv("n", "k", "v")).code, 0);
    for follows_routes in [true, false] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let balancer = listener.local_addr().unwrap().to_string();
        let site = ready_site(&[("namesrv.warmFrom", &balancer)]);
        // Once its only broker is confirmed, a server copies only the KV tables.
        let _own = (!follows_routes).then(|| register(&site, &BROKER.register(2, &["t", "new"])));
        // The start, the follower and the KV copy make one connection each.
        let own = [site.server.address; 3].into_iter();
        balance(listener, own.chain([peer.server.address; 10]));
        wait_until("the peer's tables", TEST_TIMEOUT, || {
            has_route(&site, "new") && site.server.connect().ask(&get_kv("n", "k")) == value("v")
        });
    }
}

/// One never answers. The other lists most brokers, and hangs when it is asked for routes.
#[test]
#[ignore = "waits: for the deadline of a server that hangs"]
fn hanging_servers_do_not_prevent_the_copy_of_another() {
    let (healthy, large) = (Site::start(), Site::start());
    let _brokers = [
        (&healthy, BROKER),
        (&large, BROKER),
        (&large, SECOND_BROKER),
    ]
    .map(|(site, broker)| register(site, &broker.register(1, &["t", "u"])));
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent_address = silent.local_addr().unwrap();
    thread::spawn(move || silent.accept().unwrap().0.read_to_end(&mut Vec::new()));
    let hanging = crate::others::hanging_at_routes(&large.server);
    let copy = copy_of(&format!("{silent_address};{hanging};{}", address(&healthy)));
    assert!(has_route(&copy, "t"));
}

#[test]
#[ignore = "waits: for a heartbeat timeout"]
fn dead_broker_expires_although_servers_replace_each_other() {
    let scan = ("scanNotActiveBrokerInterval", "100");
    let mut site = Site::with(&[scan]);
    let registration = BROKER
        .register(1, &["t", "u"])
        .with("heartbeatTimeoutMillis", "5000");
    let _silent = register(&site, &registration);
    // Each round takes longer than this pause, so all take longer than two timeouts.
    for _ in 0..40 {
        site = Site::with(&[scan, ("namesrv.warmFrom", &address(&site))]);
        thread::sleep(Duration::from_millis(300));
        if !has_route(&site, "t") {
            return;
        }
    }
    panic!("a dead broker is still shown");
}
