//! The store of Java's controller, which DLedger keeps in `controllerStorePath/dledger-ID`.
//!
//! While this server has the current state, a **fence** in that folder stops Java's start. Every
//! change to the folder happens behind the fence, so after a crash Java finds a whole store or does
//! not start. All functions block, and can be repeated after a crash or an error.

mod error;
mod events;
mod folder;
mod log;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use crate::controller::Groups;
pub(crate) use error::StoreError;
use folder::Folder;
use log::Entry;

/// The state that Java's controller would have after its next election.
#[derive(Clone, Debug)]
pub(crate) struct JavaStore {
    /// A single Java controller stays in term 0.
    pub(crate) last_term: u64,
    pub(crate) last_index: u64,
    pub(crate) groups: Groups,
}

/// Reads Java's store. Returns `None` if there is none, if it has no entry, or if it is fenced.
///
/// Entries that are not known to be committed count too: the checkpoint is up to three seconds old,
/// and a Java leader with this log would commit them.
pub(crate) fn read(store_path: &Path, self_id: &str) -> Result<Option<JavaStore>, StoreError> {
    let folder = Folder::new(store_path, self_id);
    if folder.is_fenced()? {
        return Ok(None);
    }
    let store = replay(&folder)?;
    if store.is_none() && store_path.join("raft_meta").exists() {
        return Err(StoreError::JRaft(store_path.to_owned()));
    }
    Ok(store)
}

/// Whether this server has taken over the folder, and has not exported its state since.
pub(crate) fn is_retired(store_path: &Path, self_id: &str) -> Result<bool, StoreError> {
    Folder::new(store_path, self_id).is_fenced()
}

/// Stops Java from starting in this folder, and moves its store to a backup, whose path is returned.
/// A folder without a store is fenced too, because Java would start empty there.
pub(crate) fn retire(store_path: &Path, self_id: &str) -> Result<Option<PathBuf>, StoreError> {
    Folder::new(store_path, self_id).retire()
}

/// Writes a store from which Java goes on, and lifts the fence.
///
/// All nodes must pass the same `groups` and `term`. The term must be higher than any of the imported
/// stores, so that a node which missed the switch cannot become Java's leader.
pub(crate) fn write(
    store_path: &Path,
    self_id: &str,
    groups: &Groups,
    term: u64,
    mapped_file_size: u64,
) -> Result<(), StoreError> {
    let folder = Folder::new(store_path, self_id);
    if read(store_path, self_id)?.is_some() {
        return Err(StoreError::NotRetired(folder.path().to_owned()));
    }
    folder.export(&log::encode(&entries_of(groups, term), mapped_file_size)?)
}

/// The first entry is empty, as in Java's own logs, so even a log without groups has the term.
fn entries_of(groups: &Groups, term: u64) -> Vec<Entry> {
    let events = groups.events();
    let bodies = std::iter::once(Vec::new()).chain(events.iter().map(events::encode));
    let entries = (0..).zip(bodies);
    entries
        .map(|(index, body)| Entry { index, term, body })
        .collect()
}

fn replay(folder: &Folder) -> Result<Option<JavaStore>, StoreError> {
    let committed = folder.committed_index()?;
    let mut log = log::Reader::open(folder)?;
    let mut groups = Groups::default();
    let mut last = None;
    while let Some(entry) = log.next_entry()? {
        match events::decode(&entry.body) {
            Ok(Some(event)) => groups.apply(&event),
            Ok(None) => {}
            Err(reason) => {
                // Log files begin as zeros, so a write that a crash cut short ends with one.
                let is_torn = entry.body.last() == Some(&0) && committed < Some(entry.index);
                if is_torn && log.next_entry()?.is_none() {
                    break;
                }
                return Err(StoreError::UnreadableEntry {
                    folder: folder.path().to_owned(),
                    index: entry.index,
                    reason,
                });
            }
        }
        last = Some((entry.index, entry.term));
    }
    let last_index = last.map(|(index, _)| index);
    if let Some(committed) = committed.filter(|committed| last_index < Some(*committed)) {
        let missing = last_index.map_or(0, |index| index + 1);
        return Err(folder.incomplete(format!(
            "entry {missing} is missing, although entries up to {committed} were committed"
        )));
    }
    Ok(last.map(|(last_index, last_term)| JavaStore {
        last_term,
        last_index,
        groups,
    }))
}
