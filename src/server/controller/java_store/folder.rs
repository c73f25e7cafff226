//! The folder `dledger-ID`: its fence, its backups, and the order in which its files are written.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};

use super::error::{StoreError, at};
use crate::settings::properties;

pub(super) const DATA: &str = "data";
pub(super) const INDEX: &str = "index";
pub(super) const CHECKPOINT: &str = "checkpoint";
/// The size of DLedger's index files, which no setting of the controller changes.
pub(super) const INDEX_FILE_BYTES: u64 = 160 << 20;

/// The fence is a file in `index`. DLedger takes its name for a number, so Java prints the name in an
/// exception and ends. With any other size than an index file's, Java would hang without a message.
const FENCE: &str = "THIS_STORE_IS_OUTDATED__run_namesrv_controller_export_before_you_start_Java";
/// The name of the fence during an export. The store's files are then unfinished, and need no backup.
const EXPORT_FENCE: &str = "THE_EXPORT_IS_UNFINISHED__run_namesrv_controller_export_again";
const FENCE_TEXT: &str = "namesrv has taken over from Java's controller, and has the current state.\n\
    Do not remove this file: Java would start empty, and failover would end.\n\
    To go back to Java, start namesrv and run `namesrv controller export`.\n";

/// The start of the names of backups, which are numbered from 1.
const BACKUP: &str = "backup-";
const UNFINISHED_BACKUP: &str = "backup-unfinished";

/// A file of a store. It has zeros from the end of `content` up to `len`.
pub(super) struct StoreFile {
    /// Relative to the folder.
    pub(super) path: PathBuf,
    pub(super) content: Vec<u8>,
    pub(super) len: u64,
}

pub(super) struct Folder(PathBuf);

impl Folder {
    pub(super) fn new(store_path: &Path, self_id: &str) -> Self {
        Self(store_path.join(format!("dledger-{self_id}")))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    pub(super) fn incomplete(&self, reason: String) -> StoreError {
        StoreError::Incomplete {
            folder: self.0.clone(),
            reason,
        }
    }

    pub(super) fn is_fenced(&self) -> Result<bool, StoreError> {
        Ok(exists(&self.fence(FENCE))? || exists(&self.fence(EXPORT_FENCE))?)
    }

    fn fence(&self, name: &str) -> PathBuf {
        self.0.join(INDEX).join(name)
    }

    /// The last entry that the checkpoint calls committed. Java does not sync that file, so a crash
    /// may leave it empty or fill it with zeros. It then says nothing, here as in Java.
    pub(super) fn committed_index(&self) -> Result<Option<u64>, StoreError> {
        let path = self.0.join(CHECKPOINT);
        let text = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            text => text.map_err(at(&path))?,
        };
        let entries = properties::read(&text).unwrap_or_default();
        let entry = entries.iter().rfind(|entry| entry.key == "committedIndex");
        match entry.map_or("", |entry| entry.value.trim()) {
            "" | "-1" => Ok(None),
            index => index.parse().map(Some).map_err(|_| {
                self.incomplete("committedIndex in its checkpoint is not a number".to_owned())
            }),
        }
    }

    /// Puts up the fence, and moves everything else to a new backup.
    pub(super) fn retire(&self) -> Result<Option<PathBuf>, StoreError> {
        if exists(&self.fence(EXPORT_FENCE))? {
            for path in self.contents()? {
                remove(&self.0.join(path))?;
            }
            self.sync()?;
            rename(&self.fence(EXPORT_FENCE), &self.fence(FENCE))?;
        } else if !exists(&self.fence(FENCE))? {
            let temporary = self.0.join("fence.tmp");
            create_folder(&self.0.join(INDEX))?;
            // A crash may have left it.
            let _ = fs::remove_file(&temporary);
            create_file(&temporary, FENCE_TEXT.as_bytes(), INDEX_FILE_BYTES)?;
            rename(&temporary, &self.fence(FENCE))?;
        }
        self.sync()?;
        let unfinished = self.0.join(UNFINISHED_BACKUP);
        for path in self.contents()? {
            create_folder(&unfinished.join(INDEX))?;
            rename(&self.0.join(&path), &unfinished.join(&path))?;
        }
        if !exists(&unfinished)? {
            return Ok(None);
        }
        let mut backups = (1..).map(|number: u64| self.0.join(format!("{BACKUP}{number}")));
        let backup = backups.find(|path| !path.exists()).unwrap_or_default();
        rename(&unfinished, &backup)?;
        self.sync()?;
        Ok(Some(backup))
    }

