//! Measures what a request costs its server, in a way that a busy host cannot inflate.

use crate::host;
use crate::units::Nanos;

/// While a server owes a response, loadgen checks at this interval whether any of its threads wants to run.
pub(super) const TICK: Nanos = 250_000;
/// An exchange counts as at most this many usual ones, because the kernel can charge a pause of the host to a process.
const CAP_FACTOR: Nanos = 4;
/// The cap is never lower, so that a rare slow request among very cheap ones still shows.
const MIN_CAP: Nanos = 250_000;

pub(super) fn cap_for(usual: Nanos) -> Nanos {
    (CAP_FACTOR * usual).max(MIN_CAP)
}

/// One exchange with a server: a request, or a burst of them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    /// The server's CPU time since its previous exchange, which includes the work that it has deferred.
    pub(super) cpu: Nanos,
    /// The time in which the server owed a response while none of its threads wanted to run. A thread that the host
    /// or another program holds up still wants to run.
    pub(super) asleep: Nanos,
    /// From the first request to the last response.
    pub(super) elapsed: Nanos,
}

/// The CPU clock of a process.
pub(super) struct CpuMeter {
    pid: i32,
    last: Nanos,
}

impl CpuMeter {
    pub(super) fn new(pid: i32) -> Self {
        let last = host::process_cpu(pid).unwrap_or(0);
        Self { pid, last }
    }

    /// The CPU time since the previous call. The clock of a thread on another CPU lags, and a later call makes up for that.
    pub(super) fn take(&mut self) -> Nanos {
        let before = std::mem::replace(self, Self::new(self.pid));
        self.last.saturating_sub(before.last)
    }
}

/// Ends a phase by the work that was done, so that a busy host lengthens the phase, but takes no samples from it.
pub(super) struct Budget {
    left: Nanos,
    /// Follows the previous step, so that a pause which is charged as CPU time spends little.
    cap: Nanos,
    own_cpu: Nanos,
    deadline: Nanos,
}

impl Budget {
    /// However busy the host is, the phase ends after `time_limit`.
    pub(super) fn new(work: Nanos, time_limit: Nanos) -> Self {
        Self {
            left: work,
            cap: work / 10,
            own_cpu: host::thread_cpu(),
            deadline: host::now() + time_limit,
        }
    }

    /// Counts a step: this time of both servers, and the CPU time of the calling thread. Returns whether work is left.
    pub(super) fn spend(&mut self, of_servers: Nanos) -> bool {
        let before = std::mem::replace(&mut self.own_cpu, host::thread_cpu());
        let work = self.cap.min(of_servers + self.own_cpu - before);
        (self.left, self.cap) = (self.left.saturating_sub(work), cap_for(work));
        self.left > 0 && host::now() < self.deadline
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::units::{MILLISECOND, SECOND};

    #[test]
    fn a_pause_that_is_charged_as_cpu_time_takes_few_steps_from_a_phase() {
        let count_steps = |pause: Nanos| {
            let mut budget = Budget::new(10 * SECOND, 3600 * SECOND);
            let work = |step| 100 * MILLISECOND + if step == 20 { pause } else { 0 };
            (0..).take_while(|step| budget.spend(work(*step))).count()
        };
        assert!((95..100).contains(&count_steps(0)));
        assert!(count_steps(60 * SECOND) + 4 >= count_steps(0));
        assert!(!Budget::new(SECOND, 0).spend(0));
    }
}
