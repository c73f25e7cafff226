//! `--away-from`: three groups on three hosts are restarted host by host.

use super::Clients;
use super::cluster::Cluster;
use crate::controller::nodes::{Nodes, Program};
use crate::controller::with_release;
use crate::interop::peers::V5_3_3;
use testkit::process::say;

const LAYOUT: [(&str, u8); 6] = [
    ("broker-a", 1),
    ("broker-a", 2),
    ("broker-b", 2),
    ("broker-b", 3),
    ("broker-c", 3),
    ("broker-c", 1),
];

#[test]
#[ignore = "manual: needs Java and minutes"]
fn restarting_host_by_host_fails_no_send() {
    with_release(V5_3_3, |peers, directory| {
        let mut nodes = Nodes::new(peers, directory, 3);
        nodes.start_all(Program::Ours);
        let settings = ["allAckInSyncStateSet=true", "timerWheelEnable=false"];
        let mut cluster = Cluster::with_layout(peers, directory, nodes, &settings, &LAYOUT);
        let mut clients = Clients::start(&cluster, directory);
        clients.ask("send sync async keyed");
        for host in ["127.0.0.1", "127.0.0.2", "127.0.0.3"] {
            clients.wait_for_sends(10);
            let line = format!("switch --away-from {host} -n {}", cluster.servers);
            let ended = cluster.nodes.run(&line);
            say(&format!("{}{}", ended.stdout, ended.stderr));
            assert_eq!(ended.code, Some(0));
            let brokers = cluster.brokers.iter_mut();
            let mut brokers =
                Vec::from_iter(brokers.filter(|it| it.address.ip().to_string() == host));
            brokers.iter_mut().for_each(|broker| broker.terminate());
            brokers.iter_mut().for_each(|broker| broker.wait_for_end());
            brokers.iter_mut().for_each(|broker| broker.start(peers));
        }
        clients.assert_nothing_failed_or_lost();
    });
}
