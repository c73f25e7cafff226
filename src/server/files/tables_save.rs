//! The thread that keeps the routing table file up to date. No request waits for it.
//!
//! Appends are not synced: they survive the end of the process, and a machine that has crashed is
//! away for so long that the file counts as outdated anyway.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};

use rustix::fs::{Timespec, Timestamps, UTIME_NOW, futimens};
use tracing::{info, warn};

use super::atomic::{NewFile, follow_links, is_same_file, store};
use super::tables_path::TablesPath;
use crate::route::Now;
use crate::route::recovery::file::{self, FileTracker, OUTDATED_MS, RENEW_MS, Save};
use crate::route::snapshot::Snapshot;
use crate::server::process::slices::with_pauses;
use crate::server::process::threads;
use crate::server::shared::{Shared, SharedRef};
use crate::wire::pace::{Pace, SLICE_UNITS};

/// Changes within this time are written together.
const BATCH: Duration = Duration::from_millis(25);
/// How long a save may wait while the writer is behind, as in a mass start.
const BEHIND_DELAY: Duration = Duration::from_millis(250);
/// Pause after a failed write, because the next one encodes the whole tables.
const RETRY: Duration = Duration::from_secs(3);
/// How long a start waits for the first save, behind which the first changes would have to wait.
const FIRST_SAVE_LIMIT: Duration = Duration::from_secs(1);
/// A compaction writes this many bytes in one slice.
const SLICE_BYTES: usize = 256 << 10;

pub(crate) struct Saver {
    is_stopping: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Saver {
    /// Returns after the first save.
    pub(crate) fn start(location: TablesPath, shared: &SharedRef) -> io::Result<Self> {
        let mut file = SavedFile {
            path: location.current(),
            location,
            tracker: FileTracker::default(),
            open: None,
            compaction: None,
        };
        let is_stopping = Arc::new(AtomicBool::new(false));
        let (own_shared, own_flag) = (Arc::clone(shared), Arc::clone(&is_stopping));
        let (start, (sender, first_save)) = (Instant::now(), sync_channel(1));
        let thread = threads::spawn("namesrv-tables", move || {
            own_shared
                .saving
                .begin(thread::current(), own_shared.clock.mono_ms());
            let _ = sender.send(file.update(&own_shared) && file.open.is_some());
            file.keep_saved(&own_shared, &own_flag);
        })?;
        match first_save.recv_timeout(FIRST_SAVE_LIMIT) {
            Ok(true) => info!(ms = start.elapsed().as_millis(), "saved the tables"),
            Ok(false) => {}
            Err(_) => {
                warn!("the first save of the tables is slow; a crash before its end loses changes")
            }
        }
        Ok(Self {
            is_stopping,
            thread,
        })
    }

    /// Saves once more, and ends the thread.
    pub(crate) fn stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        self.thread.thread().unpark();
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }
}

struct SavedFile {
    location: TablesPath,
    path: PathBuf,
    tracker: FileTracker,
    /// The file that this process has written.
    open: Option<File>,
    compaction: Option<Compaction>,
}

/// Another thread writes the whole tables to a new file. Meanwhile changes are appended to the old one.
struct Compaction {
    written: Receiver<io::Result<NewFile>>,
    /// The frames that the new file lacks. `None` after a failed write, which makes that file useless.
    appended: Option<Vec<u8>>,
}

impl SavedFile {
    fn keep_saved(&mut self, shared: &Shared, is_stopping: &AtomicBool) {
        while !is_stopping.load(Ordering::SeqCst) {
            if self.update(shared) {
                thread::sleep(BATCH);
                thread::park_timeout(Duration::from_millis(RENEW_MS) - 2 * BATCH);
                let is_urgent = || is_stopping.load(Ordering::SeqCst);
                shared
                    .writer_inbox
                    .wait_while_behind(BEHIND_DELAY, is_urgent);
                continue;
            }
            let end = Instant::now() + RETRY;
            while Instant::now() < end && !is_stopping.load(Ordering::SeqCst) {
                thread::sleep(BATCH);
            }
        }
        self.tracker.include_all_clocks();
        self.update(shared);
    }

    /// Brings the file up to date. Returns false if that fails.
    fn update(&mut self, shared: &Shared) -> bool {
        let now = shared.clock.now();
        let Err(error) = self.save(shared.published.load_full(), now) else {
            if shared.saving.succeed(now.mono_ms) {
                info!("{} is up to date again", self.path.display());
            }
            return true;
        };
        if error.kind() == io::ErrorKind::WouldBlock {
            // The file is another server's.
            self.open = None;
        } else {
            self.mark_outdated();
        }
        let problem = format!("{} cannot be written: {error}", self.path.display());
        if !shared.saving.fail(problem.clone()) {
            warn!("{problem}; after a restart, the server will not be ready for 30 s");
        }
        false
    }

