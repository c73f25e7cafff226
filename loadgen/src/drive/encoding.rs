//! Encodes the requests of a load thread.
//!
//! A registration can take many milliseconds. Reads that waited for it would leave in a burst and queue at the
//! server. So one task encodes the registrations in slices, and sends the due requests between them.

use std::cell::RefCell;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use namesrv::rt::{Queue, spawn, yield_to_io};
use namesrv::wire::pace::{Pace, run_to_end};

use super::core::{Core, Job};
use super::report_panic;
use crate::host;
use crate::judge::measure::{Sent, Timing};
use crate::judge::run::Run;
use crate::plan::encode::Encoder;
use crate::plan::request::{Registration, Request};
use crate::units::{MILLISECOND, Nanos};

/// The longest time for which the task encodes without letting the thread poll its sockets.
const MAX_STEP: Nanos = MILLISECOND;
/// Enough for a route read, so that its buffer need not grow.
const HEADER_BYTES: usize = 256;

impl Core {
    /// Queues a request; [`flush`](Self::flush) sends it. Registrations and unregistrations keep their order and
    /// leave once they are encoded. Other requests overtake them, as those of a real broker's other threads do.
    pub(super) fn enqueue(&mut self, slot: usize, sent: Sent, timing: Timing) {
        let conn = &mut self.conns[slot];
        let job = Job {
            slot,
            generation: conn.generation,
            opaque: conn.submit(sent, timing),
            sent,
        };
        if !matches!(sent.request, Request::Register(_) | Request::Unregister(_)) {
            let frame = run_to_end(job.encode(&self.run, &Pace::default()));
            return conn.push_frame(job.opaque, frame);
        }
        // The task runs for as long as there are jobs.
        if self.encoding.is_empty()
            && let Some(core) = self.weak_self.upgrade()
        {
            let on_panic = report_panic(&self.messages);
            let task = async move { encode_jobs(&core).await };
            spawn(Queue::Default, task, |panicked| on_panic(&panicked));
        }
        self.encoding.push_back(job);
    }

    /// Sends the frame of the first job, and removes that job.
    fn finish_job(&mut self, frame: Vec<u8>) {
        let Some(job) = self.encoding.pop_front() else {
            return;
        };
        let (conn, now) = (&mut self.conns[job.slot], host::now());
        if conn.generation != job.generation {
            return;
        }
        self.run.lag.note(job.sent.at, now);
        conn.push_frame(job.opaque, frame);
        if !conn.is_encoding() {
            for held in &mut conn.held {
                held.behind_encoding += now.saturating_sub(job.sent.at.max(held.due));
            }
        }
        self.flush(job.slot);
    }
}

impl Job {
    /// Returns the frame, or aborts the run.
    async fn encode(self, run: &Run, pace: &Pace) -> Vec<u8> {
        let Sent { request, op, .. } = self.sent;
        let is_promoted = match request {
            Request::Register(Registration { broker, .. }) | Request::Version(broker, _) => {
                run.state.may_be_promoted(broker)
            }
            _ => false,
        };
        let (plan, access, mut frame) = (&run.plan, &run.access, Vec::with_capacity(HEADER_BYTES));
        let encoder = Encoder { plan, access, pace };
        let encoded = encoder.request(&mut frame, &request, op, self.opaque, is_promoted);
        if let Err(error) = encoded.await {
            run.abort(format!("{error}: use fewer --topics, or --split"));
        }
        frame
    }
}

async fn encode_jobs(core: &RefCell<Core>) {
    let (run, pace) = (Arc::clone(&core.borrow().run), Pace::default());
    let first_job = || core.borrow().encoding.front().copied();
    let mut jobs = pin!(async {
        while let Some(job) = first_job() {
            let frame = job.encode(&run, &pace).await;
            core.borrow_mut().finish_job(frame);
        }
    });
    let mut run_slice = || {
        let polled = jobs.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        core.borrow_mut().send_due_now();
        polled
    };
    let (work, mut yield_at) = (Arc::clone(&core.borrow().work), 0);
    while work.step(&mut run_slice) == Poll::Pending {
        let yielded_at = host::now();
        if yielded_at >= yield_at {
            yield_to_io().await;
            // Continue for as long as the other tasks ran, so that a busy thread does not starve this one.
            let now = host::now();
            yield_at = now + (now - yielded_at).min(MAX_STEP);
        }
    }
}
