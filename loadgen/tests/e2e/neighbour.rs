//! A noisy neighbour, which stops everything on a CPU for 5 to 100 ms at a time, and for a tenth of the time in all.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use thread_priority::ThreadPriority;
use thread_priority::unix::{
    RealtimeThreadSchedulePolicy, ThreadSchedulePolicy, set_thread_priority_and_policy,
    thread_native_id,
};

/// It leaves when this is dropped.
pub(crate) struct Neighbour {
    _stay: Sender<()>,
}

impl Neighbour {
    pub(crate) fn on(cpu: usize) -> Self {
        let ((_stay, stays), (started, has_started)) = (channel(), channel());
        thread::spawn(move || {
            loadgen::host::pin(&[cpu]).unwrap();
            let first = ThreadSchedulePolicy::Realtime(RealtimeThreadSchedulePolicy::Fifo);
            set_thread_priority_and_policy(thread_native_id(), ThreadPriority::Min, first).unwrap();
            started.send(()).unwrap();
            loop {
                let (began, pause) = (
                    Instant::now(),
                    Duration::from_millis(fastrand::u64(5..=100)),
                );
                while began.elapsed() < pause {
                    std::hint::spin_loop();
                }
                let rest = pause.mul_f64(18.0 * fastrand::f64());
                if stays.recv_timeout(rest) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        });
        has_started
            .recv()
            .expect("the neighbour needs root, or `ulimit -r 1`");
        Self { _stay }
    }
}
