//! One server of a fleet: its process, which comes and goes, and its disk.

use std::sync::Arc;

use namesrv::route::Now;
use namesrv::route::command::{Command, Envelope, Origin};
use namesrv::route::liveness::Source;
use namesrv::route::recovery::compare::Peer;
use namesrv::route::recovery::file::{
    FileTracker, OUTDATED_MS, Save, encode, read_copy, read_file,
};
use namesrv::route::recovery::import::ImportedTables;
use namesrv::route::recovery::saved::Saved;
use namesrv::route::snapshot::Snapshot;
use namesrv::route::table::Table;
use namesrv::route::writer::{Action, Phase, Writer};
use namesrv::settings::limits::Limits;
use namesrv::wire::pace::{Pace, run_to_end};
use testkit::rng::Rng;

use super::Fault;

pub(super) const TICK_MS: u64 = 5000;
pub(super) const FOLLOW_MS: u64 = 3000;

pub(super) struct Host {
    process: Option<Process>,
    start_at_ms: u64,
    /// Indices of the servers in `warmFrom`.
    sources: Vec<usize>,
    /// Content and modification time.
    file: Option<(Vec<u8>, u64)>,
    disk: Disk,
    disk_until_ms: u64,
    last_conn: u64,
    fault: Option<Fault>,
    rng: Rng,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Disk {
    Healthy,
    Full,
    Hanging,
}

struct Process {
    /// Each process has its own monotonic clock.
    clock_offset_ms: u64,
    writer: Writer,
    published: Arc<Snapshot>,
    tracker: FileTracker,
    has_written: bool,
    /// Connections up to this one belonged to earlier processes.
    first_conn: u64,
    /// Connections that the process has closed.
    closed: Vec<u64>,
    tick_at_ms: u64,
    /// The server that it follows, with the clock offset of that one's process.
    peer: Option<(usize, u64, Peer)>,
    follow_at_ms: u64,
    /// From and until when it stands still.
    frozen: Option<(u64, u64)>,
    /// What the kernel has received meanwhile.
    queued: Vec<(u64, Message)>,
}

pub(super) enum Message {
    Command(Command),
    Heartbeat(String),
}

impl Host {
    pub(super) fn new(sources: Vec<usize>, fault: Option<Fault>, rng: Rng) -> Self {
        Self {
            process: None,
            start_at_ms: 0,
            sources,
            file: None,
            disk: Disk::Healthy,
            disk_until_ms: 0,
            last_conn: 0,
            fault,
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

    pub(super) fn has_trouble(&self) -> bool {
        self.process.is_none() || self.frozen_since_ms().is_some() || self.disk != Disk::Healthy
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

    /// `conn` if it is still open, otherwise a new connection. `None` while the port is closed.
    pub(super) fn connect(&mut self, conn: Option<u64>) -> Option<u64> {
        let process = self.process.as_ref()?;
        let is_open = |conn: &u64| *conn > process.first_conn && !process.closed.contains(conn);
        conn.filter(is_open).or_else(|| {
            self.last_conn += 1;
            Some(self.last_conn)
        })
    }

    pub(super) fn send(&mut self, conn: u64, message: Message, now_ms: u64) {
        match &mut self.process {
            Some(process) if process.frozen.is_some() => process.queued.push((conn, message)),
            Some(process) => process.handle(conn, message, now_ms),
            None => {}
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
        let Some(process) = &mut self.process else {
            return;
        };
        let (now, pace) = (process.now(now_ms), Pace::default());
        let is_told = self.fault != Some(Fault::StallIgnored);
        match process.frozen {
            Some((_, until_ms)) if now_ms < until_ms => return,
            Some((since_ms, _)) if is_told => process.writer.core_stalled(now, now_ms - since_ms),
            _ => {}
        }
        process.frozen = None;
        if now_ms >= process.tick_at_ms {
            let late_ms = if is_told {
                now_ms - process.tick_at_ms
            } else {
                0
            };
            run_to_end(process.writer.tick(now, late_ms, Phase::Serving, &pace));
            process.tick_at_ms = now_ms + TICK_MS;
            process.act();
        }
        for (conn, message) in std::mem::take(&mut process.queued) {
            process.handle(conn, message, now_ms);
        }
        if now_ms >= process.follow_at_ms && process.published.should_follow(now.mono_ms) {
            process.follow_at_ms = now_ms + FOLLOW_MS;
            process.follow(&self.sources, now_ms, &peer);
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
        match (
            process.tracker.next(&process.published, now),
            &mut self.file,
        ) {
            (Save::Renew, Some(file)) => file.1 = now_ms,
            (Save::Replace(bytes), file) if !is_full => *file = Some((bytes, now_ms)),
            (Save::Append(bytes), Some(file)) if !is_full => {
                file.0.extend(bytes);
                file.1 = now_ms;
            }
            (failed, file) => {
                process.tracker.reset();
                file.take_if(|_| !process.has_written);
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
        process.has_written = true;
    }

    fn start<'a>(&mut self, now_ms: u64, peer: &impl Fn(usize) -> &'a Self) {
        let clock_offset_ms = self.rng.between(1 << 20, 1 << 40);
        let now = now_at(clock_offset_ms, now_ms);
        let hasher = ahash::RandomState::with_seeds(1, 2, 3, self.rng.next_u64());
        let mut table = Table::new(hasher, Arc::default(), Arc::default(), &Limits::default());
        let saved = self.file.as_ref().and_then(|(bytes, modified_ms)| {
            let is_fresh = self.fault == Some(Fault::FileLooksFresh);
            let modified_ms = if is_fresh { now_ms } else { *modified_ms };
            read_file(bytes, now_at(0, modified_ms).wall_ms, usize::MAX, now).ok()
        });
        let saved = saved.unwrap_or_default();
        let mut origin = None;
        if (!saved.is_ready() || saved.brokers() == 0)
            && let Some((index, theirs, their_now)) = best_source(&self.sources, now_ms, peer)
        {
            let bytes = run_to_end(encode(theirs, their_now, &Pace::default()));
            let copy = match self.fault {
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
        if self.fault == Some(Fault::RestartRenews) {
            for broker in run_to_end(table.snapshot().brokers(&Pace::default())) {
                broker.live.live.touch(now.mono_ms);
            }
        }
        table.begin_following();
        table.begin_service(now);
        self.process = Some(Process {
            clock_offset_ms,
            published: Arc::new(table.snapshot()),
            writer: Writer::new(table),
            tracker: FileTracker::default(),
            has_written: false,
            first_conn: self.last_conn,
            closed: Vec::new(),
            tick_at_ms: now_ms,
            peer: origin,
            follow_at_ms: now_ms,
            frozen: None,
            queued: Vec::new(),
        });
    }
}

impl Process {
    fn now(&self, now_ms: u64) -> Now {
        now_at(self.clock_offset_ms, now_ms)
    }

    fn handle(&mut self, conn: u64, message: Message, now_ms: u64) {
        let now = self.now(now_ms);
        match message {
            Message::Heartbeat(addr) => {
                let entry = self.published.live(super::broker::CLUSTER, &addr);
                entry.inspect(|entry| _ = entry.live.touch(now.mono_ms));
            }
            Message::Command(command) => {
                let origin = Origin {
                    core: 0,
                    conn,
                    code: 0,
                    opaque: 0,
                    oneway: true,
                };
                let envelope = Envelope { origin, command };
                run_to_end(
                    self.writer
                        .apply(envelope, now, Phase::Serving, &Pace::default()),
                );
                self.act();
            }
        }
    }

    fn act(&mut self) {
        while let Some(action) = run_to_end(self.writer.next_action(&Pace::default())) {
            match action {
                Action::Publish(snapshot) => self.published = snapshot,
                Action::Perform(effects) => self.closed.extend(effects.close),
                Action::Answer(_) | Action::Write(_) | Action::ReadSettings => {}
            }
        }
    }

    fn follow<'a>(&mut self, sources: &[usize], now_ms: u64, peer: &impl Fn(usize) -> &'a Host) {
        let is_connected = |(index, offset_ms, _): &(usize, u64, Peer)| {
            let serving = peer(*index).serving(now_ms);
            serving.is_some_and(|(_, now)| now.mono_ms - now_ms == *offset_ms)
        };
        self.peer = self.peer.take().filter(is_connected).or_else(|| {
            let (index, _, now) = best_source(sources, now_ms, peer)?;
            Some((index, now.mono_ms - now_ms, Peer::default()))
        });
        let (now, pace) = (self.now(now_ms), Pace::default());
        let Some((index, _, state)) = &mut self.peer else {
            return;
        };
        let (theirs, their_now) = peer(*index).serving(now_ms).unwrap();
        let bytes = run_to_end(encode(theirs, their_now, &pace));
        let copy = read_copy(&bytes, usize::MAX, now).unwrap();
        let corrections = state.compare(&copy, &self.published, now.mono_ms);
        run_to_end(self.writer.correct(corrections, now, Phase::Serving, &pace));
        self.act();
    }
}

fn best_source<'a>(
    sources: &[usize],
    now_ms: u64,
    peer: &impl Fn(usize) -> &'a Host,
) -> Option<(usize, &'a Snapshot, Now)> {
    let serving = sources.iter().filter_map(|index| {
        let (tables, now) = peer(*index).serving(now_ms)?;
        Some((*index, tables, now))
    });
    serving.max_by_key(|(_, tables, now)| (tables.is_ready(now.mono_ms), tables.counts().2))
}

fn now_at(clock_offset_ms: u64, now_ms: u64) -> Now {
    Now {
        mono_ms: clock_offset_ms + now_ms,
        wall_ms: 1_700_000_000_000 + now_ms as i64,
    }
}
