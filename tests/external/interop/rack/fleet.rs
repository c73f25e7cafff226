//! 5,000 simulated brokers in 100 clusters. Each cluster has one broker name in each of 25 racks.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use testkit::mock::{listen, response_with};
use testkit::peer::Peer;
use testkit::ports::refusing_address;
use testkit::request::Request;
use testkit::requests::Broker;

const CLUSTERS: usize = 100;
const RACKS: usize = 25;
const TOPICS_OF_CLUSTER: usize = 20;
/// So many brokers register at once.
const BATCH: usize = 200;
const REGISTRATION_PERIOD: Duration = Duration::from_secs(30);
/// The rack whose masters respond to `namesrv drain`.
pub(super) const RACK: &str = "rack-00";

pub(super) struct Simulated {
    pub(super) name: String,
    pub(super) id: usize,
    pub(super) zone: String,
    registration: Vec<u8>,
    unregistration: Vec<u8>,
    servers: [SocketAddr; 2],
    /// Empty while the broker is down.
    connections: Vec<Peer>,
    sent_at: Instant,
}

#[derive(Clone, Copy)]
pub(super) enum Action {
    Start,
    Register,
    Stop,
    Kill,
}

/// All brokers send before any waits for its responses, because a round trip is slow on a busy machine.
fn act<'a>(action: Action, brokers: impl IntoIterator<Item = &'a mut Simulated>) {
    let mut brokers = Vec::from_iter(brokers);
    for broker in &mut brokers {
        match action {
            Action::Start => broker.connections = broker.servers.map(Peer::connect).into(),
            Action::Kill => broker.connections.clear(),
            Action::Register | Action::Stop => {}
        }
        let frame = match action {
            Action::Stop => &broker.unregistration,
            _ => &broker.registration,
        };
        broker.connections.iter_mut().for_each(|it| it.send(frame));
        broker.sent_at = Instant::now();
    }
    for broker in brokers {
        for server in &mut broker.connections {
            assert_eq!(server.answer().1.code, 0);
        }
        if matches!(action, Action::Stop) {
            broker.connections.clear();
        }
    }
}

fn register_due(brokers: &mut [Simulated]) {
    let is_due = |it: &&mut Simulated| it.sent_at.elapsed() >= REGISTRATION_PERIOD;
    let mut due = Vec::from_iter(brokers.iter_mut().filter(is_due));
    for batch in due.chunks_mut(BATCH) {
        act(Action::Register, batch.iter_mut().map(|it| &mut **it));
    }
}

/// The running brokers register periodically until this is dropped.
pub(super) struct Fleet(Arc<Mutex<Vec<Simulated>>>);

impl Fleet {
    pub(super) fn start(servers: [SocketAddr; 2]) -> Self {
        let closed_port = refusing_address().port();
        let mut brokers = Vec::new();
        for cluster in 0..CLUSTERS {
            for (rack, id) in (0..RACKS).flat_map(|rack| [(rack, 0), (rack, 1)]) {
                brokers.push(broker(cluster, rack, id, closed_port, servers));
            }
        }
        for first in (0..brokers.len()).step_by(BATCH) {
            act(Action::Start, &mut brokers[first..first + BATCH]);
            register_due(&mut brokers);
        }
        let brokers = Arc::new(Mutex::new(brokers));
        let running = Arc::downgrade(&brokers);
        thread::spawn(move || {
            while let Some(all) = running.upgrade() {
                register_due(&mut all.lock().unwrap());
                thread::sleep(Duration::from_millis(200));
            }
        });
        Self(brokers)
    }

    pub(super) fn apply(&self, action: Action, is_chosen: impl Fn(&Simulated) -> bool) {
        let mut all = self.0.lock().unwrap();
        act(action, all.iter_mut().filter(|it| is_chosen(it)));
    }
}

/// In every second cluster, the slaves are in a zone of their own, so they outlive their masters' rack.
fn broker(
    cluster: usize,
    rack: usize,
    id: usize,
    closed_port: u16,
    servers: [SocketAddr; 2],
) -> Simulated {
    let name = format!("broker-{cluster}-{rack}");
    let zone = match (id, cluster % 2) {
        (1, 1) => "standby".to_owned(),
        _ => format!("rack-{rack:02}"),
    };
    let topics = (0..TOPICS_OF_CLUSTER).map(|topic| format!("topic-{cluster}-{topic}"));
    let topics = Vec::from_iter(topics.chain([name.clone()]));
    let addr = if zone == RACK && id == 0 {
        let topics = topics.clone();
        listen(move |request, _| Some(respond_as_idle(request, &topics, servers))).to_string()
    } else {
        format!("127.{}.{cluster}.{}:{closed_port}", 1 + id, 1 + rack)
    };
    let broker = Broker {
        name: &name,
        addr: &addr,
    };
    let placed = |request: Request| {
        request
            .set("clusterName", &format!("cluster-{cluster}"))
            .set("brokerId", &id.to_string())
            .set("__ZONE_NAME", &zone)
    };
    let topics = Vec::from_iter(topics.iter().map(String::as_str));
    Simulated {
        registration: placed(broker.register(1, &topics)).json_frame(),
        unregistration: placed(broker.unregister()).json_frame(),
        name,
        id,
        zone,
        servers,
        connections: Vec::new(),
        sent_at: Instant::now(),
    }
}

/// The response of a master without messages or consumers.
fn respond_as_idle(request: &Value, topics: &[String], [a, b]: [SocketAddr; 2]) -> Vec<u8> {
    const GET_ALL_TOPIC_CONFIG: i64 = 21;
    const GET_BROKER_CONFIG: i64 = 26;
    const GET_BROKER_RUNTIME_INFO: i64 = 28;
    const GET_MAX_OFFSET: i64 = 30;
    const GET_MIN_OFFSET: i64 = 31;
    const GET_ALL_CONSUMER_OFFSET: i64 = 43;
    const GET_TOPIC_STATS_INFO: i64 = 202;
    const REQUEST_CODE_NOT_SUPPORTED: i32 = 3;

    let (code, body) = match request["code"].as_i64().unwrap() {
        GET_ALL_TOPIC_CONFIG => {
            let topics = Value::from_iter(topics.iter().map(|it| (it, json!({}))));
            (0, json!({"topicConfigTable": topics}).to_string())
        }
        GET_BROKER_CONFIG => (0, format!("namesrvAddr={a};{b}\n")),
        GET_BROKER_RUNTIME_INFO => (0, json!({"table": {"commitLogMaxOffset": "0"}}).to_string()),
        GET_MAX_OFFSET | GET_MIN_OFFSET => (0, String::new()),
        GET_ALL_CONSUMER_OFFSET | GET_TOPIC_STATS_INFO => {
            (0, json!({"offsetTable": {}}).to_string())
        }
        _ => (REQUEST_CODE_NOT_SUPPORTED, String::new()),
    };
    let header = json!({"code": code, "extFields": {"offset": "0"}});
    response_with(request, header, body)
}
