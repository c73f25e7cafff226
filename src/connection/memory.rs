//! Divides the memory for large frames among the connections.
//!
//! Memory is granted in small steps as bytes arrive, so a slow sender holds little. If the
//! [`Budget`] of the process is used up, connections stop reading. Only the frame that has waited
//! longest goes on and exceeds the budget. So incomplete frames cannot block each other for ever,
//! and only one frame at a time exceeds the budget. A frame that was slow while others waited goes
//! behind all that were not.
//!
//! Slow frames keep what they have overdrawn. So under a memory limit the budget also has a ceiling,
//! and a frame may exceed the budget only if all of its rest fits below that.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use crate::settings::limits::Limits;

/// No connection has this id.
const NOBODY: u64 = u64::MAX;

/// Setting this bit in [`Frame::age`] sorts a frame behind all that do not have it.
const SLOW: u64 = 1 << 63;

/// A number of bytes that the whole process may use at once.
#[derive(Debug)]
pub struct Budget {
    used: AtomicUsize,
    total: usize,
    /// No overdraft takes `used` above this.
    ceiling: usize,
    /// The connection that may exceed the total.
    overdrawn_by: AtomicU64,
    /// Size of the incomplete frames whose buffer has its final size. This is only address space, but
    /// it has the same total, so that peers that only announce frames cannot use that up.
    reserved: AtomicUsize,
}

impl Budget {
    /// A budget of `total` bytes.
    pub fn new(total: usize) -> Self {
        Self::with_ceiling(total, usize::MAX)
    }

    /// The largest frame must fit between `total` and `ceiling`.
    pub(crate) fn with_ceiling(total: usize, ceiling: usize) -> Self {
        Self {
            ceiling,
            used: AtomicUsize::new(0),
            total,
            overdrawn_by: AtomicU64::new(NOBODY),
            reserved: AtomicUsize::new(0),
        }
    }

    /// Takes `bytes` if the budget has room for them, or if nothing else is in use. Otherwise a
    /// request larger than the whole budget would wait for ever.
    pub fn take(&self, bytes: usize) -> bool {
        let step = |used: usize| Some(used + bytes).filter(|sum| used == 0 || *sum <= self.total);
        self.used
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, step)
            .is_ok()
    }

    pub fn give(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }

    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Size of the budget.
    pub fn total(&self) -> usize {
        self.total
    }

    /// Takes `bytes` for a connection although the budget is used up. Only one connection at a time
    /// can do this.
    fn overdraw(&self, id: u64, bytes: usize) -> bool {
        let holder = &self.overdrawn_by;
        let taken = holder.compare_exchange(NOBODY, id, Ordering::Relaxed, Ordering::Relaxed);
        if taken.is_ok() {
            self.used.fetch_add(bytes, Ordering::Relaxed);
        }
        taken.is_ok()
    }

    fn reserve(&self, bytes: usize) -> bool {
        let step = |reserved: usize| Some(reserved + bytes).filter(|sum| *sum <= self.total);
        self.reserved
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, step)
            .is_ok()
    }

    fn end_overdraft(&self, id: u64) {
        let holder = &self.overdrawn_by;
        // If another connection exceeds the budget, this fails, and that one may continue.
        let _ = holder.compare_exchange(id, NOBODY, Ordering::Relaxed, Ordering::Relaxed);
    }
}

/// The connections of one core that have large frames.
#[derive(Debug, Default)]
pub struct FrameMemory {
    frames: BTreeMap<u64, Frame>,
    /// Connections that wait for memory, oldest frame first: id and wanted bytes.
    waiting: BTreeMap<u64, (u64, usize)>,
    /// Number of frames so far.
    count: u64,
}

#[derive(Debug)]
struct Frame {
    /// Sort key in [`FrameMemory::waiting`]: the frame's serial number, plus [`SLOW`] once it has been slow.
    age: u64,
    /// Bytes taken from the budget for this frame.
    held: usize,
    /// An upper limit for the bytes that it still needs.
    missing: usize,
    /// Its share of [`Budget::reserved`].
    reserved: usize,
    /// When the last memory was granted. `None` while the connection waits for memory, and after
    /// the frame is complete.
    receiving_since_ms: Option<u64>,
    /// Whether the frame seemed stalled and got some extra time.
    had_grace: bool,
}

impl FrameMemory {
    /// A connection needs `bytes` more. [`FrameMemory::next_grant`] returns it when it gets them.
    pub fn ask(&mut self, id: u64, bytes: usize, budget: &Budget) {
        self.ask_for_part(id, bytes, bytes, budget);
    }

