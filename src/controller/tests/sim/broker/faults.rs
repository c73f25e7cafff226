//! The faults of a broker's process, host, disk and network.

use super::super::super::node::TIMEOUT_MS;
use super::super::commit_log::CommitLog;
use super::super::node::{Input, Node};
use super::{ADDRESSES, Broker, Memory, OTHER_ADDRESSES, REQUEST_TIMEOUT_MS};
use crate::controller::BrokerId;

/// An id that a broker has lost with its disk, without a close that proves its death. The fields are those of the
/// [`Broker`] at that time.
pub(in crate::controller::tests::sim) struct LostId {
    pub(in crate::controller::tests::sim) id: BrokerId,
    pub(in crate::controller::tests::sim) down_since: u64,
    pub(in crate::controller::tests::sim) was_starting: bool,
    pub(in crate::controller::tests::sim) reported: (i32, i64),
}

impl Broker {
    /// All links drop their packets until the repair. The broker can connect again `reconnect_ms` later.
    pub(in crate::controller::tests::sim) fn interrupt_links(
        &mut self,
        now: u64,
        repair_at: u64,
        reconnect_ms: u64,
    ) {
        for link in &mut self.links {
            (link.drops_requests_until, link.retransmits_until) = (repair_at, repair_at);
            link.drops_responses_until = repair_at + reconnect_ms;
            link.passes_notices_until = 0;
        }
        self.links_changed_at = now;
    }

    pub(in crate::controller::tests::sim) fn discard_unsent_heartbeats(&mut self) {
        (self.unsent).retain(|(_, input)| matches!(input, Input::Closed(_)));
    }

    /// The broker returns with an empty disk.
    pub(in crate::controller::tests::sim) fn replace(
        &mut self,
        now: u64,
        until: u64,
        nodes: &mut [Node],
    ) {
        self.kill(now, until, nodes);
        if let Some(id) = self.id.filter(|_| !self.has_closed) {
            self.lost_ids.push(LostId {
                id,
                down_since: now,
                was_starting: self.was_starting,
                reported: self.reported.0,
            });
        }
        (self.id, self.log, self.copied) = (None, CommitLog::default(), None);
        (self.retires_at, self.tail_lost_at) = (None, None);
    }

    pub(in crate::controller::tests::sim) fn freeze(&mut self, now: u64, until: u64) {
        (self.down_since, self.down_until) = (now, until);
        self.was_starting = self.beating_since.is_none();
        (self.beating_since, self.has_closed) = (None, false);
        self.links
            .iter_mut()
            .for_each(|link| link.heard_since = None);
    }

    pub(in crate::controller::tests::sim) fn kill(
        &mut self,
        now: u64,
        until: u64,
        nodes: &mut [Node],
    ) {
        let was_beating = self.beating_since.is_some();
        // A node that has just lost the broker, or to which the relay has yet to begin, waits for the timeout.
        let settles_from = self.links_changed_at.max(self.beating_since.unwrap_or(now));
        let has_settled = self.links_changed_at == 0 || settles_from + TIMEOUT_MS <= now;
        // So does a follower that has just kept the broker waiting for the leader's response.
        self.note_wait(now);
        let was_kept_waiting =
            self.links_changed_at > 0 && now <= self.memory.waited_at + REQUEST_TIMEOUT_MS;
        // So does any node after a pause, in which the broker may have given up on its connections.
        let has_paused = (self.resumed_at).is_some_and(|at| now <= at + REQUEST_TIMEOUT_MS);
        self.freeze(now, until);
        self.killed_at = now;
        self.has_closed = was_beating && has_settled && !was_kept_waiting && !has_paused;
        (0..nodes.len()).for_each(|node| self.close(now, node, nodes));
        self.memory = Memory::default();
    }

    /// No connection is closed, and what the broker has written in the last `unflushed_ms` is gone.
    pub(in crate::controller::tests::sim) fn lose_power(
        &mut self,
        now: u64,
        until: u64,
        unflushed_ms: u64,
    ) {
        self.freeze(now, until);
        self.unsent.clear();
        self.has_lost_power = true;
        (self.killed_at, self.memory) = (now, Memory::default());
        let (since, until) = self.writing;
        let tail = until.saturating_sub(since.max(now.saturating_sub(unflushed_ms)));
        if tail > 0 {
            self.log.lose_tail(tail as i64);
            self.tail_lost_at = Some(now);
        }
    }

    /// The broker keeps its store, and alternates between two hosts.
    pub(in crate::controller::tests::sim) fn move_to_other_host(&mut self) {
        let is_at_first = self.address == ADDRESSES[self.index];
        let addresses = [ADDRESSES, OTHER_ADDRESSES][usize::from(is_at_first)];
        self.address = addresses[self.index];
        self.host = [127, 0, is_at_first.into(), self.index as u8].into();
    }

    /// Whether a random fault may hit this broker.
    pub(in crate::controller::tests::sim) fn is_exposed(&self, now: u64) -> bool {
        now >= self.down_until.max(self.spared_until)
    }
}
