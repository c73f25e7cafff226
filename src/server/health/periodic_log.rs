//! Periodic log lines, written only if there is something new: overload, refused requests, the key-value
//! tables, and tables that are nearly full.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{shedding, usage};
use crate::load::overload::Resource;
use crate::route::kv::Kv;
use crate::server::log::events;
use crate::server::shared::Shared;

const REFUSED_MS: u64 = 60_000;
/// Time between two listings of the key-value tables, as in Java.
const KV_MS: u64 = 600_000;
/// Time between two warnings about nearly full tables.
const FULL_MS: u64 = 600_000;

pub(crate) struct Summary {
    refused: BTreeMap<&'static str, u64>,
    next_refused_ms: u64,
    /// The shortages that the log has reported, and not yet their end.
    is_short: [bool; Resource::ALL.len()],
    kv: Arc<Kv>,
    next_kv_ms: u64,
    next_full_ms: u64,
}

impl Summary {
    pub(crate) fn new() -> Self {
        Self {
            refused: BTreeMap::new(),
            next_refused_ms: REFUSED_MS,
            is_short: Default::default(),
            kv: Arc::default(),
            next_kv_ms: KV_MS,
            next_full_ms: 0,
        }
    }

    /// Writes the lines that are due.
    pub(crate) fn log_changes(&mut self, shared: &Shared) {
        let now_ms = shared.clock.mono_ms();
        for (resource, was_short) in Resource::ALL.into_iter().zip(&mut self.is_short) {
            let is_short = shared.load.overload.is_short_of(resource, now_ms);
            match (std::mem::replace(was_short, is_short), is_short) {
                (false, true) => tracing::warn!("{}", shedding::warning(shared, resource)),
                (true, false) => tracing::info!(resource = resource.name(), "the shortage is over"),
                _ => {}
            }
        }
        if now_ms >= self.next_refused_ms {
            self.next_refused_ms = now_ms + REFUSED_MS;
            for (what, count) in increases(&mut self.refused, shared.counters.refused.all()) {
                events::refused_in_a_minute(what, count);
            }
        }
        if now_ms >= self.next_full_ms {
            for warning in usage::warnings(shared) {
                self.next_full_ms = now_ms + FULL_MS;
                tracing::warn!("{warning}");
            }
        }
        if now_ms >= self.next_kv_ms {
            self.next_kv_ms = now_ms + KV_MS;
            let kv = Arc::clone(&shared.published.load().kv);
            if !Arc::ptr_eq(&kv, &self.kv) {
                events::kv_tables(&kv);
                self.kv = kv;
            }
        }
    }
}

/// How much each count has grown since the last call. `last` keeps the counts for the next call.
fn increases(
    last: &mut BTreeMap<&'static str, u64>,
    counts: impl Iterator<Item = (&'static str, u64)>,
) -> Vec<(&'static str, u64)> {
    let increase = |(what, count)| {
        let before = last.insert(what, count).unwrap_or(0);
        (count > before).then(|| (what, count - before))
    };
    counts.filter_map(increase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_increases_since_the_last_call_are_reported() {
        let mut last = BTreeMap::new();
        let mut poll =
            |counts: &[(&'static str, u64)]| increases(&mut last, counts.iter().copied());
        assert_eq!(poll(&[("change", 3)]), [("change", 3)]);
        assert_eq!(poll(&[("change", 3)]), []);
        assert_eq!(
            poll(&[("change", 5), ("connection", 1)]),
            [("change", 2), ("connection", 1)]
        );
    }
}
