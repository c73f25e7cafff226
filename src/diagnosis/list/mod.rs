//! The list of the last day, with one row for each cause. It is computed from the record for each reader.
//!
//! The incidents of one broker form [episodes](mod@episodes), and those that have begun together form [groups](mod@groups). A row has
//! the facts of one group, with its [`extent`] in the tables. Its [`words`] come last.

pub(super) mod episodes;
mod extent;
mod groups;
pub(crate) mod rows;
pub(crate) mod words;

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use super::incident::UNKNOWN;
use super::phrases::NAMES;
use super::record::Record;
use crate::route::snapshot::Snapshot;
use episodes::{OPEN, entries, episodes};
use extent::Tables;
use groups::{Group, class_of, groups};
use rows::Row;

/// Failures that begin within this time are one. The timeouts of a rack's connections can end over two minutes.
pub(crate) const TOGETHER_MS: i64 = 3 * 60_000;
/// The most rows in one response, because each row reads the topics of its brokers.
pub(crate) const MAX_ROWS: usize = 1000;
/// Only the newest gaps are listed.
const MAX_GAPS: usize = 100;
/// More than the JSON of a gap takes.
const GAP_BYTES: usize = 128;

/// In the order of the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Class {
    Problem,
    Notice,
    /// Stops and drains, whatever they have caused.
    Planned,
}

pub(crate) struct Query<'a> {
    /// Leaves out what has ended before this time.
    pub(crate) since: i64,
    /// Selects one row.
    pub(crate) id: Option<&'a str>,
    /// Selects the rows with a name, an address or a code that it accepts.
    pub(crate) search: Option<&'a dyn Fn(&str) -> bool>,
    pub(crate) offset: usize,
    pub(crate) rows: usize,
    /// The most brokers, and the most topics, that a row names. It always names the first few.
    pub(crate) names: usize,
    /// The limit of the response's size. Half of it is for the names beyond the first few of each row.
    pub(crate) bytes: usize,
}

/// Times are milliseconds since 1970.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct List {
    /// The server's clock.
    pub(crate) time: i64,
    /// The record may lack what has happened before.
    pub(crate) complete_since: i64,
    /// Newest first.
    pub(crate) gaps: Vec<Gap>,
    pub(crate) total: usize,
    /// By class. In each class, the open ones come first, and then the latest.
    pub(crate) incidents: Vec<Row>,
}

/// A time in which the server did not run.
#[derive(Serialize, Deserialize)]
pub(crate) struct Gap {
    pub(crate) began: i64,
    pub(crate) ended: i64,
    pub(crate) why: String,
}

impl Default for Query<'_> {
    fn default() -> Self {
        Self {
            since: i64::MIN,
            id: None,
            search: None,
            offset: 0,
            rows: MAX_ROWS,
            names: NAMES,
            bytes: usize::MAX,
        }
    }
}

pub(crate) fn list(record: &Record, snapshot: &Snapshot, now: i64, query: &Query<'_>) -> List {
    let mut episodes = episodes(record, |_| true);
    let mut groups = groups(&mut episodes);
    groups.retain(|it| {
        it.settled() >= query.since && query.search.is_none_or(|finds| it.words().any(finds))
    });
    groups.sort_by_cached_key(|it| {
        let (first, is_closed) = (it.first(), it.settled() != OPEN);
        (class_of(first), is_closed, Reverse(first.began))
    });
    if let Some(id) = query.id {
        groups = Vec::from_iter(find(&groups, id));
    }
    let (mut tables, gaps) = (
        Tables::new(snapshot, &record.open),
        gaps(record, query.since),
    );
    let half_bytes = query.bytes.saturating_sub(gaps.len() * GAP_BYTES) / 2;
    let (mut row_bytes, mut name_bytes) = (half_bytes, half_bytes);
    let shown = groups.iter().skip(query.offset);
    let incidents = shown.take(query.rows.min(MAX_ROWS)).map_while(|group| {
        let names = if name_bytes > 0 { query.names } else { NAMES };
        let mut row = Row::new(*group, &mut tables, names);
        row_bytes = row_bytes.checked_sub(row.shorten(&mut name_bytes))?;
        Some(row)
    });
    List {
        time: now,
        complete_since: record.open.complete_since(now),
        gaps,
        total: groups.len(),
        incidents: incidents.collect(),
    }
}

/// A row's id has its beginning. That can move, as when the row gets an earlier episode.
fn find<'a>(groups: &[Group<'a>], id: &str) -> Option<Group<'a>> {
    let (label, time) = id.split_once('-')?;
    let time: i64 = time.parse().ok()?;
    let distance = |group: &Group<'_>| group.0.iter().map(|it| it.began.abs_diff(time)).min();
    let namesakes = groups.iter().copied().filter(|it| it.label() == label);
    let nearest = namesakes.min_by_key(distance);
    nearest.filter(|it| distance(it) <= Some(TOGETHER_MS as u64))
}

fn gaps(record: &Record, since: i64) -> Vec<Gap> {
    let gaps = entries(record).filter(|it| it.incident.code == UNKNOWN && it.ended() >= since);
    Vec::from_iter(gaps.take(MAX_GAPS).map(|it| Gap {
        began: it.incident.began,
        ended: it.ended(),
        why: it.incident.cause.text().into_owned(),
    }))
}
