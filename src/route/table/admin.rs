//! Requests that change topics without a registration: deletion, creation, and write permission.

use std::sync::Arc;

use super::listing::Listing;
use super::queues::Update;
use super::row::Row;
use super::{STEP_UNITS, Table};
use crate::route::command::Outcome;
use crate::route::snapshot::group::PermOverride;
use crate::wire::codes::response::SYSTEM_ERROR;
use crate::wire::model::QueueShape;
use crate::wire::pace::Pace;

impl Table {
    /// Deletes a topic (216), or only its queues at the brokers of `cluster`. An unknown topic or
    /// cluster is no error.
    pub(super) async fn delete_topic(
        &mut self,
        topic: &str,
        cluster: Option<&str>,
        pace: &Pace,
    ) -> Outcome {
        let Some(id) = self.next.topic_id(topic) else {
            if cluster.is_none() {
                self.remove_all_mappings(topic);
            }
            return Outcome::Done;
        };
        let cluster = match cluster {
            None => None,
            Some(name) => match self.next.cluster(name) {
                Some(cluster) => Some(Arc::clone(cluster)),
                None => return Outcome::Done,
            },
        };
        self.update_pages(pace).await;
        for entry in self.next.entries(id).collect::<Vec<_>>() {
            let Some(name) = self.next.group(entry.group).map(|g| g.name.clone()) else {
                continue;
            };
            let hash = self.next.hash(&name);
            if cluster
                .as_ref()
                .is_none_or(|c| c.brokers.get(hash, |n| *n == name).is_some())
            {
                self.stop_following_group(entry.group);
                self.remove_queues(entry.group, id, pace).await;
            }
            pace.step(STEP_UNITS).await;
        }
        Outcome::Done
    }

    /// Registers one topic (217, `RouteInfoManager.registerTopic`). A new topic is only added if
    /// all its brokers are known. An existing topic gets the entries before the first unknown
    /// broker. Unknown brokers are no error.
    pub(super) async fn register_topic(
        &mut self,
        topic: &str,
        queues: &[(String, QueueShape)],
        pace: &Pace,
    ) -> Outcome {
        let known = |table: &Self, name: &str| table.next.group_id(name).is_some();
        if self.next.topic_id(topic).is_none() && !queues.iter().all(|(name, _)| known(self, name))
        {
            return Outcome::Done;
        }
        if let Some(limit) = self.exceeded_by_topic(topic, queues, pace).await {
            return Outcome::Failed(SYSTEM_ERROR, limit.into());
        }
        for (name, shape) in queues {
            let Some(group) = self.next.group_id(name) else {
                break;
            };
            self.stop_following_group(group);
            let entries = std::iter::once((topic, *shape));
            let mut listing = Listing::from_entries(entries, name, self, pace).await;
            self.register_queues(group, &mut listing, Update::ALL, pace)
                .await;
        }
        Outcome::Done
    }

    /// Removes the write permission from all topics of a broker name (205), or gives them read and
    /// write permission (327). The next registration with another data version overwrites it. The
    /// response has the number of topics, changed or not.
    pub(super) async fn set_write_perm(&mut self, name: &str, add: bool, pace: &Pace) -> Outcome {
        let key = if add {
            "addTopicCount"
        } else {
            "wipeTopicCount"
        };
        let Some(group) = self.next.group_id(name) else {
            return Outcome::Count {
                key,
                count: 0,
                is_change: false,
            };
        };
        let mut count = 0;
        let perm_override = if add {
            PermOverride::Added
        } else {
            PermOverride::Wiped
        };
        let edit = |row: &mut Row| {
            count += row.topics().count_ones() as usize;
            row.change_perm(row.topics(), |perm| perm_override.apply(perm));
        };
        self.stop_following_group(group);
        self.set_perm_override(group, Some(perm_override));
        self.edit_rows(group, edit, pace).await;
        Outcome::Count {
            key,
            count,
            is_change: self.dirty,
        }
    }

    /// The override distinguishes a wipe from a permission that the broker has registered. So a
    /// registration can replace unconfirmed entries without undoing it.
    pub(super) fn set_perm_override(&mut self, group: u32, perm_override: Option<PermOverride>) {
        if self.next.perm_override(group) == perm_override {
            return;
        }
        match perm_override {
            Some(perm_override) => self.next.perm_overrides.set(group, Arc::new(perm_override)),
            None => self.next.perm_overrides.clear(group),
        }
        self.changed();
    }
}
