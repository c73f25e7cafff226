//! Decides when a long response may begin: a broker list (106), a list of topics, or a route for which
//! there was no memory.
//!
//! Such a response gets its turn when the core has nothing more important to do, the network has no
//! backlog, and its memory is reserved. Whichever of these is missing, only its wait decides about a
//! refusal.

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::core::Core;
use super::job_queue::Patience;
use super::link::{Mail, Reservation};
use super::tuning::{
    CHECKS_PER_TURN, REFUSALS_PER_CHECK, ROOM_CHECK, SHEDDING_CHECKS_PER_TURN,
    SHEDDING_PATIENCE_MS, STARVED_MS,
};
use crate::rt;
use crate::server::shared::overload::Resource;

/// The gate at the front of one queue.
pub(super) struct Gate<'a> {
    patience: &'a Patience,
    /// Checks of the sockets that have found other work since the last turn.
    busy_checks: u32,
}

impl<'a> Gate<'a> {
    pub(super) fn new(patience: &'a Patience) -> Self {
        Self {
            patience,
            busy_checks: 0,
        }
    }

    /// Waits for the turn of a response that was queued at `since_ms`, and needs `own_bytes` of memory
    /// beside its shared parts. Returns `None` if the request must be refused.
    pub(super) async fn admit(
        &mut self,
        core: &Core,
        since_ms: u64,
        own_bytes: usize,
    ) -> Option<Reservation> {
        let (shared, patience) = (&core.shared, self.patience);
        let mut has_paused = false;
        loop {
            let now_ms = shared.clock.mono_ms();
            if patience.is_late(since_ms, now_ms) {
                shared
                    .overload
                    .note_shed(patience.note_refusal(now_ms), now_ms);
                return None;
            }
            // Pauses alone must not get a lone request refused on a busy host.
            let may_pause = !has_paused || patience.is_shedding(now_ms);
            if may_pause && let pause_ms @ 1.. = shared.overload.turns_paused_ms(now_ms) {
                has_paused = true;
                rt::sleep(Duration::from_millis(pause_ms)).await;
                continue;
            }
            let most_checks = match patience.is_shedding(now_ms) {
                true => SHEDDING_CHECKS_PER_TURN,
                false => CHECKS_PER_TURN,
            };
            if core.jobs.handshakes.len() > 0 && self.busy_checks < most_checks {
                // Reads wait behind these, and their thread runs only while the core sleeps.
                self.busy_checks += 1;
                rt::sleep(ROOM_CHECK).await;
                continue;
            }
            if rt::has_other_work() && self.busy_checks < most_checks {
                self.busy_checks += 1;
                core.yield_to_reads().await;
                continue;
            }
            if core.shares_its_cpu() {
                // The reads of the other core would wait for a whole time slice of lists.
                std::thread::yield_now();
            }
            if shared.backlog.is_long() {
                patience.note_blocked(Resource::Network, now_ms);
            } else if let Some(memory) = Reservation::for_response(shared, own_bytes, now_ms) {
                self.busy_checks = 0;
                patience.note_turn(now_ms);
                return Some(memory);
            } else {
                patience.note_blocked(Resource::Memory, now_ms);
                // Some connections still count bytes that their peers have acknowledged by now.
                core.wake_overdue(now_ms).await;
            }
            rt::sleep(ROOM_CHECK).await;
        }
    }
}

impl Core {
    /// Gives the deferred reads of the connections their turns, oldest first.
    pub(super) async fn give_turns(self: Rc<Self>) {
        let mut gate = Gate::new(&self.jobs.patience);
        for count in (0..REFUSALS_PER_CHECK).cycle() {
            let (connection, wanted) = self.jobs.turns.next().await;
            let memory = gate.admit(&self, wanted.since_ms, wanted.bytes).await;
            let must_yield = memory.is_some() || count == 0;
            connection.send(Mail::Turn(memory));
            if must_yield {
                self.yield_to_reads().await;
            }
        }
    }

    /// Waits for the next check of the sockets, which is due within a millisecond. If it comes much later,
    /// the kernel has taken the CPU away. Cores may share that CPU or its quota, so a list on any of
    /// them would delay the reads of this one.
    async fn yield_to_reads(&self) {
        let began_ms = self.shared.clock.mono_ms();
        rt::yield_to_io().await;
        let now_ms = self.shared.clock.mono_ms();
        if now_ms >= began_ms + STARVED_MS {
            let pause_ms = (2 * (now_ms - began_ms)).min(SHEDDING_PATIENCE_MS);
            self.shared.overload.pause_turns(now_ms + pause_ms);
        }
    }

    /// Whether another core has last given a turn on the CPU on which this one runs.
    fn shares_its_cpu(&self) -> bool {
        let cpu = rustix::thread::sched_getcpu();
        self.own_shared().last_cpu.store(cpu, Relaxed);
        let cores = self.shared.cores.iter();
        cores
            .filter(|core| core.last_cpu.load(Relaxed) == cpu)
            .count()
            > 1
    }

    /// Whether a deferred read is refused without a wait, which would only cost more.
    pub(super) fn refuses_early(&self, now_ms: u64) -> bool {
        let patience = &self.jobs.patience;
        let will_be_late = patience.will_be_late(self.jobs.turns.len(), now_ms);
        if will_be_late {
            self.shared
                .overload
                .note_shed(patience.note_refusal(now_ms), now_ms);
        }
        will_be_late
    }
}
