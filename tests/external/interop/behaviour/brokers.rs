//! Stand-ins for brokers, which note where each message is sent and who pulls from each queue.
//!
//! The consumer group `RUN-N` has one real member. The brokers list two more around it, so that it is
//! member number N. So the three groups of a run show the assignment of one group with three members.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use testkit::mock::{listen, response_with};

const MEMBERS: usize = 3;

const SEND_MESSAGE: i64 = 10;
const PULL_MESSAGE: i64 = 11;
const QUERY_CONSUMER_OFFSET: i64 = 14;
const HEART_BEAT: i64 = 34;
const GET_CONSUMER_LIST_BY_GROUP: i64 = 38;
const SEND_MESSAGE_V2: i64 = 310;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Queue {
    topic: String,
    broker: String,
    id: String,
}

/// The requests of one run.
#[derive(Default)]
pub(super) struct Seen {
    /// By topic and key.
    pub(super) sent: BTreeMap<(String, String), Queue>,
    /// The members that have pulled from each queue.
    pub(super) pulled: BTreeMap<Queue, BTreeSet<usize>>,
}

#[derive(Default)]
struct State {
    runs: BTreeMap<String, Seen>,
    /// The client id of each consumer group's real member.
    members: BTreeMap<String, String>,
    heartbeats: BTreeSet<Vec<u8>>,
}

#[derive(Default)]
pub(super) struct Brokers(Arc<Mutex<State>>);

impl Brokers {
    /// Starts a broker, which listens until the tests end.
    pub(super) fn add(&self, name: &str) -> SocketAddr {
        let (state, name) = (Arc::clone(&self.0), name.to_owned());
        listen(move |header, frame| {
            let response = state.lock().unwrap().respond(&name, header, frame);
            Some(response.unwrap_or_default())
        })
    }

    pub(super) fn pulled_queues(&self, run: &str) -> usize {
        let state = self.0.lock().unwrap();
        state.runs.get(run).map_or(0, |seen| seen.pulled.len())
    }

    pub(super) fn take(&self, run: &str) -> Seen {
        self.0.lock().unwrap().runs.remove(run).unwrap()
    }
}

impl State {
    fn respond(&mut self, broker: &str, header: &Value, frame: &[u8]) -> Option<Vec<u8>> {
        let header_len = u32::from_be_bytes(frame[4..8].try_into().unwrap());
        let body = &frame[8 + header_len as usize..];
        let field = |name: &str| match &header["extFields"][name] {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let queue = |topic, id| Queue {
            topic: field(topic),
            broker: broker.to_owned(),
            id: field(id),
        };
        let (mut code, mut ext, mut text) = (0, json!({}), String::new());
        match header["code"].as_i64().unwrap() {
            request @ (SEND_MESSAGE | SEND_MESSAGE_V2) => {
                let (run, queue) = match request {
                    SEND_MESSAGE => (field("producerGroup"), queue("topic", "queueId")),
                    _ => (field("a"), queue("b", "e")),
                };
                ext = json!({"msgId": "0".repeat(32), "queueId": queue.id, "queueOffset": "0"});
                let key = (queue.topic.clone(), String::from_utf8_lossy(body).into());
                self.runs.entry(run).or_default().sent.insert(key, queue);
            }
            PULL_MESSAGE => {
                let group = field("consumerGroup");
                let (run, member) = run_and_member(&group);
                let pulled = &mut self.runs.entry(run.to_owned()).or_default().pulled;
                let members = pulled.entry(queue("topic", "queueId")).or_default();
                members.insert(member);
                // A broker holds the pull until it has a message.
                return None;
            }
            QUERY_CONSUMER_OFFSET => ext = json!({"offset": "0"}),
            // Consumers send one to each broker for each topic. Parsing all would take most of the time.
            HEART_BEAT if self.heartbeats.insert(body.to_vec()) => {
                let client: Value = serde_json::from_slice(body).unwrap();
                let text = |value: &Value| value.as_str().unwrap().to_owned();
                for consumer in client["consumerDataSet"].as_array().into_iter().flatten() {
                    let id = text(&client["clientID"]);
                    self.members.insert(text(&consumer["groupName"]), id);
                }
            }
            GET_CONSUMER_LIST_BY_GROUP => match self.members_of(&field("consumerGroup")) {
                Some(ids) => text = json!({"consumerIdList": ids}).to_string(),
                None => code = 1,
            },
            _ => {}
        }
        let is_oneway = header["flag"].as_i64().unwrap() & 2 != 0;
        let fields = json!({"code": code, "extFields": ext, "language": "JAVA", "version": 479});
        (!is_oneway).then(|| response_with(header, fields, text))
    }

    /// Clients sort the ids. Theirs lie between `!` and `~`.
    fn members_of(&self, group: &str) -> Option<Vec<String>> {
        let (_, member) = run_and_member(group);
        let before = (0..member).map(|n| format!("!{n}"));
        let after = (member + 1..MEMBERS).map(|n| format!("~{n}"));
        let own = self.members.get(group)?.clone();
        Some(before.chain([own]).chain(after).collect())
    }
}

fn run_and_member(group: &str) -> (&str, usize) {
    let (run, member) = group.rsplit_once('-').unwrap();
    (run, member.parse().unwrap())
}
