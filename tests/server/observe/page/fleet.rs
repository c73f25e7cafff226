//! 5,000 brokers in 100 clusters, with a rack that can fail, and a browser that looks at them.
//!
//! Each cluster has 25 broker names, each with a master and a slave. All of them have the cluster's topic
//! `orders-NN`, and each has a topic `invoices-NN-NN` of its own.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use std::{fs, thread};

use crate::observe::browser::Browser;
use crate::observe::cluster::{deletion, registration_with, send, wait_for_missing};
use crate::observe::site::Site;
use crate::recovery::ready_site;
use testkit::harness::Home;
use testkit::peer::Peer;
use testkit::request::Request;
use testkit::requests::{BROKER, Broker, put_kv, route};

/// As Kubernetes names the pods of a StatefulSet. The brokers of the first cluster have such addresses.
const LONG_DOMAIN: &str =
    "rocketmq-broker-headless.messaging-production-eu-central-1.svc.cluster.local";

#[derive(Clone, Copy)]
pub(super) struct Member {
    pub(super) cluster: usize,
    pub(super) group: usize,
    pub(super) id: i64,
}

impl Member {
    fn all() -> impl Iterator<Item = Self> {
        (0..5000).map(|number| Self {
            cluster: number / 50,
            group: number % 50 / 2,
            id: (number % 2) as i64,
        })
    }

    /// The rack has 90 masters and 90 slaves of different names, and both brokers of 35 more.
    fn is_in_rack(self) -> bool {
        match self.group {
            0 => self.cluster < 90 && self.id == 0,
            1 => self.cluster < 90 && self.id == 1,
            2 => self.cluster < 35,
            _ => false,
        }
    }

    fn name(self) -> String {
        format!("broker-{:02}-{:02}", self.cluster, self.group)
    }

    fn addr(self) -> String {
        match self.cluster {
            0 => format!("{}-{}.{LONG_DOMAIN}:10911", self.name(), self.id),
            cluster => format!("10.{}.{cluster}.{}:10911", 20 + self.id, self.group + 1),
        }
    }

    pub(super) fn topics(self) -> Vec<String> {
        let Self { cluster, group, .. } = self;
        let mut topics = vec![
            format!("orders-{cluster:02}"),
            format!("invoices-{cluster:02}-{group:02}"),
        ];
        if cluster == 0 && group < 4 {
            topics.extend((0..60).map(|number| format!("%RETRY%consumers-{number}")));
            topics.push("padded ".to_owned());
        }
        topics
    }

    /// Topics whose names begin with `unread` have fewer read queues than write queues.
    pub(super) fn registration(self, counter: i64, topics: &[String]) -> Request {
        let topics = Vec::from_iter(topics.iter().map(String::as_str));
        let request = registration_with(&self.name(), self.id, counter, &topics, |topic| {
            if topic.name.starts_with("unread") {
                topic.read = 4;
            }
        });
        let request = request.set("haServerAddr", &self.addr().replace("10911", "10912"));
        (self
            .as_sender(request)
            .set("heartbeatTimeoutMillis", "3600000"))
        .set("__ZONE_NAME", "east")
    }

    fn as_sender(self, request: Request) -> Request {
        request
            .set("clusterName", &format!("cluster-{:02}", self.cluster))
            .set("brokerAddr", &self.addr())
    }

    fn heartbeat(self) -> Request {
        let (name, addr) = (&self.name(), &self.addr());
        self.as_sender(Broker { name, addr }.heartbeat())
    }
}

pub(super) struct Fleet {
    connections: Arc<Mutex<Connections>>,
    pub(super) browser: Browser,
    pub(super) site: Site,
    _files: Home,
}

pub(super) struct Connections {
    /// That of the brokers outside the rack.
    pub(super) others: Peer,
    rack: Option<Peer>,
}

fn lock(connections: &Mutex<Connections>) -> MutexGuard<'_, Connections> {
    connections.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs until the fleet is dropped. Without heartbeats, all masters would be overdue after 35 seconds.
