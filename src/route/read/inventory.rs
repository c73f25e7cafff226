//! Which broker has which topic. When in doubt, a broker has every topic of its group's routes.

use std::cell::RefCell;

use super::overview::Broker;
use super::purpose::Purpose;
use crate::route::kv::ORDER_TOPIC_CONFIG;
use crate::route::snapshot::group::Group;
use crate::route::snapshot::omissions::{Evidence, Omissions, is_recorded};
use crate::route::snapshot::{LiveEntry, Snapshot, WALK_UNITS};
use crate::route::topics::records::{Mask, bit_of, ids_of, page_of};
use crate::route::topics::set::TopicSet;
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
pub(crate) const MAX_SHORTFALL_BYTES: usize = 1 << 20;
/// The same for a [`DrainScope`].
const MAX_DRAIN_SHORTFALL_BYTES: usize = 4 << 20;

/// A broker that lacks application topics of its group.
pub(crate) struct Shortfall<'a> {
    pub(crate) broker: Broker<'a>,
    /// The number of topics that it lacks.
    pub(crate) count: usize,
    /// At least one of these topics, sorted. Use [`Snapshot::lacks`] to decide anything about a topic.
    pub(crate) topics: Vec<&'a str>,
}

impl Shortfall<'_> {
    /// The size that a listed name counts for.
    pub(crate) fn name_bytes(topic: &str) -> usize {
        size_of::<&str>() + topic.len()
    }
}

