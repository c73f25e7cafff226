//! Runs the jobs of a core's connections in slices. Two tasks do this: one parses registrations,
//! the other makes large responses.

use std::rc::Rc;
use std::sync::Arc;

use super::core::Core;
use super::link::Mail;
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
