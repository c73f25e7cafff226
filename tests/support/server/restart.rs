//! A kill of a [`Server`], and its next start.

use std::mem::take;

use namesrv::route::saved::Saved;

use super::Server;

impl Server {
    /// The server is killed, and starts again with what it had saved at that moment. Writes that
    /// have not reached the disk are lost.
    pub fn restart(&mut self) {
        let file = Saved::of(&self.published.0, self.now()).encode();
        let saved = Saved::decode(&file).expect("what was encoded");
        let mut table = self.setup.table(&self.disk.files);
        table.restore(&saved, self.now()).expect("what had room");
        let mut new = Self::with_table(self.setup.clone(), table);
        new.disk.files = take(&mut self.disk.files);
        new.now_ms = self.now_ms;
        new.last_conn = self.last_conn;
        new.events = take(&mut self.events);
        new.notices = take(&mut self.notices);
        *self = new;
    }
}
