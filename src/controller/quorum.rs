//! The other controllers' view of the masters. A broker can lose its connection to one controller alone, and
//! keeps a half-open one for minutes, so one node's failure detector is not enough to depose a master.

use std::collections::BTreeSet;
use std::sync::Arc;

/// The groups whose master one controller does not hear. It is empty in a healthy cluster.
pub(crate) type UnheardMasters = BTreeSet<String>;

/// The recent reports of the other controllers. One that is down, or of a release up to 0.6.0, has none.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerReports(pub(super) Vec<Arc<UnheardMasters>>);

impl PeerReports {
    /// Whether at least half of the reporting controllers hear a master that this one does not hear.
    pub(super) fn outvote(&self, group: &str) -> bool {
        let hearing = self.0.iter().filter(|it| !it.contains(group)).count();
        2 * hearing > self.0.len()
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
            let report = |name: &str| Arc::new(UnheardMasters::from([name.to_owned()]));
            let reports = [vec![report("other"); hearing], vec![report("a"); deaf]];
            let reports = PeerReports(reports.concat());
            assert_eq!(reports.outvote("a"), keeps_master, "{hearing}, {deaf}");
        }
    }
}
