//! The memory that a job will need, so that the server can reserve it first, or refuse the job.

use super::{BodyJob, Job};
use crate::session::reply::Reply;
use crate::session::{Env, Session};
use crate::settings::limits::Limits;
use crate::wire::register::ZLIB_FIRST_BYTE;
use crate::wire::reply::Output;

/// zlib compresses no data by more than this factor.
const MAX_COMPRESSION: usize = 1032;

impl Job {
    /// An upper estimate for the registration that the job parses. `None` for other jobs.
    pub(crate) fn parsed_bytes(&self, limits: &Limits) -> Option<usize> {
        let Self::Parse(job) = self else {
            return None;
        };
        Some(
            match job.compressed || job.body.first() == Some(&ZLIB_FIRST_BYTE) {
                true => (MAX_COMPRESSION * job.body.len()).min(limits.inflated_bytes),
                false => 2 * job.body.len(),
            },
        )
    }
}

impl BodyJob {
    /// An upper estimate for the body, or 0 if the snapshot has it already.
    pub(crate) fn body_bytes(&self) -> usize {
        if self.copy_at.is_some() {
            return self.snapshot.size.bytes / 4;
        }
        let shared = self.kind.shared(&self.snapshot);
        let is_made = shared.is_some_and(|shared| shared.get().is_some());
        if is_made {
            0
        } else {
            self.snapshot.size.list_bytes()
        }
    }
}

impl Session {
    /// Responds with code 2 to the request of a job that has not run.
    pub(crate) fn job_refused(&mut self, job: &BodyJob, env: &Env<'_>, out: &mut Output) {
        self.in_flight.is_listing = false;
        Reply::later(job.kind.request_code(), job.opaque, false, env).busy(out);
    }
}
