//! The files that survive the process: `kvConfig.json` and the properties file. Read at start,
//! written by a thread of its own, never on a core.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

use super::atomic::{self, if_found, with_suffix};
use crate::route::kv::Kv;
use crate::route::kv::file::{is_blank, parse};
use crate::route::writer::{FileWrite, StoredFile};
use crate::server::log::events;
use crate::server::process::threads;
use crate::server::shared::mailbox::Mailbox;
use crate::server::shared::{Shared, SharedRef};
use crate::settings::Settings;
use crate::settings::limits::Limits;

/// The result of a write, with the reason if it failed.
pub(crate) type Written = (StoredFile, Result<(), String>);

/// The writer's handle to the thread that writes files.
pub(crate) struct Files {
    requests: Sender<FileWrite>,
    pub(crate) written: Arc<Mailbox<Written>>,
}

/// Each file has at most one write in progress.
const WRITES: usize = 2;

impl Files {
    /// Starts the thread. `vet` sees the old and the new properties file, and may refuse the write.
    pub(crate) fn start(
        shared: &SharedRef,
        vet: impl Fn(&[u8], &[u8]) -> Result<(), String> + Send + 'static,
    ) -> io::Result<Self> {
        let (requests, receiver) = channel::<FileWrite>();
        let written = Arc::new(Mailbox::new(WRITES));
        let (results, shared) = (Arc::clone(&written), Arc::clone(shared));
        threads::spawn("namesrv-files", move || {
            for write in receiver {
                let _ = results.push((write.file(), perform(&write, &shared, &vet)));
            }
        })?;
        Ok(Self { requests, written })
    }

    /// Begins a write; its result comes through `written`.
    pub(crate) fn write(&self, write: FileWrite) {
        // The thread ends only with the process.
        let _ = self.requests.send(write);
    }
}

fn perform(
    write: &FileWrite,
    shared: &Shared,
    vet: impl Fn(&[u8], &[u8]) -> Result<(), String>,
) -> Result<(), String> {
    let settings = Arc::clone(&shared.published.load().settings);
    let (label, path) = match write.file() {
        StoredFile::Kv => ("kv", &settings.kv_config_path),
        StoredFile::Settings => ("settings", &settings.config_store_path),
    };
    let edit = |old: &[u8]| {
        let new = write.edit(old, &shared.limits)?;
        if let (StoredFile::Settings, Some(new)) = (write.file(), &new) {
            vet(old, new)?;
        }
        Ok(new)
    };
    match atomic::update(Path::new(path), edit) {
        Ok(true) => shared.counters.file_writes.add(label),
        Ok(false) => {}
        Err(error) => {
            let reason = format!("{path} cannot be written: {error}");
            shared.counters.refused.add("file_write");
            events::write_failed(&reason);
            return Err(reason);
        }
    }
    Ok(())
}

/// Returns a warning for each file that cannot be written.
pub(crate) fn warnings(settings: &Settings) -> Vec<String> {
    let files = [
        ("kvConfigPath", &settings.kv_config_path),
        ("configStorePath", &settings.config_store_path),
    ];
    let problem = |(key, path): (&str, &String)| {
        let problem = atomic::check_writable(Path::new(path)).err()?;
        Some(format!(
            "{key}={path} cannot be written, so changes by administrators will be refused: \
             {problem}"
        ))
    };
    files.into_iter().filter_map(problem).collect()
}

/// Reads the key-value tables, and returns them with a warning, if there is one.
///
/// No server writes an empty file on purpose, so its backup is used. A missing file means empty
/// tables, because removing it is the way to clear them.
pub(crate) fn load_kv(
    settings: &Settings,
    limits: &Limits,
) -> Result<(Kv, Option<String>), String> {
    let path = Path::new(&settings.kv_config_path);
    let describe = |what: String| format!("kvConfigPath {path:?} {what}");
    let file =
        if_found(fs::read(path)).map_err(|error| describe(format!("cannot be read: {error}")))?;
    let (kv, warning) = match (file, newest_backup(path)) {
        (Some(file), _) if !is_blank(&file) => {
            let unusable = |cause| format!("cannot be used: {cause}; repair it, or take its .bak");
            (
                parse(&file, limits).map_err(unusable).map_err(describe)?,
                None,
            )
        }
        (_, None) => (Kv::default(), None),
        (None, Some(backup)) => {
            let warning = format!(
                "is missing, so the key-value tables are empty; to restore them, copy {backup:?} \
                 there and restart"
            );
            (Kv::default(), Some(warning))
        }
        (Some(_), Some(backup)) => {
            let file = fs::read(&backup).map_err(|error| error.to_string());
            let kv = file.and_then(|file| parse(&file, limits));
            let verdict = match &kv {
                Ok(_) => "is used, which may lack the last change".to_owned(),
                Err(cause) => format!("cannot be used, so the key-value tables are empty: {cause}"),
            };
            (
                kv.unwrap_or_default(),
                Some(format!("is empty; its backup {backup:?} {verdict}")),
            )
        }
    };
    Ok((kv, warning.map(describe)))
}

/// This server keeps the backup beside the target of a link, Java beside the link.
fn newest_backup(path: &Path) -> Option<PathBuf> {
    let files = [path.to_owned()]
        .into_iter()
        .chain(atomic::follow_links(path));
    let dated = files.filter_map(|file| {
        let backup = with_suffix(&file, ".bak");
        let found = fs::metadata(&backup).ok().filter(|found| found.len() > 0)?;
        Some((found.modified().ok()?, backup))
    });
    dated
        .max_by_key(|(time, _)| *time)
        .map(|(_, backup)| backup)
}
