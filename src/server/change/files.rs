//! The files that survive the process: `kvConfig.json` and the properties file. Read at start,
//! written by a thread of its own, never on a core.
//!
//! A write goes to a temporary file, which is synced and then renamed over the old one; then the
//! directory is synced. So a process that is killed at any moment leaves the old or the new
//! content. The old content is kept as `.bak`, as in Java.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};

use rustix::fs::{Access, access};

use crate::server::mailbox::Mailbox;
use crate::server::threads;
use crate::settings::{Settings, properties};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoredFile {
    /// `kvConfigPath`
    Kv,
    /// `configStorePath`
    Settings,
}

impl StoredFile {
    /// Its name in the metrics.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Kv => "kv",
            Self::Settings => "settings",
        }
    }
}

#[derive(Debug)]
pub(crate) struct WriteRequest {
    pub(crate) which: StoredFile,
    pub(crate) path: PathBuf,
    pub(crate) content: Content,
}

#[derive(Debug)]
pub(crate) enum Content {
    /// The whole text.
    Whole(Vec<u8>),
    /// Keys and values to set in the existing text. Comments and order are kept.
    Properties(Vec<(String, String)>),
}

/// The result of a write, with the reason if it failed.
pub(crate) type Written = (StoredFile, Result<(), String>);

/// The writer's handle to the thread that writes files. Each file has at most one write in
/// progress.
pub(crate) struct Files {
    requests: SyncSender<WriteRequest>,
    pub(crate) written: Arc<Mailbox<Written>>,
}

/// One place for each file.
const PLACES: usize = 2;

impl Files {
    /// Starts the thread.
    pub(crate) fn start() -> io::Result<Self> {
        let (requests, receiver) = sync_channel(PLACES);
        let written = Arc::new(Mailbox::new(PLACES));
        let results = Arc::clone(&written);
        threads::spawn("namesrv-files", move || serve(&receiver, &results))?;
        Ok(Self { requests, written })
    }

    /// Begins a write; its result comes through `written`.
    pub(crate) fn write(&self, write: WriteRequest) -> Result<(), String> {
        match self.requests.try_send(write) {
            Ok(()) => Ok(()),
            Err(TrySendError::Full(_)) => Err("a write is still under way".to_owned()),
            Err(TrySendError::Disconnected(_)) => Err("the file thread has ended".to_owned()),
        }
    }
}

/// Returns a warning for each file that cannot be written.
pub(crate) fn warnings(settings: &Settings) -> Vec<String> {
    let files = [
        ("kvConfigPath", &settings.kv_config_path),
        ("configStorePath", &settings.config_store_path),
    ];
    let problem = |(key, path): (&str, &String)| {
        let problem = problem_of(Path::new(path))?;
        Some(format!(
            "{key}={path} cannot be written, so changes by administrators will be refused: \
             {problem}"
        ))
    };
    files.into_iter().filter_map(problem).collect()
}

/// A write replaces the file, so the folder must be writable: the nearest one that exists.
fn problem_of(path: &Path) -> Option<String> {
    if path.is_dir() {
        return Some("it is a folder; name a file in it".to_owned());
    }
    let mut folders = path.ancestors().skip(1);
    let folder = folders
        .find(|folder| folder.exists())
        .filter(|folder| !folder.as_os_str().is_empty());
    let folder = folder.unwrap_or_else(|| Path::new("."));
    let is_writable = access(folder, Access::WRITE_OK | Access::EXEC_OK);
    let error = io::Error::from(is_writable.err()?);
    Some(format!("{}: {error}", folder.display()))
}

fn serve(requests: &Receiver<WriteRequest>, results: &Mailbox<Written>) {
    while let Ok(request) = requests.recv() {
        let path = &request.path;
        let result = perform(path, request.content)
            .map_err(|error| format!("{} cannot be written: {error}", path.display()));
        // There is a place for each file, and one write of each at a time.
        let _ = results.push((request.which, result));
    }
}

/// Writes a file in the same way, but on the calling thread, for use before the server starts.
pub(crate) fn perform(path: &Path, content: Content) -> io::Result<()> {
    create_parent(path)?;
    if let Some(old) = read(path)? {
        replace(&with_suffix(path, ".bak"), &old, path)?;
    }
    let new = match content {
        Content::Whole(new) => new,
        Content::Properties(changes) => {
            // Read again, because an operator may have edited it meanwhile.
            let text = read(path)?.unwrap_or_default();
            properties::update(&text, &changes).map_err(|_| {
                io::Error::other("the existing file contains a bad \\u escape; correct it first")
            })?
        }
    };
    replace(path, &new, path)
}

