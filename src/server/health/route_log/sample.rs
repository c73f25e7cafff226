//! Gathers what has happened to topics and masters since the route log last wrote.

use std::collections::{HashMap, HashSet};

use crate::route::Name;
use crate::route::command::{Event, RemovalReason};
use crate::route::read::purpose::Purpose;
use crate::route::snapshot::Snapshot;
use crate::route::table::journal::{Cause, Loss, Note, TopicChange};
use crate::wire::model::{MASTER_ID, QueueShape};

/// Entries of each list. A sample lasts a second, unless the disk stalls the recorder's thread.
pub(super) const MAX_ENTRIES: usize = 100_000;

#[derive(Default)]
pub(in crate::server::health) struct Sample {
    pub(super) vanished: Vec<Vanished>,
    pub(super) changes: Vec<(i64, Box<TopicChange>)>,
    /// By broker name.
    pub(super) activities: HashMap<Name, Activity>,
    /// The clusters of brokers that have left.
    left_clusters: HashSet<Name>,
    /// Whether a broker has come or gone, or a topic may have lost or regained its writable queues.
    pub(super) may_alter_outages: bool,
    pub(in crate::server::health) is_incomplete: bool,
    /// Whether the process is about to end, so that no search may wait.
    pub(in crate::server::health) is_last: bool,
}

pub(super) struct Vanished {
    pub(super) time: i64,
    pub(super) topic: Name,
    pub(super) loss: Loss,
    pub(super) cause: Cause,
}

/// When the brokers of one name last did something, in milliseconds since 1970.
#[derive(Clone, Copy, Default)]
pub(super) struct Activity {
    pub(super) last: i64,
    pub(super) master_left: Option<i64>,
    pub(super) master_joined: Option<i64>,
}

impl Activity {
    pub(super) fn add(&mut self, other: Self) {
        self.last = self.last.max(other.last);
        self.master_left = self.master_left.max(other.master_left);
        self.master_joined = self.master_joined.max(other.master_joined);
    }
}

impl Sample {
    pub(in crate::server::health) fn add_event(&mut self, time: i64, event: &Event) {
        let mut activity = Activity {
            last: time,
            ..Activity::default()
        };
        let broker = match event {
            Event::BrokerJoined(broker) => {
                activity.master_joined = (broker.broker_id == MASTER_ID).then_some(time);
                broker
            }
            Event::BrokerLeft(broker, reason) => {
                // The successor of a replaced master is there at the same moment.
                let leaves_gap =
                    broker.broker_id == MASTER_ID && *reason != RemovalReason::Replaced;
                activity.master_left = leaves_gap.then_some(time);
                if self.has_room(self.left_clusters.len()) {
                    self.left_clusters.insert(broker.cluster.clone());
                }
                broker
            }
            _ => return,
        };
        self.may_alter_outages = true;
        self.add_activity(&broker.broker_name, activity);
    }

    pub(in crate::server::health) fn add_note(&mut self, time: i64, note: Note) {
        match note {
            Note::Vanished(topic, loss, cause) => {
                self.may_alter_outages = true;
                if Purpose::by_name(&topic) == Purpose::Application
                    && self.has_room(self.vanished.len())
                {
                    self.vanished.push(Vanished {
                        time,
                        topic,
                        loss,
                        cause,
                    });
                }
            }
            Note::Changed(change) => {
                self.may_alter_outages |= may_alter_writes(&change);
                let activity = Activity {
                    last: time,
                    ..Activity::default()
                };
                self.add_activity(&change.broker_name, activity);
                if self.has_room(self.changes.len()) {
                    self.changes.push((time, change));
                }
            }
            Note::AbsentDeleted(_) | Note::Unregistered { .. } => {}
        }
    }

    fn add_activity(&mut self, broker: &Name, activity: Activity) {
        if self.has_room(self.activities.len()) {
            let known = self.activities.entry(broker.clone()).or_default();
            known.add(activity);
        }
    }

    fn has_room(&mut self, entries: usize) -> bool {
        self.is_incomplete |= entries >= MAX_ENTRIES;
        entries < MAX_ENTRIES
    }

    /// The topics that are named after a broker or a cluster leave together with it.
    pub(super) fn is_application(&self, vanished: &Vanished, snapshot: &Snapshot) -> bool {
        let is_broker_name =
            |name: &str| matches!(&vanished.cause, Cause::BrokerLeft(it, _) if **it == *name);
        let is_cluster =
            |name: &str| snapshot.has_cluster(name) || self.left_clusters.contains(name);
        let is_topic = |name: &str| snapshot.topic_id(name).is_some();
        Purpose::of(&vanished.topic, is_broker_name, is_cluster, is_topic) == Purpose::Application
    }
}

fn may_alter_writes(change: &TopicChange) -> bool {
    let is_writable = |queues: Option<QueueShape>| queues.is_some_and(|it| it.is_writable());
    let (named, count) = (&change.changed.first, change.changed.count);
    change.removed.count > 0
        || count > named.len()
        || named
            .iter()
            .any(|it| is_writable(it.old) != is_writable(it.new))
}
