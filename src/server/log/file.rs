//! The log file, which is rotated by size, and opened again if another program has moved or deleted it.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::mem::take;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// Size at which the file is rotated, and number of old files, as in Java.
const ROTATE_BYTES: u64 = 100 * 1024 * 1024;
const MAX_ROTATED_FILES: u32 = 5;

/// Set by SIGHUP.
static REOPEN: AtomicBool = AtomicBool::new(false);

/// Opens the log file again before the next line.
pub(crate) fn reopen() {
    REOPEN.store(true, Ordering::Relaxed);
}

pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    bytes: u64,
    should_check_path: bool,
}

impl LogFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let file = OpenOptions::new().append(true).create(true).open(path)?;
        Ok(Self {
            path: path.into(),
            bytes: file.metadata()?.len(),
            file,
            should_check_path: false,
        })
    }

    /// Checks before the next line whether the path still names the open file. A job that deletes old logs can
    /// take the live one too, because a healthy server logs nothing for days.
    pub(super) fn check_path_before_next_line(&mut self) {
        self.should_check_path = true;
    }

    fn is_at_path(&self) -> bool {
        let id = |found: io::Result<fs::Metadata>| found.map(|it| (it.dev(), it.ino())).ok();
        id(fs::metadata(&self.path)) == id(self.file.metadata())
    }

    /// Begins a new file. If that fails, the log goes on in the old one.
    fn rotate(&mut self) {
        // A link, for example to standard output, is not renamed.
        if fs::symlink_metadata(&self.path).is_ok_and(|found| !found.is_file()) {
            return;
        }
        let old = |number: u32| format!("{}.{number}", self.path.display());
        for number in (1..MAX_ROTATED_FILES).rev() {
            let _ = fs::rename(old(number), old(number + 1));
        }
        let _ = fs::rename(&self.path, old(1));
        self.reopen();
    }

    fn reopen(&mut self) {
        if let Ok(file) = Self::open(&self.path) {
            *self = file;
        }
    }
}

impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let is_lost = take(&mut self.should_check_path) && !self.is_at_path();
        if REOPEN.swap(false, Ordering::Relaxed) || is_lost {
            self.reopen();
        }
        if self.bytes >= ROTATE_BYTES {
            self.rotate();
            // If the file could not be renamed, the next attempt comes after as many bytes.
            self.bytes = 0;
        }
        let written = self.file.write(line)?;
        self.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    /// Writes a line to a file that is full.
    fn write_to_full(log: &mut LogFile, line: &str) {
        log.bytes = ROTATE_BYTES;
        log.write_all(line.as_bytes()).unwrap();
    }

    #[test]
    fn five_old_files_are_kept_and_lines_are_written_whatever_happens_to_them() {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path();
        let path = directory.join("logs/namesrv.log");
        let old = |number: u32| directory.join(format!("logs/namesrv.log.{number}"));
        let mut log = LogFile::open(&path).unwrap();
        for line in '1'..='8' {
            write_to_full(&mut log, &line.to_string());
        }
        assert_eq!(fs::read_to_string(&path).unwrap(), "8");
        for (number, line) in (1..=5).zip(["7", "6", "5", "4", "3"]) {
            assert_eq!(fs::read_to_string(old(number)).unwrap(), line);
        }
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 6);

        // Someone has removed the file to free space.
        fs::remove_file(&path).unwrap();
        write_to_full(&mut log, "9");
        assert_eq!(fs::read_to_string(&path).unwrap(), "9");

        // A link belongs to whoever made it.
        let link = directory.join("link");
        std::os::unix::fs::symlink(&path, &link).unwrap();
        let mut log = LogFile::open(&link).unwrap();
        write_to_full(&mut log, "0");
        assert_eq!(fs::read_to_string(&path).unwrap(), "90");
    }
}
