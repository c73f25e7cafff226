//! Report requests, which `namesrv status`, `why` and `forget` send. Another thread builds the report, so
//! the request leaves the core and returns like an upstream query.

use crate::session::audit::{Subject as _, subject_of};
use crate::session::reply::Reply;
use crate::session::{Env, Next, Session};
use crate::wire::header::Header;
use crate::wire::reply::Output;

/// Ext field of `GET_NAMESRV_CONFIG` (319) with the query, as JSON. That request needs the admin role.
/// Java ignores the field, and responds with its settings.
pub(crate) const REPORT: &str = "report";

/// A query of this word and a broker's name or address ends the record of that broker. Each further line
/// names another broker.
pub(crate) const FORGET: &str = "forget ";

pub(crate) const MAX_QUERY_BYTES: usize = 8 * 1024;

impl Session {
    #[cold]
    pub(in crate::session) fn request_report(
        &mut self,
        header: &Header<'_>,
        query: &str,
        env: &Env<'_>,
        out: &mut Output,
    ) -> Option<Next> {
        let reply = Reply::to(header, env);
        let retired = query.strip_prefix(FORGET);
        let is_registered = |broker| {
            env.snapshot.group_named(broker).is_some()
                || env.snapshot.live_at(broker).next().is_some()
        };
        if query.len() > MAX_QUERY_BYTES {
            reply.error(out, "the report query is too long");
        } else if header.is_oneway() {
            reply.success(out);
        } else if retired.is_some_and(|brokers| brokers.lines().any(is_registered)) {
            reply.error(out, "the broker is still registered");
        } else {
            if retired.is_some() {
                let mut audited = header.ext.record(header.code);
                audited.record.subject = subject_of(&header.ext, &[REPORT]);
                // It changes no table, and each incident that it ends has a line of its own.
                audited.is_idle = true;
                env.audit(audited, None);
            }
            // The report must not count its own requester as a client or as a peer at risk.
            self.peer.uncount_connection();
            return Some(self.begin_query(header, query));
        }
        None
    }
}
