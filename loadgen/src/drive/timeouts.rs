//! Request timeouts in the scenario `overload`. A simulated broker or client closes its connection when a
//! request times out, as Java's `NettyRemotingClient` does, and reconnects for its next request.
//!
//! A broker has one list in flight at a time. After a reconnect, it registers only when its period is over.
//! `SYSTEM_BUSY` leaves the connection open.

use super::core::Core;
use crate::judge::measure::End;
use crate::units::{MILLISECOND, Nanos};

const SCAN_EVERY: Nanos = 100 * MILLISECOND;

impl Core {
    pub(super) fn close_timed_out(&mut self, now: Nanos) {
        if !self.run.plan.options.has_overload() || now < self.scanned_at + SCAN_EVERY {
            return;
        }
        self.scanned_at = now;
        for slot in 0..self.conns.len() {
            let conn = &self.conns[slot];
            let mut requests = conn.in_flight.iter();
            if requests.any(|request| conn.has_timed_out(request, &self.run, now))
                && conn.allowance.is_none()
                && self.brokers.get(slot).is_none_or(|broker| broker.is_up())
            {
                self.close_after_timeout(slot, now);
            }
        }
    }

    fn close_after_timeout(&mut self, slot: usize, now: Nanos) {
        let mut unverified = std::mem::take(&mut self.conns[slot].unverified);
        let conn = &self.conns[slot];
        let requests = conn.in_flight.iter();
        let timed_out: Vec<bool> = requests
            .map(|request| conn.has_timed_out(request, &self.run, now))
            .collect();
        for (request, has_timed_out) in self.conns[slot].close().into_iter().zip(timed_out) {
            let sent = request.sent;
            let end = if has_timed_out {
                End::Unanswered
            } else {
                End::Dropped
            };
            self.recorder.finish(sent, request.timing, now, end);
            unverified.extend(sent.milestone.map(|_| sent));
        }
        self.conns[slot].unverified = unverified;
        if let Some(broker) = self.brokers.get_mut(slot) {
            self.run.lag.note_lost_connection();
            broker.abandon_requests();
            self.release_held(slot);
        }
    }
}
