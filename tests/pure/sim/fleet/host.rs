//! One server of a fleet: its process, which comes and goes, and its disk.

use std::sync::Arc;

use namesrv::route::Now;
use namesrv::route::command::Command;
use namesrv::route::liveness::Source;
use namesrv::route::recovery::compare::Peer;
use namesrv::route::recovery::file::{
    FileTracker, OUTDATED_MS, Save, encode, read_copy, read_file,
};
use namesrv::route::recovery::import::ImportedTables;
use namesrv::route::recovery::saved::Saved;
use namesrv::route::snapshot::Snapshot;
use namesrv::route::table::Table;
use namesrv::settings::limits::Limits;
use namesrv::wire::pace::{Pace, run_to_end};
use testkit::rng::Rng;

use super::process::{Message, Process, best_source, now_at};
use super::{Fault, Setup};

pub(super) struct Host {
    pub(super) process: Option<Process>,
    tracker: FileTracker,
    /// Whether the present process has written the file.
    has_written: bool,
    start_at_ms: u64,
    /// Indices of the servers in `warmFrom`.
    sources: Vec<usize>,
    /// Content and modification time.
    file: Option<(Vec<u8>, u64)>,
    disk: Disk,
    disk_until_ms: u64,
    last_socket: usize,
    setup: Setup,
    rng: Rng,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Disk {
    Healthy,
    Full,
    Hanging,
}

impl Host {
    pub(super) fn new(sources: Vec<usize>, setup: Setup, rng: Rng) -> Self {
        Self {
            process: None,
            tracker: FileTracker::default(),
            has_written: false,
            start_at_ms: 0,
            sources,
            file: None,
            disk: Disk::Healthy,
            disk_until_ms: 0,
            last_socket: 0,
            setup,
            rng,
        }
    }

    /// The tables that clients get, and the time of their process.
    pub(super) fn serving(&self, now_ms: u64) -> Option<(&Snapshot, Now)> {
        let process = self
            .process
            .as_ref()
            .filter(|process| process.frozen.is_none())?;
        Some((&process.published, process.now(now_ms)))
    }

    pub(super) fn frozen_since_ms(&self) -> Option<u64> {
        Some(self.process.as_ref()?.frozen?.0)
    }

    pub(super) fn is_frozen(&self) -> bool {
        self.frozen_since_ms().is_some()
    }

    /// Whether the requests of different connections are handled in the order in which they came.
    pub(super) fn keeps_order(&self) -> bool {
        self.setup.cores == 1
    }

    /// Whether the tables come from this server's own registrations and file alone, and are saved.
    pub(super) fn is_self_contained(&self) -> bool {
        self.sources.is_empty() && self.disk == Disk::Healthy && self.file.is_some()
    }

    pub(super) fn has_trouble(&self) -> bool {
        self.process.is_none() || self.is_frozen() || self.disk != Disk::Healthy
    }

    pub(super) fn kill(&mut self, until_ms: u64) -> bool {
        let was_running = self.process.take().is_some();
        self.start_at_ms = self.start_at_ms.max(until_ms);
        was_running
    }

    /// The next process has another disk.
    pub(super) fn replace(&mut self, until_ms: u64) -> bool {
        (self.file, self.disk) = (None, Disk::Healthy);
        self.kill(until_ms);
        true
    }

    pub(super) fn freeze(&mut self, now_ms: u64, until_ms: u64) -> bool {
        let process = self
            .process
            .as_mut()
            .filter(|process| process.frozen.is_none());
        process
            .map(|process| process.frozen = Some((now_ms, until_ms)))
            .is_some()
    }

    pub(super) fn break_disk(&mut self, disk: Disk, until_ms: u64) -> bool {
        (self.disk, self.disk_until_ms) = (disk, until_ms);
        true
    }

    /// `socket` if it is still open, otherwise a new one. `None` while the port is closed.
    pub(super) fn connect(&mut self, socket: Option<usize>, now_ms: u64) -> Option<usize> {
        let process = self.process.as_mut()?;
        socket
            .filter(|socket| process.is_open(*socket))
            .or_else(|| {
                self.last_socket += 1;
                process.open(self.last_socket, now_ms);
                Some(self.last_socket)
            })
    }

    pub(super) fn send(&mut self, socket: usize, message: Message, now_ms: u64) {
        if let Some(process) = &mut self.process {
            process.receive(socket, message, now_ms);
        }
    }

