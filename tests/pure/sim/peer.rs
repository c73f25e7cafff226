//! The requests of the simulation, as values for the auditor and as frames of a Java peer.

use testkit::request::{Body, QueueSpec, RegisterSpec, Request, TopicSpec, VersionSpec, topic};
use testkit::requests::{get_kv, put_kv};

/// Namespace of all key-value pairs of the simulation.
pub(crate) const NAMESPACE: &str = "N";

/// The identity that a broker registers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) cluster: String,
    pub(crate) name: String,
    pub(crate) id: i64,
    pub(crate) addr: String,
}

/// The queues of a topic on one broker name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Queue {
    pub(crate) read: i32,
    pub(crate) write: i32,
    pub(crate) perm: i32,
}

/// REGISTER_BROKER (103)
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Register {
    pub(crate) who: Identity,
    /// State version and counter of the DataVersion.
    pub(crate) version: (i64, i64),
    pub(crate) topics: Vec<(String, Queue)>,
    /// `enableActingMaster`: missing or false.
    pub(crate) acting: Option<bool>,
    pub(crate) timeout_ms: Option<i64>,
}

/// A request.
#[derive(Clone, Debug)]
pub(crate) enum Ask {
    Register(Register),
    /// These two are refused: one has no cluster, the other a wrong checksum.
    Nameless(Register),
    Corrupt(Register),
    Unregister(Identity),
    Heartbeat(Identity),
    Version(Identity, (i64, i64)),
    Route {
        topic: String,
        legacy: bool,
    },
    Members(String),
    ClusterInfo,
    Value(String),
    Put(String, String),
    Wipe(String),
    Add(String),
    DeleteTopic {
        topic: String,
        cluster: Option<String>,
    },
    RegisterTopic {
        topic: String,
        name: String,
        queue: Queue,
    },
}

impl Ask {
    /// Whether the request must go to the writer.
    pub(crate) fn is_command(&self) -> bool {
        matches!(
            self,
            Self::Register(_)
                | Self::Unregister(_)
                | Self::Put(..)
                | Self::Wipe(_)
                | Self::Add(_)
                | Self::DeleteTopic { .. }
                | Self::RegisterTopic { .. }
        )
    }

    /// The frame.
    pub(crate) fn frame(&self, opaque: i32, oneway: bool) -> Vec<u8> {
        let mut request = self.request();
        (request.opaque, request.oneway) = (opaque, oneway);
        // Both encodings of the header have the same meaning.
        if opaque % 5 == 0 {
            request.binary_frame()
        } else {
            request.json_frame()
        }
    }

    fn request(&self) -> Request {
        match self {
            Self::Register(r) => r.request(),
            Self::Nameless(r) => r.request().without("clusterName"),
            Self::Corrupt(r) => r.request().with("bodyCrc32", "1"),
            Self::Unregister(who) => who.request(104),
            Self::Heartbeat(who) => who.request(904),
            Self::Version(who, version) => {
                let body = Body::DataVersion(spec(*version));
                who.request(322).with_body(body)
            }
            Self::Route { topic, legacy } => {
                let version = if *legacy { 317 } else { 479 };
                Request::new(105).with("topic", topic).with_version(version)
            }
            Self::Members(name) => {
                let request = Request::new(901).with("brokerName", name);
                request.with("clusterName", "C")
            }
            Self::ClusterInfo => Request::new(106),
            Self::Value(key) => get_kv(NAMESPACE, key),
            Self::Put(key, value) => put_kv(NAMESPACE, key, value),
            Self::Wipe(name) => Request::new(205).with("brokerName", name),
            Self::Add(name) => Request::new(327).with("brokerName", name),
            Self::DeleteTopic { topic, cluster } => {
                let request = Request::new(216).with("topic", topic);
                match cluster {
                    Some(cluster) => request.with("clusterName", cluster),
                    None => request,
                }
            }
            Self::RegisterTopic { topic, name, queue } => {
                let queue = QueueSpec {
                    broker: name.clone(),
                    read: queue.read,
                    write: queue.write,
                    perm: queue.perm,
                    sys_flag: 0,
                };
                let body = Body::Route(vec![queue]);
                Request::new(217).with("topic", topic).with_body(body)
            }
        }
    }
}

impl Identity {
    /// Cluster, address and name, which identify a live broker.
    pub(crate) fn place(&self) -> (String, String, String) {
        (self.cluster.clone(), self.addr.clone(), self.name.clone())
    }

    /// `haServerAddr` of this broker.
    pub(crate) fn ha_server_addr(&self) -> String {
        format!("{}:ha", self.addr)
    }

    fn request(&self, code: i32) -> Request {
        Request::new(code)
            .with("brokerName", &self.name)
            .with("brokerAddr", &self.addr)
            .with("clusterName", &self.cluster)
            .with("brokerId", &self.id.to_string())
    }
}

impl Register {
    fn request(&self) -> Request {
        let mut request = self
            .who
            .request(103)
            .with("haServerAddr", &self.who.ha_server_addr());
        if let Some(acting) = self.acting {
            request = request.with("enableActingMaster", &acting.to_string());
        }
        if let Some(timeout) = self.timeout_ms {
            request = request.with("heartbeatTimeoutMillis", &timeout.to_string());
        }
        let topics = self.topics.iter().map(|(name, queue)| TopicSpec {
            read: queue.read,
            write: queue.write,
            perm: queue.perm,
            ..topic(name)
        });
        request.body = Body::Register(RegisterSpec {
            topics: topics.collect(),
            data_version: Some(spec(self.version)),
            ..RegisterSpec::new(&[], 0)
        });
        request
    }
}

/// The timestamp grows with the counter, as in real brokers.
pub(crate) fn spec((state, counter): (i64, i64)) -> VersionSpec {
    VersionSpec {
        state,
        counter,
        timestamp: Some(1000 + counter),
    }
}
