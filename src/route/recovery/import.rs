//! Tables that another process has made, with the age of their entries. A file and a copy have this
//! one form, so both obey the same rules.

use thiserror::Error;

use super::footprint::TOO_LARGE;
use super::saved::{Saved, SavedError, SavedMember};

use crate::route::snapshot::group::{Member, names_bytes};
use crate::route::{Name, Now};

use crate::wire::model::DataVersion;

/// An older file is ignored, because the cluster has probably changed.
pub(crate) const MAX_AGE_MS: u64 = 600_000;

#[derive(Debug, Default)]
pub struct ImportedTables<'a> {
    pub(in crate::route) tables: Saved<'a>,
    pub(in crate::route) ages: Ages,
}

/// All times are on the reader's monotonic clock.
#[derive(Debug, Default)]
pub(in crate::route) struct Ages {
    /// For each group and member of the tables.
    pub(in crate::route) brokers: Vec<Vec<Report>>,
    pub(in crate::route) grace_periods: Vec<ImportedGracePeriod>,
    /// Set if the tables are ready: see `liveness::readiness`.
    pub(in crate::route) complete_at_ms: Option<u64>,
    /// Whether the end of the file is missing or damaged.
    pub(super) is_cut: bool,
    /// Whether the other server reports no ages.
    pub(super) are_unknown: bool,
}

/// The state of a broker in the other process.
#[derive(Clone, Copy, Debug)]
pub(in crate::route) struct Report {
    pub(in crate::route) data_version: Option<DataVersion>,
    pub(in crate::route) heard_ms: Option<u64>,
    /// The start of the broker's grace period. That is now, unless the other process had already
    /// granted it.
    pub(in crate::route) timeout_since_ms: u64,
    /// Whether the broker had registered with the other process.
    pub(super) is_registered: bool,
}

/// A [`GracePeriod`](crate::route::snapshot::unconfirmed::GracePeriod), with positions in the lists of
/// [`Saved`].
#[derive(Debug)]
pub(in crate::route) struct ImportedGracePeriod {
    pub(in crate::route) group: u32,
    pub(in crate::route) until_ms: u64,
    pub(in crate::route) topics: Vec<u32>,
}

/// One broker of [`ImportedTables`], ready for the tables.
#[derive(Clone, Debug)]
pub(in crate::route) struct ImportedBroker {
    pub(in crate::route) member: Member,
    pub(in crate::route) ha_server_addr: Option<Name>,
    pub(in crate::route) timeout_ms: i64,
    pub(in crate::route) report: Report,
}

/// Why a file or a copy cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Unusable {
    #[error(transparent)]
    Unreadable(#[from] SavedError),
    #[error("{TOO_LARGE}")]
    TooLarge,
    #[error("it is older than ten minutes")]
    TooOld,
}

impl<'a> ImportedTables<'a> {
    /// The tables of a server that tells neither ages nor whether it is ready, such as Java's. Java
    /// lists only brokers that have registered with it.
    pub fn without_ages(tables: Saved<'a>, now: Now) -> Self {
        let report = Report {
            data_version: None,
            heard_ms: None,
            timeout_since_ms: now.mono_ms,
            is_registered: true,
        };
        let groups = tables.groups.iter();
        let ages = Ages {
            brokers: groups
                .map(|group| vec![report; group.members.len()])
                .collect(),
            are_unknown: true,
            ..Ages::default()
        };
        Self { tables, ages }
    }

    /// Whether a server with these tables is ready at once.
    pub fn is_ready(&self) -> bool {
        self.ages.complete_at_ms.is_some()
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.ages.is_cut
    }

    /// The tables may have missed changes.
    pub(crate) fn outdate(&mut self) {
        self.ages.complete_at_ms = None;
    }

    /// Whether a start takes these tables of another server instead of an outdated file. A server
    /// that says that it is not ready may know less than the file.
    pub fn replaces_outdated_file(&self) -> bool {
        self.brokers() > 0 && (self.is_ready() || self.ages.are_unknown)
    }

    pub fn brokers(&self) -> usize {
        self.ages.brokers.iter().map(Vec::len).sum()
    }
}

impl Report {
    /// For a server that is running, and so has had its own chance to hear the broker. Two servers
    /// that follow each other would otherwise renew each other's dead brokers.
    pub(super) fn without_grace(self) -> Self {
        Self {
            timeout_since_ms: self.heard_ms.unwrap_or(self.timeout_since_ms),
            ..self
        }
    }
}

impl ImportedBroker {
    pub(in crate::route) fn new(saved: &SavedMember<'_>, cluster: Name, report: Report) -> Self {
        let servers = &saved.filter_servers;
        let names = || servers.iter().copied();
        Self {
            member: Member {
                id: saved.id,
                addr: saved.addr.into(),
                cluster,
                zone_name: None,
                filter_bytes: names_bytes(names()),
                filter_servers: (!servers.is_empty()).then(|| names().map(Name::from).collect()),
            },
            ha_server_addr: saved.ha_server_addr.map(Name::from),
            timeout_ms: saved.timeout_ms,
            report,
        }
    }
}