    pub(super) fn close(&mut self, socket: usize, loses_changes: bool, now_ms: u64) {
        if let Some(process) = &mut self.process {
            process.close(socket, loses_changes, now_ms);
        }
    }

    pub(super) fn administer(&mut self, command: Command, now_ms: u64) {
        if let Some(process) = &mut self.process {
            process.administer(command, now_ms);
        }
    }

    /// Starts, thaws, ticks and follows, if that is due.
    pub(super) fn step<'a>(&mut self, now_ms: u64, peer: impl Fn(usize) -> &'a Self) {
        if now_ms >= self.disk_until_ms {
            self.disk = Disk::Healthy;
        }
        if self.process.is_none() && now_ms >= self.start_at_ms {
            self.start(now_ms, &peer);
        }
        if let Some(process) = &mut self.process {
            process.step(&self.sources, now_ms, &peer);
        }
    }

    pub(super) fn save(&mut self, now_ms: u64) {
        let Some(process) = self
            .process
            .as_mut()
            .filter(|process| process.frozen.is_none())
        else {
            return;
        };
        if self.disk == Disk::Hanging {
            return;
        }
        let now = process.now(now_ms);
        let is_full = self.disk == Disk::Full;
        match (self.tracker.next(&process.published, now), &mut self.file) {
            (Save::Renew, Some(file)) => file.1 = now_ms,
            (Save::Replace(bytes), file) if !is_full => *file = Some((bytes, now_ms)),
            (Save::Append(bytes), Some(file)) if !is_full => {
                file.0.extend(bytes);
                file.1 = now_ms;
            }
            (failed, file) => {
                self.tracker.reset();
                file.take_if(|_| !self.has_written);
                if let Some(file) = file {
                    file.1 = file.1.min(now_ms.saturating_sub(OUTDATED_MS));
                    if let Save::Append(bytes) = failed {
                        file.0
                            .extend(&bytes[..self.rng.below(2) as usize * bytes.len() / 2]);
                    }
                }
                return;
            }
        }
        self.has_written = true;
    }

    fn start<'a>(&mut self, now_ms: u64, peer: &impl Fn(usize) -> &'a Self) {
        let clock_offset_ms = self.rng.between(1 << 20, 1 << 40);
        let now = now_at(clock_offset_ms, now_ms);
        let hasher = ahash::RandomState::with_seeds(1, 2, 3, self.rng.next_u64());
        let mut table = Table::new(hasher, Arc::default(), Arc::default(), &Limits::default());
        let saved = self.file.as_ref().and_then(|(bytes, modified_ms)| {
            let is_fresh = self.setup.fault == Some(Fault::FileLooksFresh);
            let modified_ms = if is_fresh { now_ms } else { *modified_ms };
            read_file(bytes, now_at(0, modified_ms).wall_ms, usize::MAX, now).ok()
        });
        let saved = saved.unwrap_or_default();
        let mut origin = None;
        if (!saved.is_ready() || saved.brokers() == 0)
            && let Some((index, theirs, their_now)) = best_source(&self.sources, now_ms, peer)
        {
            let bytes = run_to_end(encode(theirs, their_now, &Pace::default()));
            let copy = match self.setup.fault {
                Some(Fault::CopyWithoutAges) => {
                    ImportedTables::without_ages(Saved::of(theirs, their_now), now)
                }
                _ => read_copy(&bytes, usize::MAX, now).unwrap(),
            };
            if copy.brokers() > 0 && saved.brokers() == 0 || copy.replaces_outdated_file() {
                table.import(&copy, Source::Copied, now).unwrap();
                origin = Some((
                    index,
                    their_now.mono_ms - now_ms,
                    Peer::origin(&table.snapshot()),
                ));
            }
        }
        if origin.is_none() {
            table.import(&saved, Source::Restored, now).unwrap();
        }
        if self.setup.fault == Some(Fault::RestartRenews) {
            for broker in run_to_end(table.snapshot().brokers(&Pace::default())) {
                broker.live.live.touch(now.mono_ms);
            }
        }
        table.begin_following();
        table.begin_service(now);
        let rng = Rng::new(self.rng.next_u64(), 0);
        self.process = Some(Process::new(self.setup, table, origin, now, now_ms, rng));
        (self.tracker, self.has_written) = (FileTracker::default(), false);
    }
}
