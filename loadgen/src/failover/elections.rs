//! Verifies the controller's elections against the expected master of each group.

use std::collections::BTreeSet;
use std::fmt;

use crate::judge::measure::{Findings, Latencies};
use crate::judge::{Fault, Finding};
use crate::plan::Plan;
use crate::plan::topology::group_name;
use crate::units::Nanos;

/// The broker id of each group's initial master. The controller gives this id to a group's first broker.
pub(super) const FIRST_MASTER: i64 = 1;

/// The master and the sync-state set of a broker group, as the controller reports them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Role {
    pub(super) master: Option<i64>,
    pub(super) master_address: Option<String>,
    pub(super) master_epoch: Option<i64>,
    pub(super) sync_state_set: BTreeSet<i64>,
    pub(super) sync_state_set_epoch: Option<i64>,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [master, epoch, set_epoch] =
            [self.master, self.master_epoch, self.sync_state_set_epoch].map(|number| {
                number.map_or_else(|| "none".to_owned(), |number| number.to_string())
            });
        let (address, set) = (self.master_address.as_deref(), &self.sync_state_set);
        let address = address.unwrap_or_default().escape_debug();
        write!(
            f,
            "master {master} ({address}) in epoch {epoch} with set {set:?} in epoch {set_epoch}"
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Notice,
    /// The controller's response to `GET_REPLICA_INFO`. Holds the request's send time.
    Poll(Nanos),
}

#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) findings: Findings,
    pub(super) responses: u64,
    pub(super) lost_masters: u64,
    /// Failover latencies: from the old master's death until the new master learns of its election.
    pub(super) learned_after: Latencies,
    pub(super) learned_by_notice: u64,
}

#[derive(Debug)]
struct Group {
    before: Role,
    /// The group's expected state after the election. `None` if the group's master does not die.
    after: Option<Role>,
    /// When the controller first reported the new master, either by push notification or in response to a
    /// poll.
    announced_at: Option<Nanos>,
    has_winner_learned: bool,
}

#[derive(Debug)]
pub(super) struct Elections {
    groups: Vec<Group>,
    pub(super) died_at: Option<Nanos>,
    pub(super) outcome: Outcome,
}

/// The commit log offset that broker `id` reports in its heartbeats. The master's is that of its best slave,
/// because the controller elects no slave that stays behind.
pub(super) fn max_offset(plan: &Plan, group: u32, id: i64) -> i64 {
    let best = best_slave(plan, group).filter(|_| id == FIRST_MASTER);
    slave_offset(group, best.unwrap_or(id))
}

/// No two slaves of a group have the same offset, and the id with the highest one varies by group.
fn slave_offset(group: u32, id: i64) -> i64 {
    (id + i64::from(group)) * 37 % 67 * 1000
}

/// The slave that must win the election.
fn best_slave(plan: &Plan, group: u32) -> Option<i64> {
    let slaves = FIRST_MASTER + 1..=plan.topology.members(group).len() as i64;
    slaves.max_by_key(|id| slave_offset(group, *id))
}

impl Elections {
    /// Computes each group's expected state before and after the masters die. `addresses` holds the
    /// address of each broker.
    pub(super) fn new(plan: &Plan, addresses: &[String]) -> Self {
        let group = |number| {
            let members = plan.topology.members(number);
            let ids = FIRST_MASTER..=members.len() as i64;
            let role = |master: i64, epoch, sync_state_set, set_epoch| Role {
                master: Some(master),
                master_address: Some(
                    addresses[members.start as usize + master as usize - 1].clone(),
                ),
                master_epoch: Some(epoch),
                sync_state_set,
                sync_state_set_epoch: Some(set_epoch),
            };
            let winner = best_slave(plan, number);
            Group {
                before: role(
                    FIRST_MASTER,
                    1,
                    ids.collect(),
                    1 + i64::from(winner.is_some()),
                ),
                after: winner
                    .filter(|_| plan.loses_master(number))
                    .map(|winner| role(winner, 2, BTreeSet::from([winner]), 3)),
                announced_at: None,
                has_winner_learned: false,
            }
        };
        let groups: Vec<_> = (0..plan.topology.groups).map(group).collect();
        let outcome = Outcome {
            lost_masters: groups.iter().filter(|group| group.after.is_some()).count() as u64,
            ..Outcome::default()
        };
        Self {
            groups,
            died_at: None,
            outcome,
        }
    }

    pub(super) fn fault(&mut self, fault: Fault, group: u32, detail: &str) {
        let detail = format!("controller, {}: {detail}", group_name(group));
        self.outcome.findings.fault(Finding::new(fault, detail));
    }

