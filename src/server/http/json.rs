//! The tables as JSON, one row in each line. Large tables are sent while they are written, so no
//! page is in memory as a whole.

use std::collections::BTreeMap;
use std::task::{Poll, ready};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Query, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::evict::evictable;
use super::slots::Slot;
use crate::collect::CollectTree as _;
use crate::load::tuning::SLOW_CONSUMER_MS;
use crate::route::read::overview::Broker;
use crate::route::snapshot::WALK_UNITS;
use crate::server::shared::SharedRef;
use crate::session::client_stats::Listed;
use crate::settings::Settings;
use crate::settings::keys::{Effect, in_use};
use crate::wire::pace::Pace;

/// Size after which a part of the page is sent.
const PIECE_BYTES: usize = 32 * 1024;
/// Number of rows if the request does not set `limit`.
pub(super) const ROWS: usize = 100;

/// The rows that a request asks for.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Window {
    /// Part of a name or address. Upper and lower case are equal.
    search: String,
    offset: usize,
    limit: Option<usize>,
}

impl Window {
    pub(super) fn new(search: String, offset: usize, limit: Option<usize>) -> Self {
        Self {
            search,
            offset,
            limit,
        }
    }

    pub(super) fn finds(&self, texts: &[&str]) -> bool {
        let wanted = self.search.to_lowercase();
        wanted.is_empty()
            || texts
                .iter()
                .any(|text| text.to_lowercase().contains(&wanted))
    }

    /// Gives the window's rows the places that they have in the sorted `items`. The others stay in no order.
    pub(super) async fn sort<T, K: Ord>(
        &self,
        items: &mut [T],
        key: impl Fn(&T) -> K,
        pace: &Pace,
    ) {
        /// Items that are sorted without a pause.
        const RUN: usize = 2048;
        let end = self.offset.saturating_add(self.limit.unwrap_or(ROWS));
        let mut parts = vec![(0, items)];
        while let Some((start, part)) = parts.pop() {
            if start >= end || start + part.len() <= self.offset {
                continue;
            }
            pace.step(WALK_UNITS * part.len()).await;
            if part.len() <= RUN {
                part.sort_unstable_by_key(&key);
            } else {
                let middle = (part.len() / 2).min(end - start);
                let (before, _, after) = part.select_nth_unstable_by_key(middle, &key);
                parts.extend([(start, before), (start + middle + 1, after)]);
            }
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ClusterRow<'a> {
    cluster: &'a str,
    broker_names: usize,
    /// Slaves included.
    brokers: usize,
    without_master: usize,
    topics: usize,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct BrokerRow<'a> {
    cluster: &'a str,
    broker_name: &'a str,
    broker_id: i64,
    broker_addr: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    ha_server_addr: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    zone_name: Option<&'a str>,
    data_version: Option<VersionRow>,
    /// `registered`, `restored` or `copied`.
    source: &'static str,
    /// Whether it has registered on a connection that is still open.
    is_confirmed: bool,
    /// Since its last heartbeat at any server. `None` for a broker that was copied from Java.
    seconds_since_heartbeat: Option<f64>,
    seconds_until_expiry: f64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct VersionRow {
    counter: i64,
    state_version: i64,
    timestamp: i64,
}

#[derive(Serialize)]
struct KvRow<'a> {
    namespace: &'a str,
    key: &'a str,
    value: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SettingRow<'a> {
    key: &'a str,
    value: String,
    is_default: bool,
    takes_effect: &'static str,
    meaning: &'a str,
}

/// Clusters, by name.
pub(super) async fn clusters(State(shared): State<SharedRef>) -> Response {
    let snapshot = shared.published.load_full();
    in_pieces(Slot::of(&shared), async move |pieces| {
        let sizes = snapshot.cluster_sizes(&Pace::default()).await;
        let rows = sizes.into_iter().map(|(cluster, size)| ClusterRow {
            cluster,
            broker_names: size.groups,
            brokers: size.brokers,
            without_master: size.without_master,
            topics: size.topics,
        });
        pieces.table("clusters", &Window::default(), rows).await
    })
}

pub(super) fn broker_row<'a>(broker: &Broker<'a>, now_ms: u64) -> BrokerRow<'a> {
    let live = broker.live;
    // A broker whose clock has stopped is about to be removed from the tables.
    let silent_ms = live
        .live
        .last_seen_ms()
        .map_or(0, |seen| now_ms.saturating_sub(seen)) as i64;
    BrokerRow {
        cluster: &broker.member.cluster,
        broker_name: &broker.group.name,
        broker_id: broker.member.id,
        broker_addr: &broker.member.addr,
        ha_server_addr: live.ha_server_addr.as_deref(),
        zone_name: broker.zone(),
        data_version: live.data_version.map(|version| VersionRow {
            counter: version.counter,
            state_version: version.state_version,
            timestamp: version.timestamp,
        }),
        source: live.live.source().name(),
        is_confirmed: !live.is_unconfirmed(),
        seconds_since_heartbeat: (live.live.heard_ms())
            .map(|heard_ms| seconds(now_ms.saturating_sub(heard_ms) as i64)),
        seconds_until_expiry: seconds(live.effective_timeout_ms().saturating_sub(silent_ms)),
    }
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}

