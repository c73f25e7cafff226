//! Detects pauses of loadgen's whole process, as when the host of a virtual machine stops it for seconds.
//!
//! A thread that only sleeps notes when it wakes up far too late. No server can cause that.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use crate::host;
use crate::judge::verdict::Verdict;
use crate::options::Options;
use crate::units::{MILLISECOND, Nanos};

const TICK: Nanos = 100 * MILLISECOND;
/// Shorter gaps between two ticks also occur on a machine that is only busy.
const MIN_PAUSE: Nanos = 500 * MILLISECOND;

/// The pauses since [`Pauses::watch`]. Its thread ends when this is dropped.
pub(crate) struct Pauses(Arc<Mutex<Ticks>>);

#[derive(Clone, Copy, Default)]
struct Ticks {
    last_at: Nanos,
    /// Zero if there was no pause.
    last_pause_end: Nanos,
    longest_pause: Nanos,
}

impl Pauses {
    pub(crate) fn watch() -> Self {
        let ticks = Arc::new(Mutex::new(Ticks {
            last_at: host::now(),
            ..Ticks::default()
        }));
        let weak = Arc::downgrade(&ticks);
        thread::spawn(move || {
            while let Some(ticks) = weak.upgrade() {
                drop(Self(ticks).tick());
                thread::sleep(Duration::from_nanos(TICK));
            }
        });
        Self(ticks)
    }

    /// Each reader ticks too, because it may resume before the thread does.
    fn tick(&self) -> MutexGuard<'_, Ticks> {
        let mut ticks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = host::now();
        let gap = now - std::mem::replace(&mut ticks.last_at, now);
        if gap >= MIN_PAUSE {
            ticks.last_pause_end = now;
            ticks.longest_pause = ticks.longest_pause.max(gap);
        }
        ticks
    }

    pub(crate) fn longest(&self) -> Nanos {
        self.tick().longest_pause
    }

    /// Whether a pause has spoiled the figures of a run. A wrong response and a saturated server count anyway,
    /// because the verdict already leaves out what a pause explains.
    pub(crate) fn have_spoiled(&self, verdict: Verdict, options: &Options) -> bool {
        let is_fault = matches!(verdict, Verdict::WrongAnswers | Verdict::Saturated);
        !is_fault && self.longest() >= options.timeout.0
    }

    /// Whether a pause has ended within the last `period`.
    pub(crate) fn has_ended_within(&self, period: Nanos) -> bool {
        let ticks = self.tick();
        ticks.longest_pause > 0 && ticks.last_at <= ticks.last_pause_end + period
    }

    /// Whether loadgen has waited for `limit` since `began`. A pause begins that time anew, so that a server
    /// is blamed only for a wait during which loadgen ran.
    pub(crate) fn has_timed_out(&self, began: Nanos, limit: Nanos) -> bool {
        host::now() > began + limit && !self.has_ended_within(limit)
    }
}
