//! Divides the memory for large frames among the connections.
//!
//! Memory is granted in small steps as bytes arrive, so a slow sender holds little. When the process-wide
//! [`Budget`] is exhausted, connections stop reading. To prevent deadlock, the oldest frame alone may exceed
//! the budget. A frame that arrives slowly while others wait moves to the back of the queue.
//!
//! Under a memory limit, a frame gets a grant only if all the memory that it still needs is available.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use crate::settings::limits::Limits;

/// No connection has this id.
const NOBODY: u64 = u64::MAX;

/// Setting this bit in [`Frame::age`] sorts a frame behind all that do not have it.
const SLOW: u64 = 1 << 63;

/// A number of bytes that the whole process may use at once.
#[derive(Debug)]
pub(crate) struct Budget {
    used: AtomicUsize,
    total: usize,
    /// The connection that may exceed the total.
    overdrawn_by: AtomicU64,
    /// Address space preallocated for incomplete frames. It is capped at `total` too, so that peers cannot
    /// exhaust it by announcing large frames.
    reserved: AtomicUsize,
}

impl Budget {
    pub(crate) fn new(total: usize) -> Self {
        Self {
            used: AtomicUsize::new(0),
            total,
            overdrawn_by: AtomicU64::new(NOBODY),
            reserved: AtomicUsize::new(0),
        }
    }

    /// Takes `bytes` if they fit, or if the budget is unused. Otherwise a request larger than the whole budget
    /// would wait for ever.
    pub(crate) fn take(&self, bytes: usize) -> bool {
        let step = |used: usize| Some(used + bytes).filter(|sum| used == 0 || *sum <= self.total);
        self.used
            .try_update(Ordering::Relaxed, Ordering::Relaxed, step)
            .is_ok()
    }

    pub(crate) fn give(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    pub(crate) fn total(&self) -> usize {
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

    pub(crate) fn is_overdrawn_by(&self, id: u64) -> bool {
        self.overdrawn_by.load(Ordering::Relaxed) == id
    }

    fn reserve(&self, bytes: usize) -> bool {
        let step = |reserved: usize| Some(reserved + bytes).filter(|sum| *sum <= self.total);
        self.reserved
            .try_update(Ordering::Relaxed, Ordering::Relaxed, step)
            .is_ok()
    }

    fn end_overdraft(&self, id: u64) {
        let holder = &self.overdrawn_by;
        // Does nothing if another connection holds the overdraft.
        let _ = holder.compare_exchange(id, NOBODY, Ordering::Relaxed, Ordering::Relaxed);
    }
}

/// The connections of one core that have large frames.
#[derive(Debug, Default)]
pub(crate) struct FrameMemory {
    frames: BTreeMap<u64, Frame>,
    /// Connections that wait for memory, oldest frame first.
    waiting: BTreeMap<u64, (u64, AllocationRequest)>,
    /// Number of frames so far.
    count: u64,
}

#[derive(Debug)]
struct Frame {
    /// Sort key in [`FrameMemory::waiting`]: the frame's serial number, plus [`SLOW`] once it has been slow.
    age: u64,
    /// Bytes taken from the budget for this frame.
    held: usize,
    /// Its share of [`Budget::reserved`].
    reserved: usize,
    /// When the last memory was granted. `None` while the connection waits for memory, and after
    /// the frame is complete.
    receiving_since_ms: Option<u64>,
    /// Whether the frame seemed stalled and got some extra time.
    had_grace: bool,
    /// Total time spent waiting for memory. It extends the stall timeout, because the sender's TCP may have
    /// backed off for as long.
    waited_ms: u64,
}

/// A frame's pending request for memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AllocationRequest {
    /// Size of the next grant.
    pub(crate) bytes: usize,
    /// Total memory still needed to receive and parse the request.
    pub(crate) needed_bytes: usize,
    pub(crate) since_ms: u64,
}

/// The memory available to frames under a memory limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Headroom {
    pub(crate) shared_bytes: usize,
    /// For the one frame that exceeds the budget.
    pub(crate) priority_bytes: usize,
}

impl FrameMemory {
    /// Queues a connection's request. [`FrameMemory::next_grant`] grants it.
    pub(crate) fn enqueue(&mut self, id: u64, request: AllocationRequest, budget: &Budget) {
        // Give up the overdraft, so that it goes to the oldest waiting frame.
        budget.end_overdraft(id);
        let frame = self.frames.entry(id).or_insert_with(|| {
            self.count += 1;
            Frame {
                age: self.count,
                held: 0,
                reserved: 0,
                receiving_since_ms: None,
                had_grace: false,
                waited_ms: 0,
            }
        });
        frame.receiving_since_ms = None;
        frame.had_grace = false;
        let (_, known) = self.waiting.entry(frame.age).or_insert((id, request));
        *known = AllocationRequest {
            since_ms: known.since_ms,
            ..request
        };
    }

