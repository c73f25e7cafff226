//! `/topics`: present and absent topics with their health.

use std::collections::HashSet;

use axum::response::Response;
use serde::{Deserialize, Serialize};
use strum::{EnumIter, IntoEnumIterator as _};

use super::json::{Window, in_pieces};
use super::reports::Reporter;
use super::slots::Slot;
use super::subjects::{Marks, Selector, Subjects};
use crate::diagnosis::present::Present;
use crate::diagnosis::record::open::{AbsentTopic, hash_of};
use crate::diagnosis::why::Absence;
use crate::route::read::purpose::Purpose;
use crate::route::snapshot::WALK_UNITS;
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
    /// If this is set, the worst come first, and among equals those of applications. Otherwise only topics
    /// with a route are listed, by name.
    health: Option<Health>,
    check: Option<Selector>,
    /// A whole topic name.
    name: Option<String>,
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
    /// The subject of any other problem.
    Degraded,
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
    #[serde(skip_serializing_if = "Marks::is_empty")]
    checks: Marks<'a>,
    #[serde(flatten)]
    absence: Option<Absence<'a>>,
}

enum Item<'a> {
    Routed(&'a str, u32),
    Absent(AbsentTopic<'a>),
}

impl<'a> Item<'a> {
    fn name(&self) -> &'a str {
        match self {
            Self::Routed(name, _) => name,
            Self::Absent(topic) => topic.name,
        }
    }

    fn marks<'s>(&self, subjects: &'s Subjects) -> Marks<'s> {
        match self {
            Self::Routed(_, id) => subjects.topic(*id),
            Self::Absent(topic) if topic.is_lost => subjects.lost_topics(),
            Self::Absent(_) => Marks::default(),
        }
    }

    fn health(&self, present: &Present, subjects: &Subjects) -> Health {
        match self {
            Self::Absent(topic) if topic.is_lost => Health::Lost,
            Self::Absent(_) => Health::Removed,
            Self::Routed(_, id) if present.faults.is_unwritable(*id) => Health::Unwritable,
            Self::Routed(..) if self.marks(subjects).has_problem() => Health::Degraded,
            Self::Routed(..) => Health::Ok,
        }
    }
}

impl Health {
    fn selects(self, health: Self) -> bool {
        match self {
            Self::All => true,
            Self::Problem => health <= Self::Degraded,
            wanted => wanted == health,
        }
    }
}

pub(super) fn list(reporter: Reporter, query: Query) -> Response {
    let window = Window::new(query.search, query.offset, query.limit);
    in_pieces(Slot::of(&reporter.shared), async move |pieces| {
        let present = reporter.recorder.present();
        let (snapshot, pace) = (&*present.snapshot, Pace::default());
        let subjects = Subjects::of_topics(&present, query.check.as_ref()).await;
        let mut routed = match query.name.as_deref() {
            Some(name) => Vec::from_iter(snapshot.topic_id(name).map(|id| (name, id))),
            None => Vec::from_iter(snapshot.topics_with_ids()),
        };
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
        routed.retain(|(name, _)| window.finds(&[name]));
        let wanted = query
            .health
            .or_else(|| query.check.as_ref().map(|_| Health::All));
        let absent = present.open.absent_topics().filter(|topic| {
            let broker = query.broker.as_deref();
            (wanted.is_some() || query.counts)
                && query.name.as_ref().is_none_or(|name| name == topic.name)
                && (broker.is_none() || broker == topic.broker_name() || has_left(topic.name))
                && window.finds(&[topic.name])
                && snapshot.topic_id(topic.name).is_none()
        });
        let routed = routed.into_iter().map(|(name, id)| Item::Routed(name, id));
        let items = routed.chain(absent.map(Item::Absent));
        // The purposes are looked up later, and only if the rows are sorted by them.
        let items =
            items.map(|item| (item.health(&present, &subjects), Purpose::Application, item));
        let mut items = Vec::from_iter(items);
        if query.counts {
            pieces.add_counts(Health::iter(), |wanted| {
                items.iter().filter(|item| wanted.selects(item.0)).count()
            })?;
        }
        if query.check.is_some() {
            subjects.add_selected(pieces)?;
            items.retain(|(.., item)| item.marks(&subjects).is_selected());
        }
        if let Some(wanted) = wanted {
            items.retain(|(health, ..)| wanted.selects(*health));
            if items.len() > 1 {
                let purpose_of = snapshot.purposes();
                for (_, purpose, item) in &mut items {
                    *purpose = purpose_of(item.name());
                    pace.step(WALK_UNITS).await;
                }
            }
        } else {
            items.retain(|(.., item)| matches!(item, Item::Routed(..)));
        }
        let key = |(health, purpose, item): &(Health, Purpose, _)| {
            (wanted.map(|_| (*health, *purpose)), Item::name(item))
        };
        window.sort(&mut items, key, &pace).await;
        let to_row = |(health, _, item)| row(&present, &subjects, health, &item);
        let items = items.into_iter();
        pieces.table_of("topics", &window, items, to_row).await
    })
}

fn row<'a>(
    present: &'a Present,
    subjects: &'a Subjects,
    health: Health,
    item: &Item<'a>,
) -> Row<'a> {
    let empty = |topic, absence| Row {
        topic,
        clusters: Vec::new(),
        brokers: 0,
        read_queues: 0,
        write_queues: 0,
        writable_queues: 0,
        health,
        checks: item.marks(subjects),
        absence,
    };
    let (mut row, id) = match *item {
        Item::Routed(name, id) => (empty(name, None), id),
        Item::Absent(topic) => return empty(topic.name, Some(Absence::of(topic))),
    };
    let snapshot = &present.snapshot;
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
    row.writable_queues = present.route_of(row.topic, id, None).writable_queues();
    row
}
