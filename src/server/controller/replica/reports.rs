//! Keeps each peer's latest list of the masters that it does not hear.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::controller::UnheardMasters;

#[derive(Default)]
pub(super) struct Reports(Mutex<BTreeMap<String, (Instant, Arc<UnheardMasters>)>>);

impl Reports {
    pub(super) fn record(&self, peer: &str, report: Option<UnheardMasters>) {
        let mut reports = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match report {
            Some(report) => reports.insert(peer.to_owned(), (Instant::now(), Arc::new(report))),
            None => reports.remove(peer),
        };
    }

    pub(super) fn younger_than(&self, age: Duration) -> Vec<Arc<UnheardMasters>> {
        let reports = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = reports.values().filter(|(at, _)| at.elapsed() < age);
        recent.map(|(_, report)| Arc::clone(report)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_ends_with_its_age_or_an_abstention() {
        let reports = Reports::default();
        reports.record("n1", Some(UnheardMasters::new()));
        assert_eq!(reports.younger_than(Duration::MAX).len(), 1);
        assert_eq!(reports.younger_than(Duration::ZERO).len(), 0);
        reports.record("n1", None);
        assert_eq!(reports.younger_than(Duration::MAX).len(), 0);
    }
}
