//! The other controllers' view of the masters. A broker can lose its connection to one controller alone, and
//! keeps a half-open one for minutes, so one node's failure detector is not enough to depose a master.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::event::BrokerId;

/// For this long after an election, a report may still be about the previous master.
#[cfg(feature = "controller")]
const LATE_REPORT_MS: u64 = 4000;

/// The groups whose master one controller does not hear. It is empty in a healthy cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnheardMasters {
    pub(crate) missed: BTreeSet<String>,
    /// The controller has just started, and abstains for these groups until their masters connect.
    pub(crate) unconnected: BTreeSet<String>,
}

impl UnheardMasters {
    #[cfg(feature = "controller")]
    pub(crate) fn len(&self) -> usize {
        self.missed.len() + self.unconnected.len()
    }

    #[cfg(test)]
    pub(super) fn missing(name: &str) -> Arc<Self> {
        Arc::new(Self {
            missed: [name.to_owned()].into(),
            ..Self::default()
        })
    }
}

/// The recent reports of the other controllers. One that is down, or of a release up to 0.6.0, has none.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerReports {
    reports: Vec<Arc<UnheardMasters>>,
    /// The masters that the reports do not reflect yet, with the time of their election.
    new_masters: BTreeMap<String, (BrokerId, u64)>,
}

impl PeerReports {
    #[cfg(feature = "controller")]
    pub(super) fn update(&mut self, reports: &[Arc<UnheardMasters>], now: u64) {
        reports.clone_into(&mut self.reports);
        let mut new_masters = std::mem::take(&mut self.new_masters);
        new_masters.retain(|group, (_, at)| now - *at < LATE_REPORT_MS && !self.outvote(group));
        self.new_masters = new_masters;
    }

    pub(super) fn note_election(&mut self, group: &str, master: BrokerId, now: u64) {
        if !self.reports.is_empty() {
            self.new_masters.insert(group.to_owned(), (master, now));
        }
    }

    /// Like [`Self::outvote`], but a report about its predecessor does not count against a master.
    pub(super) fn protect(&self, group: &str, master: Option<BrokerId>) -> bool {
        self.outvote(group)
            || (self.new_masters.get(group)).is_some_and(|(id, _)| Some(*id) == master)
    }

    /// Whether at least half of the reporting controllers hear a master that this one does not hear.
    pub(super) fn outvote(&self, group: &str) -> bool {
        let voters = || {
            self.reports
                .iter()
                .filter(|it| !it.unconnected.contains(group))
        };
        2 * voters().filter(|it| !it.missed.contains(group)).count() > voters().count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failover_needs_a_majority_of_the_controllers_that_report() {
        for (hearing, deaf, keeps_master) in [
            (0, 0, false),
            (1, 0, true),
            (0, 1, false),
            (2, 0, true),
            (1, 1, false),
            (2, 1, true),
            (2, 2, false),
            (3, 1, true),
        ] {
            let report = UnheardMasters::missing;
            let reports = [vec![report("other"); hearing], vec![report("a"); deaf]];
            let reports = PeerReports {
                reports: reports.concat(),
                ..PeerReports::default()
            };
            assert_eq!(reports.outvote("a"), keeps_master, "{hearing}, {deaf}");
        }
    }
}
