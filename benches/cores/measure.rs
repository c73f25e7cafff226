//! Counts the work of several threads or processes during the same time.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, UNIX_EPOCH};

use rustix::thread::{CpuSet, sched_setaffinity};

use crate::cluster;

/// Threads start and warm their caches for this long.
const WARM_UP: Duration = Duration::from_millis(200);

/// A period on the system's clock, which all processes share.
#[derive(Clone, Copy)]
pub(crate) struct Window {
    pub(crate) from: Duration,
    pub(crate) length: Duration,
}

impl Window {
    pub(crate) fn after_warm_up(length: Duration) -> Self {
        let from = now() + WARM_UP;
        Self { from, length }
    }

    /// Repeats `work` until the window ends. Returns its calls per second within the window.
    pub(crate) fn rate(self, mut work: impl FnMut()) -> f64 {
        while now() < self.from {
            work();
        }
        let (began, mut count) = (now(), 0_u64);
        while count == 0 || now() < self.from + self.length {
            work();
            count += 1;
        }
        count as f64 / (now() - began).as_secs_f64()
    }
}

fn now() -> Duration {
    UNIX_EPOCH.elapsed().unwrap()
}

#[derive(Clone, Copy)]
pub(crate) struct Rates {
    pub(crate) reads_per_s: f64,
    pub(crate) changes_per_s: f64,
}

impl Rates {
    /// Runs each reader on a thread, while another thread makes changes on `writer_cpus`. A reader returns
    /// its reads per second.
    pub(crate) fn of(
        readers: impl Iterator<Item = impl FnOnce() -> f64 + Send>,
        writer_cpus: &[usize],
        change: impl FnMut() + Send,
    ) -> Self {
        let (readers, is_over) = (Vec::from_iter(readers), &AtomicBool::new(false));
        thread::scope(|scope| {
            let writer = scope.spawn(move || {
                pin(writer_cpus);
                cluster::change_until(is_over, change)
            });
            let readers = Vec::from_iter(readers.into_iter().map(|read| scope.spawn(read)));
            let reads: Result<f64, _> = readers.into_iter().map(ScopedJoinHandle::join).sum();
            // Also after a reader has panicked, or the scope would wait for the writer for ever.
            is_over.store(true, Relaxed);
            Self {
                reads_per_s: reads.unwrap(),
                changes_per_s: writer.join().unwrap(),
            }
        })
    }
}

pub(crate) fn pin(cpus: &[usize]) {
    let mut set = CpuSet::new();
    cpus.iter().for_each(|cpu| set.set(*cpu));
    sched_setaffinity(None, &set).unwrap();
}

pub(crate) fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    (values[values.len() / 2] + values[(values.len() - 1) / 2]) / 2.0
}
