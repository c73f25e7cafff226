//! Runs the jobs of a core's connections in slices. One task parses registrations, one makes large
//! responses, and one builds the bodies of wide routes.

use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use super::core::Core;
use super::job_queue::Patience;
use super::link::{Mail, Reservation};
use super::tuning::ROOM_CHECK;
use super::turns::Gate;
use crate::rt;
use crate::server::process::slices::in_slices;
use crate::wire::pace::Pace;

impl Core {
    /// Digests and parses registrations, one after the other, and no faster than the writer takes them.
    pub(crate) async fn parse_jobs(self: Rc<Self>) {
        let (pace, shared, queue) = (Pace::default(), &self.shared, &self.jobs.registrations);
        loop {
            let parsed_bytes = queue.peek(|job| job.parsed_bytes(&shared.limits)).await;
            let memory = parsed_bytes.and_then(|bytes| self.reserve_for_parser(bytes));
            if parsed_bytes.is_some() && memory.is_none() {
                rt::sleep(ROOM_CHECK).await;
            } else if let Some((connection, job)) = queue.pop() {
                let wall_ms = self.now().wall_ms;
                let done = in_slices(job.run(&shared.keys, &shared.limits, wall_ms, &pace)).await;
                connection.send(Mail::JobDone(done, memory));
            }
        }
    }

    fn reserve_for_parser(&self, bytes: usize) -> Option<Reservation> {
        let inbox = &self.shared.writer_inbox;
        // The other half of the queue remains for other changes, and for the ends of connections.
        let has_room = 2 * inbox.waiting_commands() < inbox.command_capacity();
        has_room.then(|| Reservation::for_registration(&self.shared, bytes))?
    }

    /// Builds the bodies of wide routes. No request waits for that, and each takes as long as one read
    /// that joins its route.
    pub(crate) async fn share_routes(self: Rc<Self>) {
        loop {
            poll_fn(|cx| {
                let now_ms = self.shared.clock.mono_ms();
                if (self.with_snapshot(|snapshot| self.tally.share_route(snapshot, now_ms)))
                    .is_some()
                {
                    return Poll::Ready(());
                }
                self.tally.demand.builder.set(Some(cx.waker().clone()));
                Poll::Pending
            })
            .await;
            rt::yield_to_io().await;
        }
    }

    /// Makes large responses, one after the other. Each is sent to all connections that asked for it
    /// before it was begun. So a request waits for at most two responses of its kind, however many
    /// connections ask while the tables change.
    pub(crate) async fn body_jobs(self: Rc<Self>) {
        let (pace, patience) = (Pace::default(), Patience::default());
        let mut gate = Gate::new(&patience);
        loop {
            let (connection, mut job) = self.jobs.bodies.next().await;
            job.renew(self.with_snapshot(Arc::clone));
            let bytes = job.body_bytes();
            let Some(memory) = gate.admit(&self, connection.queued_ms.get(), bytes).await else {
                connection.send(Mail::JobRefused(job));
                rt::yield_if_needed().await;
                continue;
            };
            let end = self.jobs.next_ticket();
            job.renew(self.with_snapshot(Arc::clone));
            let body = in_slices(job.make(&pace)).await;
            let others = self.jobs.bodies.take_same(&job, end);
            connection.send(Mail::JobDone(job.done(body.clone()), Some(memory)));
            let made_ms = self.now().mono_ms;
            for (other, same) in others {
                other.send(match gate.admit(&self, made_ms, 0).await {
                    None => Mail::JobRefused(same),
                    memory => Mail::JobDone(same.done(body.clone()), memory),
                });
            }
        }
    }
}
