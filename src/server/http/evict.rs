//! Drops the responses in progress when the writer needs the memory of their snapshots.

use std::future::poll_fn;
use std::pin::{Pin, pin};

use futures_util::future::{Either, select};
use tokio::sync::Notify;

use crate::server::shared::SharedRef;

static EVICTION: Notify = Notify::const_new();

/// Passes the writer's requests on to the responses. Runs for ever.
pub(super) async fn on_request(shared: SharedRef) {
    loop {
        poll_fn(|cx| shared.release_snapshots.poll_pop(cx)).await;
        EVICTION.notify_waiters();
    }
}

/// Runs `work`, which holds a snapshot. An eviction after this call drops it, and gives `None`.
///
/// The box spares the build a copy of tokio's task code for each page.
pub(super) fn evictable<T>(
    work: Pin<Box<dyn Future<Output = T>>>,
) -> impl Future<Output = Option<T>> {
    let eviction = EVICTION.notified();
    async move {
        match select(pin!(eviction), work).await {
            Either::Left(_) => {
                tracing::warn!(
                    "dropped an HTTP response, because the tables need the memory of its snapshot; \
                     read faster, use a smaller limit, or raise the memory limit"
                );
                None
            }
            Either::Right((result, _)) => Some(result),
        }
    }
}
