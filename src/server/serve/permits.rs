//! Tasks that issue permits for large responses. A connection must get a permit from
//! [`Admission`] before it builds such a response. The tasks yield between permits to
//! give small requests priority.

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::core::Core;
use super::link::Mail;
use super::tuning::RETRY;
use crate::load::tuning::PERMITS_PER_BATCH;
use crate::load::{Admission, Class, Decision, Reservation, Rivals, WantedTurn};
use crate::rt::{self, Queue};

impl Core {
    /// Waits for permission to build a large response, and returns the memory reserved for it. Returns `None`
    /// if the request must be refused.
    pub(super) async fn admit(&self, wanted: WantedTurn) -> Option<Reservation> {
        loop {
            let now_us = self.shared.clock.mono_us();
            match self
                .admission
                .poll_turn(wanted, self.pending_work(), now_us)
            {
                Decision::Grant(memory) => {
                    if wanted.class != Class::Route && self.shares_its_cpu() {
                        // Another core's thread runs on this CPU, so let it go first. Its route reads would
                        // otherwise wait until this thread's time slice ends.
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

    /// Admits or refuses the route requests that were deferred for lack of memory, oldest first.
    pub(super) async fn issue_route_permits(self: Rc<Self>) {
        for count in (0..PERMITS_PER_BATCH).cycle() {
            let (connection, wanted) = self.jobs.routes.next().await;
            connection.send(Mail::Permit(self.admit(wanted).await));
            if count == 0 {
                rt::yield_to_io().await;
            }
        }
    }

    /// Admits or refuses the queued broker list requests, oldest first. Yields regularly to avoid starving
    /// route reads.
    pub(super) async fn issue_list_permits(self: Rc<Self>) {
        for count in (0..PERMITS_PER_BATCH).cycle() {
            let (connection, wanted) = self.jobs.broker_lists.next().await;
            let memory = self.admit(wanted).await;
            let is_granted = memory.is_some();
            let now_us = self.shared.clock.mono_us();
            let is_batch = self.admission.is_batch_due(self.pending_work(), now_us);
            connection.send(Mail::Permit(memory));
            if is_batch {
                self.finish_batch().await;
                (self.admission).end_batch(now_us, self.shared.clock.mono_us());
            } else if is_granted {
                self.yield_to_reads().await;
            } else if count == 0 {
                self.yield_after_refusals(wanted).await;
            }
        }
    }

    /// Lets route reads and heartbeats overtake the next batch of refusals.
    async fn yield_after_refusals(&self, last: WantedTurn) {
        for yields in 1.. {
            self.yield_to_reads().await;
            let now_ms = self.shared.clock.mono_ms();
            if !Admission::should_delay_refusals(last, yields, self.pending_work(), now_ms) {
                break;
            }
        }
    }

    /// Admits or refuses the rest of a batch of broker list requests. Then yields to let the connections
    /// respond.
    async fn finish_batch(&self) {
        let queue = &self.jobs.broker_lists;
        for (connection, wanted) in (1..PERMITS_PER_BATCH).map_while(|_| queue.pop()) {
            connection.send(Mail::Permit(self.admit(wanted).await));
        }
        // Requeue this task behind the connections that it has just woken, so that they respond first.
        // `yield_to_reads` then lets the event loop submit their sends.
        rt::move_to(Queue::Default);
        rt::yield_now().await;
        rt::move_to(Queue::Urgent);
        self.yield_to_reads().await;
    }

    fn pending_work(&self) -> Rivals {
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

    /// Whether another core's thread was last seen on this CPU. Also records this thread's current CPU.
    fn shares_its_cpu(&self) -> bool {
        let cpu = rustix::thread::sched_getcpu();
        self.own_shared().last_cpu.store(cpu, Relaxed);
        let cores = self.shared.cores.iter();
        let here = cores.filter(|core| core.last_cpu.load(Relaxed) == cpu);
        here.count() > 1
    }
}
