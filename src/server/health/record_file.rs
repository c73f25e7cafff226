//! The file `missing-PORT`, which carries the record of incidents over a restart. Changes are
//! appended, and the file is written whole only when they have outgrown the rest.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};

use crate::diagnosis::record::format::{Save, Saved, decode};
use crate::server::files::atomic;

/// A shorter file is never compacted.
const MIN_COMPACTED_BYTES: usize = 64 * 1024;

/// Beside the saved tables, and named like them.
pub(crate) fn path(tables: &Path) -> PathBuf {
    let name = tables.file_name().unwrap_or_default().to_string_lossy();
    tables.with_file_name(name.replacen("tables", "missing", 1))
}

/// `None` if there is no file. A file that is damaged or larger than `limit_bytes` is renamed, so that
/// it is not overwritten.
pub(crate) fn read(path: &Path, limit_bytes: usize) -> Result<Option<Saved>, String> {
    // Without NONBLOCK, opening a named pipe would wait for a writer.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = match rustix::fs::open(path, flags, Mode::empty()).map_err(io::Error::from) {
        Ok(file) => File::from(file),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.to_string()),
    };
    let mut bytes = Vec::new();
    let read = file.take(limit_bytes as u64 + 1).read_to_end(&mut bytes);
    let content = match read.map_err(|error| error.to_string())? {
        length if length > limit_bytes => Err("it is too large"),
        _ => decode(&bytes),
    };
    content.map(Some).map_err(|reason| {
        let kept = path.with_added_extension("unreadable");
        match fs::rename(path, &kept) {
            Ok(()) => format!("{reason}; it is now called {}", kept.display()),
            Err(_) => reason.to_owned(),
        }
    })
}

/// Keeps the file up to date.
pub(crate) struct RecordFile {
    path: PathBuf,
    /// The limit that the next start will pass to [`read`].
    limit_bytes: usize,
    /// `None` if an earlier process has written the file, or if a write has failed.
    size: Option<Size>,
}

struct Size {
    bytes: usize,
    compact_above_bytes: usize,
}

impl RecordFile {
    pub(crate) fn new(path: PathBuf, limit_bytes: usize) -> Self {
        Self {
            path,
            limit_bytes,
            size: None,
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// `encode` returns the changes since its last call, or the whole file if it gets true. `claim_path` is called
    /// before the file is written whole.
    pub(crate) fn save(
        &mut self,
        mut encode: impl FnMut(bool) -> io::Result<Save>,
        claim_path: impl FnOnce() -> io::Result<PathBuf>,
    ) -> io::Result<()> {
        let size = self.size.take();
        let mut save = encode(size.is_none())?;
        if let (Save::Append(frame), Some(size)) = (&save, size) {
            self.size = self.append(frame, &size);
            if self.size.is_some() {
                return Ok(());
            }
            drop(save);
            save = encode(true)?;
        }
        let (Save::Replace(bytes) | Save::Append(bytes)) = save;
        self.path = claim_path()?;
        atomic::store(&self.path, &bytes)?;
        self.size = Some(Size {
            bytes: bytes.len(),
            compact_above_bytes: MIN_COMPACTED_BYTES
                .max(2 * bytes.len())
                .min(self.limit_bytes),
        });
        Ok(())
    }

    /// Returns `None` if the file must be written whole. An append is not synced, because it
    /// survives the end of the process anyway.
    fn append(&self, frame: &[u8], size: &Size) -> Option<Size> {
        // Someone may have removed or replaced the file.
        let is_own = fs::metadata(&self.path).ok()?.len() == size.bytes as u64;
        let bytes = size.bytes + frame.len();
        if !is_own || bytes > size.compact_above_bytes {
            return None;
        }
        let mut file = File::options().append(true).open(&self.path).ok()?;
        file.write_all(frame).ok()?;
        Some(Size { bytes, ..*size })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;
    use crate::diagnosis::tests::server::Server;

    #[test]
    fn file_equals_the_record_through_appends_compactions_and_its_removal() {
        const LIMIT_BYTES: usize = 96 * 1024;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("missing");
        let (mut file, mut server) = (
            RecordFile::new(path.clone(), LIMIT_BYTES),
            Server::new(LIMIT_BYTES),
        );
        // The names fill the record, which then drops entries, and the file more than once.
        for number in 0..150 {
            let topic = format!("{number:01000}");
            server.register(0, 0, &[&topic], 6);
            server.delete(&topic);
            server.round();
            if number == 20 {
                fs::remove_file(&path).unwrap();
            }
            let record = &mut server.monitor.record;
            (file.save(|wants_all| record.save(wants_all), || Ok(path.clone()))).unwrap();
            let saved = read(&path, LIMIT_BYTES).unwrap().unwrap();
            let topics = record.open.absent_topics().map(|it| it.name);
            assert!(
                !saved.is_cut && topics.eq(saved.subjects[2].keys().map(|it| &**it)),
                "{number}"
            );
        }
        assert!(server.monitor.record.open.coverage.topics_dropped.is_some());
    }
}
