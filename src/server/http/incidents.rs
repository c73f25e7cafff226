//! `/incidents`: the last day, with one row for each cause.

use axum::extract::{Query, State};
use axum::response::Response;
use serde::Deserialize;

use super::json::{ROWS, Window, in_pieces};
use super::reports::Reporter;
use super::slots::Slot;
use crate::diagnosis::list;
use crate::diagnosis::phrases::NAMES;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Parameters {
    search: String,
    offset: usize,
    /// With `id`, it limits the row's brokers and topics instead.
    limit: Option<usize>,
    /// Milliseconds since 1970.
    since: Option<i64>,
    id: Option<String>,
}

pub(super) async fn list(
    State(reporter): State<Reporter>,
    Query(parameters): Query<Parameters>,
) -> Response {
    in_pieces(Slot::of(&reporter.shared), async move |pieces| {
        let (id, limit) = (parameters.id.as_deref(), parameters.limit.unwrap_or(ROWS));
        let has_search = !parameters.search.is_empty();
        let window = Window::new(parameters.search, 0, None);
        let finds = |text: &str| window.finds(&[text]);
        let list = reporter.incidents(&list::Query {
            since: parameters.since.unwrap_or(i64::MIN),
            id,
            search: has_search.then_some(&finds),
            offset: parameters.offset,
            rows: if id.is_some() { 1 } else { limit },
            names: if id.is_some() { limit } else { NAMES },
            ..list::Query::default()
        });
        pieces.add_field("time", &list.time)?;
        pieces.add_field("completeSince", &list.complete_since)?;
        pieces.add_field("gaps", &list.gaps)?;
        (pieces.selected_rows("incidents", list.total, list.incidents.into_iter())).await
    })
}
