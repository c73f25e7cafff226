//! The watchdog: ends the process if a core or the writer is stuck.
//!
//! A stuck core keeps its sockets, and the kernel goes on giving it connections. Each of their
//! requests would run into its timeout, while a refused connection makes a client use another
//! NameServer at once. A stuck writer leaves the responses to reads out of date.
//!
//! Time is counted in checks, not by a clock. So a pause of the whole machine or process, which
//! also stops this thread, counts as a single check. A busy core is not stuck: the watched tasks
//! run before connections, and increase their counter as soon as the core runs at all.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use super::periodic_log::Summary;
use crate::server::process::{systemd, threads};
use crate::server::shared::SharedRef;

/// Time between two checks.
const CHECK_PERIOD: Duration = Duration::from_millis(500);
/// Number of checks without progress after which a task counts as stuck: ten seconds. That is
/// longer than a busy host takes the CPU away, and shorter than four timeouts of a client.
const STUCK_CHECKS: u32 = 20;

/// Starts the thread. It ends when the process begins to stop, because a stop has its own time
/// limit.
pub(crate) fn start(shared: &SharedRef) -> io::Result<()> {
    let shared = Arc::clone(shared);
    let mut cores = vec![StuckDetector::default(); shared.cores.len()];
    let mut writer = StuckDetector::default();
    let mut summary = Summary::new();
    let watch = move || {
        while !shared.lifecycle.is_stopping() {
            for (index, core) in cores.iter_mut().enumerate() {
                if core.is_over(shared.cores[index].beat.count()) {
                    exit_stuck(&format!("core {index}"));
                }
            }
            if writer.is_over(shared.writer_beat.count()) {
                exit_stuck("the writer");
            }
            shared.saving.count_check();
            systemd::notify(systemd::ALIVE);
            summary.log_changes(&shared);
            thread::sleep(CHECK_PERIOD);
        }
    };
    threads::spawn("namesrv-watch", watch).map(drop)
}

fn exit_stuck(what: &str) {
    let seconds = (CHECK_PERIOD * STUCK_CHECKS).as_secs();
    threads::fail(&format!(
        "{what} is stuck and ends the process: no progress for {seconds} s"
    ));
}

/// The progress of one watched task.
#[derive(Clone, Debug, Default)]
struct StuckDetector {
    last: u64,
    /// Number of checks in a row without progress.
    checks_without_progress: u32,
}

impl StuckDetector {
    fn is_over(&mut self, count: u64) -> bool {
        self.checks_without_progress = if count == self.last {
            self.checks_without_progress + 1
        } else {
            0
        };
        self.last = count;
        self.checks_without_progress > STUCK_CHECKS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_out_after_enough_checks_without_progress() {
        let mut detector = StuckDetector::default();
        for count in 1..100 {
            assert!(!detector.is_over(count));
        }
        for _ in 0..STUCK_CHECKS {
            assert!(!detector.is_over(99));
        }
        assert!(detector.is_over(99));
    }

    #[test]
    fn progress_resets_the_timeout() {
        let mut detector = StuckDetector::default();
        for count in 1..10 {
            for _ in 0..STUCK_CHECKS {
                assert!(!detector.is_over(count));
            }
        }
    }

    #[test]
    fn a_core_that_never_began_is_stuck_too() {
        let mut detector = StuckDetector::default();
        assert!((0..=STUCK_CHECKS).any(|_| detector.is_over(0)));
    }
}