/// The key-value tables, by namespace and key.
pub(super) async fn kv(State(shared): State<SharedRef>, Query(window): Query<Window>) -> Response {
    let snapshot = shared.published.load_full();
    in_pieces(Slot::of(&shared), async move |pieces| {
        let entries = snapshot.kv.entries();
        let row = |(namespace, key, value)| KvRow {
            namespace,
            key,
            value,
        };
        let rows = entries.map(row);
        let found = rows.filter(|row| window.finds(&[row.namespace, row.key, row.value]));
        let found: Vec<_> = found.collect();
        pieces.table("entries", &window, found.iter()).await
    })
}

/// All settings that have a value of their own, in the order of the table of keys.
pub(super) async fn settings(State(shared): State<SharedRef>) -> Response {
    let settings = &shared.settings();
    let defaults = Settings::default_with(&settings.surroundings);
    let rows = in_use(settings).map(|key| SettingRow {
        key: key.name,
        value: key.shown_value(settings),
        is_default: key.value(settings) == key.value(&defaults),
        takes_effect: match key.effect {
            Effect::AtOnce => "at once",
            Effect::AtRestart => "after a restart",
            Effect::Never => "never",
        },
        meaning: key.note,
    });
    json(&rows.collect::<Vec<_>>())
}

/// A page that is small enough to be sent at once.
pub(super) fn json(value: &impl Serialize) -> Response {
    match serde_json::to_vec(value) {
        Ok(text) => ([(CONTENT_TYPE, "application/json")], text).into_response(),
        // Only maps with odd keys fail, and there are none.
        Err(error) => error.to_string().into_response(),
    }
}

/// Sends a page while it is being written.
pub(super) fn in_pieces(
    slot: Slot,
    write: impl AsyncFnOnce(&mut Pieces) -> Option<()> + 'static,
) -> Response {
    let (sender, mut receiver) = mpsc::channel(1);
    let mut pieces = Pieces {
        buffer: Vec::new(),
        fields: String::new(),
        sender,
        slot,
    };
    let mut task = JoinSet::new();
    task.spawn_local(evictable(Box::pin(async move {
        pieces.slot.acquire().await;
        // `None` means that the reader has closed the connection, or was evicted.
        write(&mut pieces).await?;
        pieces.send().await
    })));
    // The stream owns the task, so both end together with the connection.
    let stream = futures_util::stream::poll_fn(move |cx| {
        if let Some(piece) = ready!(receiver.poll_recv(cx)) {
            return Poll::Ready(Some(Ok(piece)));
        }
        Poll::Ready(match ready!(task.poll_join_next(cx)) {
            Some(Ok(Some(Some(())))) | None => None,
            // The connection closes without the last chunk, so the client notices the cut.
            Some(_) => Some(Err("the page is incomplete")),
        })
    });
    let body = Body::from_stream(stream);
    ([(CONTENT_TYPE, "application/json")], body).into_response()
}

/// A page that is being written.
pub(super) struct Pieces {
    buffer: Vec<u8>,
    /// The fields before the rows, each with its comma.
    fields: String,
    sender: mpsc::Sender<Bytes>,
    slot: Slot,
}

impl Pieces {
    /// Has the next table say how many rows each filter selects.
    pub(super) fn add_counts<F: Serialize + Ord>(
        &mut self,
        filters: impl IntoIterator<Item = F>,
        count: impl Fn(&F) -> usize,
    ) -> Option<()> {
        let counts = filters.into_iter().map(|filter| {
            let rows = count(&filter);
            (filter, rows)
        });
        self.add_field("counts", &counts.collect_tree::<BTreeMap<_, _>>())
    }

