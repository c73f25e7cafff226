//! Groups of three brokers that die, return, fall behind and catch up, and send the requests that
//! real brokers would.

use std::io::{ErrorKind, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::sleep;
use std::time::Duration;

use serde_json::Value;

use super::history::{History, Roles, Set};
use super::network::{BROKERS, ip_of};
use crate::controller::{Member, body_text, field, get_group};
use testkit::answer::Answer;
use testkit::peer::Peer;
use testkit::request::Request;
use testkit::requests::oneway;
use testkit::rng::Rng;

pub(super) const GROUPS: usize = 4;
const PAUSE: Duration = Duration::from_millis(40);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(800);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Less than the controller's limit of groups.
const MAX_CLAIMS: usize = 15_000;

pub(super) fn controller_address(node: usize) -> SocketAddr {
    (ip_of(node), 9878).into()
}

/// Returns `None` if there is no response in time.
pub(super) fn ask(node: usize, request: &Request) -> Option<Answer> {
    let stream = TcpStream::connect_timeout(&controller_address(node), CONNECT_TIMEOUT).ok()?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT)).ok()?;
    Peer::over(stream).try_ask(request).ok()
}

/// Stays with a node while it succeeds, so a deposed leader gets requests too.
struct Client {
    node: usize,
    rng: Rng,
}

impl Client {
    fn ask(&mut self, request: &Request) -> Option<Answer> {
        if self.rng.percent(5) {
            self.node = self.rng.below(3) as usize;
        }
        let answer = ask(self.node, request);
        if answer.as_ref().is_none_or(|answer| answer.code == 2007) {
            self.node = self.rng.below(3) as usize;
        }
        answer
    }
}

#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) reads: AtomicU64,
    pub(super) set_changes: AtomicU64,
    pub(super) new_masters: AtomicU64,
    pub(super) notices: AtomicU64,
}

pub(super) struct Group {
    members: [Member; 3],
    pub(super) is_dead: [AtomicBool; 3],
    /// A broker that dies leaves its connections open, as in a loss of power.
    pub(super) dies_silently: AtomicBool,
    /// No broker dies, returns or falls behind by chance.
    pub(super) is_steady: AtomicBool,
    listener: TcpListener,
    pub(super) history: Mutex<History>,
    pub(super) counts: Counts,
}

