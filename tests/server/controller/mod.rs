//! The controller: real servers, and brokers that exist only as their requests.

mod alone;
mod deployments;
mod faults;
mod forming;
mod limits;
mod memory;
mod new_host;
mod observe;
mod planned;
mod port;
pub(crate) mod protection;
mod quorum;
mod relay;
mod rollout;
mod waits;

use std::net::{Ipv4Addr, SocketAddr};

use serde_json::Value;

use crate::observe::site::{get, url_in_log};
use testkit::answer::{Answer, Remark};
use testkit::harness::{Home, Server, TEST_TIMEOUT, wait_until};
use testkit::peer::Peer;
use testkit::ports::free_ports;
use testkit::process::poll;
use testkit::request::Request;

pub(crate) const NOT_LEADER: i32 = 2007;

/// A NameServer with a controller.
pub(crate) struct Node {
    pub(crate) server: Server,
    /// The controller's port.
    pub(crate) address: SocketAddr,
}

impl Node {
    /// A group of one, once it leads.
    pub(crate) fn start(settings: &[(&str, &str)]) -> Self {
        let [node] = Self::group(settings);
        leader_of(&[&node]);
        node
    }

    /// A group with the ids `n0`, `n1`, and so on. It may have no leader yet.
    pub(crate) fn group<const N: usize>(settings: &[(&str, &str)]) -> [Self; N] {
        let addresses = free_addresses::<N>();
        std::array::from_fn(|index| Self::in_home(home_of(index, &addresses, settings)))
    }

    /// With the files that [`home_of`] or an earlier run has left.
    pub(crate) fn in_home(home: Home) -> Self {
        Self::of(Server::in_home(home))
    }

    pub(crate) fn of(server: Server) -> Self {
        let address = address_in(&server.home);
        Self { server, address }
    }

    pub(crate) fn connect(&self) -> Peer {
        Peer::connect(self.address)
    }

    pub(crate) fn ask(&self, request: &Request) -> Answer {
        self.connect().ask(request)
    }

    pub(crate) fn is_leader(&self) -> bool {
        field(&self.ask(&Request::new(1005)), "isLeader") == Some("true")
    }

    /// Runs `namesrv controller ARGS` with this node's file.
    pub(crate) fn command(&self, args: &[&str]) -> testkit::harness::Ended {
        let own = ["controller", "-c", "namesrv.properties"];
        self.server.home.run(&[&own, args].concat())
    }

    /// The address of the status page, which `namesrv.adminAddress` must turn on.
    pub(crate) fn url(&self) -> String {
        url_in_log(&self.server, "status page: ")
    }

    pub(crate) fn page(&self, path: &str) -> String {
        get(&format!("{}{path}", self.url())).1
    }

    /// The value of the series with this name and these labels.
    pub(crate) fn metric(&self, series: &str) -> f64 {
        let page = self.page("/metrics");
        let value = page
            .lines()
            .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        value
            .unwrap_or_else(|| panic!("no {series} in {page}"))
            .parse()
            .unwrap()
    }

    /// The master's id and epoch of a group (1004).
    pub(crate) fn master_of(&self, name: &str) -> (Option<i64>, i64) {
        let answer = self.ask(&get_group(name));
        assert_eq!(answer.code, 0, "{answer}");
        let number = |key| field(&answer, key).map(|text| text.parse().unwrap());
        (number("masterBrokerId"), number("masterEpoch").unwrap())
    }
}

pub(crate) fn free_addresses<const N: usize>() -> [SocketAddr; N] {
    free_ports::<N>().map(|port| (Ipv4Addr::LOCALHOST, port).into())
}

/// Connects from 127.0.0.`host`.
pub(crate) fn connect_from(host: u8, to: SocketAddr) -> Peer {
    crate::clients::connect_between([127, 0, 0, host], to)
}

/// The files of node `index` of a group at these addresses. Its store is the folder `controller`.
pub(crate) fn home_of(index: usize, addresses: &[SocketAddr], settings: &[(&str, &str)]) -> Home {
    let home = Home::new();
    let peers = addresses.iter().enumerate();
    let peers: Vec<_> = peers.map(|(at, addr)| format!("n{at}-{addr}")).collect();
    let own = [
        ("enableControllerInNamesrv", "true"),
        ("controllerDLegerGroup", "g"),
        ("controllerDLegerPeers", &peers.join(";")),
        ("controllerDLegerSelfId", &format!("n{index}")),
        (
            "controllerStorePath",
            &home.path("controller").display().to_string(),
        ),
        ("bindAddress", &addresses[index].ip().to_string()),
    ];
    let is_default = |(key, _): &(&str, &str)| settings.iter().all(|(other, _)| other != key);
    let all: Vec<_> = own
        .into_iter()
        .filter(is_default)
        .chain(settings.iter().copied())
        .collect();
    home.write_settings(&all);
    home
}

/// The controller's address in the settings of `home`.
pub(crate) fn address_in(home: &Home) -> SocketAddr {
    let file = home.read("namesrv.properties");
    let value = |key| {
        file.lines()
            .find_map(|line| line.strip_prefix(key))
            .unwrap()
    };
    let prefix = format!("{}-", value("controllerDLegerSelfId="));
    let mut peers = value("controllerDLegerPeers=").split(';');
    let own = peers.find_map(|peer| peer.strip_prefix(&prefix)).unwrap();
    own.replace("localhost", "127.0.0.1").parse().unwrap()
}

