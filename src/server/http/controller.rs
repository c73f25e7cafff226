//! `/controller` and `/controller-groups`: the controller's leader and peers, and its broker groups.

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};

use super::json::{self, Window};
use super::reports::Reporter;
use super::slots::Slot;
use super::subjects::{Marks, Selector, Subjects};
use crate::controller::{BrokerId, GroupReport, Health};
use crate::diagnosis::controller::GroupHealth;
use crate::diagnosis::controller::report::Report;
use crate::server::shared::SharedRef;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct GroupQuery {
    search: String,
    offset: usize,
    limit: Option<usize>,
    health: Option<GroupHealth>,
    check: Option<Selector>,
    /// Adds the number of rows for each value of `health`.
    counts: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct GroupRow<'a> {
    cluster: &'a str,
    broker_name: &'a str,
    master_broker_id: Option<BrokerId>,
    master_epoch: i32,
    sync_state_set: Vec<BrokerId>,
    sync_state_set_epoch: i32,
    health: GroupHealth,
    #[serde(skip_serializing_if = "Marks::is_empty")]
    checks: Marks<'a>,
    /// Why the group has no master or cannot fail over, and what to do.
    #[serde(skip_serializing_if = "Option::is_none")]
    explanation: Option<String>,
    members: Vec<MemberRow<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct MemberRow<'a> {
    broker_id: BrokerId,
    broker_addr: &'a str,
    liveness: &'static str,
    /// From its last heartbeat.
    epoch: Option<i32>,
    max_offset: Option<i64>,
}

fn no_controller() -> Response {
    let remark = "this server runs no controller (enableControllerInNamesrv)\n";
    (StatusCode::NOT_FOUND, remark).into_response()
}

pub(super) async fn summary(State(shared): State<SharedRef>) -> Response {
    shared
        .controller_summary()
        .map_or_else(no_controller, |(summary, _)| json::json(&summary))
}

/// The probe for rollouts. Unlike `/readyz`, it fails until the group can spare another node.
pub(super) async fn voting(State(shared): State<SharedRef>) -> Response {
    match shared
        .controller_summary()
        .map(|(summary, _)| summary.not_voting())
    {
        None => no_controller(),
        Some(None) => "voting\n".into_response(),
        Some(Some(reason)) => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("not voting: {reason}\n"),
        )
            .into_response(),
    }
}

/// The worst groups come first.
pub(super) async fn groups(
    State(Reporter {
        shared, recorder, ..
    }): State<Reporter>,
    Query(query): Query<GroupQuery>,
) -> Response {
    let Some(controller) = shared.controller.as_ref().map(Arc::clone) else {
        return no_controller();
    };
    json::in_pieces(Slot::of(&shared), async move |pieces| {
        let subjects = Subjects::of_brokers(&recorder.present(), query.check.as_ref()).await;
        let marks = |group: &GroupReport| subjects.broker(&group.name, None);
        let report = controller.report.load_full();
        let window = Window::new(query.search, query.offset, query.limit);
        let is_found = |group: &&GroupReport| {
            window.finds(&[&group.name, &group.cluster])
                || group
                    .members
                    .iter()
                    .any(|member| window.finds(&[&member.address]))
        };
        let mut found: Vec<_> = report.groups.iter().filter(is_found).collect();
        if query.counts {
            let has = |health: &GroupHealth, group: &GroupReport| GroupHealth::of(group) == *health;
            let count =
                |health: &GroupHealth| found.iter().filter(|group| has(health, group)).count();
            pieces.add_counts(GroupHealth::ALL, count)?;
        }
        if query.check.is_some() {
            subjects.add_selected(pieces)?;
            found.retain(|group| marks(group).is_selected());
        }
        found.retain(|group| {
            query
                .health
                .is_none_or(|health| health == GroupHealth::of(group))
        });
        found.sort_by_key(|group| GroupHealth::of(group));
        pieces
            .table_of("groups", &window, found.into_iter(), |group| {
                row(&report, group, marks(group))
            })
            .await
    })
}

fn row<'a>(report: &Report, group: &'a GroupReport, checks: Marks<'a>) -> GroupRow<'a> {
    let members = group.members.iter().map(|member| MemberRow {
        broker_id: member.id,
        broker_addr: &member.address,
        liveness: match member.health {
            Health::Alive => "alive",
            Health::Uncertain => "uncertain",
            Health::Dead => "dead",
        },
        epoch: member.epoch,
        max_offset: member.max_offset,
    });
    let in_sync = group.members.iter().filter(|member| member.is_in_sync);
    GroupRow {
        cluster: &group.cluster,
        broker_name: &group.name,
        master_broker_id: group.master,
        master_epoch: group.master_epoch,
        sync_state_set: in_sync.map(|member| member.id).collect(),
        sync_state_set_epoch: group.sync_state_set_epoch,
        health: GroupHealth::of(group),
        checks,
        explanation: report.explanation(group),
        members: members.collect(),
    }
}
