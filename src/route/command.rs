//! The commands that change the tables, and their outcomes.
//!
//! Commands and outcomes contain values, never encoded bytes. The outcome of a command goes back to
//! the connection that sent it, whose session turns it into a response. If the connection has ended,
//! the outcome is dropped.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;

use super::Name;
use super::liveness::Live;
use crate::wire::model::QueueShape;
use crate::wire::register::RegisterBody;

/// The request that a command comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    pub core: usize,
    /// The connection. Numbers are never used twice.
    pub conn: u64,
    /// Code of the request.
    pub code: i32,
    /// `opaque` of the request, for the response.
    pub opaque: i32,
    /// Whether the request wants no response.
    pub oneway: bool,
}

/// A command with its origin.
#[derive(Debug)]
pub struct Envelope {
    pub origin: Origin,
    pub command: Command,
}

/// A change of the tables.
#[derive(Debug)]
pub enum Command {
    /// REGISTER_BROKER (103)
    Register(Box<Registration>),
    /// UNREGISTER_BROKER (104)
    Unregister(Unregistration),
    /// The connection has ended. This is its last command.
    Gone {
        /// This server's delay may have caused the close, so the broker may be alive.
        follows_delay: bool,
    },
    /// DELETE_TOPIC_IN_NAMESRV (216): deletes a topic, or only its queues in one cluster.
    DeleteTopic {
        topic: String,
        /// `clusterName`, when not empty
        cluster: Option<String>,
    },
    /// REGISTER_TOPIC_IN_NAMESRV (217)
    RegisterTopic {
        topic: String,
        /// Broker names and their queues.
        queues: Vec<(String, QueueShape)>,
    },
    /// WIPE_WRITE_PERM_OF_BROKER (205) and ADD_WRITE_PERM_OF_BROKER (327)
    SetWritePerm {
        broker_name: String,
        /// True grants read and write permission. False removes the write permission.
        add: bool,
    },
    /// A change of the key-value tables or the settings. It takes effect only after a file has been
    /// written.
    Persist(Change),
}

impl Command {
    /// Memory that the command uses while it waits for the writer.
    pub(crate) fn size_bytes(&self) -> usize {
        let optional = |text: &Option<String>| text.as_ref().map_or(0, String::len);
        match self {
            Self::Register(registration) => registration.body.size_bytes(),
            Self::RegisterTopic { topic, queues } => {
                let names: usize = queues.iter().map(|(name, _)| name.len()).sum();
                topic.len() + names + size_of_val(queues.as_slice())
            }
            Self::Unregister(who) => {
                optional(&who.cluster) + optional(&who.broker_name) + optional(&who.broker_addr)
            }
            Self::DeleteTopic { topic, cluster } => topic.len() + optional(cluster),
            Self::SetWritePerm { broker_name, .. } => broker_name.len(),
            Self::Persist(change) => change.size_bytes(),
            Self::Gone { .. } => 0,
        }
    }
}

/// A change that is written to a file.
#[derive(Clone, Debug)]
pub enum Change {
    /// PUT_KV_CONFIG (100) and DELETE_KV_CONFIG (102)
    Kv(KvChange),
    /// UPDATE_NAMESRV_CONFIG (318): the body. It is checked against the settings at the time when
    /// it is applied.
    Settings(Bytes),
}

/// A change of the key-value tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KvChange {
    pub namespace: String,
    pub key: String,
    /// `None` deletes the key.
    pub value: Option<String>,
}

impl Change {
    /// Memory that the change uses while it waits.
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            Self::Settings(body) => body.len(),
            Self::Kv(kv) => {
                let value_bytes = kv.value.as_ref().map_or(0, String::len);
                kv.namespace.len() + kv.key.len() + value_bytes
            }
        }
    }
}

/// The names, address and id that a broker registers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// `clusterName`
    pub cluster: String,
    /// `brokerName`
    pub broker_name: String,
    /// `brokerAddr`. It is kept as text.
    pub broker_addr: String,
    /// `brokerId`. 0 is the master; negative ids are allowed.
    pub broker_id: i64,
}

#[derive(Clone, Debug)]
pub struct Registration {
    pub identity: Identity,
    /// `haServerAddr`
    pub ha_server_addr: Option<String>,
    /// `__ZONE_NAME` in the ext fields.
    pub zone_name: Option<String>,
    /// `enableActingMaster`. Brokers before 5.0 do not send it, which is different from false.
    pub enable_acting_master: Option<bool>,
    /// `heartbeatTimeoutMillis`. The default is 120,000.
    pub heartbeat_timeout_ms: Option<i64>,
    /// Topics, version, mappings and filter servers.
    pub body: RegisterBody,
    /// Recognises the same registration if it is sent again. `None` if it must go to the writer
    /// again.
    pub digest: Option<RegistrationDigest>,
}

/// Two registrations of one connection are the same if these values are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegistrationDigest {
    /// Digest of the ext fields and the body, made with secret keys.
    pub hash: u128,
    pub format: BodyFormat,
}

