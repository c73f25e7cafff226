//! Sends a broker only the changed groups of the broker list (106). See `docs/reference/broker-lists.md`.
//!
//! A Java broker merges each list into its table by broker name, and removes nothing
//! (`ClientMetadata.refreshClusterInfo`). So the changes leave it in the same state as the full list.

use std::iter::once;

use bytes::Bytes;

use super::position::{Position, Selection};
use crate::route::JsonFormat;
use crate::route::snapshot::Snapshot;
use crate::route::snapshot::change_log::Run;
use crate::session::client_stats::language;
use crate::session::in_flight::Poll;
use crate::session::reply::Reply;
use crate::session::tally::{FullListCause, ListKind};
use crate::session::{Env, Session};
use crate::settings::keys::broker_lists::BrokerLists;
use crate::wire::codes::response;
use crate::wire::frame::Frame;
use crate::wire::header::Header;
use crate::wire::reply::{Output, ReplyExt};

/// With `auto`, brokers get the changes of a longer list. About 400 brokers reach this length.
const LARGE_LIST_BYTES: usize = 32 * 1024;
/// A broker that has not polled for this long has probably merged the lists of another NameServer.
const POLL_GAP_MS: u64 = 30_000;
/// Limits a partial list while the server is short of capacity.
const OVERLOAD_LIST_BYTES: usize = 16 * 1024;
/// Limits its unchanged groups, because a list in place of a refusal should cost little more than one.
const OVERLOAD_ROTATION_BYTES: usize = 512;
/// Limits any other partial list, far below the largest frame that a broker accepts.
const PARTIAL_LIST_BYTES: usize = 4 * 1024 * 1024;
/// A longer partial list waits for a permit, like a full one.
const SHORT_LIST_BYTES: usize = 32 * 1024;
/// A longer partial list refers to the chunks of the log, so that a slow connection holds no copy.
const COPIED_LIST_BYTES: usize = 4 * 1024;

const PARTIAL: (&str, &str) = ("partial", "true");
const INCOMPLETE: (&str, &str) = ("incomplete", "true");
const BEFORE_GROUPS: &[u8] = br#"{"brokerAddrTable":{"#;
const AFTER_GROUPS: &[u8] = br#"},"clusterAddrTable":{}}"#;

/// The state of a connection that has asked for the broker list.
#[derive(Debug)]
pub(in crate::session) struct Poller {
    /// The number of `MQVersion`, if the peer is a Java program.
    java_version: Option<i32>,
    /// `None` until the peer has been sent a list with the registered addresses.
    position: Option<Position>,
    /// The time of the last poll, on a clock that pauses while the core stalls.
    polled_ms: u64,
    /// Why the last poll that got no changes did not.
    full_list_cause: FullListCause,
}

impl Session {
    /// The first poll identifies the program. A poll after a long gap starts the list anew.
    #[inline(never)]
    pub(in crate::session) fn note_poll(
        &mut self,
        frame: &Frame<'_>,
        header: &Header<'_>,
        env: &Env<'_>,
    ) {
        // If a stall counted as a gap, all brokers would need the whole list at the worst moment.
        let now_ms = env.now.mono_ms.saturating_sub(env.stalled_ms);
        let poller = self.poller.get_or_insert_with(|| {
            Box::new(Poller {
                java_version: (language(frame) == Some("JAVA")).then_some(header.version),
                position: None,
                polled_ms: now_ms,
                full_list_cause: FullListCause::default(),
            })
        });
        if now_ms >= poller.polled_ms + POLL_GAP_MS {
            poller.position = None;
        }
        poller.polled_ms = now_ms;
    }

    /// Responds with a partial list, if the peer gets one and it needs no permit.
    pub(super) fn try_short_changes(
        &mut self,
        poll: Poll,
        reply: Reply<'_>,
        out: &mut Output,
    ) -> bool {
        let max_bytes = self.budget.clamp(SHORT_LIST_BYTES);
        self.try_changes_within(max_bytes, poll, reply, out)
    }

    /// Responds with a partial list, if the peer gets one.
    pub(super) fn try_changes(&mut self, poll: Poll, reply: Reply<'_>, out: &mut Output) -> bool {
        self.try_changes_within(usize::MAX, poll, reply, out)
    }

