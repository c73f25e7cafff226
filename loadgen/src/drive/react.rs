//! Handles responses and closed connections.

use std::cmp::Reverse;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use namesrv::wire::codes::response;

use super::broker::{Effect, RECONNECT_AFTER};
use super::conn::{Arrival, InFlight, Link};
use super::core::{Core, Stage};
use super::inbound::{Answer, effective_master};
use crate::host;
use crate::judge::answers::{refused, wrong_master};
use crate::judge::measure::{End, Milestone, Sent, Timing};
use crate::judge::state::Presence;
use crate::judge::{Case, Fault, Finding, herd};
use crate::plan::request::{Op, Request};
use crate::plan::schedule::{Action, Peer};
use crate::plan::topology::parse_addr;
use crate::units::{MILLISECOND, Nanos};

/// Returns a reconnect delay of one to two seconds. The peer's index provides jitter, which avoids a
/// thundering herd that real clients would not cause.
const fn reconnect_delay(slot: usize) -> Nanos {
    RECONNECT_AFTER + slot as Nanos * MILLISECOND % RECONNECT_AFTER
}

impl Core {
    pub(super) fn answered(&mut self, slot: usize, answer: Answer, arrival: Arrival) {
        if let Some(delay) = self.run.plan.options.read_delay
            && slot < self.brokers.len()
            && self.run.started_at().is_some()
        {
            thread::sleep(Duration::from_nanos(delay.0));
        }
        let now = host::now();
        let Some(InFlight {
            sent, mut timing, ..
        }) = self.conns[slot].take_request(answer.opaque, arrival, now)
        else {
            let text = format!(
                "a response to request {}, which was never sent",
                answer.opaque
            );
            self.recorder.fault(Fault::Garbled, text);
            return self.peer_ready(slot);
        };
        let peer = self.peers[slot];
        if matches!(peer, Peer::SlowReader(_)) {
            return;
        }
        let is_refused = answer.code == response::SYSTEM_BUSY;
        let end = if is_refused {
            End::Refused
        } else {
            End::Answered
        };
        if let Some(limit) = herd::limit(&self.run.plan.options).filter(|_| sent.is_measured) {
            match peer {
                Peer::Client(_) => self.run.herds.note_response(sent.due, now),
                _ => timing.is_mass_start = self.run.herds.covers(sent.due, now, limit),
            }
        }
        self.recorder.finish(sent, timing, now, end);
        if self.run.plan.options.closed {
            self.read_next(slot, answer.opaque);
        }
        let changed = answer.changed;
        if matches!(sent.request, Request::Route(_) | Request::BrokerList) {
            let case = Case {
                sent,
                code: answer.code,
                body: answer.body,
                arrived: now,
            };
            if sent.request == Request::BrokerList && self.take_list(slot, &case) {
                return;
            }
            if (is_refused || !self.verify_body(case)) && sent.milestone.is_some() {
                self.conns[slot].unverified.push(sent);
            }
            return;
        }
        let verified = self.verify_header(&sent, &answer, now);
        let is_wrong = verified.is_err() && !is_refused;
        let findings = &mut self.recorder.findings;
        if is_refused {
            findings.keep(Finding::new(Fault::Overloaded, sent.op.title()));
        } else if let Err(finding) = verified {
            let detail = format!("{}: {}", sent.op.title(), finding.detail);
            self.run.lag.note_fault(finding.fault, now);
            findings.fault(Finding::new(finding.fault, detail));
        }
        findings.read += u64::from(sent.is_measured && !is_refused);
        if matches!(peer, Peer::Broker(_)) {
            let run = Arc::clone(&self.run);
            let broker = &mut self.brokers[slot];
            // Like a real broker, look only at the response code.
            let is_accepted = answer.code == response::SUCCESS;
            let effects = broker.answered(&run, &sent, is_accepted, changed, now);
            if broker.is_up() || is_wrong {
                self.peer_ready(slot);
            }
            self.apply_effects(slot, effects, now, Timing::default());
            self.release_held(slot);
        }
    }

