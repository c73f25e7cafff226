//! Two real NameServers, one with a controller, and a master and a slave whose state the test sets.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStdout, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::controller::{Member, Node, ask_all, field, form_pair};
use crate::views::body;
use testkit::harness::Server;
use testkit::mock::{accept_at, response, response_with, serve};
use testkit::peer::Peer;
use testkit::ports::refusing_address;
use testkit::process::send_signal;
use testkit::request::{Body, RegisterSpec};
use testkit::requests::{Broker, get_kv, route};

pub(super) const MARKS: &str = "NAMESRV_DRAIN";
pub(super) const OWNERS: &str = "NAMESRV_SWITCH";
pub(super) const ELECTED: &str = "waiting until every NameServer";

pub(super) struct State {
    pub(super) config: &'static str,
    pub(super) log_end: u64,
    /// The log grows by this much whenever it is read.
    pub(super) growth: u64,
    pub(super) consumer_offset: u64,
    pub(super) delay_offset: u64,
    pub(super) topics: Value,
    /// The retries of `retrying` in the last minute, once it has had any.
    pub(super) retries: Option<u64>,
    /// As `TOPIC@GROUP`.
    pub(super) retrying: &'static str,
    /// The connections of each consumer group; null for one that is offline.
    pub(super) consumers: Value,
    /// Further members of the object with the consumer offsets.
    pub(super) more_offsets: &'static str,
    pub(super) version: i32,
    /// The code of every response.
    pub(super) code: i32,
}

impl State {
    fn respond(&mut self, request: &Value) -> Vec<u8> {
        let body = match request["code"].as_i64().unwrap() {
            21 => json!({"topicConfigTable": self.topics}).to_string(),
            26 => self.config.to_owned(),
            1007 => {
                self.log_end += self.growth;
                json!({"maxOffset": self.log_end}).to_string()
            }
            43 => format!(
                r#"{{"offsetTable":{{"t@billing":{{0:{}}}}}{}}}"#,
                self.consumer_offset, self.more_offsets
            ),
            45 => format!(r#"{{"offsetTable":{{3:{}}}}}"#, self.delay_offset),
            201 => json!({"subscriptionGroupTable": self.consumers}).to_string(),
            203 => match &self.consumers[request["extFields"]["consumerGroup"].as_str().unwrap()] {
                Value::Null => return response(request, 206, ""),
                connections => connections.to_string(),
            },
            315 => {
                let ext = &request["extFields"];
                let is_known =
                    ext["statsName"] == "SNDBCK_PUT_NUMS" && ext["statsKey"] == self.retrying;
                let Some(sum) = self.retries.filter(|_| is_known) else {
                    return response_with(
                        request,
                        json!({"code": 1, "remark": "The stats <a> <b> not exist"}),
                        "",
                    );
                };
                json!({"statsHour": {"sum": 99}, "statsMinute": {"sum": sum, "tps": 0.5}})
                    .to_string()
            }
            _ => String::new(),
        };
        response_with(
            request,
            json!({"code": self.code, "version": self.version}),
            body,
        )
    }
}

pub(super) struct Mock {
    pub(super) member: Member,
    state: Arc<Mutex<State>>,
}

impl Mock {
    pub(super) fn new(id: i64) -> Self {
        Self::of("ba", id)
    }

