//! The state that the probes of masters share with other threads.

use std::sync::atomic::AtomicUsize;

use arc_swap::ArcSwap;
use tokio::sync::Notify;

use crate::route::silence::Findings;

#[derive(Default)]
pub(crate) struct Probes {
    /// Wakes the probes, which sleep while `namesrv.silentBrokerMillis` is off.
    pub(crate) settings_changed: Notify,
    /// Open connections to masters. They lower the limit on the connections of peers.
    pub(crate) connections: AtomicUsize,
    pub(crate) findings: ArcSwap<Findings>,
}
