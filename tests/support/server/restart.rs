//! A kill of a [`SimServer`], and its next start.

use std::mem::take;

use namesrv::route::liveness::Source;
use namesrv::route::recovery::file::{Save, read_file};

use super::SimServer;

impl SimServer {
    /// Brings the file with the tables up to date.
    pub(super) fn save_tables(&mut self) {
        let now = self.now();
        let (tracker, file) = &mut self.saved;
        match tracker.next(&self.published.0, now) {
            Save::Replace(bytes) => *file = bytes,
            Save::Append(bytes) => file.extend(bytes),
            Save::Renew => {}
        }
    }

    /// The server is killed, and starts again with what it had saved at that moment. Writes that
    /// have not reached the disk are lost.
    pub fn restart(&mut self) {
        self.saved.0.include_all_clocks();
        self.save_tables();
        let now = self.now();
        let saved = read_file(&self.saved.1, now.wall_ms, usize::MAX, now).expect("what was saved");
        let mut table = self.setup.table(&self.disk.files);
        table
            .import(&saved, Source::Restored, now)
            .expect("what had room");
        let mut new = Self::with_table(self.setup.clone(), table);
        new.disk.files = take(&mut self.disk.files);
        new.now_ms = self.now_ms;
        new.last_conn = self.last_conn;
        new.events = take(&mut self.events);
        new.notices = take(&mut self.notices);
        *self = new;
    }
}
