//! Records the latencies of each kind of request, and the results of verifying the responses.
//!
//! A latency runs from the first attempt to write a request until the kernel has received the end of
//! its response. loadgen's own delays before and after that are recorded separately. But if a simulated
//! broker holds a request back until an earlier one gets its response, that wait counts as latency.
//!
//! Each kind of request has two latency histograms: one of all requests, and one that omits
//! requests delayed by a stall of the machine.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use clap::ValueEnum;
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use crate::host;
use crate::interrupt;
use crate::judge::lag::{BEHIND, LagTracker};
use crate::judge::limits::Limits;
use crate::judge::samples::{Cause, Phase, RECOVERY_TIME, Samples};
use crate::judge::stalls::Stalls;
use crate::judge::{Fault, Finding};
use crate::options::Options;
use crate::plan::Phases;
use crate::plan::request::{Op, Request};
use crate::units::{MILLISECOND, Nanos, Time};

/// Delay before a finished request is recorded. A machine stall (such as a hypervisor pause) is
/// detected only afterwards, and we need to know whether one delayed the request.
pub(crate) const RECORD_DELAY: Nanos = 200 * MILLISECOND;
/// Limits how many requests may be blamed on machine stalls instead of the server. For example, if the
/// hypervisor and other programs took 2 % of the CPU time, the limit is 5 × 2 % = 10 % of the requests.
const MAX_EXCLUSION_FACTOR: f64 = 5.0;
/// We assume that the hypervisor and other programs take at least this fraction of the CPU time.
/// The kernel's counters are too coarse to measure less.
const MIN_TAKEN_SHARE: f64 = 0.01;
/// Maximum number of examples per kind of fault.
const EXAMPLES: usize = 8;

/// A histogram in microseconds, with three significant digits.
#[derive(Clone, Debug)]
pub(crate) struct Latencies(pub(crate) Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        Self(Histogram::new(3).unwrap_or_else(|_| unreachable!("three digits are valid")))
    }
}

impl Latencies {
    pub(crate) fn record(&mut self, time: Nanos) {
        // Recording cannot go out of range, because the histogram grows as needed.
        let _ = self.0.record(time / 1000);
    }

    pub(crate) fn add(&mut self, other: &Self) {
        let _ = self.0.add(&other.0);
    }
}

/// A cluster event whose propagation time is measured. Reports print the doc comments of the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Milestone {
    /// a starting broker is in its route
    BrokerVisible,
    /// a changed topic is in its route
    ChangeVisible,
    /// a lost broker is no longer listed
    BrokerGone,
    /// a restarted NameServer responds
    ServerBack,
    /// from the stop of the NameServer on, a topic has a route
    TopicAnswered,
    /// from the stop of the NameServer on, a route has all its brokers
    TopicComplete,
    /// from the stop of the NameServer on, a route has no lost brokers
    TopicClean,
}

/// The measurements for one kind of request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Measured {
    pub(crate) sent: u64,
    pub(crate) answered: u64,
    /// Number of slow or failed requests that are blamed on the server. Excludes those caused by a
    /// machine stall or by loadgen's own lag.
    pub(crate) slow: u64,
    /// Requests that were slow only because the machine stalled.
    pub(crate) slow_by_stalls: u64,
    /// Requests that may have been slow because loadgen itself lagged. Too many make the run inconclusive.
    pub(crate) slow_by_tool: u64,
    /// Requests that exceed their latency limit only when measured from their scheduled send time.
    pub(crate) sent_late: u64,
    /// Slow requests within a burst, in which many brokers start or many clients poll at once. They
    /// are counted separately because a burst has its own deadline.
    pub(crate) slow_in_mass_start: u64,
    /// Latencies, excluding requests delayed by a machine stall.
    pub(crate) latency: Latencies,
    /// Latencies of all requests, including those that a stall delayed.
    pub(crate) with_stalls: Latencies,
    /// Delay between each request's scheduled and actual send time.
    pub(crate) send_delay: Latencies,
    /// Times from the scheduled send time until loadgen has read the response. They include `send_delay`.
    pub(crate) from_due: Latencies,
}