    /// The next connection that gets memory, and how much.
    pub(crate) fn next_grant(
        &mut self,
        headroom: Headroom,
        now_ms: u64,
        budget: &Budget,
    ) -> Option<(u64, usize)> {
        let mut waiting = self.waiting.iter();
        let (&age, &(id, request)) =
            waiting.find(|(_, (_, w))| w.needed_bytes <= headroom.priority_bytes)?;
        let is_taken = request.needed_bytes <= headroom.shared_bytes && budget.take(request.bytes);
        if !is_taken && !budget.overdraw(id, request.bytes) {
            return None;
        }
        self.waiting.remove(&age);
        if let Some(frame) = self.frames.get_mut(&id) {
            frame.held += request.bytes;
            frame.waited_ms += now_ms.saturating_sub(request.since_ms);
            frame.receiving_since_ms = Some(now_ms);
        }
        Some((id, request.bytes))
    }

    pub(crate) fn held_bytes(&self, id: u64) -> usize {
        self.frames.get(&id).map_or(0, |frame| frame.held)
    }

    /// The connections that wait, oldest frame first.
    pub(crate) fn requests(&self) -> impl Iterator<Item = (u64, AllocationRequest)> {
        self.waiting.values().copied()
    }

    /// Whether a connection that has just been granted memory may reserve a buffer for all `bytes` of its
    /// frame. If not, its buffer doubles as the bytes arrive, which copies them and touches more memory.
    pub(crate) fn may_reserve_all(&mut self, id: u64, bytes: usize, budget: &Budget) -> bool {
        let Some(frame) = self.frames.get_mut(&id) else {
            return false;
        };
        if frame.reserved == 0 && budget.reserve(bytes) {
            frame.reserved = bytes;
        }
        frame.reserved > 0
    }

