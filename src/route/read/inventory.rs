//! Which broker has which topic. When in doubt, a broker has every topic of its group's routes.

use std::collections::BTreeMap;

use super::overview::Broker;
use super::purpose::Purpose;
use crate::collect::CollectTree as _;
use crate::route::snapshot::group::Group;
use crate::route::snapshot::omissions::{Evidence, Omissions};
use crate::route::snapshot::{LiveEntry, Snapshot, WALK_UNITS};
use crate::route::topics::records::{Mask, bit_of, ids_of, page_of};
use crate::wire::model::{MASTER_ID, QueueShape};
use crate::wire::pace::Pace;

/// `mqadmin deleteTopic` reaches the masters before the NameServers. This is also shorter than the shortest
/// registration period (10 s).
const MASTER_DELAY_MS: u64 = 8000;
/// A slave copies its master's topics every 63 s (`BrokerController`).
const SLAVE_DELAY_MS: u64 = 75_000;
/// In controller mode, it copies them every 12 s (`ReplicasManager`).
const CONTROLLED_SLAVE_DELAY_MS: u64 = 25_000;

/// Maximum size of the topic names in a list of shortfalls. Beyond it, each further broker gets one name.
pub(in crate::route) const MAX_SHORTFALL_BYTES: usize = 1 << 20;

/// A broker that lacks application topics of its group.
pub(crate) struct Shortfall<'a> {
    pub(crate) broker: Broker<'a>,
    /// Sorted, and never empty.
    pub(crate) topics: Vec<&'a str>,
}

impl Snapshot {
    /// Whether the brokers show that they run in controller mode: their state version is the master epoch.
    pub(crate) fn has_master_epoch(&self, group: &Group) -> bool {
        let mut versions = self
            .live_members(group)
            .filter_map(|entry| entry.data_version);
        versions.any(|version| version.state_version > 0)
    }

    /// With `forceRegister=false`, a version query (322) takes the place of a repeated registration. It proves
    /// nothing after an increment. Brokers that split their registrations do not send it.
    pub(crate) fn note_unchanged_version(&self, entry: &LiveEntry, now_ms: u64) {
        let omissions = self.omissions_of(entry.group, &entry.addr);
        if omissions.is_some_and(|omissions| omissions.has_listed_own_topic) {
            entry.live.note_repeat(now_ms);
        }
    }

    pub(in crate::route) fn omissions_of(&self, group: u32, addr: &str) -> Option<&Omissions> {
        self.omissions
            .get(group)?
            .iter()
            .find(|it| *it.addr == *addr)
    }

    pub(in crate::route) fn evidence_of(&self, entry: &LiveEntry) -> Evidence {
        let delay_ms = match self.group(entry.group) {
            _ if entry.broker_id == MASTER_ID => MASTER_DELAY_MS,
            Some(group) if self.has_master_epoch(group) => CONTROLLED_SLAVE_DELAY_MS,
            _ => SLAVE_DELAY_MS,
        };
        Evidence {
            delay_ms,
            repeated_ms: entry.live.repeated_ms(),
        }
    }

    fn omissions_of_master(&self, group: u32) -> Option<&Omissions> {
        self.omissions.get(group)?;
        self.omissions_of(group, &self.group(group)?.member(MASTER_ID)?.addr)
    }

    /// The topics of a page that a group's master is known to lack.
    pub(in crate::route) fn lacking_in_page(&self, group: u32, page: u32) -> Mask {
        let omissions = self.omissions_of_master(group);
        let lacking = omissions.filter(|it| it.of_page(page) != 0).and_then(|it| {
            let sets = it.lacking(self.evidence_of(self.live_in(group, &it.addr)?));
            Some(sets.fold(0, |all, set| all | set.of_page(page)))
        });
        lacking.unwrap_or(0)
    }

    /// Whether a group's master is known to lack a topic. Both are given by their ids.
    pub(crate) fn master_lacks(&self, group: u32, topic: u32) -> bool {
        self.lacking_in_page(group, page_of(topic)) & bit_of(topic) != 0
    }

