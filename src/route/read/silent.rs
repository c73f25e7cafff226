//! Decides for each route whether it shows the queues of silent masters as read-only.

use super::audience::Audience;
use super::purpose::Purpose;
use super::route::in_zone;
use crate::route::Name;
use crate::route::kv::ORDER_TOPIC_CONFIG;
use crate::route::snapshot::Snapshot;
use crate::route::snapshot::overlay::Silence;
use crate::route::snapshot::shared_routes::AudienceId;
use crate::route::topics::entry::QueueEntry;
use crate::route::topics::records::{bit_of, page_of};

/// Why a route keeps the queues of silent masters writable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exemption {
    Directory,
    Static,
    Ordered,
    /// In `namesrv.silentBrokerExemptTopics`.
    Listed,
    /// Saved and copied tables do not say whether a topic is ordered.
    Unconfirmed,
    LastQueues,
}

impl<'a> Audience<'a> {
    /// Like [`Self::of_topic`], but silent masters count as drained unless the route is exempt.
    #[inline]
    pub(super) fn of_route(self, snapshot: &'a Snapshot, topic: &str, zone: Option<&str>) -> Self {
        let mut audience = self.of_topic(snapshot, topic);
        if let Some(silence) = snapshot.silence()
            && audience.id != AudienceId::Raw
            && snapshot.avoids_silent_masters(topic, zone)
        {
            audience.drains = &silence.drains;
        }
        audience
    }
}

impl Snapshot {
    #[inline]
    pub(super) fn silence(&self) -> Option<&Silence> {
        self.overlay.as_ref()?.silence.as_deref()
    }

    /// The broker names whose masters are marked as silent, ascending.
    pub(crate) fn silent_masters(&self) -> Vec<&Name> {
        let ids = self.silence().into_iter().flat_map(|s| &s.groups);
        let mut names: Vec<_> = ids.filter_map(|id| Some(&self.group(*id)?.name)).collect();
        names.sort_unstable();
        names
    }

    pub(crate) fn has_silent_master(&self, broker_name: &str) -> bool {
        self.silence()
            .is_some_and(|silence| self.group_id(broker_name).is_some_and(|id| silence.has(id)))
    }

    /// Whether the topic has a silent master, and this route of it is not exempt.
    #[cold]
    pub(crate) fn avoids_silent_masters(&self, topic: &str, zone: Option<&str>) -> bool {
        let has_silent = self.silence().and_then(|silence| {
            Some(
                self.entries(self.topic_id(topic)?)
                    .any(|entry| silence.has(entry.group)),
            )
        });
        has_silent == Some(true) && self.silence_exemption(topic, zone).is_none()
    }

    pub(crate) fn silence_exemption(&self, topic: &str, zone: Option<&str>) -> Option<Exemption> {
        let (silence, id) = (self.silence()?, self.topic_id(topic)?);
        let is_ordered = |entry: QueueEntry| self.is_ordered_at(entry.group, id);
        let is_unconfirmed = |entry: QueueEntry| {
            silence.has(entry.group)
                && self.unconfirmed_in_page(entry.group, page_of(id)) & bit_of(id) != 0
        };
        let in_service = self.entries(id).filter(|entry| {
            silence
                .drains
                .get(entry.group as usize)
                .is_none_or(Option::is_none)
        });
        let has_other_queues = self.resolved(in_service).any(|(group, shape)| {
            group.has_master()
                && shape.is_writable()
                && shape.queues.write_queues > 0
                && zone.is_none_or(|zone| in_zone(group, false, zone))
        });
        if self.purpose_of(topic) == Purpose::Directory {
            Some(Exemption::Directory)
        } else if self.mappings(topic).is_some() {
            Some(Exemption::Static)
        } else if self.kv.get(ORDER_TOPIC_CONFIG, topic).is_some()
            || self.entries(id).any(is_ordered)
        {
            Some(Exemption::Ordered)
        } else if silence.exempt_topics.contains(topic) {
            Some(Exemption::Listed)
        } else if self.entries(id).any(is_unconfirmed) {
            Some(Exemption::Unconfirmed)
        } else {
            (!has_other_queues).then_some(Exemption::LastQueues)
        }
    }
}
