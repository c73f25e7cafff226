//! Connects the main thread, which reads the settings after SIGHUP, with the writer, which decides
//! when it may do so.

use std::task::{Context, Poll};
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender, bounded};

use super::mailbox::Mailbox;
use crate::route::writer::Reload;
use crate::settings::Settings;

/// The end of one reload, the next request, and its cancellation.
const WAITING_STEPS: usize = 3;
const CANCEL_POLL: Duration = Duration::from_millis(20);

pub(crate) struct Reloads {
    steps: Mailbox<Reload>,
    permit: Sender<()>,
    permitted: Receiver<()>,
}

impl Reloads {
    pub(crate) fn new() -> Self {
        let (permit, permitted) = bounded(1);
        Self {
            steps: Mailbox::new(WAITING_STEPS),
            permit,
            permitted,
        }
    }

    /// Waits for the writer's permission, calls `read`, and passes the result on. A write on a slow
    /// disk can delay that, so `should_stop` is polled. If it ends the wait, this returns false and
    /// must not be called again.
    pub(crate) fn run(
        &self,
        read: impl FnOnce() -> Option<Settings>,
        mut should_stop: impl FnMut() -> bool,
    ) -> bool {
        let _ = self.steps.push(Reload::Requested);
        while self.permitted.recv_timeout(CANCEL_POLL).is_err() {
            if should_stop() {
                let _ = self.steps.push(Reload::Read(None));
                return false;
            }
        }
        let _ = self.steps.push(Reload::Read(read().map(Box::new)));
        true
    }

    pub(crate) fn poll_step(&self, cx: &mut Context<'_>) -> Poll<Reload> {
        self.steps.poll_pop(cx)
    }

    pub(crate) fn permit_read(&self) {
        let _ = self.permit.try_send(());
    }
}
