//! A scripted broker for `drain --wait`. Its state depends on the number of the round, never on time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use serde_json::{Value, json};

use super::run;
use crate::silent::typed;
use crate::views::register;
use testkit::harness::{Ended, Server};
use testkit::mock::{accept_at, response_with, serve};
use testkit::peer::Peer;
use testkit::requests::{Broker, SECOND_BROKER};

pub(super) const TOPICS: [&str; 4] = ["orders", "unread", "empty", "%RETRY%flaky"];
/// Queue 0 has the messages 10 to 29, and queue 1 has 0 to 4.
pub(super) const STATS: &str = r#"{"offsetTable":{{"brokerName":"ba","queueId":1,"topic":"t"}:{"lastUpdateTimestamp":9,"maxOffset":5,"minOffset":0},{"brokerName":"ba","queueId":0,"topic":"t"}:{"lastUpdateTimestamp":9,"maxOffset":30,"minOffset":10}},"topicPutTps":0.0}"#;
pub(super) const CAUGHT_UP: &str = r#""orders@billing":{0:30,1:5}"#;
/// Each round begins with this request.
const GET_ALL_CONSUMER_OFFSET: i64 = 43;

/// The state of the broker in one round.
pub(super) struct State {
    pub(super) log_end: u64,
    /// Members of `offsetTable`.
    pub(super) offsets: &'static str,
    pub(super) stats: &'static str,
    /// The topics that the master lists.
    pub(super) topics: &'static [&'static str],
    /// The end of the queue of prepared transactional messages.
    pub(super) prepared: u64,
    /// The value of `namesrvAddr`.
    pub(super) servers: &'static str,
    /// Further entries of the runtime information.
    pub(super) status: &'static [(&'static str, &'static str)],
    /// Bodies that take precedence, by request code and ext fields.
    pub(super) bodies: fn(i64, &Value) -> Option<String>,
}

pub(super) const IDLE: State = State {
    log_end: 1000,
    offsets: CAUGHT_UP,
    stats: STATS,
    topics: &TOPICS,
    prepared: 0,
    servers: "",
    status: &[],
    bodies: |_, _| None,
};

pub(super) struct Scene {
    pub(super) server: Server,
    pub(super) rounds: Arc<AtomicU64>,
    pub(super) connections: Arc<AtomicU64>,
    addr: String,
    brokers: [Peer; 2],
}

impl Scene {
    pub(super) fn new(
        server: Server,
        script: impl Fn(u64) -> State + Send + Sync + 'static,
    ) -> Self {
        let counters = [(); 2].map(|()| Arc::new(AtomicU64::new(0)));
        let [rounds, connections] = counters.clone();
        let addr = accept_at(1, move |peer| {
            let ([rounds, connections], mut state) = (&counters, None);
            connections.fetch_add(1, SeqCst);
            serve(peer, |request, _| {
                let step = u64::from(request["code"] == GET_ALL_CONSUMER_OFFSET);
                let state = state.get_or_insert_with(|| script(rounds.fetch_add(step, SeqCst)));
                Some(respond(request, state))
            });
        })
        .to_string();
        Self {
            brokers: register_at(&server, &addr),
            addr,
            server,
            rounds,
            connections,
        }
    }

    pub(super) fn with_topic(mut self, topic: &str) -> Self {
        let (name, addr) = ("ba", &*self.addr);
        let request = Broker { name, addr }.register(2, &[&TOPICS[..], &[topic]].concat());
        assert_eq!(self.brokers[0].ask(&request).code, 0);
        self
    }

    pub(super) fn register_ordered(&mut self, topic: &str) {
        let topics = typed(&TOPICS.map(|name| (name, name == topic, "NORMAL")));
        let (name, addr) = ("ba", &*self.addr);
        let request = Broker { name, addr }.register_body(topics);
        assert_eq!(self.brokers[0].ask(&request).code, 0);
    }

    /// Accepts the topics that no group of the scene reads.
    pub(super) fn wait(&self, options: &str) -> Ended {
        let command = format!("drain ba --wait --accept unread,%RETRY%flaky {options}");
        run(&command, &[&self.server])
    }
}

pub(super) fn register_at(server: &Server, addr: &str) -> [Peer; 2] {
    let brokers = [Broker { name: "ba", addr }, SECOND_BROKER];
    brokers.map(|broker| register(server.connect(), broker, &TOPICS))
}

pub(super) fn respond(request: &Value, state: &State) -> Vec<u8> {
    let mut table = json!({"table": {
        "commitLogMaxOffset": state.log_end.to_string(),
        "scheduleMessageOffset_3": "6,6",
        "timerCongestNum": "0",
    }});
    for (key, value) in state.status {
        table["table"][key] = json!(value);
    }
    let topic = request["extFields"]["topic"].as_str();
    let code = request["code"].as_i64().unwrap();
    let (code, body) = match (code, topic) {
        _ if let Some(body) = (state.bodies)(code, &request["extFields"]) => (0, body),
        (21, _) => {
            let topics = state.topics.iter().map(|topic| (*topic, json!({})));
            (
                0,
                json!({"topicConfigTable": Value::from_iter(topics)}).to_string(),
            )
        }
        (203, _) => (206, String::new()),
        (28, _) => (0, table.to_string()),
        (43, _) => (0, format!("{{\"offsetTable\":{{{}}}}}", state.offsets)),
        (26, _) => (0, format!("namesrvAddr={}\n", state.servers)),
        (30 | 31, _) => (0, String::new()),
        (202, Some("deleted")) => (17, String::new()),
        (202, Some("empty" | "SCHEDULE_TOPIC_XXXX")) => (0, r#"{"offsetTable":{}}"#.to_owned()),
        (202, _) => (0, state.stats.to_owned()),
        _ => (3, String::new()),
    };
    let offset = match (request["code"] == 30, topic) {
        (is_end, Some("RMQ_SYS_TRANS_HALF_TOPIC")) => state.prepared * u64::from(is_end),
        // A queue that is not listed has the messages 1 to 8.
        (true, _) => 9,
        (false, _) => 1,
    };
    let ext = json!({"offset": offset.to_string()});
    response_with(request, json!({"code": code, "extFields": ext}), body)
}
