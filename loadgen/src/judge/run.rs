//! State that all threads of a run share.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use crate::access::Access;
use crate::host;
use crate::interrupt;
use crate::judge::answers::Truth;
use crate::judge::herd::Herds;
use crate::judge::lag::{LagTracker, can_follow_lag};
use crate::judge::limits::Limits;
use crate::judge::samples::Samples;
use crate::judge::stalls::Stalls;
use crate::judge::state::ClusterState;
use crate::judge::tally::Tally;
use crate::judge::{Fault, Finding};
use crate::plan::{Phases, Plan};
use crate::units::{MILLISECOND, Nanos};

/// Delay between [`Run::begin`] and the start of the load. Gives all load threads time to see the start time.
const LEAD: Nanos = 50 * MILLISECOND;

#[derive(Debug)]
pub(crate) struct Run {
    /// The NameServer under test.
    pub(crate) addr: SocketAddr,
    pub(crate) access: Access,
    pub(crate) plan: Plan,
    pub(crate) phases: Phases,
    pub(crate) state: ClusterState,
    pub(crate) stalls: Arc<Stalls>,
    pub(crate) lag: Arc<LagTracker>,
    pub(crate) herds: Herds,
    pub(crate) tally: Tally,
    samples: Mutex<Samples>,
    /// When the load threads start sending the planned load. 0 until all brokers and clients are connected.
    start: AtomicU64,
    /// When the NameServer was last stopped; 0 if it never was.
    stopped_at: AtomicU64,
    /// When the NameServer first responded after its last stop; 0 until then.
    back_at: AtomicU64,
    /// Set when a response shows something that no simulated broker has registered.
    pub(crate) has_unknown_entry: AtomicBool,
    abort_reason: OnceLock<String>,
    first_wrong: OnceLock<Finding>,
}

impl Run {
    pub(crate) fn new(plan: Plan, addr: SocketAddr) -> Self {
        Self {
            addr,
            access: Access::default(),
            phases: plan.phases(),
            state: ClusterState::new(&plan.topology),
            plan,
            stalls: Arc::default(),
            lag: Arc::default(),
            herds: Herds::default(),
            tally: Tally::default(),
            samples: Mutex::default(),
            start: AtomicU64::new(0),
            stopped_at: AtomicU64::new(0),
            back_at: AtomicU64::new(0),
            has_unknown_entry: AtomicBool::new(false),
            abort_reason: OnceLock::new(),
            first_wrong: OnceLock::new(),
        }
    }

    pub(crate) fn limits(&self) -> Limits {
        Limits::new(&self.plan.options)
    }

    /// Makes all load threads close their connections and exit. Only the first reason is kept.
    pub(crate) fn abort(&self, why: String) {
        let _ = self.abort_reason.set(why);
    }

    pub(crate) fn abort_reason(&self) -> Option<&str> {
        self.abort_reason.get().map(String::as_str)
    }

    /// Whether the run ends before its time, because it was aborted or interrupted.
    pub(crate) fn is_cut_short(&self) -> bool {
        self.abort_reason().is_some() || interrupt::is_received()
    }

    /// Saves the run's first wrong response, so that it can be printed before the run ends. Skips findings
    /// that may be due to stalls, or to loadgen falling behind schedule.
    pub(crate) fn note_wrong(&self, findings: &[Finding]) {
        let is_proven = |found: &&Finding| match found.fault {
            Fault::Ghost => !self.do_stalls_explain_ghosts(),
            fault if can_follow_lag(fault) => !self.lag.has_been_behind(),
            fault => fault.is_wrong(),
        };
        if self.first_wrong.get().is_none()
            && let Some(wrong) = findings.iter().find(is_proven)
        {
            let _ = self.first_wrong.set(wrong.clone());
        }
    }

    pub(crate) fn do_stalls_explain_ghosts(&self) -> bool {
        (self.state.late_removals).are_explained(&self.stalls, &self.plan.options)
    }

    pub(crate) fn first_wrong(&self) -> Option<&Finding> {
        self.first_wrong.get()
    }

    /// Locks the run's counts of slow and failed requests. Each load thread adds its counts when it finishes.
    pub(crate) fn samples(&self) -> MutexGuard<'_, Samples> {
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the expected cluster state for a request that was in flight from `sent` to `arrived`.
    pub(crate) fn truth(&self, sent: Nanos, arrived: Nanos) -> Truth<'_> {
        Truth {
            topology: &self.plan.topology,
            state: &self.state,
            sent,
            arrived,
        }
    }

    /// Schedules the start of the planned load on all load threads, and returns the start time.
    pub(crate) fn begin(&self) -> Nanos {
        let start = host::now() + LEAD;
        self.lag.begin(start);
        self.start.store(start, SeqCst);
        start
    }

    pub(crate) fn started_at(&self) -> Option<Nanos> {
        Some(self.start.load(SeqCst)).filter(|start| *start > 0)
    }

    /// When the measurement begins.
    pub(crate) fn measured_from(&self) -> Nanos {
        self.start.load(SeqCst) + self.phases.measure_from
    }

    /// Records that the NameServer is about to be stopped for a restart.
    pub(crate) fn server_stops(&self, now: Nanos) {
        self.stopped_at.store(now, SeqCst);
        self.back_at.store(0, SeqCst);
    }

    /// Records that the NameServer has responded after its restart.
    pub(crate) fn server_answers(&self, now: Nanos) {
        // Only the first response sets the time. Later calls fail the compare-and-swap, which is harmless.
        let _ = self.back_at.compare_exchange(0, now, SeqCst, SeqCst);
    }

    /// When the NameServer responded for the first time after its restart.
    pub(crate) fn back_at(&self) -> Option<Nanos> {
        Some(self.back_at.load(SeqCst)).filter(|at| *at > 0)
    }

    /// Whether the NameServer is down for a restart.
    pub(crate) fn is_server_away(&self) -> bool {
        self.stopped_at.load(SeqCst) > 0 && self.back_at().is_none()
    }

    /// Whether a restart of the NameServer explains the loss of a connection that was opened at `since`.
    pub(crate) fn is_ended_by_restart(&self, since: Nanos) -> bool {
        self.is_server_away() || self.back_at().is_some_and(|back_at| since < back_at)
    }
}