    /// Adds a field to the next table.
    pub(super) fn add_field(&mut self, name: &str, value: &impl Serialize) -> Option<()> {
        self.fields += &format!("\"{name}\":{},", serde_json::to_string(value).ok()?);
        Some(())
    }

    /// Writes `{"total":…,"NAME":[rows]}` with the rows that `window` selects.
    pub(super) async fn table<R: Serialize>(
        &mut self,
        name: &str,
        window: &Window,
        rows: impl ExactSizeIterator<Item = R>,
    ) -> Option<()> {
        self.table_of(name, window, rows, |row| row).await
    }

    /// Like [`Self::table`], for costly rows: `to_row` is called only for the selected items.
    pub(super) async fn table_of<T, R: Serialize>(
        &mut self,
        name: &str,
        window: &Window,
        items: impl ExactSizeIterator<Item = T>,
        to_row: impl FnMut(T) -> R,
    ) -> Option<()> {
        let (total, limit) = (items.len(), window.limit.unwrap_or(ROWS));
        let rows = items.skip(window.offset).take(limit).map(to_row);
        self.selected_rows(name, total, rows).await
    }

    /// Like [`Self::table_of`], for client statistics, with `isEstimate` before the other fields.
    pub(super) async fn counted_table<'a, T, R: Serialize>(
        &mut self,
        name: &str,
        window: &Window,
        listed: &'a Listed<T>,
        to_row: impl FnMut(&'a T) -> R,
    ) -> Option<()> {
        let first = format!("\"isEstimate\":{},", listed.is_estimate);
        self.fields.insert_str(0, &first);
        self.table_of(name, window, listed.items.iter(), to_row)
            .await
    }

    /// Like [`Self::table`], for `rows` that were already selected from `total`.
    pub(super) async fn selected_rows<R: Serialize>(
        &mut self,
        name: &str,
        total: usize,
        rows: impl Iterator<Item = R>,
    ) -> Option<()> {
        let start = format!("{{{}\"total\":{total},\"{name}\":[", self.fields);
        self.buffer.extend_from_slice(start.as_bytes());
        for (index, row) in rows.enumerate() {
            self.buffer
                .extend_from_slice(if index > 0 { b",\n" } else { b"\n" });
            serde_json::to_writer(&mut self.buffer, &row).ok()?;
            if self.buffer.len() >= PIECE_BYTES {
                self.send().await?;
            }
        }
        self.buffer.extend_from_slice(b"\n]}\n");
        Some(())
    }

    /// Writes a page that is a single object.
    pub(super) fn object(&mut self, value: &impl Serialize) -> Option<()> {
        serde_json::to_writer(&mut self.buffer, value).ok()?;
        self.buffer.push(b'\n');
        Some(())
    }

    async fn send(&mut self) -> Option<()> {
        self.slot.end_sorting();
        let send_timeout = Duration::from_millis(SLOW_CONSUMER_MS);
        loop {
            if let Ok(permit) = timeout(send_timeout, self.sender.reserve()).await {
                permit.ok()?.send(std::mem::take(&mut self.buffer).into());
                return Some(());
            }
            if !self.slot.has_headroom() {
                tracing::warn!(
                    "dropped an HTTP response, because its peer does not read and the memory is short"
                );
                return None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::wire::pace::run_to_end;

    const ITEMS: usize = 20_000;

    /// Checks the rows of a window, and returns the number of comparisons.
    fn sort(offset: usize, limit: usize) -> usize {
        let mut items = Vec::from_iter((0..ITEMS).map(|n| n * 7919 % ITEMS));
        let keys = Cell::new(0);
        let key = |item: &usize| {
            keys.update(|keys| keys + 1);
            *item
        };
        let window = Window::new(String::new(), offset, Some(limit));
        run_to_end(window.sort(&mut items, key, &Pace::default()));
        let mut rows = items.iter().enumerate().skip(offset).take(limit);
        assert!(rows.all(|(place, item)| place == *item));
        keys.get() / 2
    }

    #[test]
    fn window_costs_a_few_comparisons_for_each_item() {
        for offset in [0, ITEMS / 2 - 50, ITEMS - 50] {
            let comparisons = sort(offset, ROWS);
            assert!(comparisons < 8 * ITEMS, "{offset}: {comparisons}");
        }
    }

    #[test]
    fn any_window_has_its_rows() {
        sort(0, usize::MAX);
        sort(3000, 9000);
        sort(usize::MAX, usize::MAX);
    }
}
