//! The writer's side of the tables. Only `Table` changes them.
//!
//! [`Table::apply`] works on a private copy of the last snapshot; [`Table::publish`] hands that
//! copy out. Between the two nothing is visible, so a batch of commands appears at once.

mod admin;
mod admission;
mod follow;
mod grace_period;
pub(crate) mod journal;
mod name_order;
mod queues;
mod register;
mod restore;
mod row;
pub(crate) mod stall;
mod unregister;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use ahash::RandomState;
use smallvec::SmallVec;

use super::collections::index::{IdPool, Index};
use super::command::{Command, Effects, Envelope, Event, Outcome, RemovalReason};
use super::kv::Kv;
use super::liveness::{Live, Source, deadline_ms};
use super::snapshot::broker_list::BrokerListWriter;
use super::snapshot::group::{Group, Member};
use super::snapshot::overlay::OverlayWriter;
use super::snapshot::{Cluster, GroupName, LiveEntry, LiveKey, Snapshot, memory};
use super::{Name, Now, PerFormat};
use crate::settings::Settings;
use crate::settings::limits::Limits;
use crate::wire::codes::response::SYSTEM_ERROR;
use crate::wire::model::QueueShape;
use crate::wire::pace::Pace;
use journal::Journal;
use name_order::GroupOrder;

/// [`Pace`] units for a look-up that changes nothing.
const STEP_UNITS: usize = 128;
/// [`Pace`] units for a change, which copies nodes that a published snapshot shares: about 2 µs.
const CHANGE_UNITS: usize = 640;
/// If a tick comes later than this, the machine was suspended or starved, and heartbeats could not
/// arrive.
const STALL_MS: u64 = 1000;

/// The tables as their writer sees them.
#[derive(Debug)]
pub struct Table {
    next: Snapshot,
    pub(super) limits: Limits,
    /// The memory that [`Self::restore`] may use, if it is limited.
    restoring_bytes: Option<usize>,
    /// Memory that old snapshots keep.
    old_snapshots_bytes: usize,
    dirty: bool,
    epoch: u64,
    /// The highest epoch that an earlier command may have handed out.
    settled_epoch: u64,
    serial: u64,
    /// The number of entries of each topic, by id.
    widths: Vec<u32>,
    group_ids: IdPool,
    topic_ids: IdPool,
    shape_ids: IdPool,
    /// By group id.
    memberships: HashMap<u32, Membership, RandomState>,
    order: GroupOrder,
    broker_list: BrokerListWriter,
    overlay: OverlayWriter,
    pub(crate) journal: Journal,
    shape_uses: HashMap<QueueShape, (u32, usize), RandomState>,
    /// For each broker name and topic: how often static mappings refer to the name, as the one that
    /// they are for or the one that registered them.
    mapped: HashMap<Name, HashMap<Name, usize, RandomState>, RandomState>,
    /// Memory that the names of filter servers take.
    filter_bytes: usize,
    /// Live brokers by their connection, and the serial of their clock.
    brokers_by_conn: BTreeMap<(u64, u64), LiveKey>,
    /// Groups that lost their lowest broker id in the current command, with the removed member.
    offline: BTreeMap<Name, Member>,
    /// For each broker name: when the restored mappings and clusters that were not registered again
    /// are removed.
    forget_at: BTreeMap<Name, u64>,
    /// Groups that lost their write permission while the data version of their broker was unknown.
    wiped_without_version: BTreeSet<u32>,
    /// If the tables follow another server: the broker names whose topics were registered here, or
    /// changed or removed. If they are as many as the limit of brokers, all names count.
    known_directly: Option<HashSet<Name, RandomState>>,
    /// Until then, a connection may have been closed because this server stood still.
    closes_excused_until_ms: u64,
    /// Live brokers by deadline. Heartbeats since the last check may have moved the real deadline.
    deadlines: BTreeMap<(u64, u64), LiveKey>,
}

