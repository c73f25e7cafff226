//! A group of controllers. Each node has one properties file, from which Java and ours both start.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::interop::page::get;
use crate::interop::peers::Peers;
use testkit::harness::{BOOT, Ended, Home};
use testkit::java::program_log;
use testkit::peer::Peer;
use testkit::ports::free_ports;
use testkit::process::{Process, wait_for};
use testkit::request::{Body, Request};

/// Enough for several JVMs that start on a busy machine.
pub(super) const LIMIT: Duration = Duration::from_secs(150);
/// A frozen node accepts connections, but does not respond.
const RESPONSE_LIMIT: Duration = Duration::from_secs(3);
const POLL_PAUSE: Duration = Duration::from_millis(100);
const HEAP_MIB: u32 = 128;

pub(super) const ELECT_MASTER: i32 = 1002;
const GET_DETAILS: i32 = 1006;
pub(super) const GET_NEXT_ID: i32 = 1012;
pub(super) const CLAIM_ID: i32 = 1013;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Ours,
    /// `namesrv controller`
    OursAlone,
    /// The program in the variable `RELEASED_NAMESRV`.
    Released,
    Java,
    /// `mqcontroller`
    JavaAlone,
}

pub(super) struct Nodes {
    peers: Peers,
    pub(super) all: Vec<Node>,
    /// Each controller and broker runs with its port as its group id, for a packet filter. Needs root.
    pub(super) uses_ports_as_gids: bool,
}

pub(super) struct Node {
    pub(super) home: PathBuf,
    pub(super) name_server: SocketAddr,
    pub(super) controller: SocketAddr,
    process: Option<Process>,
}

/// A broker group as the details (1006) show it, without who is alive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GroupState {
    pub(super) members: BTreeMap<u64, String>,
    pub(super) master: Option<u64>,
    pub(super) master_epoch: u64,
    pub(super) in_sync: BTreeSet<u64>,
    pub(super) set_epoch: u64,
}

#[derive(Debug)]
pub(super) struct Response {
    pub(super) code: i64,
    pub(super) header: Value,
    pub(super) body: Vec<u8>,
}

impl Nodes {
    /// Writes the files of `count` nodes, and starts none. Each store is in its node's home.
    pub(super) fn new(peers: &Peers, directory: &Path, count: usize) -> Self {
        Self::on_hosts(peers, directory, &vec![1; count])
    }

    /// Like `new`, with one node on 127.0.0.`host` for each of `hosts`.
    pub(super) fn on_hosts(peers: &Peers, directory: &Path, hosts: &[u8]) -> Self {
        let node = |(index, &host)| {
            let [name_server, controller] =
                free_ports().map(|port| ([127, 0, 0, host], port).into());
            Node {
                home: directory.join(format!("n{index}")),
                name_server,
                controller,
                process: None,
            }
        };
        let all: Vec<Node> = hosts.iter().enumerate().map(node).collect();
        let list = all.iter().enumerate();
        let list = list.map(|(index, node)| format!("n{index}-{}", node.controller));
        let list = list.collect::<Vec<_>>().join(";");
        for (index, node) in all.iter().enumerate() {
            peers.make_home(&node.home);
            let settings = format!(
                "listenPort={}\nbindAddress={}\nenableControllerInNamesrv=true\n\
                 controllerDLegerGroup=g\ncontrollerDLegerPeers={list}\n\
                 controllerDLegerSelfId=n{index}\nscanNotActiveBrokerInterval=1000\n\
                 namesrv.cores=1\nnamesrv.log={}\n",
                node.name_server.port(),
                node.name_server.ip(),
                node.log().display(),
            );
            fs::write(node.file(), settings).unwrap();
        }
        let peers = peers.clone();
        Self {
            peers,
            all,
            uses_ports_as_gids: false,
        }
    }

    /// Adds a line to all files, which counts from the next start. Later lines win.
    pub(super) fn configure(&self, line: &str) {
        for node in &self.all {
            let settings = fs::read_to_string(node.file()).unwrap();
            fs::write(node.file(), format!("{settings}{line}\n")).unwrap();
        }
    }