    /// The ids of the groups that have registered writable queues of a topic.
    pub(crate) fn writable_groups(&self, topic: u32) -> impl Iterator<Item = u32> {
        let is_writable = |shape| {
            self.shapes
                .get(shape)
                .is_some_and(|it| it.queues.is_writable())
        };
        let entries = self
            .entries(topic)
            .filter(move |entry| is_writable(entry.shape));
        entries.map(|entry| entry.group)
    }

    fn application_topic(&self, id: u32) -> Option<&str> {
        let name = self.topics.names.name(id)?;
        (self.purpose_of(name) == Purpose::Application).then_some(name)
    }

    /// The shortfalls of the brokers whose id `is_wanted` accepts, by broker name and id. A slave is not expected
    /// to have a topic that its master lacks.
    pub(crate) async fn shortfalls(
        &self,
        is_wanted: fn(i64) -> bool,
        pace: &Pace,
    ) -> Vec<Shortfall<'_>> {
        let (mut found, mut listed_bytes) = (Vec::new(), 0);
        for (id, members) in self.omissions.iter() {
            for omissions in members.iter() {
                let Some(broker) = self
                    .broker_at(id, &omissions.addr)
                    .filter(|it| is_wanted(it.member.id))
                else {
                    continue;
                };
                let mut topics = Vec::new();
                let sets = omissions.lacking(self.evidence_of(broker.live));
                'pages: for (page, mut lacking) in sets.flat_map(|set| set.pages()) {
                    if broker.member.id != MASTER_ID {
                        lacking &= !self.lacking_in_page(id, page);
                    }
                    for topic in ids_of(page, lacking).filter_map(|id| self.application_topic(id)) {
                        listed_bytes += size_of::<&str>() + topic.len();
                        topics.push(topic);
                        if listed_bytes > MAX_SHORTFALL_BYTES {
                            break 'pages;
                        }
                    }
                    pace.step(8 * WALK_UNITS * (1 + lacking.count_ones() as usize))
                        .await;
                }
                if !topics.is_empty() {
                    topics.sort_unstable();
                    found.push(Shortfall { broker, topics });
                }
            }
        }
        found.sort_by_key(|it| (&it.broker.group.name, it.broker.member.id));
        found
    }

    fn broker_at(&self, group: u32, addr: &str) -> Option<Broker<'_>> {
        let (live, group) = (self.live_in(group, addr)?, self.group(group)?);
        let member = group.member_at(addr)?;
        Some(Broker {
            group,
            member,
            live,
        })
    }

    /// Whether a broker has yet to register, or to confirm a restored application topic that it may have.
    pub(crate) fn awaits_registration(&self, entry: &LiveEntry) -> bool {
        let is_awaited =
            |id| !self.master_lacks(entry.group, id) && self.application_topic(id).is_some();
        let unconfirmed = self.unconfirmed_topics.get(entry.group);
        entry.is_unconfirmed() || unconfirmed.is_some_and(|all| all.ids().any(is_awaited))
    }

    /// The sorted names of the groups whose master has no topic that `is_wanted` accepts, unless `is_skipped`.
    pub(crate) async fn masters_without(
        &self,
        is_skipped: impl Fn(&str) -> bool,
        is_wanted: impl Fn(&str, QueueShape) -> bool,
        pace: &Pace,
    ) -> Vec<&str> {
        let groups = self
            .groups
            .iter()
            .filter(|(_, it)| it.has_master() && !is_skipped(&it.name));
        let mut remaining: BTreeMap<_, _> =
            groups.map(|(id, group)| (id, &*group.name)).collect_tree();
        let mut last_page = None;
        let pages = self.topics.names.iter().map(|(id, _)| page_of(id));
        for page in pages.filter(|page| last_page.replace(*page) != Some(*page)) {
            for list in self.topics.page(page).lists() {
                for record in list.iter() {
                    let group = record.group;
                    if remaining.contains_key(&group)
                        && let Some(shape) = self.shapes.get(record.shape)
                        && ids_of(page, record.topics & !self.lacking_in_page(group, page))
                            .filter_map(|id| self.topics.names.name(id))
                            .any(|topic| is_wanted(topic, shape.queues))
                    {
                        remaining.remove(&group);
                    }
                }
                pace.step(WALK_UNITS * list.len()).await;
            }
            if remaining.is_empty() {
                break;
            }
        }
        let mut names = Vec::from_iter(remaining.into_values());
        names.sort_unstable();
        names
    }
}
