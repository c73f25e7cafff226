//! Decides which masters die in the scenario `overload`, and which brokers send heartbeats.
//!
//! Half of the groups send a heartbeat every 5 seconds, with a timeout of 15. The others only register.

use crate::plan::Plan;
use crate::units::{MILLISECOND, Nanos};

/// The broker id of the slave that replaces a dead master.
pub(crate) const SUCCESSOR_ID: u32 = 1;
/// Time from the death of a master until its successor registers as the master.
pub(super) const ELECTION_TIME: Nanos = 100 * MILLISECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Death {
    /// The master's connection closes, and one of its slaves becomes the new master.
    Replaced,
    Closed,
    Silent,
}

const DEATHS: [Death; 3] = [Death::Replaced, Death::Closed, Death::Silent];

impl Plan {
    /// How the master of `group` dies. `None` if the master survives, or if the scenario is not `overload`.
    pub(crate) fn death(&self, group: u32) -> Option<Death> {
        (self.options.has_overload() && self.loses_master(group))
            .then(|| DEATHS[self.masters_lost_before(group) as usize % DEATHS.len()])
    }

    pub(crate) fn is_successor(&self, broker: u32) -> bool {
        self.topology.broker_id(broker) == SUCCESSOR_ID
            && self.death(self.topology.group(broker)) == Some(Death::Replaced)
    }

    /// Whether `--heartbeat` and `--heartbeat-timeout` apply to a broker.
    pub(crate) fn has_heartbeats(&self, broker: u32) -> bool {
        let group = self.topology.group(broker);
        match self.death(group) {
            // The NameServer detects a silent master only by timeout. The default timeout is longer
            // than the run, so this master needs the short `--heartbeat-timeout`.
            Some(Death::Silent) => true,
            Some(_) => self.masters_lost_before(group).is_multiple_of(2),
            None => !self.options.has_overload() || group.is_multiple_of(2),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;
    use crate::options::Options;

    #[test]
    fn masters_with_and_without_heartbeats_die() {
        let plan = Plan::new(Options::parse(["--scenario=overload", "--topics=13"]).unwrap());
        let count = |death| {
            [true, false].map(|has_heartbeats| {
                let groups = (0..2500).filter(|group| plan.death(*group) == death);
                groups
                    .filter(|group| plan.has_heartbeats(2 * group) == has_heartbeats)
                    .count()
            })
        };
        assert_eq!(DEATHS.map(Some).map(count), [[9, 8], [8, 9], [16, 0]]);
        assert_eq!(count(None), [1250, 1200]);
    }
}
