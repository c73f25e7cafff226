//! Limits the pages that are written at once, because each holds a sorted list of all its rows, and may keep an old
//! copy of the open incidents alive. So a page reads those only when it has its slot.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard, Semaphore, SemaphorePermit};
use tokio::time::sleep;

use crate::server::health::memory;
use crate::server::shared::SharedRef;

const MAX_CONCURRENT_PAGES: usize = 8;
/// Pause between two checks whether the memory has headroom for a page.
const RETRY: Duration = Duration::from_millis(50);

static PAGES: Semaphore = Semaphore::const_new(MAX_CONCURRENT_PAGES);
/// Under a memory limit, one page at a time makes its list, so that the next one can measure what is left.
static SORTING: Mutex<()> = Mutex::const_new(());

/// A permit to write one page.
pub(super) struct Slot {
    shared: SharedRef,
    page: Option<SemaphorePermit<'static>>,
    sorting: Option<MutexGuard<'static, ()>>,
}

impl Slot {
    pub(super) fn of(shared: &SharedRef) -> Self {
        Self {
            shared: Arc::clone(shared),
            page: None,
            sorting: None,
        }
    }

    /// Waits until the page may begin. One page always may, so that an operator can look into a server
    /// whose memory is full.
    pub(super) async fn acquire(&mut self) {
        if self.shared.load.limit_bytes().is_some() {
            self.sorting = Some(SORTING.lock().await);
            while PAGES.available_permits() < MAX_CONCURRENT_PAGES && !self.has_headroom() {
                sleep(RETRY).await;
            }
        }
        self.page = PAGES.acquire().await.ok();
    }

    pub(super) fn end_sorting(&mut self) {
        self.sorting = None;
    }

    pub(super) fn has_headroom(&self) -> bool {
        memory::measure(&self.shared);
        // Sorting needs a list twice.
        let bytes = 2 * self.shared.published.load().size.list_bytes();
        let present_bytes = self.shared.counters.present_bytes.load(Ordering::Relaxed);
        (self.shared.load).has_headroom_for_page(bytes + present_bytes)
    }
}
