//! For how long sends fail after one of two masters is frozen, killed or stopped.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Instant, UNIX_EPOCH};

use testkit::harness::Server;
use testkit::process::{Process, say};

use super::{RECOMMENDED, TOPIC, seconds, start_master, wait_for_perm};
use crate::interop::network::enter_own_network;
use crate::interop::peers::Peers;
use crate::interop::with_ours;

/// See `Sends.java`. Only 5.3.3 has the last one.
const WAYS: [&str; 5] = ["sync", "async", "keyed", "keyed-polling", "sync-avoiding"];

#[test]
#[ignore = "manual: needs Java, root and six minutes"]
fn failures_of_5_3_3_end_within_45_seconds() {
    with_ours(|_, peers, directory| run(&peers[0], directory, &WAYS));
}

#[test]
#[ignore = "manual: needs Java, root and six minutes"]
fn failures_of_4_9_4_end_within_45_seconds() {
    with_ours(|_, peers, directory| run(&peers[1], directory, &WAYS[..4]));
}

fn run(peers: &Peers, directory: &Path, ways: &[&str]) {
    enter_own_network();
    let (server, release) = (Server::with(&[RECOMMENDED]), peers.release.number);
    let [mut victim, _other] =
        ["a", "b"].map(|name| start_master(peers, directory, name, &server, &[]));
    for event in ["freeze", "kill", "stop"] {
        if !victim.is_running() {
            victim.start(peers);
            wait_for_perm(&server, &victim, 6, seconds(50));
        }
        let (producers, output) = start_producers(peers, &directory.join(event), &server, ways);
        // Nearly the worst moment: the route changes just after the producers have polled it.
        sleep(seconds(if event == "freeze" { 23 } else { 31 }));
        let (start, start_ms) = (Instant::now(), UNIX_EPOCH.elapsed().unwrap().as_millis());
        match event {
            "kill" => victim.kill(),
            "stop" => victim.terminate(),
            _ => {
                victim.signal("STOP");
                wait_for_perm(&server, &victim, 4, seconds(30));
                say(&format!("{release}: marked after {:.1?}", start.elapsed()));
            }
        }
        sleep(seconds(60) - start.elapsed());
        producers.kill();
        let output = fs::read_to_string(output).unwrap();
        for way in ways {
            let [ok, failed] =
                ["ok", "failed"].map(|end| times_ms(&output, &format!("{end} {way} "), start_ms));
            let (last_ms, all) = (*failed.last().unwrap_or(&0), ok.len() + failed.len());
            say(&format!(
                "{release} {event} {way}: {} of {all} failed, the last after {last_ms} ms",
                failed.len()
            ));
            assert!(last_ms < 45_000 && ok.last() > Some(&55_000));
        }
        if event == "freeze" {
            let woken = Instant::now();
            victim.signal("CONT");
            wait_for_perm(&server, &victim, 6, seconds(5));
            say(&format!(
                "{release}: writable after {:.1?}",
                woken.elapsed()
            ));
        }
    }
}

fn start_producers(
    peers: &Peers,
    home: &Path,
    server: &Server,
    ways: &[&str],
) -> (Process, PathBuf) {
    peers.make_home(home);
    let (source, output) = (home.join("Sends.java"), home.join("output.log"));
    fs::write(&source, include_str!("../java/Sends.java")).unwrap();
    let mut command = peers.java(
        source.to_str().unwrap(),
        192,
        home,
        &["-XX:MaxDirectMemorySize=512m"],
    );
    command
        .args([&server.address.to_string(), TOPIC])
        .args(ways);
    let mut process = Process::start("producers", command, &output);
    process.wait_for_line("sending", seconds(120));
    (process, output)
}

/// The times in the lines with this prefix, counted from `start_ms`.
fn times_ms(output: &str, prefix: &str, start_ms: u128) -> Vec<u128> {
    let time = |line: &str| {
        line.strip_prefix(prefix)?
            .parse::<u128>()
            .ok()?
            .checked_sub(start_ms)
    };
    output.lines().filter_map(time).collect()
}
