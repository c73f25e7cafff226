//! Limits the log lines that any peer can cause, so that they cannot push all others out of the log.

use std::cell::Cell;

use crate::settings::limits::Limits;

/// What a line takes beside the text from the peer.
const FRAME_BYTES: usize = 160;

/// The last second that had lines of one kind, and their size.
#[derive(Default)]
pub(crate) struct LineLimit(Cell<(u64, usize)>);

impl LineLimit {
    /// Returns whether the log takes a line with so many bytes from the peer.
    pub(crate) fn admits(&self, text_bytes: usize, now_ms: u64, limits: &Limits) -> bool {
        let (second, (last, spent_bytes)) = (now_ms / 1000, self.0.get());
        // A long line takes from the following seconds.
        let refill_bytes = (second - last.min(second)) as usize * limits.logged_bytes_per_second;
        let spent_bytes = spent_bytes.saturating_sub(refill_bytes);
        let is_admitted = spent_bytes < limits.logged_bytes_per_second;
        let bytes = usize::from(is_admitted) * (FRAME_BYTES + text_bytes);
        self.0.set((second, spent_bytes + bytes));
        is_admitted
    }
}
