//! `/topics`: present and absent topics with their health.

use std::collections::HashSet;

use axum::response::Response;
use serde::{Deserialize, Serialize};
use strum::{EnumIter, IntoEnumIterator as _};

use super::json::{Window, in_pieces};
use super::slots::Slot;
use crate::diagnosis::present::Present;
use crate::diagnosis::record::open::{AbsentTopic, hash_of};
use crate::diagnosis::why::Absence;
use crate::diagnosis::writable::route_of;
use crate::route::snapshot::Snapshot;
use crate::route::topics::records::{bit_of, page_of};
use crate::route::topics::set::TopicSet;
use crate::wire::model::{PERM_READ, PERM_WRITE};
use crate::wire::pace::Pace;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Query {
    search: String,
    offset: usize,
    limit: Option<usize>,
    /// If this is set, the worst come first. Otherwise only topics with a route are listed, by
    /// name.
    health: Option<Health>,
    /// Adds the number of rows for each value of `health`.
    counts: bool,
    /// A broker name that has queues of the topic, or had them when it left.
    broker: Option<String>,
}

/// From worst to best. The first two only select rows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, EnumIter)]
#[serde(rename_all = "snake_case")]
enum Health {
    All,
    Problem,
    Lost,
    Unwritable,
    Ok,
    /// Deleted, or dropped by its last broker.
    Removed,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row<'a> {
    topic: &'a str,
    clusters: Vec<&'a str>,
    /// Broker names with queues of the topic.
    brokers: usize,
    read_queues: i64,
    /// As registered.
    write_queues: i64,
    /// Those that producers can use, after drains and silent masters.
    writable_queues: u64,
    health: Health,
    #[serde(flatten)]
    absence: Option<Absence<'a>>,
}

enum Item<'a> {
    Routed(&'a str, u32),
    Absent(AbsentTopic<'a>),
}

impl Health {
    fn selects(self, health: Self) -> bool {
        match self {
            Self::All => true,
            Self::Problem => health <= Self::Unwritable,
            wanted => wanted == health,
        }
    }
}

pub(super) fn list(slot: Slot, present: Present, query: Query) -> Response {
    let window = Window::new(query.search, query.offset, query.limit);
    in_pieces(slot, async move |pieces| {
        let (snapshot, pace) = (&*present.snapshot, Pace::default());
        let mut routed = snapshot.sorted_topic_ids(&pace).await;
        routed.retain(|(name, _)| window.finds(&[name]));
        let left = query
            .broker
            .as_deref()
            .and_then(|it| present.open.left_topics.get(it));
        let left = HashSet::<_>::from_iter(left.iter().flat_map(|it| it.topics()));
        let has_left = |topic: &str| !left.is_empty() && left.contains(&hash_of(topic));
        if let Some(broker) = &query.broker {
            let mut own = TopicSet::default();
            for (page, topics, _) in snapshot
                .group_id(broker)
                .iter()
                .flat_map(|id| snapshot.rows_of(*id))
            {
                own.insert(page, topics);
            }
            routed.retain(|(name, id)| {
                own.of_page(page_of(*id)) & bit_of(*id) != 0 || has_left(name)
            });
        }
        let item = |(name, id)| match present.faults.is_unwritable(id) {
            true => (Health::Unwritable, Item::Routed(name, id)),
            false => (Health::Ok, Item::Routed(name, id)),
        };
        let mut items: Vec<_> = routed.into_iter().map(item).collect();
        if query.health.is_some() || query.counts {
            let absent = present.open.absent_topics().filter(|topic| {
                let broker = query.broker.as_deref();
                (broker.is_none() || broker == topic.broker_name() || has_left(topic.name))
                    && window.finds(&[topic.name])
                    && snapshot.topic_id(topic.name).is_none()
            });
            items.extend(absent.map(|topic| match topic.is_lost {
                true => (Health::Lost, Item::Absent(topic)),
                false => (Health::Removed, Item::Absent(topic)),
            }));
        }
        if query.counts {
            pieces.add_counts(Health::iter(), |wanted| {
                items.iter().filter(|item| wanted.selects(item.0)).count()
            })?;
        }
        if let Some(wanted) = query.health {
            items.retain(|(health, _)| wanted.selects(*health));
            items.sort_by_key(|(health, _)| *health);
        } else {
            items.retain(|(_, item)| matches!(item, Item::Routed(..)));
        }
        let to_row = |(health, item)| row(snapshot, health, &item);
        let items = items.into_iter();
        pieces.table_of("topics", &window, items, to_row).await
    })
}

fn row<'a>(snapshot: &'a Snapshot, health: Health, item: &Item<'a>) -> Row<'a> {
    let empty = |topic, absence| Row {
        topic,
        clusters: Vec::new(),
        brokers: 0,
        read_queues: 0,
        write_queues: 0,
        writable_queues: 0,
        health,
        absence,
    };
    let (mut row, id) = match *item {
        Item::Routed(name, id) => (empty(name, None), id),
        Item::Absent(topic) => return empty(topic.name, Some(Absence::of(topic))),
    };
    for (group, shape) in snapshot.resolved(snapshot.entries(id)) {
        row.brokers += 1;
        let queues = shape.queues;
        if !row.clusters.contains(&&*group.cluster) {
            row.clusters.push(&group.cluster);
        }
        if queues.perm & PERM_READ != 0 {
            row.read_queues += i64::from(queues.read_queues);
        }
        if queues.perm & PERM_WRITE != 0 {
            row.write_queues += i64::from(queues.write_queues);
        }
    }
    row.writable_queues = route_of(snapshot, row.topic, id, None).writable_queues();
    row
}