    fn save(&mut self, snapshot: Arc<Snapshot>, now: Now) -> io::Result<()> {
        let (_, _, brokers) = snapshot.counts();
        if brokers == 0 && self.open.is_none() && !self.path.exists() {
            // Tables that have always been empty have no file.
            return Ok(());
        }
        let is_open = self
            .open
            .as_ref()
            .map(|file| is_same_file(&self.path, file));
        // Someone may also have removed or moved the file.
        if is_open.transpose()? != Some(true) {
            self.restart();
            self.path = self.location.claim()?;
        }
        let saved = self.tracker.next(&snapshot, now);
        match (saved, &mut self.open) {
            (Save::Replace(bytes), _) => self.open = Some(replace(&self.path, &bytes)?),
            (Save::Append(bytes), Some(file)) => {
                file.write_all(&bytes)?;
                let appended = self.compaction.as_mut().and_then(|c| c.appended.as_mut());
                appended
                    .into_iter()
                    .for_each(|all| all.extend_from_slice(&bytes));
            }
            (Save::Renew, Some(file)) => renew(file)?,
            (_, None) => return Err(io::Error::other("it is not open")),
        }
        self.compact(snapshot, now)
    }

    /// Begins or ends a compaction, if one is due. `snapshot` is the one that was saved last.
    fn compact(&mut self, snapshot: Arc<Snapshot>, now: Now) -> io::Result<()> {
        let Some(compaction) = &self.compaction else {
            if self.tracker.should_compact() {
                self.compaction = Some(Compaction::start(self.path.clone(), snapshot, now)?);
            }
            return Ok(());
        };
        let Ok(written) = compaction.written.try_recv() else {
            return Ok(());
        };
        let Some(appended) = self.compaction.take().and_then(|done| done.appended) else {
            return Ok(());
        };
        let mut new = written?;
        let first_frame_bytes = new.len()? as usize;
        new.append(&appended)?;
        match new.install()? {
            Some(file) => self.open = Some(file),
            None => self.restart(),
        }
        self.tracker.compacted(first_frame_bytes, appended.len());
        Ok(())
    }

    /// The next save replaces the file.
    fn restart(&mut self) {
        self.tracker.reset();
        if let Some(compaction) = &mut self.compaction {
            compaction.appended = None;
        }
    }

    /// Makes sure that no later start takes the file for current. Both ways work on a full disk.
    fn mark_outdated(&mut self) {
        self.restart();
        let outdated = SystemTime::now() - Duration::from_millis(OUTDATED_MS);
        let mark = |file: &File| match file.metadata()?.modified()? > outdated {
            true => file.set_modified(outdated),
            false => Ok(()),
        };
        // A file of an earlier process does not say that its brokers have had their grace period.
        if self.open.as_ref().is_none_or(|file| mark(file).is_err())
            && follow_links(&self.path).and_then(fs::remove_file).is_ok()
        {
            warn!(
                "removed {}, because it cannot be kept up to date",
                self.path.display()
            );
        }
    }
}

impl Compaction {
    fn start(path: PathBuf, snapshot: Arc<Snapshot>, now: Now) -> io::Result<Self> {
        let (sender, written) = sync_channel(1);
        let saver = thread::current();
        threads::spawn("namesrv-compact", move || {
            let _ = sender.send(with_pauses(write_compacted(&path, snapshot, now)));
            saver.unpark();
        })?;
        let appended = Some(Vec::new());
        Ok(Self { written, appended })
    }
}

/// Writes the whole tables beside the file at `path`, and syncs them.
async fn write_compacted(path: &Path, snapshot: Arc<Snapshot>, now: Now) -> io::Result<NewFile> {
    let pace = Pace::default();
    let bytes = file::encode(&snapshot, now, &pace).await;
    drop(snapshot);
    let mut new = NewFile::write(path, ".new", &[])?;
    for piece in bytes.chunks(SLICE_BYTES) {
        new.append(piece)?;
        pace.step(SLICE_UNITS).await;
    }
    new.sync()?;
    Ok(new)
}

/// Returns the new file, open at its end.
fn replace(path: &Path, bytes: &[u8]) -> io::Result<File> {
    if let Some(file) = NewFile::write(path, ".tmp", bytes)?.install()? {
        return Ok(file);
    }
    // The file is mounted by itself.
    store(path, bytes)?;
    File::options().append(true).open(path)
}

fn renew(file: &File) -> io::Result<()> {
    // Setting the current time needs only write permission. An explicit time needs ownership.
    let now = Timespec {
        tv_sec: 0,
        tv_nsec: UTIME_NOW,
    };
    let times = Timestamps {
        last_access: now,
        last_modification: now,
    };
    Ok(futimens(file, &times)?)
}
