//! The broker list (106), which every broker polls.

use super::audience::wants_raw_tables;
use super::dispatch::requested_format;
use super::in_flight::Poll;
use super::jobs::{BodyJob, BodyKind, Job};
use super::reply::Reply;
use super::{Env, Next, Session};
use crate::wire::codes::request;
use crate::wire::header::Header;
use crate::wire::reply::{Output, ReplyExt};

/// Sending a list of this many names, about 80 KB, takes as long as several route reads.
const LONG_LIST_NAMES: usize = 500;

impl Session {
    /// From now on a poll waits for [`Self::answer_poll`] if the list is long or polls are refused.
    /// Later requests wait behind it.
    pub fn queue_polls(&mut self) {
        self.queues_polls = true;
    }

    /// When the waiting poll was received, if there is one.
    pub fn poll_received_ms(&self) -> Option<u64> {
        self.in_flight.waiting_poll().map(|poll| poll.received_ms)
    }

    /// Responds to the waiting poll from the newest snapshot, or refuses it.
    pub fn answer_poll(&mut self, env: &Env<'_>, out: &mut Output) -> Next {
        let next = self.in_flight.take_poll().and_then(|poll| {
            let reply = Reply::later(request::GET_BROKER_CLUSTER_INFO, poll.opaque, false, env);
            self.broker_list(poll, reply, out)
        });
        next.unwrap_or(Next::Receive)
    }

    /// GET_BROKER_CLUSTER_INFO (106)
    pub(super) fn poll(
        &mut self,
        header: &Header<'_>,
        reply: Reply<'_>,
        out: &mut Output,
    ) -> Option<Next> {
        if header.is_oneway() {
            reply.success(out);
            return None;
        }
        let env = reply.env;
        let poll = Poll {
            opaque: header.opaque,
            format: requested_format(header),
            is_raw: wants_raw_tables(header),
            received_ms: env.now.mono_ms,
        };
        if self.queues_polls && (env.refuses_polls || env.snapshot.counts().1 >= LONG_LIST_NAMES) {
            self.in_flight.queue_poll(poll);
            return Some(Next::Wait);
        }
        self.broker_list(poll, reply, out)
    }

    fn broker_list(&mut self, poll: Poll, reply: Reply<'_>, out: &mut Output) -> Option<Next> {
        let (env, format) = (reply.env, poll.format);
        let snapshot = env.snapshot;
        let audience = self.audience(snapshot, poll.is_raw);
        if env.refuses_polls {
            reply.busy(out);
        } else if let Some(parts) = audience.mapped_broker_list(snapshot, format) {
            reply.shared(out, ReplyExt::None, parts);
        } else if let Some(joined) = snapshot.cluster_info.get(format).get() {
            reply.made(out, joined.clone());
        } else if !self.is_parsing() && snapshot.broker_list.count_request() {
            let kind = BodyKind::ClusterInfo(format);
            let job = BodyJob::new(poll.opaque, kind, snapshot.clone(), env.limits);
            return Some(Next::Run(Job::Body(job)));
        } else {
            reply.shared(out, ReplyExt::None, snapshot.broker_list.parts(format));
        }
        None
    }
}
