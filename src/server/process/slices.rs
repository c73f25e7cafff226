//! Runs long work in slices, so that route reads need not wait for its end.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::{Duration, Instant};

use crate::rt;

/// The kernel adds its timer slack of 50 µs, so the pause is about as long as a slice.
const PAUSE: Duration = Duration::from_micros(50);
/// Work that has run for this long makes no more pauses. Beside a busy process, each can last milliseconds.
const PAUSING_LIMIT: Duration = Duration::from_secs(1);

/// Runs `work` to its end on a core. `work` needs no waker, because it is pending only between two slices.
pub(crate) async fn in_slices<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        let mut cx = Context::from_waker(Waker::noop());
        if let Poll::Ready(value) = work.as_mut().poll(&mut cx) {
            return value;
        }
        rt::yield_to_io().await;
    }
}

/// Runs `work` to its end on a background thread, and sleeps between its slices. The thread may share its CPU
/// with a busy core, which would otherwise wait for the kernel's next tick.
pub(crate) fn with_pauses<T>(work: impl Future<Output = T>) -> T {
    let (mut work, mut cx) = (pin!(work), Context::from_waker(Waker::noop()));
    let began = Instant::now();
    loop {
        match work.as_mut().poll(&mut cx) {
            Poll::Ready(value) => return value,
            Poll::Pending if began.elapsed() < PAUSING_LIMIT => thread::sleep(PAUSE),
            Poll::Pending => {}
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use super::*;
    use crate::wire::pace::{Pace, SLICE_UNITS};

    const SLICES: u64 = 20;

    fn sleeps() -> u64 {
        let status = std::fs::read_to_string("/proc/thread-self/status").unwrap();
        let (_, rest) = status.split_once("\nvoluntary_ctxt_switches:").unwrap();
        rest.split_whitespace().next().unwrap().parse().unwrap()
    }

    /// Returns how often the thread has slept in [`SLICES`] slices.
    async fn count_sleeps() -> u64 {
        let (pace, before) = (Pace::default(), sleeps());
        for _ in 0..SLICES {
            pace.step(SLICE_UNITS).await;
        }
        sleeps() - before
    }

    #[test]
    fn background_work_sleeps_between_its_slices_for_a_limited_time() {
        let [early, late] = with_pauses(async {
            let early = count_sleeps().await;
            thread::sleep(PAUSING_LIMIT);
            [early, count_sleeps().await]
        });
        assert!(early > SLICES / 2 && late < SLICES / 2, "{early}, {late}");
    }
}
