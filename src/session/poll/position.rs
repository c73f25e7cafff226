//! Tracks which entries of the [`ChangeLog`] a connection has been sent, and selects the next ones.

use std::ops::Range;

use smallvec::SmallVec;

use crate::route::snapshot::change_log::{ChangeLog, Run};

/// A broker may lose a response and keep its connection, so each change is in this many responses.
const SENDS_PER_CHANGE: usize = 3;
/// The rotation sends every group again within this many polls, which take a broker ten minutes.
const ROTATION_POLLS: usize = 120;
/// Limits the rotation's share of a response, or the traffic would grow with the square of the cluster.
/// The rest of 4 KiB is left for the entry that reaches this size.
const ROTATION_BYTES: usize = 3584;

/// All fields are numbers of the log.
#[derive(Clone, Debug)]
pub(super) struct Position {
    /// Entries that are older than the connection's first list, and were not sent yet.
    missing: Range<u64>,
    /// The changes below `sent[n]` were in more than `n` responses. Descending.
    sent: [u64; SENDS_PER_CHANGE],
    /// The rotation cycles through the entries that are no longer sent as changes.
    rotation: u64,
    /// The end of that cycle at the previous poll.
    rotation_end: u64,
}

/// The entries of one response. No group is in it twice.
pub(super) struct Selection<'a> {
    log: &'a ChangeLog,
    pub(super) runs: SmallVec<Run<'a>, 6>,
    pub(super) bytes: usize,
}

impl Selection<'_> {
    /// Adds entries until the selection has `total_bytes`. Returns the number at which to continue.
    fn fill(&mut self, numbers: Range<u64>, total_bytes: usize) -> u64 {
        let budget_bytes = total_bytes.saturating_sub(self.bytes);
        self.log.read(numbers, budget_bytes, |run| {
            self.bytes += run.text().len();
            self.runs.push(run);
        })
    }
}

impl Position {
    /// A connection that has been sent nothing.
    pub(super) fn new(log: &ChangeLog) -> Self {
        Self {
            missing: 0..log.end(),
            sent: [log.end(); SENDS_PER_CHANGE],
            rotation: 0,
            rotation_end: log.end(),
        }
    }

    /// Whether the connection has been sent the current entry of every group.
    pub(super) fn is_complete(&self, log: &ChangeLog) -> bool {
        self.missing.is_empty() && self.sent[0] == log.end()
    }

    /// A full list counts as one response with each change. A job may deliver a list that is older
    /// than the previous response; the position then moves back.
    pub(super) fn note_full_list(&mut self, log: &ChangeLog) {
        self.missing = 0..0;
        self.sent.rotate_right(1);
        self.sent[0] = log.end();
        self.sent = self.sent.map(|number| number.min(log.end()));
        self.rotation_end = self.sent[SENDS_PER_CHANGE - 1];
    }

    /// Selects the entries of the next response, and moves past them. Only the last entry may exceed
    /// `limit_bytes`. Unchanged groups get at most `rotation_bytes` of that.
    pub(super) fn advance<'a>(
        &mut self,
        log: &'a ChangeLog,
        limit_bytes: usize,
        rotation_bytes: usize,
    ) -> Selection<'a> {
        let mut selection = Selection {
            log,
            runs: SmallVec::new(),
            bytes: 0,
        };
        // Changes go first, but leave space for the first list, so that neither starves the other.
        let is_starting = !self.missing.is_empty();
        let change_bytes = limit_bytes / if is_starting { 2 } else { 1 };
        let mut end = log.end();
        for sent in &mut self.sent {
            let next = selection.fill(*sent..end, change_bytes);
            end = std::mem::replace(sent, next);
        }
        if is_starting {
            self.missing.start = selection.fill(self.missing.clone(), limit_bytes);
        } else {
            let limit_bytes = limit_bytes.min(selection.bytes + rotation_bytes);
            self.rotate(end, &mut selection, limit_bytes);
        }
        self.rotation_end = end;
        selection
    }

    /// Adds this poll's share of the entries below `end`.
    fn rotate(&mut self, end: u64, selection: &mut Selection<'_>, limit_bytes: usize) {
        let log = selection.log;
        let mut share_bytes = log.bytes().div_ceil(ROTATION_POLLS).min(ROTATION_BYTES);
        // Changed groups rejoin the cycle ahead of the rotation. It speeds up by as much, or steady
        // changes would keep it from ever returning to the other groups.
        log.read(self.rotation_end..end, limit_bytes, |run| {
            share_bytes += run.text().len();
        });
        let total_bytes = limit_bytes.min(selection.bytes + share_bytes);
        let start = self.rotation.min(end);
        self.rotation = selection.fill(start..end, total_bytes);
        if self.rotation == end {
            self.rotation = selection.fill(0..start, total_bytes);
        }
    }
}
