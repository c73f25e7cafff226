//! Limits the pages that are written at once, because each holds a sorted list of all its rows.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::sleep;

use crate::server::shared::SharedRef;

const MOST_PAGES: usize = 8;
/// Pause between two checks whether the memory has room for a page.
const RETRY: Duration = Duration::from_millis(50);

static SLOTS: Semaphore = Semaphore::const_new(MOST_PAGES);

/// The request of a page to be written.
pub(super) struct Slot(SharedRef);

impl Slot {
    pub(super) fn of(shared: &SharedRef) -> Self {
        Self(Arc::clone(shared))
    }

    /// One page is always written, so that an operator can look into a server whose memory is full.
    pub(super) async fn wait(self) -> Option<SemaphorePermit<'static>> {
        loop {
            // The other pages may not have taken their memory yet. Sorting needs a list twice.
            let others = MOST_PAGES - SLOTS.available_permits();
            let bytes = (others + 1) * 2 * self.0.published.load().size.list_bytes();
            if others == 0 || self.0.load.has_room_for_pages(bytes) {
                return SLOTS.acquire().await.ok();
            }
            sleep(RETRY).await;
        }
    }
}
