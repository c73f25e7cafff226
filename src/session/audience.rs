//! Decides which view and which drains apply to a request.

use super::Session;
use crate::route::read::audience::Audience;
use crate::route::snapshot::Snapshot;
use crate::settings::views;
use crate::wire::header::Header;

/// With this ext field set to `true`, 105 and 106 ignore views and drains. It is for programs that
/// copy or compare the tables, so they do not count as readers of a topic either.
pub(crate) const RAW_TABLES: &str = "rawTables";

#[inline]
pub(super) fn wants_raw_tables(header: &Header<'_>) -> bool {
    header.ext.boolean(RAW_TABLES) == Some(true)
}

/// The view of a connection, as long as the settings stay the same.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChosenView {
    settings_epoch: u64,
    index: Option<usize>,
}

impl Session {
    /// The connection was accepted on this port.
    pub fn set_local_port(&mut self, port: u16) {
        self.local_port = Some(port);
        self.view = None;
    }

    #[inline]
    pub(super) fn audience<'a>(&mut self, snapshot: &'a Snapshot, is_raw: bool) -> Audience<'a> {
        if is_raw || snapshot.overlay.is_none() {
            return Audience::raw(snapshot);
        }
        if self.registered {
            return Audience::broker(snapshot);
        }
        let index = match self.view {
            Some(view) if view.settings_epoch == snapshot.settings_epoch => view.index,
            _ => self.choose_view(snapshot),
        };
        Audience::client(snapshot, index)
    }

    #[cold]
    fn choose_view(&mut self, snapshot: &Snapshot) -> Option<usize> {
        let index = views::choose(snapshot.views(), self.local_port, self.peer);
        self.view = Some(ChosenView {
            settings_epoch: snapshot.settings_epoch,
            index,
        });
        index
    }
}