/// `None` if there is no such file.
fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

pub(super) fn create_parent(path: &Path) -> io::Result<()> {
    parent(path).map_or(Ok(()), fs::create_dir_all)
}

/// Puts `content` in the place of the file, wholly or not at all. The permissions are those of `like`,
/// if it exists: the settings contain passwords.
pub(super) fn replace(path: &Path, content: &[u8], like: &Path) -> io::Result<()> {
    let temporary = with_suffix(path, ".tmp");
    let result = write_through(&temporary, path, content, like);
    if result.is_err() {
        // The old file is unchanged. Removing the rest of the new one only frees space.
        let _ = fs::remove_file(&temporary);
    }
    result
}

fn write_through(temporary: &Path, path: &Path, content: &[u8], like: &Path) -> io::Result<()> {
    let like = fs::metadata(like).ok().map(|like| like.permissions());
    let mode = like.as_ref().map_or(0o666, |like| like.mode() & 0o777);
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(mode);
    let mut file = options.open(temporary)?;
    // On network volumes the files may belong to someone else, who alone can change permissions.
    if let Some(like) = like
        && file.metadata()?.permissions() != like
    {
        file.set_permissions(like)?;
    }
    file.write_all(content)?;
    file.sync_all()?;
    drop(file);
    match fs::rename(temporary, path) {
        // The file is mounted by itself, so it cannot be replaced.
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
            let old = fs::read(path)?;
            if let Err(error) = overwrite(path, content) {
                overwrite(path, &old)?;
                return Err(error);
            }
            fs::remove_file(temporary)?;
        }
        renamed => renamed?,
    }
    match File::open(parent(path).unwrap_or_else(|| Path::new(".")))?.sync_all() {
        // Some network volumes cannot do this for folders.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

/// Never leaves the file empty, which would look like empty tables after a crash.
fn overwrite(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    file.write_all(content)?;
    file.set_len(content.len() as u64)?;
    file.sync_all()
}

fn parent(path: &Path) -> Option<&Path> {
    path.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
}

pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    fn directory(name: &str) -> PathBuf {
        let directory = std::env::temp_dir().join(format!("namesrv-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&directory);
        directory
    }

    #[test]
    fn a_write_makes_parents_and_keeps_the_old_content() {
        let directory = directory("write");
        let path = directory.join("a/b/kv.json");
        perform(&path, Content::Whole(b"one".to_vec())).unwrap();
        assert!(!with_suffix(&path, ".bak").exists());
        perform(&path, Content::Whole(b"two".to_vec())).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"two");
        assert_eq!(fs::read(with_suffix(&path, ".bak")).unwrap(), b"one");
        assert!(!with_suffix(&path, ".tmp").exists());
        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn copies_are_as_secret_as_the_file() {
        let directory = directory("secret");
        let path = directory.join("n.properties");
        fs::create_dir_all(&directory).unwrap();
        fs::write(&path, "password=1\n").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        perform(&path, Content::Properties(vec![("a".into(), "1".into())])).unwrap();
        for file in [&path, &with_suffix(&path, ".bak")] {
            let mode = fs::metadata(file).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{file:?}");
        }
        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn properties_keep_comments_and_order() {
        let directory = directory("properties");
        let path = directory.join("n.properties");
        let change = |k: &str, v: &str| Content::Properties(vec![(k.into(), v.into())]);
        perform(&path, change("a", "1")).unwrap();
        fs::write(&path, "# mine\nb=2\na=1\n").unwrap();
        perform(&path, change("a", "3")).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "# mine\nb=2\na=3\n");
        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn a_failed_write_leaves_the_old_file() {
        let directory = directory("failed");
        let path = directory.join("kv.json");
        perform(&path, Content::Whole(b"one".to_vec())).unwrap();
        // A directory in the place of the temporary file: it cannot be created.
        fs::create_dir(with_suffix(&path, ".tmp")).unwrap();
        assert!(perform(&path, Content::Whole(b"two".to_vec())).is_err());
        assert_eq!(fs::read(&path).unwrap(), b"one");
        fs::remove_dir_all(directory).unwrap();
    }
}
