//! `/brokers`: live and absent brokers with their health.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use axum::response::Response;
use serde::{Deserialize, Serialize};
use strum::{EnumIter, IntoEnumIterator as _};

use super::json::{BrokerRow, Window, broker_row, in_pieces};
use super::slots::Slot;
use super::subjects::{Marks, Selector, Subjects};
use crate::collect::CollectTree as _;
use crate::diagnosis::checks::table::{BROKER_LATE, MASTER_SILENT, NO_MASTER};
use crate::diagnosis::history;
use crate::diagnosis::incident::Kind;
use crate::diagnosis::present::Present;
use crate::diagnosis::record::brokers::AbsentBroker;
use crate::route::kv::drain::Drain;
use crate::route::read::overview::Broker;
use crate::route::snapshot::Snapshot;
use crate::server::health::recorder::Recorder;
use crate::server::shared::SharedRef;
use crate::session::client_stats::Program;
use crate::wire::pace::Pace;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Query {
    search: String,
    offset: usize,
    limit: Option<usize>,
    /// If this is set, the worst come first. Otherwise only live brokers are listed, by name.
    health: Option<Health>,
    check: Option<Selector>,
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
    /// The subjects of problems. Unlike `Problem`, it leaves out the missing brokers of drained names.
    Failing,
    Drained,
    /// At least one view has no rule for the broker.
    Unmapped,
    Missing,
    NoMaster,
    /// A master that is marked by `namesrv.silentBrokerMillis`.
    Silent,
    Late,
    /// The subject of any other problem.
    Degraded,
    /// Restored, copied or without a connection, and not late.
    Unconfirmed,
    Up,
    Unregistered,
    /// A finding names it, but it has no row. Only `check=` lists it.
    #[strum(disabled)]
    #[serde(skip_deserializing)]
    Unknown,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AbsentRow<'a> {
    cluster: &'a str,
    broker_name: &'a str,
    broker_id: i64,
    broker_addr: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    zone_name: Option<&'a str>,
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
    /// Set if the row has neither of these parts.
    #[serde(skip_serializing_if = "Option::is_none")]
    broker_name: Option<&'a str>,
    health: Health,
    #[serde(skip_serializing_if = "Marks::is_empty")]
    checks: Marks<'a>,
    /// The release in its last registration, such as `5.3.3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    release: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    drain: Option<&'static str>,
    /// The address in each view, by its name. `None` if the view has no rule for this broker.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    advertised_addrs: BTreeMap<&'a str, Option<String>>,
}

struct Item<'a> {
    source: Source<'a>,
    health: Health,
    marks: Marks<'a>,
}

#[derive(Clone, Copy)]
enum Source<'a> {
    Live(Broker<'a>),
    Absent(&'a AbsentBroker),
    Unknown(&'a str),
}

impl<'a> Source<'a> {
    fn name(self) -> &'a str {
        match self {
            Self::Live(broker) => &broker.group.name,
            Self::Absent(broker) => &broker.name,
            Self::Unknown(name) => name,
        }
    }

    fn zone(self) -> Option<&'a str> {
        match self {
            Self::Live(broker) => broker.zone(),
            Self::Absent(broker) => broker.zone.as_deref(),
            Self::Unknown(_) => None,
        }
    }

    /// The address and the cluster.
    fn place(self) -> Option<(&'a str, &'a str)> {
        match self {
            Self::Live(broker) => Some((&broker.member.addr, &broker.member.cluster)),
            Self::Absent(broker) => Some((&broker.addr, &broker.cluster)),
            Self::Unknown(_) => None,
        }
    }
}

impl<'a> Item<'a> {
    fn new(source: Source<'a>, subjects: &'a Subjects, snapshot: &Snapshot) -> Self {
        let marks = subjects.broker(source.name(), source.place().map(|(addr, _)| addr));
        let is_silent = || marks.has(MASTER_SILENT) && snapshot.has_silent_master(source.name());
        let health = match source {
            Source::Unknown(_) => Health::Unknown,
            Source::Absent(broker) if broker.is_missing() => Health::Missing,
            Source::Absent(_) => Health::Unregistered,
            Source::Live(_) if marks.has(NO_MASTER) => Health::NoMaster,
            Source::Live(_) if is_silent() => Health::Silent,
            Source::Live(_) if marks.has(BROKER_LATE) => Health::Late,
            Source::Live(_) if marks.has_problem() => Health::Degraded,
            Source::Live(broker) if broker.live.is_unconfirmed() => Health::Unconfirmed,
            Source::Live(_) => Health::Up,
        };
        Self {
            source,
            health,
            marks,
        }
    }

