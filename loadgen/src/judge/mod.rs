//! Checks the server's responses, and decides on the verdict of a run.
//!
//! A load thread accepts a response at once if it equals an already verified response. It queues all
//! other responses for its verifier thread ([`Judge`]). The verifier runs at idle priority, so it never
//! delays requests. If the queue is full, the load thread checks broker lists itself (`lists.rs`), and
//! counts other responses as unchecked.

pub(crate) mod answers;
pub(crate) mod herd;
pub(crate) mod lag;
mod late_removals;
pub(crate) mod limits;
pub(crate) mod lists;
pub mod measure;
pub(crate) mod merged;
pub(crate) mod pauses;
pub(crate) mod run;
pub(crate) mod samples;
mod sentinel;
pub(crate) mod stalls;
pub(crate) mod state;
pub(crate) mod tally;
pub mod verdict;

use std::collections::HashMap;
use std::fmt::{self, Display};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use clap::ValueEnum;
use clap::builder::PossibleValue;
use namesrv::wire::codes::response;
use rtrb::{Consumer, Producer, RingBuffer};
use serde::{Deserialize, Serialize};

use crate::judge::answers::{Freshness, Truth, check_broker_list, check_complete, inspect_route};
use crate::judge::lists::{KnownEntries, Listed};
use crate::judge::measure::{Findings, Milestone, Sent};
use crate::judge::run::Run;
use crate::plan::request::{Op, Request};
use crate::plan::topology::AUTO_CREATE_TOPIC;
use crate::units::Nanos;

/// Capacity of a verifier's queue, in bytes. Sized for broker churn, when thousands of different 420 KB
/// broker lists arrive each second.
pub(crate) const QUEUED_BYTES: usize = 64 << 20;
/// The part of [`QUEUED_BYTES`] that is reserved for routes, so that broker lists cannot crowd them out.
const RESERVED_BYTES: usize = 16 << 20;
/// Capacity of the queues to and from a verifier, in responses.
const QUEUED: usize = 1 << 16;
/// How long a verifier thread sleeps when its queue is empty.
const POLL: Duration = Duration::from_millis(2);

/// The request that checks which brokers are registered in the scenario `overload`. It reads the route of a
/// topic that every broker has. Requesting the broker list would not work, because an overloaded server may
/// refuse all such requests.
pub(crate) const WATCH_BY_ROUTE: (Op, Request) =
    (Op::RouteCheck, Request::Route(AUTO_CREATE_TOPIC));

/// The ways in which a request can fail. Reports print the doc comments of the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[value(rename_all = "snake_case")]
pub enum Fault {
    /// a registered broker is missing in a response
    Lost,
    /// a removed broker is shown
    Ghost,
    /// an old value is shown after its change was acknowledged
    Stale,
    /// something is shown that was never registered
    Wrong,
    /// a response is unreadable or belongs to no request
    Garbled,
    /// an unexpected response code
    Refused,
    /// the connection ended within a response
    CutFrame,
    /// the server closed a connection
    Closed,
    /// the server did not respond after its restart
    Away,
    /// response code 2, SYSTEM_BUSY
    Overloaded,
    /// a response took longer than --timeout
    Late,
    /// no response until the end of the run
    Unanswered,
}

impl Fault {
    /// Whether this fault is a correctness error, as opposed to a sign of overload (`SYSTEM_BUSY`,
    /// or a late or missing response).
    pub(crate) const fn is_wrong(self) -> bool {
        !matches!(self, Self::Overloaded | Self::Late | Self::Unanswered)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) fault: Fault,
    pub(crate) detail: String,
}

impl Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.fault.to_possible_value();
        let name = name.as_ref().map_or("", PossibleValue::get_name);
        write!(f, "{name}: {}", self.detail)
    }
}

impl Finding {
    pub(crate) fn new(fault: Fault, detail: impl Into<String>) -> Self {
        let detail = detail.into();
        Self { fault, detail }
    }
}

/// A response to be verified.
#[derive(Debug)]
pub(crate) struct Case {
    pub(crate) sent: Sent,
    pub(crate) code: i32,
    pub(crate) body: Bytes,
    pub(crate) arrived: Nanos,
}

impl Case {
    /// Whether this is the response to a membership probe. loadgen sends these probes to detect when the
    /// server adds or removes a broker.
    pub(crate) fn is_watch(&self) -> bool {
        let Sent { op, request, .. } = self.sent;
        op == Op::BrokerListCheck || (op, request) == WATCH_BY_ROUTE
    }

    /// Bytes of memory that this response occupies in the verifier's queue.
    pub(crate) fn size(&self) -> usize {
        self.body.len() + size_of::<Self>()
    }
}

/// Cache entry for a verified response: (request, epoch, body). The epoch is a counter that increases when a
/// simulated broker changes. A new epoch invalidates the entry.
pub(crate) type Known = (Request, u64, Bytes);

/// Caches the last verified response to each request, so that an identical response need not be parsed.
#[derive(Debug, Default)]
pub(crate) struct KnownAnswers {
    answers: HashMap<Request, (u64, Bytes)>,
    /// Completion time of the latest broker change, as (cluster version, time). Cached because computing it
    /// scans all brokers.
    list_settled: (u64, Nanos),
}