impl Group {
    pub(super) fn new(number: usize) -> Self {
        let listener = TcpListener::bind((ip_of(BROKERS), 0)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        Self {
            members: [1, 2, 3].map(|id| Member::at(&format!("b{number}"), id, address)),
            is_dead: Default::default(),
            dies_silently: false.into(),
            is_steady: false.into(),
            listener,
            history: Mutex::default(),
            counts: Counts::default(),
        }
    }

    pub(super) fn run(&self, rng: Rng, done: &AtomicBool) {
        let mut client = Client { node: 0, rng };
        let mut unclaimed = &self.members[..];
        while !done.load(Relaxed) {
            sleep(PAUSE);
            match unclaimed {
                [next, rest @ ..] => {
                    let answer = client.ask(&next.claim_id());
                    if answer.is_some_and(|answer| answer.code == 0) {
                        unclaimed = rest;
                    }
                }
                [] => self.step(&mut client).unwrap_or(()),
            }
        }
    }

    fn step(&self, client: &mut Client) -> Option<()> {
        let answer = client.ask(&get_group(&self.members[0].name))?;
        assert_ne!(answer.code, 2008, "an acknowledged group was lost");
        let roles = self.observe(&answer)?;
        self.counts.reads.fetch_add(1, Relaxed);
        let chosen = client.rng.below(3) as usize;
        let is_alive = |id: &i64| !self.is_dead[*id as usize - 1].load(Relaxed);
        let is_steady = self.is_steady.load(Relaxed);
        match ((!is_steady).then(|| client.rng.below(20)), roles.master) {
            (Some(0..=2), Some(master)) => self.is_dead[master as usize - 1].store(true, Relaxed),
            (Some(3..=8), _) => self.is_dead[chosen].store(false, Relaxed),
            (Some(9), _) | (_, None) => {
                let is_designated = roles.master.is_some().to_string();
                let request = self.members[chosen].elect();
                self.observe(&client.ask(&request.with("designateElect", &is_designated))?);
            }
            (_, Some(master)) if is_alive(&master) => {
                let slaves =
                    (1..=3).filter(|id| is_alive(id) && (is_steady || client.rng.percent(60)));
                let set: Set = slaves.chain([master]).collect();
                self.history.lock().unwrap().propose(&set);
                let ids = Vec::from_iter(set.iter().copied());
                let sender = &self.members[master as usize - 1];
                let answer = client.ask(&sender.change_set(roles.epoch, &ids, roles.set_epoch))?;
                if answer.code == 0 {
                    self.history.lock().unwrap().observe(Roles {
                        set,
                        set_epoch: number(&answer, "newSyncStateSetEpoch").unwrap(),
                        ..roles
                    });
                    self.counts.set_changes.fetch_add(1, Relaxed);
                }
            }
            _ => {}
        }
        Some(())
    }

    /// Takes the response to a read (1004) or an election (1002).
    fn observe(&self, answer: &Answer) -> Option<Roles> {
        if answer.code != 0 {
            return None;
        }
        let body: Value = serde_json::from_str(&with_quoted_ids(body_text(answer))).unwrap();
        let set = body["syncStateSet"].as_array().unwrap();
        let set_epoch = body["syncStateSetEpoch"].as_i64();
        let roles = Roles {
            master: number(answer, "masterBrokerId"),
            epoch: number(answer, "masterEpoch").unwrap(),
            set: set.iter().map(|id| id.as_i64().unwrap()).collect(),
            set_epoch: number(answer, "syncStateSetEpoch").or(set_epoch).unwrap(),
        };
        let mut history = self.history.lock().unwrap();
        if roles.master.is_some() && roles.epoch > history.last.epoch.max(1) {
            self.counts.new_masters.fetch_add(1, Relaxed);
        }
        history.observe(roles.clone());
        Some(roles)
    }

    /// Reads the notices (1008) of all three members.
    pub(super) fn listen(&self, done: &AtomicBool) {
        let mut connections = Vec::new();
        while !done.load(Relaxed) {
            sleep(PAUSE);
            while let Ok((stream, _)) = self.listener.accept() {
                stream.set_nonblocking(true).unwrap();
                connections.push(Peer::over(stream));
            }
            connections.retain_mut(|connection| {
                loop {
                    match connection.read_frame() {
                        Ok(frame) => self.take_notice(&frame),
                        Err(error) => break error.kind() == ErrorKind::WouldBlock,
                    }
                }
            });
        }
    }

    fn take_notice(&self, frame: &[u8]) {
        let mut values = serde_json::Deserializer::from_slice(&frame[8..]).into_iter::<Value>();
        let header = values.next().unwrap().unwrap();
        assert_eq!(header["code"], 1008);
        let number = |key| Some(header["extFields"][key].as_str()?.parse().unwrap());
        let (epoch, master) = (number("masterEpoch").unwrap(), number("masterBrokerId"));
        self.history.lock().unwrap().note_master(epoch, master);
        self.counts.notices.fetch_add(1, Relaxed);
    }
}

fn number(answer: &Answer, key: &str) -> Option<i64> {
    field(answer, key).map(|text| text.parse().unwrap())
}

/// Java writes the ids of a member group as bare keys.
fn with_quoted_ids(body: &str) -> String {
    let quote = |text: String, id| text.replace(&format!("{id}:\""), &format!("\"{id}\":\""));
    (1..=3).fold(body.to_owned(), quote)
}

/// Sends the heartbeats of all living brokers to one controller.
pub(super) fn send_heartbeats(node: usize, groups: &[Group], done: &AtomicBool) {
    let brokers = groups
        .iter()
        .flat_map(|group| (0..3).map(move |at| (group, &group.members[at], &group.is_dead[at])));
    let mut brokers: Vec<_> = brokers.map(|broker| (broker, None::<TcpStream>)).collect();
    while !done.load(Relaxed) {
        sleep(3 * PAUSE);
        for ((group, member, is_dead), connection) in &mut brokers {
            let old = connection.take();
            if is_dead.load(Relaxed) {
                *connection = old.filter(|_| group.dies_silently.load(Relaxed));
                continue;
            }
            let connect = || TcpStream::connect_timeout(&controller_address(node), CONNECT_TIMEOUT);
            let Some(mut stream) = old.or_else(|| connect().ok()) else {
                continue;
            };
            stream.set_write_timeout(Some(CONNECT_TIMEOUT)).unwrap();
            // The offsets say nothing about the set, so a broker outside it often has the highest.
            let heartbeat = Request::new(904)
                .with("clusterName", "c")
                .with("brokerName", &member.name)
                .with("brokerId", &member.id.to_string())
                .with("brokerAddr", &member.address.to_string())
                .with("maxOffset", &member.id.to_string())
                .with("heartbeatTimeoutMills", "2000");
            let sent = stream.write_all(&oneway(heartbeat).json_frame());
            *connection = sent.is_ok().then_some(stream);
        }
    }
}

/// Claims the first id of ever new groups, and lists those that were acknowledged. Nothing later
/// changes these groups, so the loss of any one entry of the log shows at the end.
pub(super) fn claim_groups(rng: Rng, claimed: &Mutex<Vec<String>>, done: &AtomicBool) {
    let mut client = Client { node: 0, rng };
    for number in (0..MAX_CLAIMS).cycle().take_while(|_| !done.load(Relaxed)) {
        sleep(PAUSE);
        let member = Member::at(&format!("k{number}"), 1, (ip_of(BROKERS), 1).into());
        let answer = client.ask(&member.claim_id());
        if answer.is_some_and(|answer| answer.code == 0) {
            claimed.lock().unwrap().push(member.name);
        }
    }
}

/// Returns whether the node responded as the leader.
pub(super) fn check_claims(node: usize, claimed: &[String]) -> bool {
    claimed.chunks(200).all(|names| {
        let request = Request::new(1006).with_bytes(serde_json::to_string(names).unwrap());
        let Some(answer) = ask(node, &request).filter(|answer| answer.code == 0) else {
            return false;
        };
        let body: Value = serde_json::from_str(body_text(&answer)).unwrap();
        for name in names {
            let is_known = body["replicasInfoTable"].get(name).is_some();
            assert!(is_known, "the acknowledged group {name} was lost");
        }
        true
    })
}
