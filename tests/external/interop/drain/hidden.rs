//! A hidden master that restarts beside its acting slave.
//!
//! Goal: no message is consumed twice. Method: a consumer group reads all messages from the slave
//! while the master is down. The master must fetch these offsets when it starts, and it finds the
//! slave by a route that it reads before it registers.

use std::path::Path;
use std::thread;
use std::time::Duration;

use super::operate;
use crate::interop::admin::Admin;
use crate::interop::broker::{Broker, REGISTER_LIMIT};
use crate::interop::client::{Client, Headers};
use crate::interop::peers::Peers;
use crate::interop::probe::STANDARD;
use crate::interop::server::Server;
use crate::interop::step;
use testkit::ports::free_ports;
use testkit::process::wait_for;

const MESSAGES: u32 = 40;
const GROUP: &str = "readers";
/// Only a broker with replicas looks for them before it registers. It takes the slave's offsets if
/// their version is not older, and by default that version grows only with every 500th commit.
const ACTING: [&str; 3] = [
    "enableSlaveActingMaster=true",
    "totalReplicas=2",
    "consumerOffsetUpdateVersionStep=1",
];
/// A slave learns its master's address with its next registration, and then copies the log.
const REPLICATE_LIMIT: Duration = Duration::from_secs(60);

pub(crate) fn run(peers: &Peers, directory: &Path) {
    let [port, master_port, slave_port] = free_ports();
    let settings = "supportActingMaster=true\nnotifyMinBrokerIdChanged=true\n";
    let server = Server::start_with(&[], &directory.join("server"), port, settings);
    let address = server.address();
    let mut admin = Admin::start(peers, &directory.join("admin"), address);
    let mut client = Client::start(peers, Headers::Json, directory, &address.to_string());
    let topic = client.topic.clone();
    let [mut master, mut slave] =
        [("master", master_port), ("slave", slave_port)].map(|(home, port)| {
            let broker = Broker::new(peers, &directory.join(home), port, address);
            broker.configure(&ACTING);
            broker.store_topic(&topic);
            broker
        });
    slave.configure(&["brokerId=1", "brokerRole=SLAVE", "slaveReadEnable=true"]);
    let mut probe = server.probe();
    let mut wait_for_route = |what: &str, is_wanted: &dyn Fn(&str) -> bool| {
        wait_for(what, 2 * REGISTER_LIMIT, || {
            is_wanted(&probe.route(&topic, STANDARD).body).then_some(())
        });
    };
    let [as_master, acting, as_slave] = [(0, &master), (0, &slave), (1, &slave)]
        .map(|(id, broker)| format!("\"{id}\":\"{}\"", broker.address));
    let has_both = |route: &str| {
        route.contains(&as_master) && route.contains(&as_slave) && route.contains("\"perm\":6")
    };

    step("hidden: the slave has all messages", || {
        thread::scope(|scope| {
            scope.spawn(|| master.start(peers));
            scope.spawn(|| slave.start(peers));
        });
        wait_for_route("both brokers are registered", &has_both);
        client.send(MESSAGES);
        wait_for("the slave has the master's log", REPLICATE_LIMIT, || {
            let [end, copy] = [&master, &slave].map(|b| super::stored_bytes(&mut admin, b.address));
            (end == copy).then_some(())
        });
    });
    step("hidden: the group reads from the acting slave", || {
        master.terminate();
        master.wait_for_end();
        wait_for_route("the slave acts", &|route| route.contains(&acting));
        assert_eq!(client.consume_as(GROUP, MESSAGES).len(), MESSAGES as usize);
        wait_for("the slave has the offsets", REGISTER_LIMIT, || {
            (admin.backlog(GROUP) == Some(0)).then_some(())
        });
    });
    step("hidden: the master starts while it is hidden", || {
        operate(&["drain", &master.name, "--hide"], &server);
        master.start(peers);
        let registered = master.address.to_string();
        wait_for("the master is registered", 2 * REGISTER_LIMIT, || {
            let list = server.probe().cluster_info().body;
            list.contains(&registered).then_some(())
        });
        operate(&["undrain", &master.name], &server);
        wait_for_route("the master is back", &has_both);
    });
    step("hidden: the group gets only new messages", || {
        let old = client.sent().clone();
        client.send(MESSAGES);
        let mut received = client.consume_as(GROUP, MESSAGES);
        let repeated = received.iter().filter(|body| old.contains(*body));
        assert_eq!(repeated.count(), 0, "messages were consumed again");
        received.sort();
        let new: Vec<_> = client.sent().difference(&old).cloned().collect();
        assert_eq!(received, new);
    });
    server.stop();
}
