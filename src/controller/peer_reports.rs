//! Keeps each peer's latest list of the masters that it does not hear.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::quorum::UnheardMasters;

/// A poll can wait 8 time units for a frozen peer, and the next one begins 2 units later. A response
/// to that one may take 8 units too.
const MAX_AGE_UNITS: u32 = 20;

#[derive(Default)]
pub(crate) struct Reports(BTreeMap<String, (Instant, Arc<UnheardMasters>)>);

impl Reports {
    pub(crate) fn record(&mut self, peer: &str, report: Option<UnheardMasters>, now: Instant) {
        match report {
            Some(report) => self.0.insert(peer.to_owned(), (now, Arc::new(report))),
            None => self.0.remove(peer),
        };
    }

    /// The reports of the peers that still respond. `unit` is the time unit of Raft.
    pub(crate) fn recent(&self, unit: Duration, now: Instant) -> Vec<Arc<UnheardMasters>> {
        let recent = (self.0.values()).filter(|(at, _)| now < *at + MAX_AGE_UNITS * unit);
        recent.map(|(_, report)| Arc::clone(report)).collect()
    }
}