    /// Verifies a route or broker list response. A duplicate of a verified response is normally accepted at
    /// once. Other responses are queued for the verifier thread. Returns false if verification was skipped
    /// because the queue is full.
    fn verify_body(&mut self, case: Case) -> bool {
        let is_measured = case.sent.is_measured;
        let needs_verifier = case.sent.milestone.is_some() || case.is_watch();
        if !needs_verifier && self.known.accepts(&self.run, &case) {
            self.recorder.findings.equal += u64::from(is_measured);
            return true;
        }
        let is_read = match case.sent.request {
            Request::BrokerList if !self.verifier_queue.has_capacity(&case) => {
                self.verify_list(case)
            }
            _ => self.verifier_queue.submit(case),
        };
        self.recorder.findings.unread += u64::from(is_measured && !is_read);
        is_read
    }

    /// Runs a fast check of a broker list on this thread. Used when the verifier thread's queue is full.
    ///
    /// A list that fails the check is queued anyway, using reserved capacity. Returns false if the reserve is
    /// full too, and the list stays unverified.
    fn verify_list(&mut self, case: Case) -> bool {
        let truth = self.run.truth(case.sent.at, case.arrived);
        let check = || self.lists.check(&truth, case.code, &case.body);
        let Some(listed) = self.known.verify(&self.run, &case, check) else {
            return self.verifier_queue.submit_suspect(case);
        };
        self.note_listed(&case, listed.brokers());
        self.recorder.findings.read += u64::from(case.sent.is_measured);
        true
    }

    fn verify_header(&self, sent: &Sent, answer: &Answer, now: Nanos) -> Result<(), Finding> {
        let expected = match sent.request {
            Request::AbsentRoute(_) => response::TOPIC_NOT_EXIST,
            _ => response::SUCCESS,
        };
        if answer.code != expected {
            return Err(refused(answer.code));
        }
        match sent.request {
            Request::Register(what) => {
                self.verify_master(what.broker, answer.master_addr.as_deref(), sent.at, now)
            }
            Request::Version(..) if answer.changed.is_none() => {
                Err(Finding::new(Fault::Wrong, "the field `changed` is missing"))
            }
            _ => Ok(()),
        }
    }

    /// Checks the `masterAddr` field (`named`) of a registration response. A slave must get its master's
    /// address if that master is registered. A master must get no address.
    fn verify_master(
        &self,
        broker: u32,
        named: Option<&str>,
        sent: Nanos,
        now: Nanos,
    ) -> Result<(), Finding> {
        let topology = &self.run.plan.topology;
        let master = topology.members(topology.group(broker)).start;
        let presence = self.run.state.presence(master, sent, now);
        let is_new_master = |other: u32| {
            other != broker
                && topology.members(topology.group(broker)).contains(&other)
                && self.run.state.may_be_promoted(other)
        };
        let fault = match effective_master(named, broker == master) {
            Some(named) if parse_addr(named).is_some_and(is_new_master) => return Ok(()),
            None if broker != master && presence == Presence::Must => Fault::Lost,
            None => return Ok(()),
            Some(named) if broker == master || parse_addr(named) != Some(master) => Fault::Wrong,
            Some(_) if matches!(presence, Presence::Gone | Presence::Never) => {
                self.run.truth(sent, now).ghost(master)
            }
            Some(_) => return Ok(()),
        };
        Err(wrong_master(fault, broker, named))
    }