impl Measured {
    pub(crate) fn add(&mut self, other: &Self) {
        self.sent += other.sent;
        self.answered += other.answered;
        self.slow += other.slow;
        self.slow_by_stalls += other.slow_by_stalls;
        self.slow_by_tool += other.slow_by_tool;
        self.sent_late += other.sent_late;
        self.slow_in_mass_start += other.slow_in_mass_start;
        self.from_due.add(&other.from_due);
        self.latency.add(&other.latency);
        self.with_stalls.add(&other.with_stalls);
        self.send_delay.add(&other.send_delay);
    }

    /// Number of slow requests, whatever the cause.
    pub(crate) const fn all_slow(&self) -> u64 {
        self.slow + self.slow_by_stalls + self.slow_by_tool + self.slow_in_mass_start
    }

    /// Number of requests that `latency` omits because a stall of the machine delayed them.
    pub(crate) fn set_aside(&self) -> u64 {
        self.with_stalls.0.len() - self.latency.0.len()
    }
}

/// The measurements of one load thread during one second, or their sum over several load threads and seconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Interval {
    pub(crate) ops: BTreeMap<Op, Measured>,
    /// Route read latencies before, during and after the scenario's disturbance (such as a loss of brokers).
    pub(crate) periods: [Latencies; 3],
    /// Number of requests skipped because the simulated broker still had a request in flight.
    pub(crate) skipped: u64,
    /// Queueing delays in the simulated brokers. A broker queues a request while its previous one
    /// is in flight.
    pub(crate) held: Latencies,
    /// Number of deliberately slow connections (`--slow-readers`) that the server closed.
    pub(crate) slow_closed: u64,
    /// CPU time of the load thread in this interval. `wall` is the wall-clock time.
    pub(crate) busy: Nanos,
    pub(crate) wall: Nanos,
}

impl Interval {
    pub(crate) fn add(&mut self, other: &Self) {
        for (op, measured) in &other.ops {
            self.ops.entry(*op).or_default().add(measured);
        }
        for (sum, period) in self.periods.iter_mut().zip(&other.periods) {
            sum.add(period);
        }
        self.skipped += other.skipped;
        self.held.add(&other.held);
        self.slow_closed += other.slow_closed;
        self.busy += other.busy;
        self.wall += other.wall;
    }

    /// Blames the server after all, if implausibly many requests were blamed on machine stalls.
    /// Returns true in that case. This catches a server that exhausts its own CPU quota, because
    /// throttling looks like a machine stall.
    ///
    /// `taken_share` is the fraction of CPU time that the hypervisor and other programs took. The
    /// higher it is, the more stalls are plausible.
    pub(crate) fn cancel_implausible_exclusions(&mut self, taken_share: f64) -> bool {
        let all = self.all_ops();
        let limit = MAX_EXCLUSION_FACTOR * taken_share.max(MIN_TAKEN_SHARE);
        let is_implausible = all.set_aside() as f64 >= limit * all.with_stalls.0.len() as f64;
        if is_implausible {
            for measured in self.ops.values_mut() {
                measured.slow += std::mem::take(&mut measured.slow_by_stalls);
                measured.latency = measured.with_stalls.clone();
            }
        }
        is_implausible
    }

    /// Returns the measurements summed over all kinds of requests.
    pub(crate) fn all_ops(&self) -> Measured {
        let mut sum = Measured::default();
        self.ops.values().for_each(|op| sum.add(op));
        sum
    }
}

/// Maximum number of points in [`Findings::listed`] during the measurement. A longer run has a coarser resolution.
const LISTED_POINTS: Nanos = 1000;

