//! Transfers the leadership: before a stop, on request, and when another node's [`PeerHealth`] is much
//! better.

use std::cmp::Reverse;
use std::time::Duration;

use openraft::{Instant as _, ServerState};
use tokio::time::{sleep, timeout};

use super::member::Member;
use super::messages::PeerHealth;
use super::network::Poll;
use super::shared::Shared;
use super::status::NotLeader;

/// Another node must be better in this many polls in a row.
const POLLS_BEFORE_HANDOVER: u32 = 3;

struct Successor<'a> {
    name: &'a str,
    raft_id: u64,
    health: PeerHealth,
}

/// The voters that reach a majority and understand a handover, the best one first.
fn successors<'a>(member: &Member, poll: &'a Poll, unit: Duration) -> Vec<Successor<'a>> {
    let (membership, responses) = (member.membership(), member.metrics().heartbeat);
    // A node whose disk hangs responds to polls, but not to Raft.
    let responds = |id| {
        let last = responses.as_ref().and_then(|all| *all.get(&id)?);
        last.is_some_and(|at| at.into_inner().elapsed() < 16 * unit)
    };
    let found = poll.iter().filter_map(|(name, node_state)| {
        let node_state = node_state.as_ref().ok()?;
        let (raft_id, health) = (node_state.raft_id, node_state.health?);
        let can_lead = health.delay.is_some() && health.store_fault.is_none() && responds(raft_id);
        (can_lead && membership.voter_ids().any(|id| id == raft_id)).then_some(Successor {
            name,
            raft_id,
            health,
        })
    });
    let mut found: Vec<_> = found.collect();
    found.sort_by_key(|Successor { health, .. }| {
        Reverse((
            health.heard_brokers,
            !is_slow(health, unit),
            health.committed,
        ))
    });
    found
}

fn is_slow(node: &PeerHealth, unit: Duration) -> bool {
    node.delay.is_none_or(|delay| delay > 2 * unit)
}

/// Why `other` should lead instead of `own`. The margins keep two nodes from passing the leadership
/// back and forth.
fn advantage(
    own: &PeerHealth,
    is_outvoted: bool,
    other: &PeerHealth,
    unit: Duration,
) -> Option<&'static str> {
    if other.heard_brokers > 2 * own.heard_brokers {
        return Some("it hears brokers that this node does not hear");
    }
    if is_outvoted && other.heard_brokers > own.heard_brokers && !is_slow(other, unit) {
        return Some("this node does not hear a master that most controllers hear");
    }
    let others_delay = other.delay?.max(other.last_write_time);
    let is_much_faster = is_slow(own, unit) && own.delay? > others_delay.saturating_mul(4);
    let hears_enough = other.heard_brokers >= own.heard_brokers - own.heard_brokers / 10;
    (is_much_faster && hears_enough).then_some("the disk or the network of this node is slow")
}

/// Counts the polls in a row that have shown a better leader.
#[derive(Default)]
pub(super) struct Comparison(u32);

impl Comparison {
    pub(super) async fn hand_over_if_due(&mut self, shared: &Shared, member: &Member, poll: &Poll) {
        let unit = shared.options().time_unit;
        let own = shared.current().node_state().and_then(|own| own.health);
        let own = own.filter(|_| member.metrics().state == ServerState::Leader);
        let is_outvoted = shared.current().is_outvoted;
        let with_reason = |other: Successor<'_>| {
            let reason = advantage(&own?, is_outvoted, &other.health, unit)?;
            Some((other.name.to_owned(), other.raft_id, reason))
        };
        let better = successors(member, poll, unit)
            .into_iter()
            .find_map(with_reason);
        self.0 = if better.is_some() { self.0 + 1 } else { 0 };
        if let Some((to, raft_id, reason)) = better.filter(|_| self.0 >= POLLS_BEFORE_HANDOVER) {
            self.0 = 0;
            tracing::warn!("handing the leadership over to {to}, because {reason}");
            hand_over(member, raft_id).await;
        }
    }
}

