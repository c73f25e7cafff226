//! The state of the thread that saves the tables, for the writer and for the status page.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::Thread;

use arc_swap::ArcSwapOption;

/// A file older than this means that saving hangs. A healthy thread renews the file each second.
const HANG_MS: u64 = 5000;
/// The watchdog must also have run this often meanwhile. Otherwise the whole process has stood still.
const HANG_CHECKS: u64 = 6;

#[derive(Debug, Default)]
pub(crate) struct Saving {
    thread: OnceLock<Thread>,
    up_to_date_at_ms: AtomicU64,
    /// The watchdog's checks since then.
    checks: AtomicU64,
    error: ArcSwapOption<String>,
}

impl Saving {
    pub(crate) fn begin(&self, thread: Thread, now_ms: u64) {
        self.up_to_date_at_ms.fetch_max(now_ms, Ordering::Relaxed);
        let _ = self.thread.set(thread);
    }

    /// Tells the saving thread that there is a new snapshot.
    pub(crate) fn wake(&self) {
        self.thread.get().inspect(|thread| thread.unpark());
    }

    pub(crate) fn count_check(&self) {
        self.checks.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that the file was up to date at `at_ms`. Returns whether the previous save had failed.
    pub(crate) fn succeed(&self, at_ms: u64) -> bool {
        self.up_to_date_at_ms.fetch_max(at_ms, Ordering::Relaxed);
        self.checks.store(0, Ordering::Relaxed);
        self.error.swap(None).is_some()
    }

    /// Returns whether the previous save had failed too.
    pub(crate) fn fail(&self, error: String) -> bool {
        self.error.swap(Some(Arc::new(error))).is_some()
    }

    /// How long ago the file was last known to be up to date.
    pub(crate) fn age_ms(&self, now_ms: u64) -> u64 {
        match self.thread.get() {
            Some(_) => now_ms.saturating_sub(self.up_to_date_at_ms.load(Ordering::Relaxed)),
            None => 0,
        }
    }

    /// Why the tables are not being saved, if so.
    pub(crate) fn problem(&self, now_ms: u64) -> Option<String> {
        let age_ms = self.age_ms(now_ms);
        let has_run = self.checks.load(Ordering::Relaxed) >= HANG_CHECKS;
        match self.error.load_full() {
            Some(error) => Some(format!("Saving the tables fails: {error}")),
            None if age_ms > HANG_MS && has_run => Some(format!(
                "Saving the tables hangs: no write has ended for {} s",
                age_ms / 1000
            )),
            None => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_save_that_does_not_end_is_a_problem() {
        let saving = Saving::default();
        saving.begin(std::thread::current(), 1000);
        assert_eq!(
            saving.problem(1001 + HANG_MS),
            None,
            "the process has stood still"
        );
        (0..HANG_CHECKS).for_each(|_| saving.count_check());
        assert_eq!(saving.problem(1000 + HANG_MS), None);
        let problem = saving.problem(1001 + HANG_MS);
        assert!(problem.is_some_and(|text| text.contains("hangs")));
        saving.succeed(1001 + HANG_MS);
        assert_eq!(saving.problem(1001 + HANG_MS), None);
    }
}