    fn try_changes_within(
        &mut self,
        max_bytes: usize,
        poll: Poll,
        reply: Reply<'_>,
        out: &mut Output,
    ) -> bool {
        let (env, log) = (reply.env, &reply.env.snapshot.change_log);
        let budget = self.budget;
        let Some(poller) = self.receiver_of_changes(poll, env) else {
            return false;
        };
        let (limit_bytes, rotation_bytes) = match env.refuses_polls {
            true => (budget.clamp(OVERLOAD_LIST_BYTES), OVERLOAD_ROTATION_BYTES),
            false => (PARTIAL_LIST_BYTES, PARTIAL_LIST_BYTES),
        };
        let position = poller.position.clone();
        let mut position = position.unwrap_or_else(|| Position::new(log));
        let selection = position.advance(log, limit_bytes, rotation_bytes);
        if selection.bytes > max_bytes {
            return false;
        }
        let (kind, ext): (_, &[_]) = match position.is_complete(log) {
            true => (ListKind::Changes, &[PARTIAL]),
            false => (ListKind::Incomplete, &[INCOMPLETE, PARTIAL]),
        };
        let write = |out: &mut Output| write_partial(selection, ReplyExt::Fields(ext), reply, out);
        if write_counted(kind, env, out, write) {
            poller.position = Some(position);
        }
        true
    }

    /// Returns the poller if it gets changes, and otherwise notes why it does not.
    ///
    /// Views never apply to a connection with a registration, so the log has the right addresses.
    fn receiver_of_changes(&mut self, poll: Poll, env: &Env<'_>) -> Option<&mut Poller> {
        let settings = &env.snapshot.settings;
        let is_short = !env.refuses_polls && env.snapshot.broker_list.bytes() <= LARGE_LIST_BYTES;
        let is_broker =
            !self.accepted.is_empty() && !poll.is_raw && poll.format == JsonFormat::Legacy;
        let poller = self.poller.as_deref_mut()?;
        let broker_version = poller.java_version.filter(|_| is_broker);
        poller.full_list_cause = match (broker_version, settings.broker_lists) {
            (None, _) => FullListCause::OtherPeer,
            (_, BrokerLists::Auto) if is_short => FullListCause::ShortList,
            (Some(version), _) if !settings.merging_releases.contains(version) => {
                FullListCause::Release(version)
            }
            (_, BrokerLists::Full) => FullListCause::Setting,
            (_, BrokerLists::Auto | BrokerLists::Changes) => return Some(poller),
        };
        None
    }

    /// Responds with the full list that `write` appends. `source` is its snapshot, or `None` for a
    /// list with the addresses of a view: a broker must get every group again once it has registered.
    pub(in crate::session) fn send_full_list(
        &mut self,
        source: Option<&Snapshot>,
        env: &Env<'_>,
        out: &mut Output,
        write: impl FnOnce(&mut Output),
    ) {
        if write_counted(ListKind::Full, env, out, write)
            && let Some(poller) = &mut self.poller
        {
            if let Some(tally) = env.tally {
                tally.full_list_cause.set(poller.full_list_cause);
            }
            poller.position = source.map(|snapshot| {
                let log = &snapshot.change_log;
                let mut position = poller.position.take().unwrap_or_else(|| Position::new(log));
                position.note_full_list(log);
                position
            });
        }
    }
}

/// Returns false if the list was too large, and an error has replaced it.
fn write_counted(
    kind: ListKind,
    env: &Env<'_>,
    out: &mut Output,
    write: impl FnOnce(&mut Output),
) -> bool {
    let (start, too_large) = (out.len(), out.too_large);
    write(out);
    let is_sent = out.too_large == too_large;
    if is_sent && let Some(tally) = env.tally {
        tally.add_list(kind, out.len() - start);
    }
    is_sent
}

fn write_partial(mut list: Selection<'_>, ext: ReplyExt<'_>, reply: Reply<'_>, out: &mut Output) {
    if let Some(first) = list.runs.first_mut() {
        first.skip_comma();
    }
    if list.bytes > COPIED_LIST_BYTES {
        let [before, after] = [BEFORE_GROUPS, AFTER_GROUPS].map(Bytes::from_static);
        let groups = list.runs.iter().map(Run::share);
        return reply.shared(out, ext, once(before).chain(groups).chain([after]));
    }
    reply.write(out, response::SUCCESS, None, ext, |body| {
        body.extend_from_slice(BEFORE_GROUPS);
        for run in &list.runs {
            body.extend_from_slice(run.text());
        }
        body.extend_from_slice(AFTER_GROUPS);
    });
}
