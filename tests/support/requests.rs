//! The requests of these tests, short.

use std::collections::BTreeMap;
use std::env;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha1::Sha1;

use crate::answer::Answer;
use crate::peer::Peer;
use crate::request::{Body, RegisterSpec, Request};

pub const REGISTER: i32 = 103;
pub const UNREGISTER: i32 = 104;
pub const ROUTE: i32 = 105;
pub const CLUSTER_INFO: i32 = 106;
pub const HEARTBEAT: i32 = 904;

/// A broker for the tests, the only member of its group.
#[derive(Clone, Copy, Debug)]
pub struct Broker<'a> {
    pub name: &'a str,
    pub addr: &'a str,
}

pub const BROKER: Broker<'_> = Broker {
    name: "ba",
    addr: "10.0.0.1:10911",
};
pub const SECOND_BROKER: Broker<'_> = Broker {
    name: "bb",
    addr: "10.0.0.2:10911",
};

impl Broker<'_> {
    fn request(&self, code: i32) -> Request {
        Request::new(code)
            .with("brokerName", self.name)
            .with("brokerAddr", self.addr)
            .with("clusterName", "c")
            .with("brokerId", "0")
    }

    /// Registers these topics. Increase `counter` with each change.
    pub fn register(&self, counter: i64, topics: &[&str]) -> Request {
        self.register_body(Body::Register(RegisterSpec::new(topics, counter)))
    }

    /// Registers with any body.
    pub fn register_body(&self, body: Body) -> Request {
        self.request(REGISTER)
            .with("haServerAddr", "10.9.9.9:10912")
            .with_body(body)
    }

    pub fn unregister(&self) -> Request {
        self.request(UNREGISTER)
    }

    pub fn heartbeat(&self) -> Request {
        self.request(HEARTBEAT)
    }
}

pub fn route(topic: &str) -> Request {
    Request::new(ROUTE).with("topic", topic)
}

/// The frame of a route request from EMQX's Erlang client.
pub fn erlang_route(topic: &str) -> Vec<u8> {
    let header = format!(
        r#"{{"code":{ROUTE},"extFields":{{"topic":"{topic}"}},"flag":0,"language":"ERLANG","opaque":1,"version":401}}"#
    );
    let lengths = [4 + header.len(), header.len()].map(|len| (len as u32).to_be_bytes());
    [lengths.as_flattened(), header.as_bytes()].concat()
}

/// Signs a request as `AclClientRPCHook` does.
pub fn signed(request: Request, access_key: &str, secret_key: &str) -> Request {
    let request = request.with("AccessKey", access_key);
    let mut mac = Hmac::<Sha1>::new_from_slice(secret_key.as_bytes()).unwrap();
    let values: BTreeMap<_, _> = request.ext.iter().cloned().collect();
    for value in values.values() {
        mac.update(value.as_bytes());
    }
    mac.update(&request.body_bytes());
    let signature = STANDARD.encode(mac.finalize().into_bytes());
    request.with("Signature", &signature)
}

pub fn oneway(mut request: Request) -> Request {
    request.oneway = true;
    request
}

pub fn put_kv(namespace: &str, key: &str, value: &str) -> Request {
    Request::new(100)
        .with("namespace", namespace)
        .with("key", key)
        .with("value", value)
}

pub fn get_kv(namespace: &str, key: &str) -> Request {
    Request::new(101)
        .with("namespace", namespace)
        .with("key", key)
}

pub fn delete_kv(namespace: &str, key: &str) -> Request {
    Request::new(102)
        .with("namespace", namespace)
        .with("key", key)
}

pub fn update_settings(text: &str) -> Request {
    Request::new(318).with_bytes(text)
}

/// The answer to a master whose registration was accepted.
pub fn accepted() -> Answer {
    Answer::success().ext(&[])
}

/// The answer to a 105 for a topic that no broker has.
pub fn no_route(topic: &str) -> Answer {
    Answer::failure(
        17,
        &format!(
            "No topic route info in name server for the topic: {topic}\nSee \
             https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details."
        ),
    )
}

/// The answer to a 105 for a topic of only this broker.
pub fn route_of(broker: Broker<'_>) -> Answer {
    let (name, addr) = (broker.name, broker.addr);
    Answer::success().body(format!(
        "{{\"brokerDatas\":[{{\"brokerAddrs\":{{\"0\":\"{addr}\"}},\"brokerName\":\"{name}\",\
         \"cluster\":\"c\",\"enableActingMaster\":false}}],\"filterServerTable\":{{}},\
         \"queueDatas\":[{{\"brokerName\":\"{name}\",\"perm\":6,\"readQueueNums\":8,\
         \"topicSysFlag\":0,\"writeQueueNums\":8}}]}}"
    ))
}

/// The answer to a 101 for a key with this value.
pub fn value(text: &str) -> Answer {
    Answer::success().ext(&[("value", text)])
}

/// The answer when a queue is full.
pub fn busy() -> Answer {
    Answer::failure(2, "[OVERLOAD]system busy, start flow control for a while")
}

/// Many brokers. `LARGE_BROKERS=5000` makes it a cluster of 48,000 topics:
/// `LARGE_BROKERS=5000 cargo test --release --test server -- --ignored large_tables first_answer --nocapture`.
pub struct Large {
    pub topics: Vec<String>,
    pub last_broker: String,
}

impl Large {
    pub fn register(peer: &mut Peer) -> Self {
        let count = env::var("LARGE_BROKERS").map_or(100, |text| text.parse().unwrap());
        let mut large = Self {
            topics: Vec::new(),
            last_broker: String::new(),
        };
        for number in 0..count {
            // Ten brokers have the same topics, as in real clusters.
            if number % 10 == 0 {
                let topics = (0..96).map(|topic| format!("topic-{number}-{topic}"));
                large.topics.extend(topics);
            }
            let own = &large.topics[large.topics.len() - 96..];
            let topics: Vec<&str> = own.iter().map(String::as_str).collect();
            let (name, addr) = (format!("broker-{number}"), format!("10.0.0.1:{number}"));
            let broker = Broker {
                name: &name,
                addr: &addr,
            };
            // The registration of all brokers may take minutes.
            let register = broker.register(1, &topics);
            let register = register.with("heartbeatTimeoutMillis", "3600000");
            assert_eq!(peer.ask(&register), accepted());
            large.last_broker = name;
        }
        large
    }
}
