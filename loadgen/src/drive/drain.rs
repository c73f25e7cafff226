//! Ends the work of a load thread: waits for the last responses, and hands over its results.

use super::Message;
use super::broker::Broker;
use super::conn::InFlight;
use super::core::{Core, Stage};
use crate::interrupt;
use crate::judge::measure::{End, Milestone};
use crate::units::{Nanos, SECOND};

/// How long an interrupted run waits for responses. A CI runner kills a job a few seconds after its signal.
const INTERRUPTED_WAIT: Nanos = SECOND;

impl Core {
    /// Ends the run of this thread once no request is worth waiting for.
    pub(super) fn drain(&mut self, now: Nanos) {
        let interrupted_at = interrupt::at();
        let mut conns = self.conns.iter().filter(|conn| conn.allowance.is_none());
        let is_drained = conns.all(|conn| {
            let mut requests = conn.in_flight.iter();
            requests.all(|request| conn.has_timed_out(request, &self.run, now))
        });
        if !is_drained && interrupted_at.is_none_or(|at| now < at + INTERRUPTED_WAIT) {
            return;
        }
        self.count_unanswered(now, interrupted_at.is_some());
        self.report(Nanos::MAX);
        self.run.samples().add(&self.recorder.samples);
        self.verifier_queue.close();
        let findings = Box::new(std::mem::take(&mut self.recorder.findings));
        let _ = self.messages.send(Message::Ended(findings));
        self.stage = Stage::Over;
    }

    /// Records the requests that are still unanswered at the end of the run. Also ends unfinished
    /// measurements at `now`, such as the time until a broker appears in a route.
    ///
    /// An interruption leaves the server too little time, so only requests that have timed out count then.
    fn count_unanswered(&mut self, now: Nanos, is_interrupted: bool) {
        let starting = self.brokers.iter().filter_map(Broker::start_milestone);
        let mut open: Vec<_> = starting.collect();
        open.extend(
            self.due_starts
                .drain(..)
                .map(|(_, due)| (Milestone::BrokerVisible, due)),
        );
        for conn in &mut self.conns {
            open.extend(conn.unverified.iter().filter_map(|sent| sent.milestone));
            for held in conn.held.drain(..) {
                self.recorder.end_hold(held.due, now, false);
            }
            for request in conn.take_requests() {
                let InFlight {
                    mut sent, timing, ..
                } = request;
                let limit = sent.op.time_limit(&self.run.plan.options);
                if is_interrupted && !(sent.is_measured && now > sent.at + limit) {
                    self.recorder.finish(sent, timing, now, End::Dropped);
                    continue;
                }
                open.extend(sent.milestone);
                // Count unanswered warm-up requests too. Skip slow readers (connections with an `allowance`),
                // which are never measured.
                sent.is_measured |= conn.allowance.is_none();
                self.recorder.finish(sent, timing, now, End::Unanswered);
            }
        }
        for (milestone, from) in open.into_iter().filter(|_| !is_interrupted) {
            self.recorder.findings.reach(milestone, from, now);
        }
    }
}