    /// Its host is 127.0.0.`id`.
    fn of(name: &str, id: i64) -> Self {
        let state = Arc::new(Mutex::new(State {
            config: "allAckInSyncStateSet=true\n",
            log_end: 1000,
            growth: 0,
            consumer_offset: 30,
            delay_offset: 5,
            topics: json!({"t": {"order": false, "attributes": {}}}),
            retries: None,
            retrying: "t@billing",
            consumers: json!({"billing": null}),
            more_offsets: "",
            version: 479,
            code: 0,
        }));
        let shared = Arc::clone(&state);
        let address = accept_at(id as u8, move |peer| {
            serve(peer, |request, _| {
                Some(shared.lock().unwrap().respond(request))
            });
        });
        let member = Member::at(name, id, address);
        Self { member, state }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

/// The topic `t` is on `ba`, which has the brokers 1 and 2, and on `bb`.
pub(super) struct Scene {
    pub(super) node: Node,
    pub(super) second: Server,
    pub(super) master: Mock,
    pub(super) slave: Mock,
    /// The brokers are alive while these are open.
    connections: Mutex<Vec<Peer>>,
}

impl Scene {
    pub(super) fn new() -> Self {
        Self::with(&[], &[])
    }

    /// With settings for each server.
    pub(super) fn with(first: &[(&str, &str)], second: &[(&str, &str)]) -> Self {
        let node = Node::start(&[first, &[("notifyBrokerRoleChanged", "false")]].concat());
        Self::around(node, second)
    }

    /// `node` must be the controllers' leader.
    pub(super) fn around(node: Node, second: &[(&str, &str)]) -> Self {
        let (master, slave) = (Mock::new(1), Mock::new(2));
        let scene = Self {
            connections: Mutex::new(form_pair(&node, &master.member, &slave.member).into()),
            second: Server::with(second),
            node,
            master,
            slave,
        };
        let other = Member::at("bb", 1, ([127, 0, 0, 9], refusing_address().port()).into());
        for server in scene.servers() {
            for member in [&scene.master.member, &other] {
                scene.register(server, member, RegisterSpec::new(&["t", "u"], 1));
            }
        }
        scene.register_slave(&scene.slave.member, 2, &scene.servers());
        scene
    }

    /// Adds a group with the brokers 1 and 2.
    pub(super) fn add_group(&self, name: &str, topics: &[&str]) -> [Mock; 2] {
        let [master, slave] = [1, 2].map(|id| Mock::of(name, id));
        let peers = form_pair(&self.node, &master.member, &slave.member);
        self.connections.lock().unwrap().extend(peers);
        for server in self.servers() {
            self.register(server, &master.member, RegisterSpec::new(topics, 1));
        }
        self.register_slave(&slave.member, 2, &self.servers());
        [master, slave]
    }

    /// Runs `work` while these groups follow their elections, as real brokers do.
    pub(super) fn while_following<T>(
        &self,
        groups: &[([&Mock; 2], &[&str])],
        work: impl FnOnce() -> T + Send,
    ) -> T
    where
        T: Send,
    {
        let mut epochs = vec![1; groups.len()];
        thread::scope(|scope| {
            let work = scope.spawn(work);
            while !work.is_finished() {
                for ((members, topics), seen) in groups.iter().zip(&mut epochs) {
                    let (master, epoch) = self.node.master_of(&members[0].member.name);
                    if std::mem::replace(seen, epoch) != epoch {
                        let at = master.unwrap() as usize - 1;
                        self.follow(&members[at].member, &members[1 - at].member, topics, epoch);
                    }
                }
                thread::sleep(Duration::from_millis(10));
            }
            work.join().unwrap()
        })
    }

    fn follow(&self, master: &Member, slave: &Member, topics: &[&str], epoch: i64) {
        for server in self.servers() {
            self.register(server, master, RegisterSpec::new(topics, 10 * epoch));
        }
        self.register_slave(slave, slave.id, &self.servers());
        let set = master.change_set(epoch, &[1, 2], 2 * epoch - 1);
        ask_all(&mut self.node.connect(), &[set]);
    }

    pub(super) fn register_slave(&self, slave: &Member, id: i64, servers: &[&Server]) {
        let (name, addr) = (&slave.name, &slave.address.to_string());
        let request = Broker { name, addr }.register(1, &["t", "u"]);
        let request = request.with("brokerId", &id.to_string());
        for server in servers {
            let mut peer = server.connect();
            assert_eq!(peer.ask(&request).code, 0);
            self.connections.lock().unwrap().push(peer);
        }
    }

    pub(super) fn servers(&self) -> [&Server; 2] {
        [&self.node.server, &self.second]
    }

    pub(super) fn register(&self, server: &Server, master: &Member, spec: RegisterSpec) {
        let (name, addr) = (&master.name, &master.address.to_string());
        let request = Broker { name, addr }.register_body(Body::Register(spec));
        let mut peer = server.connect();
        assert_eq!(peer.ask(&request).code, 0);
        self.connections.lock().unwrap().push(peer);
    }

    /// Registers the slave as master.
    pub(super) fn promote_at(&self, server: &Server) {
        self.register(
            server,
            &self.slave.member,
            RegisterSpec::new(&["t", "u"], 9),
        );
    }

    /// Waits for the election, and lets the new master register everywhere.
    pub(super) fn promote(&self, run: &mut Run) {
        run.wait_for(ELECTED);
        for server in self.servers() {
            self.promote_at(server);
        }
    }

    /// Checks the controller's master, and the mark on each server.
    #[track_caller]
    pub(super) fn assert_state(&self, master: i64, marks: [&str; 2]) {
        assert_eq!(self.values(MARKS, "ba"), marks);
        assert_eq!(self.node.master_of("ba").0, Some(master));
    }

    pub(super) fn values(&self, namespace: &str, key: &str) -> [String; 2] {
        self.servers().map(|server| {
            let answer = server.connect().ask(&get_kv(namespace, key));
            field(&answer, "value").unwrap_or_default().to_owned()
        })
    }

    /// The permission of `ba` in a client's route of `t` on each server; `None` if the group is hidden.
    pub(super) fn permissions(&self) -> [Option<i64>; 2] {
        self.servers().map(|server| {
            let route: Value =
                serde_json::from_str(&body(&mut server.connect(), &route("t"))).unwrap();
            let mut queues = route["queueDatas"].as_array().unwrap().iter();
            queues.find(|queues| queues["brokerName"] == "ba")?["perm"].as_i64()
        })
    }

    pub(super) fn addresses(&self) -> String {
        self.servers().map(|s| s.address.to_string()).join(";")
    }

    pub(super) fn start(&self, args: &str) -> Run {
        self.start_after(":", args)
    }

    /// Starts the command after a line of shell.
    pub(super) fn start_after(&self, shell: &str, args: &str) -> Run {
        let servers = self.addresses();
        let shell = format!("{shell}; exec \"$0\" \"$@\" 2>&1");
        let mut command = self.node.server.home.command_in(&shell);
        command.args(["controller", "switch", "-c", "namesrv.properties"]);
        if !args.contains(" -n ") {
            command.args(["-n", &servers]);
        }
        if !args.contains("--client-poll") {
            command.arg("--client-poll=0");
        }
        let mut child = command
            .args(args.split(' '))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        Run {
            output: BufReader::new(child.stdout.take().unwrap()),
            child,
            text: String::new(),
        }
    }

    /// Starts a switch that waits for the slave's last message.
    pub(super) fn start_held(&self, args: &str) -> Run {
        self.slave.state().log_end = 900;
        let mut run = self.start(args);
        run.wait_for("the slave lacks 100 bytes");
        run
    }

    /// The command must refuse before it drains.
    #[track_caller]
    pub(super) fn assert_refuses(&self, args: &str, reason: &str) {
        let run = self.start(&format!("{args} --timeout 1s"));
        run.ends(1, &["nothing was changed", reason]);
        self.assert_state(1, ["", ""]);
    }

    #[track_caller]
    pub(super) fn assert_switches(&self, args: &str, parts: &[&str]) {
        let mut run = self.start(args);
        self.promote(&mut run);
        run.ends(0, parts);
        self.assert_state(2, ["", ""]);
    }
}

/// A running command. Its own timeouts limit the waits for its output.
pub(super) struct Run {
    child: Child,
    output: BufReader<ChildStdout>,
    text: String,
}

impl Run {
    #[track_caller]
    pub(super) fn wait_for(&mut self, part: &str) {
        while !self.text.contains(part) {
            let bytes = self.output.read_line(&mut self.text).unwrap();
            assert!(bytes > 0, "no `{part}` in {}", self.text);
        }
    }

    pub(super) fn signal(&self, name: &str) {
        send_signal(self.child.id(), name);
    }

    #[track_caller]
    pub(super) fn ends(mut self, code: i32, parts: &[&str]) -> String {
        self.output.read_to_string(&mut self.text).unwrap();
        let (status, text) = (self.child.wait().unwrap(), self.text.clone());
        let has_parts = parts.iter().all(|part| text.contains(part));
        assert!(status.code() == Some(code) && has_parts, "{status}: {text}");
        text
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
