//! `/brokers`: live and absent brokers with their health.

use std::collections::BTreeMap;

use axum::response::Response;
use serde::{Deserialize, Serialize};
use strum::{EnumIter, IntoEnumIterator as _};

use super::json::{BrokerRow, Window, broker_row, in_pieces};
use super::slots::Slot;
use crate::collect::CollectTree as _;
use crate::diagnosis::history;
use crate::diagnosis::present::Present;
use crate::diagnosis::record::brokers::AbsentBroker;
use crate::route::kv::drain::Drain;
use crate::route::read::overview::Broker;
use crate::route::snapshot::Snapshot;
use crate::server::shared::SharedRef;
use crate::session::client_stats::Program;
use crate::wire::model::MASTER_ID;
use crate::wire::pace::Pace;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Query {
    search: String,
    offset: usize,
    limit: Option<usize>,
    /// If this is set, the worst come first. Otherwise only live brokers are listed, by name.
    health: Option<Health>,
    /// Adds the number of rows for each value of `health`.
    counts: bool,
    /// A whole broker name.
    pub(super) name: Option<String>,
}

/// From worst to best. Those before `Missing` only select rows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, EnumIter)]
#[serde(rename_all = "snake_case")]
enum Health {
    All,
    Problem,
    Drained,
    /// At least one view has no rule for the broker.
    Unmapped,
    Missing,
    NoMaster,
    /// A master that is marked by `namesrv.silentBrokerMillis`.
    Silent,
    Late,
    /// Restored, copied or without a connection, and not late.
    Unconfirmed,
    Up,
    Unregistered,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AbsentRow<'a> {
    cluster: &'a str,
    broker_name: &'a str,
    broker_id: i64,
    broker_addr: &'a str,
    /// Milliseconds since 1970.
    time: i64,
    reason: &'static str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row<'a> {
    #[serde(flatten)]
    live: Option<BrokerRow<'a>>,
    #[serde(flatten)]
    absent: Option<AbsentRow<'a>>,
    health: Health,
    /// The release in its last registration, such as `5.3.3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    release: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    drain: Option<&'static str>,
    /// The address in each view, by its name. `None` if the view has no rule for this broker.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    advertised_addrs: BTreeMap<&'a str, Option<String>>,
}

enum Item<'a> {
    Live(Broker<'a>),
    Absent(&'a AbsentBroker),
}

impl Item<'_> {
    fn drain(&self, snapshot: &Snapshot) -> Option<Drain> {
        snapshot.kv.drain_of(match self {
            Self::Live(broker) => &broker.group.name,
            Self::Absent(broker) => &broker.name,
        })
    }

    fn advertised_addrs<'s>(&self, snapshot: &'s Snapshot) -> BTreeMap<&'s str, Option<String>> {
        let Self::Live(broker) = self else {
            return BTreeMap::new();
        };
        let views = snapshot.views().iter();
        let addrs = views.map(|view| (&*view.name, view.advertised(&broker.member.addr)));
        addrs.collect_tree()
    }
}

impl Health {
    fn selects(self, health: Self, item: &Item<'_>, snapshot: &Snapshot) -> bool {
        match self {
            Self::All => true,
            Self::Problem => health <= Self::Late,
            Self::Drained => item.drain(snapshot).is_some(),
            Self::Unmapped => item
                .advertised_addrs(snapshot)
                .values()
                .any(Option::is_none),
            Self::Unconfirmed => matches!(item, Item::Live(broker) if broker.live.is_unconfirmed()),
            wanted => wanted == health,
        }
    }
}

/// `incidents` are those of the broker name in the query.
pub(super) fn list(
    shared: SharedRef,
    present: Present,
    incidents: Option<Vec<history::Row>>,
    query: Query,
) -> Response {
    let window = Window::new(query.search, query.offset, query.limit);
    in_pieces(Slot::of(&shared), async move |pieces| {
        let snapshot = &*present.snapshot;
        if let Some(incidents) = &incidents {
            pieces.add_field("incidents", incidents)?;
        }
        let is_found = |name: &str, addr: &str, cluster: &str| {
            query.name.as_ref().is_none_or(|wanted| wanted == name)
                && window.finds(&[name, addr, cluster])
        };
        let live = snapshot.brokers(&Pace::default()).await.into_iter();
        let live = live.filter(|b| is_found(&b.group.name, &b.member.addr, &b.member.cluster));
        let mut items: Vec<_> = live
            .map(|b| (health(&present, &b), Item::Live(b)))
            .collect();
        if query.health.is_some() || query.counts {
            let absent = present.open.brokers.ledger.iter();
            let absent = absent.filter(|b| is_found(&b.name, &b.addr, &b.cluster));
            items.extend(absent.map(|broker| match broker.is_missing() {
                true => (Health::Missing, Item::Absent(broker)),
                false => (Health::Unregistered, Item::Absent(broker)),
            }));
        }
        if query.counts {
            pieces.add_counts(Health::iter(), |wanted| {
                let selects = |(health, item): &&_| wanted.selects(*health, item, snapshot);
                items.iter().filter(selects).count()
            })?;
        }
        if let Some(wanted) = query.health {
            items.retain(|(health, item)| wanted.selects(*health, item, snapshot));
            items.sort_by_key(|(health, _)| *health);
        } else {
            items.retain(|(_, item)| matches!(item, Item::Live(_)));
        }
        let programs = shared.client_stats().brokers();
        let to_row = |(health, item)| row(&present, &programs, health, &item);
        let items = items.into_iter();
        pieces.table_of("brokers", &window, items, to_row).await
    })
}

/// `programs` are those of the brokers' connections.
fn row<'a>(
    present: &'a Present,
    programs: &BTreeMap<u64, Program>,
    health: Health,
    item: &Item<'a>,
) -> Row<'a> {
    let (live, absent) = match *item {
        Item::Live(broker) => (Some(broker), None),
        Item::Absent(broker) => (None, Some(broker)),
    };
    Row {
        live: live.map(|broker| broker_row(&broker, present.now.mono_ms)),
        absent: absent.map(|broker| absent_row(present, broker)),
        health,
        release: live.and_then(|broker| programs.get(&broker.live.conn?)?.release()),
        drain: item.drain(&present.snapshot).map(Drain::value),
        advertised_addrs: item.advertised_addrs(&present.snapshot),
    }
}

fn health(present: &Present, broker: &Broker<'_>) -> Health {
    if !broker.group.has_master() {
        Health::NoMaster
    } else if broker.member.id == MASTER_ID
        && present.snapshot.has_silent_master(&broker.group.name)
    {
        Health::Silent
    } else if present.is_late(broker.live) {
        Health::Late
    } else if broker.live.is_unconfirmed() {
        Health::Unconfirmed
    } else {
        Health::Up
    }
}

pub(super) fn absent_row<'a>(present: &Present, broker: &'a AbsentBroker) -> AbsentRow<'a> {
    AbsentRow {
        cluster: &broker.cluster,
        broker_name: &broker.name,
        broker_id: present.id_of(broker),
        broker_addr: &broker.addr,
        time: broker.time,
        reason: present.departure_phrase(broker),
    }
}
