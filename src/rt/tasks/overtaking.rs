//! When readers may overtake bulk work.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Steps of bulk work follow each other for this long before readers overtake them. It is less than one slice,
/// and many times the cost of checking the sockets.
pub(super) const BULK_PERIOD: Duration = Duration::from_micros(25);

/// Overtaking may take a tenth of the core's time. Further reads wait in their queue, where batches are cheaper.
const TIME_PARTS: u32 = 10;

/// A burst of reads can claim the unused share of this much time.
const BURST_WINDOW: Duration = Duration::from_millis(10);

/// Limits the pause after a long overtaking, which the kernel may have preempted.
pub(super) const MAX_PAUSE: Duration = Duration::from_millis(1);

pub(super) struct Overtaking {
    /// The start of the bulk work since a reader last ran or could have run.
    bulk_since: Cell<Option<Instant>>,
    /// A rate limit in the form of the generic cell rate algorithm.
    allowed_at: Cell<Instant>,
}

impl Overtaking {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            bulk_since: Cell::new(None),
            allowed_at: Cell::new(now),
        }
    }

    /// Records that a reader runs in the order of its queue.
    pub(super) fn note_read(&self) {
        self.bulk_since.set(None);
    }

    /// Records the start of a bulk step, and returns whether readers go first.
    pub(super) fn begin_bulk_step(&self, now: Instant) -> bool {
        let since = self.bulk_since.get().unwrap_or(now);
        self.bulk_since.set(Some(since));
        now - since >= BULK_PERIOD && now >= self.allowed_at.get()
    }

    /// Charges the time for which readers have overtaken.
    pub(super) fn charge(&self, began: Instant, now: Instant) {
        let allowed_at =
            self.allowed_at.get().max(began - BURST_WINDOW) + (now - began) * TIME_PARTS;
        self.allowed_at.set(allowed_at.min(now + MAX_PAUSE));
        self.bulk_since.set(Some(now));
    }
}
