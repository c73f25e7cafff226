//! Gives long responses their turns, when [`Admission`](crate::load::Admission) allows that.

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::core::Core;
use super::link::Mail;
use super::tuning::RETRY;
use crate::load::tuning::TURNS_PER_ROUND;
use crate::load::{Class, Decision, Reservation, Rivals, WantedTurn};
use crate::rt::{self, Queue};

impl Core {
    /// Waits for the turn of a response. Returns `None` if the request must be refused.
    pub(super) async fn admit(&self, wanted: WantedTurn) -> Option<Reservation> {
        loop {
            let now_us = self.shared.clock.mono_us();
            match self.admission.poll_turn(wanted, self.rivals(), now_us) {
                Decision::Grant(memory) => {
                    if wanted.class != Class::Route && self.shares_its_cpu() {
                        // The reads of the other core would wait for a whole time slice of lists.
                        std::thread::yield_now();
                    }
                    return Some(memory);
                }
                Decision::Refuse => return None,
                Decision::Yield => self.yield_to_reads().await,
                Decision::Sleep(ms) => rt::sleep(Duration::from_millis(ms)).await,
                Decision::AwaitMemory => {
                    self.wake_overdue(now_us / 1000);
                    rt::sleep(RETRY).await;
                }
            }
        }
    }

    /// Gives the deferred routes their turns, oldest first.
    pub(super) async fn give_route_turns(self: Rc<Self>) {
        for count in (0..TURNS_PER_ROUND).cycle() {
            let (connection, wanted) = self.jobs.routes.next().await;
            connection.send(Mail::Turn(self.admit(wanted).await));
            if count == 0 {
                rt::yield_to_io().await;
            }
        }
    }

    /// The same for broker lists. A long queue is refused in parts, so that reads overtake that too.
    pub(super) async fn give_list_turns(self: Rc<Self>) {
        for count in (0..TURNS_PER_ROUND).cycle() {
            let (connection, wanted) = self.jobs.broker_lists.next().await;
            let memory = self.admit(wanted).await;
            let must_yield = memory.is_some() || count == 0;
            let now_us = self.shared.clock.mono_us();
            let is_round = self.admission.is_round_due(self.rivals(), now_us);
            connection.send(Mail::Turn(memory));
            if is_round {
                self.finish_round().await;
                (self.admission).end_round(now_us, self.shared.clock.mono_us());
            } else if must_yield {
                self.yield_to_reads().await;
            }
        }
    }

    /// Gives the turns of a round after its first one, and waits until the connections have used them.
    async fn finish_round(&self) {
        let queue = &self.jobs.broker_lists;
        for (connection, wanted) in (1..TURNS_PER_ROUND).map_while(|_| queue.pop()) {
            connection.send(Mail::Turn(self.admit(wanted).await));
        }
        // The connections are ahead of this task in their queue, and their sends leave with the next check.
        rt::move_to(Queue::Default);
        rt::yield_now().await;
        rt::move_to(Queue::Urgent);
        self.yield_to_reads().await;
    }

    fn rivals(&self) -> Rivals {
        Rivals {
            has_handshakes: self.jobs.handshakes.len() > 0,
            has_tasks: rt::has_other_work(),
        }
    }

    async fn yield_to_reads(&self) {
        let began_ms = self.shared.clock.mono_ms();
        rt::yield_to_io().await;
        (self.admission).note_yield(began_ms, self.shared.clock.mono_ms());
    }

    /// Whether another core has last given a turn on the CPU on which this one runs.
    fn shares_its_cpu(&self) -> bool {
        let cpu = rustix::thread::sched_getcpu();
        self.own_shared().last_cpu.store(cpu, Relaxed);
        let cores = self.shared.cores.iter();
        let here = cores.filter(|core| core.last_cpu.load(Relaxed) == cpu);
        here.count() > 1
    }
}