/// The part of the tables that decides whether a group can be drained.
pub(crate) struct DrainScope<'a> {
    /// The group's topics, the ordered and static topics that send producers to it, and the companion topics
    /// that show their [`Purpose`].
    pub(crate) topics: Vec<&'a str>,
    /// The masters that lack some of these topics.
    pub(crate) shortfalls: Vec<Shortfall<'a>>,
    /// The groups whose master may lack more topics than `shortfalls` names.
    pub(crate) unchecked_masters: Vec<&'a str>,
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

    /// Whether the broker's next repeated registration may prove that it lacks topics.
    pub(crate) fn awaits_proof(&self, entry: &LiveEntry) -> bool {
        let omissions = self.omissions_of(entry.group, &entry.addr);
        omissions.is_some_and(|it| it.awaits_proof(self.evidence_of(entry)))
    }

    /// The topics that a broker omits, whether or not it is proven to lack them.
    pub(crate) fn omitted_by(&self, entry: &LiveEntry) -> TopicSet {
        let (omissions, mut all) = (
            self.omissions_of(entry.group, &entry.addr),
            TopicSet::default(),
        );
        (omissions.iter().flat_map(|it| it.sets())).for_each(|topics| all.absorb(topics.clone()));
        all
    }

    /// The topics that a broker is known to lack, and since when it has omitted the latest of them.
    pub(crate) fn lacked_by(&self, entry: &LiveEntry) -> Option<(TopicSet, u64)> {
        let omissions = self.omissions_of(entry.group, &entry.addr)?;
        let (evidence, mut all) = (self.evidence_of(entry), TopicSet::default());
        (omissions.lacking(evidence)).for_each(|topics| all.absorb(topics.clone()));
        Some((all, omissions.lacking_since_ms(evidence)))
    }

    /// The topics of a page that a group's master is known to lack.
    pub(crate) fn lacking_in_page(&self, group: u32, page: u32) -> Mask {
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

    fn application_topic(&self, id: u32) -> Option<&str> {
        let name = self.topics.names.name(id)?;
        self.is_application(name).then_some(name)
    }

    /// The part of `lacking` that a broker should have. A slave is not expected to have a topic that its master
    /// lacks.
    fn unexpected(&self, broker: &Broker<'_>, page: u32, lacking: Mask) -> Mask {
        match broker.member.id {
            MASTER_ID => lacking,
            _ => lacking & !self.lacking_in_page(broker.live.group, page),
        }
    }

    /// Whether an application topic counts towards the [`Shortfall`] of a broker. Returns the table's copy of
    /// its name if so.
    pub(crate) fn lacks(&self, broker: &Broker<'_>, topic: &str) -> Option<&str> {
        let id = self.topic_id(topic)?;
        let omissions = self.omissions_of(broker.live.group, &broker.member.addr)?;
        let sets = omissions.lacking(self.evidence_of(broker.live));
        let lacking = sets.fold(0, |all, set| all | set.of_page(page_of(id)));
        let is_lacking = self.unexpected(broker, page_of(id), lacking) & bit_of(id) != 0;
        self.application_topic(id).filter(|_| is_lacking)
    }

    /// The shortfalls of the brokers of these groups, by broker name and id.
    pub(crate) async fn shortfalls(
        &self,
        groups: impl Iterator<Item = u32>,
        pace: &Pace,
    ) -> Vec<Shortfall<'_>> {
        self.shortfalls_among(groups, |_, _| Mask::MAX, MAX_SHORTFALL_BYTES, pace)
            .await
    }

    /// `wanted` selects topics by the id of a broker and a page.
    async fn shortfalls_among(
        &self,
        groups: impl Iterator<Item = u32>,
        wanted: impl Fn(i64, u32) -> Mask,
        limit_bytes: usize,
        pace: &Pace,
    ) -> Vec<Shortfall<'_>> {
        let (mut found, mut listed_bytes) = (Vec::new(), 0);
        // Many brokers may lack the same topics, and finding a purpose takes several lookups.
        let (mut classified, mut of_applications) = (TopicSet::default(), TopicSet::default());
        for id in groups {
            for omissions in self.omissions_in(id) {
                let Some(broker) = self.broker_at(id, &omissions.addr) else {
                    continue;
                };
                let (mut topics, mut count) = (Vec::new(), 0);
                let sets = omissions.lacking(self.evidence_of(broker.live));
                for (page, lacking) in sets.flat_map(|set| set.pages()) {
                    let lacking = lacking & wanted(broker.member.id, page);
                    let lacking = self.unexpected(&broker, page, lacking);
                    let new = lacking & !classified.of_page(page);
                    classified.insert(page, new);
                    for id in ids_of(page, new).filter(|id| self.application_topic(*id).is_some()) {
                        of_applications.insert(page, bit_of(id));
                    }
                    let lacking = lacking & of_applications.of_page(page);
                    count += lacking.count_ones() as usize;
                    for topic in ids_of(page, lacking).filter_map(|id| self.topics.names.name(id)) {
                        if listed_bytes > limit_bytes && !topics.is_empty() {
                            break;
                        }
                        listed_bytes += Shortfall::name_bytes(topic);
                        topics.push(topic);
                    }
                    pace.step(8 * WALK_UNITS * (1 + new.count_ones() as usize))
                        .await;
                }
                if count > 0 {
                    topics.sort_unstable();
                    found.push(Shortfall {
                        broker,
                        count,
                        topics,
                    });
                }
            }
        }
        found.sort_by_key(|it| (&it.broker.group.name, it.broker.member.id));
        found
    }

    fn omissions_in(&self, group: u32) -> impl Iterator<Item = &Omissions> {
        self.omissions.get(group).into_iter().flat_map(|it| &**it)
    }

    /// The brokers of a group that may lack further topics, because the record of omissions was full.
    pub(crate) fn unchecked_brokers(&self, group: u32) -> impl Iterator<Item = Broker<'_>> {
        let incomplete = self.omissions_in(group).filter(|it| it.is_incomplete);
        incomplete.filter_map(move |it| self.broker_at(group, &it.addr))
    }

    pub(crate) async fn drain_scope(&self, broker_name: &str, pace: &Pace) -> DrainScope<'_> {
        let mut ids = self.topics_sent_to(broker_name, pace).await;
        let companions = RefCell::new(TopicSet::default());
        let note_companion = |name: &str| {
            let id = self.topic_id(name);
            id.inspect(|id| companions.borrow_mut().insert(page_of(*id), bit_of(*id)))
                .is_some()
        };
        for name in ids.ids().filter_map(|id| self.topics.names.name(id)) {
            Purpose::of(name, |_| false, |_| false, note_companion);
            pace.step(8 * WALK_UNITS).await;
        }
        ids.absorb(companions.into_inner());
        let wanted = |id, page| match id {
            MASTER_ID => ids.of_page(page),
            _ => 0,
        };
        let groups = || self.omissions.iter().map(|(id, _)| id);
        let shortfalls = self
            .shortfalls_among(groups(), wanted, MAX_DRAIN_SHORTFALL_BYTES, pace)
            .await;
        let cut = shortfalls.iter().filter(|it| it.topics.len() < it.count);
        let unchecked = groups().flat_map(|id| self.unchecked_brokers(id));
        let unchecked = cut.map(|it| it.broker).chain(unchecked);
        let masters = unchecked.filter(|it| it.member.id == MASTER_ID);
        DrainScope {
            topics: Vec::from_iter(ids.ids().filter_map(|id| self.topics.names.name(id))),
            unchecked_masters: masters.map(|it| &*it.group.name).collect(),
            shortfalls,
        }
    }

    /// The topics with queues at a group, and those whose `orderTopicConf` or static mapping may name it.
    async fn topics_sent_to(&self, broker_name: &str, pace: &Pace) -> TopicSet {
        let mut ids = TopicSet::default();
        for (page, topics, _) in self
            .group_id(broker_name)
            .iter()
            .flat_map(|id| self.rows_of(*id))
        {
            ids.insert(page, topics);
            pace.step(WALK_UNITS).await;
        }
        let mut add = |topic: &str| {
            if let Some(id) = self.topic_id(topic) {
                ids.insert(page_of(id), bit_of(id));
            }
        };
        let orders = self.kv.namespace(ORDER_TOPIC_CONFIG).into_iter();
        for (topic, order) in orders.flat_map(|table| table.iter()) {
            if order.contains(broker_name) {
                add(topic);
            }
            pace.step(WALK_UNITS + order.len()).await;
        }
        for mappings in self.mappings.iter() {
            let mut all = mappings.by_broker.values();
            if all.any(|it| it.info.bname.as_deref() == Some(broker_name)) {
                add(&mappings.topic);
            }
            pace.step(WALK_UNITS * mappings.by_broker.size()).await;
        }
        ids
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

    /// The topics that a group's master has, with queues that `is_wanted` accepts. A topic whose omissions are not
    /// recorded does not count, because the master may have deleted it.
    pub(crate) fn topics_of_master(
        &self,
        group: u32,
        is_wanted: impl Fn(QueueShape) -> bool,
    ) -> impl Iterator<Item = &str> {
        let rows = self.rows_of(group).filter(move |row| is_wanted(row.2));
        let ids = rows.flat_map(move |(page, topics, _)| {
            ids_of(page, topics & !self.lacking_in_page(group, page))
        });
        let names = ids.filter_map(|id| self.topic_name(id));
        names.filter(|topic| is_recorded(topic))
    }
}
