//! `clusterTest`: in a test environment, routes of unknown topics are taken from a production
//! environment. This module has the rules for the query and its response
//! (`ClusterTestRequestProcessor` of 4.9; the mode is broken in 5.x).
//!
//! Java decodes the other server's response and encodes it again in the legacy form. Here the query
//! has a version that gets the legacy form, and the response is passed on unchanged, so that
//! nothing a newer server adds is lost. The query also says that it comes from a test environment,
//! and such a query is never passed on. So servers that have each other or themselves as production
//! environment (`NAMESRV_ADDR` is set on many hosts) do not query each other for ever, as Java's
//! do.
//!
//! Deliberately absent: finding the other server, connecting to it, and waiting for it.

use std::cell::RefCell;

use bytes::Bytes;

use super::reply::Reply;
use super::{Env, Next, Session};
use crate::route::command::Origin;
use crate::wire::codes::{remark, request, response};
use crate::wire::header::Header;
use crate::wire::reply::{Output, ReplyExt};

/// Ext field that marks a query from a test environment. Every NameServer ignores fields that it
/// does not know.
pub const FROM_CLUSTER_TEST: &str = "namesrvClusterTest";

/// A route request (105) for the production environment, or a report request (319) for the HTTP thread.
#[derive(Debug)]
pub struct UpstreamQuery {
    /// The request that waits for the response.
    pub origin: Origin,
    /// For a report request, the query.
    pub topic: String,
}

impl UpstreamQuery {
    pub(crate) fn is_report(&self) -> bool {
        self.origin.code == request::GET_NAMESRV_CONFIG
    }
}

/// The reply to an [`UpstreamQuery`].
#[derive(Debug)]
pub struct UpstreamReply {
    pub query: UpstreamQuery,
    /// The route, unchanged; `None` if the other server does not know the topic or has not
    /// responded.
    pub body: Option<Bytes>,
}

impl Session {
    /// Makes a query for an unknown topic. Returns `None` if a query makes no sense: the request is
    /// one-way, is itself such a query, or has a name that is too long.
    pub(super) fn query_upstream(&mut self, header: &Header<'_>, env: &Env<'_>) -> Option<Next> {
        let topic = header.ext.get("topic")?;
        let is_upstream_query = header.ext.get(FROM_CLUSTER_TEST).is_some();
        if header.is_oneway() || is_upstream_query || topic.len() > env.limits.name_bytes {
            return None;
        }
        Some(self.begin_query(header, topic))
    }

    pub(super) fn begin_query(&mut self, header: &Header<'_>, topic: &str) -> Next {
        self.in_flight.begin_upstream_query();
        let origin = Origin {
            core: self.core,
            conn: self.conn,
            code: header.code,
            opaque: header.opaque,
            oneway: false,
        };
        let topic = topic.to_owned();
        Next::UpstreamQuery(UpstreamQuery { origin, topic })
    }

    /// Responds to the request that waited for this reply.
    pub(crate) fn upstream_replied(
        &mut self,
        reply: UpstreamReply,
        env: &Env<'_>,
        out: &mut Output,
    ) {
        self.in_flight.finish_upstream_query();
        let UpstreamReply { query, body } = reply;
        let reply = Reply::to_origin(query.origin, env);
        match body {
            Some(body) => reply.shared(out, ReplyExt::None, [body]),
            None if query.is_report() => reply.busy(out),
            None => no_route(reply, Some(&query.topic), out),
        }
    }
}

/// The response "no route" (17), with the topic in its remark.
pub(super) fn no_route(reply: Reply<'_>, topic: Option<&str>, out: &mut Output) {
    let topic = topic.unwrap_or("null");
    let spare = reply.env.tally.map(|tally| &tally.spare_remark);
    let mut remark = spare.map_or_default(RefCell::take);
    remark.clear();
    remark.push_str(remark::ROUTE_MISS_PREFIX);
    remark.push_str(topic);
    remark.push_str(remark::ROUTE_MISS_SUFFIX);
    reply.empty(out, response::TOPIC_NOT_EXIST, Some(&remark));
    if let Some(spare) = spare.filter(|_| topic.len() <= reply.env.limits.name_bytes) {
        spare.replace(remark);
    }
}
