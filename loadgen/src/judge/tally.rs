//! Counters that all cores of a run share.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::units::{Nanos, SECOND};

/// So long after an overload, the server must respond to every request again.
pub(crate) const RECOVERY_TIME: Nanos = 10 * SECOND;

#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: u64) {
        self.0.fetch_add(count, Relaxed);
    }

    pub(crate) fn raise_to(&self, value: u64) {
        self.0.fetch_max(value, Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// Requests of one phase that failed.
#[derive(Debug, Default)]
pub(crate) struct Failed {
    pub(crate) refused_lists: Counter,
    pub(crate) refused_routes: Counter,
    pub(crate) refused_others: Counter,
    pub(crate) timeouts: Counter,
}

#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// Before the disturbance, during it, within [`RECOVERY_TIME`] after it, and later.
    pub(crate) failed: [Failed; 4],
    /// The bodies of all broker lists so far, also outside the measured time.
    pub(crate) list_bytes_so_far: Counter,
    pub(crate) longest_list_bytes: Counter,
}
