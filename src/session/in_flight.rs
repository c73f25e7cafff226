//! The requests of a connection that have no response yet.

use std::collections::VecDeque;

use super::tally::Audited;
use crate::route::JsonFormat;
use crate::settings::limits::Limits;
use crate::wire::codes::request;

#[derive(Debug, Default)]
pub(super) struct InFlight {
    /// One log record for each command whose outcome has not come back, in their order.
    commands: VecDeque<Audited>,
    /// Queries to the production environment without a reply yet.
    upstream_queries: usize,
    /// Whether the newest command must be written to a file. Later requests wait for it.
    is_writing_file: bool,
    waiting_poll: Option<Poll>,
    /// Whether a job digests or parses a registration. Only reads may overtake it.
    pub(super) is_parsing: bool,
}

/// Whether a request may overtake a registration that a job has, as it does one that the writer has.
/// These are the requests that a broker sends between its registrations. None needs a command or a job.
pub(super) fn may_overtake(code: i32) -> bool {
    matches!(
        code,
        request::GET_ROUTEINFO_BY_TOPIC
            | request::GET_BROKER_CLUSTER_INFO
            | request::GET_BROKER_MEMBER_GROUP
            | request::QUERY_DATA_VERSION
            | request::BROKER_HEARTBEAT
    )
}

/// A request for the broker list (106).
#[derive(Clone, Copy, Debug)]
pub(super) struct Poll {
    pub(super) opaque: i32,
    pub(super) format: JsonFormat,
    pub(super) is_raw: bool,
    pub(super) received_ms: u64,
}

impl InFlight {
    /// Whether further requests must wait for an outcome or a poll.
    #[inline]
    pub(super) fn must_wait(&self, limits: &Limits) -> bool {
        self.is_writing_file
            || self.waiting_poll.is_some()
            || self.count() + usize::from(self.is_parsing) >= limits.outstanding_commands
    }

    /// Number of commands and upstream queries.
    #[inline]
    pub(super) fn count(&self) -> usize {
        self.commands.len() + self.upstream_queries
    }

    pub(super) fn has_commands(&self) -> bool {
        !self.commands.is_empty()
    }

    pub(super) fn begin_command(&mut self, record: Audited, writes_file: bool) {
        self.commands.push_back(record);
        self.is_writing_file |= writes_file;
    }

    /// Removes the newest command, which has not reached the writer.
    pub(super) fn cancel_command(&mut self) -> Option<Audited> {
        self.is_writing_file = false;
        self.commands.pop_back()
    }

    /// Removes the oldest command, whose outcome has come back.
    pub(super) fn finish_command(&mut self) -> Option<Audited> {
        let record = self.commands.pop_front();
        // No command follows one that must be written to a file, so its outcome is the last one.
        self.is_writing_file &= self.has_commands();
        record
    }

    pub(super) fn begin_upstream_query(&mut self) {
        self.upstream_queries += 1;
    }

    pub(super) fn finish_upstream_query(&mut self) {
        self.upstream_queries -= 1;
    }

    pub(super) fn queue_poll(&mut self, poll: Poll) {
        self.waiting_poll = Some(poll);
    }

    pub(super) fn waiting_poll(&self) -> Option<&Poll> {
        self.waiting_poll.as_ref()
    }

    pub(super) fn take_poll(&mut self) -> Option<Poll> {
        self.waiting_poll.take()
    }
}
