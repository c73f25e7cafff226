//! Runs the jobs of a core's connections in slices. One task parses registrations, one makes large
//! responses, and one builds the bodies of wide routes.

use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use super::core::Core;
use super::link::Mail;
use crate::rt;
use crate::server::process::slices::in_slices;
use crate::wire::pace::Pace;

impl Core {
    /// Digests and parses registrations, one after the other.
    pub(crate) async fn parse_jobs(self: Rc<Self>) {
        let pace = Pace::default();
        loop {
            let (connection, job) = self.jobs.registrations.next().await;
            let shared = &self.shared;
            let wall_ms = self.now().wall_ms;
            let done = in_slices(job.run(&shared.keys, &shared.limits, wall_ms, &pace)).await;
            connection.send(Mail::JobDone(done));
        }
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
        let pace = Pace::default();
        loop {
            let (connection, mut job) = self.jobs.bodies.next().await;
            let end = self.jobs.next_ticket();
            job.renew(self.with_snapshot(Arc::clone));
            let body = in_slices(job.make(&pace)).await;
            for (other, same) in self.jobs.bodies.take_same(&job, end) {
                other.send(Mail::JobDone(same.done(body.clone())));
            }
            connection.send(Mail::JobDone(job.done(body)));
        }
    }
}
