//! Memory that the connections of a core use: grants for large frames, and their bytes in the budget of
//! [`Buffers`](crate::server::shared::buffers::Buffers). Only a peer that holds others up loses its
//! connection for memory.

use std::rc::Rc;
use std::sync::atomic::Ordering;

use super::core::{Core, Wait};
use super::link::{Link, Mail};
use super::tuning::{HOARDING_MS, TURN_PATIENCE_MS};
use crate::connection::EndReason;
use crate::server::shared::overload::Resource;

impl Core {
    /// Asks for memory for a large frame. Returns the bytes that are available at once. If that is
    /// 0, they are granted later by [`Mail::Granted`].
    pub(crate) fn ask_frame_memory(&self, id: u64, bytes: usize, missing: usize) -> usize {
        let budget = self.shared.budgets.large_frames();
        self.frame_memory
            .borrow_mut()
            .ask_for_part(id, bytes, missing, budget);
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
        let since = self.waiting_since_ms(Wait::FrameMemory);
        since.set((waiting > 0).then(|| since.get().unwrap_or_else(|| self.now().mono_ms)));
    }

    /// Stops counting the bytes of a connection that has ended or is being closed.
    pub(crate) fn release_buffered_bytes(&self, link: &Link) {
        let buffers = &self.shared.buffers;
        self.bodies.release(buffers, &link.bodies);
        buffers.update(link.buffered_bytes.take(), 0);
        link.hoarding_since_ms.set(None);
    }

    /// While others wait for buffers, closes the connections whose peers have hoarded theirs longest. A
    /// closed connection stops counting at once, so the cores together close no more than necessary.
    pub(crate) fn evict_hoarders(&self, now_ms: u64) {
        let is_contended = || self.shared.buffers.is_contended(now_ms - TURN_PATIENCE_MS);
        if !is_contended() {
            return;
        }
        let mut hoarders: Vec<Rc<Link>> = Vec::new();
        self.each_link(|link| {
            let is_old = |since_ms: u64| now_ms >= since_ms + HOARDING_MS;
            if link.hoarding_since_ms.get().is_some_and(is_old) {
                hoarders.push(Rc::clone(link));
            }
        });
        hoarders.sort_by_key(|link| link.hoarding_since_ms.get());
        for link in hoarders.iter().take_while(|_| is_contended()) {
            self.shared.overload.note_shed(Resource::Memory, now_ms);
            self.release_buffered_bytes(link);
            link.send(Mail::Close(EndReason::Memory));
        }
    }
}