    /// Writes a store behind the fence, and then removes the fence.
    pub(super) fn export(&self, files: &[StoreFile]) -> Result<(), StoreError> {
        self.retire()?;
        let fence = self.fence(EXPORT_FENCE);
        rename(&self.fence(FENCE), &fence)?;
        self.sync()?;
        create_folder(&self.0.join(DATA))?;
        for file in files {
            create_file(&self.0.join(&file.path), &file.content, file.len)?;
        }
        sync_folder(&self.0.join(DATA))?;
        self.sync()?;
        remove(&fence)?;
        self.sync()
    }

    /// The relative paths of everything but the fence and the backups.
    fn contents(&self) -> Result<Vec<PathBuf>, StoreError> {
        let is_kept = |name: &OsString| {
            // The folder may be the root of a file system.
            name == INDEX || name == "lost+found" || name.to_string_lossy().starts_with(BACKUP)
        };
        let top = names_in(&self.0)?.into_iter().filter(|name| !is_kept(name));
        let index = names_in(&self.0.join(INDEX))?.into_iter();
        let index = index.filter(|name| name != FENCE && name != EXPORT_FENCE);
        let index = index.map(|name| Path::new(INDEX).join(name));
        Ok(top.map(PathBuf::from).chain(index).collect())
    }

    fn sync(&self) -> Result<(), StoreError> {
        sync_folder(&self.0.join(INDEX))?;
        sync_folder(&self.0)
    }
}

/// The sorted names in a folder, which need not exist.
pub(super) fn names_in(folder: &Path) -> Result<Vec<OsString>, StoreError> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(at(folder))?,
    };
    let names = entries.map(|entry| entry.map(|entry| entry.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>().map_err(at(folder))?;
    names.sort();
    Ok(names)
}

/// A folder that may not be entered is an error: it must not pass for an empty one.
fn exists(path: &Path) -> Result<bool, StoreError> {
    path.try_exists().map_err(at(path))
}

fn rename(from: &Path, to: &Path) -> Result<(), StoreError> {
    fs::rename(from, to).map_err(at(from))
}

fn remove(path: &Path) -> Result<(), StoreError> {
    if path.is_dir() {
        fs::remove_dir_all(path).map_err(at(path))
    } else {
        fs::remove_file(path).map_err(at(path))
    }
}

fn create_folder(path: &Path) -> Result<(), StoreError> {
    if exists(path)? {
        return Ok(());
    }
    create_folder(parent_of(path))?;
    match fs::create_dir(path) {
        // Controllers on one host may share `controllerStorePath`.
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        created => created.map_err(at(path))?,
    }
    inherit_owner(path);
    sync_folder(parent_of(path))
}

fn create_file(path: &Path, content: &[u8], len: u64) -> Result<(), StoreError> {
    let write = |mut file: File| {
        file.write_all(content)?;
        file.set_len(len)?;
        inherit_owner(path);
        file.sync_all()
    };
    File::create_new(path).and_then(write).map_err(at(path))
}

/// A server that runs as root must leave files that Java's user can write. Other users may not give
/// files away, so an error is ignored.
fn inherit_owner(path: &Path) {
    if let Ok(parent) = fs::metadata(parent_of(path)) {
        let _ = lchown(path, Some(parent.uid()), Some(parent.gid()));
    }
}

fn sync_folder(path: &Path) -> Result<(), StoreError> {
    match File::open(path).and_then(|folder| folder.sync_all()) {
        // Some network volumes cannot sync folders.
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        synced => synced.map_err(at(path)),
    }
}

fn parent_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|parent| *parent != Path::new(""));
    parent.unwrap_or_else(|| Path::new("."))
}
