//! Compares `TOO_FEW_REPLICAS` with a real producer, while a slave runs, is cut off, and is stopped.
//!
//! In each of these states, `updateBrokerConfig` takes the master through several demands.

use std::path::Path;
use std::thread;

use super::broker::Broker;
use super::broker_state::{
    LIMIT, Operator, Producer, REPLICATION_IP, SERVER, TOPIC, route, wait_slowly,
};
use super::network::enter_own_network;
use super::peers::{Peers, V4_9_4};
use super::server::Server;
use testkit::harness::Home;
use testkit::process::say;

const CODE: &str = "TOO_FEW_REPLICAS";
const CONTROLLER: &str = "\nenableControllerInNamesrv=true\ncontrollerDLegerGroup=g\n\
                          controllerDLegerPeers=n0-127.0.0.1:9878\ncontrollerDLegerSelfId=n0\n";

struct Mode {
    name: &'static str,
    settings: &'static str,
    /// Successive changes of the master's settings, and whether it then needs its slave. The first undoes
    /// the others.
    demands: &'static [(&'static str, bool)],
}

const MODES_OF_4: &[Mode] = &[Mode {
    name: "plain",
    // The broker lists this key, but ignores it.
    settings: "inSyncReplicas=1",
    demands: &[("brokerRole=SYNC_MASTER", true)],
}];
const MODES_OF_5: &[Mode] = &[
    Mode {
        name: "plain",
        settings: "",
        demands: &[
            (
                "inSyncReplicas=2 minInSyncReplicas=1 enableAutoInSyncReplicas=false",
                true,
            ),
            ("enableAutoInSyncReplicas=true", true),
            ("inSyncReplicas=1 minInSyncReplicas=2", false),
        ],
    },
    Mode {
        name: "acting",
        settings: "enableSlaveActingMaster=true\nbrokerNotActiveTimeoutMillis=60000",
        demands: &[
            (
                "inSyncReplicas=2 minInSyncReplicas=1 enableAutoInSyncReplicas=false",
                true,
            ),
            ("enableAutoInSyncReplicas=true", false),
            ("minInSyncReplicas=2", true),
        ],
    },
    Mode {
        name: "controller",
        settings: "enableControllerMode=true\ncontrollerAddr=127.0.0.1:9878\nbrokerId=-1\nbrokerRole=SLAVE\n\
                   controllerHeartBeatTimeoutMills=60000",
        demands: &[
            (
                "minInSyncReplicas=2 inSyncReplicas=1 allAckInSyncStateSet=false",
                true,
            ),
            ("minInSyncReplicas=1", false),
            ("inSyncReplicas=2", true),
            ("allAckInSyncStateSet=true", false),
        ],
    },
];

pub(crate) fn run(peers: &Peers, directory: &Path) {
    enter_own_network();
    let is_old = peers.release == V4_9_4;
    let without_retries = peers.with_flags(vec!["-Dsend.retries=0".to_owned()]);
    let mut users = Users {
        producer: Producer::start(&without_retries, directory),
        operator: Operator(Home::at(&directory.join("operator"))),
    };
    for mode in if is_old { MODES_OF_4 } else { MODES_OF_5 } {
        let label = |state| format!("{}, {}, {state}", peers.release.number, mode.name);
        let directory = directory.join(mode.name);
        let server = Server::start_with(&[], &directory.join("server"), 9876, CONTROLLER);
        let [_master, mut slave] = [(0, "SYNC_MASTER"), (1, "SLAVE")].map(|(id, role)| {
            let port = 10_911 + 1000 * id;
            let mut broker = Broker::new(peers, &directory.join(role), port, server.address());
            broker.configure(&[
                &format!("brokerId={id}\nbrokerRole={role}\nbrokerIP2={REPLICATION_IP}"),
                "timerWheelEnable=false\nmessageIndexEnable=false\nreviveQueueNum=1",
                "haSendHeartbeatInterval=1000\nhaHousekeepingInterval=8000",
                mode.settings,
            ]);
            broker.store_topic(TOPIC);
            broker.start(peers);
            broker
        });
        users.await_slave(mode);
        users.compare_all(&label("running"), mode, true);

        route("add", REPLICATION_IP);
        if is_old {
            let is_reported = users.operator.has_problem("status", CODE);
            assert!(
                !is_reported,
                "the manual says that an idle group hides this"
            );
            users.producer.send(1).unwrap_err();
        }
        users.compare_all(&label("cut off"), mode, false);
        route("del", REPLICATION_IP);
        users.await_slave(mode);

        slave.terminate();
        slave.wait_for_end();
        users.compare_all(&label("stopped"), mode, false);
        users.configure(mode.demands[0].0);
        users.compare(&label("stopped"), "brokerRole=ASYNC_MASTER", false);
        server.stop();
    }
}

struct Users {
    producer: Producer,
    operator: Operator,
}

impl Users {
    fn configure(&mut self, settings: &str) {
        for (key, value) in settings.split(' ').filter_map(|it| it.split_once('=')) {
            let command = format!(
                "admin updateBrokerConfig -n {SERVER} -b 127.0.0.1:10911 -k {key} -v {value}"
            );
            // The first request of a JVM can time out on a busy machine.
            wait_slowly(&command, || {
                let output = self.producer.shell.ask(&command, LIMIT).concat();
                output.contains("config success").then_some(())
            });
        }
    }

    fn await_slave(&mut self, mode: &Mode) {
        self.configure(mode.demands[0].0);
        self.producer.wait_for_success();
        wait_slowly("all is well", || {
            (self.operator.run("status --probe").0 == 0).then_some(())
        });
    }

    fn compare_all(&mut self, label: &str, mode: &Mode, has_slave: bool) {
        if !has_slave {
            self.configure(mode.demands[0].0);
            wait_slowly("the master misses its slave", || {
                self.operator.has_problem("status", CODE).then_some(())
            });
        }
        for (settings, needs_slave) in mode.demands {
            self.compare(label, settings, *needs_slave && !has_slave);
        }
    }

    fn compare(&mut self, label: &str, settings: &str, should_fail: bool) {
        self.configure(settings);
        let (why, operator) = (format!("why {TOPIC}"), &self.operator);
        let reported = thread::scope(|scope| {
            let probe = |command| scope.spawn(move || operator.has_problem(command, CODE));
            ["status", &why].map(probe).map(|it| it.join().unwrap())
        });
        let sent = self.producer.send(10);
        let result = format!("{label}, {settings}: reported {reported:?}, sent {sent:?}");
        say(&result);
        assert!(
            reported == [should_fail; 2] && sent.is_err() == should_fail,
            "{result}"
        );
    }
}