/// The results of checking responses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Findings {
    /// Number of responses in the measurement period that were parsed and verified.
    pub(crate) read: u64,
    /// Responses that were identical to a verified one.
    pub(crate) equal: u64,
    /// Responses whose body was not checked, or too late to tell whether it was stale.
    pub(crate) unread: u64,
    /// Number of faults of each kind during the whole run, including the warm-up.
    pub(crate) faults: BTreeMap<Fault, u64>,
    pub(crate) examples: Vec<Finding>,
    pub(crate) milestones: BTreeMap<Milestone, Latencies>,
    /// Time series of the number of brokers that the server listed, keyed by response arrival time.
    pub(crate) listed: BTreeMap<Nanos, u32>,
    pub(crate) last_visible_at: Option<Nanos>,
}

impl Findings {
    pub(crate) fn fault(&mut self, finding: Finding) {
        *self.faults.entry(finding.fault).or_default() += 1;
        self.keep(finding);
    }

    /// Records that the server listed this many `brokers`, in a run of this `duration`.
    pub(crate) fn note_listed(&mut self, at: Nanos, brokers: u32, duration: Time) {
        let step = duration.0 / LISTED_POINTS + 1;
        self.listed.insert(at / step * step, brokers);
    }

    /// Records how long it took until the server showed a change that began at `from`.
    pub(crate) fn reach(&mut self, milestone: Milestone, from: Nanos, now: Nanos) {
        let times = self.milestones.entry(milestone).or_default();
        times.record(now.saturating_sub(from));
        if milestone == Milestone::BrokerVisible {
            self.last_visible_at = self.last_visible_at.max(Some(now));
        }
    }

    /// The longest time until a milestone was reached, in microseconds. `None` if it never was.
    pub(crate) fn last_us(&self, milestone: Milestone) -> Option<u64> {
        Some(self.milestones.get(&milestone)?.0.max())
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.read += other.read;
        self.equal += other.equal;
        self.unread += other.unread;
        for (fault, count) in other.faults {
            *self.faults.entry(fault).or_default() += count;
        }
        let examples = other.examples.into_iter();
        examples.for_each(|finding| self.keep(finding));
        for (milestone, times) in &other.milestones {
            self.milestones.entry(*milestone).or_default().add(times);
        }
        self.listed.extend(other.listed);
        self.last_visible_at = self.last_visible_at.max(other.last_visible_at);
    }

    /// Stores `finding` as an example for the report. Does not increment the fault count. Keeps at
    /// most `EXAMPLES` distinct examples per kind of fault.
    pub(crate) fn keep(&mut self, finding: Finding) {
        let alike = |kept: &&Finding| kept.fault == finding.fault;
        if self.examples.iter().filter(alike).count() < EXAMPLES
            && !self.examples.contains(&finding)
        {
            self.examples.push(finding);
        }
    }
}

/// A request that was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub(crate) op: Op,
    pub(crate) request: Request,
    /// Scheduled send time. `at` is the time at which loadgen began to prepare the request.
    pub(crate) due: Nanos,
    pub(crate) at: Nanos,
    /// Whether the request was due during the measurement period.
    pub(crate) is_measured: bool,
    /// Set if this request checks whether an event, such as a topic change, has become visible.
    /// Holds the event and its start time.
    pub(crate) milestone: Option<(Milestone, Nanos)>,
}

/// Context that affects how a request's latency is evaluated.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Timing {
    /// Time spent queued in the simulated broker, behind an earlier request that was still in flight.
    pub(crate) held: Nanos,
    /// Whether the request is part of a burst, in which many brokers start or many clients poll at once.
    pub(crate) is_mass_start: bool,
    /// The part of the latency that loadgen itself caused by servicing the connection late.
    pub(crate) lag: Nanos,
    /// Time from [`Sent::at`] until the first attempt to write the request.
    pub(crate) preparation: Nanos,
    /// Time for which the complete response waited for loadgen. `None` without a usable receive timestamp.
    pub(crate) unread: Option<Nanos>,
}

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Answered,
    /// Response code 2, SYSTEM_BUSY.
    Refused,
    Unanswered,
    /// loadgen closed the connection before the response arrived. The request is recorded only if
    /// it had already exceeded its latency limit.
    Dropped,
}

