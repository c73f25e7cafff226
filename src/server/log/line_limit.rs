//! Limits the log lines that any peer can cause, so that they cannot push all others out of the log.

use std::cell::Cell;

use crate::settings::limits::Limits;

/// The last second that had lines of one kind, and their number.
#[derive(Default)]
pub(crate) struct LineLimit(Cell<(u64, usize)>);

impl LineLimit {
    /// Counts a line, and returns whether the log takes it.
    pub(crate) fn admits(&self, now_ms: u64, limits: &Limits) -> bool {
        let (second, (last, lines)) = (now_ms / 1000, self.0.get());
        let lines = if second == last { lines } else { 0 };
        self.0.set((second, lines + 1));
        lines < limits.logged_refusals_per_second
    }
}