    /// Verifies the controller's report (`role`) on group `number`. Records a fault if the report is wrong or
    /// stale. `id` is the receiving broker, or `None` for loadgen's own query after the run.
    pub(super) fn check(
        &mut self,
        number: u32,
        id: Option<i64>,
        role: &Role,
        source: Source,
        now: Nanos,
    ) {
        let group = &mut self.groups[number as usize];
        let (Some(died_at), Some(after)) = (self.died_at, &group.after) else {
            if *role != group.before {
                let detail = format!("the master is alive, but the group has {role}");
                self.fault(Fault::Wrong, number, &detail);
            }
            return;
        };
        if role == after {
            group.announced_at.get_or_insert(now);
            if id == after.master && !std::mem::replace(&mut group.has_winner_learned, true) {
                self.outcome.learned_after.record(now - died_at);
                self.outcome.learned_by_notice += u64::from(source == Source::Notice);
            }
            return;
        }
        let may_be_old = match source {
            Source::Notice => false,
            Source::Poll(sent_at) => group.announced_at.is_none_or(|at| sent_at <= at),
        };
        if *role != group.before {
            let detail = format!("expected {after}, but got {role}");
            self.fault(Fault::Wrong, number, &detail);
        } else if !may_be_old {
            self.fault(Fault::Stale, number, "the dead master is named again");
        }
    }

    /// Whether the result is final: all new masters have learned of their election, or the
    /// controller has given a wrong response.
    pub(super) fn is_settled(&self) -> bool {
        let outcome = &self.outcome;
        outcome.learned_after.0.len() == outcome.lost_masters
            || outcome.findings.faults.keys().any(|fault| fault.is_wrong())
    }

    pub(super) fn finish(&mut self) -> Outcome {
        for number in 0..self.groups.len() {
            let group = &self.groups[number];
            if group.after.is_some() && !group.has_winner_learned {
                let detail = "the right slave never learned that it is master";
                self.fault(Fault::Unanswered, number as u32, detail);
            }
        }
        self.take_outcome()
    }

    /// The findings so far, in which an open election is no fault.
    pub(super) fn take_outcome(&mut self) -> Outcome {
        std::mem::take(&mut self.outcome)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;
    use crate::options::Options;

    /// Returns the expected elections for five groups. Only group 4 loses its master, at time 100.
    fn elections() -> Elections {
        let words = "--scenario=controller-failover --brokers=15 --replicas=3 --topics=20";
        let plan = Plan::new(Options::parse(words.split(' ')).unwrap());
        let addresses: Vec<_> = (0..15).map(|broker| format!("h:{broker}")).collect();
        let mut elections = Elections::new(&plan, &addresses);
        elections.died_at = Some(100);
        elections
    }

    fn faults(elections: &mut Elections) -> Vec<Fault> {
        elections.finish().findings.faults.into_keys().collect()
    }

    #[test]
    fn the_time_counts_until_the_winner_itself_has_learned_its_role() {
        let mut elections = elections();
        let before = elections.groups[4].before.clone();
        let after = elections.groups[4].after.clone().unwrap();
        elections.check(4, None, &after, Source::Poll(150), 200);
        elections.check(4, after.master, &before, Source::Poll(150), 300);
        assert!(!elections.is_settled());
        elections.check(4, after.master, &after, Source::Notice, 900_100);
        elections.check(4, after.master, &after, Source::Poll(950_000), 990_000);
        let outcome = elections.finish();
        assert_eq!((outcome.lost_masters, outcome.learned_by_notice), (1, 1));
        assert_eq!(outcome.learned_after.0.max(), 900);
        assert!(outcome.findings.faults.is_empty());
    }

    #[test]
    fn every_kind_of_wrong_election_is_found() {
        let right = elections().groups[4].after.clone().unwrap();
        let plants: [fn(&mut Role); 6] = [
            |role| role.master = role.master.map(|id| 5 - id),
            |role| role.master = None,
            |role| role.master_address = Some("h:12".into()),
            |role| role.master_epoch = Some(1),
            |role| role.sync_state_set.extend([1]),
            |role| role.sync_state_set_epoch = Some(2),
        ];
        for plant in plants {
            let (mut elections, mut role) = (elections(), right.clone());
            plant(&mut role);
            elections.check(4, role.master, &role, Source::Notice, 200);
            assert_eq!(faults(&mut elections), [Fault::Wrong, Fault::Unanswered]);
        }
        for (group, died_at) in [(3, Some(100)), (4, None)] {
            let mut living = elections();
            living.died_at = died_at;
            living.check(group, right.master, &right, Source::Notice, 200);
            assert_eq!(faults(&mut living), [Fault::Wrong, Fault::Unanswered]);
        }
        let mut undone = elections();
        let before = undone.groups[4].before.clone();
        undone.check(4, right.master, &right, Source::Notice, 200);
        undone.check(4, None, &before, Source::Poll(201), 300);
        assert_eq!(faults(&mut undone), [Fault::Stale]);
    }

    #[test]
    fn no_two_slaves_of_a_group_have_the_same_offset() {
        let offsets: BTreeSet<_> = (1..=64).map(|id| slave_offset(7, id)).collect();
        assert_eq!(offsets.len(), 64);
    }
}