/// The topics and clusters of a group, so that removing it does not search all tables.
#[derive(Debug)]
struct Membership {
    /// Pages of topics with a queue entry of the group.
    pages: HashSet<u32, RandomState>,
    /// Clusters that list the group's broker name.
    clusters: SmallVec<[Name; 1]>,
    /// Digest of a list of topics whose queues the group has exactly as listed. Storing that list again
    /// would change nothing. Any change of the group's entries clears it.
    stored_digest: Option<u64>,
}

impl Table {
    /// Empty tables. `hasher` must have random keys, because names come from untrusted peers.
    pub fn new(hasher: RandomState, settings: Arc<Settings>, kv: Arc<Kv>, limits: &Limits) -> Self {
        let mut next = Snapshot::new(hasher.clone(), settings, kv);
        let mut overlay = OverlayWriter::default();
        overlay.set_views(&next.settings);
        overlay.settle(&mut next.overlay);
        Self {
            next,
            overlay,
            limits: limits.clone(),
            restoring_bytes: None,
            old_snapshots_bytes: 0,
            dirty: false,
            epoch: 0,
            settled_epoch: 0,
            serial: 0,
            widths: Vec::new(),
            group_ids: IdPool::default(),
            topic_ids: IdPool::default(),
            shape_ids: IdPool::default(),
            memberships: HashMap::with_hasher(hasher.clone()),
            order: GroupOrder::default(),
            broker_list: BrokerListWriter::default(),
            journal: Journal::default(),
            shape_uses: HashMap::with_hasher(hasher.clone()),
            mapped: HashMap::with_hasher(hasher),
            filter_bytes: 0,
            brokers_by_conn: BTreeMap::new(),
            offline: BTreeMap::new(),
            forget_at: BTreeMap::new(),
            wiped_without_version: BTreeSet::new(),
            known_directly: None,
            closes_excused_until_ms: 0,
            deadlines: BTreeMap::new(),
        }
    }

    /// Applies one command. Its changes become visible with the next [`Table::publish`], except
    /// that a removed broker can no longer send heartbeats.
    pub async fn apply(
        &mut self,
        now: Now,
        envelope: Envelope,
        effects: &mut Effects,
        pace: &Pace,
    ) -> Outcome {
        self.journal.note_command(&envelope.command, &self.next);
        let outcome = match envelope.command {
            Command::Register(r) => {
                self.register(now, *r, envelope.origin.conn, effects, pace)
                    .await
            }
            Command::Unregister(u) => self.unregister(&u, effects, pace).await,
            Command::Gone => {
                self.connection_gone(now, envelope.origin.conn, effects, pace)
                    .await
            }
            Command::DeleteTopic { topic, cluster } => {
                self.delete_topic(&topic, cluster.as_deref(), pace).await
            }
            Command::RegisterTopic { topic, queues } => {
                self.register_topic(&topic, &queues, pace).await
            }
            Command::SetWritePerm { broker_name, add } => {
                self.set_write_perm(&broker_name, add, pace).await
            }
            // Changes of files do not come here: see `staging`.
            Command::Persist(_) => Outcome::Failed(
                SYSTEM_ERROR,
                "this change must be written to a file first".into(),
            ),
        };
        self.notify_offline(effects);
        self.settle();
        outcome
    }