impl KnownAnswers {
    /// Returns the body of the last verified response to `request`. The next response probably equals it.
    pub(crate) fn body(&self, request: &Request) -> Option<Bytes> {
        self.answers.get(request).map(|(_, body)| body.clone())
    }

    /// Whether the response in `case` can be accepted without parsing: it equals the cached
    /// response, and the brokers that it describes have not changed since.
    pub(crate) fn accepts(&mut self, run: &Run, case: &Case) -> bool {
        let epoch = self.epoch(run, case);
        let Some((known_epoch, body)) = self.answers.get_mut(&case.sent.request) else {
            return false;
        };
        // Compare pointers first, to avoid comparing up to 420 KB. The two bodies usually share one buffer.
        let is_same = std::ptr::eq(&**body, &*case.body);
        let is_correct = case.code == response::SUCCESS
            && epoch == Some(*known_epoch)
            && (is_same || *body == case.body);
        if is_correct && !is_same {
            body.clone_from(&case.body);
        }
        is_correct
    }

    /// Returns the result of `check`, which is `Some` for a correct response. Such a response is
    /// cached, unless the simulated cluster has changed since the request was sent.
    pub(crate) fn verify<T>(
        &mut self,
        run: &Run,
        case: &Case,
        check: impl FnOnce() -> Option<T>,
    ) -> Option<T> {
        let (before, checked) = (self.epoch(run, case), check());
        let is_correct = checked.is_some();
        if let Some(epoch) = before.filter(|_| is_correct && self.epoch(run, case) == before) {
            self.insert((case.sent.request, epoch, case.body.clone()));
        }
        checked
    }

    /// Returns the version number under which this response can be cached. The number increases whenever a
    /// relevant simulated broker changes.
    ///
    /// Returns `None` if such a change may have raced with the request. The response is then not cacheable.
    fn epoch(&mut self, run: &Run, case: &Case) -> Option<u64> {
        match case.sent.request {
            Request::Route(topic) => {
                let topology = &run.plan.topology;
                let groups = &topology.topic(topic).groups;
                run.state.settled_groups(topology, groups, case.sent.at)
            }
            _ => {
                let epoch = run.state.epoch();
                if self.list_settled.0 != epoch || epoch == 0 {
                    self.list_settled = (epoch, run.state.settled_at());
                }
                (self.list_settled.1 <= case.sent.at).then_some(epoch)
            }
        }
    }

    pub(crate) fn insert(&mut self, (request, epoch, body): Known) {
        self.answers.insert(request, (epoch, body));
    }
}

/// The queue through which a load thread hands responses to its verifier thread. It is lock-free,
/// because the low-priority verifier can be preempted at any time and must never block the load thread.
#[derive(Debug)]
pub(crate) struct JudgeQueue {
    /// Sends responses to the verifier. `None` after [`JudgeQueue::close`].
    cases: Option<Producer<Case>>,
    /// Total bytes of the responses that wait for the verifier.
    queued: Arc<AtomicUsize>,
    verified: Consumer<Known>,
}

impl JudgeQueue {
    /// Passes a response to the verifier. Returns false if its queue is full.
    pub(crate) fn submit(&mut self, case: Case) -> bool {
        self.has_capacity(&case) && self.push(case)
    }

    /// Queues a broker list that the load thread suspects is wrong. Returns false if the queue is full.
    /// Suspect lists get extra queue space: they may use half of [`RESERVED_BYTES`].
    pub(crate) fn submit_suspect(&mut self, case: Case) -> bool {
        self.fits(&case, QUEUED_BYTES - RESERVED_BYTES / 2) && self.push(case)
    }

    pub(crate) fn has_capacity(&self, case: &Case) -> bool {
        match case.sent.request {
            Request::BrokerList => self.fits(case, QUEUED_BYTES - RESERVED_BYTES),
            _ => self.fits(case, QUEUED_BYTES),
        }
    }

    fn fits(&self, case: &Case, limit: usize) -> bool {
        self.cases.as_ref().is_some_and(|cases| !cases.is_full())
            && self.queued.load(Relaxed) + case.size() <= limit
    }

    fn push(&mut self, case: Case) -> bool {
        self.queued.fetch_add(case.size(), Relaxed);
        let cases = self.cases.as_mut();
        cases.is_some_and(|cases| cases.push(case).is_ok())
    }

    /// Pops the next response that the verifier has found correct, for the load thread to cache.
    pub(crate) fn next_right(&mut self) -> Option<Known> {
        self.verified.pop().ok()
    }

    /// Closes the queue. The verifier exits after draining it.
    pub(crate) fn close(&mut self) {
        self.cases = None;
    }
}

/// The verifier: checks the responses that one load thread has received, on a separate thread.
pub(crate) struct Judge {
    run: Arc<Run>,
    cases: Consumer<Case>,
    queued: Arc<AtomicUsize>,
    verified: Producer<Known>,
    known: KnownAnswers,
    lists: KnownEntries,
    findings: Findings,
    /// Start time of each broker's last recorded outage. Ensures that the broker's removal latency is
    /// recorded only once per outage.
    seen_gone: Vec<Nanos>,
}

