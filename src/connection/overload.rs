//! Tells an overloaded server whether a connection waits for it or for the peer.

use super::Connection;
use crate::session::Env;
use crate::session::jobs::BodyJob;
use crate::settings::limits::Limits;

impl Connection {
    /// The memory that the response of the next turn needs: see [`Connection::wants_turn`].
    pub(crate) fn turn_bytes(&self) -> usize {
        self.session.deferred_response_bytes()
    }

    /// Responds with code 2 in place of [`Connection::job_done`].
    pub(crate) fn job_refused(&mut self, job: &BodyJob, env: &Env<'_>) {
        self.job = None;
        self.session.job_refused(job, env, &mut self.responses);
    }

    /// Whether a read of the peer may be waiting: for its turn, or behind other bytes in either direction.
    pub(crate) fn delays_reads(&self) -> bool {
        self.is_behind() || self.large.is_some() || self.wants_turn()
    }

    /// Whether the connection takes further requests now.
    pub(crate) fn is_reading(&self, limits: &Limits) -> bool {
        self.may_handle(limits)
    }

    /// Whether only the peer can free the buffered bytes: by reading, or by completing a small request.
    pub(crate) fn waits_for_peer(&self, limits: &Limits) -> bool {
        self.is_behind()
            || self.large.is_none() && self.waiting_requests() == 0 && !self.has_request(limits)
    }

    pub(crate) fn has_job(&self) -> bool {
        self.job.is_some()
    }

    /// The part of a large frame that has no memory yet.
    pub(crate) fn missing_bytes(&self) -> Option<usize> {
        let large = self.large.as_ref()?;
        Some(large.total_bytes() - large.granted_bytes())
    }

    /// The granted part of a large frame that has not arrived yet.
    pub(crate) fn expected_bytes(&self) -> usize {
        let large = self.large.as_ref();
        large.map_or(0, |large| {
            large.granted_bytes().saturating_sub(large.filled_bytes())
        })
    }

    /// See [`Session::note_unread`](crate::session::Session::note_unread).
    pub(crate) fn note_unread(&self, now_ms: u64) {
        self.session.note_unread(now_ms);
    }
}
