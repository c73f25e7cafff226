//! Servers that restart while brokers and clients work.
//!
//! Goal: nobody notices. A producer notices by a send that fails, a consumer by other queues than
//! before: it has seen a part of a route. Method: two brokers and two servers, which restart one after
//! the other. One client knows only the first server, one knows both, and new producers and
//! consumers start right after each restart, before the brokers have registered again.
//!
//! Clients of 4.9 also start while a server is down. A starting client of 5.3 fails if its first
//! server refuses the connection. So the packaged service keeps its port open
//! (`packaging/restarts.rs`).

use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use crate::interop::admin::Admin;
use crate::interop::broker::{Broker, REGISTER_LIMIT};
use crate::interop::client::{Client, Headers};
use crate::interop::peers::Peers;
use crate::interop::probe::{STANDARD, SUCCESS};
use crate::interop::route::{Queues, Route};
use crate::interop::server::{Kind, Server};
use crate::interop::step;
use testkit::peer::Peer;
use testkit::ports::free_ports;
use testkit::process::wait_for;
use testkit::request::Request;

/// Every broker registers again within this time.
const REGISTER_PERIOD: Duration = Duration::from_secs(11);
/// Shortest time for which nobody listens at the port.
const AWAY: Duration = Duration::from_secs(1);
const MESSAGES: u32 = 40;
const QUEUES: Queues = Queues {
    read: 4,
    write: 4,
    perm: 6,
};

pub(crate) fn run(kind: Kind, peers: &'static [Peers], directory: &Path) {
    let mut scene = Scene::start(kind, peers, directory);
    step("restarts: topics are known to both servers", || {
        scene.make_topics()
    });
    step("restarts: the first server", || scene.restart(0));
    step("restarts: the second server", || scene.restart(1));
}

/// An operator takes a broker out with `wipeWritePerm`, and reboots the host that it shares with the server. The
/// server stops first, so it never sees the broker leave, and the broker returns with its old data version.
pub(crate) fn reboot_after_a_wipe(peers: &Peers, directory: &Path) {
    let [server_port, port] = free_ports();
    let server = Server::start(Kind::Ours, &[], &directory.join("server"), server_port);
    let address = server.address();
    let mut client = Client::start(peers, Headers::Json, directory, &address.to_string());
    let mut broker = Broker::new(peers, &directory.join("broker"), port, address);
    let (topic, name) = (client.topic.clone(), broker.name.clone());
    let perm_at = |server: &Server| {
        let answer = server.probe().route(&topic, STANDARD);
        (answer.code == SUCCESS).then(|| Route::parse(&answer.body).queues[&name].perm)
    };
    broker.store_topic(&topic);
    broker.start(peers);
    wait_for("the broker is registered", REGISTER_LIMIT, || {
        perm_at(&server)
    });
    // The broker adds topics during its start, and a new data version would end the wipe.
    sleep(REGISTER_PERIOD);
    let wipe = Request::new(205).with("brokerName", &name);
    assert_eq!(Peer::connect(address).ask(&wipe).code, 0);
    let server = server.restart(&[], || {
        broker.terminate();
        broker.wait_for_end();
    });
    assert_eq!(perm_at(&server), Some(4));
    broker.start(peers);
    wait_for("the topic is writable", REGISTER_LIMIT, || {
        perm_at(&server).filter(|perm| *perm == QUEUES.perm)
    });
    client.send(MESSAGES);
    server.stop();
}

struct Scene {
    peers: &'static [Peers],
    servers: [Option<Server>; 2],
    brokers: Vec<Broker>,
    admin: Admin,
    /// Clients that run from the beginning to the end.
    running: [Client; 2],
    /// These clients start new producers and consumers. The first is of 5.3, the second of 4.9.
    new: [Client; 2],
}

impl Scene {
    fn start(kind: Kind, peers: &'static [Peers], directory: &Path) -> Self {
        let ports = free_ports::<2>();
        let servers = ports.map(|port| {
            let home = directory.join(format!("server-{port}"));
            Server::start(kind, peers, &home, port)
        });
        let addresses = servers.each_ref().map(Server::address);
        let one = addresses[0].to_string();
        let both = format!("{};{}", addresses[0], addresses[1]);
        let mut brokers = Vec::new();
        for (peers, port) in peers[..2].iter().zip(free_ports::<2>()) {
            let home = directory.join(format!("broker-{port}"));
            let mut broker = Broker::new(peers, &home, port, addresses[0]);
            broker.configure(&[&format!("namesrvAddr={both}")]);
            broker.start(peers);
            brokers.push(broker);
        }
        Self {
            peers,
            running: [
                Client::start(&peers[0], Headers::Json, directory, &one),
                Client::start(&peers[1], Headers::Json, directory, &both),
            ],
            new: [0, 1].map(|n| Client::start(&peers[n], Headers::Binary, directory, &both)),
            admin: Admin::start(&peers[0], &directory.join("admin"), addresses[0]),
            servers: servers.map(Some),
            brokers,
        }
    }

    fn make_topics(&mut self) {
        for server in self.servers.iter().flatten() {
            let mut probe = server.probe();
            wait_for("both brokers are registered", REGISTER_LIMIT, || {
                let registered = probe.cluster_info().body;
                let is_registered = |broker: &Broker| registered.contains(&broker.name);
                self.brokers.iter().all(is_registered).then_some(())
            });
        }
        let addresses: Vec<_> = self.brokers.iter().map(|broker| broker.address).collect();
        for client in self.running.iter().chain(&self.new) {
            self.admin.create_topic(&client.topic, QUEUES, &addresses);
        }
        let expected = self.route();
        for server in self.servers.iter().flatten() {
            let mut probe = server.probe();
            for client in self.running.iter().chain(&self.new) {
                wait_for("both brokers have the topic", REGISTER_LIMIT, || {
                    let answer = probe.route(&client.topic, STANDARD);
                    let is_known = answer.code == SUCCESS;
                    (is_known && Route::parse(&answer.body) == expected).then_some(())
                });
            }
        }
        for client in &mut self.running {
            client.start_consumer();
            wait_for("the consumer has queues", REGISTER_LIMIT, || {
                (!client.consumer_queues().is_empty()).then_some(())
            });
        }
    }

    fn restart(&mut self, index: usize) {
        let queues = self.running.each_mut().map(Client::consumer_queues);
        for client in &mut self.running {
            client.start_stream();
            client.wait_for_stream(MESSAGES);
        }
        let server = self.servers[index].take().unwrap();
        let server = server.restart(self.peers, || {
            sleep(AWAY);
            // Each producer begins with a random server.
            (0..8).for_each(|_| drop(self.new[1].send(1)));
            self.new[1].consume_everything();
        });
        let answer = server.probe().route(&self.new[0].topic, STANDARD);
        assert_eq!(Route::parse(&answer.body), self.route());
        self.servers[index] = Some(server);
        self.new[0].send(MESSAGES);
        self.new[0].consume_everything();
        sleep(REGISTER_PERIOD);
        for client in &mut self.running {
            client.stop_stream();
        }
        assert_eq!(self.running.each_mut().map(Client::consumer_queues), queues);
    }

    /// The expected route of each client's topic.
    fn route(&self) -> Route {
        let brokers = self.brokers.iter();
        let names = self.brokers.iter().map(|broker| broker.name.clone());
        Route {
            brokers: brokers
                .map(|broker| (broker.name.clone(), broker.group()))
                .collect(),
            queues: names.map(|name| (name, QUEUES)).collect(),
        }
    }
}
