//! Decides when a long response may begin: a broker list (106), a list of topics, or a route for which
//! there was no memory.
//!
//! Such a response gets its turn when the core has nothing more important to do, the network has no
//! backlog, and its memory is reserved. Whichever of these is missing, only the time in the queue
//! decides about a refusal. As in CoDel, a burst may wait for long, but a standing queue is kept short.

use std::rc::Rc;

use super::core::Core;
use super::link::{Mail, Reservation};
use super::tuning::{CHECKS_PER_TURN, ROOM_CHECK, SHEDDING_PATIENCE_MS, TURN_PATIENCE_MS};
use crate::rt;
use crate::server::shared::overload::Resource;

/// The gate at the front of one queue.
#[derive(Default)]
pub(super) struct Gate {
    refused_ms: Option<u64>,
    /// Checks of the sockets that have found other work since the last turn.
    busy_checks: u32,
    /// The last resource other than the CPU for which the queue has waited, and when.
    blocked: Option<(Resource, u64)>,
}

impl Gate {
    /// Waits for the turn of a response that was queued at `since_ms`, and needs `own_bytes` of memory
    /// beside its shared parts. Returns `None` if the request must be refused.
    pub(super) async fn admit(
        &mut self,
        core: &Core,
        since_ms: u64,
        own_bytes: usize,
    ) -> Option<Reservation> {
        let shared = &core.shared;
        loop {
            let now_ms = shared.clock.mono_ms();
            if let Some(resource) = self.refuse_if_late(since_ms, now_ms) {
                shared.overload.note_shed(resource, now_ms);
                return None;
            }
            if rt::has_other_work() && self.busy_checks < CHECKS_PER_TURN {
                self.busy_checks += 1;
                rt::yield_to_io().await;
                continue;
            }
            let resource = if shared.backlog.is_long() {
                Resource::Network
            } else if let Some(memory) = Reservation::for_response(shared, own_bytes, now_ms) {
                self.busy_checks = 0;
                return Some(memory);
            } else {
                // Some connections still count bytes that their peers have acknowledged by now.
                core.wake_overdue(now_ms).await;
                Resource::Memory
            };
            self.blocked = Some((resource, now_ms));
            rt::sleep(ROOM_CHECK).await;
        }
    }

    /// Returns the resource to blame if a response has waited too long.
    fn refuse_if_late(&mut self, since_ms: u64, now_ms: u64) -> Option<Resource> {
        let patience_ms = match self.refused_ms {
            Some(refused_ms) if now_ms < refused_ms + TURN_PATIENCE_MS => SHEDDING_PATIENCE_MS,
            _ => TURN_PATIENCE_MS,
        };
        if now_ms < since_ms + patience_ms {
            return None;
        }
        self.refused_ms = Some(now_ms);
        let blocked = self.blocked.filter(|(_, at_ms)| *at_ms >= since_ms);
        Some(blocked.map_or(Resource::Cpu, |(resource, _)| resource))
    }
}

impl Core {
    /// Gives the deferred reads of the connections their turns, oldest first.
    pub(super) async fn give_turns(self: Rc<Self>) {
        let mut gate = Gate::default();
        loop {
            let (connection, wanted) = self.jobs.turns.next().await;
            let memory = gate.admit(&self, wanted.since_ms, wanted.bytes).await;
            let is_admitted = memory.is_some();
            connection.send(Mail::Turn(memory));
            match is_admitted {
                true => rt::yield_to_io().await,
                false => rt::yield_if_needed().await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_may_wait_but_a_standing_queue_may_not() {
        let mut gate = Gate::default();
        assert_eq!(gate.refuse_if_late(0, 999), None);
        assert_eq!(gate.refuse_if_late(0, 1000), Some(Resource::Cpu));
        gate.blocked = Some((Resource::Network, 1550));
        assert_eq!(gate.refuse_if_late(1500, 1599), None);
        assert_eq!(gate.refuse_if_late(1500, 1600), Some(Resource::Network));
        assert_eq!(gate.refuse_if_late(2000, 2600), None);
        assert_eq!(gate.refuse_if_late(2000, 3000), Some(Resource::Cpu));
    }
}