/// If the other node does not take over, an ordinary election follows.
async fn hand_over(member: &Member, to: u64) {
    // A node that has just started takes over only after a heartbeat.
    let _ = member.raft.trigger().heartbeat().await;
    let _ = member.raft.trigger().transfer_leader(to).await;
}

/// Returns when the others can spare this node, or after 22 time units at the latest.
pub(super) async fn prepare_stop(shared: &Shared) {
    let Some(member) = shared.member() else {
        return;
    };
    let unit = shared.options().time_unit;
    // A peer with a new store cannot become a voter without a majority of the old ones.
    let await_voters = async {
        loop {
            let poll = shared.peers.poll_within(unit).await;
            if member.leader().is_none() || !is_anyone_joining(&member, &poll) {
                return poll;
            }
            sleep(unit / 4).await;
        }
    };
    let poll = timeout(16 * unit, await_voters).await.unwrap_or_default();
    let earlier = shared.current().poll.clone();
    let mut found = [&poll, &earlier]
        .into_iter()
        .flat_map(|poll| successors(&member, poll, unit));
    let Some(successor) = found.next().filter(|_| member.is_leader()) else {
        return;
    };
    hand_over_and_wait(&member, &successor, unit).await;
}

/// The caller must check who leads afterwards.
pub(super) async fn transfer(shared: &Shared, ids: &str) -> Result<String, String> {
    let member = shared.member().filter(|member| member.is_leader());
    let member = member.ok_or_else(|| NotLeader.to_string())?;
    let (poll, unit) = (shared.peers.poll().await, shared.options().time_unit);
    let mut found = successors(&member, &poll, unit).into_iter();
    let successor = found.find(|successor| ids.split(';').any(|id| id == successor.name));
    let successor = successor.ok_or("none of the named controllers votes and responds")?;
    hand_over_and_wait(&member, &successor, unit).await;
    Ok(format!("{} was asked to lead.", successor.name))
}

async fn hand_over_and_wait(member: &Member, successor: &Successor<'_>, unit: Duration) {
    tracing::info!("handing the leadership over to {}", successor.name);
    let await_successor = async {
        hand_over(member, successor.raft_id).await;
        while member
            .metrics()
            .current_leader
            .is_none_or(|id| id == member.raft_id)
        {
            sleep(unit / 25).await;
        }
    };
    let _ = timeout(6 * unit, await_successor).await;
}

/// A peer that refuses the poll may still be opening its store, or looking up this node's address.
fn is_anyone_joining(member: &Member, poll: &Poll) -> bool {
    let membership = member.committed_membership();
    let votes = |id| {
        membership
            .get_joint_config()
            .iter()
            .all(|set| set.contains(id))
    };
    poll.values().any(|node_state| match node_state {
        Ok(node_state) => !votes(&node_state.raft_id),
        Err(error) => error.has_responded,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::controller::replica::TIME_UNIT;

    #[test]
    fn only_a_clear_advantage_moves_the_leadership_and_never_back() {
        let node = |(heard_brokers, delay_ms)| PeerHealth {
            heard_brokers,
            delay: Some(Duration::from_millis(delay_ms)),
            ..PeerHealth::default()
        };
        for (own, is_outvoted, other, moves) in [
            ((0, 1), false, (2, 1500), true),
            ((40, 600), false, (39, 5), true),
            ((30, 1), false, (40, 1), false),
            ((40, 400), false, (40, 1), false),
            ((40, 1500), false, (40, 1100), false),
            ((40, 1500), false, (30, 1), false),
            ((39, 1), true, (40, 1), true),
            ((40, 1), true, (40, 1), false),
            ((30, 1), true, (40, 600), false),
        ] {
            let (own, other) = (node(own), node(other));
            assert_eq!(
                advantage(&own, is_outvoted, &other, TIME_UNIT).is_some(),
                moves
            );
            assert_eq!(advantage(&other, is_outvoted, &own, TIME_UNIT), None);
        }
    }
}