/// Waits until one of these nodes leads and decides requests, and returns its index.
pub(crate) fn leader_of(nodes: &[&Node]) -> usize {
    let details = Request::new(1006).with_bytes(r#"["none"]"#);
    // A node that refuses unsigned requests can only say that it leads.
    let decides = |node: &Node| node.ask(&details).code != NOT_LEADER;
    let leader = poll(TEST_TIMEOUT, || {
        nodes
            .iter()
            .position(|node| node.is_leader() && decides(node))
    });
    leader.expect("a controller leads")
}

pub(crate) fn field<'a>(answer: &'a Answer, key: &str) -> Option<&'a str> {
    let found = answer.ext.as_ref()?.iter().find(|(name, _)| name == key);
    found.map(|(_, value)| &**value)
}

pub(crate) fn remark(answer: &Answer) -> &str {
    match &answer.remark {
        Remark::Text(text) => text,
        _ => "",
    }
}

pub(crate) fn body_text(answer: &Answer) -> &str {
    str::from_utf8(answer.body.as_deref().unwrap_or_default()).unwrap()
}

pub(crate) fn get_group(name: &str) -> Request {
    Request::new(1004).with("brokerName", name)
}

/// The requests of one broker in controller mode. Its cluster is `c`.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) id: i64,
    /// Where the controller sends notices.
    pub(crate) address: SocketAddr,
}

impl Member {
    /// With an address at which notices are refused.
    pub(crate) fn new(name: &str, id: i64) -> Self {
        static REFUSING: std::sync::LazyLock<SocketAddr> =
            std::sync::LazyLock::new(testkit::ports::refusing_address);
        Self::at(name, id, *REFUSING)
    }

    pub(crate) fn at(name: &str, id: i64, address: SocketAddr) -> Self {
        let name = name.to_owned();
        Self { name, id, address }
    }

    fn request(&self, code: i32) -> Request {
        let request = Request::new(code).with("clusterName", "c");
        request.with("brokerName", &self.name)
    }

    pub(crate) fn claim_id(&self) -> Request {
        self.request(1013)
            .with("appliedBrokerId", &self.id.to_string())
            .with("registerCheckCode", &format!("{};1", self.address))
    }

    /// It is not one-way, so its response shows that it was handled. Its timeout outlasts a test.
    pub(crate) fn heartbeat(&self, epoch: i64) -> Request {
        self.heartbeat_with_timeout(epoch, 600_000)
    }

    fn heartbeat_with_timeout(&self, epoch: i64, timeout_ms: u64) -> Request {
        self.request(904)
            .with("brokerId", &self.id.to_string())
            .with("brokerAddr", &self.address.to_string())
            .with("epoch", &epoch.to_string())
            .with("maxOffset", "0")
            .with("heartbeatTimeoutMills", &timeout_ms.to_string())
    }

    pub(crate) fn elect(&self) -> Request {
        self.request(1002).with("brokerId", &self.id.to_string())
    }

    /// The request of this master for a new sync-state set (1001).
    pub(crate) fn change_set(&self, master_epoch: i64, set: &[i64], set_epoch: i64) -> Request {
        let request = self
            .request(1001)
            .with("masterBrokerId", &self.id.to_string());
        let body: Value = serde_json::json!({"syncStateSet": set, "syncStateSetEpoch": set_epoch});
        request
            .with("masterEpoch", &master_epoch.to_string())
            .with_bytes(body.to_string())
    }
}

/// Sends the requests one after another. Each must succeed.
pub(crate) fn ask_all(peer: &mut Peer, requests: &[Request]) {
    for request in requests {
        let answer = peer.ask(request);
        assert_eq!(answer.code, 0, "{request:?}: {answer}");
    }
}

/// The same without waiting for each response, so that the controller commits many at once.
pub(crate) fn ask_many(peer: &mut Peer, requests: impl Iterator<Item = Request>) {
    let frames: Vec<_> = requests.map(|request| request.binary_frame()).collect();
    for chunk in frames.chunks(500) {
        peer.send(&chunk.concat());
        for (_, answer) in peer.answers(chunk.len()) {
            assert_eq!(answer.code, 0, "{answer}");
        }
    }
}

/// Makes a new group of these two at the leader: the first is master at epoch 1, and both are in sync.
/// Each is alive until its connection closes.
pub(crate) fn form_pair(leader: &Node, master: &Member, slave: &Member) -> [Peer; 2] {
    let mut peers = [leader.connect(), leader.connect()];
    ask_all(
        &mut peers[0],
        &[master.claim_id(), master.heartbeat(-1), master.elect()],
    );
    ask_all(&mut peers[1], &[slave.claim_id(), slave.heartbeat(1)]);
    ask_all(
        &mut peers[0],
        &[master.change_set(1, &[master.id, slave.id], 1)],
    );
    peers
}

/// Sends the heartbeats of a slave until it is the master of epoch 2.
pub(crate) fn outlive_master(leader: &Node, slave: &Member, peer: &mut Peer) {
    wait_until("the failover", TEST_TIMEOUT, || {
        ask_all(peer, &[slave.heartbeat(1)]);
        leader.master_of(&slave.name) == (Some(slave.id), 2)
    });
}
