//! The state of controllers and brokers, as read by the `switch` command.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Deserialize;

pub(crate) use crate::cli::drain::metadata::{ClientKind, ConsumerGroup, Consumers, Topics};
use crate::settings::controller::Peer;

pub(crate) struct Leader {
    pub(crate) peer: Peer,
    /// The requested groups, except those unknown to the controller.
    pub(crate) groups: Groups,
}

/// The controller's view of each broker group, by broker name.
pub(crate) type Groups = BTreeMap<String, Group>;

/// A group in the response to `GET_SYNC_STATE_DATA`, as `mqadmin getSyncStateSet` shows it.
#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Group {
    pub(crate) master_broker_id: Option<i64>,
    pub(crate) master_epoch: i64,
    pub(crate) in_sync_replicas: Vec<Replica>,
    pub(crate) not_in_sync_replicas: Vec<Replica>,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Replica {
    #[serde(rename = "brokerId")]
    pub(crate) id: i64,
    #[serde(rename = "brokerAddress")]
    pub(crate) addr: String,
    pub(crate) alive: Option<bool>,
}

impl fmt::Display for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "broker {} ({})", self.id, self.addr)
    }
}

impl Group {
    pub(crate) fn members(&self) -> impl Iterator<Item = &Replica> {
        self.in_sync_replicas
            .iter()
            .chain(&self.not_in_sync_replicas)
    }

    pub(crate) fn master(&self) -> Option<&Replica> {
        self.members().find(|m| Some(m.id) == self.master_broker_id)
    }

    /// Returns the slaves that may become the master: those that are alive and in the sync-state set. With
    /// `enableElectUncleanMaster`, the controller would also elect a lagging slave, but a switch never picks
    /// one.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = &Replica> {
        (self.in_sync()).filter(|m| Some(m.id) != self.master_broker_id)
    }

    pub(crate) fn is_in_sync(&self, member: &Replica) -> bool {
        self.in_sync().any(|other| other.id == member.id)
    }

    /// The members of the sync-state set that are alive.
    pub(crate) fn in_sync(&self) -> impl Iterator<Item = &Replica> {
        (self.in_sync_replicas.iter()).filter(|m| m.alive != Some(false))
    }
}

pub(crate) struct Config {
    /// Whether a master replicates each message to all in-sync slaves before acknowledging it
    /// (`allAckInSyncStateSet`).
    pub(crate) waits_for_slaves: bool,
    /// Minimum size of the sync-state set. Below it, a master rejects new messages.
    pub(crate) needed_replicas: usize,
    pub(crate) name_servers: Vec<String>,
    /// How long the broker keeps an uncommitted transaction while it cannot reach the producer. After this
    /// time, the transaction is discarded.
    pub(crate) transaction_lifetime: Duration,
    pub(crate) has_unreplicated_pop_state: bool,
}

/// Identifies an offset stored on a broker. Each consumer group has one offset per queue. The broker also
/// tracks its own progress in delivering delayed messages, with one offset per delay level.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reader {
    Consumer {
        group: String,
        topic: String,
        queue: i32,
    },
    DelayLevel(String),
}

impl fmt::Display for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Consumer { group, topic, .. } => write!(f, "group {group} in {topic}"),
            Self::DelayLevel(level) => write!(f, "delay level {level}"),
        }
    }
}

/// The offsets that a broker stores for consumers and for delayed messages. A slave copies them from its
/// master about every 12 seconds (`SlaveSynchronize`).
#[derive(Clone, Default)]
pub(crate) struct Offsets {
    pub(crate) next: BTreeMap<Reader, i64>,
    /// Whether the broker's response has a non-empty `pullOffsetTable`. Only RocketMQ 5.5.0 sends that table.
    /// It is empty until a consumer has pulled messages.
    pub(crate) has_pull_offsets: bool,
    /// The broker's release, as numbered by Java's `MQVersion`.
    pub(crate) broker_version: i32,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subscription {
    pub(crate) group: String,
    pub(crate) topic: String,
}