    /// Removes expired brokers. `late_ms` is how late this tick comes. If the machine stood still,
    /// heartbeats could not arrive, so all deadlines move by that time.
    pub async fn tick(&mut self, now: Now, late_ms: u64, effects: &mut Effects, pace: &Pace) {
        if late_ms > STALL_MS {
            effects.events.push(Event::Stalled { late_ms });
            self.make_up_for_stall(now, late_ms);
        }
        while let Some((&(deadline, serial), _)) = self.deadlines.first_key_value()
            && deadline < now.mono_ms
        {
            let Some(key) = self.deadlines.remove(&(deadline, serial)) else {
                return;
            };
            let Some(entry) = self.next.live(&key.0, &key.1).cloned() else {
                continue;
            };
            let silent_ms = entry.live.silent_ms(now.mono_ms);
            if entry.live.kill_if_expired(entry.timeout_ms, now.mono_ms) {
                self.remove_live(&entry, RemovalReason::Expired { silent_ms }, effects, pace)
                    .await;
                let unused = |conn: &u64| self.brokers_of(*conn).next().is_none();
                effects.close.extend(entry.conn.filter(unused));
            } else {
                self.file(&entry, key);
            }
            pace.step(STEP_UNITS).await;
        }
        self.forget_unrepeated(now, pace).await;
        self.notify_offline(effects);
        self.settle();
    }

    /// Ends a command: `next` is then complete, and can be published.
    fn settle(&mut self) {
        self.settled_epoch = self.epoch;
        self.journal.end_command();
        self.next.size.bytes = self.estimated_bytes();
        self.overlay.settle(&mut self.next.overlay);
        if let Some(list) = self.broker_list.take_changed() {
            self.next.broker_list = list;
            self.next.cluster_info = PerFormat::default();
            self.next.system_topic_list = Arc::default();
            self.dirty = true;
        }
    }

    /// A new snapshot, if anything has changed since the last one.
    pub fn publish(&mut self) -> Option<Snapshot> {
        std::mem::take(&mut self.dirty).then(|| self.next.clone())
    }

    /// The tables as they are, for the start.
    pub fn snapshot(&self) -> Snapshot {
        self.next.clone()
    }

    pub fn settings(&self) -> &Arc<Settings> {
        &self.next.settings
    }

    /// The key-value tables in force.
    pub fn kv(&self) -> &Arc<Kv> {
        &self.next.kv
    }

    /// Replaces the settings. The next registration of each broker then goes to the writer even if
    /// it is unchanged.
    pub fn set_settings(&mut self, settings: Arc<Settings>) {
        self.overlay
            .update_views(&self.next.settings, &settings, &self.next.groups);
        self.next.settings = settings;
        self.next.settings_epoch = self.new_epoch();
        self.settle();
        self.dirty = true;
    }

    pub fn set_kv(&mut self, kv: Arc<Kv>) {
        self.overlay
            .update_drains(&self.next.kv, &kv, &self.next.groups);
        self.next.kv = kv;
        self.settle();
        self.dirty = true;
    }

    // Groups and clusters.

    /// The group of a broker name, which is created if it does not exist.
    fn group_or_new(&mut self, name: &str, cluster: &Name) -> u32 {
        if let Some(id) = self.next.group_id(name) {
            return id;
        }
        let id = self.group_ids.take();
        let group = Group::new(name, cluster.clone());
        let (hash, entry) = (
            self.next.hash(name),
            GroupName {
                name: group.name.clone(),
                id,
            },
        );
        self.next
            .group_names
            .insert(hash, |g| *g.name == *name, entry);
        self.order.insert(&group.name, id);
        self.next.groups.set(id, Arc::new(group));
        let pages = HashSet::with_hasher(self.next.hasher.clone());
        self.memberships.insert(
            id,
            Membership {
                pages,
                clusters: SmallVec::new(),
                stored_digest: None,
            },
        );
        self.dirty = true;
        id
    }

    /// Removes a group without members, also from its clusters.
    fn forget_group(&mut self, id: u32) {
        let Some(group) = self.next.group(id).cloned() else {
            return;
        };
        if let Some(membership) = self.memberships.remove(&id) {
            for cluster in membership.clusters {
                self.leave_cluster(&cluster, &group.name);
            }
        }
        let hash = self.next.hash(&group.name);
        self.next.group_names.remove(hash, |g| g.id == id);
        self.next.groups_with_filter_servers -= usize::from(group.fragments.has_filter_servers);
        self.filter_bytes -= group.filter_bytes();
        self.next.size.broker_bytes -= memory::of_group(&group);
        self.next.size.discarded_bytes += memory::DISCARDED_BY_GROUP;
        self.next.groups.clear(id);
        self.wiped_without_version.remove(&id);
        self.group_ids.give(id);
        self.order.remove(&group.name);
        self.broker_list.remove_group(&group.name);
        self.overlay
            .update_group(id, &self.next.groups, &self.next.kv);
    }

