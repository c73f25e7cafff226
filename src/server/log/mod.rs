//! The log, and the queues that carry its events to the status page.

pub(super) mod debug;
pub(super) mod events;
pub(super) mod file;
mod filter;
pub(super) mod history;
pub(super) mod journal_queue;
pub(super) mod line_limit;
pub(super) mod recent;

use super::shared::Shared;
use crate::route::command::{Event, RemovalReason};

pub(super) fn removal_word(reason: RemovalReason) -> &'static str {
    match reason {
        RemovalReason::Unregistered => "unregistered",
        RemovalReason::ConnectionClosed => "connection_closed",
        RemovalReason::Expired { .. } => "expired",
        RemovalReason::Replaced => "replaced",
        RemovalReason::Conflict => "conflict",
    }
}

/// Reports a change of the tables in the log, the metrics and the status page.
pub(super) fn table_changed(shared: &Shared, event: &Event) {
    events::log_event(event);
    if let Event::BrokerLeft(_, leave) = event {
        shared.counters.brokers_removed.add(removal_word(*leave));
    }
}
