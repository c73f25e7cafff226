//! A kill of a [`Server`], and its next start.

use std::mem::take;

use namesrv::route::saved::Saved;

use super::Server;

impl Server {
    /// The server is killed, and starts again with what it had saved at that moment.
    pub fn restart(&mut self) {
        let file = Saved::of(&self.published.0, self.now()).encode();
        let mut new = Self::new(self.setup.clone());
        new.now_ms = self.now_ms;
        new.last_conn = self.last_conn;
        new.events = take(&mut self.events);
        new.notices = take(&mut self.notices);
        new.table.set_settings(self.table.settings().clone());
        new.table.set_kv(self.table.kv().clone());
        let saved = Saved::decode(&file).expect("what was encoded");
        let restored = new.table.restore(&saved, self.now());
        restored.expect("what had room");
        new.store();
        *self = new;
    }
}