    /// Changes a group, gives it a new epoch and renders its JSON again.
    fn change_group(&mut self, id: u32, change: impl FnOnce(&mut Group)) {
        let epoch = self.new_epoch();
        let Some(group) = self.next.groups.get_mut(id) else {
            return;
        };
        let had = (group.fragments.has_filter_servers, group.filter_bytes());
        let size = &mut self.next.size;
        size.broker_bytes -= memory::of_group(group);
        change(group);
        size.broker_bytes += memory::of_group(group);
        size.discarded_bytes += memory::DISCARDED_BY_GROUP;
        group.render();
        group.epoch = epoch;
        self.broker_list.set_group(group);
        let has = (group.fragments.has_filter_servers, group.filter_bytes());
        self.next.groups_with_filter_servers += usize::from(has.0);
        self.next.groups_with_filter_servers -= usize::from(had.0);
        self.filter_bytes += has.1;
        self.filter_bytes -= had.1;
        self.overlay
            .update_group(id, &self.next.groups, &self.next.kv);
    }

    /// Gives the group a new epoch. The next registration of its brokers then goes to the writer
    /// even if it is unchanged.
    fn renew_epoch(&mut self, id: u32) {
        let group = self.next.group(id);
        if group.is_none_or(|group| group.epoch > self.settled_epoch) {
            return;
        }
        let epoch = self.new_epoch();
        if let Some(group) = self.next.groups.get_mut(id) {
            group.epoch = epoch;
            self.dirty = true;
        }
    }

    /// Adds a group to a cluster. Returns false if it was there already.
    fn join_cluster(&mut self, cluster: &Name, id: u32) -> bool {
        let Some(group) = self.next.group(id).cloned() else {
            return false;
        };
        let Some(membership) = self.memberships.get_mut(&id) else {
            return false;
        };
        if membership.clusters.contains(cluster) {
            return false;
        }
        membership.clusters.push(cluster.clone());
        let (hash, name_hash) = (self.next.hash(cluster), self.next.hash(&group.name));
        if self.next.cluster(cluster).is_none() {
            let new = Cluster {
                name: cluster.clone(),
                brokers: Index::default(),
            };
            self.next
                .clusters
                .insert(hash, |c| c.name == *cluster, Arc::new(new));
        }
        if let Some(entry) = self.next.clusters.get_mut(hash, |c| c.name == *cluster) {
            let brokers = &mut Arc::make_mut(entry).brokers;
            brokers.insert(name_hash, |n| *n == group.name, group.name.clone());
        }
        self.renew_epoch(id);
        self.broker_list.set_listed(cluster, &group.name, true);
        self.next.size.broker_bytes += memory::of_cluster_entry(cluster);
        true
    }

    /// Removes the group from clusters in which it has no broker: some time after a restart, Java's
    /// tables do not have them either.
    fn leave_old_clusters(&mut self, id: u32) {
        let Some(group) = self.next.group(id).cloned() else {
            return;
        };
        let is_used = |cluster: &Name| group.members.iter().any(|m| m.cluster == *cluster);
        let Some(membership) = self.memberships.get_mut(&id) else {
            return;
        };
        let clusters = std::mem::take(&mut membership.clusters).into_iter();
        let (used, old): (SmallVec<_>, SmallVec<[Name; 1]>) = clusters.partition(is_used);
        membership.clusters = used;
        for cluster in &old {
            self.leave_cluster(cluster, &group.name);
        }
        if !old.is_empty() {
            self.change_group(id, |group| {
                if old.contains(&group.cluster)
                    && let Some(member) = group.members.first()
                {
                    group.cluster = member.cluster.clone();
                }
            });
        }
    }