    /// Shrinks a connection's grant to `bytes`. Pass `is_receiving = false` once its frame is complete. Returns
    /// whether memory was freed.
    pub(crate) fn keep(
        &mut self,
        id: u64,
        bytes: usize,
        is_receiving: bool,
        budget: &Budget,
    ) -> bool {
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

    /// Number of connections that wait for memory.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Connections whose frame has stopped arriving although they have memory for it. They should
    /// be closed. Call this regularly while a connection on any core waits for memory.
    pub(crate) fn stalled(&mut self, now_ms: u64, budget: &Budget, limits: &Limits) -> Vec<u64> {
        let mut stalled = Vec::new();
        for (id, frame) in &mut self.frames {
            let since_ms = frame.receiving_since_ms.unwrap_or(now_ms);
            let silent_ms = now_ms.saturating_sub(since_ms);
            if silent_ms >= limits.overdraft_ms {
                budget.end_overdraft(*id);
                frame.age |= SLOW;
            }
            if silent_ms < limits.stalled_frame_ms + frame.waited_ms {
                continue;
            }
            if frame.had_grace {
                stalled.push(*id);
            } else {
                (frame.had_grace, frame.waited_ms) = (true, 0);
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

    const AMPLE: Headroom = Headroom {
        shared_bytes: usize::MAX,
        priority_bytes: usize::MAX,
    };

    fn ask(memory: &mut FrameMemory, id: u64, bytes: usize, budget: &Budget) {
        let request = AllocationRequest {
            bytes,
            needed_bytes: bytes,
            since_ms: u64::MAX,
        };
        memory.enqueue(id, request, budget);
    }

    /// Connections 1 and 2 have used up the budget, half of it each, and want more.
    fn used_up(memory: &mut FrameMemory) -> Budget {
        let budget = Budget::new(100);
        for id in [1, 2] {
            ask(memory, id, 50, &budget);
            assert_eq!(memory.next_grant(AMPLE, 0, &budget), Some((id, 50)));
        }
        ask(memory, 2, 30, &budget);
        ask(memory, 1, 30, &budget);
        budget
    }

    #[test]
    fn the_oldest_frame_goes_on_beyond_the_budget() {
        let mut memory = FrameMemory::default();
        let budget = used_up(&mut memory);
        assert_eq!(memory.next_grant(AMPLE, 0, &budget), Some((1, 30)));
        assert_eq!(memory.next_grant(AMPLE, 0, &budget), None);
        ask(&mut memory, 1, 30, &budget);
        assert_eq!(memory.next_grant(AMPLE, 0, &budget), Some((1, 30)));
        assert_eq!((memory.waiting(), budget.used()), (1, 160));
        // Both frames are complete. The first request is then handled.
        assert!(!memory.keep(1, 110, false, &budget));
        assert_eq!(memory.next_grant(AMPLE, 0, &budget), None);
        assert!(memory.keep(1, 0, false, &budget));
        assert_eq!(memory.next_grant(AMPLE, 0, &budget), Some((2, 30)));
        assert!(memory.keep(2, 0, false, &budget));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn under_a_limit_only_a_frame_that_can_finish_goes_on() {
        let (mut memory, budget) = (FrameMemory::default(), Budget::new(1000));
        for (id, needed_bytes) in [(1, 300), (2, 200), (3, 200), (4, 100)] {
            let request = AllocationRequest {
                bytes: 50,
                needed_bytes,
                since_ms: 0,
            };
            memory.enqueue(id, request, &budget);
        }
        let headroom = Headroom {
            shared_bytes: 100,
            priority_bytes: 200,
        };
        assert_eq!(memory.next_grant(headroom, 0, &budget), Some((2, 50)));
        assert_eq!(memory.next_grant(headroom, 0, &budget), None);
    }

    #[test]
    fn a_frame_may_pause_for_as_long_as_it_has_waited() {
        let (mut memory, budget) = (FrameMemory::default(), Budget::new(100));
        let request = AllocationRequest {
            bytes: 50,
            needed_bytes: 50,
            since_ms: 0,
        };
        memory.enqueue(1, request, &budget);
        assert_eq!(memory.next_grant(AMPLE, 20_000, &budget), Some((1, 50)));
        let stalled =
            [49_000, 50_000, 50_500].map(|ms| memory.stalled(ms, &budget, &limits()).len());
        assert_eq!(stalled, [0, 0, 1]);
    }

    #[test]
    fn one_core_at_a_time_exceeds_the_budget() {
        let (mut one, mut other) = (FrameMemory::default(), FrameMemory::default());
        let budget = used_up(&mut one);
        ask(&mut other, 3, 30, &budget);
        assert_eq!(one.next_grant(AMPLE, 0, &budget), Some((1, 30)));
        assert_eq!(other.next_grant(AMPLE, 0, &budget), None);
        one.keep(1, 0, false, &budget);
        assert_eq!(other.next_grant(AMPLE, 0, &budget), Some((3, 30)));
    }

    #[test]
    fn a_stalled_frame_loses_its_overdraft_and_is_closed() {
        let mut memory = FrameMemory::default();
        let budget = used_up(&mut memory);
        assert_eq!(memory.next_grant(AMPLE, 0, &budget), Some((1, 30)));
        assert!(memory.stalled(999, &budget, &limits()).is_empty());
        assert_eq!(memory.next_grant(AMPLE, 999, &budget), None);
        assert!(memory.stalled(1000, &budget, &limits()).is_empty());
        assert_eq!(memory.next_grant(AMPLE, 1000, &budget), Some((2, 30)));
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
            assert_eq!(memory.next_grant(AMPLE, now_ms, &budget), Some((id, 30)));
            assert!(memory.stalled(now_ms + 1000, &budget, &limits()).is_empty());
        }
        for id in [1, 2, 3] {
            ask(&mut memory, id, 30, &budget);
        }
        assert_eq!(memory.next_grant(AMPLE, 2000, &budget), Some((3, 30)));
        memory.keep(3, 0, false, &budget);
        assert_eq!(memory.next_grant(AMPLE, 2000, &budget), Some((1, 30)));
    }

    #[test]
    fn incomplete_frames_reserve_no_more_than_the_budget() {
        let (mut memory, budget) = (FrameMemory::default(), Budget::new(100));
        for id in 1..=4 {
            ask(&mut memory, id, 10, &budget);
            assert_eq!(memory.next_grant(AMPLE, 0, &budget), Some((id, 10)));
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

    /// The frame's bytes arrived during a stall of the machine, and are still unread.
    #[test]
    fn frames_survive_a_stall_of_the_machine() {
        let mut memory = FrameMemory::default();
        let budget = used_up(&mut memory);
        assert_eq!(memory.next_grant(AMPLE, 0, &budget), Some((1, 30)));
        assert!(memory.stalled(60_000, &budget, &limits()).is_empty());
        ask(&mut memory, 1, 30, &budget);
        assert_eq!(memory.next_grant(AMPLE, 60_001, &budget), Some((2, 30)));
        memory.keep(2, 0, false, &budget);
        assert_eq!(memory.next_grant(AMPLE, 60_001, &budget), Some((1, 30)));
        assert!(memory.stalled(61_000, &budget, &limits()).is_empty());
    }
}
