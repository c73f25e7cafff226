//! A broker that is drained while messages flow.
//!
//! Goal: it gets no message until it is undrained, and no send fails. Method: two brokers and a
//! producer that runs throughout. The brokers' own offsets say where messages went. The drained broker
//! gets a new topic, which undoes `wipeWritePerm`, and the server restarts.

pub(super) mod choice;
pub(super) mod hidden;
pub(super) mod leftovers;
pub(super) mod wait;

use std::net::SocketAddr;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use crate::interop::admin::Admin;
use crate::interop::broker::{Broker, REGISTER_LIMIT};
use crate::interop::client::{Client, Headers};
use crate::interop::peers::Peers;
use crate::interop::probe::STANDARD;
use crate::interop::route::Queues;
use crate::interop::server::{Kind, Server};
use crate::interop::step;
use testkit::harness::Home;
use testkit::ports::free_ports;
use testkit::process::{say, wait_for};

/// Clients poll every second.
const NEXT_POLL: Duration = Duration::from_secs(3);
/// Every broker registers again within this time.
const REGISTER_PERIOD: Duration = Duration::from_secs(11);
/// Several rounds over all queues.
const SENDS: u32 = 50;
const QUEUES: Queues = Queues {
    read: 4,
    write: 4,
    perm: 6,
};

pub(crate) fn run(kind: Kind, peers: &'static [Peers], directory: &Path) {
    let [port, broker_ports @ ..] = free_ports::<3>();
    let mut server = Server::start(kind, peers, &directory.join("server"), port);
    let address = server.address();
    let brokers = [0, 1].map(|index| {
        let home = directory.join(format!("broker-{index}"));
        let mut broker = Broker::new(&peers[index], &home, broker_ports[index], address);
        broker.start(&peers[index]);
        broker
    });
    let mut admin = Admin::start(&peers[0], &directory.join("admin"), address);
    let mut client = Client::start(&peers[0], Headers::Json, directory, &address.to_string());
    create_topics(&server, &mut admin, &brokers, &[&client.topic]);
    let drained = &brokers[0];
    let operate = |command| {
        let ended = Home::new().run(&[command, &drained.name, &address.to_string()]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        say(ended.stdout.trim_end());
        sleep(NEXT_POLL);
    };

    client.start_stream();
    client.wait_for_stream(SENDS);
    operate("drain");
    let at_drain = stored_bytes(&mut admin, drained.address);
    assert!(at_drain > 0);
    let check = |client: &mut Client, admin: &mut Admin| {
        sleep(NEXT_POLL);
        client.wait_for_stream(SENDS);
        assert_eq!(stored_bytes(admin, drained.address), at_drain);
    };
    step("drain: the broker gets a new topic", || {
        let mut late = Client::start(&peers[1], Headers::Json, directory, &address.to_string());
        create_topics(&server, &mut admin, &brokers, &[&late.topic]);
        late.send(SENDS);
        check(&mut client, &mut admin);
    });
    server = server.restart(peers, || ());
    step("drain: the server has restarted", || {
        sleep(REGISTER_PERIOD);
        check(&mut client, &mut admin);
    });
    step("drain: consumers read from the drained broker", || {
        client.stop_stream();
        client.consume_everything();
        client.start_stream();
        check(&mut client, &mut admin);
    });
    step("drain: undrained, it gets messages again", || {
        operate("undrain");
        client.wait_for_stream(SENDS);
        client.stop_stream();
        assert!(stored_bytes(&mut admin, drained.address) > at_drain);
    });
    server.stop();
}

/// Runs a command of ours against the server, and returns its output. It must succeed.
fn operate(words: &[&str], server: &Server) -> String {
    let address = server.address().to_string();
    let ended = Home::new().run(&[words, &[&address]].concat());
    assert_eq!(ended.code, Some(0), "{ended:?}");
    say(ended.stdout.trim_end());
    ended.stdout
}

/// Creates the topics on all brokers, and waits until the server knows that.
pub(super) fn create_topics(server: &Server, admin: &mut Admin, on: &[Broker], topics: &[&str]) {
    let mut probe = server.probe();
    let has_all = |body: String| on.iter().all(|b| body.contains(&b.name)).then_some(());
    wait_for("all brokers are registered", REGISTER_LIMIT, || {
        has_all(probe.cluster_info().body)
    });
    let addresses: Vec<_> = on.iter().map(|broker| broker.address).collect();
    for topic in topics {
        admin.create_topic(topic, QUEUES, &addresses);
        wait_for("all brokers have the topic", REGISTER_LIMIT, || {
            has_all(probe.route(topic, STANDARD).body)
        });
    }
}

/// The size of all messages that a broker has stored.
fn stored_bytes(admin: &mut Admin, broker: SocketAddr) -> u64 {
    // On a busy machine, the broker can need longer than mqadmin waits.
    wait_for("the broker reports its status", 4 * REGISTER_LIMIT, || {
        let status = admin.broker_status(broker);
        Some(status.get("commitLogMaxOffset")?.parse().unwrap())
    })
}