    fn leave_cluster(&mut self, cluster: &Name, broker_name: &Name) {
        self.broker_list.set_listed(cluster, broker_name, false);
        self.next.size.broker_bytes -= memory::of_cluster_entry(cluster);
        let (hash, name_hash) = (self.next.hash(cluster), self.next.hash(broker_name));
        let Some(entry) = self.next.clusters.get_mut(hash, |c| c.name == *cluster) else {
            return;
        };
        let brokers = &mut Arc::make_mut(entry).brokers;
        brokers.remove(name_hash, |n| n == broker_name);
        if brokers.is_empty() {
            self.next.clusters.remove(hash, |c| c.name == *cluster);
        }
    }

    // Live brokers.

    /// The live brokers that belong to this connection.
    fn brokers_of(&self, conn: u64) -> impl Iterator<Item = &LiveKey> {
        let brokers = self.brokers_by_conn.range((conn, 0)..=(conn, u64::MAX));
        brokers.map(|(_, key)| key)
    }

    /// Adds a live entry, and removes an older one with the same key.
    fn insert_live_entry(&mut self, entry: LiveEntry) {
        let key = (entry.cluster.clone(), entry.addr.clone());
        self.take_live(&key.0, &key.1, Some(&entry.live));
        if let Some(conn) = entry.conn {
            self.brokers_by_conn
                .insert((conn, entry.live.serial), key.clone());
        }
        self.next.unconfirmed_brokers += usize::from(entry.is_unconfirmed());
        let entry = Arc::new(entry);
        self.file(&entry, key);
        let hash = self.next.hash_pair(&entry.cluster, &entry.addr);
        let same = Arc::clone(&entry);
        self.next.live.insert(
            hash,
            |e| e.addr == same.addr && e.cluster == same.cluster,
            entry,
        );
        self.dirty = true;
    }

    /// Removes a live entry. Its clock stops, unless it is `kept` because the new entry goes on
    /// using it.
    fn take_live(
        &mut self,
        cluster: &str,
        addr: &str,
        kept: Option<&Arc<Live>>,
    ) -> Option<Arc<LiveEntry>> {
        let hash = self.next.hash_pair(cluster, addr);
        let entry = self
            .next
            .live
            .remove(hash, |e| *e.addr == *addr && *e.cluster == *cluster)?;
        if !kept.is_some_and(|live| Arc::ptr_eq(live, &entry.live)) {
            entry.live.kill();
        }
        self.deadlines
            .remove(&(entry.live.scheduled_ms(), entry.live.serial));
        if let Some(conn) = entry.conn {
            self.brokers_by_conn.remove(&(conn, entry.live.serial));
        }
        self.next.unconfirmed_brokers -= usize::from(entry.is_unconfirmed());
        self.dirty = true;
        Some(entry)
    }

    fn file(&mut self, entry: &LiveEntry, key: LiveKey) {
        let last = entry.live.last_seen_ms().unwrap_or(0);
        let deadline = deadline_ms(last, entry.timeout_ms);
        entry.live.set_scheduled_ms(deadline);
        self.deadlines.insert((deadline, entry.live.serial), key);
    }

    fn new_epoch(&mut self) -> u64 {
        self.epoch += 1;
        self.epoch
    }

    fn new_live(&mut self, now: Now) -> Arc<Live> {
        self.serial += 1;
        Arc::new(Live::new(self.serial, now.mono_ms))
    }

    fn new_unheard_live(&mut self, source: Source, since_ms: u64) -> Arc<Live> {
        self.serial += 1;
        Arc::new(Live::unheard(self.serial, source, since_ms))
    }

    fn changed(&mut self) {
        self.dirty = true;
    }
}
