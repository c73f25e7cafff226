//! Decides when the leader hands over, and to which node. A change of the leader is not free: brokers
//! look for the leader only every 10 seconds, and no sync-state set can change until they find it.
//!
//! A leader that has lost most brokers cannot tell which of them have failed, so a node that hears them should lead.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::time::Duration;

/// Another node must be better in each of this many polls than the leader was in any of them. Reports
/// arrive late, so a single comparison would take a broker's death or start for a difference.
const COMPARED_POLLS: usize = 3;

/// Counts the brokers that this node itself hears or misses.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reception {
    pub(super) sampled_at: u64,
    pub(crate) punctual_members: usize,
    /// Masters that have missed several heartbeats, or have no connection.
    pub(super) overdue_masters: usize,
    /// Masters that have been silent for their whole timeout.
    pub(super) expired_masters: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Leader {
    pub(crate) reception: Reception,
    /// The time of a write, plus that of a round trip to a majority. `None` without a majority.
    pub(crate) delay: Option<Duration>,
}

/// A voter that reaches a majority, as its response to a poll describes it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Successor {
    pub(crate) name: String,
    pub(crate) raft_id: u64,
    pub(crate) punctual_members: usize,
    /// The length of its report. `None` if it abstains.
    pub(crate) unheard_masters: Option<usize>,
    pub(crate) delay: Duration,
    pub(crate) last_write_time: Duration,
    pub(crate) committed_index: Option<u64>,
}

impl Successor {
    /// `unit` is the time unit of Raft.
    pub(crate) fn best(all: &[Self], unit: Duration) -> Option<&Self> {
        let do_all_report = all.iter().all(|node| node.unheard_masters.is_some());
        all.iter().min_by_key(|node| {
            (
                node.unheard_masters.filter(|_| do_all_report),
                Reverse(node.punctual_members),
                is_slow(node.delay, unit),
                Reverse(node.committed_index),
            )
        })
    }
}

fn is_slow(delay: Duration, unit: Duration) -> bool {
    delay > 2 * unit
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    Isolated,
    Slow,
}

impl Reason {
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Isolated => "it hears brokers that this node does not hear",
            Self::Slow => "the disk or the network of this node is slow",
        }
    }

    /// The margins keep two nodes from passing the leadership back and forth.
    fn applies(self, leader: &Leader, other: &Successor, unit: Duration) -> bool {
        let (own, unheard) = (leader.reception, other.unheard_masters);
        match self {
            // A master that has only paused must not lose its leader to a node that misses it too.
            Self::Isolated => {
                other.punctual_members > 2 * own.punctual_members
                    && unheard.is_none_or(|count| {
                        count < own.overdue_masters || count <= own.expired_masters
                    })
            }
            Self::Slow => {
                let threshold = other.delay.max(other.last_write_time).saturating_mul(4);
                (leader.delay).is_some_and(|delay| is_slow(delay, unit) && delay > threshold)
                    && other.punctual_members >= own.punctual_members - own.punctual_members / 10
            }
        }
    }
}

/// Compares the leader with its possible successors over the last polls.
#[derive(Default)]
pub(crate) struct Comparison {
    polls: VecDeque<(Leader, Vec<Successor>)>,
}

impl Comparison {
    /// Call this with each sample, because polls are less frequent. A broker that is heard only for a moment could
    /// otherwise appear in the reports, but in none of the leader's compared samples.
    pub(crate) fn note_sample(&mut self, sample: Reception) {
        if let Some((leader, _)) = self.polls.front_mut() {
            let members = &mut leader.reception.punctual_members;
            *members = sample.punctual_members.max(*members);
        }
    }

    /// Records a poll, and returns the node that should take over now. `leader` is `None` on a follower.
    pub(crate) fn compare(
        &mut self,
        leader: Option<Leader>,
        successors: Vec<Successor>,
        unit: Duration,
    ) -> Option<(Successor, Reason)> {
        let compared_at = self.polls.front().map(|(own, _)| own.reception.sampled_at);
        match leader {
            // While a voter is missing, polls are more frequent than samples.
            Some(leader) if Some(leader.reception.sampled_at) == compared_at => return None,
            Some(leader) => self.polls.push_front((leader, successors)),
            None => self.polls.clear(),
        }
        self.polls.truncate(COMPARED_POLLS);
        if self.polls.len() < COMPARED_POLLS {
            return None;
        }
        let (successor, reason) = [Reason::Isolated, Reason::Slow]
            .into_iter()
            .find_map(|reason| Some((self.successor_for(reason, unit)?, reason)))?;
        self.polls.clear();
        Some((successor, reason))
    }

    fn successor_for(&self, reason: Reason, unit: Duration) -> Option<Successor> {
        let is_better = |other: &Successor| {
            (self.polls.iter()).all(|(leader, _)| reason.applies(leader, other, unit))
        };
        let mut found = self.polls.front()?.1.clone();
        for (_, polled) in &self.polls {
            found.retain(|node| {
                (polled.iter()).any(|it| it.raft_id == node.raft_id && is_better(it))
            });
        }
        Successor::best(&found, unit).cloned()
    }
}
