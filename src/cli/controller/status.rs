//! `namesrv controller status`, which reports the state of running controllers.

use std::{fmt, io};

use serde_json::{Value, json};

use super::moved;
use crate::cli::args::Cli;
use crate::cli::output::{DONE, Line, NO_RESPONSE, PROBLEM, Report};
use crate::cli::suggest::complete;
use crate::diagnosis::checks::finding::Finding;
use crate::diagnosis::controller::report::NodeState;
use crate::diagnosis::controller::{GroupHealth, Summary, own_problems, unhealthy};
use crate::server::process::threads::on_each;
use crate::server::remote::client::Identity;
use crate::server::remote::controller::summary_of;
use crate::settings::controller::{Members, Peer};

/// A controller that was asked for its state.
pub(crate) struct Node {
    pub(crate) id: String,
    address: String,
    pub(crate) summary: io::Result<Summary>,
}

impl Node {
    pub(crate) fn read(peer: &Peer, identity: &Identity) -> Self {
        Self {
            id: peer.id.clone(),
            address: peer.address.clone(),
            summary: summary_of(peer, identity),
        }
    }

    pub(crate) fn json(&self) -> Value {
        match &self.summary {
            Ok(summary) => json!(summary),
            Err(error) => {
                json!({"id": self.id, "address": self.address, "error": error.to_string()})
            }
        }
    }
}

impl From<Summary> for Node {
    fn from(summary: Summary) -> Self {
        Self {
            id: summary.node.id.clone(),
            address: summary.node.address.clone(),
            summary: Ok(summary),
        }
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: ", self.id, self.address)?;
        match &self.summary {
            Ok(summary) => f.write_str(&describe(summary)),
            Err(error) => write!(f, "no response: {error}"),
        }
    }
}

/// The state of each controller, and the problems that they report.
pub(super) struct Controllers {
    nodes: Vec<Node>,
    pub(super) problems: Vec<String>,
}

impl Controllers {
    pub(super) fn read(members: &Members, identity: &Identity, options: &Cli) -> Self {
        let nodes = on_each(&members.all, |peer| Node::read(peer, identity));
        let mut problems = problems(&nodes);
        problems.extend(unlisted_leader(&nodes).map(unhealthy));
        let problems = problems
            .iter()
            .map(|problem| complete(&problem.text, options))
            .collect();
        Self { nodes, problems }
    }
}

impl Report for Controllers {
    fn text(&self) -> Vec<Line> {
        let nodes = self.nodes.iter().map(Node::to_string);
        nodes
            .chain(self.problems.clone())
            .map(Line::Stdout)
            .collect()
    }

    fn json(&self) -> Value {
        let controllers = Vec::from_iter(self.nodes.iter().map(Node::json));
        json!({"isHealthy": self.exit_code() == DONE, "controllers": controllers, "problems": self.problems})
    }

    fn exit_code(&self) -> i32 {
        let has_leader = summaries(&self.nodes).any(|summary| summary.node.is_leader);
        match summaries(&self.nodes).count() {
            0 => NO_RESPONSE,
            count if count == self.nodes.len() && has_leader && self.problems.is_empty() => DONE,
            _ => PROBLEM,
        }
    }
}

fn summaries(nodes: &[Node]) -> impl Iterator<Item = &Summary> {
    nodes.iter().flat_map(|node| &node.summary)
}

fn unlisted_leader(nodes: &[Node]) -> Option<String> {
    let mut leaders = summaries(nodes).flat_map(|summary| &summary.node.leader);
    let leader = leaders.find(|id| nodes.iter().all(|node| node.id != **id))?;
    Some(format!(
        "The leader {leader} is not in controllerDLegerPeers, so stop no other controller."
    ))
}

/// Collects the distinct problems of `nodes`, which may be a subset of the Raft group.
pub(crate) fn problems(nodes: &[Node]) -> Vec<Finding> {
    let responded: Vec<_> = summaries(nodes).collect();
    let leader = responded.iter().find(|summary| summary.node.is_leader);
    let reports = Vec::from_iter(responded.iter().map(|summary| &summary.node));
    let mut problems: Vec<Finding> = Vec::new();
    for summary in &responded {
        let node = &summary.node;
        if let Some(steps) = moved::steps(node, &reports) {
            problems.insert(0, unhealthy(steps));
            // The node sees only that the others reject it, so its own advice would mislead.
            if node.leader.is_none() {
                continue;
            }
        }
        // Prefer the problems that the Raft leader reports, because followers may have stale data.
        // Fall back to a follower's report only if the leader is not in `nodes`.
        let found = match (leader, &node.leader) {
            _ if node.is_leader => summary.checks.0.clone(),
            (None, None) => Vec::from_iter(summary.no_leader().map(unhealthy)),
            (None, Some(named)) if nodes.iter().all(|other| other.id != *named) => {
                summary.checks.0.clone()
            }
            (None, Some(named)) => vec![unhealthy(format!(
                "The leader {named} does not respond or has stepped down, so stop no other controller."
            ))],
            (Some(leader), Some(named)) if *named == leader.node.id => {
                Vec::from_iter(node.advice.clone().map(unhealthy))
            }
            (Some(_), _) => {
                let (id, advice) = (&node.id, node.advice.as_deref().unwrap_or_default());
                vec![unhealthy(format!(
                    "{id} does not follow the leader, so stop no other controller. {advice}"
                ))]
            }
        };
        for problem in found.into_iter().chain(own_problems(node)) {
            if problems.iter().all(|known| known.text != problem.text) {
                problems.push(problem);
            }
        }
    }
    if let Some(leader) = leader.map(|summary| &summary.node) {
        let is_outside = |peer: &&Node| {
            leader.peers.iter().all(|known| known.id != peer.id)
                || peer.summary.as_ref().is_ok_and(|Summary { node, .. }| {
                    node.id != peer.id || node.is_leader && node.id != leader.id
                })
        };
        for peer in nodes.iter().filter(is_outside) {
            problems.push(unhealthy(format!(
                "{} is not in the group of the leader {}. If this lasts, compare \
                 controllerDLegerPeers on all nodes.",
                peer.id, leader.id
            )));
        }
    }
    problems
}

fn describe(summary: &Summary) -> String {
    let role = match &summary.node.leader {
        _ if summary.node.is_leader => "leader".to_owned(),
        Some(leader) => format!("follows {leader}"),
        None => format!("{}, no leader", <&str>::from(summary.node.state)),
    };
    if summary.node.state != NodeState::Running {
        return role;
    }
    let (reachable, voters) = (summary.reachable_voters, summary.voters);
    let line = format!("{role}; voters that respond: {reachable} of {voters}");
    // Show the number of broker groups only if this controller has a leader and votes. Otherwise it
    // may still be catching up after a restart, and the number could be stale.
    if summary.node.leader.is_none() {
        return line;
    }
    if !summary.node.is_voting {
        return format!("{line}; not voting");
    }
    let known = summary.groups.range(GroupHealth::NoMaster..);
    let groups: usize = known.map(|(_, count)| count).sum();
    match summary.groups.get(&GroupHealth::UnknownEpoch) {
        Some(held @ 1..) => format!("{line}; broker names: {groups}, and held: {held}"),
        _ => format!("{line}; broker names: {groups}"),
    }
}
