//! A topic that has left the tables, or whose last writable queues have, and that has not returned.

use serde::{Deserialize, Serialize};

use super::brokers::Departure;
use super::ledger::Entry;
use crate::route::Name;
use crate::route::read::purpose::{Purpose, is_private_to};
use crate::route::snapshot::Snapshot;
use crate::route::table::journal::Cause;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AbsentTopic {
    pub(crate) name: Name,
    /// Milliseconds since 1970.
    pub(crate) time: i64,
    pub(crate) fate: Fate,
}

/// A broker name that has left while the record was full. It stands for the application topics that it has
/// taken along, and that have no entry of their own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Gap {
    pub(crate) broker_name: Name,
    pub(super) time: i64,
}

/// A [`Cause`] as the file has it. The file stores the position of a variant, so add new ones at the
/// end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Fate {
    BrokerLeft(Name, Departure),
    /// With the sender of the request, once that is known.
    Deleted(Option<Name>),
    Unlisted(Name),
    NotRepeated(Name),
}

impl From<Cause> for Fate {
    fn from(cause: Cause) -> Self {
        match cause {
            Cause::BrokerLeft(broker, reason) => Self::BrokerLeft(broker, reason.into()),
            Cause::Deleted => Self::Deleted(None),
            Cause::Unlisted(broker) => Self::Unlisted(broker),
            Cause::NotRepeated(broker) => Self::NotRepeated(broker),
        }
    }
}

impl AbsentTopic {
    /// The broker name that had its last queues.
    pub(crate) fn broker_name(&self) -> Option<&str> {
        match &self.fate {
            Fate::BrokerLeft(name, _) | Fate::Unlisted(name) | Fate::NotRepeated(name) => {
                Some(name)
            }
            Fate::Deleted(_) => None,
        }
    }

    pub(crate) fn deleted_by(&self) -> Option<&str> {
        match &self.fate {
            Fate::Deleted(sender) => sender.as_deref(),
            _ => None,
        }
    }

    /// Whether the topic has left only because its broker has.
    pub(crate) fn has_left_with_broker(&self) -> bool {
        matches!(&self.fate, Fate::BrokerLeft(broker, _) if !is_private_to(&self.name, broker))
    }

    /// Read-only queues at other brokers do not replace those of a broker that is still gone.
    pub(super) fn has_returned(&self, snapshot: &Snapshot) -> bool {
        snapshot.topic_id(&self.name).is_some_and(|id| {
            snapshot.writable_groups(id).next().is_some()
                || !matches!(&self.fate, Fate::BrokerLeft(broker, _) if snapshot.group_named(broker).is_none())
        })
    }
}

impl Entry for AbsentTopic {
    type Key = Name;

    fn key(&self) -> Name {
        self.name.clone()
    }

    fn time(&self) -> i64 {
        self.time
    }

    fn text_bytes(&self) -> usize {
        let other = self.broker_name().or_else(|| self.deleted_by());
        self.name.len() + other.map_or(0, str::len)
    }

    /// The name alone shows the purpose of nearly all topics that RocketMQ creates.
    fn is_problem(&self) -> bool {
        self.has_left_with_broker() && Purpose::by_name(&self.name) == Purpose::Application
    }
}

impl Gap {
    /// Only a master brings topics back.
    pub(super) fn has_ended(&self, snapshot: &Snapshot) -> bool {
        let group = snapshot.group_named(&self.broker_name);
        group.is_some_and(|group| group.has_master())
    }
}

impl Entry for Gap {
    type Key = Name;

    fn key(&self) -> Name {
        self.broker_name.clone()
    }

    fn time(&self) -> i64 {
        self.time
    }

    fn text_bytes(&self) -> usize {
        self.broker_name.len()
    }

    fn is_problem(&self) -> bool {
        true
    }
}