/// Versions for which the body of a registration has the same meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyFormat {
    /// Below 37: the body is a `TopicConfigSerializeWrapper`.
    Bare,
    /// 37 to 412.
    V4,
    /// From 413: a compressed body also has static mappings.
    V5,
}

/// The fields of an unregistration (104). A missing field matches no broker. `brokerId` is ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unregistration {
    /// `clusterName`
    pub cluster: Option<String>,
    /// `brokerName`
    pub broker_name: Option<String>,
    /// `brokerAddr`
    pub broker_addr: Option<String>,
}

/// The result of a command.
#[derive(Debug)]
pub enum Outcome {
    Done,
    /// The request has succeeded, but has changed nothing.
    Unchanged,
    /// Applied. The response has this remark.
    DoneWithRemark(String),
    Registered(Registered),
    /// Another broker has the same id and a higher state version. The registration succeeds, but
    /// its response names no master.
    Conflict(Identity),
    /// The registration was refused, and nothing has changed.
    Refused(Identity, Refusal),
    /// Number of topics whose write permission was set or removed, with the name of its field in
    /// the response.
    Count {
        key: &'static str,
        count: usize,
        is_change: bool,
    },
    /// Nothing has changed. Code and remark of the response.
    Failed(i32, Cow<'static, str>),
}

/// Why a registration was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The first registration of a broker has exactly one topic.
    SingleTopic,
    /// A limit of the tables, as text.
    Limit(&'static str),
}

#[derive(Debug)]
pub struct Registered {
    /// The master, for a slave whose master is alive.
    pub master: Option<Master>,
    /// Whether the registration has changed anything except the time of the last heartbeat.
    pub is_change: bool,
    /// Lets the session recognise the same registration.
    pub accepted: Accepted,
}

/// The master in the response to a slave.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Master {
    /// `masterAddr`
    pub addr: Name,
    /// `haServerAddr`
    pub ha_server_addr: Option<Name>,
}

/// An accepted registration, as its connection remembers it.
#[derive(Clone, Debug)]
pub struct Accepted {
    /// `None` if the same registration must go to the writer again.
    pub digest: Option<RegistrationDigest>,
    pub live: Arc<Live>,
    /// Id of the group. Only valid while the group's epoch is `group_epoch`.
    pub group: u32,
    /// The group's epoch right after this command.
    pub group_epoch: u64,
    /// The settings' epoch right after this command.
    pub settings_epoch: u64,
    /// `clusterName`
    pub cluster: Name,
    /// `brokerAddr`
    pub addr: Name,
    /// `brokerId`
    pub broker_id: i64,
}

/// Work that must be done after the new snapshot is published.
#[derive(Debug, Default)]
pub struct Effects {
    /// Events for the log and the counters, oldest first.
    pub events: Vec<Event>,
    /// Connections to close, because their last broker has expired.
    pub close: Vec<u64>,
    pub notices: Vec<MinBrokerIdNotice>,
}

/// NOTIFY_MIN_BROKER_ID_CHANGE, to each of `targets` (`RouteInfoManager.notifyMinBrokerIdChanged`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MinBrokerIdNotice {
    pub targets: Vec<Name>,
    /// `minBrokerId`
    pub min_broker_id: i64,
    /// `minBrokerAddr`
    pub min_broker_addr: Name,
    /// `offlineBrokerAddr`, if a broker has left.
    pub offline_broker_addr: Option<Name>,
    /// `haBrokerAddr`, if a broker has joined.
    pub ha_broker_addr: Option<Name>,
}

/// A change that operators want to know about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A new member of a group.
    BrokerJoined(BrokerRef),
    BrokerLeft(BrokerRef, RemovalReason),
    /// A registration that was ignored because another broker has the same id and a higher state
    /// version.
    StateVersionConflict {
        /// The broker whose registration was ignored.
        broker: BrokerRef,
        /// Address of the broker that keeps the id.
        holder: Name,
        /// State versions of the holder and of the ignored registration.
        state_versions: (i64, i64),
    },
    /// One broker name is used in two clusters.
    NameInTwoClusters {
        /// The broker that has just registered.
        broker: BrokerRef,
        /// The cluster of the group.
        group_cluster: Name,
    },
    /// The machine stalled, so all heartbeat deadlines were extended.
    Stalled {
        /// How late the check for expired brokers was.
        late_ms: u64,
    },
}

/// Identifies a broker in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerRef {
    /// `clusterName`
    pub cluster: Name,
    /// `brokerName`
    pub broker_name: Name,
    /// `brokerId`
    pub broker_id: i64,
    /// `brokerAddr`
    pub addr: Name,
    /// `__ZONE_NAME` of its own last registration.
    pub zone_name: Option<Name>,
}

/// Why a broker was removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalReason {
    /// It unregistered (104).
    Unregistered,
    ConnectionClosed,
    /// It sent no heartbeat for longer than its timeout.
    Expired {
        /// Time since its last heartbeat.
        silent_ms: u64,
    },
    /// Another address has registered its id, or it has registered under another id or name.
    Replaced,
    /// Another broker has the same id and a higher state version.
    Conflict,
}
