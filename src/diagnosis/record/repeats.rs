//! Counts the incidents of each subject, so that a flapping one floods neither the log nor the record.

use std::collections::HashMap;

use ahash::RandomState;

use super::ledger::random_hasher;
use crate::diagnosis::incident::{Ending, Incident, Kind};

pub(super) const WINDOW_MS: i64 = 3600 * 1000;
/// After this many outages within [`WINDOW_MS`], further ones are only counted.
const MAX_OUTAGES: u8 = 10;
/// The same for changes of the cause, because an outage that never ends can flap too.
const MAX_CHANGES: u8 = 3 * MAX_OUTAGES;
/// An entry in a half-full table.
const ENTRY_BYTES: usize = 64;

pub(super) struct Repeats(HashMap<u64, Window, RandomState>);

#[derive(Default)]
pub(super) struct Window {
    pub(super) began: i64,
    outages: u8,
    changes: u8,
    /// Whether the log has said that further incidents are only counted.
    pub(super) is_announced: bool,
}

impl Repeats {
    pub(super) fn new() -> Self {
        Self(HashMap::with_hasher(random_hasher()))
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.len() * ENTRY_BYTES
    }

    /// All outages of a topic count together, and each other check on its own.
    fn key(&self, kind: Kind, name: &str, incident: &Incident) -> u64 {
        let code = (!incident.is_outage()).then_some(&incident.code);
        self.0.hasher().hash_one((kind, name, &incident.addr, code))
    }

    /// Counts a closed incident. A subject that is new to a table of `limit_bytes` is not counted.
    pub(super) fn add(
        &mut self,
        (kind, name): (Kind, &str),
        incident: &Incident,
        (how, now): (&Ending, i64),
        limit_bytes: usize,
    ) {
        let key = self.key(kind, name, incident);
        if self.bytes() >= limit_bytes && !self.0.contains_key(&key) {
            return;
        }
        let window = self.0.entry(key).or_insert_with(|| Window {
            began: now,
            ..Window::default()
        });
        let count = match how {
            Ending::Superseded => &mut window.changes,
            _ => &mut window.outages,
        };
        *count = count.saturating_add(1);
    }

    /// The subject's window, if it is full.
    pub(super) fn full(&mut self, kind: Kind, name: &str, new: &Incident) -> Option<&mut Window> {
        let key = (!self.0.is_empty()).then(|| self.key(kind, name, new))?;
        let window = self.0.get_mut(&key);
        window.filter(|it| it.outages >= MAX_OUTAGES || it.changes >= MAX_CHANGES)
    }

    pub(super) fn expire(&mut self, now: i64) {
        self.0.retain(|_, window| now < window.began + WINDOW_MS);
        self.0.shrink_to(2 * self.0.len());
    }
}
