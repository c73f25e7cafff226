//! Helpers for unit tests that change a table.

use std::sync::Arc;

use ahash::RandomState;

use super::Table;
use crate::route::Now;
use crate::route::command::{Command, Effects, Envelope, Identity, Origin, Outcome, Registration};
use crate::settings::limits::Limits;
use crate::wire::pace::{Pace, run_to_end};
use crate::wire::register::{RegisterBody, TopicConfig};

pub(in crate::route) fn table_with(limits: &Limits) -> Table {
    let hasher = RandomState::with_seeds(1, 2, 3, 4);
    Table::new(hasher, Arc::default(), Arc::default(), limits)
}

/// The registration of a master of cluster `c`.
pub(crate) fn master(
    broker_name: String,
    broker_addr: String,
    topics: impl Iterator<Item = TopicConfig>,
) -> Registration {
    Registration {
        identity: Identity {
            cluster: "c".to_owned(),
            broker_name,
            broker_addr,
            broker_id: 0,
        },
        ha_server_addr: None,
        zone_name: None,
        enable_acting_master: None,
        heartbeat_timeout_ms: None,
        body: RegisterBody {
            topics: topics.collect(),
            ..RegisterBody::default()
        },
        digest: None,
    }
}

pub(in crate::route) fn envelope(conn: u64, command: Command) -> Envelope {
    let origin = Origin {
        core: 0,
        conn,
        code: 0,
        opaque: 0,
        oneway: false,
    };
    Envelope { origin, command }
}

/// Applies a command of connection `conn`, and discards its events and notices.
pub(in crate::route) fn apply(table: &mut Table, conn: u64, command: Command, now: Now) -> Outcome {
    let envelope = envelope(conn, command);
    run_to_end(table.apply(now, envelope, &mut Effects::default(), &Pace::default()))
}
