//! Information for operators: the log, the HTTP pages, and notices to systemd.

mod absent;
mod brokers;
mod clients;
mod fullness;
pub(super) mod health;
mod history;
pub(super) mod http;
pub(super) mod inbox;
pub(super) mod log;
mod metrics;
mod outage;
mod pages;
mod recent;
pub(super) mod recorder;
mod status;
pub(super) mod summary;
pub(super) mod systemd;
mod tables;
mod topics;
mod why;
pub(super) mod words;
mod writable;

use crate::route::command::{Event, RemovalReason};
use crate::server::shared::Shared;

fn removal_word(reason: RemovalReason) -> &'static str {
    match reason {
        RemovalReason::Unregistered => "unregistered",
        RemovalReason::ConnectionClosed => "connection_closed",
        RemovalReason::Expired { .. } => "expired",
        RemovalReason::Replaced => "replaced",
        RemovalReason::Conflict => "conflict",
    }
}

/// Reports a change of the tables in the log, the metrics and the status page.
pub(super) fn table_changed(shared: &Shared, event: Event) {
    log::log_event(&event);
    if let Event::BrokerLeft(_, leave) = &event {
        shared.counters.brokers_removed.add(removal_word(*leave));
    }
    let is_membership = matches!(event, Event::BrokerJoined(_) | Event::BrokerLeft(..));
    // Without a status page nobody empties this queue, so its length is limited.
    if is_membership && shared.membership.len() < shared.limits.brokers {
        let time = shared.clock.now().wall_ms;
        shared.membership.push((time, event));
    }
}
