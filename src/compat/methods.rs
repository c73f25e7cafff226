//! Released methods that have another name now, or that the server no longer calls.

use std::sync::Arc;

use bytes::Bytes;

use crate::route::Now;
use crate::route::liveness::{Live, Source};
use crate::route::recovery::import::ImportedTables;
use crate::route::snapshot::group::Group;
use crate::route::snapshot::{LiveEntry, Snapshot, WALK_UNITS};
use crate::route::table::Table;
use crate::route::topics::entry::{Mapping, Shape, Topic};
use crate::session::upstream::UpstreamReply;
use crate::session::{Env, Next, Session};
use crate::settings::limits::Limits;
use crate::wire::frame::SerializeType;
use crate::wire::pace::Pace;
use crate::wire::reply::Output;

impl Live {
    #[deprecated = "use `add_grace`"]
    pub fn forgive(&self, late_ms: u64, now_ms: u64) {
        self.add_grace(late_ms, now_ms);
    }
}

impl Limits {
    /// Reduces the memory budgets, so that at least half of the memory is left for the tables, and
    /// the number of TLS connections, so that strangers cannot use up that half with idle ones.
    #[deprecated = "the server goes by the memory in use"]
    #[must_use]
    pub fn fit_into(mut self, memory_bytes: Option<u64>) -> Self {
        const TLS_CONNECTION_BYTES: usize = 20 << 10;
        let budgets = [
            &mut self.large_frames_total_bytes,
            &mut self.commands_total_bytes,
            &mut self.changes_waiting_bytes,
            &mut self.kept_total_bytes,
        ];
        let total: usize = budgets.iter().map(|bytes| **bytes).sum();
        let available = memory_bytes.map_or(usize::MAX, |bytes| bytes as usize / 2);
        let tls_connections = available / TLS_CONNECTION_BYTES;
        self.tls_connections = self.tls_connections.min(tls_connections);
        if available < total {
            for bytes in budgets {
                *bytes = (*bytes as u128 * available as u128 / total as u128) as usize;
            }
        }
        self
    }
}

impl Mapping {
    #[deprecated = "`Mappings::entries` has the sum for a topic"]
    pub fn entries(&self) -> usize {
        1 + self.info.curr_id_map.as_ref().map_or(0, Vec::len)
    }
}

impl Snapshot {
    /// A copy of a topic, which lives as long as the snapshot.
    #[deprecated = "use `queues_of`"]
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        let id = self.topic_id(name)?;
        Some(self.topic_copy(id, name))
    }

    /// Copies of all topics, by ascending name.
    #[deprecated = "the server does not use this"]
    pub async fn sorted_topics(&self, pace: &Pace) -> Vec<(&str, &Topic)> {
        let mut topics = Vec::new();
        for (name, id) in self.sorted_topic_ids(pace).await {
            let topic = self.topic_copy(id, name);
            topics.push((name, &**topic));
            pace.step(WALK_UNITS * topic.pairs.len()).await;
        }
        topics
    }

    #[deprecated = "use `queues_of`"]
    pub fn queues(&self, topic: &Topic) -> impl Iterator<Item = (&Group, &Shape)> {
        self.resolved(topic.pairs.iter().copied())
    }

    #[deprecated = "use `has_unconfirmed_brokers`"]
    pub fn has_remembered_brokers(&self) -> bool {
        self.has_unconfirmed_brokers()
    }

    #[deprecated = "use `is_ready`"]
    pub fn is_current(&self, now_ms: u64) -> bool {
        self.is_ready(now_ms)
    }
}

impl LiveEntry {
    #[deprecated = "use `is_unconfirmed`"]
    pub fn is_remembered(&self) -> bool {
        self.is_unconfirmed()
    }
}

impl ImportedTables<'_> {
    #[deprecated = "use `is_ready`"]
    pub fn is_current(&self) -> bool {
        self.is_ready()
    }
}

impl Table {
    #[deprecated = "use `import`"]
    pub fn inherit(
        &mut self,
        tables: &ImportedTables<'_>,
        source: Source,
        now: Now,
    ) -> Result<(), &'static str> {
        self.import(tables, source, now)
    }
}

impl Session {
    #[deprecated = "use `upstream_replied`"]
    pub fn asked(&mut self, reply: UpstreamReply, env: &Env<'_>, out: &mut Output) {
        self.upstream_replied(reply, env, out);
    }

    #[deprecated = "use `handle_large`"]
    pub fn large(&mut self, frame: &Bytes, env: &Env<'_>, out: &mut Output) -> Next {
        self.handle_large(frame, env, out)
    }
}

impl SerializeType {
    #[deprecated = "use `to_string`"]
    pub const fn java_name(self) -> &'static str {
        match self {
            Self::Json => "JSON",
            Self::RocketMq => "ROCKETMQ",
        }
    }
}

#[cfg(feature = "server")]
impl<T> crate::server::shared::mailbox::Mailbox<T> {
    #[deprecated = "use `push`"]
    pub fn try_push(&self, item: T) -> Result<(), T> {
        self.push(item)
    }

    #[deprecated = "use `queue.len`"]
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    #[deprecated = "use `queue.is_empty`"]
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}

#[cfg(test)]
#[expect(deprecated, reason = "the method must keep working")]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn budgets_fit_into_half_of_the_memory() {
        let ample = Limits::default();
        let unlimited = Limits::default().fit_into(Some(64 << 30));
        assert_eq!(unlimited.kept_total_bytes, ample.kept_total_bytes);
        let small = Limits::default().fit_into(Some(512 << 20));
        let total = small.large_frames_total_bytes
            + small.commands_total_bytes
            + small.changes_waiting_bytes
            + small.kept_total_bytes;
        assert!((250 * MIB..=256 * MIB).contains(&total), "{total}");
        assert_eq!(small.commands_total_bytes, small.large_frames_total_bytes);
    }
}
