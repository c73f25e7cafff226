//! The thread that makes restored and copied entries follow a server of `namesrv.warmFrom`, until
//! their brokers have registered here.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use tracing::{info, warn};

use super::client::RESPONSE_LIMIT;
use super::copy::{Download, Remote, Sources};
use super::kv_copy::KvCopier;
use crate::route::recovery::compare::Peer;
use crate::server::process::threads;
use crate::server::shared::{Shared, SharedRef};

/// Pause between two downloads.
const PERIOD: Duration = Duration::from_secs(3);
/// A server that does not begin to respond in this time is replaced by another one.
const POLL_LIMIT: Duration = Duration::from_secs(4);

pub(crate) struct Follower {
    pub(crate) sources: Sources,
    pub(crate) kv: Arc<KvCopier>,
    /// The server that the start has used.
    pub(crate) connected: Option<(Remote, Peer)>,
}

impl Follower {
    pub(crate) fn start(self, shared: &SharedRef) -> io::Result<()> {
        self.kv.start(shared)?;
        let shared = Arc::clone(shared);
        threads::spawn("namesrv-follow", move || self.run(&shared)).map(drop)
    }

    fn run(mut self, shared: &Shared) {
        let mut should_pause = self.connected.is_some();
        loop {
            if should_pause {
                thread::sleep(PERIOD);
            }
            if shared.lifecycle.is_stopping()
                || !shared
                    .published
                    .load()
                    .should_follow(shared.clock.mono_ms())
            {
                return;
            }
            let Some((mut remote, mut peer)) = self.connected.take() else {
                self.connect(shared);
                should_pause = true;
                continue;
            };
            let download = remote.begin(shared.clock, Instant::now() + POLL_LIMIT);
            let result = download
                .and_then(|download| self.compare(&mut remote, &mut peer, download, shared));
            should_pause = result.is_ok();
            match result {
                Ok(()) => self.connected = Some((remote, peer)),
                Err(error) => warn!(
                    "unconfirmed brokers no longer follow {}: {error}",
                    remote.server
                ),
            }
        }
    }

    /// Failures are not logged, because this is repeated for as long as all servers are down.
    fn connect(&mut self, shared: &Shared) {
        for (mut remote, download) in self.sources.survey(RESPONSE_LIMIT, |_, _| {}) {
            let mut peer = Peer::default();
            if self
                .compare(&mut remote, &mut peer, download, shared)
                .is_ok()
            {
                info!("unconfirmed brokers follow {}", remote.server);
                self.connected = Some((remote, peer));
                return;
            }
        }
    }

    fn compare(
        &self,
        remote: &mut Remote,
        peer: &mut Peer,
        mut download: Download,
        shared: &Shared,
    ) -> io::Result<()> {
        // First, because the corrections of the routes can make this server ready.
        remote.correct_kv(&self.kv, shared)?;
        let used_bytes = shared.published.load().size.bytes;
        let theirs = remote.finish(
            &mut download,
            self.sources.budget_bytes.saturating_sub(used_bytes),
        )?;
        let corrections = peer.compare(
            &theirs,
            &shared.published.load_full(),
            shared.clock.mono_ms(),
        );
        let is_sent = shared.writer_inbox.try_send_corrections(corrections);
        is_sent.ok_or_else(|| io::Error::other("the writer is too busy"))
    }
}
