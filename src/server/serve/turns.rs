//! Decides when a long response may begin: a broker list (106), a list of topics, or a route for which
//! there was no memory.
//!
//! Such a response gets its turn when the core has nothing more important to do, the network has no
//! backlog, and its memory is reserved. It is refused when it has waited too long, whatever it has
//! waited for. Until refusals begin, deferred reads also get a share of a busy core, in rounds.

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::core::Core;
use super::job_queue::Patience;
use super::link::{Mail, Reservation};
use super::tuning::{
    CHECKS_PER_TURN, REFUSALS_PER_CHECK, ROOM_CHECK, SHEDDING_CHECKS_PER_TURN,
    SHEDDING_PATIENCE_MS, STARVED_MS, TURNS_PER_ROUND,
};
use crate::rt::{self, Queue};
use crate::server::shared::overload::Resource;

/// The gate at the front of one queue.
pub(super) struct Gate<'a> {
    patience: &'a Patience,
    /// How often the gate has given way to other work since the last turn.
    busy_checks: u32,
    /// Whether the response at the front has waited for a pause of all cores.
    has_paused: bool,
    /// When the next round may begin. `None` if the queue has no share of a busy core.
    next_round_us: Option<u64>,
}

/// The work that needs the CPU more urgently than a long response.
#[derive(Clone, Copy, Default)]
struct Rivals {
    /// The rest of the pause that a starved core has asked for.
    paused_ms: u64,
    has_handshakes: bool,
    has_tasks: bool,
}