    /// The same for a frame that needs at most `missing` bytes to become complete.
    pub(crate) fn ask_for_part(&mut self, id: u64, bytes: usize, missing: usize, budget: &Budget) {
        // If this connection exceeded the budget, another one may do so now: the one whose frame is
        // oldest.
        budget.end_overdraft(id);
        let frame = self.frames.entry(id).or_insert_with(|| {
            self.count += 1;
            Frame {
                age: self.count,
                held: 0,
                missing,
                reserved: 0,
                receiving_since_ms: None,
                had_grace: false,
            }
        });
        frame.receiving_since_ms = None;
        frame.had_grace = false;
        frame.missing = missing;
        self.waiting.insert(frame.age, (id, bytes));
    }

    /// The next connection that gets memory, and how much.
    pub fn next_grant(&mut self, now_ms: u64, budget: &Budget) -> Option<(u64, usize)> {
        let (&oldest, &(_, bytes)) = self.waiting.first_key_value()?;
        let age = match budget.take(bytes) {
            true => oldest,
            false => self.overdraw(budget)?,
        };
        let (id, bytes) = self.waiting.remove(&age)?;
        if let Some(frame) = self.frames.get_mut(&id) {
            frame.held += bytes;
            frame.receiving_since_ms = Some(now_ms);
        }
        Some((id, bytes))
    }

    /// Exceeds the budget for the oldest waiting frame that can become complete. Returns its age.
    fn overdraw(&self, budget: &Budget) -> Option<u64> {
        if budget.overdrawn_by.load(Ordering::Relaxed) != NOBODY {
            return None;
        }
        let room = budget.ceiling.saturating_sub(budget.used());
        let mut waiting = self.waiting.iter();
        let (age, &(id, bytes)) = waiting.find(|(_, (id, _))| self.frames[id].missing <= room)?;
        budget.overdraw(id, bytes).then_some(*age)
    }

    /// Whether a connection that has just been granted memory may reserve a buffer for all `bytes` of its
    /// frame. If not, its buffer doubles as the bytes arrive, which copies them and touches more memory.
    pub fn may_reserve_all(&mut self, id: u64, bytes: usize, budget: &Budget) -> bool {
        let Some(frame) = self.frames.get_mut(&id) else {
            return false;
        };
        if frame.reserved == 0 && budget.reserve(bytes) {
            frame.reserved = bytes;
        }
        frame.reserved > 0
    }

    /// Reduces the memory of a connection to `bytes`. Without `is_receiving` its frame is complete.
    /// Returns whether memory has become free.
    pub fn keep(&mut self, id: u64, bytes: usize, is_receiving: bool, budget: &Budget) -> bool {
        let Some(frame) = self.frames.get_mut(&id) else {
            return false;
        };
        let free = frame.held.saturating_sub(bytes);
        frame.held -= free;
        if !is_receiving {
            frame.receiving_since_ms = None;
            self.waiting.remove(&frame.age);
            let reserved = std::mem::take(&mut frame.reserved);
            budget.reserved.fetch_sub(reserved, Ordering::Relaxed);
            if frame.held == 0 {
                self.frames.remove(&id);
            }
        }
        if free > 0 {
            budget.end_overdraft(id);
            budget.give(free);
        }
        free > 0
    }