    /// The addresses of all nodes, as a broker's file lists them.
    pub(super) fn list(&self, address: impl Fn(&Node) -> SocketAddr) -> String {
        let addresses = self.all.iter().map(|node| address(node).to_string());
        addresses.collect::<Vec<_>>().join(";")
    }

    fn command(&self, index: usize, program: Program) -> Command {
        let home = &self.all[index].home;
        let java = |main| self.peers.java(main, HEAP_MIB, home, &[]);
        let mut command = match program {
            Program::Ours | Program::OursAlone => Home::at(home).command(),
            Program::Released => Home::at(home).command_in(r#"exec "${RELEASED_NAMESRV:?}" "$@""#),
            Program::Java => java("org.apache.rocketmq.namesrv.NamesrvStartup"),
            Program::JavaAlone => java("org.apache.rocketmq.controller.ControllerStartup"),
        };
        if program == Program::OursAlone {
            command.arg("controller");
        }
        if self.uses_ports_as_gids {
            command.gid(self.all[index].controller.port().into());
        }
        command.arg("-c").arg(self.all[index].file());
        command
    }

    /// Starts a node and waits for its boot line. Its group may have no leader yet.
    pub(super) fn start(&mut self, index: usize, program: Program) {
        let command = self.command(index, program);
        let node = &mut self.all[index];
        assert!(node.process.is_none(), "n{index} is running");
        let name = format!("n{index} ({program:?})");
        let mut process = Process::start(&name, command, &node.home.join("output.log"));
        process.also_log(match program {
            Program::Ours | Program::OursAlone | Program::Released => node.log(),
            Program::Java | Program::JavaAlone => program_log(&node.home),
        });
        let boot = match program {
            Program::Ours | Program::Released => BOOT,
            Program::Java => "The ControllerManager boot success",
            Program::OursAlone | Program::JavaAlone => "The Controller Server boot success",
        };
        process.wait_for_line(boot, LIMIT);
        node.process = Some(process);
    }

    pub(super) fn start_all(&mut self, program: Program) {
        (0..self.all.len()).for_each(|index| self.start(index, program));
        self.wait_for_leader();
    }

    /// Starts a program that must end by itself with an error, and returns its output.
    pub(super) fn refused_start(&self, index: usize, program: Program) -> String {
        let output = self.all[index].home.join("refused.log");
        fs::write(&output, "").unwrap();
        let process = Process::start("refused", self.command(index, program), &output);
        let status = process.wait_for_end(LIMIT);
        let output = fs::read_to_string(output).unwrap();
        assert!(!status.success(), "{output}");
        output
    }

    /// Stops a node with SIGTERM.
    pub(super) fn stop(&mut self, index: usize) {
        let process = self.all[index].process.take().unwrap();
        process.terminate();
        process.wait_for_end(LIMIT);
    }

    pub(super) fn kill(&mut self, index: usize) {
        self.all[index].process.take().unwrap().kill();
    }

    pub(super) fn signal(&self, index: usize, name: &str) {
        self.all[index].process.as_ref().unwrap().signal(name);
    }

    /// Runs a subcommand of `namesrv controller` with the file of the first node.
    pub(super) fn run(&self, subcommand: &str) -> Ended {
        self.subcommand(subcommand).output().unwrap().into()
    }

    pub(super) fn subcommand(&self, line: &str) -> Command {
        let mut command = self.command(0, Program::OursAlone);
        if self.uses_ports_as_gids {
            // The packet filter must not take the command for the first node.
            command.gid(0);
        }
        command.args(line.split(' '));
        command
    }

    /// Waits until `namesrv controller status` fails with these words.
    pub(super) fn wait_for_problem(&self, words: &str) {
        wait_slowly(words, || {
            let status = self.run("status");
            (status.code == Some(1) && status.stdout.contains(words)).then_some(())
        });
    }

    pub(super) fn export(&self) {
        let ended = self.run("export");
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    /// The node that responds to requests about groups.
    pub(super) fn leader(&self) -> Option<usize> {
        let request = details(&["no-such-group"]);
        let is_leader = |node: &Node| {
            node.ask(&request)
                .is_some_and(|response| response.code == 0)
        };
        self.all.iter().position(is_leader)
    }

    pub(super) fn wait_for_leader(&self) -> usize {
        wait_slowly("the controllers have a leader", || self.leader())
    }

    /// The state of all of these groups that the leader knows, or `None` without a leader.
    pub(super) fn states(&self, names: &[&str]) -> Option<BTreeMap<String, GroupState>> {
        let request = details(names);
        let mut responses = self.all.iter().filter_map(|node| node.ask(&request));
        let body = responses.find(|response| response.code == 0)?.body;
        let json: Value = serde_json::from_slice(&body).unwrap();
        let groups = json["replicasInfoTable"].as_object().unwrap().iter();
        let states = groups.map(|(name, group)| (name.clone(), GroupState::parse(group)));
        Some(states.collect())
    }
}

impl Node {
    pub(super) fn file(&self) -> PathBuf {
        self.home.join("namesrv.properties")
    }

    pub(super) fn log(&self) -> PathBuf {
        self.home.join("namesrv.log")
    }

    /// The offset in the last heartbeat of the broker at this address.
    pub(super) fn reported_offset(&self, broker: SocketAddr) -> Option<usize> {
        let pages = SocketAddr::new(self.name_server.ip(), self.name_server.port() + 10);
        // The pages open just after the boot line.
        TcpStream::connect(pages).ok()?;
        let page = get(&pages.to_string(), "/controller-groups");
        let groups = page["groups"].as_array()?.iter();
        let mut members = groups.flat_map(|group| group["members"].as_array().unwrap());
        let address = broker.to_string();
        let member = members.find(|member| member["brokerAddr"] == address)?;
        member["maxOffset"].as_u64()?.try_into().ok()
    }

    /// Sends one request to the controller. Returns `None` if the node is down or frozen.
    pub(super) fn ask(&self, request: &Request) -> Option<Response> {
        let stream = TcpStream::connect_timeout(&self.controller, RESPONSE_LIMIT).ok()?;
        stream.set_read_timeout(Some(RESPONSE_LIMIT)).unwrap();
        exchange(&mut Peer::over(stream), request)
    }
}

impl GroupState {
    fn parse(group: &Value) -> Self {
        let members = |list: &str| {
            let members = group[list].as_array().unwrap().iter();
            members.map(|member| {
                let address = member["brokerAddress"].as_str().unwrap();
                (member["brokerId"].as_u64().unwrap(), address.to_owned())
            })
        };
        let (in_sync, others) = (|| members("inSyncReplicas"), members("notInSyncReplicas"));
        Self {
            members: in_sync().chain(others).collect(),
            master: group["masterBrokerId"].as_u64(),
            master_epoch: group["masterEpoch"].as_u64().unwrap(),
            in_sync: in_sync().map(|(id, _)| id).collect(),
            set_epoch: group["syncStateSetEpoch"].as_u64().unwrap(),
        }
    }
}

/// Like `wait_for`, for checks that cost a JVM some work.
pub(super) fn wait_slowly<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    wait_for(what, LIMIT, || {
        look().or_else(|| {
            thread::sleep(POLL_PAUSE);
            None
        })
    })
}

/// Unlike `Peer::ask`, this accepts the headers of every release.
pub(super) fn exchange(peer: &mut Peer, request: &Request) -> Option<Response> {
    peer.offer(&request.json_frame());
    let frame = peer.read_frame().ok()?;
    let header_bytes = u32::from_be_bytes(frame[4..8].try_into().unwrap());
    let (header, body) = frame[8..].split_at(header_bytes as usize);
    let header: Value = serde_json::from_slice(header).unwrap();
    Some(Response {
        code: header["code"].as_i64().unwrap(),
        header,
        body: body.to_vec(),
    })
}

fn details(names: &[&str]) -> Request {
    let mut request = Request::new(GET_DETAILS);
    request.body = Body::Raw(serde_json::to_vec(names).unwrap());
    request
}

/// A request about a group, as a broker or mqadmin sends it.
pub(super) fn about(code: i32, cluster: &str, group: &str) -> Request {
    let request = Request::new(code).with("clusterName", cluster);
    request.with("brokerName", group).with("invokeTime", "1")
}
