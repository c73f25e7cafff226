//! The node's redb file, and openraft's log and state machine on it.

mod disk;
mod log;
mod machine;
mod seal;

pub(super) use disk::{Disk, FolderLock};
pub(super) use log::Log;
pub(super) use machine::Machine;