fn send_heartbeats(connections: &Weak<Mutex<Connections>>) {
    loop {
        thread::sleep(Duration::from_secs(10));
        let Some(connections) = connections.upgrade() else {
            return;
        };
        let Connections { others, rack } = &mut *lock(&connections);
        ask_all(others, members(false).map(Member::heartbeat));
        if let Some(rack) = rack {
            ask_all(rack, members(true).map(Member::heartbeat));
        }
    }
}

fn members(is_in_rack: bool) -> impl Iterator<Item = Member> {
    Member::all().filter(move |it| it.is_in_rack() == is_in_rack)
}

fn ask_all(peer: &mut Peer, requests: impl Iterator<Item = Request>) {
    for batch in Vec::from_iter(requests.map(|it| it.json_frame())).chunks(50) {
        peer.send(&batch.concat());
        for (_, answer) in peer.answers(batch.len()) {
            assert_eq!(answer.code, 0, "{answer:?}");
        }
    }
}

fn register(site: &Site, is_in_rack: bool) -> Peer {
    let mut peer = site.server.connect();
    let registrations = members(is_in_rack).map(|it| it.registration(1, &it.topics()));
    ask_all(&mut peer, registrations);
    peer
}

impl Fleet {
    pub(super) fn start() -> Self {
        let (files, browser) = (Home::new(), Browser::start());
        let rules = "[outside]\nclients = 192.0.2.0/24\n* = mq.example.com\n";
        fs::write(files.path("views"), rules).unwrap();
        let site = ready_site(&[
            ("namesrv.views", files.path("views").to_str().unwrap()),
            ("serverChannelMaxIdleTimeSeconds", "3600"),
        ]);
        // The broker whose saved tables have made the server ready is not part of the fleet.
        let order = put_kv(
            "ORDER_TOPIC_CONFIG",
            "payments",
            "broker-01-03:8;broker-01-04:8",
        );
        send(
            &site,
            [deletion("t"), deletion("u"), BROKER.unregister(), order],
        );
        let forget = ["forget", BROKER.name, &site.server.address.to_string()];
        assert_eq!(files.run(&forget).code, Some(0));
        browser.set_time_zone("Asia/Shanghai");
        let connections = Arc::new(Mutex::new(Connections {
            others: register(&site, false),
            rack: Some(register(&site, true)),
        }));
        let weak = Arc::downgrade(&connections);
        thread::spawn(move || send_heartbeats(&weak));
        Self {
            connections,
            browser,
            site,
            _files: files,
        }
    }

    /// No heartbeat is sent while the guard lives.
    pub(super) fn connections(&self) -> MutexGuard<'_, Connections> {
        lock(&self.connections)
    }

    pub(super) fn lose_rack(&self) {
        self.connections().rack = None;
        wait_for_missing(&self.site, 250);
    }

    pub(super) fn restore_rack(&self) {
        self.connections().rack = Some(register(&self.site, true));
    }

    /// Returns the connections of the clients.
    pub(super) fn poll_routes(&self) -> Vec<Peer> {
        let client = |host: u8| {
            let mut peer = self.site.connect_from(host);
            let topics = ["orders-01", "invoices-01-00", "invoices-01-02", "ordres-01"];
            for topic in topics.repeat(1 + 20 / usize::from(host)) {
                let account = ["shop", "billing"][usize::from(host % 2)];
                let mut request = route(topic).with("AccessKey", account);
                request.version = [479, 401, 453][usize::from(host % 3)];
                peer.ask(&request);
            }
            peer
        };
        (2..20).map(client).collect()
    }

    /// Loads the page anew, and waits until its view has `parts`.
    #[track_caller]
    pub(super) fn open(&self, address: &str, parts: &[&str]) -> String {
        self.browser.open("about:blank");
        self.browser.open(&format!("{}/#{address}", self.site.url));
        self.browser.wait_for("#verdict[class]", &[]);
        self.browser.wait_for("#view", parts)
    }
}