    /// Handles the end of a connection that loadgen did not close.
    pub(super) fn disconnected(&mut self, slot: usize, why: &str) {
        let peer = self.peers[slot];
        let by_restart = self.run.is_ended_by_restart(self.conns[slot].since);
        if !self.conns[slot].inbound.is_between_frames() && !by_restart {
            let text = format!("{peer:?}: the connection ended within a response ({why})");
            self.recorder.fault(Fault::CutFrame, text);
        }
        let now = host::now();
        let is_expected = by_restart || self.conns[slot].is_idle(now);
        if matches!(self.conns[slot].link, Link::Open(_)) {
            self.peer_ready(slot);
        }
        let in_flight = self.conns[slot].close();
        let delay = reconnect_delay(slot);
        let retry = |action| vec![Effect::ReportClosed, Effect::Retry(action, delay)];
        let effects = match peer {
            Peer::SlowReader(_) => {
                self.recorder.now.slow_closed += 1;
                Vec::new()
            }
            Peer::Broker(_) => {
                self.run.lag.note_lost_connection();
                let run = Arc::clone(&self.run);
                self.brokers[slot].disconnected(&run, by_restart, now)
            }
            Peer::Client(_) => retry(Action::Read),
            Peer::Watcher => retry(Action::ReadBrokerList),
        };
        if effects.contains(&Effect::ReportClosed) && !is_expected {
            let text = format!("{peer:?}: {why}, {} requests in flight", in_flight.len());
            self.recorder.fault(Fault::Closed, text);
            let end = match self
                .run
                .lag
                .may_have_caused(Fault::Closed, now, &self.run.plan.options)
            {
                true => End::Dropped,
                false => End::Unanswered,
            };
            for request in &in_flight {
                self.recorder.finish(request.sent, request.timing, now, end);
            }
        }
        self.apply_effects(slot, effects, now, Timing::default());
        self.release_held(slot);
    }

    pub(super) fn is_in_mass_start(&self, slot: usize) -> bool {
        self.run.plan.options.has_mass_start() && self.brokers[slot].start_milestone().is_some()
    }

    /// Runs the actions that a broker deferred while it waited for a response. Stops as soon as the
    /// broker has to wait again.
    pub(super) fn release_held(&mut self, slot: usize) {
        while let Some(held) = self.conns[slot]
            .held
            .pop_front_if(|_| !self.brokers[slot].is_waiting())
        {
            let now = host::now();
            let effects = match self.stage {
                Stage::Draining => Vec::new(),
                _ if !self.run.is_server_away() => {
                    self.brokers[slot].act(&self.run, held.action, held.due, held.count, now)
                }
                _ if held.action == Action::Start => vec![Effect::Retry(Action::Start, 0)],
                _ => Vec::new(),
            };
            self.recorder.end_hold(held.due, now, !effects.is_empty());
            let timing = Timing {
                held: now.saturating_sub(held.due + held.behind_encoding),
                is_mass_start: held.is_behind_mass_start,
                lag: self.conns[slot].lag(now).saturating_sub(held.lag_before),
                ..Timing::default()
            };
            self.apply_effects(slot, effects, held.due, timing);
        }
    }

    pub(super) fn apply_effects(
        &mut self,
        slot: usize,
        effects: Vec<Effect>,
        due: Nanos,
        timing: Timing,
    ) {
        for effect in effects {
            match effect {
                Effect::Close => {
                    self.tables.clear(slot);
                    for InFlight { sent, timing, .. } in self.conns[slot].close() {
                        self.recorder
                            .finish(sent, timing, host::now(), End::Dropped);
                    }
                }
                Effect::Send(op, request, milestone) => {
                    self.connect(slot);
                    let is_mass_start = match milestone {
                        Some((Milestone::BrokerVisible, _)) => {
                            self.run.plan.options.has_mass_start()
                        }
                        _ => {
                            op == Op::Register
                                && (timing.is_mass_start || self.is_in_mass_start(slot))
                        }
                    };
                    let sent = self.recorder.send(op, request, due, milestone);
                    self.enqueue(
                        slot,
                        sent,
                        Timing {
                            is_mass_start,
                            ..timing
                        },
                    );
                    for sent in std::mem::take(&mut self.conns[slot].unverified) {
                        self.submit(slot, sent.op, sent.request, due, sent.milestone);
                    }
                }
                Effect::Retry(action, after) => {
                    let at = host::now() + after;
                    self.retries.push(Reverse((at, self.peers[slot], action)));
                }
                Effect::Skip => self.recorder.now.skipped += 1,
                Effect::ReportClosed => {}
            }
        }
        self.flush(slot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_are_cut_off_together_reconnect_over_a_second() {
        let mut delays: Vec<_> = (5300..6300).map(reconnect_delay).collect();
        delays.sort_unstable();
        let expected = (1000..2000).map(|ms| ms * MILLISECOND);
        assert!(delays.into_iter().eq(expected));
    }
}
