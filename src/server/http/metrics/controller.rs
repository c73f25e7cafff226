//! The metrics of the controller.

use std::sync::atomic::Ordering;

use super::{Page, families};
use crate::controller::GroupReport;
use crate::diagnosis::controller::report::NodeState;
use crate::server::shared::Shared;

/// Groups with series of their own, the first by name.
const GROUPS_WITH_SERIES: usize = 5000;

impl Page {
    pub(super) fn controller(&mut self, shared: &Shared) {
        let (Some(controller), Some((summary, report))) =
            (&shared.controller, shared.controller_summary())
        else {
            return;
        };
        let node = &summary.node;
        let states = [
            NodeState::Waiting,
            NodeState::Running,
            NodeState::Exported,
            NodeState::Failed,
        ];
        let states = states.map(|state| (state.into(), f64::from(state == node.state)));
        self.gauge_by(&families::CONTROLLER_STATE, states);
        let connections = controller.connections.load(Ordering::Relaxed);
        for (family, value) in [
            (
                &families::CONTROLLER_HAS_LEADER,
                f64::from(node.leader.is_some()),
            ),
            (&families::CONTROLLER_IS_LEADER, f64::from(node.is_leader)),
            (&families::CONTROLLER_VOTING, f64::from(node.is_voting)),
            (
                &families::CONTROLLER_ELECTIONS_PAUSED,
                f64::from(node.are_elections_paused),
            ),
            (&families::CONTROLLER_TERM, node.term as f64),
            (&families::CONTROLLER_VOTERS, summary.voters as f64),
            (
                &families::CONTROLLER_REACHABLE_VOTERS,
                summary.reachable_voters as f64,
            ),
            (&families::CONTROLLER_QUORUM, summary.quorum as f64),
            (&families::CONTROLLER_CONNECTIONS, connections as f64),
            (
                &families::CONTROLLER_CONNECTIONS_LIMIT,
                controller.descriptors.connections as f64,
            ),
        ] {
            self.single(family, value);
        }
        let groups = summary.groups.iter();
        self.gauge_by(
            &families::CONTROLLER_GROUPS,
            groups.map(|(health, count)| (health.into(), *count as f64)),
        );
        // If a series began with its first event, Prometheus would not see that as an increase.
        for result in ["elected", "unclean", "no_master"] {
            controller.elections.add_many(result, 0);
        }
        self.counter_by(
            &families::CONTROLLER_ELECTIONS_TOTAL,
            controller.elections.all(),
        );
        let requests = controller
            .requests
            .all()
            .map(|(name, count)| (name.to_lowercase(), count));
        self.counter_by(&families::CONTROLLER_REQUESTS_TOTAL, requests);
        self.counter_by(
            &families::CONTROLLER_REFUSED_TOTAL,
            controller.refused.all(),
        );
        self.controller_groups(&report.groups[..report.groups.len().min(GROUPS_WITH_SERIES)]);
    }

    fn controller_groups(&mut self, groups: &[GroupReport]) {
        let mut add = |family, value: fn(&GroupReport) -> f64| {
            let samples = groups
                .iter()
                .map(|group| ([&group.cluster, &group.name], value(group)));
            self.numbers(family, samples);
        };
        add(&families::CONTROLLER_MASTER_ID, |group| {
            group.master.unwrap_or(0) as f64
        });
        add(&families::CONTROLLER_MASTER_EPOCH, |group| {
            group.master_epoch.into()
        });
        add(&families::CONTROLLER_SYNC_STATE_SET_SIZE, |group| {
            group
                .members
                .iter()
                .filter(|member| member.is_in_sync)
                .count() as f64
        });
    }
}
