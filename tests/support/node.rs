//! The whole server without sockets. All effects of a request happen at once.

use std::sync::Arc;

use namesrv::route::command::{Event, MinBrokerIdNotice};
use namesrv::route::snapshot::Snapshot;
use namesrv::session::notice::notice_frame;
use namesrv::settings::Settings;
use namesrv::settings::keys;
use namesrv::settings::limits::Limits;
use namesrv::wire::frame::SerializeType;

use super::server::SimServer;
use super::server::setup::{Fact, Setup};

/// A server without sockets.
pub struct Node {
    pub server: SimServer,
    /// Number of commands that reached the writer.
    pub commands: u64,
}

impl Node {
    /// An empty server. Without `skips_unchanged`, the writer handles every registration.
    pub fn new(settings: &[(&str, &str)], skips_unchanged: bool) -> Self {
        Self::with_limits(settings, skips_unchanged, Limits::default())
    }

    /// The same with other limits.
    pub fn with_limits(
        settings: &[(&str, &str)],
        skips_unchanged: bool,
        mut limits: Limits,
    ) -> Self {
        // Answers then have the order of their requests.
        limits.outstanding_commands = 1;
        let setup = Setup {
            cores: 1,
            saves_each_change: true,
            rule: skips_unchanged,
            settings: make(settings),
            limits,
            ..Setup::default()
        };
        Self {
            server: SimServer::new(setup),
            commands: 0,
        }
    }

    /// Replaces the settings by a reload.
    pub fn set_settings(&mut self, settings: &[(&str, &str)]) {
        self.server.reload_with(make(settings));
        self.settle();
    }

    /// A new connection.
    pub fn connect(&mut self) -> u64 {
        self.server.connect(0)
    }

    /// Kills the server, and starts it again with the saved tables.
    pub fn restart(&mut self, now_ms: u64) {
        self.server.now_ms = now_ms;
        self.server.restart();
    }

    /// Whether the connection is open.
    pub fn is_open(&self, conn: u64) -> bool {
        self.server.is_open(conn)
    }

    /// Sends bytes. Returns all bytes that the server sends until nothing more happens.
    pub fn send(&mut self, conn: u64, bytes: &[u8], now_ms: u64) -> Vec<u8> {
        self.server.now_ms = now_ms;
        self.server.arrive(conn, bytes);
        self.settle();
        let answers = self.server.read(conn, usize::MAX);
        if !self.is_open(conn) {
            self.close(conn, now_ms);
        }
        answers
    }

    /// The connection ends.
    pub fn close(&mut self, conn: u64, now_ms: u64) {
        self.server.now_ms = now_ms;
        self.server.end(conn);
        self.settle();
    }

    /// Removes expired brokers, and closes connections whose last broker has expired.
    pub fn tick(&mut self, now_ms: u64) {
        self.late_tick(now_ms, 0);
    }

    /// A tick that comes late.
    pub fn late_tick(&mut self, now_ms: u64, late_ms: u64) {
        self.server.now_ms = now_ms;
        self.server.tick(late_ms);
        self.settle();
    }

    /// The 905 frames since the last call, each with its address.
    pub fn notifications(&mut self) -> Vec<(String, Vec<u8>)> {
        let notices = std::mem::take(&mut self.server.notices);
        notices.iter().flat_map(notice_frames).collect()
    }

    /// The events for the log since the last call.
    pub fn events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.server.events)
    }

    /// The tables as readers see them.
    pub fn snapshot(&self) -> &Arc<Snapshot> {
        self.server.snapshot()
    }

    fn settle(&mut self) {
        self.server.settle(usize::MAX, None);
        let is_command = |fact: &Fact| matches!(fact, Fact::Applied { gone: false, .. });
        let facts = self.server.facts.drain(..);
        self.commands += facts.filter(is_command).count() as u64;
    }
}

fn notice_frames(notice: &MinBrokerIdNotice) -> Vec<(String, Vec<u8>)> {
    let frame = notice_frame(notice, SerializeType::Json, 0);
    let targets = notice.targets.iter();
    targets
        .map(|addr| (addr.to_string(), frame.clone()))
        .collect()
}

fn make(pairs: &[(&str, &str)]) -> Settings {
    let mut settings = Settings::default();
    for (name, value) in pairs {
        let taken = keys::find(name).and_then(|key| key.set(&mut settings, value));
        assert!(taken.is_some(), "{name}={value}");
    }
    settings
}
