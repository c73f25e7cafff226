//! Format 2 of the saved tables, which is also the form in which another server gets them.
//!
//! A file is [`MAGIC`] and a sequence of frames. Each frame has its length, its CRC-32, and a list of
//! [`Item`]s: the difference between two snapshots. The first frame is the difference to empty
//! tables. So saving a change appends about as many bytes as the change has, and the writer does no
//! work for it. Items use the ids and the monotonic clock of the process that wrote them.
//!
//! The file's modification time says until when it was up to date.
//!
//! [`Item`]: item::Item
//! [`MAGIC`]: item::MAGIC

pub(crate) mod encode;
mod item;
mod read;
mod replay;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::route::Now;
use crate::route::liveness::readiness::MAX_DOWNTIME_MS;
use crate::route::snapshot::{LiveEntry, Snapshot};
use crate::wire::pace::{Pace, run_to_end};
pub use encode::encode;
use encode::{Frame, periods_of};
pub(crate) use item::RENEW_MS;
use item::{CLOCKS_PERIOD_MS, MAGIC};
pub use read::{read_copy, read_file};

/// A server that restores a file of this age is not ready at once.
pub const OUTDATED_MS: u64 = MAX_DOWNTIME_MS + RENEW_MS;
/// A shorter file is never compacted.
const MIN_COMPACTED_BYTES: usize = 1 << 20;
/// The timeout of an unconfirmed broker is saved again when it has moved by this share of its length.
const TIMEOUT_STEPS: u64 = 8;

/// An item has all grace periods of a group, and each part of a split registration changes them. With
/// more pages of topics than this, they are saved only once they have stopped changing.
const LARGE_PERIOD_PAGES: usize = 256;

/// Decides what must be written to keep a file up to date.
#[derive(Debug, Default)]
pub struct FileTracker {
    /// `None` if the file must be replaced.
    saved: Option<Arc<Snapshot>>,
    all_clocks_at_ms: u64,
    unconfirmed_at_ms: u64,
    /// The saved start of each unconfirmed broker's timeout, in steps, by the serial of its clock.
    graces: HashMap<u64, Option<u64>>,
    /// By group: when its large grace periods are saved, unless they change again.
    postponed_ms: BTreeMap<u32, u64>,
    first_frame_bytes: usize,
    file_bytes: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Save {
    Replace(Vec<u8>),
    Append(Vec<u8>),
    /// Set the modification time.
    Renew,
}

impl FileTracker {
    /// Call this after each change, and at least once in [`RENEW_MS`].
    pub fn next(&mut self, snapshot: &Arc<Snapshot>, now: Now) -> Save {
        let pace = Pace::default();
        let Some(old) = self.saved.replace(Arc::clone(snapshot)) else {
            let file = run_to_end(encode(snapshot, now, &pace));
            self.all_clocks_at_ms = now.mono_ms + CLOCKS_PERIOD_MS;
            self.graces.clear();
            self.postponed_ms.clear();
            self.compacted(file.len(), 0);
            return Save::Replace(file);
        };
        let mut frame = Frame::open(Vec::new(), snapshot, now);
        if !Arc::ptr_eq(&old, snapshot) {
            run_to_end(frame.add_changes(&old, &pace));
            for group in frame.changed_grace_periods(&old) {
                let mut periods = periods_of(snapshot, group);
                if periods
                    .iter()
                    .map(|period| period.topics.page_count())
                    .sum::<usize>()
                    > LARGE_PERIOD_PAGES
                {
                    // The saved periods must go at once, because they list topics that are confirmed now.
                    periods = &[];
                    self.postponed_ms.insert(group, now.mono_ms + RENEW_MS);
                }
                frame.add_grace_periods(group, periods);
            }
        }
        let has_all_clocks = now.mono_ms >= self.all_clocks_at_ms;
        let is_due = |_: &u32, at_ms: &mut u64| has_all_clocks || now.mono_ms >= *at_ms;
        for (group, _) in self.postponed_ms.extract_if(.., is_due) {
            frame.add_grace_periods(group, periods_of(snapshot, group));
        }
        if has_all_clocks {
            self.all_clocks_at_ms = now.mono_ms + CLOCKS_PERIOD_MS;
            self.graces.clear();
            snapshot
                .live
                .iter()
                .for_each(|entry| frame.add_clock(entry));
        } else if snapshot.has_unconfirmed_brokers() && now.mono_ms >= self.unconfirmed_at_ms {
            self.unconfirmed_at_ms = now.mono_ms + RENEW_MS;
            let moved = snapshot
                .live
                .iter()
                .filter(|entry| self.has_grace_moved(entry));
            moved.for_each(|entry| frame.add_clock(entry));
        }
        if frame.is_empty() && !has_all_clocks && old.readiness == snapshot.readiness {
            return Save::Renew;
        }
        let bytes = frame.close();
        self.file_bytes += bytes.len();
        Save::Append(bytes)
    }

    /// The next save has the time at which each broker was last heard.
    pub fn include_all_clocks(&mut self) {
        self.all_clocks_at_ms = 0;
    }

    /// A write has failed, so the next save replaces the file.
    pub fn reset(&mut self) {
        self.saved = None;
    }

    /// Whether the appended changes are larger than the initial tables. The caller then encodes the
    /// snapshot of the last save, appends the frames since, and replaces the file by that.
    pub(crate) fn should_compact(&self) -> bool {
        self.file_bytes > MIN_COMPACTED_BYTES.max(2 * self.first_frame_bytes)
    }

    pub(crate) fn compacted(&mut self, first_frame_bytes: usize, appended_bytes: usize) {
        self.first_frame_bytes = first_frame_bytes;
        self.file_bytes = first_frame_bytes + appended_bytes;
    }

    fn has_grace_moved(&mut self, entry: &LiveEntry) -> bool {
        if !entry.is_unconfirmed() {
            return false;
        }
        let step_ms = (entry.effective_timeout_ms().unsigned_abs() / TIMEOUT_STEPS).max(1);
        let grace = encode::grace_of(entry).map(|since_ms| since_ms / step_ms);
        self.graces.insert(entry.live.serial, grace) != Some(grace)
    }
}

/// Whether these bytes begin like tables in this format.
pub(crate) fn is_format_2(bytes: &[u8]) -> bool {
    bytes.starts_with(MAGIC)
}
