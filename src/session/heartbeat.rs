//! The two requests that count as heartbeats, and the connections on which a broker sends them.

use super::audit::account_of;
use super::dispatch::small_body;
use super::reply::Reply;
use super::{Body, Env, Session};
use crate::route::command::Registered;
use crate::route::liveness::senders::Sender;
use crate::route::read::lists;
use crate::route::snapshot::{LiveEntry, Snapshot};
use crate::wire::answers;
use crate::wire::codes::response;
use crate::wire::header::Header;
use crate::wire::json::{self, JsonError};
use crate::wire::model::DataVersion;
use crate::wire::reply::{Output, ReplyExt};

const BROKER_MISSING: &str = "clusterName or brokerAddr is missing";

impl Session {
    /// QUERY_DATA_VERSION (322): compares data versions. It also counts as a heartbeat, whatever the
    /// result.
    pub(super) fn query_data_version(
        &mut self,
        header: &Header<'_>,
        body: Body<'_>,
        env: &Env<'_>,
        reply: Reply<'_>,
        out: &mut Output,
    ) {
        let Some((cluster, addr)) = cluster_and_addr(header) else {
            return reply.error(out, BROKER_MISSING);
        };
        let asked = match small_body(body, env).map(|text| parse_version(text, env.now.wall_ms)) {
            Ok(Ok(asked)) => asked,
            Ok(Err(_)) => return reply.error(out, "the body is not a DataVersion"),
            Err(remark) => return reply.error(out, remark),
        };
        if header.is_oneway() && self.hear_own(cluster, addr, env) {
            return reply.success(out);
        }
        let known = self.find_broker(cluster, addr, header, env.snapshot);
        let stored = known.and_then(|entry| entry.data_version);
        if let Some(entry) = known {
            self.hear(entry, header, env);
        }
        let unchanged = known.filter(|entry| {
            env.snapshot.is_confirmed(entry) && stored.is_some() && stored == asked
        });
        if let Some(entry) = unchanged.filter(|_| !header.is_oneway()) {
            env.snapshot.note_unchanged_version(entry, env.now.mono_ms);
        }
        let changed = if unchanged.is_some() { "false" } else { "true" };
        let ext = [("changed", changed)];
        reply.write(
            out,
            response::SUCCESS,
            None,
            ReplyExt::Fields(&ext),
            |body| {
                if let Some(stored) = stored {
                    lists::write_data_version(body, &stored);
                }
            },
        );
    }

    /// BROKER_HEARTBEAT (904): a heartbeat of an unknown broker is no error.
    pub(super) fn heartbeat(
        &mut self,
        header: &Header<'_>,
        env: &Env<'_>,
        reply: Reply<'_>,
        out: &mut Output,
    ) {
        let Some((cluster, addr)) = cluster_and_addr(header) else {
            return reply.error(out, BROKER_MISSING);
        };
        if !self.hear_own(cluster, addr, env)
            && let Some(entry) = self.find_broker(cluster, addr, header, env.snapshot)
        {
            self.hear(entry, header, env);
        }
        reply.success(out);
    }

    /// Records the heartbeat of this connection's only broker. In a large cluster, a lookup in the tables
    /// misses the CPU's cache several times. Returns false for any other broker.
    fn hear_own(&self, cluster: &str, addr: &str, env: &Env<'_>) -> bool {
        matches!(&self.accepted[..], [(own, _)] if own.live.belongs_to(self.conn)
            && *own.addr == *addr
            && *own.cluster == *cluster
            && own.live.touch(env.now.mono_ms))
    }

    /// The broker that a heartbeat stands for. As in Java, the cluster and the address suffice. Among
    /// several brokers at one address, the connection decides, and then the name.
    fn find_broker<'a>(
        &self,
        cluster: &str,
        addr: &str,
        header: &Header<'_>,
        snapshot: &'a Snapshot,
    ) -> Option<&'a LiveEntry> {
        let rank = |entry: &LiveEntry| {
            let name = snapshot.name_of(entry);
            (
                entry.conn != Some(self.conn),
                header.ext.get("brokerName") != Some(name),
                name,
            )
        };
        let entries = snapshot.live_at(addr).filter(|e| *e.cluster == *cluster);
        // Unlike `min_by_key`, this does not rank a single broker.
        entries
            .map(|entry| &**entry)
            .min_by(|a, b| rank(a).cmp(&rank(b)))
    }

    fn hear(&mut self, entry: &LiveEntry, header: &Header<'_>, env: &Env<'_>) {
        // If the clock has stopped, the broker is being removed, and `touch` does nothing. This
        // request then counts as earlier than the removal.
        entry.live.touch(env.now.mono_ms);
        if entry.conn != Some(self.conn) {
            let sender = self.sender(account_of(&header.ext));
            entry
                .live
                .senders
                .note_other(&sender, self.peer.open_connection());
        }
    }

    /// The writer has accepted a registration that `account` has sent over this connection.
    /// Returns whether the audit log must name it: because it is new, or has changed the tables from another
    /// connection than the broker's own.
    pub(super) fn note_registration(
        &self,
        Registered {
            accepted,
            is_change,
            ..
        }: &Registered,
        account: Option<String>,
        env: &Env<'_>,
    ) -> bool {
        let entry = env.snapshot.live_in(accepted.group, &accepted.addr);
        match entry.is_some_and(|entry| entry.conn == Some(self.conn)) {
            true => accepted.live.senders.set_owner(self.sender(account)),
            false => *is_change,
        }
    }

    /// Whether a broker has registered over this connection, or has been heard on it.
    pub(crate) fn carries_broker(&self) -> bool {
        self.registered || self.peer.has_foreign_broker()
    }

    fn sender(&self, account: Option<String>) -> Sender {
        Sender {
            address: self.peer.address(),
            account,
        }
    }
}

#[inline]
fn cluster_and_addr<'a>(header: &'a Header<'_>) -> Option<(&'a str, &'a str)> {
    let ext = &header.ext;
    ext.get("clusterName").zip(ext.get("brokerAddr"))
}

/// Parses the `DataVersion` in the body of a data version query (322).
fn parse_version(text: &str, now_ms: i64) -> Result<Option<DataVersion>, JsonError> {
    let Some(value) = answers::object(text)? else {
        return Ok(None);
    };
    let number = |key: &str| value.field(key).map_or(Ok(None), json::int64);
    Ok(Some(DataVersion {
        state_version: number("stateVersion")?.unwrap_or(0),
        timestamp: number("timestamp")?.unwrap_or(now_ms),
        counter: number("counter")?.unwrap_or(0),
    }))
}
