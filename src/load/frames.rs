//! Grants memory to the large frames of a core, and refuses those that cannot fit.
//!
//! Under a limit, a frame gets its next step only while its whole rest and its parsed form would fit. So the
//! frame that got memory last can always be completed, and incomplete frames never block each other.

use std::cell::{Cell, RefCell};
use std::sync::atomic::Ordering::Relaxed;

use super::memory::Need;
use super::overload::Resource;
use super::tuning::HOARDING_MS;
use super::{Admission, Meter, Order, Pressure, Socket};
use crate::connection::memory::{FrameMemory, Room, Wish};
use crate::connection::{Connection, EndReason};
use crate::route::table::stall::STALL_MS;

#[derive(Debug, Default)]
pub(super) struct Frames {
    memory: RefCell<FrameMemory>,
    /// The number of waiting frames that [`Load`](super::Load) knows of.
    waiting: Cell<usize>,
    /// Since when at least one has been waiting.
    waiting_since_ms: Cell<u64>,
}

impl Admission {
    /// Asks for `bytes` more for the frame or the TLS record that is arriving. Call [`Self::grant_frames`] next.
    pub fn ask_for_frame(
        &self,
        meter: &Meter,
        connection: &Connection,
        socket: &impl Socket,
        bytes: usize,
        now_ms: u64,
    ) {
        // Without its header a frame could not be refused, so that much is always read.
        let limits = self.load.limits(Pressure::None);
        let whole_bytes = connection.refusable_bytes(limits).unwrap_or(0);
        let rest_bytes = connection.missing_bytes().filter(|_| whole_bytes > 0);
        let counted_bytes = self.arriving_bytes(connection, socket);
        let wish = Wish {
            bytes,
            needed_bytes: (rest_bytes.unwrap_or(bytes) + whole_bytes).saturating_sub(counted_bytes),
            since_ms: now_ms,
        };
        let mut memory = self.frames.memory.borrow_mut();
        memory.ask_within_limit(meter.id, wish, &self.load.budgets.frames);
    }

    /// Grants free memory to the waiting frames.
    pub fn grant_frames(&self, now_ms: u64, order: &mut impl FnMut(u64, Order)) {
        let (load, mut memory) = (&self.load, self.frames.memory.borrow_mut());
        let room = || Room {
            for_all_bytes: load.room(Need::Frames),
            for_one_bytes: load.room_for_one(),
        };
        while let Some((id, bytes)) = memory.next_grant_in(room(), now_ms, &load.budgets.frames) {
            load.note_spent(bytes);
            load.granted_ms.store(now_ms, Relaxed);
            order(id, Order::Grant(bytes));
        }
        self.count_waiting(memory.waiting(), now_ms);
    }

    /// Carries out [`Order::Grant`].
    pub fn grant(
        &self,
        meter: &Meter,
        connection: &mut Connection,
        socket: &impl Socket,
        bytes: usize,
    ) {
        connection.grant(bytes);
        let Some(frame) = connection.large_frame() else {
            return;
        };
        let (load, total_bytes) = (&self.load, frame.total_bytes());
        load.size_window(meter, socket, frame.granted_bytes(), total_bytes);
        let mut memory = self.frames.memory.borrow_mut();
        // Growing a buffer copies it, and a memory limit may have no room for both copies.
        if load.limit_bytes().is_some()
            || memory.may_reserve_all(meter.id, total_bytes, &load.budgets.frames)
        {
            frame.reserve_all();
        }
    }

    /// The part of an arriving frame that its socket can take without a read, if that is charged.
    #[inline]
    pub(super) fn arriving_bytes(&self, connection: &Connection, socket: &impl Socket) -> usize {
        match connection.missing_bytes() {
            Some(bytes) if self.load.charges_sockets() => bytes.min(socket.receive_buffer_bytes()),
            _ => 0,
        }
    }

    /// Reduces the memory of a connection's frame to `bytes`. Returns whether another frame can use the rest.
    #[inline]
    pub(super) fn shrink_frame(
        &self,
        meter: &Meter,
        bytes: usize,
        is_arriving: bool,
        now_ms: u64,
    ) -> bool {
        let mut memory = self.frames.memory.borrow_mut();
        let has_freed = memory.keep(meter.id, bytes, is_arriving, &self.load.budgets.frames);
        self.count_waiting(memory.waiting(), now_ms);
        has_freed && self.load.has_waiting_frames()
    }

    #[inline]
    fn count_waiting(&self, waiting: usize, now_ms: u64) {
        let before = self.frames.waiting.replace(waiting);
        if waiting != before {
            let change = waiting.wrapping_sub(before);
            self.load.waiting_frames.fetch_add(change, Relaxed);
            if before == 0 {
                self.frames.waiting_since_ms.set(now_ms);
            }
        }
    }

    /// The most connections that leave room for each waiting frame, unless it cannot fit in any case.
    pub(super) fn room_for_frames(&self) -> usize {
        let memory = self.frames.memory.borrow();
        let beside = |(_, wish): (u64, Wish)| self.load.connections_beside(wish.needed_bytes);
        memory
            .wishes()
            .filter_map(beside)
            .min()
            .unwrap_or(usize::MAX)
    }

    /// Closes the connections whose frames have stopped arriving while others wait, and refuses the frames
    /// for which that has made no room.
    pub(super) fn sweep_frames(
        &self,
        is_on_time: bool,
        now_ms: u64,
        order: &mut impl FnMut(u64, Order),
    ) {
        let (load, frames) = (&self.load, &self.frames);
        if frames.waiting.get() > 0 && now_ms > frames.waiting_since_ms.get() + STALL_MS {
            load.overload.note_behind(Resource::Memory, now_ms);
        }
        if is_on_time && load.has_waiting_frames() {
            let (mut memory, limits) = (frames.memory.borrow_mut(), load.limits(Pressure::None));
            for id in memory.stalled(now_ms, &load.budgets.frames, limits) {
                order(id, Order::Close(EndReason::StalledFrame));
            }
            // Other frames free their memory when they are complete, or are closed as stalled.
            let stalled_ms = limits.stalled_frame_ms + 2 * limits.grace_ms;
            let room = match now_ms < load.granted_ms.load(Relaxed) + stalled_ms {
                true => load.room_at_best().max(load.room_for_one()),
                false => load.room_for_one(),
            };
            for (id, wish) in memory.wishes() {
                if wish.needed_bytes > room && now_ms >= wish.since_ms + HOARDING_MS {
                    order(id, Order::RefuseFrame);
                }
            }
        }
        self.grant_frames(now_ms, order);
    }
}
