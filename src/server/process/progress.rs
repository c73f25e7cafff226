//! A counter that shows the watchdog that a task still runs.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crossbeam::utils::CachePadded;

use crate::rt;

/// A watched task runs at least this often.
pub(crate) const BEAT: Duration = Duration::from_secs(2);

/// Increases as long as the watched task runs.
#[derive(Debug, Default)]
pub(crate) struct ProgressCounter(CachePadded<AtomicU64>);

impl ProgressCounter {
    fn raise(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Runs `task`, and increases the counter whenever it is polled. It must wake at least once in
    /// [`BEAT`].
    pub(crate) async fn of<T>(&self, task: impl Future<Output = T>) -> T {
        let mut task = pin!(task);
        poll_fn(|cx| {
            self.raise();
            task.as_mut().poll(cx)
        })
        .await
    }

    /// Increases the counter for ever.
    pub(crate) async fn keep(&self) {
        loop {
            self.raise();
            rt::sleep(BEAT).await;
        }
    }
}
