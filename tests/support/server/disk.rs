//! The files of a [`SimServer`]. A write begins, reaches the disk, and is reported in three steps, so
//! the disk can be slow, and a crash can come between any two.

use std::collections::VecDeque;

use namesrv::route::command::{Change, Origin};
use namesrv::route::writer::{FileWrite, Reload, StoredFile};
use namesrv::settings::{Settings, keys, properties};

use super::SimServer;
use super::setup::{Fact, Fault, Want};

/// The reason for which a full disk refuses a write.
pub const DISK_FULL: &str = "the disk is full";

/// The part of a [`Disk`] that survives a crash. A missing file is empty.
#[derive(Default)]
pub struct Files {
    pub kv: Vec<u8>,
    /// Overrides the settings of the setup.
    pub settings: Vec<u8>,
}

#[derive(Default)]
pub struct Disk {
    pub files: Files,
    pub is_full: bool,
    writes: VecDeque<FileWrite>,
    results: VecDeque<(StoredFile, Result<(), String>)>,
    /// Unanswered changes that wait for the next write, and those in a current one.
    waiting: Vec<(StoredFile, Origin)>,
    in_flight: Vec<(StoredFile, Origin)>,
    /// Settings that a reload has read, on their way to the writer.
    read: Option<Box<Settings>>,
    /// SIGHUPs whose reload has not ended.
    signals: usize,
}

impl Files {
    pub(super) fn settings_over(&self, base: &Settings) -> Settings {
        let mut settings = base.clone();
        for entry in properties::read(&self.settings).expect("the file is valid") {
            let key = keys::find(&entry.key).expect("the key is known");
            key.set(&mut settings, &entry.value)
                .expect("the value is valid");
        }
        settings
    }
}

impl Disk {
    pub(super) fn expect(&mut self, origin: Origin, change: &Change) {
        self.waiting.push(match change {
            Change::Kv(_) => (StoredFile::Kv, origin),
            Change::Settings(_) => (StoredFile::Settings, origin),
        });
    }

    pub(super) fn forget(&mut self, answered: Origin) {
        self.waiting.retain(|(_, origin)| *origin != answered);
        self.in_flight.retain(|(_, origin)| *origin != answered);
    }
}

impl SimServer {
    pub(super) fn begin_write(&mut self, write: FileWrite) {
        let (disk, file) = (&mut self.disk, write.file());
        disk.in_flight
            .extend(disk.waiting.extract_if(.., |(of, _)| *of == file));
        disk.writes.push_back(write);
        self.wants.push(Want::Write);
        if self.setup.fault == Some(Fault::WriteNotSynced) {
            disk.results.push_back((file, Ok(())));
            self.wants.push(Want::Written);
        }
    }

    /// The oldest write reaches the disk, or fails.
    pub(super) fn write(&mut self) {
        let (disk, fault) = (&mut self.disk, self.setup.fault);
        let Some(write) = disk.writes.pop_front() else {
            return;
        };
        let content = match write.file() {
            StoredFile::Kv => &mut disk.files.kv,
            StoredFile::Settings => &mut disk.files.settings,
        };
        let is_blind = fault == Some(Fault::KvFileNotReadAgain) && write.file() == StoredFile::Kv;
        let old = if is_blind { &[] } else { &content[..] };
        let result = match write.edit(old, &self.setup.limits) {
            Ok(Some(_)) if disk.is_full => Err(DISK_FULL.to_owned()),
            Ok(Some(new)) => {
                *content = new;
                Ok(())
            }
            other => other.map(drop),
        };
        match fault {
            Some(Fault::WriteNotSynced) => return,
            Some(Fault::WriteErrorIgnored) => disk.results.push_back((write.file(), Ok(()))),
            _ => disk.results.push_back((write.file(), result)),
        }
        self.wants.push(Want::Written);
    }

    /// The oldest result of a write reaches the writer.
    pub(super) fn written(&mut self) {
        self.publish();
        let Some((file, result)) = self.disk.results.pop_front() else {
            return;
        };
        let changes = self.disk.in_flight.extract_if(.., |(of, _)| *of == file);
        for (_, origin) in changes.collect::<Vec<_>>() {
            match result {
                Ok(()) => self.note_applied(origin, false),
                Err(_) => self.facts.push(Fact::NotWritten { origin }),
            }
        }
        self.writer
            .written(file, result.as_ref().copied().map_err(String::as_str));
        self.collect_actions();
    }

    /// The server receives SIGHUP.
    pub fn reload(&mut self) {
        self.disk.signals += 1;
        if self.disk.signals == 1 {
            self.request_reload();
        }
    }

    /// An operator replaces all settings, and sends SIGHUP.
    pub fn reload_with(&mut self, settings: Settings) {
        self.setup.settings = settings;
        self.disk.files.settings.clear();
        self.reload();
    }

    fn request_reload(&mut self) {
        match self.setup.fault {
            Some(Fault::ReloadOutOfTurn) => self.read_settings(),
            _ => self.step_reload(Reload::Requested),
        }
    }

    pub(super) fn read_settings(&mut self) {
        self.disk.read = Some(self.disk.files.settings_over(&self.setup.settings).into());
        self.wants.push(Want::Reloaded);
    }

    /// The settings that were read reach the writer.
    pub(super) fn reloaded(&mut self) {
        let read = self.disk.read.take();
        self.step_reload(Reload::Read(read));
        self.disk.signals -= 1;
        if self.disk.signals > 0 {
            self.request_reload();
        }
    }

    fn step_reload(&mut self, step: Reload) {
        self.publish();
        self.writer.reload(step);
        self.collect_actions();
    }
}