/// Records the requests of one load thread.
#[derive(Debug)]
pub(crate) struct Recorder {
    pub(crate) now: Interval,
    pub(crate) findings: Findings,
    pub(crate) samples: Samples,
    /// Finished requests with their end times. Each waits here for [`RECORD_DELAY`] before it is recorded.
    waiting: VecDeque<(Sent, Nanos, End, Timing)>,
    measured: Range<Nanos>,
    disturbed: Range<Nanos>,
    options: Options,
    limits: Limits,
    stalls: Arc<Stalls>,
    lag: Arc<LagTracker>,
}

impl Recorder {
    /// Creates a recorder, which measures nothing until [`begin`](Self::begin) is called.
    pub(crate) fn new(options: Options, stalls: Arc<Stalls>, lag: Arc<LagTracker>) -> Self {
        Self {
            now: Interval::default(),
            findings: Findings::default(),
            samples: Samples::default(),
            waiting: VecDeque::new(),
            measured: 0..0,
            disturbed: 0..0,
            limits: Limits::new(&options),
            options,
            stalls,
            lag,
        }
    }

    /// Sets the time ranges of the measurement and of the scenario's disturbance (such as a loss of
    /// brokers). The times in `phases` are relative to `start`.
    pub(crate) fn begin(&mut self, phases: &Phases, start: Nanos) {
        self.measured = start + phases.measure_from..start + phases.end;
        self.disturbed = start + phases.disturbed_from..start + phases.disturbed_until;
    }

    /// Records the sending of a request.
    pub(crate) fn send(
        &mut self,
        op: Op,
        request: Request,
        due: Nanos,
        milestone: Option<(Milestone, Nanos)>,
    ) -> Sent {
        let at = host::now();
        let is_measured = self.measured.contains(&due);
        if is_measured {
            let record = self.now.ops.entry(op).or_default();
            record.sent += 1;
            // The delay of other requests is recorded with their latency.
            if op.is_oneway() {
                record.send_delay.record(at.saturating_sub(due));
            }
        }
        let milestone = milestone.filter(|(_, from)| self.measured.contains(from));
        Sent {
            op,
            request,
            due,
            at,
            is_measured,
            milestone,
        }
    }

    /// Records how long a request was queued behind the simulated broker's previous request. If
    /// `is_sent` is false, also counts the request as skipped.
    pub(crate) fn end_hold(&mut self, due: Nanos, now: Nanos, is_sent: bool) {
        if self.measured.contains(&due) {
            self.now.held.record(now.saturating_sub(due));
            self.now.skipped += u64::from(!is_sent);
        }
    }

    /// Records the end of a request.
    pub(crate) fn finish(&mut self, sent: Sent, timing: Timing, now: Nanos, end: End) {
        let lag = timing.lag + timing.unread.unwrap_or(0);
        self.lag.note(now.saturating_sub(lag), now);
        if sent.is_measured {
            self.waiting.push_back((sent, now, end, timing));
        }
        self.record_until(now);
    }

    /// Returns and resets the measurements since the last call. Requests that finished less than
    /// [`RECORD_DELAY`] before `now` are left for the next call. Pass a `now` far in the future to
    /// get them too.
    pub(crate) fn take(&mut self, now: Nanos) -> Interval {
        self.record_until(now);
        std::mem::take(&mut self.now)
    }

    fn record_until(&mut self, now: Nanos) {
        let is_due = |(_, finished, ..): &mut (_, Nanos, _, _)| *finished + RECORD_DELAY <= now;
        while let Some((sent, finished, end, timing)) = self.waiting.pop_front_if(is_due) {
            self.record(&sent, timing, finished, end);
        }
    }