    /// Connections that wait for memory.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Connections whose frame has stopped arriving although they have memory for it. They should
    /// be closed. Call this regularly while a connection on any core waits for memory.
    pub fn stalled(&mut self, now_ms: u64, budget: &Budget, limits: &Limits) -> Vec<u64> {
        let mut stalled = Vec::new();
        for (id, frame) in &mut self.frames {
            let since_ms = frame.receiving_since_ms.unwrap_or(now_ms);
            let silent_ms = now_ms.saturating_sub(since_ms);
            if silent_ms >= limits.overdraft_ms {
                budget.end_overdraft(*id);
                frame.age |= SLOW;
            }
            if silent_ms < limits.stalled_frame_ms {
                continue;
            }
            if frame.had_grace {
                stalled.push(*id);
            } else {
                frame.had_grace = true;
                let begun_ms = now_ms - limits.stalled_frame_ms + limits.grace_ms;
                frame.receiving_since_ms = Some(begun_ms);
            }
        }
        stalled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits() -> Limits {
        Limits {
            stalled_frame_ms: 10_000,
            overdraft_ms: 1000,
            grace_ms: 500,
            ..Limits::default()
        }
    }

    /// Connections 1 and 2 have used up the budget, half of it each, and want more.
    fn used_up(memory: &mut FrameMemory) -> Budget {
        let budget = Budget::new(100);
        for id in [1, 2] {
            memory.ask(id, 50, &budget);
            assert_eq!(memory.next_grant(0, &budget), Some((id, 50)));
        }
        memory.ask(2, 30, &budget);
        memory.ask(1, 30, &budget);
        budget
    }

    #[test]
    fn the_oldest_frame_goes_on_beyond_the_budget() {
        let mut memory = FrameMemory::default();
        let budget = used_up(&mut memory);
        assert_eq!(memory.next_grant(0, &budget), Some((1, 30)));
        assert_eq!(memory.next_grant(0, &budget), None);
        memory.ask(1, 30, &budget);
        assert_eq!(memory.next_grant(0, &budget), Some((1, 30)));
        assert_eq!((memory.waiting(), budget.used()), (1, 160));
        // Both frames are complete. The first request is then handled.
        assert!(!memory.keep(1, 110, false, &budget));
        assert_eq!(memory.next_grant(0, &budget), None);
        assert!(memory.keep(1, 0, false, &budget));
        assert_eq!(memory.next_grant(0, &budget), Some((2, 30)));
        assert!(memory.keep(2, 0, false, &budget));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn slow_frames_together_stay_below_the_ceiling_and_one_can_finish() {
        let (mut memory, budget) = (FrameMemory::default(), Budget::with_ceiling(100, 300));
        assert!(budget.take(100));
        memory.ask_for_part(1, 50, 200, &budget);
        assert_eq!(memory.next_grant(0, &budget), Some((1, 50)));
        memory.ask_for_part(2, 50, 200, &budget);
        assert!(memory.stalled(1000, &budget, &limits()).is_empty());
        assert_eq!(memory.next_grant(1000, &budget), None);
        memory.ask_for_part(1, 50, 150, &budget);
        assert_eq!(memory.next_grant(1000, &budget), Some((1, 50)));
    }

    #[test]
    fn one_core_at_a_time_exceeds_the_budget() {
        let (mut one, mut other) = (FrameMemory::default(), FrameMemory::default());
        let budget = used_up(&mut one);
        other.ask(3, 30, &budget);
        assert_eq!(one.next_grant(0, &budget), Some((1, 30)));
        assert_eq!(other.next_grant(0, &budget), None);
        one.keep(1, 0, false, &budget);
        assert_eq!(other.next_grant(0, &budget), Some((3, 30)));
    }

    #[test]
    fn a_frame_that_stops_arriving_makes_room_and_ends() {
        let mut memory = FrameMemory::default();
        let budget = used_up(&mut memory);
        assert_eq!(memory.next_grant(0, &budget), Some((1, 30)));
        assert!(memory.stalled(999, &budget, &limits()).is_empty());
        assert_eq!(memory.next_grant(999, &budget), None);
        assert!(memory.stalled(1000, &budget, &limits()).is_empty());
        assert_eq!(memory.next_grant(1000, &budget), Some((2, 30)));
        assert!(memory.stalled(10_000, &budget, &limits()).is_empty());
        assert!(memory.stalled(10_499, &budget, &limits()).is_empty());
        assert_eq!(memory.stalled(10_500, &budget, &limits()), [1]);
    }

    /// Otherwise a new frame would wait `overdraft_ms` for each slow sender, again and again.
    #[test]
    fn a_new_frame_overtakes_those_that_trickle() {
        let mut memory = FrameMemory::default();
        let budget = used_up(&mut memory);
        for (id, now_ms) in [(1, 0), (2, 1000)] {
            assert_eq!(memory.next_grant(now_ms, &budget), Some((id, 30)));
            assert!(memory.stalled(now_ms + 1000, &budget, &limits()).is_empty());
        }
        for id in [1, 2, 3] {
            memory.ask(id, 30, &budget);
        }
        assert_eq!(memory.next_grant(2000, &budget), Some((3, 30)));
        memory.keep(3, 0, false, &budget);
        assert_eq!(memory.next_grant(2000, &budget), Some((1, 30)));
    }

    #[test]
    fn incomplete_frames_reserve_no_more_than_the_budget() {
        let (mut memory, budget) = (FrameMemory::default(), Budget::new(100));
        for id in 1..=4 {
            memory.ask(id, 10, &budget);
            assert_eq!(memory.next_grant(0, &budget), Some((id, 10)));
        }
        assert_eq!(
            [1, 2, 3, 4, 1].map(|id| memory.may_reserve_all(id, 30, &budget)),
            [true, true, true, false, true]
        );
        memory.keep(2, 10, false, &budget);
        assert!(memory.may_reserve_all(4, 30, &budget));
        for id in 1..=4 {
            memory.keep(id, 0, false, &budget);
        }
        assert_eq!(budget.reserved.into_inner(), 0);
    }

    /// The frame's bytes arrived while the machine stood still, and have not been received yet.
    #[test]
    fn frames_go_on_after_the_machine_stood_still() {
        let mut memory = FrameMemory::default();
        let budget = used_up(&mut memory);
        assert_eq!(memory.next_grant(0, &budget), Some((1, 30)));
        assert!(memory.stalled(60_000, &budget, &limits()).is_empty());
        memory.ask(1, 30, &budget);
        assert_eq!(memory.next_grant(60_001, &budget), Some((2, 30)));
        memory.keep(2, 0, false, &budget);
        assert_eq!(memory.next_grant(60_001, &budget), Some((1, 30)));
        assert!(memory.stalled(61_000, &budget, &limits()).is_empty());
    }
}
