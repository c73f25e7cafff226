//! Runs long work on a core in slices, so that other tasks can run in between.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use crate::rt;

/// Runs `work` to its end. `work` needs no waker, because it is pending only between two slices.
pub(crate) async fn in_slices<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        let mut cx = Context::from_waker(Waker::noop());
        if let Poll::Ready(value) = work.as_mut().poll(&mut cx) {
            return value;
        }
        rt::yield_to_io().await;
    }
}
