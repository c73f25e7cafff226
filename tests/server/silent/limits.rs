//! The cost of probes.

use std::sync::atomic::Ordering::SeqCst;
use std::thread::sleep;
use std::time::{Duration, Instant};

use testkit::harness::{Home, Server, measured, need_descriptors};
use testkit::peer::Peer;

use super::master::Master;
use super::{KEY, wait_for_gauge};
use crate::controller::ask_all;
use crate::observe::site::Site;

/// Brokers can share an address if each has its own cluster.
fn register_many(site: &Site, master: &Master, prefix: &str, count: usize) -> Peer {
    let mut peer = site.server.connect();
    for name in (0..count).map(|index| format!("{prefix}-{index}")) {
        ask_all(
            &mut peer,
            &[master
                .named(&name)
                .register(1, &["t", "u"])
                .with("clusterName", &name)],
        );
    }
    peer
}

#[test]
#[ignore = "waits: for probes"]
fn probes_take_a_quarter_of_the_connections_and_no_long_response() {
    let home = Home::new();
    home.write_settings(&[
        (KEY, "10000"),
        ("namesrv.cores", "1"),
        ("namesrv.adminAddress", "127.0.0.1:0"),
    ]);
    let site = Site::of(Server::in_shell(home, "ulimit -n 666; exec \"$0\" \"$@\""));
    wait_for_gauge(&site, "connections_limit", 400);
    let verbose = Master::with_body(4096);
    let _verbose = register_many(&site, &verbose, "a", 1);
    verbose.wait_for_probes();
    wait_for_gauge(&site, "unwatched_masters", 1);
    let master = Master::start();
    let _brokers = register_many(&site, &master, "b", 110);
    wait_for_gauge(&site, "connections_limit", 300);
    wait_for_gauge(&site, "unwatched_masters", 11);
    assert!(master.connections.load(SeqCst) <= 100);
}

#[test]
#[ignore = "manual: measures for a minute"]
fn probing_2500_masters_takes_less_than_a_tenth_of_a_cpu() {
    need_descriptors(11_000);
    let site = Site::with(&[(KEY, "10000")]);
    let masters = [(); 25].map(|()| Master::start());
    let register = |index: usize| register_many(&site, &masters[index], &format!("b{index}"), 100);
    let _brokers: Vec<_> = (0..masters.len()).map(register).collect();
    sleep(Duration::from_secs(10));
    wait_for_gauge(&site, "unwatched_masters", 0);
    let cpu_time = || site.server.thread_times().values().sum::<Duration>();
    let probes = || masters.iter().map(|m| m.responses()).sum::<usize>();
    let (start, cpu_before, probes_before) = (Instant::now(), cpu_time(), probes());
    sleep(Duration::from_secs(40));
    let seconds = start.elapsed().as_secs_f64();
    let percent = 100.0 * (cpu_time() - cpu_before).as_secs_f64() / seconds;
    let rate = (probes() - probes_before) as f64 / seconds;
    measured(&format!(
        "{rate:.0} probes a second take {percent:.1} % of a CPU"
    ));
    assert!(rate > 500.0 && percent < 10.0);
    assert!(!site.server.log().contains("masters are marked"));
}