    fn live(&self) -> Option<Broker<'a>> {
        match self.source {
            Source::Live(broker) => Some(broker),
            _ => None,
        }
    }

    fn drain(&self, snapshot: &Snapshot) -> Option<Drain> {
        snapshot.kv.drain_of(self.source.name())
    }

    fn advertised_addrs<'s>(&self, snapshot: &'s Snapshot) -> BTreeMap<&'s str, Option<String>> {
        let Some(broker) = self.live() else {
            return BTreeMap::new();
        };
        let views = snapshot.views().iter();
        let addrs = views.map(|view| (&*view.name, view.advertised(&broker.member.addr)));
        addrs.collect_tree()
    }
}

impl Health {
    fn selects(self, item: &Item<'_>, snapshot: &Snapshot) -> bool {
        match self {
            Self::All => true,
            Self::Problem => item.health <= Self::Degraded,
            Self::Failing => item.marks.has_problem(),
            Self::Drained => item.drain(snapshot).is_some(),
            Self::Unmapped => item
                .advertised_addrs(snapshot)
                .values()
                .any(Option::is_none),
            Self::Unconfirmed => item.live().is_some_and(|it| it.live.is_unconfirmed()),
            wanted => wanted == item.health,
        }
    }
}

pub(super) fn list(shared: SharedRef, recorder: Arc<Recorder>, query: Query) -> Response {
    let window = Window::new(query.search, query.offset, query.limit);
    in_pieces(Slot::of(&shared), async move |pieces| {
        let (present, incidents) = recorder.present_with(|record| {
            let name = query.name.as_ref()?;
            Some(history::of_subject(record, Kind::BrokerName, name))
        });
        let snapshot = &*present.snapshot;
        if let Some(incidents) = &incidents {
            pieces.add_field("incidents", incidents)?;
        }
        let subjects = Subjects::of_brokers(&present, query.check.as_ref()).await;
        let live = snapshot.brokers(&Pace::default()).await.into_iter();
        let absent = present.open.brokers.ledger.iter().map(Source::Absent);
        let mut sources = Vec::from_iter(live.map(Source::Live).chain(absent));
        if query.check.is_some() {
            let known = HashSet::<_>::from_iter(sources.iter().map(|it| it.name()));
            let mut unknown = subjects.selected_names();
            unknown.retain(|name| !known.contains(name));
            sources.extend(unknown.into_iter().map(Source::Unknown));
        }
        sources.retain(|source| {
            let (name, (addr, cluster)) = (source.name(), source.place().unwrap_or_default());
            query.name.as_ref().is_none_or(|wanted| wanted == name)
                && window.finds(&[name, addr, cluster, source.zone().unwrap_or_default()])
        });
        let item = |source| Item::new(source, &subjects, snapshot);
        let mut items = Vec::from_iter(sources.into_iter().map(item));
        if query.counts {
            pieces.add_counts(Health::iter(), |wanted| {
                let rows = items.iter().filter(|it| it.health != Health::Unknown);
                rows.filter(|it| wanted.selects(it, snapshot)).count()
            })?;
        }
        if query.check.is_some() {
            subjects.add_selected(pieces)?;
            items.retain(|item| item.marks.is_selected());
        }
        if let Some(wanted) = query.health.or_else(|| query.check.map(|_| Health::All)) {
            items.retain(|item| wanted.selects(item, snapshot));
            items.sort_by_key(|item| item.health);
        } else {
            items.retain(|item| item.live().is_some());
        }
        let programs = shared.client_stats().brokers();
        let to_row = |item| row(&present, &programs, item);
        let items = items.into_iter();
        pieces.table_of("brokers", &window, items, to_row).await
    })
}

/// `programs` are those of the brokers' connections.
fn row<'a>(present: &'a Present, programs: &BTreeMap<u64, Program>, item: Item<'a>) -> Row<'a> {
    let (live, absent, broker_name) = match item.source {
        Source::Live(broker) => (Some(broker), None, None),
        Source::Absent(broker) => (None, Some(broker), None),
        Source::Unknown(name) => (None, None, Some(name)),
    };
    Row {
        live: live.map(|broker| broker_row(&broker, present.now.mono_ms)),
        absent: absent.map(|broker| absent_row(present, broker)),
        broker_name,
        health: item.health,
        release: live.and_then(|broker| programs.get(&broker.live.conn?)?.release()),
        drain: item.drain(&present.snapshot).map(Drain::value),
        advertised_addrs: item.advertised_addrs(&present.snapshot),
        checks: item.marks,
    }
}

pub(super) fn absent_row<'a>(present: &Present, broker: &'a AbsentBroker) -> AbsentRow<'a> {
    AbsentRow {
        cluster: &broker.cluster,
        broker_name: &broker.name,
        broker_id: present.id_of(broker),
        broker_addr: &broker.addr,
        zone_name: broker.zone.as_deref(),
        time: broker.time,
        reason: present.departure_phrase(broker),
    }
}