    fn record(&mut self, sent: &Sent, timing: Timing, read_at: Nanos, end: End) {
        let began = (sent.at + timing.preparation).saturating_sub(timing.held);
        let unread = timing.unread.unwrap_or(0);
        let finished = read_at.saturating_sub(unread);
        let (latency, limit) = (finished.saturating_sub(began), self.limits.of(sent.op));
        let send_delay = began.saturating_sub(sent.due);
        let has_failed = matches!(end, End::Refused | End::Unanswered);
        if end == End::Dropped && latency <= limit {
            return;
        }
        let stalled = self.stalls.explained(began, finished);
        // Include loadgen's lag on other connections. Responses that loadgen reads late pile up in
        // the server, which may then legitimately delay or refuse this request.
        let behind = self.lag.time_behind(began, finished);
        let is_read = matches!(sent.request, Request::Route(_) | Request::BrokerList);
        let is_shed = end == End::Refused || has_failed && self.options.has_overload();
        let lag = timing.lag.max(behind);
        // A loadgen that is this late does not deliver the planned load, so a fast response proves nothing.
        let is_overloaded = |limit: Nanos| {
            timing.preparation >= limit.max(BEHIND)
                || unread > limit && unread - limit > self.stalls.explained(finished, read_at)
        };
        let miss = |limit: Nanos| match end {
            _ if is_shed && behind > 0 && is_read => Some(Cause::Lag),
            End::Refused | End::Unanswered => Some(Cause::Server),
            _ if latency <= limit => is_overloaded(limit).then_some(Cause::Lag),
            _ if latency <= limit + stalled => Some(Cause::Stall),
            _ if latency <= limit + stalled + lag => Some(Cause::Lag),
            _ => Some(Cause::Server),
        };
        let (slow, error) = (miss(limit), miss(sent.op.time_limit(&self.options)));

        let period = self.period(sent.due);
        let is_burst = timing.is_mass_start && !self.options.has_overload();
        let phase = if is_burst {
            Phase::Burst
        } else {
            Phase::TIMELINE[period]
        };
        let counts = self.samples.entry(sent.op, phase);
        counts.total += 1;
        counts.slow.count(slow);
        counts.errors.count(error);
        counts.refused += u64::from(end == End::Refused);
        counts.unanswered += u64::from(end == End::Unanswered);
        let has_response = matches!(end, End::Answered | End::Refused);
        counts.unstamped += u64::from(has_response && timing.unread.is_none());
        counts.longest_lag = counts.longest_lag.max(send_delay + lag + unread);

        let record = self.now.ops.entry(sent.op).or_default();
        record.answered += u64::from(end == End::Answered);
        record.with_stalls.record(latency);
        record.send_delay.record(send_delay);
        let from_due = send_delay + latency + unread;
        record.from_due.record(from_due);
        if !slow.map_or(stalled > latency, |cause| cause == Cause::Stall) {
            record.latency.record(latency);
        }
        match slow {
            _ if is_burst && !has_failed => record.slow_in_mass_start += u64::from(slow.is_some()),
            Some(Cause::Server) => record.slow += 1,
            Some(Cause::Stall) => record.slow_by_stalls += 1,
            Some(Cause::Lag) => record.slow_by_tool += 1,
            None => {
                let excess = from_due.saturating_sub(limit);
                record.sent_late +=
                    u64::from(excess > 0 && excess > self.stalls.explained(sent.due, read_at));
            }
        }
        if sent.op == Op::Route {
            // `periods` has only before, during and after, so `Phase::Recovering` counts as after.
            self.now.periods[period.min(2)].record(latency);
        }
        if error == Some(Cause::Server) {
            let fault = match end {
                End::Refused => Fault::Overloaded,
                End::Unanswered if !self.options.has_overload() => Fault::Unanswered,
                _ => Fault::Late,
            };
            self.fault(fault, sent.op.title());
        }
    }

    /// Returns the phase of the run that contains the time `due`, as an index into [`Phase::TIMELINE`].
    fn period(&self, due: Nanos) -> usize {
        let Range { start, end } = self.disturbed;
        [start, end, end + RECOVERY_TIME].partition_point(|boundary| *boundary <= due)
    }

    pub(crate) fn fault(&mut self, fault: Fault, detail: impl Into<String>) {
        // The signal that interrupts loadgen often ends the server too.
        if interrupt::is_received() && matches!(fault, Fault::Closed | Fault::CutFrame) {
            return;
        }
        self.lag.note_fault(fault, host::now());
        self.findings.fault(Finding::new(fault, detail));
    }
}

#[cfg(test)]
mod tests;
