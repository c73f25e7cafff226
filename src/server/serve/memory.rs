//! Memory that the connections of a core use. Memory for large frames must be granted first. All
//! other bytes are only counted; if there are too many, the connections that have kept theirs
//! longest are closed.

use std::rc::Rc;
use std::sync::atomic::Ordering;

use super::core::Core;
use super::link::{Link, Mail};
use crate::connection::{Connection, EndReason};

impl Core {
    /// Asks for memory for a large frame. Returns the bytes that are available at once. If that is
    /// 0, they are granted later by [`Mail::Granted`].
    pub(crate) fn ask_frame_memory(&self, id: u64, bytes: usize) -> usize {
        let budget = self.shared.budgets.large_frames();
        self.frame_memory.borrow_mut().ask(id, bytes, budget);
        self.grant_frame_memory(Some(id))
    }

    /// Whether a connection may allocate the buffer for all `bytes` of its large frame at once.
    pub(crate) fn may_reserve_whole_frame(&self, id: u64, bytes: usize) -> bool {
        let budget = self.shared.budgets.large_frames();
        let mut memory = self.frame_memory.borrow_mut();
        memory.may_reserve_all(id, bytes, budget)
    }

    /// Reduces the memory that a connection has for large frames to `bytes`.
    pub(crate) fn keep_frame_memory(&self, id: u64, bytes: usize, is_receiving: bool) {
        let budget = self.shared.budgets.large_frames();
        let mut memory = self.frame_memory.borrow_mut();
        if memory.keep(id, bytes, is_receiving, budget) {
            self.note_waiting(memory.waiting());
            self.shared.frame_memory_freed();
        }
    }

    /// Grants free memory to the waiting connections. The connection `asking` gets its part as the
    /// return value, the others get a message.
    pub(crate) fn grant_frame_memory(&self, asking: Option<u64>) -> usize {
        let budget = self.shared.budgets.large_frames();
        let now_ms = self.now().mono_ms;
        let mut memory = self.frame_memory.borrow_mut();
        let mut granted = 0;
        while let Some((id, bytes)) = memory.next_grant(now_ms, budget) {
            if asking == Some(id) {
                granted = bytes;
            } else {
                self.send(id, Mail::Granted(bytes));
            }
        }
        self.note_waiting(memory.waiting());
        granted
    }

    /// If large frames wait for memory, closes connections whose own large frame has stopped
    /// arriving.
    pub(crate) fn close_stalled_frames(&self) {
        if !self.shared.is_frame_memory_short() {
            return;
        }
        let (budget, limits) = (self.shared.budgets.large_frames(), &self.shared.limits);
        let now_ms = self.now().mono_ms;
        let stalled = self
            .frame_memory
            .borrow_mut()
            .stalled(now_ms, budget, limits);
        for id in stalled {
            self.send(id, Mail::Close(EndReason::StalledFrame));
        }
        self.grant_frame_memory(None);
    }

    fn note_waiting(&self, waiting: usize) {
        let waiters = &self.own_shared().frames_waiting;
        waiters.store(waiting, Ordering::Relaxed);
    }

    /// Counts the bytes that a connection buffers until its next turn. Its transport and its
    /// stream buffer `wrapped_bytes` more.
    pub(crate) fn count_buffered_bytes(
        &self,
        link: &Link,
        connection: &Connection,
        wrapped_bytes: usize,
        now_ms: u64,
    ) {
        let total = &self.own_shared().kept_bytes;
        let has_bodies = self
            .bodies
            .hold(total, &link.bodies, connection.shared_bodies());
        let bytes = connection.kept_bytes() + wrapped_bytes;
        let keeps = (bytes > 0 || has_bodies).then_some(bytes);
        let before = link.kept.get();
        if keeps == before.map(|(_, bytes)| bytes) {
            return;
        }
        total.fetch_add(bytes, Ordering::Relaxed);
        total.fetch_sub(before.map_or(0, |(_, bytes)| bytes), Ordering::Relaxed);
        let since = before.map_or(now_ms, |(since, _)| since);
        link.kept.set(keeps.map(|bytes| (since, bytes)));
    }

    /// Stops counting the bytes of a connection that has ended or is being closed.
    pub(crate) fn release_buffered_bytes(&self, link: &Link) {
        let total = &self.own_shared().kept_bytes;
        self.bodies.release(total, &link.bodies);
        let kept = link.kept.take().map_or(0, |(_, bytes)| bytes);
        total.fetch_sub(kept, Ordering::Relaxed);
    }

    /// If all connections together keep too many bytes, closes those that have kept theirs longest.
    /// Each core does this for its own connections, and only while it has more than its share. So
    /// at least one core can act, and cores with little to free are spared. A closed connection
    /// stops counting at once, so the cores together close no more than necessary.
    pub(crate) fn evict_over_budget(&self) {
        let shared = &self.shared;
        let limit = shared.limits.kept_total_bytes;
        let part = limit / shared.cores.len();
        let own = &self.own_shared().kept_bytes;
        let is_too_much = || shared.kept_bytes() > limit && own.load(Ordering::Relaxed) > part;
        if !is_too_much() {
            return;
        }
        let mut keeping: Vec<(u64, Rc<Link>)> = Vec::new();
        self.each_link(|link| {
            keeping.extend(
                link.kept
                    .get()
                    .map(|(since_ms, _)| (since_ms, Rc::clone(link))),
            );
        });
        keeping.sort_by_key(|(since_ms, _)| *since_ms);
        for (_, link) in keeping {
            if !is_too_much() {
                break;
            }
            self.release_buffered_bytes(&link);
            link.send(Mail::Close(EndReason::Memory));
        }
    }
}
