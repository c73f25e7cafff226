//! Decides which view and which drains apply to a request.

use super::Session;
use crate::route::read::audience::Audience;
use crate::route::snapshot::Snapshot;
use crate::wire::header::Header;

/// With this ext field set to `true`, routes (105) and the broker list (106) ignore views and
/// drains. It is for programs that copy or compare the tables, so they do not count as readers of a
/// topic either.
pub(crate) const RAW_TABLES: &str = "rawTables";

#[inline]
pub(super) fn wants_raw_tables(header: &Header<'_>) -> bool {
    header.ext.boolean(RAW_TABLES) == Some(true)
}

impl Session {
    #[inline]
    pub(super) fn audience<'a>(&mut self, snapshot: &'a Snapshot, is_raw: bool) -> Audience<'a> {
        if is_raw || snapshot.overlay.is_none() {
            return Audience::raw(snapshot);
        }
        if self.registered || self.is_parsing() {
            return Audience::broker(snapshot);
        }
        Audience::client(snapshot, self.peer.view(snapshot))
    }
}
