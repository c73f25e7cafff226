//! Groups of brokers that elect their master: by Java's controller, or among themselves with DLedger.
//!
//! Goal: after the master is killed, the route leads to the elected one, and no message is lost. The
//! controller begins inside a Java NameServer, and moves out as `docs/controller.md` says.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::interop::admin::Admin;
use crate::interop::broker::Broker;
use crate::interop::client::{Client, Headers};
use crate::interop::peers::Peers;
use crate::interop::probe::{STANDARD, SUCCESS};
use crate::interop::route::Route;
use crate::interop::server::{Kind, Server};
use crate::interop::{CLUSTER, step};
use testkit::harness::Home;
use testkit::java::program_log;
use testkit::ports::free_ports;
use testkit::process::{Process, wait_for};

/// The class that `mqcontroller` runs.
const CONTROLLER_MAIN: &str = "org.apache.rocketmq.controller.ControllerStartup";
const LIMIT: Duration = Duration::from_secs(90);
const MESSAGES: u32 = 40;

pub(crate) fn run_with_controller(_: Kind, all: &'static [Peers], directory: &Path) {
    let peers = &all[0];
    let [port, controller_port] = free_ports();
    let controller = SocketAddr::from(([127, 0, 0, 1], controller_port));
    let old_home = directory.join("java");
    // Without `controllerStorePath`, the store is in the home of the user.
    let embedded = format!(
        "enableControllerInNamesrv=true\ncontrollerDLegerGroup=g\n\
         controllerDLegerPeers=n0-{controller}\ncontrollerDLegerSelfId=n0\n"
    );
    let java = Server::start_as(Kind::Java(peers.release), all, &old_home, port, &embedded);
    let address = java.address();
    let mut admin = Admin::start(peers, &directory.join("admin"), address);
    let lines = [
        "brokerId=-1",
        "brokerRole=SLAVE",
        "enableControllerMode=true",
        "allAckInSyncStateSet=true",
        &format!("controllerAddr={controller}"),
    ];
    let mut group = Group::start(peers, directory, address, &free_ports::<2>(), |_| {
        lines.join("\n")
    });
    let name = group.brokers[0].name.clone();
    let mut wait_for_sync = || {
        wait_for("the controller has both brokers in sync", LIMIT, || {
            (admin.brokers_in_sync(controller, &name) == Some(2)).then_some(())
        });
    };
    step("controller: elects inside Java's server", || {
        wait_for_sync();
        group.wait_for_master(&java);
        group.client.send(MESSAGES);
    });

    java.stop();
    let file = old_home.join("namesrv.properties");
    let new_home = directory.join("ours");
    let jraft = directory.join("jraft.properties");
    let store = directory.join("jraft");
    fs::create_dir_all(store.join("raft_meta")).unwrap();
    let lines = format!(
        "controllerType=jRaft\ncontrollerStorePath={}\n",
        store.display()
    );
    fs::write(&jraft, embedded + &lines).unwrap();
    let refused = Home::at(&new_home).run(&["-c", jraft.to_str().unwrap()]);
    assert!(refused.stderr.contains("mqcontroller -c"), "{refused:?}");
    let mut command = peers.java(CONTROLLER_MAIN, 128, &old_home, &[]);
    command.arg("-c").arg(&file);
    let mut process = Process::start("controller", command, &old_home.join("controller.log"));
    process.also_log(program_log(&old_home));
    step(
        "controller: runs on its own with the old store",
        wait_for_sync,
    );

    let copy = fs::read_to_string(file)
        .unwrap()
        .replace("InNamesrv=true", "InNamesrv=false");
    fs::write(new_home.join("namesrv.properties"), copy).unwrap();
    let ours = Server::start_prepared(Kind::Ours, all, &new_home, port);
    step("controller: fails over", || group.fail_over(&ours));
    ours.stop();
}

pub(crate) fn run_with_dledger(kind: Kind, all: &'static [Peers], directory: &Path) {
    let [port] = free_ports();
    let server = Server::start(kind, all, &directory.join("server"), port);
    let raft_ports = free_ports::<3>().into_iter().enumerate();
    let members: Vec<_> = raft_ports
        .map(|(id, port)| format!("n{id}-127.0.0.1:{port}"))
        .collect();
    let settings = |id| {
        format!(
            "enableDLegerCommitLog=true\ndLegerGroup=g\ndLegerPeers={}\ndLegerSelfId=n{id}",
            members.join(";")
        )
    };
    let mut group = Group::start(
        &all[0],
        directory,
        server.address(),
        &free_ports::<3>(),
        settings,
    );
    step("DLedger: fails over", || group.fail_over(&server));
    server.stop();
}

/// Brokers with one name, and a client.
struct Group {
    brokers: Vec<Broker>,
    client: Client,
}

impl Group {
    /// `settings` returns further lines for the broker with this index.
    fn start(
        peers: &Peers,
        directory: &Path,
        server: SocketAddr,
        ports: &[u16],
        settings: impl Fn(usize) -> String,
    ) -> Self {
        let mut brokers = Vec::new();
        for (index, port) in ports.iter().enumerate() {
            let broker = Broker::new(
                peers,
                &directory.join(format!("broker-{index}")),
                *port,
                server,
            );
            broker.configure(&[&settings(index)]);
            brokers.push(broker);
        }
        thread::scope(|scope| {
            for broker in &mut brokers {
                scope.spawn(|| broker.start(peers));
            }
        });
        let mut client = Client::start(peers, Headers::Json, directory, &server.to_string());
        // Every broker has this topic from its start, so no slave has to copy it first.
        client.topic = CLUSTER.to_owned();
        Self { brokers, client }
    }

    fn fail_over(&mut self, server: &Server) {
        let master = self.wait_for_master(server);
        self.client.send(MESSAGES);
        self.brokers.remove(master).kill();
        self.wait_for_master(server);
        self.client.send(MESSAGES);
        self.client.consume_everything();
    }

    /// Waits until the route has exactly the running brokers, one of them as master. Returns its index.
    fn wait_for_master(&self, server: &Server) -> usize {
        let mut probe = server.probe();
        let what = format!("the route has {} brokers, and a master", self.brokers.len());
        wait_for(&what, LIMIT, || {
            let answer = probe.route(CLUSTER, STANDARD);
            let route = (answer.code == SUCCESS).then(|| Route::parse(&answer.body))?;
            let addresses = &route.brokers.get(&self.brokers[0].name)?.addresses;
            let index = |address: &String| {
                let mut brokers = self.brokers.iter();
                brokers.position(|broker| broker.address.to_string() == *address)
            };
            let indexes: Vec<_> = addresses.values().map(index).collect::<Option<_>>()?;
            index(addresses.get(&0)?).filter(|_| indexes.len() == self.brokers.len())
        })
    }
}
