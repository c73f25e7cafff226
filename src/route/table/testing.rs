//! Helpers for unit tests that change a table.

use std::sync::Arc;

use ahash::RandomState;

use super::Table;
use crate::route::Now;
use crate::route::command::{Command, Effects, Envelope, Origin, Outcome};
use crate::settings::limits::Limits;
use crate::wire::pace::{Pace, run_to_end};

pub(in crate::route) fn table_with(limits: &Limits) -> Table {
    let hasher = RandomState::with_seeds(1, 2, 3, 4);
    Table::new(hasher, Arc::default(), Arc::default(), limits)
}

/// Applies a command of connection `conn`, and discards its events and notices.
pub(in crate::route) fn apply(table: &mut Table, conn: u64, command: Command, now: Now) -> Outcome {
    let origin = Origin {
        core: 0,
        conn,
        code: 0,
        opaque: 0,
        oneway: false,
    };
    let envelope = Envelope { origin, command };
    run_to_end(table.apply(now, envelope, &mut Effects::default(), &Pace::default()))
}
