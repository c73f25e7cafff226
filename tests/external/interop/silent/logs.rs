//! Probes work with ACL and TLS, and fill no log of a broker.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::Instant;

use testkit::harness::Server;
use testkit::java::program_log;
use testkit::process::say;

use super::{RECOMMENDED, seconds, start_master, wait_for_perm};
use crate::interop::network::enter_own_network;
use crate::interop::peers::Peers;
use crate::interop::signed::BROKER_KEYS;
use crate::interop::with_ours;

const ACCOUNTS: &str = "accounts:\n- accessKey: someone\n  secretKey: some-secret\n";

#[test]
#[ignore = "manual: needs Java, root and five minutes"]
fn probes_fill_no_log() {
    with_ours(|_, peers, directory| run(peers, directory, "false"));
}

#[test]
#[ignore = "manual: needs Java, root and five minutes"]
fn probes_over_tls_fill_no_log() {
    with_ours(|_, peers, directory| run(peers, directory, "true"));
}

fn run(peers: &[Peers], directory: &Path, uses_tls: &str) {
    enter_own_network();
    let server = Server::with(&[RECOMMENDED, ("tls.enable", uses_tls)]);
    let acl_2 = [&BROKER_KEYS[..], &["authenticationEnabled=true"]].concat();
    let kinds = [
        ("open-5", &peers[0], &[][..], ""),
        ("acl-2", &peers[0], &acl_2, ""),
        ("acl-1", &peers[1], &["aclEnable=true"], ""),
        (
            "acl-1-listed",
            &peers[1],
            &["aclEnable=true"],
            "globalWhiteRemoteAddresses:\n- 127.0.0.1\n",
        ),
    ];
    let brokers = kinds.map(|(name, peers, settings, white_list)| {
        let conf = directory.join(name).join("conf");
        fs::create_dir_all(conf.join("acl")).unwrap();
        fs::write(conf.join("plain_acl.yml"), [white_list, ACCOUNTS].concat()).unwrap();
        // Netty needs this to make its own certificate.
        let peers = peers.with_flags(vec![
            "--add-exports=java.base/sun.security.x509=ALL-UNNAMED".into(),
        ]);
        start_master(&peers, directory, name, &server, settings)
    });
    sleep(seconds(15));
    let log_of = |name: &str| fs::read_to_string(program_log(&directory.join(name))).unwrap();
    let lengths = brokers.each_ref().map(|broker| log_of(&broker.name).len());
    sleep(seconds(60));
    for (broker, length) in brokers.iter().zip(lengths) {
        // A line has the name of its thread, and these threads handle probes.
        let threads = ["ClientManageThread", "NettyServer", "NettyEvent"];
        let log = log_of(&broker.name);
        let lines = log[length..]
            .lines()
            .filter(|line| threads.iter().any(|name| line.contains(name)));
        let (summaries, others): (Vec<_>, Vec<_>) =
            lines.partition(|line| line.contains("Code Distribution"));
        say(&format!(
            "{}, TLS {uses_tls}: {} summaries of traffic, and {others:?}",
            broker.name,
            summaries.len()
        ));
        assert!(others.is_empty());
    }
    for broker in &brokers {
        let start = Instant::now();
        broker.signal("STOP");
        wait_for_perm(
            &server,
            broker,
            4,
            seconds(if broker.name == "acl-1" { 45 } else { 15 }),
        );
        say(&format!(
            "{}, TLS {uses_tls}: marked after {:.1?}",
            broker.name,
            start.elapsed()
        ));
        broker.signal("CONT");
        wait_for_perm(&server, broker, 6, seconds(5));
    }
}