impl Judge {
    pub(crate) fn new(run: Arc<Run>) -> (Self, JudgeQueue) {
        let (to_verifier, cases) = RingBuffer::new(QUEUED);
        let (verified, from_verifier) = RingBuffer::new(QUEUED);
        let queued = Arc::new(AtomicUsize::new(0));
        let verifier_queue = JudgeQueue {
            cases: Some(to_verifier),
            queued: Arc::clone(&queued),
            verified: from_verifier,
        };
        let verifier = Self {
            seen_gone: vec![0; run.plan.options.brokers as usize],
            known: KnownAnswers::default(),
            lists: KnownEntries::new(usize::MAX),
            findings: Findings::default(),
            run,
            cases,
            queued,
            verified,
        };
        (verifier, verifier_queue)
    }

    /// Verifies responses until the queue is closed and empty.
    pub(crate) fn work(mut self) -> Findings {
        self.work_until_closed();
        while self.verify_next() {}
        self.findings
    }

    pub(crate) fn work_until_closed(&mut self) {
        while !self.cases.is_abandoned() {
            if !self.verify_next() {
                thread::sleep(POLL);
            }
        }
    }

    /// Verifies the next queued response. Returns false if the queue is empty.
    fn verify_next(&mut self) -> bool {
        let Ok(case) = self.cases.pop() else {
            return false;
        };
        self.judge(&case);
        self.queued.fetch_sub(case.size(), Relaxed);
        true
    }

    pub(crate) fn judge(&mut self, case: &Case) {
        let run = Arc::clone(&self.run);
        if !case.is_watch() && self.known.accepts(&run, case) {
            self.findings.equal += u64::from(case.sent.is_measured);
            self.reach(case);
            return;
        }
        let epoch = self.known.epoch(&run, case);
        let truth = run.truth(case.sent.at, case.arrived);
        let checked = match case.sent.request {
            Request::Route(topic) => self.check_route(&truth, topic, case),
            _ => self.check_list(&truth, case).map(|()| Freshness::Verified),
        };
        match checked {
            Ok(Freshness::Unknown) => self.findings.unread += u64::from(case.sent.is_measured),
            _ => self.findings.read += u64::from(case.sent.is_measured),
        }
        if let Err(finding) = checked {
            run.has_unknown_entry
                .fetch_or(finding.fault == Fault::Wrong, Relaxed);
            let detail = format!("{}: {}", case.sent.op.title(), finding.detail);
            run.lag.note_fault(finding.fault, case.arrived);
            self.findings.fault(Finding::new(finding.fault, detail));
            run.note_wrong(&self.findings.examples);
            return;
        }
        self.reach(case);
        // Cache the response only if the cluster has not changed since the request.
        if let Some(epoch) = epoch
            && self.known.epoch(&run, case) == Some(epoch)
            && case.code == response::SUCCESS
        {
            let known = (case.sent.request, epoch, case.body.clone());
            self.known.insert(known.clone());
            // Send the verified response to the load thread's cache. A full queue is harmless: the load
            // thread just submits the next identical response for verification again.
            let _ = self.verified.push(known);
        }
    }

    fn check_route(
        &mut self,
        truth: &Truth<'_>,
        topic: u32,
        case: &Case,
    ) -> Result<Freshness, Finding> {
        let (shown, freshness) = inspect_route(truth, topic, case.code, &case.body)?;
        if case.is_watch() {
            self.record_listed(case, &Listed::new(truth.topology, &shown));
        }
        check_complete(truth, topic, &shown).map(|()| freshness)
    }

    fn check_list(&mut self, truth: &Truth<'_>, case: &Case) -> Result<(), Finding> {
        let Case { code, body, .. } = case;
        let listed = match self.lists.check(truth, *code, body) {
            Some(listed) => listed,
            None => Listed::new(truth.topology, &check_broker_list(truth, *code, body)?),
        };
        self.record_listed(case, &listed);
        Ok(())
    }

    fn reach(&mut self, case: &Case) {
        if let Some((milestone, from)) = case.sent.milestone {
            self.findings.reach(milestone, from, case.arrived);
        }
    }

    /// Records the number of brokers in the response. If the request was a membership probe, also records the
    /// removal latency of each stopped broker that is no longer listed.
    fn record_listed(&mut self, case: &Case, listed: &Listed) {
        let duration = self.run.plan.options.duration;
        self.findings
            .note_listed(case.arrived, listed.brokers(), duration);
        if !case.is_watch() {
            return;
        }
        for broker in 0..self.run.plan.topology.brokers {
            let lost_at = self.run.state.down_from(broker);
            let seen = &mut self.seen_gone[broker as usize];
            if let Some(lost_at) = lost_at.filter(|at| *at != *seen && *at <= case.sent.at)
                && !listed.contains(&self.run.plan.topology, broker)
            {
                *seen = lost_at;
                self.findings
                    .reach(Milestone::BrokerGone, lost_at, case.arrived);
            }
        }
    }
}

#[cfg(test)]
mod tests;
