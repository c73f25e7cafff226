//! Real brokers that get only the changes of the broker list (106).
//!
//! After a static topic was remapped, its new broker fetches the earlier messages from the old one. It
//! knows that broker's address only from the list, so the test moves the old broker to another port.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use crate::interop::broker::{Broker, REGISTER_LIMIT};
use crate::interop::peers::Peers;
use crate::interop::probe::{Probe, STANDARD};
use crate::interop::server::Server;
use crate::interop::shell::Shell;
use crate::interop::step;
use testkit::harness::{cores, wait_until};
use testkit::peer::Peer;
use testkit::ports::{free_ports, refusing_address};
use testkit::requests::{self, accepted};

const TOPIC: &str = "static";
const MESSAGES: usize = 10;
const LIMIT: Duration = Duration::from_secs(60);

/// The servers choose the kind of their lists. At first, only one of them runs.
pub(crate) fn run(peers: &Peers, directory: &Path) {
    let [port, second_port, metrics_port, second_metrics_port] = free_ports();
    let [old_port, new_port, moved_ports @ ..] = free_ports::<5>();
    let start_server = |name: &str, port, metrics_port| {
        let settings = format!(
            "serverChannelMaxIdleTimeSeconds=3600\nnamesrv.cores={}\nnamesrv.metricsAddress=127.0.0.1:{metrics_port}\n",
            cores(7),
        );
        Server::start_with(&[], &directory.join(name), port, &settings)
    };
    let server = start_server("server", port, metrics_port);
    let (address, second_address) = (server.address(), ([127, 0, 0, 1], second_port).into());
    let wait_for = |broker: &Broker, server: SocketAddr| {
        wait_until("the broker is registered", REGISTER_LIMIT, || {
            let route = Probe::connect(server).route(&broker.name, STANDARD).body;
            route.contains(&broker.address.to_string())
        });
    };
    let start_broker = |name: &str, port, server: SocketAddr| {
        let mut broker = Broker::new(peers, &directory.join(name), port, server);
        broker.name = name.to_owned();
        let servers = format!("namesrvAddr={address};{second_address}");
        broker.configure(&[&format!("brokerName={name}"), &servers]);
        broker.start(peers);
        wait_for(&broker, server);
        broker
    };
    let mut old = start_broker("old", old_port, address);
    let mut new = start_broker("new", new_port, address);
    let mut shell = Shell::start(peers, "clients", &directory.join("clients"), &[]);
    let mut sent = BTreeSet::new();

    step("static topic: it gets messages on both brokers", || {
        for (command, broker) in [
            ("updateStaticTopic -qn 1", "old"),
            ("remappingStaticTopic", "new"),
        ] {
            let command = format!("admin {command} -n {address} -t {TOPIC} -b {broker}");
            let printed = shell.ask(&command, LIMIT).join("\n");
            assert!(!printed.contains("Exception"), "{printed}");
            wait_until("the route has the mapping", REGISTER_LIMIT, || {
                let route = server.probe().route(TOPIC, STANDARD).body;
                route.contains(&format!(r#""bname":"{broker}","currIdMap":{{"0":"#))
            });
            shell.ask(
                &format!("send {address} {TOPIC} {broker} {MESSAGES} {broker}-"),
                LIMIT,
            );
            sent.extend((0..MESSAGES).map(|number| format!("{broker}-{number}")));
        }
    });
    // mqadmin connects to every broker, so the others come after its work. The restart makes them
    // part of the first list, instead of changes that would speed up the rotation.
    let _others = register_others(address);
    new.kill();
    let new = start_broker("new", new_port, address);
    let mut consume_as = |group: &str, server: SocketAddr| {
        let (count, limit_ms) = (sent.len(), LIMIT.as_millis());
        let command = format!("consume {server} {TOPIC} {group} {count} {limit_ms}");
        assert_eq!(BTreeSet::from_iter(shell.ask(&command, 2 * LIMIT)), sent);
    };
    step("static topic: it is consumed across brokers", || {
        consume_as("before", address)
    });

    let full_lists = count_lists(metrics_port, "full");
    old.kill();
    old = start_broker("old", moved_ports[0], address);
    step(
        "static topic: it is consumed after a master has moved",
        || consume_as("after", address),
    );
    assert_eq!(count_lists(metrics_port, "full"), full_lists);
    assert!(count_lists(metrics_port, "changes") > 0);

    // The master moves while the brokers change their NameServer, and once more afterwards.
    let second = start_server("second", second_port, second_metrics_port);
    let _others = register_others(second_address);
    wait_for(&new, second_address);
    server.stop();
    for (port, group) in moved_ports[1..].iter().zip(["changed", "moved-again"]) {
        old.kill();
        old = start_broker("old", *port, second_address);
        step(
            "static topic: it is consumed with another NameServer",
            || consume_as(group, second_address),
        );
    }
    assert!(count_lists(second_metrics_port, "changes") > 0);
    second.stop();
}

/// Makes the list long enough for changes. With only two groups, the rotation would also repeat the moved one
/// within two polls, and hide a missed change.
///
/// Returns their connection and their addresses.
pub(crate) fn register_others(server: SocketAddr) -> (Peer, Vec<String>) {
    let mut peer = Peer::connect(server);
    let addresses = Vec::from_iter((0..600).map(|number| register_other(&mut peer, number, 1)));
    (peer, addresses)
}

/// Registers the master `other-NUMBER` at an address in 127.`subnet`, which refuses connections, and returns it.
pub(crate) fn register_other(peer: &mut Peer, number: u16, subnet: u8) -> String {
    static PORT: LazyLock<u16> = LazyLock::new(|| refusing_address().port());
    let name = &format!("other-{number}");
    let addr = format!("127.{subnet}.{}.{}:{}", number / 256, number % 256, *PORT);
    let request = requests::Broker { name, addr: &addr }.register(1, &["a", "b"]);
    let request = request.with("heartbeatTimeoutMillis", "3600000");
    assert_eq!(peer.ask(&request), accepted());
    addr
}

pub(crate) fn count_lists(port: u16, kind: &str) -> u64 {
    let agent = ureq::Agent::from(ureq::Agent::config_builder().proxy(None).build());
    let response = agent.get(format!("http://127.0.0.1:{port}/metrics")).call();
    let text = response.unwrap().body_mut().read_to_string().unwrap();
    let series = format!("rocketmq_nameserver_broker_lists_total{{kind=\"{kind}\"}} ");
    let count = text.lines().find_map(|line| line.strip_prefix(&series));
    count.unwrap().parse().unwrap()
}