impl Rivals {
    fn are_waiting(self) -> bool {
        self.has_handshakes || self.has_tasks
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Wait {
    Sleep(Duration),
    Yield,
}

impl<'a> Gate<'a> {
    pub(super) fn new(patience: &'a Patience) -> Self {
        Self {
            patience,
            busy_checks: 0,
            has_paused: false,
            next_round_us: None,
        }
    }

    fn with_rounds(patience: &'a Patience) -> Self {
        Self {
            next_round_us: Some(0),
            ..Self::new(patience)
        }
    }

    /// Whether turns go ahead of the waiting rivals now.
    fn is_round_due(&self, rivals: Rivals, now_us: u64) -> bool {
        rivals.are_waiting()
            && self.next_round_us.is_some_and(|next_us| now_us >= next_us)
            && !self.patience.is_shedding(now_us / 1000)
    }

    /// Leaves other work as much time as the round has taken.
    fn end_round(&mut self, began_us: u64, now_us: u64) {
        self.next_round_us = Some(now_us + (now_us - began_us).min(SHEDDING_PATIENCE_MS * 1000));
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
        self.has_paused = false;
        loop {
            let now_us = shared.clock.mono_us();
            let now_ms = now_us / 1000;
            if patience.is_late(since_ms, now_ms) {
                shared
                    .overload
                    .note_shed(patience.note_refusal(now_ms), now_ms);
                return None;
            }
            if let Some(wait) = self.give_way(core.rivals(now_ms), now_us) {
                match wait {
                    Wait::Sleep(duration) => rt::sleep(duration).await,
                    Wait::Yield => core.yield_to_reads().await,
                }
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

    /// How to wait for the rivals, or `None` if the response may have the CPU now.
    fn give_way(&mut self, rivals: Rivals, now_us: u64) -> Option<Wait> {
        let is_shedding = self.patience.is_shedding(now_us / 1000);
        // A lone request pauses only once. Otherwise a busy host would get it refused.
        if rivals.paused_ms > 0 && (is_shedding || !self.has_paused) {
            self.has_paused = true;
            return Some(Wait::Sleep(Duration::from_millis(rivals.paused_ms)));
        }
        let most_checks = match is_shedding {
            true => SHEDDING_CHECKS_PER_TURN,
            false => CHECKS_PER_TURN,
        };
        if !rivals.are_waiting()
            || self.busy_checks >= most_checks
            || self.is_round_due(rivals, now_us)
        {
            return None;
        }
        self.busy_checks += 1;
        Some(match rivals.has_handshakes {
            // Reads wait behind handshakes, whose thread runs only while the core sleeps.
            true => Wait::Sleep(ROOM_CHECK),
            false => Wait::Yield,
        })
    }
}

impl Core {
    /// Gives the deferred reads of the connections their turns, oldest first.
    pub(super) async fn give_turns(self: Rc<Self>) {
        let mut gate = Gate::with_rounds(&self.jobs.patience);
        for count in (0..REFUSALS_PER_CHECK).cycle() {
            let (connection, wanted) = self.jobs.turns.next().await;
            let memory = gate.admit(&self, wanted.since_ms, wanted.bytes).await;
            let must_yield = memory.is_some() || count == 0;
            let now_us = self.shared.clock.mono_us();
            let is_round = gate.is_round_due(self.rivals(now_us / 1000), now_us);
            connection.send(Mail::Turn(memory));
            if is_round {
                self.finish_round(&mut gate).await;
                gate.end_round(now_us, self.shared.clock.mono_us());
            } else if must_yield {
                self.yield_to_reads().await;
            }
        }
    }

    /// Gives the turns of a round after its first one, and waits until the connections have used them.
    async fn finish_round(&self, gate: &mut Gate<'_>) {
        for (connection, wanted) in (1..TURNS_PER_ROUND).map_while(|_| self.jobs.turns.pop()) {
            let memory = gate.admit(self, wanted.since_ms, wanted.bytes).await;
            connection.send(Mail::Turn(memory));
        }
        // The connections are ahead of this task in their queue, and their sends leave with the next check.
        rt::move_to(Queue::Default);
        rt::yield_now().await;
        rt::move_to(Queue::Urgent);
        self.yield_to_reads().await;
    }

    fn rivals(&self, now_ms: u64) -> Rivals {
        Rivals {
            paused_ms: self.shared.overload.turns_paused_ms(now_ms),
            has_handshakes: self.jobs.handshakes.len() > 0,
            has_tasks: rt::has_other_work(),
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

#[cfg(test)]
mod tests {
    use super::*;

    const ENDLESS: usize = 1000;

    /// The first wait and the number of waits, without and with recent refusals.
    fn waits(rivals: Rivals) -> (Option<Wait>, [usize; 2]) {
        let (calm, shedding) = (Patience::default(), Patience::default());
        shedding.note_refusal(0);
        let counts = [&calm, &shedding]
            .map(Gate::new)
            .map(|mut gate| (0..ENDLESS).map_while(|_| gate.give_way(rivals, 0)).count());
        (Gate::new(&calm).give_way(rivals, 0), counts)
    }

    #[test]
    fn reads_and_handshakes_go_first_but_starve_no_list() {
        let mut rivals = Rivals::default();
        assert_eq!(waits(rivals), (None, [0, 0]));
        let limits = [CHECKS_PER_TURN, SHEDDING_CHECKS_PER_TURN].map(|checks| checks as usize);
        rivals.has_tasks = true;
        assert_eq!(waits(rivals), (Some(Wait::Yield), limits));
        rivals.has_handshakes = true;
        assert_eq!(waits(rivals), (Some(Wait::Sleep(ROOM_CHECK)), limits));
    }

    #[test]
    fn rounds_take_half_of_a_busy_core_until_refusals_begin() {
        let patience = Patience::default();
        let mut gate = Gate::with_rounds(&patience);
        let tasks = Rivals {
            has_tasks: true,
            ..Rivals::default()
        };
        assert_eq!(gate.give_way(tasks, 1000), None);
        gate.end_round(1000, 3000);
        assert_eq!(gate.give_way(tasks, 4999), Some(Wait::Yield));
        assert_eq!(gate.give_way(tasks, 5000), None);
        let handshakes = Rivals {
            has_handshakes: true,
            ..Rivals::default()
        };
        assert_eq!(gate.give_way(handshakes, 5000), None);
        patience.note_refusal(5);
        assert_eq!(gate.give_way(tasks, 5000), Some(Wait::Yield));
    }

    #[test]
    fn a_starved_core_delays_a_lone_list_only_once() {
        let rivals = Rivals {
            paused_ms: 30,
            ..Rivals::default()
        };
        let pause = Wait::Sleep(Duration::from_millis(30));
        assert_eq!(waits(rivals), (Some(pause), [1, ENDLESS]));
    }
}
