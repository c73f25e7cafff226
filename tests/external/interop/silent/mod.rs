//! `namesrv.silentBrokerMillis` with real brokers and producers. Each test has a network of its own and
//! mostly waits, so run them in parallel.

mod false_alarms;
mod logs;
mod producers;

use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use testkit::harness::{Server, wait_until};
use testkit::ports::free_ports;
use testkit::requests::route;

use super::broker::{Broker, REGISTER_LIMIT};
use super::peers::Peers;
use super::route::Route;

const TOPIC: &str = "orders";
const RECOMMENDED: (&str, &str) = ("namesrv.silentBrokerMillis", "10000");

/// Starts a master that has [`TOPIC`] and Java's default period of registrations.
fn start_master(
    peers: &Peers,
    directory: &Path,
    name: &str,
    server: &Server,
    settings: &[&str],
) -> Broker {
    let [port] = free_ports();
    let mut broker = Broker::new(peers, &directory.join(name), port, server.address);
    name.clone_into(&mut broker.name);
    broker.configure(&[
        &format!("brokerName={name}"),
        "registerNameServerPeriod=30000",
    ]);
    broker.configure(settings);
    broker.store_topic(TOPIC);
    broker.start(peers);
    wait_for_perm(server, &broker, 6, 2 * REGISTER_LIMIT);
    broker
}

/// The permission of the broker's queues in the route.
fn perm(server: &Server, broker: &Broker, topic: &str) -> Option<u64> {
    let body = server.connect().ask(&route(topic)).body?;
    let route = Route::parse(&String::from_utf8(body).unwrap());
    Some(route.queues.get(&broker.name)?.perm)
}

fn wait_for_perm(server: &Server, broker: &Broker, wanted: u64, limit: Duration) {
    wait_until(&format!("{} has perm {wanted}", broker.name), limit, || {
        sleep(Duration::from_millis(100));
        perm(server, broker, TOPIC) == Some(wanted)
    });
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}
